//! Implements `#@ web` by configuring, starting and stopping the unprivileged systemd unit that
//! serves the status page. The daemon itself opens no TCP port.

use crate::control::socket::{READERS, group_id};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_drivers::services::agent::{ActionFailure, ActionTimeouts, AgentAction};
use systole_drivers::services::kinds::systemd::{SystemdBus, SystemdUnit};
use systole_host::state::{DiskDirectory, StateStore, WriterProcess};
use systole_protocol::FindingKind;
use systole_protocol::bridge::{LogLevel, StartupMessage};
use tokio::sync::mpsc::UnboundedSender;

const UNIT: &str = "systole-web.service";
/// The file with the access token for remote browsers. It is copied from the configuration
/// directory to the run directory.
pub const TOKEN_FILE: &str = "webtoken";
/// The file with one listen address per line. It is in the run directory, which outlives the
/// daemon.
const FILE: &str = "web";
const TIMEOUT: Duration = Duration::from_secs(20);
/// The retry interval.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Why the status page is not served.
#[derive(Debug, thiserror::Error)]
pub enum StatusPageError {
    #[error(
        "access from other hosts requires a token, which cannot be read ({error}). Create one with \
         `(umask 077; openssl rand -hex 16 >{file})`, then run: systole reload"
    )]
    NoToken { file: PathBuf, error: io::Error },
    #[error(
        "systemd is not running, so the page cannot be started as an unprivileged user. Start it manually: systole web"
    )]
    NoSystemd,
    #[error("cannot write to {0}: {1}")]
    Write(PathBuf, io::Error),
    #[error(transparent)]
    Unit(ActionFailure),
}

/// Returns the listen addresses that the daemon has configured, if any.
///
/// # Errors
/// Fails if the file is unreadable or contains an invalid address.
pub fn listen_addresses(run_dir: &Path) -> io::Result<Vec<SocketAddr>> {
    let text = match std::fs::read_to_string(run_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        text => text?,
    };
    let address = |line: &str| {
        line.parse()
            .map_err(|_| io::Error::new(ErrorKind::InvalidData, format!("{line:?}")))
    };
    text.lines().map(address).collect()
}

/// Writes a file into the run directory so that the unprivileged status page can read it.
pub(crate) fn write_for_readers(run_dir: &Path, name: &str, text: &[u8]) -> io::Result<()> {
    let mut directory = DiskDirectory::until_boot(run_dir);
    if let Some(readers) = group_id(READERS) {
        directory = directory.owned_by(rustix::process::geteuid().as_raw(), readers, 0o640);
    }
    StateStore::new(directory, WriterProcess::Hands).replace(name, text)
}

/// Returns true if other hosts can reach any of these addresses.
pub fn is_open(addresses: &[SocketAddr]) -> bool {
    addresses.iter().any(|address| !address.ip().is_loopback())
}

/// Applies the configuration, retrying until that succeeds.
pub async fn serve(page: StatusPageUnit, reports: UnboundedSender<TaskReport>) {
    let about = FindingKind::WebPage;
    loop {
        match page.reconcile().await {
            Ok(done) => {
                let _ = reports.send(TaskReport::remark(about, None));
                if let Some(text) = done {
                    let _ = reports.send(TaskReport::Log {
                        level: LogLevel::Info,
                        text,
                    });
                }
                return;
            }
            Err(why) => {
                // Report the failure only as a remark, because no service depends on the status
                // page.
                let text = format!("#@ web: cannot serve the status page: {why}");
                let _ = reports.send(TaskReport::remark(about, Some(text)));
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// The unit of the status page and its configuration.
#[derive(Debug)]
pub struct StatusPageUnit {
    addresses: Vec<SocketAddr>,
    run_dir: PathBuf,
    config_dir: PathBuf,
    unit: SystemdUnit,
}

impl StatusPageUnit {
    /// Takes the addresses and directories from the start-up message.
    pub fn of(startup: &StartupMessage) -> StatusPageUnit {
        StatusPageUnit {
            addresses: startup.configuration.web.clone(),
            run_dir: startup.run_dir.clone(),
            config_dir: startup.configuration.directory.clone(),
            unit: SystemdUnit::new(UNIT, SystemdBus::default()),
        }
    }

    /// Reconciles the unit with the configuration. Returns a log message if anything was done.
    ///
    /// # Errors
    /// Fails if the token is missing or the unit cannot be configured or started.
    pub async fn reconcile(&self) -> Result<Option<String>, StatusPageError> {
        if self.addresses.is_empty() {
            if std::fs::remove_file(self.run_dir.join(FILE)).is_err() {
                return Ok(None);
            }
            let _ = std::fs::remove_file(self.run_dir.join(TOKEN_FILE));
            // `#@ web` was removed, so stop the unit. If it is enabled in systemd, start it again
            // on its default address.
            let enabled = self.unit.is_enabled().await;
            self.act(AgentAction::Stop).await?;
            if enabled {
                self.act(AgentAction::Start).await?;
            }
            return Ok(Some(
                "#@ web was removed from ha.cf: the status page is no longer served at that address.".to_owned(),
            ));
        }
        let mut token = Vec::new();
        if is_open(&self.addresses) {
            let file = self.config_dir.join(TOKEN_FILE);
            token =
                std::fs::read(&file).map_err(|error| StatusPageError::NoToken { file, error })?;
        }
        if !Path::new("/run/systemd/system").exists() {
            return Err(StatusPageError::NoSystemd);
        }
        let lines: Vec<String> = self.addresses.iter().map(SocketAddr::to_string).collect();
        let changed = self
            .write_file(TOKEN_FILE, &token)
            .and_then(|token| Ok(self.write_file(FILE, lines.join("\n").as_bytes())? || token));
        if changed.map_err(|error| StatusPageError::Write(self.run_dir.clone(), error))? {
            self.act(AgentAction::Stop).await?;
        }
        self.act(AgentAction::Start).await?;
        Ok(Some(format!(
            "The status page is served by {UNIT}: http://{}/",
            lines.join("/ http://")
        )))
    }

    /// Writes a file that the unprivileged unit can read. Returns true if its content changed.
    fn write_file(&self, name: &str, text: &[u8]) -> io::Result<bool> {
        if std::fs::read(self.run_dir.join(name)).is_ok_and(|known| known == text) {
            return Ok(false);
        }
        write_for_readers(&self.run_dir, name, text)?;
        Ok(true)
    }

    async fn act(&self, action: AgentAction) -> Result<(), StatusPageError> {
        let limits = ActionTimeouts {
            start: TIMEOUT,
            stop: TIMEOUT,
            monitor: TIMEOUT,
        };
        self.unit
            .act(action, &limits)
            .await
            .map(drop)
            .map_err(StatusPageError::Unit)
    }
}
