//! The driver for Debian's `mariadb.service`, with semi-synchronous replication that never times
//! out.
//!
//! The configuration describes a read-only server without an upstream. A role is set by SQL, so it
//! ends with the process. See docs/develop/mariadb.md.

mod access;
mod admission;
mod apparmor;
pub mod binlog;
mod catch_up;
mod certificate;
mod checks;
mod confirmation;
mod encryption;
mod error;
mod events;
mod finding;
mod gate;
pub mod gtid;
mod includes;
mod inherit;
mod instance;
mod login;
mod notice;
mod observation;
mod password;
mod peer;
mod period;
mod primary;
mod recovery;
mod server;
mod session;
mod settings;
mod setup;
mod switchover;
mod table;
mod trust;
mod upkeep;
mod wire;

use crate::protocol::{self, Driver, DriverReport, DriverSyncState, Verb, VerbEnvironment};
use crate::switchover::HandOver;
use checks::{monitor, verify};
use error::{Error, Result};
use finding::MariaFinding;
use instance::{MariaInstance, RuntimeFlag};
use recovery::physical::sender;
use recovery::rejoin;
use std::process::ExitCode;
use std::time::Duration;

/// Runs a script action, such as `start`. Only `setup`, `check` and `remove` work before setup.
pub fn run(action: &str) -> ExitCode {
    let verb = Verb::parse(action);
    match verb {
        _ if settings::is_set_up() => {}
        // A primary outlives its option file.
        _ if RuntimeFlag::Primary.is_set().unwrap_or(true) => {}
        Some(Verb::Setup | Verb::Check | Verb::Remove) => {}
        Some(Verb::Stop) => return ExitCode::SUCCESS,
        Some(Verb::Status) => return protocol::status(Ok::<_, Error>(false)),
        _ => return protocol::fail(MariaFinding::NotSetUp),
    }
    match (MariaInstance::open(verb == Some(Verb::Setup)), verb) {
        (Ok(instance), None) if action == server::BEFORE_START => {
            protocol::finish(server::before_start(&instance))
        }
        (Ok(instance), None) if action == upkeep::AFTER_UPGRADE => {
            protocol::finish(upkeep::update_settings(&instance))
        }
        (Ok(instance), None) if action == primary::FINISH_JOB => {
            protocol::finish(primary::finish_promotion(&instance))
        }
        (Ok(instance), None) if action == gate::JOB => {
            protocol::finish(gate::process::run(&instance))
        }
        (Ok(instance), None) if action == sender::JOB => protocol::finish(sender::serve(&instance)),
        (Ok(instance), None) if action == upkeep::PURGE_JOB => {
            protocol::finish(upkeep::purge_logs(&instance))
        }
        (Ok(instance), None) if action == verify::JOB => {
            protocol::finish(verify::slowly(&instance))
        }
        (Ok(instance), None) if action == verify::ALTERED_JOB => {
            protocol::finish(verify::after_ddl(&instance))
        }
        (Ok(instance), Some(Verb::Verify)) => protocol::finish(verify::now(&instance)),
        (Ok(instance), _) => protocol::dispatch(&instance, action),
        (Err(error), Some(Verb::Status)) => protocol::cannot_check(error),
        (Err(error), Some(Verb::Check)) => {
            protocol::print(error);
            ExitCode::SUCCESS
        }
        (Err(error), _) => protocol::fail(error),
    }
}

impl Driver for MariaInstance {
    type Error = Error;
    type Finding = MariaFinding;

    fn start(&self) -> Result<()> {
        primary::start(self)
    }

    fn was_started(&self) -> Result<bool> {
        server::was_started(self)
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

    fn hand_over(&self, _: &VerbEnvironment, limit: Duration) -> Result<HandOver<Error>> {
        switchover::hand_over(self, limit)
    }

    fn is_primary(&self) -> Result<bool> {
        monitor::is_primary(self)
    }

    fn fit(&self, request: &VerbEnvironment, report: &mut DriverReport) -> Result<DriverSyncState> {
        let state = monitor::fit(self, request, report);
        confirmation::supervise(self, state.as_ref().ok().copied(), report);
        state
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

    fn check(&self, _: &VerbEnvironment) -> Result<Vec<MariaFinding>> {
        monitor::check(self)
    }
}
