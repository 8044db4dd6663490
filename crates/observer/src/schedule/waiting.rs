//! Finds a service that leaves its clients waiting. The kernel answers the probes for a hung process, but
//! the connections then stay in its queue. That shows for any protocol, and needs no request.

pub use crate::state::schedule::QueuedClient;

use super::CheckWork;
use crate::Observer;
use crate::state::findings::{CheckOutcome, CheckResult};
use crate::state::schedule::{CheckId, CheckState, CheckSubject, WaitingState};
use std::collections::BTreeSet;
use std::time::Duration;
use systole_protocol::health::notes::{ClusterNotes, UnverifiedKind};
use systole_protocol::{FindingKey, FindingKind};
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::Thresholds;
use systole_types::{GroupId, Moment};

/// A busy server also has a queue, but no connection stays in it for this many checks and this long.
const THRESHOLDS: Thresholds = Thresholds { fall: 3, rise: 1 };
const GRACE: Duration = Duration::from_secs(3);

/// Returns the key of the finding for the group with this key.
pub fn queue_subject(key: &str) -> FindingKey {
    FindingKind::ServiceProbe.of(format!("the ports of {key}"))
}

impl Observer {
    pub(super) fn plan_waiting(
        &mut self,
        id: GroupId,
        subject: &CheckSubject,
    ) -> Option<CheckWork> {
        if subject.active.as_ref() == Some(&self.settings.me) {
            return Some(CheckWork::Waiting);
        }

        // The queues end with the services. A daemon that has just started knows of neither.
        if subject.active.is_some() || !subject.activity.is_held && self.round > 1 {
            self.resolve_finding(&queue_subject(&self.groups.get(&id)?.key));
        }
        None
    }

    /// Records the connections that wait on this node, or the reason why they cannot be listed. Returns those
    /// that have waited too long, whose owners [`Self::record_hang`] needs.
    pub fn record_queues(
        &mut self,
        id: CheckId,
        listed: Result<BTreeSet<QueuedClient>, String>,
    ) -> Vec<QueuedClient> {
        let Some(CheckState::Waiting(state)) = self.schedule.state(id) else {
            return Vec::new();
        };
        state.error = listed.as_ref().err().cloned();
        let Ok(listed) = listed else {
            return Vec::new();
        };

        state.foreign.retain(|known| listed.contains(known));
        let listed = &listed - &state.foreign;
        let has_moved = state
            .waiting
            .as_ref()
            .is_some_and(|known| listed.iter().all(|it| !known.contains_key(it)));
        let waiting = state.waiting.get_or_insert_default();
        waiting.retain(|known, _| listed.contains(known));
        let mut lasting = Vec::new();
        for client in &listed {
            let evidence = waiting.entry(client.clone()).or_default();
            let health = evidence.record_with_grace(
                Err(()),
                THRESHOLDS,
                GRACE,
                self.now.since(Moment::default()),
            );
            if health == SafeguardHealth::Failed {
                lasting.push(client.clone());
            }
        }

        if listed.is_empty() {
            // Skip one round.
            self.postpone(id, self.settings.round * 3 / 2);
        }
        if listed.is_empty() || has_moved {
            self.record_hang(id, Vec::new(), CheckOutcome::Passed);
        }
        lasting
    }

    /// Records whether any of the `lasting` connections waits for a service of the group.
    pub fn record_hang(&mut self, id: CheckId, lasting: Vec<QueuedClient>, outcome: CheckOutcome) {
        let (Some(CheckState::Waiting(state)), Some(group)) =
            (self.schedule.state(id), self.groups.get(&id.group))
        else {
            return;
        };
        if outcome == CheckOutcome::Passed {
            state.foreign.extend(lasting);
        }
        let about = queue_subject(&group.key);
        self.record_confirmed(Some(id.group), vec![CheckResult { about, outcome }]);
    }

    pub(crate) fn add_queue_notes(&self, notes: &mut ClusterNotes) {
        for check in self.schedule.checks.values() {
            if let CheckState::Waiting(WaitingState {
                error: Some(error), ..
            }) = &check.state
            {
                let what = "that the services accept their connections, which needs the kernel modules tcp_diag and unix_diag";
                notes.add(UnverifiedKind::Other, format!("{what}: {error}"));
            }
        }
    }
}
