//! What a person has moved stays where he was told that it is until its home was gone (S10), whatever is remembered of crashes.
//! Not here: when a group may go home at all (words.rs).

use super::answers::meant;
use crate::world::World;
use std::collections::BTreeSet;
use systole_core::output::GroupChange;
use systole_core::{Answer, Ask, AskId, Event};

/// Where a person has put a group, and when he was told so.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Placed {
    node: usize,
    at: u64,
}

impl World {
    /// An operator asks a node to move groups.
    pub(super) fn note_move(&mut self, index: usize, id: AskId, ask: &Ask) {
        let node = &self.nodes[index];
        let is_meant = |group: usize| match (ask, &node.settings.groups[group]) {
            (Ask::Standby { which }, g) => node.resources[group].holds && meant(*which, g.home() == Some(&node.name)),
            (Ask::TakeoverNow | Ask::AcceptLoss, _) => true,
            (Ask::Takeover { which }, g) => meant(*which, g.home() == Some(&node.name)),
            (Ask::Move { group: key, node: to }, g) => {
                g.key == *key && (*to == node.name || node.resources[group].holds)
            }
            _ => false,
        };
        let groups: BTreeSet<usize> = (0..node.resources.len()).filter(|group| is_meant(*group)).collect();
        self.oracle.watches[index].moves.insert(id.0, groups);
    }

    /// A node takes a group: was it given to that node?
    pub(super) fn note_gift(&mut self, event: &Event) {
        let Event::Group { group, change: GroupChange::Acquiring, why, .. } = event else { return };
        let Some(group) = self.plan.groups().iter().position(|g| g.id == *group) else { return };
        // Among more nodes a home may be there all the time and miss one of them. It is owed what is taken meanwhile.
        if self.nodes.len() > 2 {
            self.oracle.placed.remove(&group);
        }
        if why.starts_with("released by") {
            self.oracle.given.insert(group, why.ends_with("a planned move"));
        } else {
            self.oracle.given.remove(&group);
        }
    }

    /// He is told that it is done.
    pub(super) fn note_moved(&mut self, index: usize, id: AskId, answer: &Answer) {
        let groups = self.oracle.watches[index].moves.remove(&id.0).filter(|_| matches!(answer, Answer::Done { .. }));
        for group in groups.into_iter().flatten() {
            let mut holders = (0..self.nodes.len()).filter(|node| self.nodes[*node].resources[group].holds);
            // One that took it for another reason, as it had got lost on the way, knows of no person.
            let pair = self.nodes.len() == 2;
            let sent = |node: usize| {
                pair && node == index || self.oracle.given.get(&group).is_some_and(|planned| pair || *planned)
            };
            if let (Some(node), None) = (holders.next().filter(|node| sent(*node)), holders.next()) {
                // Among more nodes the answer may wait long for other groups.
                let at = if pair { self.now } else { self.nodes[node].resources[group].held_since };
                self.oracle.placed.insert(group, Placed { node, at });
            }
        }
    }

    /// Has a person put it on that node, and was its home there ever since?
    pub(super) fn is_placed_by_hand(&self, index: usize, group: usize, home: usize) -> bool {
        let Some(Placed { node, at }) = self.oracle.placed.get(&group).copied() else { return false };
        let was_there = |node: usize| self.nodes[node].booted_at < at;
        // For this node, a peer that it declared dead is gone until it is heard again.
        let died = self.oracle.watches[index].deaths.contains_key(&home);
        node == index && was_there(index) && was_there(home) && !died
    }
}
