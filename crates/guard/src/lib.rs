//! An independent safety check of every output of the core (the assertions S4, S7, S11, S12 and
//! M1).
//!
//! The guard keeps its own records of inputs and outputs, and calls none of the code that makes
//! decisions. It can only veto a start, a voluntary stop or a message, and report the violation.
//! `peer` and `incarnation` track received messages, and `sent` tracks outgoing ones.
#![forbid(unsafe_code)]

mod incarnation;
mod peer;
mod sent;
mod violation;

pub use violation::GuardViolation;

use peer::GuardedPeer;
use sent::SentDigests;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use systole_types::api::input::{ClusterRequest, Input};
use systole_types::api::job::{Job, JobId, JobKind, JobOutcome};
use systole_types::api::network::{HostCheckResult, NetworkResponse};
use systole_types::api::output::{Assertion, Event, Output};
use systole_types::fastdead::HOST_CHECK_TIME;
use systole_types::message::beat::ClaimState;
use systole_types::message::{Message, MessageBody};
use systole_types::names::Generation;
use systole_types::names::{GroupId, NodeName, Sequence};
use systole_types::settings::timing::Timing;
use systole_types::settings::{ClusterSettings, Failback, GroupSettings};
use systole_types::switchover::{MoveStage, PREPARE_TIMEOUT};
use systole_types::time::Moment;
use systole_types::util::repeat_filter::RepeatFilter;

/// The state of one group on this node, derived only from jobs and their results.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct GuardedGroup {
    id: GroupId,
    key: String,
    /// This node is the group's home node.
    at_home: bool,
    /// Running the group on two nodes at once would corrupt its data.
    #[serde(default)]
    has_data: bool,
    /// The group was started here and not stopped since, so another start is a restart and not a
    /// takeover.
    started: bool,
    /// Resources may still be running: the group has not been inspected, or its stop has not
    /// succeeded.
    unstopped: bool,
    job: Option<(JobId, JobKind)>,
    /// The last time that a peer reported being prepared for the group, or demanded it by force.
    #[serde(default)]
    consent_at: Option<Moment>,
    /// An operator has forced a move since the group's last voluntary stop.
    #[serde(default)]
    forced: bool,
}

impl GuardedGroup {
    fn new(settings: &GroupSettings, me: &NodeName) -> GuardedGroup {
        GuardedGroup {
            id: settings.id,
            key: settings.key.clone(),
            at_home: settings.home() == Some(me),
            has_data: settings.has_data,
            started: false,
            unstopped: true,
            job: None,
            consent_at: None,
            forced: false,
        }
    }
}

/// The guard's own records of groups, peers and sent messages.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Guard {
    me: NodeName,
    timing: Timing,
    /// The cluster is not a pair and has no quorum, so no peer may be declared dead before
    /// deadtime.
    #[serde(default)]
    waits_for_deadtime: bool,
    /// Whether a legacy peer's `local` and `foreign` resource reports can be interpreted. That
    /// needs a pair.
    reads_legacy_reports: bool,
    groups: Vec<GuardedGroup>,
    peers: Vec<GuardedPeer>,
    sent: SentDigests,
    /// The index of the sender, if the current input is a duplicate or outdated message that must
    /// have no effect.
    repeated: Option<usize>,
    /// Recently reported violations. Snapshots omit them, so a replay reports them once more.
    #[serde(skip)]
    reported: RepeatFilter<(Assertion, u64)>,
    /// The time of the last input.
    #[serde(default)]
    last_input_at: Moment,
}

/// How a group becomes active on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Acquisition {
    Start,
    /// The previous daemon has left it running.
    Adoption,
}

impl Guard {
    /// Creates the guard. `known` has the last message received from each peer before this daemon
    /// started.
    pub fn new(settings: &ClusterSettings, known: &[(NodeName, Generation, Sequence)]) -> Guard {
        let floor = |n: &NodeName| {
            known
                .iter()
                .find(|(k, ..)| k == n)
                .map(|(_, generation, number)| (*generation, *number))
        };
        let others = settings.nodes.iter().filter(|n| **n != settings.me);
        let groups = settings.groups.iter();
        let groups = groups.map(|group| GuardedGroup::new(group, &settings.me));
        Guard {
            me: settings.me.clone(),
            timing: settings.timing,
            waits_for_deadtime: !settings.is_pair() && settings.quorum.is_none(),
            reads_legacy_reports: settings.is_pair() && settings.failback != Failback::Legacy,
            groups: groups.collect(),
            peers: others
                .map(|n| GuardedPeer::new(n.clone(), floor(n).unwrap_or_default()))
                .collect(),
            sent: SentDigests::default(),
            repeated: None,
            reported: RepeatFilter::default(),
            last_input_at: Moment::default(),
        }
    }

    /// Follows a reload. A group that continues keeps its record, and a new one counts as running
    /// until it is inspected.
    pub fn reconfigure(&mut self, settings: &ClusterSettings) {
        let mut before = BTreeMap::new();
        for group in self.groups.drain(..) {
            before.insert(group.id, group);
        }

        for group in &settings.groups {
            let new = GuardedGroup::new(group, &self.me);
            self.groups.push(match before.remove(&group.id) {
                Some(known) => GuardedGroup {
                    at_home: new.at_home,
                    has_data: new.has_data,
                    ..known
                },
                None => new,
            });
        }
        self.reads_legacy_reports = settings.is_pair() && settings.failback != Failback::Legacy;
    }

    /// Records an input before the core acts on it.
    pub fn record_input(&mut self, now: Moment, input: &Input) {
        self.repeated = None;
        let passed = now.since(std::mem::replace(&mut self.last_input_at, now));
        match input {
            Input::Received { message, .. } => self.record_message(message, now),
            Input::Stalled { for_ms } => {
                // The clock may stand still while a host is suspended, so discount no more time
                // than it shows as elapsed.
                let stall = Duration::from_millis(*for_ms).min(passed);
                self.peers
                    .iter_mut()
                    .for_each(|p| p.discount_stall(now, stall));
            }
            Input::Gaps { node, observed } => {
                let early = self.timing.adaptive_timeout(*observed, 0.0);
                self.peers
                    .iter_mut()
                    .filter(|p| p.name == *node)
                    .for_each(|p| p.adaptive_timeout = early);
            }
            Input::Unreachable { .. } => {
                let early = Some(self.timing.closed_port_timeout());
                self.peers
                    .iter_mut()
                    .for_each(|p| p.closed_port_timeout = early);
            }
            Input::Reply(NetworkResponse::HostChecked {
                node,
                result: host_probe,
            }) => {
                let lifetime = || {
                    self.timing
                        .address_lifetime_s()
                        .map(|seconds| Duration::from_secs(seconds.into()))
                };
                let limit = match host_probe {
                    HostCheckResult::None { witnessed: true } | HostCheckResult::ArpOnly => {
                        Some(HOST_CHECK_TIME / 2)
                    }
                    HostCheckResult::None { witnessed: false } => {
                        Some(self.timing.unconfirmed_timeout())
                    }
                    HostCheckResult::Beats => lifetime(),
                    HostCheckResult::Unknown => None,
                };
                let limit = limit.map(|limit| limit.min(self.timing.deadtime()));
                for peer in self.peers.iter_mut().filter(|p| p.name == *node) {
                    // The peer may be probed twice. Keep the shorter timeout, unless the peer has
                    // answered this probe.
                    let previous = if *host_probe == HostCheckResult::Beats {
                        None
                    } else {
                        peer.probe_timeout
                    };
                    peer.probe_timeout = previous.into_iter().chain(limit).min();
                }
            }
            Input::Requested {
                request: ClusterRequest::Force(_),
                ..
            } => self.groups.iter_mut().for_each(|g| g.forced = true),
            Input::HandsDown => self.groups.iter_mut().for_each(|g| g.job = None),
            Input::HandsUp { found } => {
                for group in &mut self.groups {
                    let stopped = found.iter().any(|(id, c)| *id == group.id && c.is_idle());
                    (group.job, group.unstopped) = (None, group.unstopped && !stopped);
                }
            }
            Input::JobDone { id, group, outcome } => self.job_ended(*id, *group, outcome),
            _ => {}
        }
    }

    fn record_message(&mut self, message: &Message, now: Moment) {
        let Some(index) = self.peers.iter().position(|p| p.name == message.from) else {
            return;
        };
        let sent_range = self.sent.acknowledgeable_range();
        if self.peers[index].record_message(message, now, self.timing.deadtime(), sent_range) {
            self.repeated = Some(index);
        }

        let MessageBody::Status {
            beat: Some(beat), ..
        } = &message.body
        else {
            return;
        };
        for report in beat
            .moves
            .iter()
            .filter(|it| matches!(it.stage, MoveStage::Prepared | MoveStage::Forced))
        {
            if let Some(group) = self.groups.iter_mut().find(|g| g.id == report.group) {
                group.consent_at = Some(now);
            }
        }
    }

    fn job_ended(&mut self, id: JobId, group: GroupId, outcome: &JobOutcome) {
        let Some(group) = self.groups.iter_mut().find(|g| g.id == group) else {
            return;
        };
        if let JobOutcome::Found(condition) = outcome
            && group.job.is_none()
        {
            group.unstopped &= !condition.is_idle();
        }
        let Some((_, kind)) = group.job.filter(|(ours, _)| *ours == id) else {
            return;
        };
        group.job = None;
        match (kind, outcome) {
            (
                JobKind::Stop | JobKind::Yield | JobKind::Withdraw,
                JobOutcome::Done | JobOutcome::NotHandedOver { .. },
            ) => group.unstopped = false,
            (JobKind::Start, JobOutcome::Failed { .. }) => group.started = false,
            (
                JobKind::Start,
                JobOutcome::Stuck { .. } | JobOutcome::Cancelled | JobOutcome::Found(_),
            ) => {
                group.started = false;
                group.unstopped = true;
            }
            _ => {}
        }
    }

    /// Checks whether a job may be issued, and records it if so.
    ///
    /// # Errors
    /// Returns the assertion that the job would violate.
    pub fn allow(&mut self, job: &Job, now: Moment) -> Result<(), GuardViolation> {
        let Some(index) = self.groups.iter().position(|g| g.id == job.group) else {
            return Ok(());
        };
        match job.kind {
            JobKind::Start => {
                self.check_start(&self.groups[index], now)?;
                self.groups[index].started = true;
            }
            JobKind::Stop | JobKind::Yield | JobKind::Withdraw => {
                self.groups[index].started = false;
                self.groups[index].unstopped = true;
            }
            // These jobs take nothing over, so they are safe on any node.
            JobKind::Warm | JobKind::Cool | JobKind::Inspect | JobKind::Announce => return Ok(()),
        }
        self.groups[index].job = Some((job.id, job.kind));
        Ok(())
    }

    /// Checks whether a group left by the previous daemon may be adopted, and records it as started
    /// if so.
    ///
    /// # Errors
    /// Returns the assertion that the adoption would violate.
    pub fn allow_adoption(&mut self, group: GroupId, now: Moment) -> Result<(), GuardViolation> {
        let Some(index) = self.groups.iter().position(|g| g.id == group) else {
            return Ok(());
        };
        self.check_peers(&self.groups[index], Acquisition::Adoption, now)?;
        self.groups[index].started = true;
        self.groups[index].unstopped = false;
        Ok(())
    }

    /// Checks whether a group may be stopped for a voluntary move.
    ///
    /// # Errors
    /// Returns M1 if no peer has consented recently, and no operator has forced the move.
    pub fn allow_voluntary_stop(
        &mut self,
        group: GroupId,
        now: Moment,
    ) -> Result<(), GuardViolation> {
        let Some(group) = self.groups.iter_mut().find(|g| g.id == group) else {
            return Ok(());
        };
        let has_consent = group
            .consent_at
            .take()
            .is_some_and(|at| now.since(at) < PREPARE_TIMEOUT);
        if std::mem::take(&mut group.forced) || has_consent {
            return Ok(());
        }

        let what = format!(
            "{} tried to stop {} for a move that was not prepared",
            self.me, group.key
        );
        Err(GuardViolation {
            rule: Assertion::M1,
            what,
            about: u64::from(group.id.0),
            veto: true,
        })
    }

    fn check_start(&self, group: &GuardedGroup, now: Moment) -> Result<(), GuardViolation> {
        let me = &self.me;
        let key = &group.key;
        if group.started {
            return Ok(());
        }
        if group.unstopped {
            let what = format!(
                "{me} tried to start {key} before its own stop of that group had succeeded"
            );
            return Err(GuardViolation {
                rule: Assertion::S7,
                what,
                about: u64::from(group.id.0),
                veto: true,
            });
        }
        self.check_peers(group, Acquisition::Start, now)
    }

    fn check_peers(
        &self,
        group: &GuardedGroup,
        acquisition: Acquisition,
        now: Moment,
    ) -> Result<(), GuardViolation> {
        let violation = |rule, what| {
            Err(GuardViolation {
                rule,
                what,
                about: u64::from(group.id.0),
                veto: true,
            })
        };
        let me = &self.me;
        let key = &group.key;
        for peer in &self.peers {
            let probe_timeout = if group.has_data {
                None
            } else {
                peer.probe_timeout
            };
            let early = [
                probe_timeout,
                peer.closed_port_timeout,
                peer.adaptive_timeout,
            ]
            .into_iter()
            .flatten()
            .min();
            let dead = match early {
                Some(early) if !self.waits_for_deadtime => early,
                _ => self.timing.deadtime(),
            };
            let Some((state, ago)) = peer.claim(
                group.id,
                group.at_home,
                self.reads_legacy_reports,
                now,
                dead,
            ) else {
                continue;
            };
            let name = &peer.name;
            let ago = ago.as_millis();
            match state {
                ClaimState::Idle | ClaimState::Want => {}
                // A failed stop forbids a start, but does not end a group that runs here.
                ClaimState::Blocked if acquisition == Acquisition::Adoption => {}
                ClaimState::Stopping => {
                    let what = format!(
                        "{me} tried to start {key}, which {name} was still stopping {ago} ms ago"
                    );
                    return violation(Assertion::S7, what);
                }
                ClaimState::Starting | ClaimState::Running | ClaimState::Blocked => {
                    let what = format!(
                        "{me} tried to start {key}, which {name} reported as {state:?} {ago} ms ago"
                    );
                    return violation(Assertion::S4, what);
                }
            }
        }
        Ok(())
    }

    /// Checks an output before it leaves the core.
    pub fn check_output(&mut self, output: &Output) -> Option<GuardViolation> {
        match output {
            Output::Send(message) => {
                let again = self.sent.is_retransmission(message);
                let violation = self.sent.check(message);
                // A retransmitted heartbeat carries old acknowledgements, so do not check them.
                violation.or_else(|| {
                    if again {
                        None
                    } else {
                        self.check_acks(message)
                    }
                })
            }
            Output::PersistPeer {
                node,
                generation,
                sequence,
                ..
            } => {
                let peer = self.peers.iter_mut().find(|p| p.name == *node)?;
                let error = peer.record_persisted((*generation, *sequence)).err()?;
                let what = format!("tried to persist a wrong sequence number for {node}: {error}");
                Some(GuardViolation {
                    rule: Assertion::S12,
                    what,
                    about: 0,
                    veto: true,
                })
            }
            Output::Report(event) => self.check_event(event),
            _ => None,
        }
    }

    /// Checks the acknowledgements in our heartbeat: they must never decrease, nor exceed what was
    /// received.
    fn check_acks(&mut self, message: &Message) -> Option<GuardViolation> {
        let MessageBody::Status {
            beat: Some(beat), ..
        } = &message.body
        else {
            return None;
        };
        let mut found = None;
        for ack in &beat.acks {
            let Some(peer) = self.peers.iter_mut().find(|p| p.name == ack.node) else {
                continue;
            };
            if let Err(error) = peer.record_ack((ack.generation, ack.sequence)) {
                let what = format!(
                    "acknowledged a wrong sequence number of {}: {error}",
                    ack.node
                );
                found = Some(GuardViolation {
                    rule: Assertion::S12,
                    what,
                    about: 1,
                    veto: false,
                });
            }
        }
        found
    }

    /// Checks that a duplicate or outdated message has not changed the state of its sender.
    fn check_event(&self, event: &Event) -> Option<GuardViolation> {
        let peer = &self.peers[self.repeated?];
        let about = match event {
            Event::PeerState { node, .. }
            | Event::PeerReturned { node }
            | Event::PeerLeft { node } => Some(node),
            Event::PeerRestarted { node, .. } => Some(node),
            _ => None,
        };
        if !peer.is_settled() || about != Some(&peer.name) {
            return None;
        }
        let what = format!(
            "a duplicate or outdated message from {} caused the event {event:?}",
            peer.name
        );
        Some(GuardViolation {
            rule: Assertion::S12,
            what,
            about: 2,
            veto: false,
        })
    }

    /// Returns whether to report a violation. Repeats are rate-limited.
    pub fn should_report(&mut self, violation: &GuardViolation, now: Moment) -> bool {
        self.reported
            .should_report((violation.rule, violation.about), now)
    }
}

#[cfg(test)]
mod tests;
