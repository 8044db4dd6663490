//! Decides when a node reads, claims and verifies the route of a group (`route=`).
//!
//! A route is outside state, such as a DNS record, that must point to the active node. These rules
//! only follow the cluster's status, and give it no input, so a provider cannot stop a service.

pub mod budget;
pub mod publication;
pub mod repair;
#[cfg(test)]
mod tests;

use budget::{CallPurpose, RouteBudget};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, Moment, NodeState};

/// After a move, the route is read every `WATCH_INTERVAL` for this long, because a request of the
/// previous node may still be under way.
pub const WATCH_PERIOD: Duration = Duration::from_secs(60);
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// With a long `every=`, those reads are only this many times as frequent as the routine ones.
const WATCH_SPEEDUP: u32 = 15;
/// The pause between attempts to take the route doubles within these limits.
const FIRST_RETRY: Duration = Duration::from_millis(500);
const LONGEST_RETRY: Duration = Duration::from_secs(15);
/// The pause before a failed routine request is repeated for the first time.
const CONFIRM_AFTER: Duration = Duration::from_secs(10);
/// The failures in a row that make a fault.
const FAILURES: u32 = 2;
/// The claims without effect that make a fault. A provider refuses claims during another move.
const FUTILE_CLAIMS: u32 = 4;

/// The intervals and properties of one kind of route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoutePolicy {
    /// The interval between reads on the active node. A standby reads half as often.
    pub read_every: Duration,
    pub verify_every: Duration,
    /// The interval between verifications that write.
    pub write_every: Duration,
    /// The time in which the budget earns one call. It is zero if no provider is asked.
    pub call_spacing: Duration,
    /// A claim invalidates all earlier ones, so a new active node claims even a correct route.
    pub has_counter: bool,
}

/// The point in a group's start from which its route should lead to the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimFrom {
    Starting,
    /// A live peer forwards its clients, so nothing is gained by sending them here early.
    RunningUnlessAlone,
    Running,
}

impl ClaimFrom {
    /// Returns whether the node that produced this status may point the route to itself.
    pub fn is_reached(self, group: &GroupStatus, status: &ClusterStatus) -> bool {
        let has_live_peer = status
            .nodes
            .iter()
            .any(|node| !node.me && node.state == NodeState::Active);
        let has_group = match (group.here, self) {
            (ClaimState::Running, _) | (ClaimState::Starting, ClaimFrom::Starting) => true,
            (ClaimState::Starting, ClaimFrom::RunningUnlessAlone) => !has_live_peer,
            _ => false,
        };
        let has_lease = status.quorum.as_ref().is_none_or(|quorum| {
            let is_exempt = quorum.vouched
                || quorum
                    .kept_by_grant
                    .iter()
                    .any(|name| name == group.label());
            is_exempt || !quorum.quorum_lost && quorum.lease_ms != Some(0)
        });
        has_group && has_lease
    }
}

/// A request to the route's driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteStep {
    Read,
    /// Point the route here. The caller must check [`ClaimFrom::is_reached`] afresh before it.
    Claim,
    /// Test, without moving the route, that this node could claim it.
    Verify(Verification),
}

/// The depth of a verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verification {
    ReadOnly,
    /// Includes a write that changes nothing, because only that reveals a read-only token.
    WithWrite,
}

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteOutcome {
    /// The step has succeeded. A read has found that the route points here.
    Done,
    /// A read has found that the route does not point here.
    Elsewhere,
    Failed,
}

/// The time before which a call must not be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotBefore(pub Moment);

/// The state that outlives a restart of the daemon, and an edit of the route.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedRoute {
    budget: RouteBudget,
    /// The route has come to this node, and the group is not known to have left since.
    has_arrived: bool,
}

/// A lasting problem of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteFault {
    /// The group runs here, but claims fail or have no effect.
    Misdirected,
    Unreadable,
    Unverified,
}

/// The state of one route on one node.
#[derive(Debug, Clone)]
pub struct RouteReconciler {
    policy: RoutePolicy,
    saved: SavedRoute,
    active: Option<ActiveRoute>,
    read_at: Moment,
    verify_at: Moment,
    /// The time from which a verification includes a write.
    write_at: Moment,
    failed_reads: u32,
    /// `None` until the first verification has ended.
    failed_verifications: Option<u32>,
}

#[derive(Debug, Clone, Default)]
struct ActiveRoute {
    is_here: bool,
    is_claim_due: bool,
    has_claimed: bool,
    has_tried_read: bool,
    /// The claims since the route last pointed here.
    claims: u32,
    /// The earliest time for the read that precedes another claim.
    retry_at: Moment,
    /// The end of the frequent reads, once the route has arrived.
    watch_until: Option<Moment>,
}

impl RouteReconciler {
    /// Creates the state of a standby that has verified nothing.
    pub fn new(policy: RoutePolicy, mut saved: SavedRoute, now: Moment) -> RouteReconciler {
        saved.budget.limit_to_empty(now, policy.call_spacing);
        RouteReconciler {
            policy,
            saved,
            active: None,
            read_at: now + 2 * policy.read_every,
            verify_at: now,
            write_at: now,
            failed_reads: 0,
            failed_verifications: None,
        }
    }

    /// Returns the state for the next reconciler of this route.
    pub fn saved(&self) -> SavedRoute {
        self.saved
    }

    /// Returns whether the route should point here.
    pub fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Returns whether the route should point here, and did at the last read.
    pub fn is_here(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.is_here)
    }

    /// Returns whether enough attempts to take the route have failed to give up a move.
    pub fn has_stalled(&self) -> bool {
        self.active.as_ref().is_some_and(|active| {
            !active.is_here && active.claims.max(self.failed_reads) >= FUTILE_CLAIMS
        })
    }

    /// Returns whether there is evidence about the route, good or bad.
    pub fn is_checked(&self) -> bool {
        self.failed_verifications.is_some() || self.fault().is_some()
    }

    /// Sets whether the route should point here. After a change, the running step must be dropped.
    pub fn set_active(&mut self, now: Moment, is_active: bool) {
        if is_active == self.is_active() {
            return;
        }
        self.active = is_active.then(ActiveRoute::default);
        if is_active {
            self.read_at = now;
        } else {
            self.record_departure();
        }
    }

    /// Records that the group has left this node, so that its next start here is a takeover.
    pub fn record_departure(&mut self) {
        self.saved.has_arrived = false;
    }

    /// Charges the next step to the budget, and returns it.
    ///
    /// # Errors
    /// No step is due, or the budget does not allow it yet.
    pub fn begin_step(&mut self, now: Moment) -> Result<RouteStep, NotBefore> {
        let (step, due) = self.next_step(now);
        let at = due.max(self.affordable_at());
        if now < at {
            return Err(NotBefore(at));
        }
        self.saved.budget.spend(now, self.policy.call_spacing);
        Ok(step)
    }

    /// Charges a call that is made beside the steps.
    ///
    /// # Errors
    /// The budget does not allow it yet.
    pub fn begin_call(&mut self, now: Moment, purpose: CallPurpose) -> Result<(), NotBefore> {
        let spacing = self.policy.call_spacing;
        let at = self.saved.budget.allows_at(purpose, spacing);
        if now < at {
            return Err(NotBefore(at));
        }
        self.saved.budget.spend(now, spacing);
        Ok(())
    }

    /// Returns for how much longer the budget holds back a step that is due.
    pub fn budget_delay(&self, now: Moment) -> Option<Duration> {
        let (_, due) = self.next_step(now);
        let at = self.affordable_at();
        (due <= now && now < at).then(|| at.since(now))
    }

    fn next_step(&self, now: Moment) -> (RouteStep, Moment) {
        let verify = RouteStep::Verify(if now < self.write_at {
            Verification::ReadOnly
        } else {
            Verification::WithWrite
        });
        match &self.active {
            Some(active) if active.is_claim_due => (RouteStep::Claim, now),
            Some(active) if !active.is_here => (RouteStep::Read, self.read_at),
            _ if self.failed_verifications.is_none() => (verify, now),
            _ if self.verify_at <= self.read_at => (verify, self.verify_at),
            _ => (RouteStep::Read, self.read_at),
        }
    }

    /// Returns the time from which the budget allows the next step.
    fn affordable_at(&self) -> Moment {
        let is_taking_over = !self.saved.has_arrived;
        let purpose = match &self.active {
            // The read before it has left room for the claim.
            Some(active) if active.is_claim_due => return Moment::default(),
            // A failover's first attempt never waits, however many failovers came before it.
            Some(active) if is_taking_over && !active.has_tried_read => return Moment::default(),
            Some(_) if is_taking_over => CallPurpose::Takeover,
            // Somebody else has moved the route away.
            Some(active) if !active.is_here && active.watch_until.is_some() => {
                CallPurpose::Takeover
            }
            _ => CallPurpose::Check,
        };
        self.saved
            .budget
            .allows_at(purpose, self.policy.call_spacing)
    }

    /// Records the result of a step.
    pub fn record(&mut self, now: Moment, step: RouteStep, outcome: RouteOutcome) {
        let is_done = outcome == RouteOutcome::Done;
        match step {
            RouteStep::Read if outcome == RouteOutcome::Failed => self.read_failed(now),
            RouteStep::Read => self.read(now, is_done),
            RouteStep::Claim => self.claimed(now, is_done),
            RouteStep::Verify(depth) => self.verified(now, depth, is_done),
        }
    }

    /// Returns the worst lasting problem.
    pub fn fault(&self) -> Option<RouteFault> {
        if self.failed_reads >= FAILURES {
            return Some(RouteFault::Unreadable);
        }
        if self
            .active
            .as_ref()
            .is_some_and(|active| active.claims >= FUTILE_CLAIMS)
        {
            return Some(RouteFault::Misdirected);
        }
        (self.failed_verifications >= Some(FAILURES)).then_some(RouteFault::Unverified)
    }

    fn is_watching(&self, now: Moment) -> bool {
        self.active
            .as_ref()
            .and_then(|active| active.watch_until)
            .is_some_and(|until| now < until)
    }

    fn read_interval(&self, now: Moment) -> Duration {
        let every = self.policy.read_every;
        match self.active {
            Some(_) if self.is_watching(now) => WATCH_INTERVAL.clamp(every / WATCH_SPEEDUP, every),
            Some(_) => every,
            None => 2 * every,
        }
    }

    fn read(&mut self, now: Moment, points_here: bool) {
        self.failed_reads = 0;
        if let Some(active) = &mut self.active {
            active.has_tried_read = true;
            active.is_here = points_here && (active.has_claimed || !self.policy.has_counter);
            if !active.is_here {
                active.is_claim_due = now >= active.retry_at;
                self.read_at = active.retry_at;
                return;
            }
            active.claims = 0;
            self.saved.has_arrived = true;
            // A repair does not prolong the period, or another writer could use up the request limit.
            active.watch_until.get_or_insert(now + WATCH_PERIOD);
        }
        self.read_at = now + self.read_interval(now);
    }

    fn read_failed(&mut self, now: Moment) {
        self.failed_reads = self.failed_reads.saturating_add(1);
        let pause = if self.is_active() && !self.is_here() {
            backoff(self.failed_reads)
        } else {
            pause_after_failure(self.failed_reads, self.read_interval(now))
        };
        self.read_at = now + pause;

        // A provider may refuse reads and still accept a claim. A claim with a counter needs the read.
        if let Some(active) = &mut self.active {
            active.has_tried_read = true;
            active.is_claim_due =
                !self.saved.has_arrived && !active.has_claimed && !self.policy.has_counter;
        }
    }

    fn claimed(&mut self, now: Moment, is_done: bool) {
        let Some(active) = &mut self.active else {
            return;
        };
        active.is_claim_due = false;
        active.has_claimed |= is_done;
        active.claims = active.claims.saturating_add(1);
        active.retry_at = now + backoff(active.claims);
        self.read_at = if is_done { now } else { active.retry_at };
    }

    fn verified(&mut self, now: Moment, depth: Verification, is_done: bool) {
        match depth {
            Verification::WithWrite if is_done => self.write_at = now + self.policy.write_every,
            Verification::WithWrite => self.write_at = now,
            // A write has failed meanwhile, or has become due, and reads say nothing about that.
            Verification::ReadOnly if is_done && self.write_at <= now => return,
            Verification::ReadOnly => {}
        }

        let standby_interval = 2 * self.policy.read_every;
        let mut failures = self.failed_verifications.unwrap_or(0);
        if !self.is_active() {
            // A verification includes a read, so its result replaces theirs.
            self.read_at = now + standby_interval;
            failures = failures.max(std::mem::take(&mut self.failed_reads));
        }
        if is_done {
            self.failed_verifications = Some(0);
            self.verify_at = self.write_at.min(now + self.policy.verify_every);
            return;
        }

        failures = failures.saturating_add(1);
        self.verify_at = now + pause_after_failure(failures, standby_interval);
        // Without an earlier success, one failure is enough.
        self.failed_verifications = Some(self.failed_verifications.map_or(FAILURES, |_| failures));
    }
}

fn pause_after_failure(failures: u32, interval: Duration) -> Duration {
    if failures < FAILURES {
        interval.min(CONFIRM_AFTER)
    } else {
        interval
    }
}

fn backoff(attempts: u32) -> Duration {
    FIRST_RETRY
        .saturating_mul(2_u32.saturating_pow(attempts.saturating_sub(1)))
        .min(LONGEST_RETRY)
}
