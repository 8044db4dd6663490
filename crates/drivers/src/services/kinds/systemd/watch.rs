//! Observes a running unit through D-Bus signals and cgroup events. The [`UnitMonitor`] decides what
//! counts as a failure.

use super::bus::{PROPERTIES, next, proxy, while_draining};
use super::outside_job::shows_job;
use super::tree::UnitTree;
use super::{SystemdUnit, processes};
use crate::services::activity::ServiceActivity;
use crate::services::agent::{ActionTimeouts, AgentStatus};
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use systole_supervisor::monitoring::{TransitionLimits, UnitMonitor};
use systole_sys::wait::wall_ms;
use tokio::time::{Instant, sleep_until};
use zbus::{Message, OwnedVariant};

/// The polling interval, in case a signal is lost.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The delay before reconnecting, because systemd or D-Bus may be restarted.
const REOPEN: Duration = Duration::from_secs(1);
/// An exit within this time after a start counts as a failed start. systemd reports a simple
/// service as started before the service has read its configuration.
const EARLY_END_MS: u64 = 5000;

/// A callback that receives the unit's state.
pub type StateCallback<'a> = &'a (dyn Fn(Option<ServiceActivity>) + Sync);

impl SystemdUnit {
    /// Waits until the unit fails and is not being restarted, and returns the reason. A completed
    /// oneshot unit never fails. `timeout` limits the time in `deactivating` without a stop job.
    pub async fn wait_for_exit(&self, timeout: Duration, on_state: StateCallback<'_>) -> String {
        *self.had_job.lock() = false;
        loop {
            if let Ok(why) = self.watch(timeout, on_state).await {
                let is_failed_start =
                    wall_ms().saturating_sub(*self.started_ms.lock()) < EARLY_END_MS;
                return if is_failed_start {
                    why + &self.journal_since_start().await
                } else {
                    why
                };
            }
            tokio::time::sleep(REOPEN).await;
        }
    }

    async fn watch(&self, timeout: Duration, on_state: StateCallback<'_>) -> zbus::Result<String> {
        let mut known = BTreeSet::new();
        let mut signals = Vec::new();
        let mut monitor = UnitMonitor::new(TransitionLimits {
            deactivation: timeout,
            // Use the long default start timeout, because a database may be in crash recovery.
            endless: ActionTimeouts::default().start,
        });
        loop {
            let (tree, seen) =
                while_draining(&mut signals, UnitTree::of(&self.bus, &self.name)).await;
            let tree = tree?;
            if seen.iter().any(shows_clean_exit) {
                monitor.exited_cleanly(self.clock.now());
            }
            let has_job = seen.iter().any(shows_job) || tree.units().any(|unit| unit.has_job);
            *self.had_job.lock() |= has_job;
            let paths = tree
                .units()
                .flat_map(|unit| std::iter::once(&unit.path).chain(&unit.trigger));
            let new: Vec<_> = paths.filter(|path| known.insert((*path).clone())).collect();
            for path in &new {
                let follow = async {
                    let manager = self.bus.manager().await?;
                    let unit = proxy(manager.connection(), path.as_str(), PROPERTIES).await?;
                    unit.receive_signal("PropertiesChanged").await
                };
                let (followed, _) = while_draining(&mut signals, follow).await;
                signals.push(followed?);
            }
            // Query again to catch changes from before the subscription.
            if !new.is_empty() {
                continue;
            }
            if let Some(why) = self.failure(&tree, &mut monitor) {
                return Ok(why);
            }
            on_state(unusual_state(&tree, &monitor));
            // Any signal causes a full query, whichever property changed.
            if !seen.is_empty() {
                continue;
            }
            *self.had_job.lock() = has_job;
            let mut again = Instant::now() + POLL_INTERVAL;
            if let Some(deadline) = monitor.next_deadline() {
                again = again.min(self.clock.instant_of(deadline));
            }
            let groups: Vec<&str> = tree
                .units()
                .filter_map(|unit| unit.cgroup.as_deref())
                .collect();
            tokio::select! {
                signal = next(&mut signals) => {
                    let signal = signal?;
                    *self.had_job.lock() |= shows_job(&signal);
                    if shows_clean_exit(&signal) {
                        monitor.exited_cleanly(self.clock.now());
                    }
                }
                () = processes::wait_until_empty(self.bus.root(), &groups) => {}
                () = sleep_until(again) => {}
            }
        }
    }
}

/// Returns whether a `PropertiesChanged` signal shows that a main process has exited with 0. A query would
/// come too late, because the restart resets these properties.
fn shows_clean_exit(signal: &Message) -> bool {
    const CLD_EXITED: i32 = 1;
    type Changes = (String, HashMap<String, OwnedVariant>, Vec<String>);
    let Ok((_, mut changed, _)) = signal.body().deserialize::<Changes>() else {
        return false;
    };

    let mut number = |name| i32::try_from(changed.remove(name)?).ok();
    number("ExecMainCode") == Some(CLD_EXITED) && number("ExecMainStatus") == Some(0)
}

/// Returns the state to show in `status`, if there is any.
fn unusual_state(tree: &UnitTree, monitor: &UnitMonitor) -> Option<ServiceActivity> {
    if let Some(state) = monitor.transition() {
        return Some(ServiceActivity::InTransition(state.to_owned()));
    }
    match tree.state() {
        AgentStatus::Degraded(why) => Some(ServiceActivity::Degraded(why)),
        _ => tree
            .is_unmonitorable()
            .then_some(ServiceActivity::NotWatched),
    }
}
