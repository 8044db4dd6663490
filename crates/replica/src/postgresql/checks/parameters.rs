//! Compares the settings of both servers, so that a failover changes nothing for applications.

use crate::error::IoContext;
use crate::files;
use crate::postgresql::access::certificate;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::conf::quote;
use crate::postgresql::control::ControlFile;
use crate::postgresql::error::Result;
use crate::postgresql::finding::PgFinding;
use crate::postgresql::process;
use crate::postgresql::profile::{self, NodeProfile};
use crate::postgresql::session::{self, QUERY_TIMEOUT, SqlSession};
use crate::protocol::print;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

/// The file with the settings that were copied from the primary.
const COPY: &str = "conf.d/00-from-primary.conf";

/// Patterns for the settings that may differ.
const EXEMPT: [&str; 5] = [
    // What belongs to one machine.
    "cluster_name listen_addresses unix_socket_* bonjour* ssl* *file *_directory dynamic_* extension_control_path",
    // What depends on the role, or has a check of its own.
    "primary_* recovery_* hot_standby* max_standby_* synchronous_* promote_* wal_* archive_* fsync full_page_writes \
     data_sync_retry zero_damaged_pages ignore_invalid_pages *transaction_read_only shared_preload_libraries \
     max_connections max_worker_processes max_wal_senders max_prepared_transactions max_locks_per_transaction",
    // What suits the hardware, and affects only speed.
    "*_buffers *_mem *memory* huge_page* effective_* *_io_concurrency io_* *_cost *_cost_* max_parallel_* *_wal_size \
     max_slot_wal_keep_size checkpoint_* bgwriter_* *_flush_after commit_* autovacuum_*worker* max_files_per_process jit*",
    // Diagnostics.
    "log_* logging_collector syslog_* debug_* trace_* track_activit* track_*_timing client_min_messages lc_messages \
     update_process_title auto_explain.* pg_stat_statements.*",
    // What may be a secret, and must not reach the status.
    "*_command *conninfo* *.*pass* *secret* *token* *.*key* *.*salt*",
];

/// Settings that the replica may have, but must not lack, each with its value for "off".
const FEATURES: [(&str, &str); 3] = [
    ("wal_level", "replica"),
    ("archive_mode", "off"),
    ("ssl", "off"),
];

/// Omits what is set for a role or a database, which is replicated. A time zone's effect is its
/// offsets in winter and summer, because its name may be `localtime`.
const QUERY: &str = "SELECT lower(name) AS name, source IN ('configuration file', 'command line') AS is_chosen,
        source IN ('client', 'session') AS is_hidden, coalesce(boot_val, '') AS built_in, current_setting(name) AS value,
        CASE name WHEN 'TimeZone' THEN (SELECT string_agg(to_char(make_timestamptz(YEAR, month, 15, 12, 0, 0), 'OF'), '/')
            FROM unnest('{1,7}'::int[]) month) END AS effect
    FROM pg_settings WHERE context <> 'internal' AND source NOT IN ('database', 'user', 'database user', 'global')";

#[derive(Debug, Deserialize)]
struct Parameter {
    name: String,
    value: String,
    effect: Option<String>,
    built_in: String,
    /// Whether an administrator has chosen the value, rather than PostgreSQL.
    is_chosen: bool,
    /// Whether the driver's session overrides the value.
    is_hidden: bool,
}

impl Parameter {
    fn meaning(&self) -> String {
        let text = self.effect.as_ref().unwrap_or(&self.value);
        text.to_lowercase()
            .replace(' ', "")
            .replace("utf-8", "utf8")
    }

    fn description(&self) -> String {
        match &self.effect {
            Some(effect) => format!("{} ({effect})", self.value),
            None if self.value.is_empty() => "empty".to_owned(),
            None => self.value.clone(),
        }
    }
}

type Parameters = BTreeMap<String, Parameter>;

fn read(session: &SqlSession, defaults: Option<BTreeMap<String, String>>) -> Result<Parameters> {
    let query = QUERY.replace("YEAR", &crate::clock::now().year.to_string());
    let mut parameters = Parameters::new();
    for mut parameter in session.rows::<Parameter>(&query)? {
        if parameter.is_hidden {
            let is_published = session::overridden().any(|name| name == parameter.name);
            let Some(defaults) = defaults.as_ref().filter(|_| is_published) else {
                continue;
            };
            let configured = defaults.get(&parameter.name);
            parameter.is_chosen = configured.is_some();
            parameter.value = configured.unwrap_or(&parameter.built_in).clone();
        }
        parameters.insert(parameter.name.clone(), parameter);
    }
    Ok(parameters)
}

fn is_exempt(name: &str) -> bool {
    EXEMPT
        .iter()
        .flat_map(|patterns| patterns.split(' '))
        .any(|pattern| glob::Pattern::new(pattern).is_ok_and(|pattern| pattern.matches(name)))
}

/// Returns the replica's and the primary's side of each difference.
fn compare(
    cluster: &PgCluster,
    local: &SqlSession,
    primary: &SqlSession,
) -> Result<Vec<[Parameter; 2]>> {
    let mut on_replica = read(local, Some(profile::session_defaults(cluster)))?;
    let mut on_primary = read(
        primary,
        NodeProfile::of(primary)?.map(|profile| profile.session_defaults),
    )?;

    // Systole's certificate does not replace one that clients verify.
    for parameters in [&mut on_replica, &mut on_primary] {
        if parameters
            .get("ssl_cert_file")
            .is_some_and(|file| file.value.ends_with(certificate::PEM))
            && let Some(ssl) = parameters.get_mut("ssl")
        {
            ssl.effect = Some("with Systole's certificate".to_owned());
        }
    }

    let differs = |[ours, theirs]: &[Parameter; 2]| {
        if let Some((_, off)) = FEATURES.iter().find(|(name, _)| *name == ours.name) {
            let lacks = |side: &Parameter| side.value == *off || side.effect.is_some();
            return lacks(ours) && !lacks(theirs);
        }
        (ours.is_chosen || theirs.is_chosen)
            && ours.meaning() != theirs.meaning()
            && !is_exempt(&ours.name)
    };
    Ok(on_replica
        .into_iter()
        .filter_map(|(name, ours)| Some([ours, on_primary.remove(&name)?]))
        .filter(differs)
        .collect())
}

/// Reports the settings that differ from the primary's.
pub fn differences(
    cluster: &PgCluster,
    local: &SqlSession,
    primary: &SqlSession,
) -> Result<Vec<PgFinding>> {
    let finding = |[ours, theirs]: [Parameter; 2]| PgFinding::Differs {
        local: ours.description(),
        primary: theirs.description(),
        name: ours.name,
    };
    let known = compare(cluster, local, primary)?.into_iter().map(finding);
    Ok(known.chain(custom_differences(local, primary)?).collect())
}

/// Compares the settings that the primary knows only from its files. Their values may be secret.
fn custom_differences(local: &SqlSession, primary: &SqlSession) -> Result<Vec<PgFinding>> {
    let names = NodeProfile::of(primary)?.map(|profile| profile.custom_settings);

    let mut findings = Vec::new();
    for name in names.into_iter().flatten() {
        let literal = format!("E{}", quote(&name));
        let is_known: bool = primary.value(&format!(
            "{literal} IN (SELECT lower(name) FROM pg_settings)"
        ))?;
        let value = format!("coalesce(current_setting({literal}, true), '')");
        if !is_known && local.value::<String>(&value)? != primary.value::<String>(&value)? {
            findings.push(PgFinding::CustomDiffers(name));
        }
    }
    Ok(findings)
}

/// Gives a new replica the primary's values, except those that need files which it may lack.
pub fn carry_over(cluster: &PgCluster, primary: &SqlSession) -> Result<()> {
    let local = SqlSession::local(cluster, QUERY_TIMEOUT)?;
    let differing = compare(cluster, &local, primary)?
        .into_iter()
        .map(|[_, theirs]| (theirs.name, theirs.value))
        .filter(|(name, _)| {
            !matches!(&**name, "ssl" | "archive_mode") && !name.ends_with("_libraries")
        });
    let limits = ControlFile::read(cluster)?.lowered_limits(&cluster.configuration());
    let limits = limits
        .iter()
        .map(|limit| (limit.name.to_owned(), limit.required.to_string()));

    let file = cluster.etc.join(COPY);
    let mut text = files::read_optional_text(&file)?
        .unwrap_or_else(|| "# Copied from the primary. You may edit this file.\n".to_owned());
    for (name, value) in differing.chain(limits) {
        // A locale that is not installed, for example, would prevent the next start.
        if let Err(error) = cluster.try_setting(&name, &value) {
            print(format_args!(
                "warning: cannot copy the primary's {name}: {error}"
            ));
            continue;
        }
        let line = format!("{name} = {}", quote(&value));
        print(format_args!(
            "Copying {line} from the primary to {}.",
            file.display()
        ));
        text.extend([&line, "\n"]);
        files::write(&file, &text, 0o600)?;
    }
    process::reload(cluster);
    Ok(())
}

/// Makes the copy private, which earlier releases did not. Its originals may be, and the primary does
/// not tell. A file that another account has taken over keeps its mode.
pub fn protect_copy(cluster: &PgCluster) -> Result<()> {
    let file = cluster.etc.join(COPY);
    if let Some(found) = files::metadata(&file)?
        && found.uid() == rustix::process::geteuid().as_raw()
        && found.mode() & 0o004 != 0
    {
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600))
            .context("change the mode of", &file)?;
    }
    Ok(())
}
