//! Checks L5: a node that took a group from a silent peer announces its addresses again when that peer returns and has
//! released them. The peer may only have stalled, so neighbours may have cached its MAC address.

use crate::clock::SECOND;
use crate::oracle::Invariant;
use crate::world::SimWorld;
use systole_types::api::output::GroupChange;
use systole_types::{Beat, ClaimState, Event, Generation, GroupCause, StartCause};

/// The deadline for the announcement, counted from the peer's return.
const ANNOUNCED_NS: u64 = SECOND;

/// A silent node from which a group was taken.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SilentHolder {
    node: usize,
    life: Generation,
    /// The running time of the new active node at the takeover.
    taken_own: u64,
    /// The running time of the new active node when it learned that the peer is back without the group.
    awake: Option<u64>,
}

impl SimWorld {
    /// Records a takeover from a silent peer, and forgets it when the group's state changes again.
    pub(crate) fn note_takeover(&mut self, index: usize, event: &Event) {
        let Event::Group { group, change, cause, .. } = event else { return };
        let Some(group) = self.plan.groups().iter().position(|g| g.id == *group) else { return };
        if matches!(change, GroupChange::Acquired | GroupChange::Refused) {
            return;
        }
        let taken_own = self.nodes[index].own_time(self.now);
        let other = 1 - index.min(1);
        let watch = &mut self.oracle.watches[index];
        watch.sleepers.remove(&group);
        if *cause == Some(GroupCause::Start(StartCause::PeerSilent))
            && self.nodes.len() == 2
            && !self.nodes[other].legacy
        {
            let life = watch.named.get(&other).map(|(life, _)| *life);
            if let Some(life) = life {
                watch.sleepers.insert(group, SilentHolder { node: other, life, taken_own, awake: None });
            }
        }
    }

    /// Checks for an overdue announcement whenever a node sends a heartbeat.
    pub(crate) fn check_announcements(&mut self, index: usize, beat: &Beat) {
        for (group, sleeper) in self.oracle.watches[index].sleepers.clone() {
            let hears = beat.acks.iter().find(|hears| hears.node == self.nodes[sleeper.node].name);
            let heard = self.oracle.last_heard_own(index, sleeper.node).is_some_and(|own| own > sleeper.taken_own);
            let (Some(hears), true) = (hears, heard) else { continue };
            let id = self.plan.groups()[group].id;
            let holds = self.oracle.words[index].peer_claim(sleeper.node, id).is_none_or(|claim| claim.state.is_held());
            let keeps = beat
                .claims
                .iter()
                .any(|claim| claim.group == id && matches!(claim.state, ClaimState::Starting | ClaimState::Running));
            let doubtful = self.oracle.doubtful(sleeper.node) || self.oracle.forged_at[index].is_some();
            let newest = self.oracle.heard[index][sleeper.node].as_ref().map(|heard| heard.number.0);
            let lives = [Some(hears.generation), newest];
            let watch = &mut self.oracle.watches[index];
            if lives != [Some(sleeper.life); 2] || !keeps || doubtful {
                // A new incarnation, trusted or not, never held the group, and a new start announces anyway.
                watch.sleepers.remove(&group);
                continue;
            }
            // Announcing needs the hands process.
            let able = !holds && self.nodes[index].hands_up;
            let own = self.nodes[index].own_time(self.now);
            let awake = able.then(|| sleeper.awake.unwrap_or(own));
            watch.sleepers.insert(group, SilentHolder { awake, ..sleeper });
            // The peer's shutdown message may overtake its last heartbeat, in which case it is first declared dead.
            let gone = !self.nodes[sleeper.node].runs();
            let dead = if gone { crate::run::nanos(self.plan.timing().deadtime()) } else { 0 };
            if awake.is_some_and(|since| own - since > ANNOUNCED_NS + dead) {
                let name = &self.nodes[index].name;
                let other = &self.nodes[sleeper.node].name;
                let what = format!("{name} does not announce group {group} after the stalled node {other} released it");
                self.oracle.violate(Invariant::L5, self.now, what);
            }
        }
    }
}
