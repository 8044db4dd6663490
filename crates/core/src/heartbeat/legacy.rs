//! `auto_failback legacy` with a legacy peer: each group is requested individually by its key.

use crate::beat::ClaimState;
use crate::cluster::Cluster;
use crate::heartbeat::{Old, PATIENCE, Single};
use crate::message::{Body, NodeState};
use crate::names::{GroupId, NodeName};

impl Old {
    /// Whether the protocol has assigned the group to this node.
    pub(crate) fn grants(&self, id: GroupId) -> bool {
        self.single.get(&id) == Some(&Single::Granted)
    }
}

impl Cluster {
    /// Requests our home groups, and answers each of the peer's requests once that group is released.
    pub(crate) fn settle_singles(&mut self, old: &mut Old, peer: NodeState) {
        let now = self.clock.now;
        // After a partition, Heartbeat restarts and requests its home groups. If it never declared us dead, it still
        // runs them and sends no request, so release them here.
        let stayed = old.had_not_missed_us(&self.clock);
        for index in 0..self.groups.len() {
            let (id, here) = (self.groups[index].settings.id, self.groups[index].here());
            let key = self.groups[index].settings.key.clone();
            let free = matches!(here, ClaimState::Idle | ClaimState::Want);
            match old.single.get(&id).copied() {
                Some(Single::Granted) if stayed && here.runs() && !self.is_ours(index) => {
                    old.single.insert(id, Single::Wanted { we_own: true });
                }
                None if here.runs() => {
                    old.single.insert(id, Single::Granted);
                }
                None if self.is_ours(index) && peer == NodeState::Active && self.life.state == NodeState::Active => {
                    old.single.insert(id, Single::Asked { at: now });
                    self.say_old(Body::IpRequest { key });
                }
                Some(Single::Asked { at }) if self.clock.due(at + PATIENCE) => {
                    old.single.insert(id, Single::Asked { at: now });
                    self.say_old(Body::IpRequest { key });
                }
                Some(Single::Wanted { we_own }) if free => {
                    old.single.remove(&id);
                    if let Some(peer) = self.old_peer().cloned() {
                        self.say_to(&peer, Body::IpRequestReply { key, we_own, ok: true });
                    }
                }
                _ => {}
            }
        }
    }

    pub(crate) fn heard_single(&mut self, old: &mut Old, from: &NodeName, body: Body) {
        let known = |c: &Cluster, key: &str| c.groups.iter().position(|g| g.settings.key == key);
        match body {
            Body::IpRequest { key } => {
                // Only the home node of a group may request it.
                let Some(index) = known(self, &key) else { return };
                if self.groups[index].settings.home() == Some(from) {
                    let we_own = self.groups[index].here().is_held();
                    old.single.insert(self.groups[index].settings.id, Single::Wanted { we_own });
                }
            }
            Body::IpRequestReply { key, ok: true, .. } => {
                let Some(index) = known(self, &key) else { return };
                let id = self.groups[index].settings.id;
                if matches!(old.single.get(&id), Some(Single::Asked { .. })) {
                    old.single.insert(id, Single::Granted);
                }
            }
            _ => {}
        }
    }
}
