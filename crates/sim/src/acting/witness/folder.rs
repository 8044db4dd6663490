//! A folder as hands finds it: each number is given away once, and answers are late or lost.
//! Not here: what a node makes of them (systole-core).

use super::Errand;
use crate::clock::{MS, SECOND};
use crate::world::World;
use systole_core::{Creation, Input, Made, Newest, Reply};

/// Hands gives a question up after this time.
const DEADLINE_NS: u64 = 10 * SECOND;
/// A connection repeats what was lost after this time.
const AGAIN_NS: u64 = 200 * MS;

#[derive(Debug, Clone)]
pub(super) struct Folder {
    newest: Newest,
    /// Who made the newest number, and whether it counts the other node out.
    maker: Option<(usize, bool)>,
}

impl Folder {
    pub(super) fn marked(mark: u32) -> Folder {
        Folder { newest: Newest { mark, number: 0 }, maker: None }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    hands_life: u64,
    until: u64,
    create: Option<Creation>,
}

impl World {
    pub(crate) fn ask_folder(&mut self, node: usize, create: Option<Creation>) {
        let request = Request { hands_life: self.nodes[node].hands_life, until: self.now + DEADLINE_NS, create };
        let way = MS + self.way_to_witness();
        self.send_errand(node, way, Errand::Request(request));
    }

    pub(super) fn reach_folder(&mut self, node: usize, request: Request) {
        let reply = |answer| Errand::Reply(request.hands_life, Input::Reply(Reply::Folder { answer }));
        if !self.reaches_witness(node) || self.random.chance(self.weather.loss) {
            let gives_up = self.now >= request.until || self.nodes[node].hands_life != request.hands_life;
            let errand = if gives_up { reply(Err("it does not answer".into())) } else { Errand::Request(request) };
            return self.send_errand(node, AGAIN_NS, errand);
        }
        let answer = self.folder_answers(node, request.create);
        let lost = self.witness.ailments.mute > 0 && self.random.chance(500);
        let way = MS + self.way_to_witness();
        self.send_errand(node, way, reply(if lost { Err("the connection broke".into()) } else { answer }));
    }

    fn folder_answers(&mut self, node: usize, create: Option<Creation>) -> Result<(Newest, Made), String> {
        let witness = &mut self.witness;
        let (folder, agreeable) = (&mut witness.folder, witness.ailments.agreeable > 0);
        if witness.ailments.full > 0 {
            return Err("No space left on device".into());
        }
        match create {
            // Each look tries one name twice.
            None if agreeable => return Err("it gives one name away twice".into()),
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
