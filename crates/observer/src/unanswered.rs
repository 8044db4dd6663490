//! Lets an outage begin with the first health check or request that went unanswered, because clients wait for
//! as long as it takes to confirm a failure.

use crate::{Observer, ObserverMessage};
use std::time::Duration;
use systole_types::GroupId;
use systole_types::time::ms;

/// A request that has waited for less may only be slow.
const SLOW_REQUEST_MS: u64 = 2000;

/// What the monitoring of a group has seen. Members are identified by their index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MonitorReport {
    /// Monitoring has begun after a job, which may have renumbered the members.
    Began,
    /// A health check or a commit that began this long ago has failed, or is still waiting.
    Unanswered { member: usize, length: Duration },
    /// The member has no failed health check.
    Answered { member: usize },
    /// The member's failure is confirmed.
    Failed { member: usize },
}

impl Observer {
    /// Handles a report about a group that runs on this node.
    pub fn record_monitoring(&mut self, id: GroupId, report: MonitorReport) {
        let Some(group) = self.groups.get_mut(&id) else {
            return;
        };
        let checks = &mut group.state.profile.unanswered_checks;

        match report {
            MonitorReport::Began => checks.clear(),
            MonitorReport::Answered { member } => _ = checks.remove(&member),
            MonitorReport::Unanswered { member, length } => {
                let began_ms = self.wall_ms.saturating_sub(ms(length));
                let first_ms = checks.entry(member).or_insert(began_ms);
                *first_ms = began_ms.min(*first_ms);
            }
            MonitorReport::Failed { member } => {
                let first_ms = checks.values().min().copied();
                checks.remove(&member);
                if let Some(first_ms) = first_ms {
                    self.report_unanswered(id, self.wall_ms.saturating_sub(first_ms));
                }
            }
        }
    }

    /// Lets the outage of a group that has failed begin with its first failed request.
    pub(crate) fn count_failed_requests(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else {
            return;
        };
        let Some(since) = group.state.profile.unanswered_since.take() else {
            return;
        };

        let length_ms = ms(self.now.since(since));
        if length_ms >= SLOW_REQUEST_MS {
            self.report_unanswered(id, length_ms);
        }
    }

    /// Tells the peers too, because after a failover one of them reports the outage, and sees only its end.
    fn report_unanswered(&mut self, group: GroupId, length_ms: u64) {
        self.record_unanswered(group, length_ms);
        for peer in &self.facts.listeners {
            self.messages
                .push_back((peer.clone(), ObserverMessage::Unanswered(group, length_ms)));
        }
    }

    /// Records that a group had not answered for this long when it failed, here or on a peer.
    pub fn record_unanswered(&mut self, group: GroupId, length_ms: u64) {
        if let Some(group) = self.groups.get(&group) {
            let began_ms = self.wall_ms.saturating_sub(length_ms);
            self.incidents
                .backdate_outage(&group.key, began_ms..self.wall_ms);
        }
    }
}
