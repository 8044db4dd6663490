//! Asks the witness or third node to exclude an unreachable node from the quorum, and blocks
//! failover until it has.
//!
//! See ballot.rs and store_view.rs for the vote, and group/safety.rs for the other conditions of a
//! failover.

use crate::cluster::RuleContext;
use crate::group::ManagedGroup;
use crate::group::safety::StartBlocker;
use crate::peer::{Peer, PeerPresence, Peers};
use crate::quorum::QuorumState;
use systole_types::api::decision::SilenceTimeline;
use systole_types::message::beat::ClaimState;
use systole_types::names::NodeName;
use systole_types::settings::ClusterSettings;
use systole_types::settings::rules::Rules;
use systole_types::status::TimeoutReason;
use systole_types::time::Moment;
use systole_types::vote::{ExclusionCause, ExclusionRequest, QuorumRule, ThirdVoter};

impl QuorumState {
    /// Since when the peer has been absent, so that only a vote can establish that it holds no
    /// group.
    pub(crate) fn gone_since(&self, cx: RuleContext<'_>, peer: &Peer) -> Option<Moment> {
        match peer.presence {
            PeerPresence::Dead(SilenceTimeline { declared_dead, .. }) => Some(declared_dead),
            PeerPresence::Left if !peer.is_shutdown_recent(cx) => peer.contact.last,
            PeerPresence::Alive { .. } => self.isolated_since(cx, peer),
            PeerPresence::Left | PeerPresence::NeverSeen => None,
        }
    }

    pub(super) fn exclusion_request(&self, cx: RuleContext<'_>) -> Option<ExclusionRequest> {
        if self.has_yielded() || self.lets_standby_go_first(cx) {
            return None;
        }
        let wants = cx
            .groups
            .iter()
            .any(|g| g.claim_state() == ClaimState::Want || g.leftover().is_some());
        let gone = cx
            .peers
            .values()
            .find(|peer| wants && self.gone_since(cx, peer).is_some());
        let target = if self.rule(cx.settings) == QuorumRule::Majority {
            gone
        } else {
            None
        };
        let asked = target.and_then(|peer| Some((&peer.name, self.exclusion_cause(cx, peer)?)));
        let (node, cause) = asked.or_else(|| self.exclusion_by_active_node(cx))?;
        Some(ExclusionRequest {
            against: cx.node_index(node),
            cause,
        })
    }

    /// Returns the peer that must lose its vote for this node to keep its groups.
    fn exclusion_by_active_node<'a>(
        &self,
        cx: RuleContext<'a>,
    ) -> Option<(&'a NodeName, ExclusionCause)> {
        if let Some(node) = cx.groups.iter().find_map(|group| displaced_node(cx, group)) {
            return Some((node, ExclusionCause::Taken));
        }
        if !self.needs_vote_back(cx) {
            return None;
        }

        // Only the peer can lift this node's exclusion, and it may not reach the witness. The witness
        // grants this request only in that case, and the next vote lifts the new exclusion.
        let peer = cx.partner().filter(|peer| peer.is_alive())?;
        Some((&peer.name, ExclusionCause::Silence))
    }

    /// Whether this node is active although the witness daemon still excludes it, so that its groups
    /// would stop if the peer failed.
    fn needs_vote_back(&self, cx: RuleContext<'_>) -> bool {
        self.is_excluded(cx)
            && cx.settings.rules.include(Rules::LateEvidence)
            && matches!(cx.third_voter(), Some(ThirdVoter::Daemon(_)))
            && cx.groups.iter().any(|group| group.hold().is_some())
            && self.has_lease(cx)
    }

    fn exclusion_cause(&self, cx: RuleContext<'_>, peer: &Peer) -> Option<ExclusionCause> {
        // The witness would wait for the whole restart. It cannot see that the addresses have vanished.
        if matches!(cx.third_voter(), Some(ThirdVoter::Daemon(_))) && peer.is_restart_cut_short(cx)
        {
            return Some(ExclusionCause::Sign);
        }
        if self.isolated_since(cx, peer).is_some()
            || cx.clock.due(peer.contact.silence.reaches(cx.deadtime()))
        {
            return Some(ExclusionCause::Silence);
        }
        // A peer that had already lost contact with this node may have renewed its lease with the
        // third voter since.
        let unaware = peer
            .vote(cx.settings)
            .is_some_and(|vote| !vote.misses(cx.node_index(&cx.settings.me)));
        (unaware && (peer.is_down() || peer.is_dead_by(TimeoutReason::Early)))
            .then_some(ExclusionCause::Sign)
    }

    /// Whether the third voter excludes the peer, in reply to a recent request sent after the peer
    /// was lost.
    pub(crate) fn is_excluded_by_vote(&self, cx: RuleContext<'_>, peer: &Peer) -> bool {
        let (Some(since), out) = (self.gone_since(cx, peer), Some(cx.node_index(&peer.name)))
        else {
            return false;
        };
        if self.abstains {
            return false;
        }

        let lately = since
            .max(cx.clock.now - cx.settings.timing.lease())
            .max(self.abstention_ended_at.unwrap_or_default());
        match cx.third_voter() {
            Some(ThirdVoter::Daemon(_)) => {
                self.witness.excluded == out && self.renewed_by_witness >= Some(lately)
            }
            Some(ThirdVoter::Store { .. }) => {
                self.store.excludes_peer && self.renewed_by_witness >= Some(lately)
            }
            Some(ThirdVoter::Node) => third_node(cx.peers, peer).is_some_and(|third| {
                third
                    .vote(cx.settings)
                    .is_some_and(|vote| vote.excluded == out)
                    && self.answered_by(cx, third) >= Some(lately)
            }),
            None => false,
        }
    }

    /// Checks that the quorum allows a failover from the peer. Returns the name of the consenting
    /// voter, if a vote was needed.
    pub(crate) fn vote_on(
        &self,
        cx: RuleContext<'_>,
        peer: &Peer,
    ) -> Result<Option<String>, StartBlocker> {
        let rule = self.rule(cx.settings);
        let silent = peer.name.clone();
        let Some(third) = cx.third_voter() else {
            return Ok(None);
        };
        if rule == QuorumRule::Pair || self.overridden {
            return Ok(None);
        }
        let node = third_node(cx.peers, peer);
        let voter = node.map_or_else(|| third.to_string(), |node| node.name.to_string());
        if let Some(by) = self.spared_by(cx, peer) {
            return Err(StartBlocker::LastNode {
                silent,
                by: by.clone(),
            });
        }
        if rule.allows_failover(self.is_excluded_by_vote(cx, peer)) {
            return Ok(Some(voter));
        }

        let is_unreachable =
            self.is_witness_lost(cx) || (*third == ThirdVoter::Node && node.is_none());
        let deadline = self.vote_deadline(cx, peer);
        if peer.is_alive() && (is_unreachable || deadline.is_some_and(|at| cx.clock.due(at))) {
            return Err(StartBlocker::OneWayLink { node: silent });
        }
        if rule != QuorumRule::Majority {
            return Err(StartBlocker::BetweenRules { silent });
        }
        if is_unreachable || !self.is_agreed_store() {
            return Err(StartBlocker::NoVote { silent, voter });
        }

        let will_agree = node.is_some_and(|third| misses_too(cx, third, peer));
        if !will_agree && deadline.is_some_and(|at| cx.clock.due(at)) {
            return Err(StartBlocker::SeenByVoter {
                silent,
                voter,
                may_write_alone: may_run_replicated_group(cx, peer),
            });
        }
        Err(StartBlocker::AwaitingVote)
    }

    /// Returns the time by which the third voter should have excluded a peer that it has lost too.
    fn vote_deadline(&self, cx: RuleContext<'_>, peer: &Peer) -> Option<Moment> {
        // The third voter may have received the peer's last heartbeat later than this node, so its
        // timeout may end later too.
        let dead_at = peer.contact.silence.reaches(cx.deadtime());
        let gone_at = dead_at.max(self.gone_since(cx, peer).unwrap_or_default());
        let mut requested_at = self.isolated_since(cx, peer).unwrap_or(gone_at);

        // A refused vote means nothing until the witness has been reachable for a deadtime.
        if cx.third_voter() != Some(&ThirdVoter::Node) {
            requested_at = requested_at.max(self.witness.steady_since? + cx.deadtime());
        }

        Some(requested_at + cx.max_heartbeat_gap() + cx.settings.timing.witness_timeout())
    }

    /// Whether a failover needs a vote that is unavailable until a node or the witness returns, or
    /// an operator overrides the quorum.
    pub(crate) fn lacks_vote_against(&self, cx: RuleContext<'_>, peer: &Peer) -> bool {
        matches!(
            self.vote_on(cx, peer),
            Err(StartBlocker::NoVote { .. }
                | StartBlocker::LastNode { .. }
                | StartBlocker::BetweenRules { .. })
        )
    }

    /// Does a failover need a witness that has not answered since this node started?
    pub(crate) fn awaits_witness(&self, settings: &ClusterSettings) -> bool {
        settings.is_pair() && self.lease(settings).is_needed() && self.witness.answered.is_none()
    }

    /// The reason why the quorum refuses a failover, unless it is transient.
    pub(crate) fn vote_refused(&self, cx: RuleContext<'_>) -> Option<StartBlocker> {
        let gone = cx
            .peers
            .values()
            .filter(|peer| self.gone_since(cx, peer).is_some());
        gone.filter_map(|peer| self.vote_on(cx, peer).err())
            .find(|blocker| !blocker.is_transient() && self.override_requested.is_none())
    }

    /// Whether this node has lost a peer that the third node still reaches. It would get no vote,
    /// so it leaves unassigned groups to the third node.
    pub(crate) fn is_partly_partitioned(&self, cx: RuleContext<'_>) -> bool {
        let is_proven = |third: &&Peer| third.vote(cx.settings).is_some();
        let heard = |peer: &Peer| {
            third_node(cx.peers, peer)
                .filter(is_proven)
                .is_some_and(|third| !misses_too(cx, third, peer))
        };
        self.rule(cx.settings) == QuorumRule::Majority
            && cx
                .peers
                .values()
                .any(|peer| self.gone_since(cx, peer).is_some() && heard(peer))
    }
}

/// Returns the node from which this node has taken or won the group, for as long as it may run the
/// group too. Once it reports a stop, even a failed one, it needs its vote for its other groups.
fn displaced_node<'a>(cx: RuleContext<'_>, group: &'a ManagedGroup) -> Option<&'a NodeName> {
    let hold = group.hold()?;
    let node = match &hold.taken_from {
        Some((node, _)) => node,
        None => hold.conflicting_peer.as_ref()?,
    };

    let peer = cx.peers.get(node);
    let claim = peer.and_then(|peer| peer.claim(group.settings.id));
    // Unlike a claim, a failed stop is remembered when the peer falls silent.
    let has_failed_stop =
        peer.is_some_and(|peer| !peer.is_alive() && peer.is_blocked(group.settings.id));
    let has_given_up = claim.is_some_and(|claim| !claim.state.runs());
    if (has_given_up || has_failed_stop) && cx.settings.rules.include(Rules::LateEvidence) {
        return None;
    }
    Some(node)
}

/// Returns whether the peer ran a replicated group at the last contact, or this daemon has had none.
fn may_run_replicated_group(cx: RuleContext<'_>, peer: &Peer) -> bool {
    let mut replicated = cx.groups.iter().filter(|group| group.replica.is_some());
    replicated.any(|group| {
        let claim = peer.last_claim(group.settings.id);
        claim.is_none_or(|claim| claim.state.is_held())
    })
}

fn third_node<'a>(peers: &'a Peers, beside: &'a Peer) -> Option<&'a Peer> {
    peers
        .values()
        .find(|third| third.name != beside.name && third.is_alive())
}

pub(crate) fn misses_too(cx: RuleContext<'_>, third: &Peer, silent: &Peer) -> bool {
    third
        .vote(cx.settings)
        .is_some_and(|vote| vote.misses(cx.node_index(&silent.name)))
}
