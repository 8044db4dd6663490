//! The slower checks of files, tables and accounts. Their result is reused for a while.

use super::variables;
use super::version::ServerVersion;
use crate::command::ExternalProgram;
use crate::error::SystemError;
use crate::files;
use crate::mariadb::binlog::LogScan;
use crate::mariadb::error::Result;
use crate::mariadb::finding::{MariaFinding, some_names};
use crate::mariadb::instance::{MariaInstance, RuntimeFlag, runtime_file};
use crate::mariadb::peer::MariaPeer;
use crate::mariadb::recovery::physical;
use crate::mariadb::session::{HEALTH_CHECK_TIMEOUT, MariaSession, USER_SCHEMAS, literal};
use crate::mariadb::settings::{self, DROP_IN, OPTION_FILE, ServerOptions};
use crate::mariadb::{access, events, server};
use crate::store::DataMarker;
use std::path::Path;
use std::time::Duration;

const CACHE: &str = "audit.json";
const INTERVAL: Duration = Duration::from_secs(30);
/// The time that a promotion gets to resume the events.
const SETTLING: Duration = Duration::from_secs(10);

/// Makes the next audit a fresh one.
pub fn forget() {
    // A concurrent action may have removed the file.
    let _ = files::remove(&runtime_file(CACHE));
}

/// Returns the findings of a recent audit, or of a new one.
pub fn recent(instance: &MariaInstance, primary: Option<&mut MariaPeer>) -> Vec<MariaFinding> {
    let cache = runtime_file(CACHE);
    let text = files::read_text(&cache)
        .ok()
        .filter(|_| files::is_newer_than(&cache, INTERVAL));
    if let Some(findings) = text.and_then(|text| serde_json::from_str(&text).ok()) {
        return findings;
    }
    let mut findings = configuration(instance);
    match server_findings(instance, primary) {
        Ok(more) => findings.extend(more),
        Err(error) => return [findings, vec![MariaFinding::Unchecked(error.to_string())]].concat(),
    }
    // If /run is full, the audit is merely repeated.
    let _ = files::write(
        &cache,
        serde_json::to_string(&findings).unwrap_or_default(),
        0o600,
    );
    findings
}

/// Finds a certificate or key that the server could not read, and without which it does not start.
fn unreadable_tls_file(instance: &MariaInstance, options: &ServerOptions) -> Option<MariaFinding> {
    let paths = ["ssl_cert", "ssl_key", "ssl_ca"]
        .into_iter()
        .filter_map(|name| options.get(name));

    paths
        .map(|path| instance.directory.join(path))
        .find_map(|path| {
            // Unlike this process, a program has the account's supplementary groups.
            let test = ExternalProgram::unprivileged("test").arg("-r").arg(&path);
            matches!(test.output(), Err(SystemError::Failed { .. })).then(|| {
                MariaFinding::InvalidConfiguration(format!(
                    "the user mysql cannot read {}",
                    path.display()
                ))
            })
        })
}

/// Returns why the server would not start, whatever its data.
pub fn start_obstacle(instance: &MariaInstance) -> Option<MariaFinding> {
    // Options that cannot be read have their own finding.
    let options = ServerOptions::read().ok();
    let unreadable = options.and_then(|options| unreadable_tls_file(instance, &options));
    unreadable.or_else(|| syntax(&mut None))
}

/// Lets the server's program check its options, away from the real data. Sets `version` if the program
/// gets as far as printing it.
fn syntax(version: &mut Option<ServerVersion>) -> Option<MariaFinding> {
    let mut cause = None;
    let scratch = runtime_file("syntax");
    if let Err(error) = files::create_directory(&scratch) {
        return Some(MariaFinding::OptionsUnchecked(error.to_string()));
    }

    let options = [
        "--help",
        "--verbose",
        "--skip-log-bin",
        "--skip-log-error",
        "--datadir",
    ];
    let result = ExternalProgram::unprivileged("mariadbd")
        .args(options)
        .arg(scratch)
        .each_line(|line| {
            cause = cause.take().or_else(|| server::first_error(line));
            if version.is_none() && line.starts_with("mariadbd  Ver ") {
                *version = line.parse().ok();
            }
        });

    Some(match result.err()? {
        SystemError::Failed { output, .. } => {
            MariaFinding::InvalidConfiguration(cause.unwrap_or(output))
        }
        error => MariaFinding::OptionsUnchecked(error.to_string()),
    })
}

/// Checks what the next start would use. It needs no server, and also works before setup.
pub fn configuration(instance: &MariaInstance) -> Vec<MariaFinding> {
    review_configuration(instance)
        .unwrap_or_else(|error| vec![MariaFinding::InvalidConfiguration(error.to_string())])
}

fn review_configuration(instance: &MariaInstance) -> Result<Vec<MariaFinding>> {
    let options = ServerOptions::read()?;
    let mut printed_version = None;
    let syntax_error = syntax(&mut printed_version);
    let version = printed_version.map_or_else(ServerVersion::installed, Ok)?;

    let mut findings = options.unsupported();
    let obstacle = || unreadable_tls_file(instance, &options).or(syntax_error);
    findings.extend(version.review().or_else(obstacle));
    if settings::is_set_up() {
        findings.extend(options.overriding());
        findings.extend(
            (options.instance(&instance.directory) != *instance)
                .then(|| MariaFinding::Outdated(OPTION_FILE.into())),
        );
        findings
            .extend((!Path::new(DROP_IN).exists()).then(|| MariaFinding::Outdated(DROP_IN.into())));
    }
    Ok(findings)
}

/// Lists the user's tables that are not InnoDB.
pub fn unprotected_tables(session: &mut MariaSession) -> Result<Vec<String>> {
    session.column(&format!(
        "SELECT CONCAT(table_schema, '.', table_name) FROM information_schema.tables WHERE engine <> 'InnoDB'
             AND {USER_SCHEMAS} ORDER BY 1")
    )
}

/// Lists the tables that every start of the replica empties.
pub fn memory_tables(session: &mut MariaSession) -> Result<Vec<String>> {
    session.column(&format!(
        "SELECT CONCAT(table_schema, '.', table_name) FROM information_schema.tables WHERE engine = 'MEMORY'
             AND {USER_SCHEMAS} ORDER BY 1"
    ))
}

/// Reports the tables in which the replica has to search for each changed row.
fn tables_without_key(session: &mut MariaSession) -> Result<Vec<MariaFinding>> {
    /// Updating this many rows makes the replica read fifty million.
    const LARGE_ROWS: u64 = 10_000;

    // A join of these views would take quadratic time.
    let tables = session.rows(&format!(
        "SELECT db, name, COUNT(non_unique) AS indexes FROM (
             SELECT BINARY table_schema AS db, BINARY table_name AS name, NULL AS non_unique
                 FROM information_schema.tables
                 WHERE {USER_SCHEMAS} AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')
             UNION ALL SELECT table_schema, table_name, non_unique FROM information_schema.statistics
                 WHERE {USER_SCHEMAS}
         ) found GROUP BY db, name HAVING COALESCE(MIN(non_unique), 1) = 1"
))?;

    let (mut large, mut others) = (Vec::new(), Vec::new());
    for table in tables {
        let (database, name) = (table.text("db"), table.text("name"));
        let rows = format!(
            "COALESCE(MAX(table_rows), 0) FROM information_schema.tables WHERE table_schema = {} AND table_name = {}",
            literal(database),
            literal(name)
        );
        if table.get::<u64>("indexes")? == 0 && session.value::<u64>(&rows)? >= LARGE_ROWS {
            large.push(format!("{database}.{name}"));
        } else {
            others.push(format!("{database}.{name}"));
        }
    }

    let large = some_names(&large).map(MariaFinding::LargeWithoutIndex);
    let others = some_names(&others).map(MariaFinding::NoKey);
    Ok(large.into_iter().chain(others).collect())
}

/// Reports the tables and accounts that the guarantee does not cover.
pub fn content(instance: &MariaInstance, session: &mut MariaSession) -> Result<Vec<MariaFinding>> {
    let tables = some_names(&unprotected_tables(session)?).map(MariaFinding::NotInnoDb);
    let memory = match tables {
        Some(_) => some_names(&memory_tables(session)?).map(MariaFinding::MemoryTables),
        None => None,
    };
    let accounts =
        some_names(&access::bypassing_read_only(session)?).map(MariaFinding::BypassesReadOnly);
    // With very many tables this can time out, which must not end the other checks' session.
    let keys = MariaSession::local(instance, HEALTH_CHECK_TIMEOUT)
        .and_then(|mut own| tables_without_key(&mut own))
        .unwrap_or_else(|error| vec![MariaFinding::Unchecked(error.to_string())]);

    Ok(memory
        .into_iter()
        .chain(tables)
        .chain(accounts)
        .chain(keys)
        .collect())
}

/// Finds transactions that an administrator made the replica skip. They leave no trace but a gap in
/// its binary log.
fn skipped_transactions(instance: &MariaInstance, domain: u32) -> Result<Option<MariaFinding>> {
    let store = instance.store();
    let scan = LogScan::newest(&instance.directory)?;
    if scan.after_gaps.iter().any(|gtid| gtid.domain == domain) {
        // The marker outlasts that log.
        store.set(DataMarker::Suspect)?;
    }
    Ok(store
        .has(DataMarker::Suspect)?
        .then_some(MariaFinding::Skipped))
}

/// Reports the plugins that only the primary has loaded. `INSTALL SONAME` is not replicated.
fn missing_plugins(
    local: &mut MariaSession,
    primary: &mut MariaSession,
) -> Result<Option<MariaFinding>> {
    let query = "SELECT DISTINCT plugin_library FROM information_schema.plugins WHERE plugin_library IS NOT NULL";
    let ours = local.column(query)?;
    Ok(primary
        .column(query)?
        .into_iter()
        .find(|library| !ours.contains(library))
        .map(MariaFinding::MissingPlugin))
}

fn server_findings(
    instance: &MariaInstance,
    primary: Option<&mut MariaPeer>,
) -> Result<Vec<MariaFinding>> {
    let mut session = MariaSession::local(instance, HEALTH_CHECK_TIMEOUT)?;
    let mut findings = content(instance, &mut session)?;
    findings.extend((!physical::is_installed()).then_some(MariaFinding::NoBackupProgram));
    if let Err(error) = MariaSession::by_loopback(instance, HEALTH_CHECK_TIMEOUT) {
        findings.push(MariaFinding::NoReservedLogin {
            port: instance.port,
            cause: error.to_string(),
        });
    }
    if RuntimeFlag::Primary.is_set()?
        && !files::is_newer_than(&RuntimeFlag::Primary.path(), SETTLING)
    {
        findings.extend(
            some_names(&events::suspended(&mut session)?).map(MariaFinding::EventsDisabled),
        );
    }
    if let Some(primary) = primary {
        findings.extend(variables::differences(&mut session, &mut primary.session)?);
        let version: ServerVersion = session.value("@@version")?;
        findings.extend(version.compare(&primary.session.value("@@version")?));
        findings.extend(version.review_logins());
        findings.extend(skipped_transactions(instance, primary.identity)?);
        findings.extend(variables::remote_clients(&mut primary.session)?);
        findings.extend(missing_plugins(&mut session, &mut primary.session)?);
        findings.extend(
            primary
                .has_other_accounts(&mut session)?
                .then_some(MariaFinding::AccountsDiffer),
        );
        if variables::lacks_scheduler(&mut primary.session)? {
            findings.push(MariaFinding::Differs {
                name: "event_scheduler".into(),
                local: "OFF".into(),
                peer: "ON".into(),
            });
        }
    }
    Ok(findings)
}
