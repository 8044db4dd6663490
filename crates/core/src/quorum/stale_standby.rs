//! Lets a standby with stale data give up its vote while it cannot reach its peer (decision 51).
//!
//! Only the peer can start the group, and after a restart it needs the witness's vote against this
//! node. The witness would refuse that for as long as this node answers. So this node announces that
//! it is isolated, which also lifts its own exclusion of the peer. See isolation.rs and ballot.rs.

use super::QuorumState;
use crate::cluster::RuleContext;
use crate::group::ManagedGroup;
use crate::group::safety::StartBlocker;
use systole_types::message::beat::ClaimState;
use systole_types::settings::rules::Rules;
use systole_types::vote::QuorumRule;

impl QuorumState {
    /// Returns whether this node abstains, and if so discards its vote against the peer.
    pub(super) fn reconcile_abstention(&mut self, cx: RuleContext<'_>) -> bool {
        let abstains = self.should_abstain(cx);

        if std::mem::replace(&mut self.abstains, abstains) && !abstains {
            self.abstention_ended_at = Some(cx.clock.now);
        }
        if abstains {
            // This ends the renewals of the lease, so the peer finds the store quiet.
            self.store.excludes_peer = false;
        }
        abstains
    }

    /// Explains the wait of a standby that abstains, if the witness sees its peer. That peer may be
    /// serving, so the standby must not advise accepting a loss.
    pub(crate) fn seen_grant_holder(&self, cx: RuleContext<'_>) -> Option<StartBlocker> {
        let peer = cx.partner().filter(|_| self.abstains)?;
        Some(StartBlocker::SeenByVoter {
            silent: peer.name.clone(),
            voter: self.who_still_sees(cx, peer)?,
            may_write_alone: true,
        })
    }

    fn should_abstain(&self, cx: RuleContext<'_>) -> bool {
        if !cx.settings.rules.include(Rules::LateEvidence)
            || self.rule(cx.settings) != QuorumRule::Majority
            || self.overridden
        {
            return false;
        }

        let is_idle = |group: &ManagedGroup| {
            group.claim_state() == ClaimState::Idle && group.leftover().is_none()
        };
        let is_stale = |group: &ManagedGroup| group.peer_has_grant(cx) && group.has_stale_data(cx);
        cx.partner().is_some_and(|peer| peer.is_gone())
            && cx.groups.iter().all(is_idle)
            && cx.groups.iter().any(is_stale)
    }
}
