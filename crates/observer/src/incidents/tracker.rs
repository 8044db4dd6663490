//! Assigns problems and outages to incidents, and ends the incidents.

use super::incident::{Incident, IncidentTiming, Symptom};
use super::outage::{ClientAnswer, OutageWatch, PastOutage};
use super::repeats::RecurringFaults;
use super::{event_causes, sender, title};
use crate::incidents::{IncidentNames, InterruptionKind, ReportedEvent, ServiceInterruption};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use systole_protocol::health::{ProblemCause, StatusProblem, switchover};
use systole_protocol::incident::{IncidentLog, IncidentRecord, RecordedOutage};
use systole_protocol::text::clean;
use systole_protocol::{DrillReport, FindingKind};
use systole_types::time::ms;
use systole_types::{ClusterStatus, Event, NodeState};

/// The limits on the symptoms of one status or incident, and on the bytes of each.
const SYMPTOMS_MAX: usize = 64;
const TEXT_MAX: usize = 1000;

/// What the tracker wants sent.
#[derive(Debug, Clone, Default)]
pub struct DueReports {
    /// The incidents that need a notification.
    pub notify: Vec<Incident>,
    /// The records for the peers.
    pub share: Vec<IncidentRecord>,
}

/// What has become of an incident since its notification was queued.
#[derive(Debug, Clone)]
pub enum Currency<'a> {
    Current(&'a Incident),
    /// The incident seems over. Its end will be reported instead, unless it resumes.
    Settling,
    Superseded,
}

/// How a daemon follows its predecessor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DaemonStart {
    /// After a boot, a stop or a crash.
    Cold,
    /// After `restart`, or a change that needs one, during which the peer does not report for this node.
    PlannedRestart,
}

/// The incidents of the cluster, as one node sees them.
#[derive(Debug, Clone)]
pub struct IncidentTracker {
    names: IncidentNames,
    timing: IncidentTiming,
    pub open: Vec<Incident>,
    pub log: IncidentLog,
    outages: OutageWatch,
    recurring: RecurringFaults,
    due: DueReports,
    last_id: u64,
    observed_ms: u64,
    is_shutting_down: bool,
}

impl IncidentTracker {
    /// Continues with the log and the open incidents of the previous daemon.
    pub fn new(
        names: IncidentNames,
        timing: IncidentTiming,
        now_ms: u64,
        log: IncidentLog,
        open: Vec<Incident>,
        start: DaemonStart,
    ) -> IncidentTracker {
        let starting = Symptom::new(ProblemCause::NodeStarting(names.me.clone()), String::new());
        let mut tracker = IncidentTracker {
            names,
            timing,
            open,
            log,
            outages: OutageWatch::default(),
            recurring: RecurringFaults::default(),
            due: DueReports::default(),
            last_id: 0,
            observed_ms: now_ms,
            is_shutting_down: false,
        };
        // What was never announced has become stale during a boot, and the peer has reported it.
        if start == DaemonStart::Cold {
            tracker.open.retain(|incident| {
                incident.notifications > 0
                    || now_ms.abs_diff(incident.changed_ms) < timing.settle_ms
            });
        }
        for incident in &tracker.open {
            tracker.outages.resume(&incident.down);
        }
        tracker.add_symptom(now_ms, starting);
        tracker
    }

    /// Names the groups that a restart has added or edited, and whose first start ends no outage.
    pub fn with_new_groups(mut self, keys: BTreeSet<String>) -> IncidentTracker {
        self.outages.new_groups = keys;
        self
    }

    pub(crate) fn set_labels(&mut self, labels: BTreeMap<String, String>) {
        self.names.labels = labels;
    }

    pub(crate) fn set_timing(&mut self, timing: IncidentTiming) {
        self.timing = timing;
    }

    /// Handles a reload that has changed groups, given their keys before and after it. What follows
    /// is planned work, and no incident unless it lasts or interrupts a service.
    pub fn record_reload(
        &mut self,
        now_ms: u64,
        before: &BTreeSet<String>,
        after: &BTreeSet<String>,
    ) {
        for key in before.symmetric_difference(after) {
            self.outages.forget(key);
        }
        let added = after.difference(before).cloned();
        self.outages.new_groups.extend(added);

        let symptom = Symptom::new(ProblemCause::Reconfiguration, String::new());
        self.add_symptom(now_ms, symptom);
    }

    /// Returns whether the group with this key is interrupted.
    pub fn is_interrupted(&self, key: &str) -> bool {
        self.outages.open.contains_key(key)
    }

    /// Returns whether an incident has changed lately, so that the status should be watched closely.
    pub fn is_busy(&self, now_ms: u64) -> bool {
        self.open
            .iter()
            .any(|incident| now_ms.abs_diff(incident.changed_ms) < self.timing.long_grace_ms())
    }

    /// Handles an event, whose effect may be over before the next status.
    pub fn record_event(&mut self, at_ms: u64, reported: &ReportedEvent, text: &str) {
        if let ReportedEvent::Event(event) = reported {
            self.is_shutting_down |= *event == Event::ShutdownBegun;
            self.outages.record_event(at_ms, event, &self.names.me);
            let is_long_maintenance = |symptom: &Symptom| {
                symptom.cause == ProblemCause::Maintenance && symptom.is_announced
            };
            if event_causes::is_warning(event)
                || event_causes::is_end_of_maintenance(event)
                    && self
                        .open
                        .iter()
                        .flat_map(Incident::active)
                        .any(is_long_maintenance)
            {
                let symptoms = vec![confirmed(ProblemCause::Other, text)];
                let warning = Incident {
                    is_warning: true,
                    symptoms,
                    ..self.new_incident(at_ms)
                };
                self.close(at_ms, warning);
            }
        }
        if let Some(cause) = event_causes::cause_of(reported, &self.names) {
            self.add_symptom(at_ms, confirmed(cause, text));
        }
    }

    /// Counts an outage from the moment when a service went down.
    pub fn record_interruption(&mut self, now_ms: u64, stop: &ServiceInterruption) {
        if stop.kind == InterruptionKind::Unreachable
            && let Some(outage) = self.recent_outage(now_ms, &stop.key)
        {
            outage.extend_to_probe(now_ms);
            return;
        }
        let began_ms = now_ms.saturating_sub(ms(stop.length));
        if stop.kind == InterruptionKind::Unanswered {
            self.outages.record_unanswered(&stop.key, began_ms..now_ms);
        } else {
            self.outages.begin_here(&stop.key, began_ms);
        }

        let service = clean(&stop.service, TEXT_MAX);
        let symptom = match stop.kind {
            // The probe's finding, or the failure that follows, is the symptom.
            InterruptionKind::Unreachable | InterruptionKind::Unanswered => return,
            InterruptionKind::Stop => {
                Symptom::new(ProblemCause::ServiceStopped(service), String::new())
            }
            InterruptionKind::Crash => {
                let cause = ProblemCause::ServiceFailed(self.names.group(&stop.key).to_owned());
                let text = format!("{service} crashed; the daemon's log has the details");
                Symptom {
                    is_confirmed: true,
                    ..Symptom::new(cause, text)
                }
            }
        };
        self.add_symptom(now_ms, symptom);
    }

    /// Adds a time without answers to the outage that follows it.
    pub(crate) fn backdate_outage(&mut self, key: &str, time_ms: Range<u64>) {
        self.outages.backdate(key, time_ms);
    }

    /// Returns an outage of the group that has just ended. The probe sees the same one later.
    fn recent_outage(&mut self, now_ms: u64, key: &str) -> Option<&mut PastOutage> {
        let grace_ms = self.timing.grace_ms;
        self.open
            .iter_mut()
            .filter_map(|incident| incident.interrupted.get_mut(key))
            .find(|outage| now_ms.abs_diff(outage.ended_ms()) < grace_ms)
    }

    /// Handles a step of a scheduled drill, of which only a failure is notified.
    pub fn record_drill(&mut self, now_ms: u64, report: &DrillReport) {
        let DrillReport::Failed { group, why } = report else {
            let symptom = Symptom::new(ProblemCause::Switchover, String::new());
            self.add_symptom(now_ms, symptom).has_scheduled_drill = true;
            return;
        };

        let cause = ProblemCause::MoveFailed(self.names.group(group).to_owned());
        let text = clean(&format!("a scheduled drill failed: {why}"), TEXT_MAX);
        let symptom = Symptom {
            is_confirmed: true,
            ..Symptom::new(cause, text)
        };
        self.add_symptom(now_ms, symptom);
    }

    /// Handles a peer's receipts for a delivered notification.
    pub fn record_receipts(&mut self, now_ms: u64, receipts: &[u32]) {
        for incident in &mut self.open {
            sender::apply_receipts(incident, &self.names.me, now_ms, receipts);
        }
    }

    /// Updates the incidents from a status, the problems of its verdict, and the answers to the
    /// client's request for the interrupted groups.
    pub fn observe(
        &mut self,
        now_ms: u64,
        status: &ClusterStatus,
        problems: &[StatusProblem],
        answers: &BTreeMap<String, ClientAnswer>,
    ) {
        if self.is_shutting_down {
            return;
        }
        self.observe_symptoms(now_ms, self.symptoms(status, problems));
        let is_changing = problems.iter().any(|it| {
            it.key
                .as_ref()
                .is_some_and(|key| FindingKind::OpenChange.has_key(key))
        });
        for group in &status.groups {
            let key = &group.key;
            if is_changing {
                // The first start after the set-up ends no outage.
                self.outages.new_groups.insert(key.clone());
            }
            if let Some(outage) = self
                .outages
                .observe(now_ms, group, status, answers.get(key))
            {
                let incident = self.incident_of_outage(now_ms, key, outage.began_ms);
                incident.add_outage(key.clone(), outage);
                incident.recovered_ms = Some(now_ms);
                incident.changed_ms = now_ms;
            } else if let Some(outage) = self.outages.open.get(key).cloned() {
                let incident = self.incident_of_outage(now_ms, key, outage.began_ms);
                if incident.down.insert(key.clone(), outage).is_none() {
                    incident.recovered_ms = None;
                    incident.changed_ms = now_ms;
                }
            }
        }
        // An outage may belong to a group that is no longer configured.
        self.outages
            .open
            .retain(|key, _| status.groups.iter().any(|group| group.key == *key));
        for incident in &mut self.open {
            incident
                .down
                .retain(|key, _| self.outages.open.contains_key(key));
        }
        self.observed_ms = now_ms;
        self.decide(now_ms, status);
    }

    fn symptoms(&self, status: &ClusterStatus, problems: &[StatusProblem]) -> Vec<Symptom> {
        let mut all = Vec::new();
        for problem in problems.iter().filter(|problem| problem.code > 0) {
            let cause = match &problem.cause {
                // Outages are followed separately, and each node reports its own findings.
                ProblemCause::Unserved | ProblemCause::PeerFinding { .. } => continue,
                // The goodbye after a crash looks like a shutdown.
                ProblemCause::NodeStopped(node) => {
                    let crash = ProblemCause::DaemonCrash(node.clone());
                    let has_crashed = self
                        .open
                        .iter()
                        .any(|incident| incident.has_cause(|cause| *cause == crash));
                    if has_crashed {
                        crash
                    } else {
                        problem.cause.clone()
                    }
                }
                cause => cause.clone(),
            };
            all.push(Symptom::new(cause, clean(&problem.text, TEXT_MAX)));
        }
        let moving = status.groups.iter().find_map(switchover::progress);
        all.extend(moving.map(|text| Symptom::new(ProblemCause::Switchover, text)));
        all.sort_by(|one, other| one.cause.cmp(&other.cause));
        all.dedup_by(|later, first| later.is_like(first));
        all.truncate(SYMPTOMS_MAX);
        all
    }

    fn observe_symptoms(&mut self, now_ms: u64, mut present: Vec<Symptom>) {
        let elapsed_ms = now_ms.saturating_sub(self.observed_ms);
        for incident in &mut self.open {
            for symptom in incident
                .symptoms
                .iter_mut()
                .filter(|symptom| symptom.is_active)
            {
                let Some(index) = present.iter().position(|other| other.is_like(symptom)) else {
                    symptom.is_active = false;
                    incident.changed_ms = now_ms;
                    continue;
                };
                symptom.text = present.remove(index).text;
                symptom.seen_ms = now_ms;
                symptom.active_ms = symptom.active_ms.saturating_add(elapsed_ms);
                symptom.is_confirmed |= symptom.active_ms >= self.timing.grace_ms / 5;
            }
        }
        for symptom in present {
            self.add_symptom(
                now_ms,
                Symptom {
                    is_active: true,
                    ..symptom
                },
            );
        }
    }

    /// Returns the incident to which the symptom belongs.
    fn add_symptom(&mut self, now_ms: u64, mut symptom: Symptom) -> &mut Incident {
        let settle_ms = self.timing.settle_ms;
        let owner = self.open.iter().rposition(|incident| {
            let is_recent =
                !incident.down.is_empty() || now_ms.abs_diff(incident.changed_ms) < settle_ms;
            incident
                .symptoms
                .iter()
                .any(|known| known.is_like(&symptom) && (known.is_active || is_recent))
                || !incident.down.is_empty()
                    && (symptom.accompanies_outage() || symptom.cause.is_planned())
        });
        let index = owner.or_else(|| self.unfolding(now_ms, |it| it.admits(&symptom)));
        let incident = self.incident_at(now_ms, index);
        symptom.seen_ms = now_ms;
        incident.changed_ms = now_ms;
        symptom.is_announced = !incident.announced_down.is_empty() && symptom.accompanies_outage();
        if let Some(known) = incident
            .symptoms
            .iter_mut()
            .find(|known| known.is_like(&symptom))
        {
            known.seen_ms = now_ms;
            known.is_active |= symptom.is_active;
            known.is_confirmed |= symptom.is_confirmed;
            known.is_announced |= symptom.is_announced;
        } else if symptom.is_active || incident.symptoms.len() < SYMPTOMS_MAX {
            incident.symptoms.push(symptom);
        }
        incident
    }

    fn incident_of_outage(&mut self, now_ms: u64, key: &str, began_ms: u64) -> &mut Incident {
        let has_it = self.open.iter().rposition(|it| it.down.contains_key(key));
        let index = has_it
            .or_else(|| self.unfolding(now_ms, |it| it.has_fault_at(began_ms)))
            .or_else(|| {
                self.open
                    .iter()
                    .rposition(|it| it.announced_down.contains_key(key))
            })
            .or_else(|| self.unfolding(now_ms, |it| it.may_explain(began_ms)));
        let incident = self.incident_at(now_ms, index);
        incident.began_ms = incident.began_ms.min(began_ms);
        incident
    }

    /// Finds the newest incident that is still unfolding, and that `fits`.
    fn unfolding(&self, now_ms: u64, fits: impl Fn(&Incident) -> bool) -> Option<usize> {
        // A group that fails endlessly must not keep unrelated problems from ending.
        self.open.iter().rposition(|incident| {
            let is_recent = now_ms.abs_diff(incident.changed_ms) < self.timing.settle_ms;
            (incident.has_young_outage() || is_recent && incident.down.is_empty()) && fits(incident)
        })
    }

    /// Returns the open incident with this index, or a new one.
    fn incident_at(&mut self, now_ms: u64, known: Option<usize>) -> &mut Incident {
        let index = known.unwrap_or(self.open.len());
        if known.is_none() {
            let incident = self.new_incident(now_ms);
            self.open.push(incident);
        }
        &mut self.open[index]
    }

    fn new_incident(&mut self, now_ms: u64) -> Incident {
        self.last_id = now_ms.max(self.last_id + 1);
        Incident {
            id: self.last_id,
            began_ms: now_ms,
            changed_ms: now_ms,
            ..Incident::default()
        }
    }

    fn decide(&mut self, now_ms: u64, status: &ClusterStatus) {
        // An all-clear must not arrive while the next outage begins.
        let is_calm = !self.open.iter().any(Incident::has_young_outage);
        for mut incident in std::mem::take(&mut self.open) {
            let steady_ms = now_ms.abs_diff(incident.changed_ms);
            if steady_ms >= self.timing.settle_ms {
                self.detach_lasting(&mut incident);
            }

            let mut delay_ms = sender::turn(&incident, status) * self.timing.head_start_ms;
            let has_settled = is_calm && steady_ms >= self.timing.settle_ms + delay_ms;
            if incident.is_quiet() && (has_settled || is_ended_by_peer(&incident)) {
                self.close(now_ms, incident);
                continue;
            }

            if self.recurring.includes(&incident) {
                delay_ms += self.timing.long_grace_ms();
            }
            if incident.has_news(now_ms, self.timing, delay_ms) {
                incident.announce(now_ms);
                self.due.notify.push(incident.clone());
            }
            self.open.push(incident);
        }
        self.due.notify.extend(self.recurring.take_due(now_ms));
    }

    /// Lets the lasting symptoms continue under the incident's ID, and the rest end under a new one.
    fn detach_lasting(&mut self, incident: &mut Incident) {
        let symptoms = incident.take_lasting();
        if symptoms.is_empty() {
            return;
        }
        let mut lasting = Incident {
            symptoms,
            began_ms: incident.began_ms,
            notifications: incident.notifications,
            ..self.new_incident(incident.changed_ms)
        };
        std::mem::swap(&mut lasting.id, &mut incident.id);
        self.open.push(lasting);
    }

    fn close(&mut self, now_ms: u64, mut incident: Incident) {
        if !incident.matters() {
            return;
        }
        incident.is_closed = true;

        let record = self.record(&incident, now_ms);
        if !self.is_logged(&record) {
            self.log.add(record.clone(), now_ms);
            self.due.share.push(record);
        }

        if incident.is_passed_drill() {
            return;
        }
        let is_reported = is_ended_by_peer(&incident);
        let admitted = self.recurring.admit(now_ms, incident);
        self.due.notify.extend(admitted.filter(|_| !is_reported));
    }

    fn record(&self, incident: &Incident, now_ms: u64) -> IncidentRecord {
        let past = incident
            .interrupted
            .values()
            .filter(|outage| outage.from.is_some() || incident.notifications > 0)
            .map(|outage| (outage.length_ms, outage.began_ms));
        let open = incident
            .down
            .values()
            .filter(|outage| !outage.is_uncertain)
            .map(|outage| (now_ms.saturating_sub(outage.began_ms), outage.began_ms));
        IncidentRecord {
            began_ms: incident.began_ms,
            ended_ms: incident.is_quiet().then_some(incident.changed_ms),
            planned: incident.is_planned(),
            summary: title::summary(incident, &self.names.me, now_ms),
            outage: past
                .chain(open)
                .max()
                .map(|(length_ms, began_ms)| RecordedOutage {
                    began_ms,
                    length_ms,
                }),
        }
    }

    /// Returns the log together with the open incidents.
    pub fn full_log(&self, now_ms: u64) -> IncidentLog {
        let mut log = self.log.clone();
        for incident in self.open.iter().filter(|incident| incident.matters()) {
            let record = self.record(incident, now_ms);
            if !self.is_logged(&record) {
                log.records.push(record);
            }
        }
        log
    }

    /// Returns whether a peer's record describes the same incident.
    fn is_logged(&self, record: &IncidentRecord) -> bool {
        self.log.records.iter().any(|known| {
            let ends = known.ended_ms.zip(record.ended_ms);
            ends.is_some_and(|(one, other)| one.abs_diff(other) < self.timing.settle_ms)
                && (known.outage.is_some() || record.outage.is_none())
        })
    }

    /// Returns what has become due since the last call.
    pub fn take_due(&mut self) -> DueReports {
        std::mem::take(&mut self.due)
    }

    /// Looks up the present state of an incident whose notification is about to be delivered.
    pub fn currency<'a>(&'a self, queued: &'a Incident) -> Currency<'a> {
        if queued.is_closed {
            return Currency::Current(queued);
        }
        match self
            .open
            .iter()
            .find(|open| open.id == queued.id && open.notifications == queued.notifications)
        {
            Some(open) if open.is_quiet() && !queued.is_quiet() => Currency::Settling,
            Some(open) => Currency::Current(open),
            None => Currency::Superseded,
        }
    }

    /// Reports what cannot wait for the next daemon. `status` is the last one before the shutdown.
    pub fn finish(&mut self, now_ms: u64, status: Option<&ClusterStatus>) {
        self.due.notify.extend(self.recurring.take_all());
        let Some(status) = status.filter(|_| self.is_shutting_down) else {
            return;
        };
        let has_peer = status
            .nodes
            .iter()
            .any(|node| !node.me && node.state == NodeState::Active);
        for mut incident in std::mem::take(&mut self.open) {
            // The peer reports the switchover that belongs to this shutdown.
            if incident.has_cause(|cause| *cause == ProblemCause::Switchover) {
                incident.interrupted.retain(|_, outage| {
                    outage.from.as_ref() != Some(&status.node) || outage.to == status.node
                });
            }
            incident
                .symptoms
                .retain(|symptom| symptom.cause != ProblemCause::Switchover);
            incident
                .down
                .retain(|key, _| incident.announced_down.contains_key(key));
            if !incident.is_quiet() {
                self.open.push(incident);
            } else if incident.is_local()
                || incident.has_cause(|cause| {
                    cause.is_lost_contact()
                        || matches!(
                            cause,
                            ProblemCause::NodeStopped(_) | ProblemCause::ServiceFailed(_)
                        )
                })
            {
                self.close(now_ms, incident);
            }
        }

        self.outages
            .open
            .retain(|_, outage| outage.is_local && !outage.is_uncertain);
        if has_peer || self.outages.open.is_empty() {
            return;
        }
        let mut incident = self.new_incident(now_ms);
        for (key, mut outage) in std::mem::take(&mut self.outages.open) {
            self.names.group(&key).clone_into(&mut outage.label);
            outage.why = format!("{} was shut down, and no other node is online", status.node);
            incident.down.insert(key, outage);
        }
        incident.announce(now_ms);
        self.due.notify.push(incident.clone());
        self.open.push(incident);
    }
}

fn is_ended_by_peer(incident: &Incident) -> bool {
    incident
        .ended_by_peer_ms
        .is_some_and(|at_ms| at_ms >= incident.changed_ms)
}

fn confirmed(cause: ProblemCause, text: &str) -> Symptom {
    Symptom {
        is_confirmed: true,
        ..Symptom::new(cause, clean(text, TEXT_MAX))
    }
}
