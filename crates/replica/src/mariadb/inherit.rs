//! Gives a new standby the settings that the administrator has chosen on the primary.

use super::checks::variables;
use super::error::Result;
use super::instance::MariaInstance;
use super::peer::MariaPeer;
use super::server::{self, CrashRecovery, SLOW_STEP};
use super::{primary, settings};
use crate::account::as_root;
use crate::files::{self, FileSnapshot};
use crate::protocol::{VerbEnvironment, print};
use std::path::Path;

/// MariaDB reads this after Debian's `50-server.cnf`. It belongs to the administrator afterwards.
const FILE: &str = "/etc/mysql/mariadb.conf.d/60-from-primary.cnf";
const HEADER: &str = "# `systole replica setup` took these settings from the primary. You may edit them.\n[mariadbd]\n";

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
    let options = variables::missing_options(&mut local, &mut peer.session)?;
    if options.is_empty() {
        return Ok(());
    }

    let names: Vec<_> = options.keys().map(String::as_str).collect();
    print(format_args!(
        "Taking these settings from {} into {FILE}: {}",
        request.peer,
        names.join(", ")
    ));
    let before = as_root(|| FileSnapshot::take([FILE.into()]))?;
    let mut text = files::read_optional_text(FILE)?.unwrap_or_else(|| HEADER.to_owned());
    text.push('\n');
    text.extend(options.iter().map(|(name, value)| option_line(name, value)));
    as_root(|| files::write(Path::new(FILE), text, 0o644))?;

    let Err(error) = restart(instance, request) else {
        return Ok(());
    };
    print(format_args!(
        "warning: those settings do not work here, and were taken back: {error}"
    ));
    as_root(|| before.restore())?;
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
}
