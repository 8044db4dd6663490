//! Decides when to fence an unreachable node. No group fails over from a node with a fence device until that node is
//! off.
//!
//! The hands process operates the devices. See group/safety.rs for the other conditions of a failover.

use crate::beat::{ClaimState, Fitness};
use crate::cluster::Cluster;
use crate::command::Command::{Cleanup, TakeoverNow};
use crate::group::safety::{self, Doubt};
use crate::names::NodeName;
use crate::output::{Event, FenceStep, Output};
use crate::peer::{Attempt, Peer};
use crate::question::Question;
use crate::readiness::{Check, Health, Safeguard};
use crate::time::ms;
use std::time::Duration;

/// When two nodes would fence each other, one of them waits this long.
const SECOND: Duration = Duration::from_secs(5);
/// The delay before a failed fence device is tried again.
const AGAIN: Duration = Duration::from_secs(5);
/// The minimum interval between two fencings of a node, to prevent a reboot loop. In between, its power state is only
/// queried.
const ONE_SHOT_IN: Duration = Duration::from_secs(600);

impl Cluster {
    /// Checks that an unreachable node is off, if it has a fence device. Applies to groups without a replica.
    pub(crate) fn is_fenced(&self, silent: &NodeName) -> Result<(), Doubt> {
        match self.peers.get(silent).filter(|_| self.settings.fenced.contains(silent)) {
            Some(peer) if !peer.fencing.is_off() => {
                Err(Doubt::Unfenced { silent: silent.clone(), why: self.unfenced(peer) })
            }
            _ => Ok(()),
        }
    }

    /// Explains why the peer has not been fenced. `None` while fencing proceeds normally.
    pub(crate) fn unfenced(&self, peer: &Peer) -> Option<String> {
        let why = match &peer.fencing.attempt {
            Attempt::Failed { why, .. } if self.was_just_shot(peer) => {
                format!("a node is fenced at most once in 10 minutes, and {why}")
            }
            Attempt::Failed { why, .. } => why.clone(),
            _ if !self.may_shoot(peer) => {
                "this node does not fence a peer that it has had no contact with since startup".to_owned()
            }
            _ => return None,
        };
        let name = &peer.name;
        Some(format!(
            "{name} is unreachable and has not been fenced: {why}; if you are sure that it is off, run: \
             {TakeoverNow}"
        ))
    }

    /// Records an operator's confirmation that all unreachable nodes are off.
    pub(crate) fn vouch_off(&mut self) {
        self.peers.values_mut().filter(|peer| !peer.is_alive()).for_each(|peer| peer.fencing.attempt = Attempt::Off);
    }

    /// Fencing requires earlier contact or a quorum. Otherwise a fenced node would boot into the same partition and
    /// fence the survivor.
    fn may_shoot(&self, peer: &Peer) -> bool {
        peer.heard.last.is_some() || self.is_seconded(peer)
    }

    fn was_just_shot(&self, peer: &Peer) -> bool {
        peer.fencing.shot.is_some_and(|at| !self.clock.due(at + ONE_SHOT_IN))
    }

    /// A failed check for each peer that is back, and that this node would not fence again yet.
    pub(crate) fn fence_limit_checks(&self) -> impl Iterator<Item = Check> {
        self.peers.values().filter(|peer| peer.is_alive()).filter_map(|Peer { name, fencing, .. }| {
            let age = Some(self.clock.now.since(fencing.shot?)).filter(|age| *age < ONE_SHOT_IN)?;
            let minutes = (ONE_SHOT_IN - age).as_secs() / 60 + 1;
            let reason = format!(
                "{name} was just fenced, and will not be fenced again for {minutes} min. If the cause is fixed, run here: {Cleanup}"
            );
            Some(Check {
                safeguard: Safeguard::FenceLimit,
                subject: format!("fencing of {name}"),
                result: Health::Failed,
                reason: Some(reason),
                age_ms: Some(ms(age)),
            })
        })
    }

    /// Lifts the fencing rate limit for all live peers. Returns how many were rate-limited.
    pub(crate) fn reset_fence_limits(&mut self) -> usize {
        let limited = self.fence_limit_checks().count();
        self.peers.values_mut().filter(|peer| peer.is_alive()).for_each(|peer| peer.fencing.shot = None);
        limited
    }

    /// Whether this node fences without delay. The active node goes first; if both are active, the first by name. With
    /// a quorum, only one node gets this far.
    fn shoots_first(&self, peer: &Peer) -> bool {
        let holds = self.groups.iter().any(|group| group.here().runs());
        let held = peer.life.beat.as_ref().is_some_and(|beat| beat.claims.iter().any(|claim| claim.state.runs()));
        self.is_seconded(peer) || holds && (!held || self.settings.me < peer.name)
    }

    /// Whether the peer would fence this node to take over an active group, with no quorum to prevent it.
    pub(crate) fn is_exposed_to(&self, peer: &Peer) -> bool {
        let serves = |index: usize| self.groups[index].hold().is_some() && self.fitness(index) != Fitness::NoCarrier;
        let both = [&self.settings.me, &peer.name].into_iter().all(|node| self.settings.fenced.contains(node));
        both && self.third_voice().is_none() && (0..self.groups.len()).any(serves)
    }

    fn wants_off(&self, peer: &Peer) -> bool {
        let waits = |index: usize| {
            let unfenced =
                || matches!(safety::examine(self, index), Err(Doubt::Unfenced { silent, .. }) if silent == peer.name);
            self.groups[index].here() == ClaimState::Want && unfenced() || self.right_awaits_fence(index)
        };
        // Always wait for deadtime: fast failure detection is not certain enough to power a node off.
        let silent = peer.is_gone() && self.clock.due(peer.heard.silence.reaches(self.deadtime()));
        // There is no fence race while host probes succeed: the peer's probes then succeed too, so it does not fence.
        let races = || peer.pulse.stop.is_some_and(|stop| stop.over.is_none()) && self.is_exposed_to(peer);
        silent && !peer.fencing.is_off() && self.may_shoot(peer) && (races() || (0..self.groups.len()).any(waits))
    }

    /// Starts the fence requests that are due. Must run after groups and replicas are reconciled.
    pub(crate) fn settle_fences(&mut self) {
        if !self.life.hands.up || self.clock.stalls.draining {
            return;
        }
        for node in self.settings.fenced.clone() {
            let Some(peer) = self.peers.get(&node).filter(|peer| peer.fencing.asked.is_none()) else { continue };
            if !self.wants_off(peer) {
                continue;
            }
            let (now, shoot) = (self.clock.now, !self.was_just_shot(peer));
            let (since, pause) = match peer.fencing.attempt {
                Attempt::Failed { at, .. } => (at, AGAIN),
                _ if self.shoots_first(peer) => (now, Duration::ZERO),
                Attempt::Wanted { since } => (since, SECOND),
                Attempt::None | Attempt::Off => (now, SECOND),
            };
            let due = self.clock.due(since + pause);
            let Some(Peer { fencing, .. }) = self.peers.get_mut(&node) else { continue };
            let first = !matches!(fencing.attempt, Attempt::Failed { .. });
            if first {
                fencing.attempt = Attempt::Wanted { since };
            }
            if due {
                fencing.asked = Some((shoot, false));
                if first && shoot {
                    self.tell(Event::Fence { node: node.clone(), step: FenceStep::Shooting });
                }
                self.outbox.push(Output::Question(Question::Fence { node, shoot }));
            }
        }
    }

    pub(crate) fn heard_fence(&mut self, node: NodeName, off: Result<(), String>) {
        let now = self.clock.now;
        let Some(Peer { fencing, .. }) = self.peers.get_mut(&node) else { return };
        let Some((shot, heard)) = fencing.asked.take() else { return };
        fencing.shot = fencing.shot.max((shot && off.is_ok()).then_some(now));
        let told = matches!(fencing.attempt, Attempt::Failed { .. } | Attempt::Off);
        if !heard && !fencing.is_off() {
            fencing.attempt = off.clone().map_or_else(|why| Attempt::Failed { at: now, why }, |()| Attempt::Off);
        }
        match off {
            Ok(()) => self.tell(Event::Fence { node, step: FenceStep::Off }),
            Err(why) if !told => self.tell(Event::Fence { node, step: FenceStep::Failed { why } }),
            Err(_) => {}
        }
    }
}
