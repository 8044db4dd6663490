//! One incident: its causes, its effect on clients, and what has been announced of it.

use super::outage::{OpenOutage, PastOutage};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use systole_protocol::FindingKind;
use systole_protocol::health::ProblemCause;
use systole_protocol::text::first_clause;

/// The interval of reminders and summaries.
pub const HOUR_MS: u64 = 3_600_000;

/// A fault that has ended this long before an outage is not its cause.
const EFFECT_MS: u64 = 2000;

/// The delays of notifications.
#[derive(Debug, Clone, Copy)]
pub struct IncidentTiming {
    /// A fault is announced when it has lasted this long. The other grace periods are multiples.
    pub grace_ms: u64,
    /// An incident ends when nothing has changed for this long. Until then, new problems join it.
    pub settle_ms: u64,
    /// The time that a node leaves its peer to send a notification.
    pub head_start_ms: u64,
}

impl IncidentTiming {
    /// The grace period of slow starts, after-effects and recurring faults.
    pub fn long_grace_ms(self) -> u64 {
        6 * self.grace_ms
    }

    /// The grace period of planned work, such as a reboot.
    fn planned_grace_ms(self) -> u64 {
        60 * self.grace_ms
    }
}

/// A cause, as it has shown during an incident.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Symptom {
    pub cause: ProblemCause,
    pub text: String,
    pub is_active: bool,
    pub active_ms: u64,
    /// It was more than a passing state of the status: it has lasted, or an event has reported it.
    pub is_confirmed: bool,
    pub is_announced: bool,
    /// When it last showed.
    #[serde(default)]
    pub seen_ms: u64,
}

/// What has failed or left. An incident has one such origin, and all else follows from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultOrigin {
    Node,
    Service,
}

impl Symptom {
    /// Creates a symptom that is neither active nor announced.
    pub fn new(cause: ProblemCause, text: String) -> Symptom {
        Symptom {
            // The witness may see a starting peer a moment before this node does.
            is_confirmed: cause.is_lost_contact() && !matches!(cause, ProblemCause::Partition(_)),
            cause,
            text,
            is_active: false,
            active_ms: 0,
            is_announced: false,
            seen_ms: 0,
        }
    }

    pub(super) fn origin(&self) -> Option<FaultOrigin> {
        match &self.cause {
            ProblemCause::ServiceFailed(_) => Some(FaultOrigin::Service),
            ProblemCause::NodeStopped(_) => Some(FaultOrigin::Node),
            cause => cause.is_lost_contact().then_some(FaultOrigin::Node),
        }
    }

    fn shows_at(&self, at_ms: u64) -> bool {
        self.is_active || self.seen_ms.saturating_add(EFFECT_MS) >= at_ms
    }

    /// Returns whether both have the same cause. Messages stand in for unnamed causes.
    pub fn is_like(&self, other: &Symptom) -> bool {
        let words = |symptom: &Symptom| {
            first_clause(&symptom.text).replace(|c: char| c.is_ascii_digit(), "")
        };
        self.cause == other.cause
            && (self.cause != ProblemCause::Other || words(self) == words(other))
    }

    /// Returns whether the announcement of an outage has said enough about this.
    pub fn accompanies_outage(&self) -> bool {
        match &self.cause {
            ProblemCause::Finding(key) => [
                FindingKind::Misrouted,
                FindingKind::PublicProbe,
                FindingKind::Replica,
                FindingKind::ServicePreflight,
                FindingKind::ServerError,
            ]
            .iter()
            .any(|kind| kind.has_key(key)),
            cause => matches!(
                cause,
                ProblemCause::ServiceFailed(_)
                    | ProblemCause::StandbyUnable(_)
                    | ProblemCause::ReplicaNotReady { .. }
                    | ProblemCause::ReplicaBehind(_)
            ),
        }
    }

    /// Returns whether this can outlast the incident in which it appeared, as one of its own.
    fn can_stand_alone(&self) -> bool {
        use ProblemCause::{NodeStopped, NodeUnfit, NodeUnseen, ServiceFailed};
        self.is_announced
            && !self.cause.is_lost_contact()
            && !matches!(
                self.cause,
                NodeStopped(_) | NodeUnseen(_) | NodeUnfit { .. } | ServiceFailed(_)
            )
    }
}

/// A period in which the cluster was not fine. The maps are indexed by the groups' keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Incident {
    pub id: u64,
    pub began_ms: u64,
    /// When a symptom or an outage last began or ended.
    pub changed_ms: u64,
    pub is_closed: bool,
    /// The incident is a single event, which has no end to report.
    pub is_warning: bool,
    /// A scheduled drill has moved a group during the incident.
    pub has_scheduled_drill: bool,
    /// The number of further incidents that this one sums up.
    pub repeats: u32,
    pub symptoms: Vec<Symptom>,
    pub down: BTreeMap<String, OpenOutage>,
    pub interrupted: BTreeMap<String, PastOutage>,
    /// When each group was last announced as down, until its recovery is announced.
    pub announced_down: BTreeMap<String, u64>,
    /// When an outage ended that no notification has mentioned yet.
    pub recovered_ms: Option<u64>,
    /// The number of notifications from any node. A later one supersedes the undelivered ones.
    pub notifications: u32,
    /// When a peer last reported the end of an incident.
    pub ended_by_peer_ms: Option<u64>,
}

impl Incident {
    /// Iterates over the symptoms that still last.
    pub fn active(&self) -> impl Iterator<Item = &Symptom> {
        self.symptoms.iter().filter(|symptom| symptom.is_active)
    }

    /// Tests the causes of past and lasting symptoms.
    pub fn has_cause(&self, test: impl Fn(&ProblemCause) -> bool) -> bool {
        self.symptoms.iter().any(|symptom| test(&symptom.cause))
    }

    /// Returns whether a new symptom can be a part of this incident. During an outage, any may prolong it.
    pub(super) fn admits(&self, symptom: &Symptom) -> bool {
        let mut origins = self.symptoms.iter().filter_map(Symptom::origin);
        !self.down.is_empty()
            || symptom
                .origin()
                .is_none_or(|new| origins.all(|known| known == new))
    }

    /// Returns whether an outage that began at this time can follow from this incident.
    pub(super) fn may_explain(&self, began_ms: u64) -> bool {
        let mut symptoms = self.symptoms.iter();
        symptoms.clone().all(|it| it.origin().is_none()) || symptoms.any(|it| it.shows_at(began_ms))
    }

    /// Returns whether a node or a service has failed in this incident, and still showed that at this time.
    pub(super) fn has_fault_at(&self, at_ms: u64) -> bool {
        self.symptoms
            .iter()
            .any(|it| it.origin().is_some() && it.shows_at(at_ms))
    }

    /// Returns whether nothing is wrong at the moment.
    pub fn is_quiet(&self) -> bool {
        self.down.is_empty() && self.active().next().is_none()
    }

    /// Returns whether the symptom is normal for a while, after what else has happened.
    fn expects(&self, symptom: &Symptom) -> bool {
        let is_service_down = match &symptom.cause {
            ProblemCause::Finding(_) => symptom.cause.affects_clients(),
            cause => matches!(cause, ProblemCause::ServiceFailed(_)),
        };
        let is_deliberate = |cause: &ProblemCause| {
            matches!(
                cause,
                ProblemCause::Maintenance | ProblemCause::ServiceStopped(_)
            )
        };
        if is_service_down && self.has_cause(is_deliberate) {
            return true;
        }

        if let ProblemCause::Finding(key) = &symptom.cause {
            // A starting or absent node, or a change, explains a failed probe, but not what the active node
            // sees itself.
            let first_hand = [
                FindingKind::Misrouted,
                FindingKind::ServerError,
                FindingKind::Service,
            ];
            return !first_hand.iter().any(|kind| kind.has_key(key))
                && self.has_cause(|cause| {
                    matches!(
                        cause,
                        ProblemCause::NodeStarting(_)
                            | ProblemCause::NodeStopped(_)
                            | ProblemCause::Reconfiguration
                    )
                });
        }
        symptom.cause.is_after_effect()
            && (!self.interrupted.is_empty()
                || self.has_cause(|cause| cause.is_planned() || cause.is_lost_contact()))
    }

    fn is_fault(&self, symptom: &Symptom) -> bool {
        !symptom.cause.is_planned()
            && (symptom.is_announced || symptom.is_confirmed && !self.expects(symptom))
    }

    /// Returns whether anything unplanned and unexpected has been confirmed.
    pub fn has_fault(&self) -> bool {
        self.symptoms.iter().any(|symptom| self.is_fault(symptom))
    }

    /// Returns whether planned work explains everything.
    pub fn is_planned(&self) -> bool {
        self.has_cause(ProblemCause::is_planned) && !self.has_fault()
    }

    /// Returns whether nothing has happened but a scheduled drill that went well.
    pub fn is_passed_drill(&self) -> bool {
        let has_other_work =
            self.has_cause(|cause| cause.is_planned() && *cause != ProblemCause::Switchover);
        let needs_all_clear = !self.announced_down.is_empty()
            || self.symptoms.iter().any(|symptom| symptom.is_announced);
        self.has_scheduled_drill && !needs_all_clear && !self.has_fault() && !has_other_work
    }

    /// Returns the symptom that explains the most, preferring those that still last.
    pub fn lead(&self) -> Option<&Symptom> {
        let candidates = self.symptoms.iter().filter(|symptom| {
            symptom.is_active || symptom.cause.is_planned() || self.is_fault(symptom)
        });
        candidates.min_by_key(|symptom| {
            (
                matches!(symptom.cause, ProblemCause::ServiceStarting(_)),
                !symptom.is_active,
                !self.is_fault(symptom),
                self.expects(symptom),
                &symptom.cause,
            )
        })
    }

    /// Returns whether only this node knows of the incident.
    pub fn is_local(&self) -> bool {
        self.is_warning
            || self.down.is_empty()
                && self.interrupted.is_empty()
                && self.lead().is_some_and(|lead| lead.cause.is_local())
    }

    /// Returns whether the incident is worth a notification and a record. A restart of the daemon
    /// and a refused move are not.
    pub fn matters(&self) -> bool {
        let is_notable = |symptom: &Symptom| {
            symptom.is_announced
                || matches!(
                    symptom.cause,
                    ProblemCause::NodeStopped(_) | ProblemCause::Maintenance
                )
        };
        self.has_fault()
            || !self.interrupted.is_empty()
            || !self.announced_down.is_empty()
            || self.symptoms.iter().any(is_notable)
    }

    /// Returns whether an outage is too young to announce. Other news wait for its outcome.
    pub fn has_young_outage(&self) -> bool {
        self.down
            .keys()
            .any(|key| !self.announced_down.contains_key(key))
    }

    /// Returns whether something unannounced has outlasted its grace period by `delay_ms`.
    pub fn has_news(&self, now_ms: u64, timing: IncidentTiming, delay_ms: u64) -> bool {
        let is_due =
            |since_ms: u64, grace_ms: u64| now_ms.abs_diff(since_ms) >= grace_ms + delay_ms;
        let has_failed = self.has_cause(|cause| matches!(cause, ProblemCause::ServiceFailed(_)));
        let is_down = self
            .down
            .iter()
            .any(|(key, outage)| match self.announced_down.get(key) {
                Some(announced_ms) => is_due(*announced_ms, HOUR_MS),
                None if outage.awaits_answer(now_ms, timing.grace_ms) => false,
                None if self.is_planned() || outage.is_in_transition && !has_failed => {
                    is_due(outage.noticed_ms, timing.long_grace_ms())
                }
                None => is_due(outage.noticed_ms, timing.grace_ms),
            });
        if is_down || self.has_young_outage() {
            return is_down;
        }

        if self.notifications == 0
            && self.has_fault()
            && self.changed_ms.abs_diff(self.began_ms) >= 2 * timing.long_grace_ms() + delay_ms
        {
            // The fault comes and goes too quickly for the incident to end.
            return true;
        }
        let has_recovered = self.notifications > 0
            && !self.is_quiet()
            && self
                .recovered_ms
                .is_some_and(|at_ms| is_due(at_ms, timing.settle_ms));
        has_recovered
            || self.active().any(|symptom| {
                !symptom.is_announced
                    && symptom.active_ms >= self.grace_ms(symptom, timing) + delay_ms
            })
    }

    fn grace_ms(&self, symptom: &Symptom, timing: IncidentTiming) -> u64 {
        match symptom.cause {
            ProblemCause::NodeUnseen(_) => timing.long_grace_ms(),
            ProblemCause::ServiceStarting(_) if self.has_fault() => timing.grace_ms,
            _ if symptom.cause.is_planned() => timing.planned_grace_ms(),
            // The operator may have closed the port.
            _ if is_failed_probe(&symptom.cause)
                && self
                    .active()
                    .any(|it| it.cause == ProblemCause::Maintenance) =>
            {
                timing.planned_grace_ms()
            }
            // A failed check is repeated meanwhile, so that a repaired fault raises no alarm.
            ProblemCause::Finding(_)
                if !self.expects(symptom) && !symptom.cause.affects_clients() =>
            {
                2 * timing.grace_ms
            }
            _ if !self.expects(symptom) => timing.grace_ms,
            ProblemCause::ReplicaBehind(_) | ProblemCause::ReplicaNotReady { .. } => {
                timing.planned_grace_ms()
            }
            _ => timing.long_grace_ms(),
        }
    }

    /// Records that a notification describes the present state.
    pub fn announce(&mut self, now_ms: u64) {
        self.notifications = self.notifications.saturating_add(1);
        self.recovered_ms = None;
        self.announced_down = self.down.keys().map(|key| (key.clone(), now_ms)).collect();
        for symptom in &mut self.symptoms {
            symptom.is_announced |= symptom.is_active;
        }
    }

    /// Adds a finished outage to the earlier ones of its group.
    pub fn add_outage(&mut self, key: String, outage: PastOutage) {
        // The start of the cluster must not hide a failover that follows it.
        let Some(earlier) = self
            .interrupted
            .get_mut(&key)
            .filter(|earlier| earlier.from.is_some())
        else {
            self.interrupted.insert(key, outage);
            return;
        };
        // In a crash loop, the group's downtime reaches back over its short runs.
        let until_ms = outage.ended_ms();
        earlier.length_ms = earlier
            .length_ms
            .saturating_add(outage.length_ms)
            .min(until_ms.saturating_sub(earlier.began_ms));
        earlier.to = outage.to;
        earlier.ttl_ms = earlier.ttl_ms.max(outage.ttl_ms);
        earlier.is_measured &= outage.is_measured;
    }

    /// Removes the lasting symptoms if they are all that keeps the rest of the incident from ending.
    pub fn take_lasting(&mut self) -> Vec<Symptom> {
        let has_past =
            !self.interrupted.is_empty() || self.symptoms.iter().any(|symptom| !symptom.is_active);
        if !has_past || !self.down.is_empty() || !self.active().all(Symptom::can_stand_alone) {
            return Vec::new();
        }
        self.symptoms
            .extract_if(.., |symptom| symptom.is_active)
            .collect()
    }
}

pub(super) fn is_failed_probe(cause: &ProblemCause) -> bool {
    matches!(cause, ProblemCause::Finding(key) if FindingKind::ServiceProbe.has_key(key))
}
