//! The quorum for `systole status`: its voters, and the evidence that it works.

use super::RulePersistence;
use crate::cluster::Cluster;
use crate::group::safety::StartBlocker;
use crate::peer::{Peer, PeerPresence};
use systole_types::names::NodeName;
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::status::{QuorumStatus, VoterStatus};
use systole_types::time::{Moment, ms};
use systole_types::vote::{ExclusionCause, NodeIndex, QuorumRule, ThirdVoter};

impl Cluster {
    pub(crate) fn quorum_status(&self) -> Option<QuorumStatus> {
        let third = self.third_voter()?;
        let age = |at: Option<Moment>| at.map(|at| ms(self.clock.now.since(at)));
        let named = |seat: Option<NodeIndex>| {
            self.settings.nodes.iter().find(|node| Some(self.node_index(node)) == seat).cloned()
        };
        let node = |peer: &Peer| VoterStatus {
            name: peer.name.to_string(),
            witness: false,
            last_response_ms: age(peer.heard.last),
            out: named(self.vote_of(peer).and_then(|word| word.excluded)),
            trouble: self.peer_quorum_failure(peer, third),
        };
        let witness = match third {
            ThirdVoter::Node => None,
            ThirdVoter::Daemon(name) => Some((name.to_string(), self.quorum.witness.out)),
            ThirdVoter::Store { name, .. } => {
                let barred = self.quorum.store.barred.then_some(&self.settings.me);
                let won = self.partner().filter(|_| self.quorum.store.won).map(|peer| &peer.name);
                Some((name.clone(), barred.or(won).map(|node| self.node_index(node))))
            }
        };
        let witness = witness.map(|(name, out)| VoterStatus {
            name,
            witness: true,
            last_response_ms: age(self.quorum.witness.answered),
            out: named(out),
            trouble: self.witness_failure(),
        });
        let left =
            |from: Option<Moment>| from.map_or(0, |at| ms((at + self.settings.timing.lease()).since(self.clock.now)));
        Some(QuorumStatus {
            rule: self.rule(),
            voters: self.peers.values().map(node).chain(witness).collect(),
            lease_ms: self.lease_from().map(left),
            quorum_lost: !self.quorum.withheld.is_empty(),
            vouched: self.quorum.overridden,
        })
    }

    /// The evidence that the quorum would decide the next failover. `None` for a cluster without one.
    pub(crate) fn quorum_check(&self) -> Option<SafeguardCheck> {
        let third = self.third_voter()?;
        let (result, reason) = match (self.quorum_failure(third), self.quorum_doubt()) {
            (Some(why), _) => (SafeguardHealth::Failed, Some(why)),
            (None, Some(why)) => (SafeguardHealth::Unknown, Some(why)),
            (None, None) => (SafeguardHealth::Healthy, self.quorum_caveat()),
        };
        let (subject, evidence) = match third {
            ThirdVoter::Node => ("the quorum of three nodes".to_owned(), self.quorum.by_node),
            witness => (witness.to_string(), self.quorum.witness.answered),
        };
        let age_ms = evidence.map(|at| ms(self.clock.now.since(at)));
        Some(SafeguardCheck { safeguard: Safeguard::Quorum, subject, result, reason, age_ms })
    }

    fn quorum_failure(&self, third: &ThirdVoter) -> Option<String> {
        let of_peer = |peer: &Peer| Some(format!("on node {}, {}", peer.name, self.peer_quorum_failure(peer, third)?));
        let no_grant =
            self.quorum.witness.extended.is_some_and(|answer| answer.disk_failed) && self.replicas().next().is_some();
        let no_grant = || {
            no_grant.then(|| {
                "the witness cannot allow a primary to continue without its replica, because its state \
                 directory is full or read-only"
                    .to_owned()
            })
        };
        let unwritten = || self.is_write_overdue().then(|| not_persisted(&self.settings.me));
        self.witness_failure().or_else(|| self.peers.values().find_map(of_peer)).or_else(no_grant).or_else(unwritten)
    }

    fn quorum_doubt(&self) -> Option<String> {
        let of_nodes = self.third_voter() == Some(&ThirdVoter::Node);
        let newcomer = self.peers.values().find(|peer| self.is_newcomer(peer));
        let lacks_it = |peer: &Peer| peer.is_alive() && self.vote_of(peer).is_some_and(|word| !word.reaches);
        let can_challenge = self.partner().is_some_and(Peer::is_alive);
        Some(match self.rule() {
            _ if self.quorum.overridden && !self.quorum.spared => {
                "the quorum was overridden with `takeover --now`".to_owned()
            }
            _ if !of_nodes && self.quorum.witness.answered.is_none() => "it has not answered yet".to_owned(),
            _ if let Some(newcomer) = newcomer => {
                format!("{} has never joined the cluster, so the other two nodes act as a pair", newcomer.name)
            }
            QuorumRule::Majority if of_nodes && self.lacks_quorum() => {
                "this node cannot reach either of the other two nodes".to_owned()
            }
            _ if let Some(node) = self.node_behind() => not_persisted(node),
            QuorumRule::Pair if of_nodes => {
                "failover is not possible until all three nodes have been in contact once".to_owned()
            }
            QuorumRule::Pair
                if let Some(peer) = self.partner().filter(|peer| self.reaches_witness() && lacks_it(peer)) =>
            {
                format!(
                    "this node can use the witness, but {0} cannot yet; if this persists, run on {0}: systole \
                     witness test",
                    peer.name
                )
            }
            QuorumRule::Pair => {
                "quorum is not active yet: both nodes must first reach the witness for one full deadtime".to_owned()
            }
            QuorumRule::Rising | QuorumRule::Falling => {
                "the nodes are switching quorum on or off; failover is not possible until they finish".to_owned()
            }
            QuorumRule::Majority if self.is_about_to_step() => {
                "the nodes are switching quorum off, because one of them lost the witness".to_owned()
            }
            QuorumRule::Majority if self.quorum.store.rolled_back.is_some() => {
                "the witness store has lost writes and is being repaired".to_owned()
            }
            QuorumRule::Majority if can_challenge && !self.is_store_verified() => {
                "the nodes have not yet verified that they use the same store".to_owned()
            }
            QuorumRule::Majority => return None,
        })
    }

    /// Has either node of a pair begun to leave the rule in force? Both finish that step, even if the witness is back by then.
    fn is_about_to_step(&self) -> bool {
        let word = self.partner().filter(|peer| peer.is_alive()).and_then(|peer| self.vote_of(peer));
        word.is_some_and(|word| {
            self.quorum.disk != RulePersistence::Written || word.number != self.quorum.agreed.number || !word.reaches
        })
    }

    /// The node that has yet to persist its next rule number, while this node is in transition and follows its peer's
    /// rule.
    fn node_behind(&self) -> Option<&NodeName> {
        let number = self.quorum.agreed.number;
        let peer = self.partner().filter(|peer| peer.is_alive() && QuorumRule::of(number) != self.rule())?;
        Some(if self.quorum.peer_number < Some(number) { &peer.name } else { &self.settings.me })
    }

    /// A caveat about a working quorum: it has no vote to spare, or cannot be fully verified.
    fn quorum_caveat(&self) -> Option<String> {
        if !self.settings.is_pair() && self.peers.values().any(Peer::is_alive) {
            let absent = self.peers.values().find(|peer| !peer.is_alive() && self.who_still_hears(peer).is_none())?;
            return Some(format!("without {} the failure of either remaining node stops all groups", absent.name));
        }
        let peer = self
            .partner()
            .filter(|peer| peer.is_alive() && self.has_witness_store() && !self.is_extended_peer(peer))?;
        Some(format!(
            "cannot verify that both nodes use the same witness store, because {} runs an earlier version",
            peer.name
        ))
    }

    /// The name of the witness or node that is still in contact with a peer that this node has lost.
    pub(crate) fn who_still_hears(&self, peer: &Peer) -> Option<String> {
        if !matches!(peer.presence, PeerPresence::Dead(_)) {
            return None;
        }
        let third = self.third_voter()?;
        let contact = &self.quorum.witness;
        let moved = self.quorum.store.moved;
        let is_seen = match third {
            ThirdVoter::Node => {
                let hears =
                    |other: &&Peer| other.is_alive() && self.vote_of(other).is_some() && !self.misses_too(other, peer);
                return self.peers.values().find(hears).map(|other| other.name.to_string());
            }
            // In a store that was emptied or restored, changed entries do not show that the peer is alive.
            _ if !self.is_agreed_store() || self.quorum.store.rolled_back.is_some() => return None,
            _ if self.is_witness_lost() || self.is_excluded_by_vote(peer) => false,
            ThirdVoter::Daemon(_) => contact.extended.is_some_and(|answer| answer.missed),
            // A new entry that this node did not create shows that the peer is alive.
            ThirdVoter::Store { .. } => {
                let since_partition =
                    Some(moved) > peer.heard.last.max(contact.steady_since) && peer.heard.last.is_some();
                since_partition && self.clock.now.since(moved) < self.deadtime()
            }
        };
        // A missing vote says something only if this node has asked for one.
        let has_asked = self.exclusion_request().is_some_and(|motion| motion.cause != ExclusionCause::Taken);
        (is_seen || has_asked && matches!(self.vote_on(peer), Err(StartBlocker::HeardBy { .. })))
            .then(|| third.to_string())
    }

    fn witness_failure(&self) -> Option<String> {
        let other = || "the witness directory has been emptied or replaced, or is not mounted".to_owned();
        let unheard = |peer: &Peer| {
            format!("the witness receives no heartbeats from {}: check that both nodes use the same witness", peer.name)
        };
        let trouble = self.quorum.witness.trouble.clone().or_else(|| (!self.is_agreed_store()).then(other));
        let trouble =
            trouble.or_else(|| self.quorum.challenges.failure()).or_else(|| self.unheard_by_witness().map(unheard));
        trouble.or_else(|| self.is_witness_lost().then(|| "it does not answer".to_owned()))
    }

    /// Explains why a live peer prevents the quorum from working.
    fn peer_quorum_failure(&self, peer: &Peer, third: &ThirdVoter) -> Option<String> {
        if self.ignores_quorum(peer) {
            return Some(
                "ha.cf has different witness, node or timing settings, or Systole is an earlier version".to_owned(),
            );
        }
        if !peer.is_alive() {
            return None;
        }
        let word = self.vote_of(peer)?;
        if word.store.zip(self.quorum.store.newest).is_some_and(|(theirs, ours)| theirs.identity != ours.identity) {
            return Some(format!("{third} points to a different directory than on this node"));
        }
        // Give the peer as long as this node needed to trust the witness, plus the time to announce it.
        let since = self.quorum.witness.steady_since.max(peer.alive_since())?;
        let overdue =
            self.reaches_witness() && self.clock.now.since(since) > self.deadtime() * 2 + self.max_heartbeat_gap();
        (overdue && !word.reaches)
            .then(|| format!("{third} is unreachable, or the node's state directory is not writable"))
    }
}

fn not_persisted(node: &NodeName) -> String {
    format!("{node} cannot save its quorum state: check that its state directory is writable and not full")
}
