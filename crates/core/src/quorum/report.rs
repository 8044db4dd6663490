//! The quorum for `systole status`: its voters, and the evidence that it works.

use super::{QuorumState, RulePersistence};
use crate::cluster::RuleContext;
use crate::group::safety::StartBlocker;
use crate::peer::{Peer, PeerPresence};
use crate::quorum::exclusion::misses_too;
use systole_types::names::NodeName;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::settings::rules::Rules;
use systole_types::status::{QuorumStatus, VoterStatus};
use systole_types::time::{Moment, ms};
use systole_types::vote::{ExclusionCause, NodeIndex, QuorumRule, ThirdVoter};

impl QuorumState {
    pub(crate) fn status(&self, cx: RuleContext<'_>) -> Option<QuorumStatus> {
        let third = cx.third_voter()?;
        let age = |at: Option<Moment>| at.map(|at| ms(cx.clock.now.since(at)));
        let named = |node_index: Option<NodeIndex>| {
            cx.settings
                .nodes
                .iter()
                .find(|node| Some(cx.node_index(node)) == node_index)
                .cloned()
        };
        let node = |peer: &Peer| VoterStatus {
            name: peer.name.to_string(),
            witness: false,
            last_response_ms: age(peer.contact.last),
            out: named(peer.vote(cx.settings).and_then(|vote| vote.excluded)),
            trouble: self.peer_quorum_failure(cx, peer, third),
        };
        let witness = match third {
            ThirdVoter::Node => None,
            ThirdVoter::Daemon(name) => Some((name.to_string(), self.witness.excluded)),
            ThirdVoter::Store { name, .. } => {
                let excluded = self.store.excludes_us.then_some(&cx.settings.me);
                let won = if self.store.excludes_peer {
                    cx.partner().map(|peer| &peer.name)
                } else {
                    None
                };
                Some((
                    name.clone(),
                    excluded.or(won).map(|node| cx.node_index(node)),
                ))
            }
        };
        let witness = witness.map(|(name, out)| VoterStatus {
            name,
            witness: true,
            last_response_ms: age(self.witness.answered),
            out: named(out),
            trouble: self.witness_failure(cx),
        });
        let lease = self.lease(cx.settings);
        let left_ms = lease.start().map_or(0, |at| {
            ms((at + cx.settings.timing.lease()).since(cx.clock.now))
        });
        Some(QuorumStatus {
            rule: self.rule(cx.settings),
            voters: cx.peers.values().map(node).chain(witness).collect(),
            lease_ms: lease.is_needed().then_some(left_ms),
            quorum_lost: !self.disabled_groups.is_empty(),
            vouched: self.overridden,
            kept_by_grant: cx
                .groups
                .iter()
                .filter(|group| self.kept_by_grant.contains(&group.settings.id))
                .map(|group| group.settings.label().to_owned())
                .collect(),
        })
    }

    /// The evidence that the quorum would decide the next failover. `None` for a cluster without
    /// one.
    pub(crate) fn safeguard_check(&self, cx: RuleContext<'_>) -> Option<SafeguardCheck> {
        let third = cx.third_voter()?;
        let (result, reason) = match (self.quorum_failure(cx, third), self.quorum_doubt(cx)) {
            (Some(why), _) => (SafeguardHealth::Failed, Some(why)),
            (None, Some(why)) => (SafeguardHealth::Unknown, Some(why)),
            (None, None) => (SafeguardHealth::Healthy, self.quorum_caveat(cx)),
        };
        let (subject, evidence) = match third {
            ThirdVoter::Node => ("the quorum of three nodes".to_owned(), self.renewed_by_node),
            witness => (witness.to_string(), self.witness.answered),
        };
        let age_ms = evidence.map(|at| ms(cx.clock.now.since(at)));
        Some(SafeguardCheck {
            safeguard: Safeguard::Quorum,
            subject,
            result,
            reason,
            age_ms,
        })
    }

    fn quorum_failure(&self, cx: RuleContext<'_>, third: &ThirdVoter) -> Option<String> {
        let of_peer = |peer: &Peer| {
            Some(format!(
                "on node {}, {}",
                peer.name,
                self.peer_quorum_failure(cx, peer, third)?
            ))
        };
        let no_grant = self.has_witness_disk_failed() && cx.replicas().next().is_some();
        let no_grant = || {
            no_grant.then(|| {
                "the witness cannot allow a primary to continue without its replica, because its state directory \
                 is full or read-only. Free disk space on the witness, or repair that directory"
                    .to_owned()
            })
        };
        let unwritten = || {
            self.is_write_overdue(cx)
                .then(|| not_persisted(&cx.settings.me))
        };
        self.witness_failure(cx)
            .or_else(|| cx.peers.values().find_map(of_peer))
            .or_else(no_grant)
            .or_else(unwritten)
    }

    /// Whether the witness daemon reports that it cannot persist a write grant.
    pub(crate) fn has_witness_disk_failed(&self) -> bool {
        self.witness
            .extended
            .is_some_and(|answer| answer.disk_failed)
    }

    fn quorum_doubt(&self, cx: RuleContext<'_>) -> Option<String> {
        let of_nodes = cx.third_voter() == Some(&ThirdVoter::Node);
        let newcomer = cx.peers.values().find(|peer| self.is_newcomer(cx, peer));
        let lacks_it = |peer: &Peer| {
            peer.is_alive()
                && peer
                    .vote(cx.settings)
                    .is_some_and(|vote| !vote.reaches_witness)
        };
        let can_challenge = cx.partner().is_some_and(Peer::is_alive);
        Some(match self.rule(cx.settings) {
            _ if self.overridden && !self.spared => {
                "the quorum was overridden with `takeover --now`. Bring the missing node or the witness back".to_owned()
            }
            _ if !of_nodes && self.witness.answered.is_none() => "it has not answered yet".to_owned(),
            _ if let Some(newcomer) = newcomer => {
                format!(
                    "{} has never joined the cluster, so the other two nodes act as a pair, without quorum. Start \
                     systoled on that node",
                    newcomer.name
                )
            }
            QuorumRule::Majority if of_nodes && self.lacks_quorum(cx) => {
                "this node cannot reach either of the other two nodes. Check the network, and that they are running"
                    .to_owned()
            }
            QuorumRule::Majority if let Some((one, other)) = partitioned_peers(cx) => {
                format!("{one} receives no heartbeats from {other}. Check the network between those two nodes")
            }
            _ if let Some(node) = self.node_behind(cx) => not_persisted(node),
            QuorumRule::Pair if of_nodes => {
                "failover is not possible until all three nodes have been in contact once. Start systoled on all \
                 three"
                    .to_owned()
            }
            QuorumRule::Pair
                if let Some(peer) = cx.partner().filter(|peer| self.reaches_witness(cx) && lacks_it(peer)) =>
            {
                format!(
                    "this node can use the witness, but {0} cannot yet; if this persists, run on {0}: systole \
                     witness test",
                    peer.name
                )
            }
            QuorumRule::Pair => {
                "quorum is not active yet. It starts by itself once both nodes have reached the witness for one \
                 full deadtime"
                    .to_owned()
            }
            QuorumRule::Rising | QuorumRule::Falling => {
                "the nodes are switching quorum on or off; failover is not possible until they finish, which \
                 needs no action"
                    .to_owned()
            }
            QuorumRule::Majority if self.is_about_to_step(cx) => {
                "the nodes are switching quorum off, because one of them lost the witness. Run `systole witness \
                 test` on both"
                    .to_owned()
            }
            QuorumRule::Majority if self.store.rolled_back.is_some() => {
                "the witness store has lost writes and is being repaired automatically".to_owned()
            }
            QuorumRule::Majority if can_challenge && !self.is_store_verified(cx) => {
                "the nodes have not yet verified that they use the same store. They do so automatically".to_owned()
            }
            QuorumRule::Majority => return None,
        })
    }

    /// Whether either node of a pair has begun to change the quorum mode. Both finish even if the
    /// witness returns.
    fn is_about_to_step(&self, cx: RuleContext<'_>) -> bool {
        let vote = cx
            .partner()
            .filter(|peer| peer.is_alive())
            .and_then(|peer| peer.vote(cx.settings));
        vote.is_some_and(|vote| {
            self.persistence != RulePersistence::Written
                || vote.number != self.agreed.number
                || !vote.reaches_witness
        })
    }

    /// The node that has yet to persist its next quorum mode, while this node is between modes and
    /// follows its peer's mode.
    fn node_behind<'a>(&'a self, cx: RuleContext<'a>) -> Option<&'a NodeName> {
        let number = self.agreed.number;
        let peer = cx
            .partner()
            .filter(|peer| peer.is_alive() && QuorumRule::of(number) != self.rule(cx.settings))?;
        Some(if self.peer_number < Some(number) {
            &peer.name
        } else {
            &cx.settings.me
        })
    }

    /// A caveat about a working quorum: it has no vote to spare, or cannot be fully verified.
    fn quorum_caveat(&self, cx: RuleContext<'_>) -> Option<String> {
        if !cx.settings.is_pair() && cx.peers.values().any(Peer::is_alive) {
            let absent = cx
                .peers
                .values()
                .find(|peer| !peer.is_alive() && self.who_still_sees(cx, peer).is_none())?;
            return Some(format!(
                "without {} the failure of either remaining node stops all groups. Bring that node back",
                absent.name
            ));
        }
        let peer = cx.partner().filter(|peer| {
            peer.is_alive() && cx.has_witness_store() && !peer.shares_extended_votes(cx)
        })?;
        Some(format!(
            "cannot verify that both nodes use the same witness store, because {} runs an earlier version. \
             Upgrade that node",
            peer.name
        ))
    }

    /// The name of the witness or node that is still in contact with a peer that this node has
    /// lost.
    pub(crate) fn who_still_sees(&self, cx: RuleContext<'_>, peer: &Peer) -> Option<String> {
        if !matches!(peer.presence, PeerPresence::Dead(_)) {
            return None;
        }
        let third = cx.third_voter()?;
        let contact = &self.witness;
        let moved = self.store.changed_at;
        let is_seen = match third {
            ThirdVoter::Node => {
                let hears = |other: &&Peer| {
                    other.is_alive()
                        && other.vote(cx.settings).is_some()
                        && !misses_too(cx, other, peer)
                };
                return cx
                    .peers
                    .values()
                    .find(hears)
                    .map(|other| other.name.to_string());
            }
            // In a store that was emptied or restored, changed entries do not show that the peer is
            // alive.
            _ if !self.is_agreed_store() || self.store.rolled_back.is_some() => return None,
            _ if self.is_witness_lost(cx) || self.is_excluded_by_vote(cx, peer) => false,
            ThirdVoter::Daemon(_) => contact.extended.is_some_and(|answer| answer.missed),
            // A new entry that this node did not create shows that the peer is alive.
            ThirdVoter::Store { .. } => {
                let since_partition = Some(moved) > peer.contact.last.max(contact.steady_since)
                    && peer.contact.last.is_some();
                since_partition && cx.clock.now.since(moved) < cx.deadtime()
            }
        };
        // A missing vote says something only if this node has asked for one.
        let has_requested = self
            .exclusion_request(cx)
            .is_some_and(|exclusion| exclusion.cause != ExclusionCause::Taken);
        (is_seen
            || has_requested
                && matches!(
                    self.vote_on(cx, peer),
                    Err(StartBlocker::SeenByVoter { .. })
                ))
        .then(|| third.to_string())
    }

    fn witness_failure(&self, cx: RuleContext<'_>) -> Option<String> {
        let other =
            || "the witness directory has been emptied or replaced, or is not mounted".to_owned();
        let unheard = |peer: &Peer| {
            format!(
                "the witness receives no heartbeats from {}: check that both nodes use the same witness",
                peer.name
            )
        };
        let error = self
            .witness
            .error
            .clone()
            .or_else(|| (!self.is_agreed_store()).then(other));
        let error = error
            .or_else(|| self.challenges.failure())
            .or_else(|| self.unseen_by_witness(cx).map(unheard));
        error.or_else(|| {
            self.is_witness_lost(cx)
                .then(|| "it does not answer".to_owned())
        })
    }

    /// Explains why a live peer prevents the quorum from working.
    fn peer_quorum_failure(
        &self,
        cx: RuleContext<'_>,
        peer: &Peer,
        third: &ThirdVoter,
    ) -> Option<String> {
        if peer.ignores_quorum(cx.settings) {
            return Some(
                "ha.cf has different witness, node or timing settings, or Systole is an earlier version (compare \
                 with `systole diff`)"
                    .to_owned(),
            );
        }
        if !peer.is_alive() {
            return None;
        }
        let vote = peer.vote(cx.settings)?;
        if vote
            .store
            .zip(self.store.newest)
            .is_some_and(|(theirs, ours)| theirs.identity != ours.identity)
        {
            return Some(format!(
                "{third} points to a different directory than on this node"
            ));
        }
        // Give the peer as long as this node needed to trust the witness, plus the time to announce
        // it.
        let since = self.witness.steady_since.max(peer.alive_since())?;
        let overdue = self.reaches_witness(cx)
            && cx.clock.now.since(since) > cx.deadtime() * 2 + cx.max_heartbeat_gap();
        (overdue && !vote.reaches_witness).then(|| {
            format!("{third} is unreachable, or the node's state directory is not writable")
        })
    }
}

/// Returns a peer that has declared the other peer dead, and that other peer, while this node hears
/// both. Their quorum then depends on this node alone.
fn partitioned_peers(cx: RuleContext<'_>) -> Option<(&NodeName, &NodeName)> {
    if !cx.settings.rules.include(Rules::NoHarm) {
        return None;
    }

    // A node that has just joined is not in its peer's last heartbeat yet.
    let is_established = |peer: &&Peer| {
        peer.is_alive()
            && peer
                .alive_since()
                .is_some_and(|at| cx.clock.now.since(at) > cx.deadtime())
    };
    for one in cx.peers.values().filter(is_established) {
        let Some(beat) = one.live_beat() else {
            continue;
        };
        let mut others = cx
            .peers
            .values()
            .filter(is_established)
            .filter(|other| other.name != one.name);
        if let Some(other) = others.find(|other| beat.acks.iter().all(|ack| ack.node != other.name))
        {
            return Some((&one.name, &other.name));
        }
    }
    None
}

fn not_persisted(node: &NodeName) -> String {
    format!(
        "{node} cannot save its quorum state: check that its state directory is writable and not full"
    )
}
