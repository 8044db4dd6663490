//! This node's view of one peer: its liveness, its links and its current incarnation.
//!
//! See group/placement.rs and group/safety.rs for the consequences for groups.

mod candidate;
mod fence;
mod gaps;
pub(crate) mod hearing;
mod life;
mod lives;
mod proof;
mod pulse;
mod refused;
mod retransmission;
mod series;
mod signs;
mod silence;
mod troubles;
mod unstopped;
mod verdict;

pub(crate) use candidate::Candidate;
pub(crate) use fence::Attempt;
pub(crate) use life::{Dialect, Life, Proof};
pub(crate) use refused::{Refused, Row};
pub(crate) use series::{ACK_EVERY, Place, Series};
pub(crate) use signs::is_line;
pub(crate) use silence::{Asked, Cut, Examination, Links, Pulsing, Sight, Silence, Stop};
pub(crate) use verdict::verdict_time;

use crate::beat::{Claim, ClaimState, Fitness};
use crate::decision::Silent;
use crate::message::NodeState;
use crate::names::{Generation, GroupId, LinkName, NodeName, Sequence};
use crate::node::Identity;
use crate::status::Verdict;
use crate::time::Moment;
use crate::timing::Timing;
use fence::Fencing;
use gaps::Gaps;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use unstopped::Unstopped;

/// A daemon restart that the peer has announced. Its groups do not fail over until the deadline.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Away {
    pub(crate) until: Moment,
    /// The restart time that the peer requested, capped at the maximum.
    pub(crate) within: Duration,
    /// The incarnation that announced the restart.
    pub(crate) life: Option<Generation>,
}

/// Whether a peer is alive, and if not, why.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Presence {
    /// No message has arrived since this node started.
    NeverHeard,
    /// A message has arrived within deadtime.
    Alive { since: Moment },
    /// The peer has released all groups and announced its shutdown.
    Left,
    /// The peer has timed out on all links. The value records how that was detected.
    Dead(Silent),
}

/// When the peer's last message arrived, and how the peer has been probed since.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Heard {
    pub(crate) last: Option<Moment>,
    pub(crate) silence: Silence,
    pub(crate) asked: Asked,
    /// The host check that tells whether the peer's host is up although its daemon is silent.
    #[serde(default)]
    examination: Option<Examination>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) name: NodeName,
    /// The state that the peer reports, or `dead` once this node has declared it dead.
    pub(crate) state: NodeState,
    pub(crate) presence: Presence,
    pub(crate) life: Life,
    /// Buffered messages that may be from the peer's next incarnation.
    pub(crate) candidate: Option<Candidate>,
    pub(crate) heard: Heard,
    pub(crate) links: Links,
    #[serde(default)]
    pub(crate) pulse: Pulsing,
    /// Statistics on the gaps between the peer's heartbeats.
    pub(crate) gaps: Gaps,
    /// Rejected messages that claimed to be from this peer.
    pub(crate) refused: Refused,
    /// Since when the peer has not been receiving our heartbeats although we receive its, and whether that has been
    /// reported.
    pub(crate) deaf: Option<(Moment, bool)>,
    /// Set while the peer's daemon performs an announced restart.
    pub(crate) away: Option<Away>,
    /// Whether an operator has confirmed that the peer is off. Cleared by its next message.
    #[serde(default)]
    pub(crate) known_off: bool,
    #[serde(default)]
    pub(crate) fencing: Fencing,
    /// Since when the peer reports that it holds no group and reaches no other voter.
    #[serde(default)]
    pub(crate) isolated_since: Option<Moment>,
    /// For each local interface, the hardware address that last answered for a group of this peer. For display only.
    #[serde(default)]
    pub(crate) hardware_addresses: BTreeMap<String, String>,
    /// Groups that the peer failed to stop earlier. Kept until its current incarnation has proven that it is live.
    pub(crate) unstopped: Unstopped,
}

impl Peer {
    /// Creates a peer that has not been seen yet, with the state that `identity` has persisted about it.
    pub(crate) fn new(name: NodeName, links: &[LinkName], identity: &Identity, now: Moment) -> Self {
        let known = identity.known.iter().find(|(node, ..)| *node == name).map(|(_, life, number)| (*life, *number));
        let unstopped = identity.unstopped.get(&name).cloned().unwrap_or_default();
        Peer {
            name,
            state: NodeState::Init,
            presence: Presence::NeverHeard,
            life: Life::remembered(known),
            candidate: None,
            heard: Heard { last: None, silence: Silence::starting(now), asked: Asked::default(), examination: None },
            links: Links::unseen(links, now),
            pulse: Pulsing::default(),
            gaps: Gaps::default(),
            refused: Refused::default(),
            deaf: None,
            away: None,
            known_off: false,
            fencing: Fencing::default(),
            isolated_since: None,
            hardware_addresses: BTreeMap::new(),
            unstopped: Unstopped::remembered(unstopped),
        }
    }

    /// Whether messages from a newer incarnation have arrived and are not accepted yet.
    pub(crate) fn speaks_anew(&self) -> bool {
        self.candidate.as_ref().is_some_and(|candidate| Some(candidate.generation()) > self.life.generation)
    }

    pub(crate) fn is_alive(&self) -> bool {
        matches!(self.presence, Presence::Alive { .. })
    }

    pub(crate) fn alive_since(&self) -> Option<Moment> {
        if let Presence::Alive { since } = self.presence { Some(since) } else { None }
    }

    /// Whether the peer is currently dead for the given reason.
    pub(crate) fn is_dead_by(&self, verdict: Verdict) -> bool {
        matches!(self.presence, Presence::Dead(Silent { limit, .. }) if limit == Some(verdict))
    }

    /// Whether the peer was declared dead because it failed a host check.
    pub(crate) fn is_down(&self) -> bool {
        self.is_dead_by(Verdict::Powerless) || self.is_dead_by(Verdict::Pulseless)
    }

    /// Whether the peer has shut down or been declared dead.
    pub(crate) fn is_gone(&self) -> bool {
        matches!(self.presence, Presence::Left | Presence::Dead(_))
    }

    /// Whether the peer is alive and runs Heartbeat rather than Systole.
    pub(crate) fn is_old(&self) -> bool {
        self.is_alive() && self.life.dialect == Dialect::Heartbeat
    }

    /// Resets failure detection, because a message from the peer has been accepted.
    pub(crate) fn is_heard(&mut self, now: Moment) {
        let silence = Silence::starting(now);
        self.heard = Heard { last: Some(now), silence, asked: Asked::default(), examination: None };
        (self.refused.row, self.pulse.stop) = (None, None);
        self.known_off = false;
        self.fencing.is_heard();
    }

    /// Records that the peer has acknowledged our messages. Its current claims then replace those of earlier
    /// incarnations.
    pub(crate) fn prove(&mut self) {
        self.life.proof.given = true;
        self.unstopped.is_replaced();
    }

    /// Marks the peer as dead or shut down. When it returns, it must acknowledge a message later than `said`, our
    /// latest sequence number.
    pub(crate) fn goes(&mut self, presence: Presence, said: Sequence) {
        if let Some(beat) = &self.life.beat {
            self.unstopped.outlives(beat);
        }
        (self.presence, self.away, self.state) = (presence, None, NodeState::Dead);
        self.life.series.forget_missing();
        self.life.proof = Proof::wanted(said);
    }

    /// The peer's latest claim on a group, if the peer is alive and runs Systole.
    pub(crate) fn claim(&self, group: GroupId) -> Option<&Claim> {
        if self.is_alive() { self.last_claim(group) } else { None }
    }

    /// The peer's latest claim on a group, even if the peer is dead.
    pub(crate) fn last_claim(&self, group: GroupId) -> Option<&Claim> {
        self.life.beat.as_ref()?.claim(group)
    }

    /// Whether the peer is alive and does not have this group configured. It may hold the same addresses under another
    /// name, as when haresources has been changed on only one node.
    pub(crate) fn passes_over(&self, group: GroupId) -> bool {
        self.is_alive() && self.life.beat.is_some() && self.last_claim(group).is_none()
    }

    /// Whether the peer holds the group or may still run part of it.
    pub(crate) fn holds(&self, group: GroupId) -> bool {
        self.claim(group).is_some_and(|c| c.state.is_held())
    }

    pub(crate) fn holds_any(&self, which: impl Fn(GroupId) -> bool) -> bool {
        let claims = self.life.beat.iter().filter(|_| self.is_alive()).flat_map(|beat| &beat.claims);
        claims.into_iter().any(|claim| claim.state.is_held() && which(claim.group))
    }

    /// Whether the peer failed to stop the group, so that part of it may still run there.
    pub(crate) fn is_blocked(&self, group: GroupId) -> bool {
        self.claim(group).is_some_and(|c| c.state == ClaimState::Blocked) || self.unstopped.contains(group)
    }

    /// Whether the peer could start the group: it is alive and healthy, is not shutting down or restarting, and has no
    /// failed stop.
    pub(crate) fn is_fit(&self, group: GroupId) -> bool {
        let able = |c: &Claim| c.fitness == Fitness::Fit && c.state != ClaimState::Blocked;
        self.claim(group).is_some_and(able) && !self.is_leaving() && self.away.is_none()
    }

    /// Whether the peer would take the group if this node released it. It must have proven that it is live, since
    /// replayed heartbeats of a dead node look healthy too.
    pub(crate) fn would_take(&self, group: GroupId) -> bool {
        self.life.proof.given && self.is_fit(group)
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.life.beat.as_ref().is_some_and(|b| b.leaving)
    }

    /// Whether the peer reports that our heartbeats are missing on one of its networks.
    pub(crate) fn misses_us(&self) -> bool {
        self.life.beat.as_ref().and_then(|beat| beat.outlook.as_ref()).is_some_and(|outlook| outlook.misses)
    }

    /// The number of ping nodes that the peer reaches, if it is alive and has the same configuration.
    pub(crate) fn reached(&self) -> Option<u16> {
        self.life.beat.as_ref().filter(|_| self.is_alive() && !self.life.files_differ)?.pings
    }

    /// Records a message on a link. Returns true if that brings the link up.
    pub(crate) fn see(&mut self, link: &LinkName, number: Option<Sequence>, now: Moment) -> bool {
        self.links.see(link, number, self.life.floor, now)
    }

    /// The failure timeout of a live peer: deadtime, extended during an announced restart.
    pub(crate) fn patience(&self, deadtime: Duration) -> Duration {
        let away = self.away.map(|away| self.heard.silence.lasting(away.until));
        away.unwrap_or_default().max(deadtime)
    }

    /// The timeout for the peer's first heartbeat. It gets a deadtime even if an operator has declared it off.
    pub(crate) fn first_patience(&self, timing: Timing) -> Duration {
        if self.known_off { timing.deadtime() } else { timing.initdead() }
    }

    pub(crate) fn excuse(&mut self, now: Moment, stall: Duration, long: bool) {
        self.heard.silence.excuse(now, stall, long);
        self.links.excuse(now, stall, long);
        // No heartbeat requests were sent during our stall, so restart all checks.
        if let Some(stop) = &mut self.pulse.stop {
            stop.silence.excuse(now, stall, long);
            (stop.noticed, stop.examination) = (now, Examination::Wanted);
        }
    }

    /// Starts a new incarnation of the peer and discards the previous one's state. `said` is our latest sequence
    /// number.
    pub(crate) fn begin_life(&mut self, generation: Generation, said: Sequence, now: Moment) {
        if self.away.is_some() {
            // The announced restart explains the missing heartbeats, so restart the link timeouts.
            self.links.start_anew(now);
        }
        if let Some(beat) = &self.life.beat {
            self.unstopped.outlives(beat);
        }
        if self.life.generation != Some(generation) {
            self.links.forget_numbers();
        }
        self.life = self.life.next(generation, said);
        self.refused.overtaken = false;
        if self.is_gone() {
            self.presence = Presence::NeverHeard;
        }
    }
}
