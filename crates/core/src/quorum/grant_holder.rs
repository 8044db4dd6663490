//! Lets the holder of a write grant keep its group without a lease (decision 51).
//!
//! The lease guards against a failover, and the peer cannot start the group without the grant. See
//! replica/model.rs for the proof.

use super::QuorumState;
use super::lease::is_exempt_from_lease;
use crate::cluster::{OutputQueue, RuleContext};
use crate::group::ManagedGroup;
use systole_types::api::output::Event;
use systole_types::settings::rules::Rules;

impl QuorumState {
    /// Whether the write grant replaces the group's lease. It does not once the witness is known to
    /// vote for the peer, where an operator may have run `takeover --accept-loss`.
    pub(super) fn is_kept_by_grant(&self, cx: RuleContext<'_>, group: &ManagedGroup) -> bool {
        cx.settings.rules.include(Rules::NoHarm)
            && group.is_reserved_by_grant(cx)
            && !self.is_excluded(cx)
    }

    /// Whether the addresses may be renewed beyond the lease. They share one lifetime, so all
    /// groups that need the lease must have been released.
    pub(crate) fn outlasts_lease(&self, cx: RuleContext<'_>) -> bool {
        let held = || cx.groups.iter().filter(|group| group.has_addresses());

        held().any(|group| self.is_kept_by_grant(cx, group))
            && held()
                .all(|group| self.is_kept_by_grant(cx, group) || is_exempt_from_lease(cx, group))
    }

    /// Records and reports the groups that run only because of their write grant.
    pub(crate) fn track_kept_groups(&mut self, cx: RuleContext<'_>, outbox: &mut OutputQueue) {
        let before = std::mem::take(&mut self.kept_by_grant);

        for group in cx.groups.iter().filter(|group| group.hold().is_some()) {
            let is_kept = self.is_kept_by_grant(cx, group) && !self.has_lease(cx);
            if is_kept {
                self.kept_by_grant.push(group.settings.id);
            }
            if is_kept != before.contains(&group.settings.id) && (is_kept || self.has_lease(cx)) {
                outbox.emit(Event::KeptWithoutQuorum {
                    key: group.settings.key.clone(),
                    over: !is_kept,
                });
            }
        }
    }
}
