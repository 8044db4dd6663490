//! The checks by which this node finds out whether it could run each group.

use super::{Readiness, standby};
use crate::runner::GroupRunner;
use systole_drivers::services::kinds::compose::ProjectRole;
use systole_observer::schedule::CheckId;
use systole_observer::schedule::preflight::{PreflightPlan, StandbyScope};

/// The most configuration tests that run at the same time.
pub const CONFIG_TESTS: usize = 2;

impl Readiness {
    pub(super) async fn check_preflight(
        &self,
        id: CheckId,
        runner: &GroupRunner,
        plan: PreflightPlan,
    ) {
        if let Some(scope) = plan.quick {
            let ports = self.proven_ports(runner.id);
            let mut results = match scope {
                StandbyScope::Nothing => Vec::new(),
                StandbyScope::Listeners => vec![standby::check_ports(runner, ports).await],
                StandbyScope::ServicesAndListeners => standby::check(runner, ports).await,
            };
            results.push(runner.check_addresses());
            results.extend(self.check_address_path(runner));
            self.observer().record_quick_checks(id, plan.role, results);
            self.stamp_files(runner.id).await;
        }

        if plan.services {
            let has_services = runner.agents().next().is_some();
            let _permit = if has_services {
                self.config_tests.acquire().await.ok()
            } else {
                None
            };
            let lacks_comparison = runner
                .projects()
                .any(|project| project.role() != ProjectRole::Standby);
            let results = runner.check_services().await;
            self.observer()
                .record_service_checks(id, plan.role, results, lacks_comparison);
        }
    }

    pub(super) async fn check_machine(&self, id: CheckId) {
        let (_, disk_space) = tokio::join!(self.node.boot(), self.node.disk_space());
        self.await_peer_routes().await;
        let mut results = self.check_default_routes();
        results.push(disk_space);
        self.observer().record_machine(id, results);
    }
}
