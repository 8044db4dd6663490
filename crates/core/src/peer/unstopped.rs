//! What a peer could not stop, by words of it that do not count for anything else: nobody takes that over.
//! Not here: its present word, which replaces all of this once it has shown that it hears us (peer.rs).

use crate::beat::{Beat, ClaimState};
use crate::message::{Body, Message};
use crate::names::{Generation, GroupId, Sequence};
use crate::peer::Peer;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Unstopped {
    /// In earlier lives. A recording of a newer life must not make that go away.
    before: BTreeSet<GroupId>,
    /// In the newest beat that was not believed, with its number. It may be a recording, but one of something true:
    /// a replay of it beside those of an older life must not make that go away either.
    doubted: Option<((Generation, Sequence), BTreeSet<GroupId>)>,
    /// What the disk knows.
    #[serde(default)]
    pub(super) kept: BTreeSet<GroupId>,
}

impl Unstopped {
    /// As the disk has it.
    pub(super) fn remembered(kept: BTreeSet<GroupId>) -> Unstopped {
        Unstopped { before: kept.clone(), doubted: None, kept }
    }

    /// Its present word replaces all of this.
    pub(super) fn is_replaced(&mut self) {
        (self.before, self.doubted) = (BTreeSet::new(), None);
    }

    /// The life that said this is over, or its node is gone.
    pub(crate) fn outlives(&mut self, beat: &Beat) {
        self.before.extend(blocked(beat));
    }

    /// This was heard and is not believed yet.
    pub(crate) fn doubt(&mut self, message: &Message) {
        let (Some(generation), Some(sequence)) = (message.generation, message.sequence) else { return };
        let Body::Status { beat: Some(beat), .. } = &message.body else { return };
        let number = (generation, sequence);
        if self.doubted.as_ref().is_none_or(|(known, _)| *known < number) {
            self.doubted = Some((number, blocked(beat).collect()));
        }
    }

    /// Nothing of that group is left there.
    pub(super) fn forget(&mut self, group: GroupId) {
        self.before.remove(&group);
        self.doubted.iter_mut().for_each(|(_, groups)| groups.retain(|known| *known != group));
    }

    pub(crate) fn contains(&self, group: GroupId) -> bool {
        self.groups().any(|known| *known == group)
    }

    fn groups(&self) -> impl Iterator<Item = &GroupId> {
        self.before.iter().chain(self.doubted.iter().flat_map(|(_, groups)| groups))
    }
}

impl Peer {
    /// All that may be left there.
    pub(super) fn unstopped(&self) -> BTreeSet<GroupId> {
        let said = self.life.beat.iter().filter(|_| self.is_alive()).flat_map(|beat| blocked(beat));
        said.chain(self.unstopped.groups().copied()).collect()
    }
}

fn blocked(beat: &Beat) -> impl Iterator<Item = GroupId> {
    beat.claims.iter().filter(|claim| claim.state == ClaimState::Blocked).map(|claim| claim.group)
}
