//! `auto_failback legacy` with a legacy peer: each group is requested individually by its key.

use crate::cluster::Cluster;
use crate::legacy::{LEGACY_TIMEOUT, LegacyGroupState, LegacyState};
use systole_types::message::beat::ClaimState;
use systole_types::message::{MessageBody, NodeState};
use systole_types::names::{GroupId, NodeName};

impl LegacyState {
    /// Whether the protocol has assigned the group to this node.
    pub(crate) fn grants(&self, id: GroupId) -> bool {
        self.single.get(&id) == Some(&LegacyGroupState::Granted)
    }
}

impl Cluster {
    /// Requests our home groups, and answers each of the peer's requests once that group is released.
    pub(crate) fn reconcile_legacy_groups(&mut self, old: &mut LegacyState, peer: NodeState) {
        let now = self.clock.now;
        // After a partition, Heartbeat restarts and requests its home groups. If it never declared us dead, it still
        // runs them and sends no request, so release them here.
        let stayed = old.had_not_missed_us(&self.clock);
        for index in 0..self.groups.len() {
            let id = self.groups[index].settings.id;
            let here = self.groups[index].claim_state();
            let key = self.groups[index].settings.key.clone();
            let free = matches!(here, ClaimState::Idle | ClaimState::Want);
            match old.single.get(&id).copied() {
                Some(LegacyGroupState::Granted) if stayed && here.runs() && !self.is_ours(index) => {
                    old.single.insert(id, LegacyGroupState::Wanted { we_own: true });
                }
                None if here.runs() => {
                    old.single.insert(id, LegacyGroupState::Granted);
                }
                None if self.is_ours(index)
                    && peer == NodeState::Active
                    && self.incarnation.state == NodeState::Active =>
                {
                    old.single.insert(id, LegacyGroupState::Asked { at: now });
                    self.send_legacy(MessageBody::IpRequest { key });
                }
                Some(LegacyGroupState::Asked { at }) if self.clock.due(at + LEGACY_TIMEOUT) => {
                    old.single.insert(id, LegacyGroupState::Asked { at: now });
                    self.send_legacy(MessageBody::IpRequest { key });
                }
                Some(LegacyGroupState::Wanted { we_own }) if free => {
                    old.single.remove(&id);
                    if let Some(peer) = self.legacy_peer().cloned() {
                        self.send_to(&peer, MessageBody::IpRequestReply { key, we_own, ok: true });
                    }
                }
                _ => {}
            }
        }
    }

    pub(crate) fn on_legacy_group_message(&mut self, old: &mut LegacyState, from: &NodeName, body: MessageBody) {
        let known = |c: &Cluster, key: &str| c.groups.iter().position(|g| g.settings.key == key);
        match body {
            MessageBody::IpRequest { key } => {
                // Only the home node of a group may request it.
                let Some(index) = known(self, &key) else { return };
                if self.groups[index].settings.home() == Some(from) {
                    let we_own = self.groups[index].claim_state().is_held();
                    old.single.insert(self.groups[index].settings.id, LegacyGroupState::Wanted { we_own });
                }
            }
            MessageBody::IpRequestReply { key, ok: true, .. } => {
                let Some(index) = known(self, &key) else { return };
                let id = self.groups[index].settings.id;
                if matches!(old.single.get(&id), Some(LegacyGroupState::Asked { .. })) {
                    old.single.insert(id, LegacyGroupState::Granted);
                }
            }
            _ => {}
        }
    }
}
