//! Copies the primary through SQL. It is the fallback for a physical copy, which a primary of
//! version 0.4 or one without `mariadb-backup` cannot send.

use super::staging::{STALL_TIMEOUT, STEP, Staging};
use super::{floats, relay};
use crate::command::ExternalProgram;
use crate::mariadb::checks::{audit, version::ServerVersion};
use crate::mariadb::error::Result;
use crate::mariadb::instance::MariaInstance;
use crate::mariadb::password::PASSWORD_FILE;
use crate::mariadb::peer::MariaPeer;
use crate::mariadb::session::{self, MariaSession};
use crate::protocol::{Bytes, StepProgress};

/// The other login methods are plugins, and some of them reveal the password.
const OPTIONS: &str = "--all-databases --single-transaction --master-data=1 --gtid --routines --events --hex-blob \
    --flush-privileges --max-allowed-packet=1G --default-character-set=utf8mb4 --ignore-table=mysql.gtid_slave_pos \
    --default-auth=mysql_native_password --plugin-dir=/nonexistent";

/// Fills the staging directory.
pub fn load(instance: &MariaInstance, peer: &mut MariaPeer, staging: &Staging) -> Result<()> {
    let has_history = ServerVersion::installed()?.dumps_history();
    staging.reset()?;
    staging.install_tables()?;
    let mut server = staging.start_server()?;

    peer.reconnect(instance)?;
    let verification = match peer.session.protection().save_anchor(instance)? {
        Some(anchor) => vec![
            format!("--ssl-ca={}", anchor.display()),
            "--ssl-verify-server-cert".to_owned(),
        ],
        None => vec!["--skip-ssl-verify-server-cert".to_owned()],
    };
    let dump = ExternalProgram::unprivileged("mariadb-dump")
        .args([
            format!("--defaults-file={PASSWORD_FILE}"),
            format!("--host={}", peer.host),
            format!("--port={}", instance.port),
            format!("--ssl={}", u8::from(peer.session.is_encrypted())),
        ])
        .args(verification)
        .args(OPTIONS.split(' '))
        .args(has_history.then_some("--dump-history"));
    let client = session::client(&staging.socket)
        .arg("--init-command=SET sql_log_bin = 0")
        .timeout(STALL_TIMEOUT);
    let mut progress = StepProgress::new(STEP);
    dump.pipe_into(client, |bytes| {
        progress.update(&format!("{} so far", Bytes(bytes)))
    })?;
    server.restart_log()?;

    peer.reconnect(instance)?;
    floats::restore(
        instance,
        peer,
        &mut server.session,
        &staging.directory,
        has_history,
    )?;
    server.restart_log()?;

    peer.reconnect(instance)?;
    if !audit::unprotected_tables(&mut peer.session)?.is_empty() {
        reconcile(instance, peer, &mut server.session)?;
    }
    staging.finish(server)
}

/// Tables that are not InnoDB are dumped later than the snapshot. This applies the transactions of
/// that interval, tolerating those that the tables already have.
fn reconcile(
    instance: &MariaInstance,
    peer: &mut MariaPeer,
    session: &mut MariaSession,
) -> Result<()> {
    let end = peer.session.value("@@gtid_binlog_pos")?;

    peer.become_upstream(instance, session)?;
    session.execute("START SLAVE")?;
    relay::wait_until_applied(session, &end)?;
    session.execute("STOP SLAVE")
}
