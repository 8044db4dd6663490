//! The directory in which a new copy is built, and the temporary server that finishes it.

use crate::command::ExternalProgram;
use crate::error::IoContext;
use crate::files;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::instance::{MariaInstance, runtime_file};
use crate::mariadb::server::{self, SLOW_STEP};
use crate::mariadb::session::MariaSession;
use crate::wait::Deadline;
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;

/// A copy that makes no progress for this long has failed.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The step that a copy reports.
pub const STEP: &str = "copying the database";
const LOG: &str = ".log.err";
/// The temporary server is unreachable, confirms no commit, and syncs only when it ends.
const SERVER_OPTIONS: &str = "--skip-networking --skip-ssl --extra-port=0 --event-scheduler=0 --rpl-semi-sync-slave-enabled=0 \
    --innodb-flush-log-at-trx-commit=0 --sync-binlog=0 --sync-relay-log=0 --debug-no-sync --max-allowed-packet=1G \
    --max-statement-time=0 --slave-exec-mode=IDEMPOTENT --enforce-storage-engine= --innodb-strict-mode=0 \
    --default-time-zone=SYSTEM";

/// A copy in progress.
#[derive(Debug)]
pub struct Staging {
    pub directory: PathBuf,
    pub socket: PathBuf,
}

/// A server that runs on a copy in progress.
#[derive(Debug)]
pub struct TemporaryServer {
    pub session: MariaSession,
    process: Child,
}

impl Staging {
    /// Returns the paths, and creates nothing.
    pub fn of(instance: &MariaInstance) -> Staging {
        Staging {
            directory: instance.store().sibling("new"),
            socket: runtime_file("staging.sock"),
        }
    }

    /// Removes the copy and its server, also after an interruption.
    pub fn remove(&self) -> Result<()> {
        server::kill_in(&self.directory)?;
        Ok(files::remove(&self.directory)?)
    }

    /// Begins with an empty directory.
    pub fn reset(&self) -> Result<()> {
        self.remove()?;
        Ok(files::create_directory(&self.directory)?)
    }

    fn program(&self, name: &str) -> ExternalProgram {
        let paths = [
            ("datadir", &self.directory),
            ("socket", &self.socket),
            ("log-error", &self.directory.join(LOG)),
            ("pid-file", &self.directory.join(".pid")),
        ];
        ExternalProgram::unprivileged(name)
            .args(paths.map(|(name, path)| format!("--{name}={}", path.display())))
    }

    fn logged_failure(&self) -> Error {
        let cause = match files::read_optional_text(self.directory.join(LOG)) {
            Ok(text) => text.as_deref().and_then(server::first_error),
            Err(error) => Some(error.to_string()),
        };
        Error::TemporaryServer(cause.unwrap_or_else(|| "it has logged no error".to_owned()))
    }

    /// Creates the system tables of a new server.
    pub fn install_tables(&self) -> Result<()> {
        self.program("mariadb-install-db")
            .args([
                "--skip-test-db",
                "--auth-root-socket-user=mysql",
                "--force",
                "--skip-log-bin",
                "--debug-no-sync",
            ])
            .timeout(STALL_TIMEOUT)
            .output()
            .map(drop)
            .map_err(|_| self.logged_failure())
    }

    /// Starts the temporary server, and logs in.
    pub fn start_server(&self) -> Result<TemporaryServer> {
        const ACCESS_DENIED: [u16; 2] = [1045, 1698];

        let mut process = self
            .program("mariadbd")
            .args(SERVER_OPTIONS.split(' '))
            .spawn()?;
        let deadline = Deadline::new("a temporary MariaDB server", STALL_TIMEOUT);
        loop {
            match MariaSession::by_socket(&self.socket, STALL_TIMEOUT) {
                Ok(session) => return Ok(TemporaryServer { session, process }),
                Err(error @ Error::Server { code, .. }) if ACCESS_DENIED.contains(&code) => {
                    return Err(error);
                }
                Err(_) if matches!(process.try_wait(), Ok(None)) => deadline.pause()?,
                Err(_) => return Err(self.logged_failure()),
            }
        }
    }

    /// Shuts the server down, and syncs the copy.
    pub fn finish(&self, mut server: TemporaryServer) -> Result<()> {
        server.session.execute("SHUTDOWN")?;
        let deadline = Deadline::new("the temporary MariaDB server to end", SLOW_STEP);
        loop {
            match server.process.try_wait().context("wait for", "mariadbd")? {
                None => deadline.pause()?,
                Some(status) if status.success() => break,
                Some(_) => return Err(self.logged_failure()),
            }
        }

        let directory = std::fs::File::open(&self.directory).context("open", &self.directory)?;
        Ok(rustix::fs::syncfs(directory).context("sync", &self.directory)?)
    }
}

impl TemporaryServer {
    /// Begins an empty binary log at the position that the data have.
    pub fn restart_log(&mut self) -> Result<()> {
        self.session.execute("RESET MASTER")?;
        self.session
            .copy_variable("gtid_slave_pos", "gtid_binlog_state")
    }
}
