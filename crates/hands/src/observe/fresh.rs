//! The checks of a switchover's target. They run afresh, because the periodic results may be a
//! minute old.

use super::{Readiness, standby};
use crate::runner::GroupRunner;
use std::time::Duration;
use systole_drivers::services::kinds::compose::ProjectRole;
use systole_host::timer::FixedTimer;
use systole_observer::checks::CheckResult;
use systole_observer::moves::predicts_failure;
use systole_protocol::Finding;
use tokio::time::{Instant, sleep};

/// The longest time that a switchover waits for its target to finish booting.
const BOOT_WAIT: FixedTimer = FixedTimer::new("switchover-boot-wait", Duration::from_secs(60));
const BOOT_POLL: Duration = Duration::from_millis(500);

/// The finding for which this node refuses a switchover.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TargetNotReady(String);

impl Readiness {
    /// Checks that this node could run the group, and updates its findings. A single failure
    /// counts.
    pub async fn check_afresh(
        &self,
        runner: &GroupRunner,
        progress: impl Fn(String),
    ) -> Result<(), TargetNotReady> {
        self.wait_for_boot(progress).await;

        // The last round may have seen the group before it reached the source of this move.
        for project in runner.projects() {
            project.set_role(ProjectRole::Standby);
        }

        let mut of_node = self.check_default_routes();
        of_node.push(self.node.disk_space().await);
        let mut of_group = runner.check_services().await;
        of_group.push(runner.check_addresses());
        if !runner.is_held() {
            of_group.extend(standby::check(runner, self.proven_ports(runner.id)).await);
        }

        let mut findings = self.observer().record_confirmed(None, of_node);
        findings.extend(self.observer().record_confirmed(Some(runner.id), of_group));
        self.refusal(findings.into_iter().filter(predicts_failure))
    }

    async fn wait_for_boot(&self, progress: impl Fn(String)) {
        let deadline = Instant::now() + BOOT_WAIT.get();
        let mut result = self.refusal(self.node.boot().await);
        if result.is_err() {
            progress(format!("waiting for {} to finish booting", self.me));
        }
        while result.is_err() && Instant::now() < deadline {
            sleep(BOOT_POLL).await;
            result = self.refusal(self.node.boot().await);
        }
    }

    /// Fails with the first finding that makes this node unready, and that the operator has not
    /// accepted.
    pub(super) fn refusal(
        &self,
        findings: impl IntoIterator<Item = Finding>,
    ) -> Result<(), TargetNotReady> {
        match self.observer().refusal(findings) {
            Some(why) => Err(TargetNotReady(why)),
            None => Ok(()),
        }
    }

    /// Records checks of a group, and fails if they make this node unready.
    pub(super) fn refusal_by(
        &self,
        runner: &GroupRunner,
        results: Vec<CheckResult>,
    ) -> Result<(), TargetNotReady> {
        let findings = self.observer().record_confirmed(Some(runner.id), results);
        self.refusal(findings)
    }
}
