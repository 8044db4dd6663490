//! Gives the server a certificate, and moves existing pairs to encrypted replication.

use super::checks::audit;
use super::checks::version::ServerVersion;
use super::error::Result;
use super::instance::{MariaInstance, RuntimeFlag, runtime_file};
use super::session::MariaSession;
use super::settings::ServerOptions;
use crate::{files, tls};
use std::path::PathBuf;

/// With any of these options, TLS is the administrator's matter.
const OWN_OPTIONS: [&str; 8] = [
    "ssl_cert",
    "ssl_key",
    "ssl_ca",
    "ssl_capath",
    "ssl_cipher",
    "ssl_crl",
    "skip_ssl",
    "disable_ssl",
];

/// What a node tells its peer through `report_user`, a label that MariaDB does not interpret. A node
/// with a label can encrypt, and follows a change of the password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeLabel {
    LocalClients,
    RemoteClients,
}

impl NodeLabel {
    fn text(self) -> &'static str {
        match self {
            NodeLabel::LocalClients => "systole1-local",
            NodeLabel::RemoteClients => "systole1-remote",
        }
    }

    /// Returns `None` for a server that was started under version 0.4.
    pub fn of(session: &mut MariaSession) -> Result<Option<NodeLabel>> {
        let text: String = session.value("@@report_user")?;
        Ok([NodeLabel::LocalClients, NodeLabel::RemoteClients]
            .into_iter()
            .find(|label| label.text() == text))
    }
}

/// Returns the option file that is written before each start.
pub fn option_file() -> PathBuf {
    runtime_file("start.cnf")
}

/// Writes the label and a certificate for the next start. Since 11.4, MariaDB makes its own.
pub fn prepare_start() -> Result<()> {
    files::remove(&option_file())?;
    let options = ServerOptions::read()?;
    let label = if options.is_loopback_only() {
        NodeLabel::LocalClients
    } else {
        NodeLabel::RemoteClients
    };
    let mut text = format!("[mariadbd]\nreport_user={}\n", label.text());

    let is_users = options.get("ssl") == Some("0")
        || OWN_OPTIONS.iter().any(|name| options.get(name).is_some());
    if !is_users && !ServerVersion::installed()?.makes_certificate() {
        let path = runtime_file("server.pem");
        files::write(&path, tls::self_signed()?, 0o600)?;
        text += &format!("ssl_cert={0}\nssl_key={0}\n", path.display());
    }
    Ok(files::write(&option_file(), text, 0o644)?)
}

/// Whether a replica's connection to its primary uses TLS.
pub fn replicates_encrypted(replica: &mut MariaSession) -> Result<bool> {
    let status = replica.rows("SHOW SLAVE STATUS")?.pop();
    Ok(status.is_some_and(|row| row.text("Master_SSL_Allowed") == "Yes"))
}

/// Whether a replica has to restart once, because MariaDB reads a certificate only at its start.
pub fn needs_restart(instance: &MariaInstance, replica: &mut MariaSession) -> Result<bool> {
    Ok(NodeLabel::of(replica)?.is_none()
        && RuntimeFlag::RestartPending.is_set()?
        && audit::start_obstacle(instance).is_none())
}

/// Whether a replica has to restart or reconnect for encryption.
pub fn needs_rejoin(
    instance: &MariaInstance,
    replica: &mut MariaSession,
    primary: &MariaSession,
) -> Result<bool> {
    Ok(needs_restart(instance, replica)?
        || primary.is_encrypted() && !replicates_encrypted(replica)?)
}

/// Returns the TLS options of `CHANGE MASTER`, whose defaults depend on the version. The password
/// vouches for a certificate that MariaDB has made. Any other may be for a name that we do not know.
pub fn replication_options(primary: &mut MariaSession) -> Result<String> {
    let is_encrypted = primary.is_encrypted();
    let is_verifiable = is_encrypted
        && ServerVersion::installed()?.makes_certificate()
        && primary.value::<String>("@@ssl_cert")?.is_empty();
    Ok(format!(
        "MASTER_SSL = {}, MASTER_SSL_VERIFY_SERVER_CERT = {}",
        u8::from(is_encrypted),
        u8::from(is_verifiable)
    ))
}
