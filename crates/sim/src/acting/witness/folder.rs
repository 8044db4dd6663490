//! A simulated witness store: each numbered entry can be created only once, and responses may be late or lost.

use super::Errand;
use crate::clock::{MS, SECOND};
use crate::world::World;
use std::collections::BTreeMap;
use systole_core::right::{Line, Right};
use systole_core::vote::{Challenge, Seat};
use systole_core::{ChallengeResult, ChallengeStep, Creation, GroupId, Input, Made, Newest, Reply, StoreFault};

/// The timeout of a request.
const DEADLINE_NS: u64 = 10 * SECOND;
/// The retransmission delay of the connection.
const AGAIN_NS: u64 = 200 * MS;

#[derive(Debug, Clone)]
pub(super) struct Folder {
    newest: Newest,
    /// The node that created the newest entry, and whether that entry votes its peer dead.
    maker: Option<(usize, bool)>,
    lines: BTreeMap<GroupId, Line>,
    /// The newest challenge of each node.
    challenges: BTreeMap<usize, Challenge>,
}

impl Folder {
    pub(super) fn marked(mark: u32) -> Folder {
        Folder { newest: Newest { mark, number: 0 }, maker: None, lines: BTreeMap::new(), challenges: BTreeMap::new() }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    hands_life: u64,
    until: u64,
    wish: Wish,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Wish {
    Row(Option<Creation>),
    /// Requests the write grant of this replica for this term.
    Right(GroupId, u64),
    Challenge(ChallengeStep),
}

#[derive(Debug, thiserror::Error)]
enum SimStoreError {
    #[error("No space left on device")]
    Full,
    #[error("the store does not create files atomically")]
    NotAtomic,
    #[error("{0}")]
    Fault(StoreFault),
}

impl World {
    pub(crate) fn ask_folder(&mut self, node: usize, wish: Wish) {
        let request = Request { hands_life: self.nodes[node].hands_life, until: self.now + DEADLINE_NS, wish };
        let way = MS + self.way_to_witness();
        self.send_errand(node, way, Errand::Request(request));
    }

    pub(super) fn reach_folder(&mut self, node: usize, request: Request) {
        let reply = |reply| Errand::Reply(request.hands_life, Input::Reply(reply));
        let failed = |why: &str| match request.wish {
            Wish::Row(_) => Reply::Folder { answer: Err(why.into()) },
            Wish::Right(copy, _) => Reply::Right { copy, line: None },
            Wish::Challenge(_) => Reply::Challenged { result: ChallengeResult::Error(why.into()) },
        };
        if !self.reaches_witness(node) || self.random.chance(self.weather.loss) {
            let gives_up = self.now >= request.until || self.nodes[node].hands_life != request.hands_life;
            let traffic = if gives_up { reply(failed("no response")) } else { Errand::Request(request) };
            return self.send_errand(node, AGAIN_NS, traffic);
        }
        self.swap_cache(node);
        let answer = match request.wish {
            Wish::Row(create) => {
                Reply::Folder { answer: self.folder_answers(node, create).map_err(|error| error.to_string()) }
            }
            Wish::Right(copy, number) => Reply::Right { copy, line: self.folder_grants(node, copy, number) },
            Wish::Challenge(step) => Reply::Challenged { result: self.folder_challenges(node, step) },
        };
        self.swap_cache(node);
        let lost = self.witness.ailments.mute > 0 && self.random.chance(500);
        let way = MS + self.way_to_witness();
        self.send_errand(node, way, reply(if lost { failed("the connection was lost") } else { answer }));
    }

    /// Swaps the store with the second node's cached view. A second call swaps them back.
    fn swap_cache(&mut self, node: usize) {
        if let Some(cache) = self.witness.cache.as_mut().filter(|_| node == 1) {
            std::mem::swap(cache, &mut self.witness.folder);
        }
    }

    fn folder_challenges(&mut self, node: usize, step: ChallengeStep) -> ChallengeResult {
        let (ailments, challenges) = (&self.witness.ailments, &mut self.witness.folder.challenges);
        if ailments.full > 0 {
            return ChallengeResult::Error(SimStoreError::Full.to_string());
        }
        let ChallengeStep::Verify(announced) = step else {
            if ailments.loses_writes > 0 {
                return ChallengeResult::Failed(StoreFault::LostWrite);
            }
            if ailments.shared > 0 {
                return ChallengeResult::Failed(StoreFault::ForeignWriter);
            }
            let number = challenges.get(&node).map_or(0, |newest| newest.number) + 1;
            let challenge = Challenge { number, value: self.random.number() as u32 };
            challenges.insert(node, challenge);
            return ChallengeResult::Posted(challenge);
        };
        match challenges.iter().find(|(writer, _)| **writer != node).map(|(_, found)| *found) {
            Some(found) if found.number > announced.number => ChallengeResult::Superseded,
            Some(found) if found == announced && ailments.agreeable == 0 => ChallengeResult::Verified,
            _ => ChallengeResult::Failed(StoreFault::NotShared),
        }
    }

    fn folder_grants(&mut self, node: usize, copy: GroupId, number: u64) -> Option<(u32, Line)> {
        let seat = Seat::of(self.plan.name(node), &self.nodes[node].settings.nodes);
        let is_writable = self.witness.ailments.full == 0 && self.witness.ailments.loses_writes == 0;
        if !is_writable {
            return None;
        }
        let folder = &mut self.witness.folder;
        let line = folder.lines.entry(copy).or_insert(Line::UNKNOWN);
        if line.number < number {
            *line = Line { number, right: Right::Of(seat) };
        }
        Some((folder.newest.mark, *line))
    }

    fn folder_answers(&mut self, node: usize, create: Option<Creation>) -> Result<(Newest, Made), SimStoreError> {
        let witness = &mut self.witness;
        let (folder, agreeable) = (&mut witness.folder, witness.ailments.agreeable > 0);
        if witness.ailments.full > 0 {
            return Err(SimStoreError::Full);
        }
        if witness.ailments.shared > 0 {
            (folder.newest.number, folder.maker) = (folder.newest.number + 1, None);
            witness.misled = true;
        }
        match create {
            Some(_) if witness.ailments.loses_writes > 0 => return Err(SimStoreError::Fault(StoreFault::LostWrite)),
            // Every check tries to create the same file twice.
            None if agreeable => return Err(SimStoreError::NotAtomic),
            Some(Creation { number, out }) if number + u64::from(agreeable) > folder.newest.number => {
                witness.misled |= number == folder.newest.number;
                (folder.newest.number, folder.maker) = (number, Some((node, out)));
                return Ok((folder.newest, Made::AsAsked));
            }
            _ => {}
        }
        let against = folder.maker.is_some_and(|(maker, out)| maker != node && out);
        Ok((folder.newest, if against { Made::Against } else { Made::Otherwise }))
    }
}
