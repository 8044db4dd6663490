//! Keeps the quorum on if only a standby has lost the witness, together with its service network.
//!
//! Such a standby could serve no client, so nothing is gained by letting it fail over without a vote.
//! And its ARP probes would not prevent a split brain if the remaining link failed too.

use super::QuorumState;
use crate::cluster::RuleContext;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::settings::rules::Rules;

impl QuorumState {
    pub(super) fn track_cut_off_standby(&mut self, cx: RuleContext<'_>, witness_answers: bool) {
        if !witness_answers && self.is_standby_cut_off(cx, cx.keepalive() / 2) {
            self.witness.cut_off_at = Some(cx.clock.now);
        }
    }

    /// Whether the standby is cut off, or has sent no heartbeat since. When its network returns, it may
    /// hear the peer before the witness.
    pub(super) fn was_standby_cut_off(&self, cx: RuleContext<'_>) -> bool {
        self.is_standby_cut_off(cx, cx.keepalive() / 2)
            || self
                .witness
                .cut_off_at
                .is_some_and(|at| !cx.clock.due(at + cx.max_heartbeat_gap()))
    }

    /// Whether the node that lacks the witness runs no group, and each group's network has lost the
    /// heartbeats for longer than `gap`.
    pub(super) fn is_standby_cut_off(&self, cx: RuleContext<'_>, gap: Duration) -> bool {
        if !cx.settings.rules.include(Rules::LateEvidence) || cx.groups.is_empty() {
            return false;
        }
        let Some(peer) = cx.partner() else {
            return false;
        };

        let only_peer_lacks_it = self.unseen_by_witness(cx).is_some()
            && !self.witness_deadline(cx).is_some_and(|at| cx.clock.due(at));
        cx.groups.iter().all(|group| {
            let is_active = if only_peer_lacks_it {
                peer.holds(group.settings.id)
            } else {
                group.has_addresses()
            };
            let mut interfaces = group.settings.interfaces.iter();
            !is_active && interfaces.any(|interface| is_link_behind(cx, peer, interface, gap))
        })
    }
}

/// Whether the interface is a link whose last heartbeat is more than `gap` older than the peer's newest.
fn is_link_behind(cx: RuleContext<'_>, peer: &Peer, interface: &str, gap: Duration) -> bool {
    let link = cx.settings.links.iter().find(|link| *link.0 == *interface);
    let (Some(link), Some(heard_at)) = (link, peer.contact.last) else {
        return false;
    };
    let last = peer.links.states.get(link).and_then(|state| state.last);
    last.is_none_or(|at| heard_at.since(at) > gap)
}
