//! Connects the incident tracker with the rest of the observer's evidence.

use crate::Observer;
use crate::checks::{CheckOutcome, CheckResult};
use crate::incidents::incident::Incident;
use crate::incidents::outage::{ClientAnswer, server};
use crate::incidents::tracker::{DueReports, IncidentTracker};
use crate::incidents::{InterruptionKind, ReportedEvent, ServiceInterruption};
use crate::saved::SavedIncidents;
use std::collections::BTreeSet;
use systole_protocol::health::{StatusProblem, VerdictInput, verdict};
use systole_protocol::{FindingKey, RunEvidence};
use systole_types::api::cause::{GroupCause, StopCause};
use systole_types::api::output::GroupChange;
use systole_types::{ClusterStatus, Event, GroupId};

impl Observer {
    /// Returns the incidents, for the inputs and outputs that concern nothing else.
    pub fn incidents(&mut self) -> &mut IncidentTracker {
        &mut self.incidents
    }

    /// Handles an event of this node, with its message for people.
    pub fn record_event(&mut self, at_ms: u64, reported: &ReportedEvent, text: &str) {
        self.incidents.record_event(at_ms, reported, text);
        let ReportedEvent::Event(event) = reported else {
            return;
        };
        match event {
            Event::Group {
                group,
                change: GroupChange::Releasing | GroupChange::Restarting | GroupChange::Failed,
                cause,
                ..
            } if !is_voluntary(cause.as_ref()) => self.count_failed_requests(*group),
            Event::Group {
                group,
                change: GroupChange::Acquired,
                ..
            } => self.record_run(*group, &self.settings.me.clone(), RunEvidence::Started),
            Event::Safeguard { check } if check.is_healthy() => {
                self.recovered = Some(check.subject.clone())
            }
            _ => {}
        }
    }

    /// Handles an interruption that the core does not see, or sees late.
    pub fn record_interruption(&mut self, stop: &ServiceInterruption) {
        if let Some(group) = self.groups.get_mut(&GroupId::of_key(&stop.key)) {
            group.state.was_stopped |= stop.kind == InterruptionKind::Stop;
        }
        self.incidents.record_interruption(self.wall_ms, stop);
    }

    /// Updates the incidents from a completed status, and returns its problems.
    pub fn observe(&mut self, status: &ClusterStatus) -> Vec<StatusProblem> {
        self.follow_starts(status);
        let mut earlier = std::mem::take(&mut self.answers);
        for group in &status.groups {
            let is_back = self.incidents.is_interrupted(&group.key)
                && server(group, status) == Some(&status.node);
            if is_back
                && (!self.client_requests(group.group).is_empty()
                    || self.route_subject(group.group).is_some())
            {
                let answer = earlier.remove(&group.key).unwrap_or(ClientAnswer::Pending);
                self.answers.insert(group.key.clone(), answer);
            }
        }

        let problems = verdict(VerdictInput::new(status, &self.findings(), self.wall_ms)).problems;
        self.incidents
            .observe(self.wall_ms, status, &problems, &self.answers);
        self.answers
            .retain(|_, answer| matches!(answer, ClientAnswer::Pending | ClientAnswer::Failed(_)));
        problems
    }

    /// Returns the groups that have just started here, and whose outage lasts until a client's request succeeds.
    pub fn awaited_answers(&self) -> BTreeSet<GroupId> {
        self.answers
            .keys()
            .map(|key| GroupId::of_key(key))
            .collect()
    }

    /// Records the state of the request to such a group.
    pub fn record_answer(&mut self, group: GroupId, answer: ClientAnswer) {
        if let Some(group) = self.groups.get_mut(&group)
            && let Some(known) = self.answers.get_mut(&group.key)
        {
            // The outage that is ending includes that time.
            group.state.profile.unanswered_since = None;
            *known = answer;
        }
    }

    /// Returns the notifications and records that have become due, and updates the saved incidents.
    pub fn take_due_reports(&mut self) -> DueReports {
        // An open incident changes with each status, which must not cause a write.
        let is_current = self.saved.incidents.as_ref().is_some_and(|saved| {
            saved.log == self.incidents.log
                && progress(&saved.open) == progress(&self.incidents.open)
        });
        if !is_current {
            self.save_incidents();
        }
        self.incidents.take_due()
    }

    /// Records a delivery to a receiver, or its probe. A single failure may be transient, and is not reported.
    pub fn record_delivery(&mut self, about: FindingKey, result: Result<(), String>) {
        let outcome = result.map_or_else(CheckOutcome::Warning, |()| CheckOutcome::Passed);
        self.record_checks(None, vec![CheckResult { about, outcome }]);
    }

    /// Reports what cannot wait for the next daemon, and saves the rest. `status` is the last one before a shutdown.
    pub fn finish(&mut self, status: Option<&ClusterStatus>) {
        self.incidents.finish(self.wall_ms, status);
        self.save_incidents();
    }

    fn save_incidents(&mut self) {
        let mut open = self.incidents.open.clone();
        open.retain(Incident::matters);
        self.saved.incidents = Some(SavedIncidents {
            log: self.incidents.log.clone(),
            open,
        });
    }
}

/// Returns whether a group stops although nothing has failed. A request that is waiting then is only a slow page.
fn is_voluntary(cause: Option<&GroupCause>) -> bool {
    use StopCause::{Drained, Failback, Operator, Shutdown, Stopped};
    match cause {
        Some(GroupCause::Stop { cause, .. }) => {
            matches!(cause, Drained | Failback | Operator | Shutdown | Stopped)
        }
        Some(GroupCause::Restart) => true,
        Some(GroupCause::Start(_) | GroupCause::Repair) | None => false,
    }
}

/// Returns the ID and the number of notifications of each incident that matters.
fn progress(open: &[Incident]) -> Vec<(u64, u32)> {
    let saved = open.iter().filter(|incident| incident.matters());
    saved.map(|it| (it.id, it.notifications)).collect()
}
