//! Tracks the uptime and downtime of one group. A failed start attempt does not end a period of
//! downtime.

use std::collections::BTreeSet;
use std::time::Duration;
use systole_types::names::NodeName;
use systole_types::status::UptimePeriod;
use systole_types::time::{Moment, ms};

/// A group that fails this soon after its start may be in a crash loop. The default health check
/// runs every 10 s.
const SHORT: Duration = Duration::from_secs(15);
/// This many quick failures in a row are a crash loop: the group's next run does not count as
/// uptime at first.
const LOOP: u32 = 2;
/// After a crash loop, a group counts as up once it has outlasted its longest run in that loop by
/// this much.
const MARGIN: Duration = Duration::from_secs(3);
/// If two nodes' values for a group's uptime or downtime differ by less than this, they describe
/// the same period.
const SAME_MS: u64 = 2000;

#[derive(Debug, Clone, Default)]
pub(super) struct UptimeTracker {
    /// The current uptime or downtime, and when it was measured. A start time would not do, as the
    /// period may predate this host's boot.
    period: Option<(UptimePeriod, Moment)>,
    run: Option<GroupRun>,
    /// The node that was starting the group at the last update.
    starter: Option<NodeName>,
    short_runs: ShortRuns,
    changed: bool,
}

/// An uninterrupted run of the group on one node.
#[derive(Debug, Clone)]
struct GroupRun {
    on: NodeName,
    began: Moment,
    trial_ends: Option<Moment>,
}

#[derive(Debug, Clone, Default)]
struct ShortRuns {
    count: u32,
    on: BTreeSet<NodeName>,
    longest: Duration,
}

/// When a group stopped running on a node, and whether it failed.
pub(super) struct RunEnd {
    pub(super) at: Moment,
    pub(super) failed: bool,
}

impl UptimeTracker {
    pub(super) fn period(&self, now: Moment) -> Option<UptimePeriod> {
        let (period, at) = self.period.as_ref()?;
        Some(UptimePeriod {
            for_ms: period.for_ms.saturating_add(ms(now.since(*at))),
            ..period.clone()
        })
    }

    /// Returns the node to which the current uptime belongs.
    pub(super) fn last_active(&self) -> Option<&NodeName> {
        self.period.as_ref()?.0.on.as_ref()
    }

    pub(super) fn on_trial(&self) -> Option<&NodeName> {
        self.run
            .as_ref()
            .filter(|run| run.trial_ends.is_some())
            .map(|run| &run.on)
    }

    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    fn is_on(&self, node: Option<&NodeName>) -> bool {
        self.period
            .as_ref()
            .is_some_and(|(period, _)| period.on.as_ref() == node)
    }

    fn begin(&mut self, on: Option<&NodeName>, exact: bool, at: Moment) {
        self.period = Some((
            UptimePeriod {
                on: on.cloned(),
                for_ms: 0,
                exact,
            },
            at,
        ));
        self.changed = true;
    }

    /// Records that the group runs on `node`. Returns true if the run is new and its start was not
    /// observed.
    pub(super) fn runs(&mut self, node: &NodeName, now: Moment) -> bool {
        if let Some(run) = self.run.as_mut().filter(|run| run.on == *node) {
            let began = run.began;
            if run.trial_ends.take_if(|end| *end <= now).is_some() {
                self.begin(Some(node), true, began);
            }
            return false;
        }
        let started = self.starter.take().as_ref() == Some(node);
        let loops =
            self.short_runs.count >= LOOP && self.short_runs.on.contains(node) && self.is_on(None);
        let trial_ends = loops.then(|| now + self.short_runs.longest + MARGIN);
        self.run = Some(GroupRun {
            on: node.clone(),
            began: now,
            trial_ends,
        });
        // A group that kept running during a daemon restart keeps its restored uptime.
        if !loops && !self.is_on(Some(node)) {
            self.begin(Some(node), started, now);
        }
        !started
    }

    /// Records that no node runs the group. `end` tells how the last run on a given node ended.
    pub(super) fn is_down(
        &mut self,
        starter: Option<&NodeName>,
        now: Moment,
        end: impl FnOnce(&NodeName) -> RunEnd,
    ) {
        self.starter = starter.cloned();
        let ended = self.run.take().map(|run| {
            let RunEnd { at, failed } = end(&run.on);
            let lasted = at.since(run.began);
            if failed && lasted < SHORT {
                self.short_runs.count = self.short_runs.count.saturating_add(1);
                self.short_runs.on.insert(run.on);
                self.short_runs.longest = self.short_runs.longest.max(lasted);
            } else {
                self.short_runs = ShortRuns::default();
            }
            at
        });
        if !self.is_on(None) {
            self.begin(None, ended.is_some(), ended.unwrap_or(now));
        }
    }

    /// Resets the tracker, because the group may be running where this node cannot observe it.
    pub(super) fn reset(&mut self) {
        *self = UptimeTracker {
            changed: self.changed || self.period.is_some(),
            ..UptimeTracker::default()
        };
    }

    /// Adopts a peer's value for the group's uptime or downtime if it is more accurate than ours.
    pub(super) fn merge(&mut self, theirs: UptimePeriod, now: Moment) {
        let Some(ours) = self.period(now).filter(|ours| ours.on == theirs.on) else {
            return;
        };
        let better = match (ours.exact, theirs.exact) {
            (true, false) => false,
            (false, true) => true,
            (false, false) => theirs.for_ms.saturating_sub(ours.for_ms) > SAME_MS,
            // The peer saw a later start or stop of the group, which this node missed.
            (true, true) => ours.for_ms.saturating_sub(theirs.for_ms) > SAME_MS,
        };
        if better {
            self.period = Some((theirs, now));
            self.changed = true;
        }
    }

    pub(super) fn restore(&mut self, period: UptimePeriod, at: Moment) {
        self.period.get_or_insert((period, at));
    }
}

#[cfg(test)]
mod tests {
    //! Tests of uptime tracking through crash loops, daemon restarts and reports from a peer.
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn at(s: u64) -> Moment {
        Moment::from_ms(s * 1000)
    }

    fn node(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    fn period(on: Option<&str>, for_s: u64, exact: bool) -> UptimePeriod {
        UptimePeriod {
            on: on.map(node),
            for_ms: for_s * 1000,
            exact,
        }
    }

    /// Simulates a failure of the group at second `s`, followed by a start on the node `on`.
    fn restart(track: &mut UptimeTracker, on: &str, s: u64) {
        track.is_down(Some(&node(on)), at(s), |_| RunEnd {
            at: at(s),
            failed: true,
        });
        track.runs(&node(on), at(s));
    }

    #[test]
    fn a_failure_loop_is_one_period_until_a_run_outlasts_the_others() {
        let mut track = UptimeTracker::default();
        for s in [0, 100, 102] {
            restart(&mut track, "a", s);
            assert_eq!(track.period(at(s + 1)), Some(period(Some("a"), 1, true)));
        }
        for s in [104, 106, 108] {
            restart(&mut track, "a", s);
            track.runs(&node("a"), at(s + 1));
            assert_eq!(track.period(at(s + 1)), Some(period(None, s - 103, true)));
            assert_eq!(track.on_trial(), Some(&node("a")));
        }
        let mut moved = track.clone();
        restart(&mut moved, "b", 110);
        assert_eq!(moved.on_trial(), None, "it never failed there");
        track.runs(&node("a"), at(113));
        assert_eq!(
            (track.period(at(113)), track.on_trial()),
            (Some(period(Some("a"), 5, true)), None)
        );
        restart(&mut track, "a", 200);
        assert_eq!(track.on_trial(), None, "a long run ends the loop");
    }

    #[test]
    fn restored_period_continues_only_if_the_group_kept_running() {
        let mut kept = UptimeTracker::default();
        kept.restore(period(Some("a"), 7200, true), at(10));
        let mut gone = kept.clone();
        assert!(kept.runs(&node("a"), at(20)));
        assert_eq!(kept.period(at(20)), Some(period(Some("a"), 7210, true)));
        gone.is_down(None, at(20), |_| RunEnd {
            at: at(0),
            failed: false,
        });
        assert_eq!(gone.period(at(25)), Some(period(None, 5, false)));
    }

    #[test]
    fn more_accurate_period_of_a_peer_is_adopted() {
        let mut track = UptimeTracker::default();
        track.runs(&node("b"), at(0));
        for (theirs, believed) in [
            (period(None, 50, true), false),
            (period(Some("b"), 5, false), false),
            (period(Some("b"), 60, false), true),
            (period(Some("b"), 9000, true), true),
            (period(Some("b"), 8999, true), false),
            (period(Some("b"), 9999, false), false),
            (period(Some("b"), 3, true), true),
        ] {
            track.merge(theirs.clone(), at(10));
            assert_eq!(
                track.period(at(10)).as_ref() == Some(&theirs),
                believed,
                "{theirs:?}"
            );
        }
    }
}
