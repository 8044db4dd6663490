//! The driver for Debian's PostgreSQL clusters, version 13 and newer, with synchronous streaming
//! replication.
//!
//! The persistent configuration describes a standby without an upstream. The actual role is in one
//! file below `/run` (role.rs), so it never survives a reboot or travels with a rewind or backup.

mod access;
mod checks;
mod cluster;
pub mod conf;
mod control;
mod error;
mod finding;
mod observation;
mod pace;
pub mod page;
mod peer;
mod primary;
mod process;
mod profile;
mod recovery;
mod role;
mod security;
mod server;
mod session;
mod settings;
mod setup;
mod switchover;
mod upkeep;
pub mod wal;

use crate::protocol::{self, Driver, DriverReport, DriverSyncState, Verb, VerbEnvironment};
use crate::switchover::HandOver;
use crate::verification;
use checks::{monitor, verify};
use cluster::PgCluster;
use error::{Error, Result};
use finding::PgFinding;
use recovery::{archive, confirmed, rejoin};
use std::process::ExitCode;
use std::time::Duration;

/// Runs a script action, such as `start`, on a PostgreSQL cluster. Only `setup`, `check` and
/// `remove` work before setup.
pub fn run(name: Option<&str>, action: &str) -> ExitCode {
    let verb = Verb::parse(action);
    let cluster = PgCluster::find(name).and_then(|cluster| {
        if !cluster.is_set_up() && !matches!(verb, Some(Verb::Setup | Verb::Check | Verb::Remove)) {
            return Err(Error::NotSetUp(cluster.id()));
        }
        if matches!(verb, Some(Verb::Setup | Verb::Rejoin | Verb::Rebuild)) {
            cluster.require_parent_directory()?;
        }
        cluster.assume_owner()?;
        Ok(cluster)
    });
    if let (Ok(cluster), Some(Verb::Rejoin | Verb::Prepare | Verb::CatchUp)) = (&cluster, verb) {
        // The stored passwords may be enough, and `fit` reports the failure.
        access::passwords::learn(cluster, &VerbEnvironment::from_environment())
            .unwrap_or_else(protocol::print);
    }

    match (cluster, verb) {
        (Ok(cluster), None) if action == primary::CHECKPOINT_JOB => {
            protocol::finish(primary::checkpoint(&cluster))
        }
        (Ok(cluster), None) if action == archive::JOB => protocol::finish(archive::drain(&cluster)),
        (Ok(cluster), None) if action == confirmed::JOB => {
            protocol::finish(confirmed::record(&cluster))
        }
        (Ok(cluster), None) if action == verification::JOB => {
            protocol::finish(verify::slowly(&cluster))
        }
        (Ok(cluster), Some(Verb::Verify)) => protocol::finish(verify::now(&cluster)),
        (Ok(cluster), _) => protocol::dispatch(&cluster, action),
        // Leave a cluster alone if it has not been set up for Systole.
        (Err(error), Some(Verb::Stop)) if error.is_unmanaged() => ExitCode::SUCCESS,
        (Err(error), Some(Verb::Status)) if error.is_unmanaged() => {
            protocol::status(Ok::<_, Error>(false))
        }
        (Err(error), Some(Verb::Status)) => protocol::cannot_check(error),
        (Err(error), Some(Verb::Check)) => {
            protocol::print(error);
            ExitCode::SUCCESS
        }
        (Err(error), _) => protocol::fail(error),
    }
}

impl Driver for PgCluster {
    type Error = Error;
    type Finding = PgFinding;

    fn start(&self) -> Result<()> {
        primary::start(self)
    }

    fn was_started(&self) -> Result<bool> {
        Ok(primary::was_started(self))
    }

    fn stop(&self) -> Result<()> {
        primary::stop(self)
    }

    fn prepare(&self, request: &VerbEnvironment) -> Result<()> {
        switchover::prepare(self, request)
    }

    fn catch_up(&self, request: &VerbEnvironment) -> Result<()> {
        switchover::catch_up(self, request)
    }

    fn hand_over(&self, request: &VerbEnvironment, limit: Duration) -> Result<HandOver<Error>> {
        switchover::hand_over(self, request, limit)
    }

    fn is_primary(&self) -> Result<bool> {
        monitor::is_primary(self)
    }

    fn fit(&self, request: &VerbEnvironment, report: &mut DriverReport) -> Result<DriverSyncState> {
        monitor::fit(self, request, report)
    }

    fn alone(&self) -> Result<()> {
        primary::alone(self)
    }

    fn both(&self) -> Result<()> {
        primary::both(self)
    }

    fn rejoin(&self, request: &VerbEnvironment) -> Result<()> {
        rejoin::rejoin(self, request)
    }

    fn rebuild(&self) -> Result<()> {
        rejoin::request_rebuild(self)
    }

    fn setup(&self, request: &VerbEnvironment) -> Result<()> {
        setup::setup(self, request)
    }

    fn remove(&self, request: &VerbEnvironment) -> Result<()> {
        setup::remove(self, request)
    }

    fn check(&self, request: &VerbEnvironment) -> Result<Vec<PgFinding>> {
        monitor::check(self, request)
    }
}
