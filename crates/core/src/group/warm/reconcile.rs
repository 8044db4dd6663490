//! Decides when a standby starts and stops a group's warm services, which run on all nodes to speed
//! up a failover.

use crate::cluster::{Cluster, RuleContext};
use crate::group::ManagedGroup;
use systole_types::api::job::{JobKind, WarmState};
use systole_types::message::beat::{ClaimState, Fitness};
use systole_types::names::NodeName;
use systole_types::settings::rules::Rules;
use systole_types::status::WarmStatus;

impl Cluster {
    /// Starts or stops the always-on (warm) services on a standby. On the active node, the group's
    /// start includes them.
    pub(crate) fn reconcile_warm(&mut self, index: usize) {
        let group = &self.groups[index];
        // A group that failed to stop must not keep a shutdown from stopping its warm (always-on)
        // services.
        let aside = group.is_free()
            || self.incarnation.is_leaving() && group.claim_state() == ClaimState::Blocked;
        if !group.settings.warm
            || !aside
            || !self.incarnation.hands.up
            || self.maintenance.covers(group.settings.id)
        {
            return;
        }
        let listed = group.settings.rank(&self.settings.me).is_some()
            && !self.overrides.is_stopped(group.settings.id);
        let wanted = listed && !self.incarnation.is_leaving() && group.failures.failed.is_none();
        let busy = group.job.map(|(_, kind)| kind);
        // The stop of lingering services supersedes a job for the warm ones, whose result is then ignored.
        let was_interrupted = busy.is_none()
            && matches!(group.warm.state, WarmState::Warming | WarmState::Cooling)
            && self.settings.rules.include(Rules::LateEvidence);
        let state = if was_interrupted {
            WarmState::Unknown
        } else {
            group.warm.state
        };

        let step = match (state, busy) {
            _ if self.is_started_whole(index) => return,
            (WarmState::Unknown | WarmState::Cold | WarmState::Stuck, None) if wanted => {
                self.groups[index].warm_up()
            }
            (WarmState::Unknown | WarmState::Warm, None) if !wanted => {
                self.groups[index].cool_down()
            }
            // Stop the warm (always-on) services without waiting for their start to finish.
            (WarmState::Warming, Some(JobKind::Warm)) if !wanted => self.groups[index].cool_down(),
            _ => return,
        };
        self.apply_step(index, step);
    }

    /// Returns whether to start the whole group, address first, without waiting for its always-on
    /// (warm) services.
    ///
    /// Warm services that bind to the service address cannot start without it. After such a
    /// failure, this avoids a deadlock if no peer runs the group, or if an operator orders it here.
    pub(crate) fn is_started_whole(&self, index: usize) -> bool {
        let group = &self.groups[index];
        // Maintenance starts no warm services by themselves.
        if self.resumes_after_boot(group) && !self.is_served_elsewhere(index) {
            return true;
        }

        let failed_alone = group.warm.start_error.is_some() && group.warm.state == WarmState::Cold;
        failed_alone
            && !self.incarnation.is_leaving()
            && (group.is_ordered_here() || !self.is_served_elsewhere(index))
    }
}

impl ManagedGroup {
    /// Returns whether the group's warm and lingering services are stopped, or have failed to stop.
    pub(crate) fn is_cold(&self) -> bool {
        !self.lingers
            && (!self.settings.warm
                || matches!(self.warm.state, WarmState::Cold | WarmState::Stuck))
    }
}

/// Returns the state of the group's always-on (warm) services on each node, for `status`.
pub(crate) fn warm_status(cx: RuleContext<'_>, index: usize) -> Option<WarmStatus> {
    let group = cx.groups.get(index).filter(|g| g.settings.warm)?;
    let id = group.settings.id;
    let ready = |name: &NodeName| {
        let peer = cx.peers.get(name).filter(|p| p.is_alive())?;
        let claim = peer.claim(id)?;
        Some((
            name.clone(),
            claim.state.runs() || claim.fitness == Fitness::Fit,
        ))
    };
    let others = group.settings.nodes.iter().filter_map(ready).collect();
    Some(WarmStatus {
        here: group.warm.state,
        others,
    })
}
