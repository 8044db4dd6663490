//! Takes over a changed configuration while the node runs (decision 55).
//!
//! A group keeps its state, and is inspected if its definition has changed. That inspection leads to
//! the job which applies the change. The supervisor stops a removed group by itself.

mod state;

pub(crate) use state::ReloadState;

use crate::cluster::Cluster;
use crate::group::ManagedGroup;
use crate::peer::PeerProtocol;
use std::collections::BTreeMap;
use systole_types::api::command::SuggestedCommand::ShowStatus;
use systole_types::api::output::Output;
use systole_types::api::reload::{Reconfiguration, ReloadRefusal};
use systole_types::message::beat::Claim;
use systole_types::names::GroupId;
use systole_types::settings::GroupSettings;
use systole_types::settings::rules::Rules;

impl Cluster {
    /// Takes over the change, or refuses it as a whole.
    pub(crate) fn reconfigure(&mut self, change: Reconfiguration) {
        let result = self.check_reconfiguration(&change);
        let is_accepted = result.is_ok();
        self.outbox.push(Output::Reconfigured { result });
        if !is_accepted {
            return;
        }

        self.renumber_requests(&change.groups);
        self.replace_groups(&change);
        self.settings.groups = change.groups;
        self.settings.failback = change.failback;
        self.settings.digest = change.digest;
        self.settings.former = change.former;

        self.reloads.count = self.reloads.count.wrapping_add(1);
        self.overrides.forget_unconfigured(&self.settings);
        self.outbox.guard.reconfigure(&self.settings);
        self.sender.send_now();
    }

    /// Claims a removed group that a new hands process has yet to stop.
    pub(crate) fn on_group_removing(&mut self, group: GroupId) {
        if self.index_of(group).is_none() {
            self.reloads.claim(group);
        }
    }

    /// Returns the claims that keep a peer with the previous configuration from starting a removed group.
    pub(crate) fn claims_of_removed_groups(&self) -> Vec<Claim> {
        let mut reloads = self.reloads.clone();
        // Only the hands process knows which groups an earlier daemon has left running.
        if !self.incarnation.hands.up && self.settings.rules.include(Rules::LateEvidence) {
            let beats = self.peers.values().flat_map(|peer| &peer.incarnation.beat);
            for claim in beats.flat_map(|beat| &beat.claims) {
                if !claim.state.is_held() && self.index_of(claim.group).is_none() {
                    reloads.claim(claim.group);
                }
            }
        }
        reloads.claims(self.groups.len()).collect()
    }

    /// Ends the claim of a removed group.
    pub(crate) fn on_group_removed(&mut self, group: GroupId) {
        let stopping = &mut self.reloads.stopping;
        if let Some(position) = stopping.iter().position(|(id, _)| *id == group) {
            stopping.remove(position);
            self.sender.send_now();
        }
    }

    fn check_reconfiguration(&self, change: &Reconfiguration) -> Result<(), ReloadRefusal> {
        let busy = |why: String| Err(ReloadRefusal::Busy { why });
        if self.incarnation.is_leaving() {
            return busy("this node is shutting down".into());
        }
        if self.requests.restart.is_some() {
            return busy("a restart of this node is already in progress".into());
        }
        if !self.incarnation.hands.up {
            return busy(
                "the daemon is not ready to manage resources; try again in a moment".into(),
            );
        }

        let next = by_id(&change.groups);
        if self.needs_restart_for(change, &next) {
            return Err(ReloadRefusal::NeedsRestart);
        }

        for (index, group) in self.groups.iter().enumerate() {
            let label = group.settings.label();
            let is_removed = !next.contains_key(&group.settings.id);
            if is_removed && self.requests.concern(index) {
                return busy(format!(
                    "a command for {label} is in progress; see `{ShowStatus}`, then try again"
                ));
            }

            let is_affected = is_removed || change.edited.contains(&group.settings.id);
            // A group that was found running claims to be stopping, but has no job during maintenance.
            let is_parked =
                group.leftover().is_some() && self.maintenance.covers(group.settings.id);
            if is_affected && group.is_in_transition() && !is_parked {
                return busy(format!(
                    "{label} is being started, stopped or checked; see `{ShowStatus}`, then try again"
                ));
            }
        }
        Ok(())
    }

    /// Write grants are loaded when the daemon starts, and the protocol of a legacy peer assumes that
    /// the groups never change.
    fn needs_restart_for(
        &self,
        change: &Reconfiguration,
        next: &BTreeMap<GroupId, &GroupSettings>,
    ) -> bool {
        let current = by_id(&self.settings.groups);
        let replicas = |groups: &BTreeMap<GroupId, &GroupSettings>| -> Vec<_> {
            let all = groups.values();
            all.filter_map(|group| Some((group.id, group.replica?)))
                .collect()
        };
        if replicas(&current) != replicas(next) {
            return true;
        }

        let mut peers = self.peers.values();
        let has_legacy_peer =
            peers.any(|peer| peer.incarnation.protocol == PeerProtocol::Heartbeat);
        let changes_placement = !change.edited.is_empty()
            || !current.keys().eq(next.keys())
            || change.failback != self.settings.failback;
        has_legacy_peer && changes_placement
    }

    /// Lets the commands in progress follow their groups to the new indexes.
    fn renumber_requests(&mut self, next: &[GroupSettings]) {
        let groups = &self.settings.groups;
        self.requests.renumber(|index| {
            // A reload that removes a group of a command is refused.
            let position = next.iter().position(|group| group.id == groups[index].id);
            position.unwrap_or_default()
        });
    }

    fn replace_groups(&mut self, change: &Reconfiguration) {
        let now = self.clock.now;
        let mut before = BTreeMap::new();
        for group in self.groups.drain(..) {
            before.insert(group.settings.id, group);
        }

        for settings in &change.groups {
            let id = settings.id;
            let group = match before.remove(&id) {
                Some(mut group) => {
                    group.continue_with(settings.clone(), change.edited.contains(&id));
                    group
                }
                None => {
                    self.reloads.stopping.retain(|(removed, _)| *removed != id);
                    let mut group = ManagedGroup::added(settings.clone(), now);
                    group.others.addresses_kept_until = self.maintenance.addresses_kept_until(id);
                    group
                }
            };
            self.groups.push(group);
        }

        for (id, removed) in before {
            if !removed.is_free() {
                self.reloads.stopping.push((id, removed.epochs.known));
            }
        }
    }
}

fn by_id(groups: &[GroupSettings]) -> BTreeMap<GroupId, &GroupSettings> {
    groups.iter().map(|group| (group.id, group)).collect()
}
