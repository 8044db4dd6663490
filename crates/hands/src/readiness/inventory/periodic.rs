//! The periodic comparison of a standby with the inventory of the active node.

use super::findings;
use crate::readiness::Readiness;
use crate::readiness::firewall::FirewallCheck;
use crate::readiness::scheduler::{CheckTurn, PeriodicCheck};
use crate::runner::GroupRunner;
use std::time::Duration;
use systole_host::timer::FixedTimer;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};

const PERIOD: FixedTimer = FixedTimer::new("inventory-period", Duration::from_secs(60));
/// The time for which a group runs before its first inventory, so that its services have loaded what they
/// need. A comparison that has not passed is also repeated after this time.
const SOON: FixedTimer = FixedTimer::new("inventory-soon", Duration::from_secs(15));

/// The comparison for a group that runs steadily on one node.
#[derive(Debug, Default)]
pub struct InventoryCheck {
    arrivals: Evidence,
    firewall: FirewallCheck,
}

impl PeriodicCheck for InventoryCheck {
    const RUNNING_MAX: usize = 2;

    fn first_pause() -> Duration {
        SOON.get()
    }

    async fn run(&mut self, turn: &CheckTurn) -> Duration {
        let (readiness, runner) = (&turn.readiness, &*turn.subject.runner);
        let Some(active) = &turn.subject.active else {
            return PERIOD.get();
        };
        let health = if *active == readiness.me {
            Some(recheck_after_takeover(readiness, runner).await)
        } else if readiness.observes(active) {
            let dropped = self.firewall.run(readiness, runner.id, active).await;
            readiness.compare_inventory(runner, active, dropped).await
        } else {
            Some(SafeguardHealth::Healthy)
        };

        let arrival = health.map(drop).ok_or(());
        if self.arrivals.record(arrival, Thresholds::TWICE) == SafeguardHealth::Failed {
            let everything = format!("all files and packages of {} (not compared)", runner.label);
            readiness.share_differences(runner.id, active, &[everything]);
        }
        if health == Some(SafeguardHealth::Healthy) {
            return PERIOD.get();
        }
        SOON.get()
    }
}

/// A failover does not mount what is missing, and the group then runs without its data. Any other item has
/// shown by the start that it is not needed, or has made a health check fail.
async fn recheck_after_takeover(readiness: &Readiness, runner: &GroupRunner) -> SafeguardHealth {
    let has_unused_mounts = readiness.observer().has_unused_mounts(runner.id);
    if !has_unused_mounts && !findings::is_suspected(runner) {
        return SafeguardHealth::Healthy;
    }
    runner
        .standby()
        .record_all(readiness.check_mounts(runner).await, Some(&runner.key))
}
