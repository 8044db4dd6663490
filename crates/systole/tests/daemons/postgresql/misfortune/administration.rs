//! Administrators' actions on a running database, including mistakes. They use Debian's and Systole's tools, so they do
//! not apply to Patroni.

use super::super::site::{Site, version};
use rustix::process::Signal;

const PSQL: &str = "setpriv --reuid=postgres psql -XAtq";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    RestartDatabase,
    RestartDaemon,
    SecondCluster,
    /// With a restart. It stays in force, and alternates between two values.
    ChangeMaxConnections,
    /// The peer's database is restarted meanwhile.
    TypoInSettings,
    ClearStandbyNames,
    FillConnections,
    /// A switchover is tried meanwhile.
    PauseReplay,
    BaseBackup,
    Rebuild,
}

/// Runs a command that may fail right after another fault.
fn attempt(site: &Site, machine: usize, line: &str) {
    match site.at(machine).node.sh(line) {
        Ok(ended) if ended.status.success() => {}
        Ok(ended) => println!("         refused: {}", ended.err.lines().next().unwrap_or_default()),
        Err(error) => println!("         unfinished: {error:#}"),
    }
}

fn stop_daemon(site: &mut Site, machine: usize) {
    // If the machine has stood still, the `nsenter` that passes the exit status on is still stopped.
    site.at_mut(machine).daemon().signal(Signal::CONT).unwrap();
    site.at_mut(machine).stop();
}

fn cluster(verb: &str) -> String {
    format!("pg_ctlcluster {} main {verb}", version())
}

fn settings_file(name: &str) -> String {
    format!("/etc/postgresql/{}/main/conf.d/{name}.conf", version())
}

fn alter_system(change: &str) -> String {
    format!("{PSQL} -c \"ALTER SYSTEM {change}\" -c 'SELECT pg_reload_conf()'")
}

impl Action {
    pub fn begin(self, site: &mut Site, machine: usize) {
        let line = match self {
            Action::RestartDaemon => return stop_daemon(site, machine),
            Action::RestartDatabase => cluster("restart"),
            Action::SecondCluster => format!("pg_createcluster -d /var/tmp/second {} second -- --no-sync", version()),
            Action::ChangeMaxConnections => {
                let (file, restart) = (settings_file("limits"), cluster("restart"));
                format!("rm {file} 2>/dev/null || echo 'max_connections = 50' >{file}; {restart}")
            }
            Action::TypoInSettings => format!("echo 'work_men = 8MB' >{}", settings_file("typo")),
            Action::ClearStandbyNames => alter_system("SET synchronous_standby_names = ''"),
            Action::FillConnections => {
                let psql = format!("setpriv --reuid=postgres /usr/lib/postgresql/{}/bin/psql", version());
                format!("for _ in $(seq 110); do {psql} -Xc 'SELECT pg_sleep(15)' >/dev/null 2>&1 & done; wait")
            }
            Action::PauseReplay => format!("{PSQL} -c 'SELECT pg_wal_replay_pause()'"),
            Action::BaseBackup => {
                "setpriv --reuid=postgres pg_basebackup -c fast -Ft -X fetch -D - >/dev/null".to_owned()
            }
            Action::Rebuild => "systole replica rebuild".to_owned(),
        };
        attempt(site, machine, &line);
        match self {
            Action::TypoInSettings => attempt(site, 1 - machine, &cluster("restart")),
            Action::PauseReplay => attempt(site, 1 - machine, "systole standby"),
            _ => {}
        }
    }

    pub fn undo(self, site: &mut Site, machine: usize) {
        let line = match self {
            Action::RestartDaemon => return site.at_mut(machine).start(),
            Action::SecondCluster => format!("pg_dropcluster {} second", version()),
            Action::TypoInSettings => format!("rm {}", settings_file("typo")),
            Action::ClearStandbyNames => alter_system("RESET synchronous_standby_names"),
            Action::PauseReplay => format!("{PSQL} -c 'SELECT pg_wal_replay_resume() WHERE pg_is_in_recovery()'"),
            Action::RestartDatabase
            | Action::ChangeMaxConnections
            | Action::FillConnections
            | Action::BaseBackup
            | Action::Rebuild => return,
        };
        attempt(site, machine, &line);
    }

    pub fn name(self) -> &'static str {
        match self {
            Action::RestartDatabase => "PostgreSQL restarted",
            Action::RestartDaemon => "systoled stopped and started",
            Action::SecondCluster => "second cluster",
            Action::ChangeMaxConnections => "max_connections changed",
            Action::TypoInSettings => "typo in the settings",
            Action::ClearStandbyNames => "synchronous replication off",
            Action::FillConnections => "all connections taken",
            Action::PauseReplay => "replay paused",
            Action::BaseBackup => "base backup",
            Action::Rebuild => "replica rebuilt",
        }
    }
}
