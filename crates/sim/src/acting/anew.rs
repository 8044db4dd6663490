//! A machine that begins a former life anew, and somebody who has recorded the answers to that life and plays them to it.
//! Not here: other recordings and forged words (attack.rs).

use crate::clock::{MS, SECOND};
use crate::network::Recorded;
use crate::world::{Happening, World};
use std::collections::VecDeque;
use systole_core::{Body, Message};

/// The attacker records the answers to this first stretch of each life.
const KEPT_NS: u64 = 4 * SECOND;
/// An answer that is further ahead fits to nothing that the node will say soon, so there is no use in waiting.
const FAR: u64 = 1000;

/// What others said to one node, by the number of it that they had heard.
#[derive(Debug, Clone, Default)]
pub(crate) struct Answers {
    recorded: VecDeque<(u64, Recorded)>,
    /// What is played to it now.
    played: VecDeque<(u64, Recorded)>,
    /// When it last lost power to begin its life anew.
    pub(crate) lost_at: Option<u64>,
}

impl Answers {
    /// A life begins: there are no answers to it yet.
    pub(crate) fn begin(&mut self) {
        self.recorded.clear();
    }
}

impl World {
    /// Keeps a frame for each node that began its life a moment ago and is heard by the sender.
    pub(crate) fn keep_answer(&mut self, said: &Message, recorded: &Recorded) {
        let Body::Status { beat: Some(beat), .. } = &said.body else { return };
        for (answers, node) in self.answers.iter_mut().zip(&self.nodes) {
            if node.core.is_some() && self.now - node.booted_at < KEPT_NS {
                let named = beat.hears.iter().find(|hears| hears.node == node.name);
                answers.recorded.extend(named.map(|hears| (hears.sequence.0, recorded.clone())));
            }
        }
    }

    /// A machine begins its present life once more: its disk and its clock are where they were before it.
    pub(crate) fn begin_anew(&mut self, index: usize, back_after: u64) {
        let Some(generation) = self.nodes[index].generation_in_force() else { return };
        self.answers[index].played = std::mem::take(&mut self.answers[index].recorded);
        self.power_cut(index, Some(back_after));
        self.tell(|w| format!("{}: its disk and its clock go back, and it is played recordings", w.nodes[index].name));
        self.oracle.forgets(index, self.now);
        self.oracle.forged_at[index] = Some(self.now + back_after);
        self.answers[index].lost_at = Some(self.now);
        let wall = self.wall_s(index);
        let node = &mut self.nodes[index];
        node.disk.generation = generation.saturating_sub(1);
        node.disk.peers.clear();
        node.disk.pause = None;
        let ahead = (wall + back_after / SECOND + 1).saturating_sub(generation);
        node.wall_error_s = node.wall_error_s.saturating_sub_unsigned(ahead);
    }

    /// It has said something: what answers to that number is played to it.
    pub(crate) fn play_answers(&mut self, index: usize, said: &Message) {
        let newest = said.sequence.map_or(0, |number| number.0);
        let fits = |(named, _): &(u64, Recorded)| *named <= newest || *named > newest + FAR;
        while self.answers[index].played.front().is_some_and(fits) {
            let Some((_, Recorded { from, link, parcel, .. })) = self.answers[index].played.pop_front() else { return };
            self.push(self.now + MS, Happening::Arrive { from, to: index, link, parcel });
        }
    }
}

#[cfg(test)]
mod tests;
