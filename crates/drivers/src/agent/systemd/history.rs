//! Tracks the state changes of a monitored unit and its workers, and decides which of them are
//! failures.

use super::SystemdUnit;
use super::snapshot::{UnitActivity, UnitSnapshot};
use super::tree::UnitTree;
use crate::agent::{ActionTimeouts, AgentStatus};
use crate::services::ServiceActivity;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The longest tolerated delay before an automatic restart by systemd.
const PAUSE: Duration = Duration::from_secs(60);

/// The state of a unit and its workers since monitoring began.
#[derive(Debug)]
pub struct UnitHistory {
    /// How long a unit may stay in `deactivating` without a stop job.
    deactivation_timeout: Duration,
    /// The units that have been seen running since monitoring began.
    ran: BTreeSet<String>,
    /// The units in transition, each with its state and the time at which it entered it.
    moving: BTreeMap<String, (String, Instant)>,
    /// The last seen `NRestarts` of each unit.
    restarts: BTreeMap<String, u32>,
    /// The earliest time at which a unit that is starting or stopping exceeds its timeout.
    pub due: Option<Instant>,
}

impl UnitHistory {
    /// Starts an empty history, with the timeout for unrequested deactivation.
    pub fn new(timeout: Duration) -> UnitHistory {
        UnitHistory {
            deactivation_timeout: timeout,
            ran: BTreeSet::new(),
            moving: BTreeMap::new(),
            restarts: BTreeMap::new(),
            due: None,
        }
    }

    /// Returns the state to show in `status`, if it is unusual.
    pub fn reported_state(&self, tree: &UnitTree) -> Option<ServiceActivity> {
        if let Some((state, _)) = self.moving.values().next() {
            return Some(ServiceActivity::InTransition(state.clone()));
        }
        match tree.state() {
            AgentStatus::Degraded(why) => Some(ServiceActivity::Degraded(why)),
            _ => tree
                .is_unmonitorable()
                .then_some(ServiceActivity::NotWatched),
        }
    }

    /// Returns when the unit entered its current state, and how long it may stay there. The limit
    /// is `None` if systemd enforces its own.
    fn limit(&mut self, unit: &UnitSnapshot) -> (Instant, Option<Duration>) {
        let (state, since) = self
            .moving
            .entry(unit.name.clone())
            .or_insert_with(|| (unit.state.clone(), Instant::now()));
        if *state != unit.state {
            *state = unit.state.clone();
            *since = Instant::now();
        }
        let limit = match state.as_str() {
            _ if unit.awaits_restart() => Some(PAUSE),
            "deactivating" if !unit.has_job => Some(self.deactivation_timeout),
            // Use the long default start timeout, because a database may be in crash recovery.
            _ => unit.endless.then_some(ActionTimeouts::default().start),
        };
        (*since, limit)
    }
}

impl SystemdUnit {
    /// Returns the reason if the unit has failed. A worker that was never seen running is ignored,
    /// because it may not be meant to run on this node.
    pub fn failure(&self, tree: &UnitTree, history: &mut UnitHistory) -> Option<String> {
        history.due = None;
        if let Some(why) = tree
            .units()
            .find_map(|unit| self.failure_of(unit, tree, history))
        {
            return Some(why);
        }
        let nobody_works = tree.unit.activity == UnitActivity::ActiveWithoutProcess
            && tree.state() == AgentStatus::Stopped;
        let by_hand = tree.units().any(|unit| unit.has_job);
        if nobody_works && !by_hand {
            tree.dead().map(|part| part.describe_exit(&part.name))
        } else {
            None
        }
    }

    /// Returns whether the unit has needed an automatic restart since `time`.
    pub fn has_crashed_since(&self, time: Instant) -> bool {
        self.crashed_at
            .lock()
            .is_some_and(|crashed_at| crashed_at >= time)
    }

    fn failure_of(
        &self,
        unit: &UnitSnapshot,
        tree: &UnitTree,
        history: &mut UnitHistory,
    ) -> Option<String> {
        let own = unit.name == tree.unit.name;
        let name = if own { &self.name } else { &unit.name };
        let ran = history.ran.contains(&unit.name);
        let before = history
            .restarts
            .insert(unit.name.clone(), unit.restarts)
            .unwrap_or(unit.restarts);
        let works = matches!(unit.activity, UnitActivity::Runs | UnitActivity::OnDemand);
        if !own && !ran && !works {
            return None;
        }
        // systemd resets its restart counter when a unit is started manually, so the counter may
        // have decreased.
        let more = unit.restarts.checked_sub(before).unwrap_or(unit.restarts);
        if more > 0 || unit.awaits_restart() {
            *self.crashed_at.lock() = Some(Instant::now());
        }
        if let Some(why) = self.restarted(name, more) {
            return Some(why);
        }
        if works {
            history.ran.insert(unit.name.clone());
        }
        if unit.is_in_transition() {
            return self.transition_timeout(name, unit, history);
        }
        history.moving.remove(&unit.name);
        match unit.activity {
            UnitActivity::ActiveWithoutProcess if ran && tree.workers.is_empty() => Some(format!(
                "{name} has no processes left (see: systemctl status {name})"
            )),
            UnitActivity::Inactive if !unit.has_job && (ran || !unit.oneshot) => {
                Some(unit.describe_exit(name))
            }
            _ => None,
        }
    }

    fn transition_timeout(
        &self,
        name: &str,
        unit: &UnitSnapshot,
        history: &mut UnitHistory,
    ) -> Option<String> {
        let (since, limit) = history.limit(unit);
        let limit = limit?;
        let see = format!("(see: systemctl status {name})");
        if since.elapsed() < limit {
            let until = since + limit;
            history.due = Some(history.due.map_or(until, |due| due.min(until)));
            return None;
        }
        let state = &unit.state;
        let seconds = limit.as_secs();
        if unit.awaits_restart() {
            return Some(format!(
                "{name} exited, and systemd has not restarted it within {seconds} s {see}"
            ));
        }
        self.hung.lock().insert(unit.name.clone());
        Some(format!(
            "{name} has been {state} for {seconds} s, which Systole did not request {see}"
        ))
    }

    /// Records `times` more automatic restarts. Returns the reason for a failure if they exceed the
    /// limit.
    fn restarted(&self, name: &str, times: u32) -> Option<String> {
        let now = std::time::Instant::now();
        let mut restarts = self.restarts.lock();
        // There is no need to count further than one above the limit.
        let too_many = self.retries.count.saturating_add(1);
        (0..times.min(too_many)).for_each(|_| restarts.add(now));
        let count = restarts
            .count(now, self.retries.within)
            .min(too_many as usize);
        (times > 0 && count >= too_many as usize).then(|| {
            let minutes = self.retries.within.as_secs().div_ceil(60);
            format!(
                "{name} keeps exiting: systemd restarted it {count} times within {minutes} min (see: systemctl \
                 status {name})"
            )
        })
    }
}
