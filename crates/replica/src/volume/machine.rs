//! Repeats the tests of what a failover or a reboot needs from this machine.

use super::docker::InstalledDocker;
use super::error::Result;
use super::finding::VolumeFinding;
use super::settings::is_docker_volume;
use super::state::{Volume, uptime};
use super::{drbd, kernel};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const PERIOD: Duration = Duration::from_secs(60);

/// The last results. The tests start too many programs to run in each `fit`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineAudit {
    /// In seconds since the boot.
    due: u64,
    drbd_problem: Option<String>,
    unfit_kernel: Option<String>,
    /// `None` unless the volume holds one of Docker's.
    docker: Option<InstalledDocker>,
}

impl MachineAudit {
    /// Runs the tests if they are due, unless they could delay a failover.
    pub fn refresh(&mut self, volume: &Volume) -> Result<()> {
        if uptime() >= self.due && drbd::find(volume)?.is_some_and(|it| it.is_in_sync()) {
            self.drbd_problem = drbd::check(volume)?;
            self.unfit_kernel = kernel::unfit_for_next_boot()?;
            let known = self.docker.take();
            if volume
                .record
                .settings
                .directories
                .keys()
                .any(|it| is_docker_volume(it))
            {
                self.docker = InstalledDocker::find(known.as_ref())?;
            }
            self.due = uptime() + PERIOD.as_secs();
        }
        Ok(())
    }

    /// Returns what they have found.
    pub fn findings(&self) -> impl Iterator<Item = VolumeFinding> {
        let drbd = self.drbd_problem.clone().map(VolumeFinding::DrbdSetup);
        let kernel = self.unfit_kernel.clone().map(VolumeFinding::UnfitKernel);
        let faulty = self
            .docker
            .clone()
            .filter(InstalledDocker::unmounts_volumes);
        let docker = faulty.map(|it| VolumeFinding::UnfitDocker(it.version));
        [drbd, kernel, docker].into_iter().flatten()
    }
}
