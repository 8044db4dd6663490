//! Gives a new standby the settings that the administrator has chosen on the primary.

use super::checks::variables;
use super::error::Result;
use super::instance::MariaInstance;
use super::peer::MariaPeer;
use super::server::{self, CrashRecovery, SLOW_STEP};
use super::{primary, settings};
use crate::account::{Account, as_root};
use crate::error::IoContext;
use crate::files;
use crate::protocol::{VerbEnvironment, print};
use std::path::Path;

/// MariaDB reads this after Debian's `50-server.cnf`. It belongs to the administrator afterwards.
const FILE: &str = "/etc/mysql/mariadb.conf.d/60-from-primary.cnf";
const HEADER: &str = "# `systole replica setup` took these settings from the primary. You may edit them.\n[mariadbd]\n";

/// Root's programs read the file too, so a server must not choose a line of it.
fn is_option_name(name: &str) -> bool {
    name.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Writes the file for root and the server only, because the primary's may be private.
fn write(text: &str) -> Result<()> {
    let group = Account::current().gid;
    Ok(as_root(|| {
        files::write(Path::new(FILE), text, 0o640)?;
        rustix::fs::chown(FILE, None, Some(group)).context("change the owner of", FILE)
    })?)
}

fn option_line(name: &str, value: &str) -> String {
    let value = value
        .replace('\\', r"\\")
        .replace('"', "\\\"")
        .replace('\n', r"\n");
    format!("{name} = \"{value}\"\n")
}

/// Writes the settings that differ, and restarts the server with them. If it does not start, they
/// are taken back, and `status` reports the differences.
pub fn from_primary(
    instance: &MariaInstance,
    request: &VerbEnvironment,
    peer: &mut MariaPeer,
) -> Result<()> {
    let mut local = primary::running_session(instance)?;
    let mut options = variables::missing_options(&mut local, &mut peer.session)?;
    options.retain(|name, _| is_option_name(name));
    if options.is_empty() {
        return Ok(());
    }

    let names: Vec<_> = options.keys().map(String::as_str).collect();
    print(format_args!(
        "Taking these settings from {} into {FILE}: {}",
        request.peer,
        names.join(", ")
    ));
    let before = files::read_optional_text(FILE)?;
    let mut text = before.clone().unwrap_or_else(|| HEADER.to_owned());
    text.push('\n');
    text.extend(options.iter().map(|(name, value)| option_line(name, value)));
    write(&text)?;

    let Err(error) = restart(instance, request) else {
        return Ok(());
    };
    print(format_args!(
        "warning: those settings do not work here, and were taken back: {error}"
    ));
    match before {
        Some(text) => write(&text)?,
        None => as_root(|| files::remove(Path::new(FILE)))?,
    }
    restart(instance, request)
}

fn restart(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    // Systole's own files depend on `bind_address`.
    settings::install(instance, request)?;
    server::shut_down(instance, SLOW_STEP)?;
    server::ensure_running(instance, CrashRecovery::Commit)
}

#[cfg(test)]
#[test]
fn a_value_cannot_add_an_option() {
    assert_eq!(option_line("a", "\"\nb=\\"), "a = \"\\\"\\nb=\\\\\"\n");
    assert!(is_option_name("sql_mode") && !is_option_name("[client]\npager"));
}
