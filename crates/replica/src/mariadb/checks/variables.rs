//! Compares the settings of both servers, so that a failover changes nothing for applications.

use crate::mariadb::encryption::NodeLabel;
use crate::mariadb::error::Result;
use crate::mariadb::finding::MariaFinding;
use crate::mariadb::session::MariaSession;
use crate::mariadb::settings::ServerOptions;
use std::collections::BTreeMap;

/// These are compared even if neither node has set them, because their defaults can differ, or because
/// MariaDB does not record their origin.
const ALWAYS: [&str; 8] = [
    "tx_isolation",
    "character_set_server",
    "default_storage_engine",
    "lower_case_table_names",
    "sql_mode",
    "collation_server",
    "max_allowed_packet",
    "port",
];

/// Patterns for the variables that may differ.
const EXEMPT: [&str; 5] = [
    // What belongs to one machine.
    "server_*id hostname bind_address report_* version* system_time_zone timestamp ssl_* have_* *dir *_file *_path *filename",
    // What depends on the role, or has a check of its own.
    "read_only event_scheduler gtid_* rpl_* *slave* replicate_* *relay_log* *binlog* extra_* wsrep_* \
     innodb_flush_log_at_trx_commit strict_password_validation",
    // What suits the hardware, and affects only speed.
    "*buffer* *cache* *_threads thread_pool_* *_table_size *open_files* back_log innodb_io_* innodb_log_* \
     innodb_flush_* innodb_use_* innodb_lru_* innodb_max_dirty_* innodb_fast_shutdown",
    // Diagnostics.
    "log_* *_log long_query_time min_examined_row_limit expire_logs_days performance_schema* innodb_monitor_* \
     innodb_print_* innodb_status_* userstat",
    // What may be a secret, and must not reach the status.
    "*_password *secret* *token *key_management* *_key *_keys init_connect",
];

struct Variable {
    value: String,
    /// Whether an administrator has chosen the value, rather than MariaDB.
    is_chosen: bool,
    /// Whether an option file can set it.
    has_option: bool,
}

struct Difference {
    name: String,
    local: String,
    primary: Variable,
}

fn is_exempt(name: &str) -> bool {
    EXEMPT
        .iter()
        .flat_map(|patterns| patterns.split(' '))
        .any(|pattern| glob::Pattern::new(pattern).is_ok_and(|pattern| pattern.matches(name)))
}

fn read(session: &mut MariaSession, year: u32) -> Result<BTreeMap<String, Variable>> {
    let rows = session.rows(
        "SELECT LOWER(variable_name) AS name, global_value AS value, global_value_origin AS origin,
             command_line_argument AS argument
         FROM information_schema.system_variables WHERE variable_scope <> 'SESSION ONLY'",
    )?;

    let mut variables = BTreeMap::new();
    for row in rows {
        let name = row.text("name");
        let variable = Variable {
            value: row.text("value").to_owned(),
            has_option: !row.text("argument").is_empty(),
            is_chosen: ALWAYS.contains(&name)
                || !matches!(row.text("origin"), "COMPILE-TIME" | "AUTO"),
        };
        variables.insert(name.to_owned(), variable);
    }

    let time_zone = Variable {
        value: time_zone(session, year)?,
        is_chosen: true,
        has_option: false,
    };
    variables.insert("time_zone".to_owned(), time_zone);
    Ok(variables)
}

/// Describes the time zone by its offsets, because its name is usually `SYSTEM`.
fn time_zone(session: &mut MariaSession, year: u32) -> Result<String> {
    let [january, july] = [1, 7].map(|month| {
        let noon = format!("TIMESTAMP '{year}-{month:02}-15 12:00:00'");
        session.value::<f64>(&format!(
            "TIMESTAMPDIFF(MINUTE, {noon}, CONVERT_TZ({noon}, '+00:00', @@global.time_zone)) / 60"
        ))
    });

    let (january, july) = (january?, july?);
    if january == july {
        return Ok(format!("UTC{january:+}"));
    }
    Ok(format!("UTC{january:+}/{july:+}"))
}

/// Missing plugins have their own check.
fn compare(local: &mut MariaSession, primary: &mut MariaSession) -> Result<Vec<Difference>> {
    let year = local.value("YEAR(NOW())")?;
    let mut on_primary = read(primary, year)?;

    let mut differences = Vec::new();
    for (name, ours) in read(local, year)? {
        let Some(theirs) = on_primary.remove(&name) else {
            continue;
        };
        if ours.value != theirs.value && (ours.is_chosen || theirs.is_chosen) && !is_exempt(&name) {
            differences.push(Difference {
                name,
                local: ours.value,
                primary: theirs,
            });
        }
    }
    Ok(differences)
}

/// Reports the settings that differ from the primary's.
pub fn differences(
    local: &mut MariaSession,
    primary: &mut MariaSession,
) -> Result<Vec<MariaFinding>> {
    let finding = |Difference {
                       name,
                       local,
                       primary,
                   }| {
        let peer = primary.value;
        match name.as_str() {
            "time_zone" => MariaFinding::OtherTimeZone { local, peer },
            _ => MariaFinding::Differs { name, local, peer },
        }
    };
    Ok(compare(local, primary)?.into_iter().map(finding).collect())
}

/// Returns the options that would give this server the settings that were chosen on the primary.
pub fn missing_options(
    local: &mut MariaSession,
    primary: &mut MariaSession,
) -> Result<BTreeMap<String, String>> {
    let mut options = BTreeMap::new();
    for Difference {
        name,
        primary: wanted,
        ..
    } in compare(local, primary)?
    {
        let (option, value) = match name.as_str() {
            "tx_isolation" => ("transaction_isolation", wanted.value),
            "time_zone" => match primary.value::<String>("@@global.time_zone")? {
                // The machine's zone also matters to other programs, and is not ours to change.
                zone if zone == "SYSTEM" => continue,
                zone => ("default_time_zone", zone),
            },
            // The clients on this machine would have to change too.
            "socket" => continue,
            "character_set_server" | "collation_server" | "default_storage_engine" => {
                (name.as_str(), wanted.value)
            }
            _ if wanted.is_chosen && wanted.has_option => (name.as_str(), wanted.value),
            _ => continue,
        };
        options.insert(option.to_owned(), value);
    }

    if lacks_scheduler(primary)? {
        options.insert("event_scheduler".to_owned(), "ON".to_owned());
    }
    if remote_clients(primary)?.is_some() {
        let address: String = primary.value("COALESCE(@@bind_address, '*')")?;
        if matches!(address.as_str(), "*" | "0.0.0.0" | "::") {
            options.insert("bind_address".to_owned(), address);
        }
    }
    Ok(options)
}

/// Whether scheduled events run on the primary, but would not run here.
pub fn lacks_scheduler(primary: &mut MariaSession) -> Result<bool> {
    Ok(primary.value::<String>("@@event_scheduler")? == "ON"
        && !ServerOptions::read()?.wants_events())
}

/// Reports a standby that would turn away the primary's remote clients.
pub fn remote_clients(primary: &mut MariaSession) -> Result<Option<MariaFinding>> {
    // Setup turns a loopback address into `*`, so only the label tells what that value means.
    let admits_remote = primary.value::<String>("@@bind_address")? != "*"
        || NodeLabel::of(primary)? == Some(NodeLabel::RemoteClients);
    let is_narrower = admits_remote && ServerOptions::read()?.is_loopback_only();
    Ok(is_narrower.then_some(MariaFinding::LocalClientsOnly))
}

/// Fails if a copy would change the names of tables.
pub fn require_same_table_names(primary: &mut MariaSession) -> Result<()> {
    let name = "lower_case_table_names".to_owned();
    // On Linux, MariaDB turns the value 2 into 0.
    let local = u8::from(ServerOptions::read()?.get(&name) == Some("1")).to_string();
    let peer: String = primary.value(&format!("@@{name}"))?;
    if local != peer {
        return Err(MariaFinding::Differs { name, local, peer }.into());
    }
    Ok(())
}
