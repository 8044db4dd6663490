//! Decides when to fence an unreachable node. No group fails over from a node with a fence device
//! until that node is off.
//!
//! The hands process operates the devices. See group/safety.rs for the other conditions of a
//! failover.

use crate::clock::CoreClock;
use crate::cluster::{Cluster, RuleContext};
use crate::group::safety::{self, StartBlocker};
use crate::peer::{FenceProgress, Peer};
use crate::replica;
use std::time::Duration;
use systole_types::api::command::SuggestedCommand::{Cleanup, TakeoverNow};
use systole_types::api::network::NetworkRequest;
use systole_types::api::output::{Event, FenceStep, Output};
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::NodeName;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::time::ms;

/// When two nodes would fence each other, one of them waits this long.
const FENCE_DELAY: Duration = Duration::from_secs(5);
/// The delay before a failed fence device is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum interval between two fencings of a node, to prevent a reboot loop. In between, its
/// power state is only queried.
const MIN_FENCE_INTERVAL: Duration = Duration::from_secs(600);

impl Cluster {
    /// Records an operator's confirmation that all unreachable nodes are off.
    pub(crate) fn assume_peers_fenced(&mut self) {
        self.peers
            .values_mut()
            .filter(|peer| !peer.is_alive())
            .for_each(|peer| peer.fencing.assume_off());
    }

    /// Lifts the fencing rate limit for all live peers. Returns how many were rate-limited.
    pub(crate) fn reset_fence_limits(&mut self) -> usize {
        let limited = fence_limit_checks(self.context()).count();
        self.peers
            .values_mut()
            .filter(|peer| peer.is_alive())
            .for_each(|peer| peer.fencing.fenced_at = None);
        limited
    }

    /// Starts the fence requests that are due. Must run after groups and replicas are reconciled.
    pub(crate) fn reconcile_fencing(&mut self) {
        if !self.incarnation.hands.up || self.clock.stalls.draining {
            return;
        }
        for node in self.settings.fenced.clone() {
            let Some(peer) = self
                .peers
                .get(&node)
                .filter(|peer| peer.fencing.pending.is_none())
            else {
                continue;
            };
            if !peer.should_be_fenced(self) {
                continue;
            }
            let now = self.clock.now;
            let power_off = !peer.was_recently_fenced(&self.clock);
            let (since, pause) = match peer.fencing.attempt {
                FenceProgress::Failed { at, .. } => (at, RETRY_INTERVAL),
                _ if peer.is_fenced_without_delay(self) => (now, Duration::ZERO),
                FenceProgress::Wanted { since } => (since, FENCE_DELAY),
                FenceProgress::None | FenceProgress::Off => (now, FENCE_DELAY),
            };
            let due = self.clock.due(since + pause);
            let Some(Peer { fencing, .. }) = self.peers.get_mut(&node) else {
                continue;
            };
            let first = !matches!(fencing.attempt, FenceProgress::Failed { .. });
            if first {
                fencing.attempt = FenceProgress::Wanted { since };
            }
            if due {
                fencing.pending = Some((power_off, false));
                if first && power_off {
                    self.emit(Event::Fence {
                        node: node.clone(),
                        step: FenceStep::Shooting,
                    });
                }
                self.outbox
                    .push(Output::Question(NetworkRequest::Fence { node, power_off }));
            }
        }
    }

    pub(crate) fn on_fence_result(&mut self, node: NodeName, off: Result<(), String>) {
        let now = self.clock.now;
        let Some(Peer { fencing, .. }) = self.peers.get_mut(&node) else {
            return;
        };
        let Some((powered_off, heard)) = fencing.pending.take() else {
            return;
        };
        fencing.fenced_at = fencing
            .fenced_at
            .max((powered_off && off.is_ok()).then_some(now));
        let reported = matches!(
            fencing.attempt,
            FenceProgress::Failed { .. } | FenceProgress::Off
        );
        if !heard && off.is_ok() {
            fencing.keep_assumption();
        }
        if !heard && !fencing.is_off() {
            fencing.attempt = off.clone().map_or_else(
                |why| FenceProgress::Failed { at: now, why },
                |()| FenceProgress::Off,
            );
        }
        match off {
            Ok(()) => self.emit(Event::Fence {
                node,
                step: FenceStep::Off,
            }),
            Err(why) if !reported => self.emit(Event::Fence {
                node,
                step: FenceStep::Failed { why },
            }),
            Err(_) => {}
        }
    }
}

impl Peer {
    /// Explains why the peer has not been fenced. `None` while fencing proceeds normally.
    pub(crate) fn why_not_fenced(&self, cluster: &Cluster) -> Option<String> {
        let why = match &self.fencing.attempt {
            FenceProgress::Failed { why, .. } if self.was_recently_fenced(&cluster.clock) => {
                format!("a node is fenced at most once in 10 minutes, and {why}")
            }
            FenceProgress::Failed { why, .. } => why.clone(),
            _ if !self.may_be_fenced(cluster) => {
                "this node does not fence a peer that it has had no contact with since startup"
                    .to_owned()
            }
            _ => return None,
        };
        let name = &self.name;
        Some(format!(
            "{name} is unreachable and has not been fenced: {why}. If you are sure that {name} is off, run: \
             {TakeoverNow}"
        ))
    }

    /// Fencing requires earlier contact or a quorum. Otherwise a fenced node would boot into the
    /// same partition and fence the survivor.
    fn may_be_fenced(&self, cluster: &Cluster) -> bool {
        self.contact.last.is_some() || cluster.quorum.is_excluded_by_vote(cluster.context(), self)
    }

    fn was_recently_fenced(&self, clock: &CoreClock) -> bool {
        self.fencing
            .fenced_at
            .is_some_and(|at| !clock.due(at + MIN_FENCE_INTERVAL))
    }

    /// Whether this node fences the peer without delay. The active node goes first; if both are
    /// active, the first by name. With a quorum, only one node may fence anyway.
    fn is_fenced_without_delay(&self, cluster: &Cluster) -> bool {
        let holds = cluster
            .groups
            .iter()
            .any(|group| group.claim_state().runs());
        let held = self
            .incarnation
            .beat
            .as_ref()
            .is_some_and(|beat| beat.claims.iter().any(|claim| claim.state.runs()));
        cluster.quorum.is_excluded_by_vote(cluster.context(), self)
            || holds && (!held || cluster.settings.me < self.name)
    }

    /// Whether the peer would fence this node to take over an active group, with no quorum to
    /// prevent it.
    pub(super) fn could_fence_us(&self, cluster: &Cluster) -> bool {
        let serves = |index: usize| {
            cluster.groups[index].hold().is_some() && cluster.fitness(index) != Fitness::NoCarrier
        };
        let both = [&cluster.settings.me, &self.name]
            .into_iter()
            .all(|node| cluster.settings.fenced.contains(node));
        both && cluster.context().third_voter().is_none() && (0..cluster.groups.len()).any(serves)
    }

    fn should_be_fenced(&self, cluster: &Cluster) -> bool {
        // Always wait for deadtime: fast failure detection is not certain enough to power a node
        // off.
        let dead_at = self.contact.silence.reaches(cluster.deadtime());
        if !self.is_gone() || !cluster.clock.due(dead_at) {
            return false;
        }
        if self.fencing.is_off() || !self.may_be_fenced(cluster) {
            return false;
        }

        // There is no fence race while host probes succeed: the peer's probes then succeed too, so
        // it does not fence.
        if let Some(outage) = self.host_probe.outage
            && outage.ended_at.is_none()
            && self.could_fence_us(cluster)
        {
            return true;
        }

        (0..cluster.groups.len()).any(|index| self.is_fence_awaited(cluster, index))
    }

    /// Returns whether the group's start or write grant waits for this peer to be fenced.
    fn is_fence_awaited(&self, cluster: &Cluster, index: usize) -> bool {
        if cluster.groups[index].claim_state() == ClaimState::Want
            && let Err(StartBlocker::Unfenced { silent, .. }) = safety::examine(cluster, index)
            && silent == self.name
        {
            return true;
        }
        replica::grant_awaits_fence(cluster, index)
    }
}

/// Checks that an unreachable node is off, if it has a fence device. Applies to groups without a
/// replica.
pub(crate) fn is_fenced(cluster: &Cluster, silent: &NodeName) -> Result<(), StartBlocker> {
    match cluster.peers.get(silent) {
        Some(peer) if cluster.settings.fenced.contains(silent) && !peer.fencing.is_off() => {
            Err(StartBlocker::Unfenced {
                silent: silent.clone(),
                why: peer.why_not_fenced(cluster),
            })
        }
        _ => Ok(()),
    }
}

/// Returns a failed check for each live peer that was fenced too recently to be fenced again.
pub(crate) fn fence_limit_checks(cx: RuleContext<'_>) -> impl Iterator<Item = SafeguardCheck> {
    cx.peers.values().filter(|peer| peer.is_alive()).filter_map(|Peer { name, fencing, .. }| {
        let age = Some(cx.clock.now.since(fencing.fenced_at?)).filter(|age| *age < MIN_FENCE_INTERVAL)?;
        let minutes = (MIN_FENCE_INTERVAL - age).as_secs() / 60 + 1;
        let reason = format!(
            "{name} was just fenced, and will not be fenced again for {minutes} min. If the cause is fixed, run here: {Cleanup}"
        );
        Some(SafeguardCheck {
            safeguard: Safeguard::FenceLimit,
            subject: format!("fencing of {name}"),
            result: SafeguardHealth::Failed,
            reason: Some(reason),
            age_ms: Some(ms(age)),
        })
    })
}
