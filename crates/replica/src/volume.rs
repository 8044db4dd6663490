//! The driver of a replicated volume: directories on one DRBD device, mounted at their usual paths
//! (docs/volume.md).
//!
//! The script `drbd` promotes, demotes and reconnects the device. This driver adds what an administrator would
//! do around it: the `disk` below, a WireGuard `tunnel` to the peer, and the `file_system` above.

mod baseline;
mod comparison;
mod copy;
mod directory;
mod disk;
mod docker;
mod drbd;
mod durability;
mod error;
mod exports;
mod fallback;
mod file_system;
mod finding;
mod history;
mod history_service;
mod kernel;
mod machine;
mod manifest;
mod move_in;
mod outdated;
mod owners;
mod patch;
mod plan;
mod remove;
mod report;
mod reserve;
mod resync;
mod role;
mod settings;
mod setup;
mod state;
mod survey;
mod tunnel;

use crate::protocol::{self, Driver, DriverReport, DriverSyncState, Verb, VerbEnvironment};
use crate::switchover::HandOver;
pub use drbd::status::DeviceStatus;
use error::{Result, VolumeError};
use finding::VolumeFinding;
pub use history_service::CopyDescription;
pub use manifest::Manifest;
use state::{Volume, VolumeName};
use std::process::ExitCode;
use std::time::Duration;

/// Runs a script action, such as `start`, on the volume with this name.
pub fn run(name: &str, verb: &str) -> ExitCode {
    let name = VolumeName(name.to_owned());
    let request = VerbEnvironment::from_environment();
    protocol::finish(match Verb::parse(verb) {
        Some(Verb::Plan) => plan::run(&name, &request),
        Some(Verb::CopyOut) => remove::copy_out(&name),
        Some(Verb::Thaw) => file_system::FileSystem::of(&name).thaw(),
        Some(Verb::Grow) => Volume::open(&name).and_then(setup::grow),
        Some(Verb::Verify) => Volume::open(&name).and_then(|volume| resync::verify(&volume)),
        Some(Verb::Stop) if request.is_abort => {
            Volume::open(&name).and_then(|volume| role::abort_blocked_writes(&volume))
        }
        None if verb == survey::VERB => Volume::open(&name).and_then(|volume| survey::run(&volume)),
        None if verb == history_service::VERB => {
            Volume::open(&name).and_then(|volume| history_service::run(&volume))
        }
        _ => return protocol::dispatch(&name, verb),
    })
}

/// Writes to the originals never wait for the peer.
fn set_commit_mode(name: &VolumeName, verb: Verb) -> Result<()> {
    if fallback::reason(name)?.is_some() {
        return Ok(());
    }
    drbd::script(&Volume::open(name)?, verb)
}

impl Driver for VolumeName {
    type Error = VolumeError;
    type Finding = VolumeFinding;

    fn start(&self) -> Result<()> {
        let volume = Volume::open(self)?;
        let _lock = self.lock()?;
        fallback::end(self)?;
        role::start(volume).or_else(|cause| fallback::begin(self, cause))
    }

    fn stop(&self) -> Result<()> {
        fallback::end(self)?;
        match Volume::find(self)? {
            Some(volume) => role::stop(&volume),
            None => Ok(()),
        }
    }

    fn prepare(&self, _request: &VerbEnvironment) -> Result<()> {
        match fallback::reason(self)? {
            Some(reason) => Err(reason),
            None => role::prepare(&Volume::open(self)?),
        }
    }

    fn catch_up(&self, request: &VerbEnvironment) -> Result<()> {
        resync::catch_up(&Volume::open(self)?, request.timeout)
    }

    /// DRBD confirms a write only when the peer has it, so there is nothing to wait for.
    fn hand_over(&self, _: &VerbEnvironment, _limit: Duration) -> Result<HandOver<VolumeError>> {
        if let Some(reason) = fallback::reason(self)? {
            self.stop()?;
            return Ok(HandOver::Incomplete(reason));
        }
        role::hand_over(&Volume::open(self)?)
    }

    fn is_primary(&self) -> Result<bool> {
        Ok(fallback::reason(self)?.is_some() || role::is_mounted(self)?)
    }

    fn fit(&self, request: &VerbEnvironment, report: &mut DriverReport) -> Result<DriverSyncState> {
        let volume = Volume::open(self)?;
        match fallback::reason(self)? {
            Some(reason) => Ok(report::fit_on_originals(&volume, request, reason, report)),
            None => report::fit(&volume, request, report),
        }
    }

    fn alone(&self) -> Result<()> {
        set_commit_mode(self, Verb::Alone)
    }

    fn both(&self) -> Result<()> {
        set_commit_mode(self, Verb::Both)
    }

    fn rejoin(&self, request: &VerbEnvironment) -> Result<()> {
        resync::rejoin(&Volume::open(self)?, request)
    }

    fn rebuild(&self) -> Result<()> {
        resync::rebuild(&Volume::open(self)?)
    }

    fn setup(&self, request: &VerbEnvironment) -> Result<()> {
        setup::run(self, request)
    }

    fn remove(&self, request: &VerbEnvironment) -> Result<()> {
        remove::run(self, request)
    }

    fn check(&self, request: &VerbEnvironment) -> Result<Vec<VolumeFinding>> {
        report::check(self, request)
    }
}
