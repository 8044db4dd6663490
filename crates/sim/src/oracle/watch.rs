//! What the rules beside words keep of each node since it was booted: its beats, the work on its groups, its links, the
//! questions of its operator. Not here: the rules (beats.rs, work.rs, links.rs, answers.rs).

use super::numbers::Numbers;
use super::sleepers::Sleeper;
use super::unserved::Unstopped;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use systole_core::{Beat, Body, Generation, GroupId, JobId, Lead, Message, Pulse, Sequence};

/// One life of one node, as the judge saw it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Watch {
    /// The newest number of each other node, of whatever word, that was delivered: what an answer has overtaken is late,
    /// and no sign of life.
    pub(super) newest: BTreeMap<usize, (Generation, Sequence)>,
    /// The newest goodbye of each other node of whose life nothing else was heard.
    goodbyes: BTreeMap<usize, (Generation, Sequence)>,
    /// Its own running time at its newest beat.
    pub(super) beat_own: Option<u64>,
    /// Its newest beat.
    pub(crate) beat: Option<Arc<Beat>>,
    /// Groups, by place, whose address the kernel took away while it did not run.
    pub(super) lapsed: BTreeSet<usize>,
    /// Groups that could not be started, and when: for a while they are not tried again unless somebody asks, or nobody
    /// else does better.
    pub(super) failed: BTreeMap<usize, u64>,
    /// When it last heard of each other node that a group could not run there.
    pub(super) barred: BTreeMap<(usize, GroupId), u64>,
    /// When something of a group failed last.
    pub(super) failures: BTreeMap<usize, u64>,
    /// When it last heard that somebody has a group, or somebody died to it who had.
    pub(super) had: BTreeMap<GroupId, u64>,
    /// Groups that it says run there, or could, and whose service is dead: since when, and when it was asked last.
    pub(super) dead: BTreeMap<usize, (u64, u64)>,
    /// Since when it could run a group that runs nowhere.
    pub(super) idle: BTreeMap<usize, u64>,
    /// What other nodes could not stop.
    pub(super) unstopped: BTreeMap<usize, Unstopped>,
    /// When it last took each other node for dead.
    pub(super) deaths: BTreeMap<usize, u64>,
    /// Groups whose stop is under way, as it has told.
    pub(super) releasing: BTreeSet<GroupId>,
    /// Groups that could not be stopped, and since when.
    pub(super) stuck: BTreeMap<usize, u64>,
    /// Jobs about warm services alone, and the groups whose warm services it could not stop: that blocks nobody.
    pub(super) warm_jobs: BTreeSet<JobId>,
    pub(super) warm_stuck: BTreeSet<usize>,
    /// Jobs under way.
    pub(super) jobs: BTreeMap<JobId, usize>,
    /// The newest number of another node on a link, and its own running time then.
    pub(super) links: BTreeMap<(usize, usize), ((Generation, Sequence), u64)>,
    /// Groups that were taken for the silence of another node.
    pub(super) sleepers: BTreeMap<usize, Sleeper>,
    /// Since when a group is served without carrier, although another node could take it.
    pub(super) uncabled: BTreeMap<usize, u64>,
    /// What was asked and has no answer yet: groups that shall come here.
    pub(super) asked: BTreeMap<u64, BTreeSet<usize>>,
    /// Groups that an operator has asked to move, until he is answered.
    pub(super) moves: BTreeMap<u64, BTreeSet<usize>>,
    /// Groups whose coming here was refused, and nothing else can have brought it about since.
    pub(super) refused: BTreeSet<usize>,
    /// What hands found running under an earlier right, and until which moment of its clock that
    /// lasts.
    pub(crate) leftovers: BTreeMap<GroupId, u64>,
    /// Its own running time when a link last brought anything in the name of another node.
    pub(super) brought: BTreeMap<(usize, usize), u64>,
    /// What it knows of a week of the other node's silences, in milliseconds.
    pub(super) known_gap_ms: Option<u64>,
    /// The longest gap of the pulse that it wanted remembered.
    pub(crate) pulse_gap_ms: u64,
    /// Groups, by place, for whose addresses nobody answered it in its last round of questions.
    pub(crate) silent_wire: BTreeSet<usize>,
    /// Its own running time when the machine of each other node last refused its beats.
    pub(crate) unreachable: BTreeMap<usize, u64>,
    /// When a frame in the name of each other node was refused last: somebody is there, and may have what it had.
    pub(crate) unread: BTreeMap<usize, u64>,
    /// What came of asking for the machine of another node since that was heard or answered last, with its own running time.
    pulses: BTreeMap<usize, Vec<(u64, Pulse)>>,
    /// Since when a group is held where nobody reaches it, although another node is reached.
    pub(super) unreached: BTreeMap<usize, u64>,
    /// Groups that an operator sent there all the same.
    pub(super) sent: BTreeSet<usize>,
    /// Whether it leads, for groups that follow a leader, as it was told; and since when one stays where another node leads.
    pub(super) led: BTreeMap<GroupId, Lead>,
    pub(super) unled: BTreeMap<usize, u64>,
    /// Its own running time when each host last answered it.
    pub(super) pinged: BTreeMap<usize, u64>,
    /// How far its beats said last that it hears each other node.
    pub(crate) named: BTreeMap<usize, (Generation, Sequence)>,
    /// Since when it leaves, and no job keeps it.
    pub(super) leaves_since: Option<u64>,
    /// Numbers that it heard of each other node, in their order.
    pub(crate) numbers: BTreeMap<usize, Numbers<()>>,
}

impl Watch {
    pub(crate) fn note_pulse(&mut self, other: usize, pulse: Pulse, own: u64, heard_own: Option<u64>) {
        let pulses = self.pulses.entry(other).or_default();
        // An answer says more than the silence before it.
        pulses.retain(|(at, _)| pulse != Pulse::Beats && heard_own.is_none_or(|heard| *at > heard));
        pulses.push((own, pulse));
    }

    /// What came of asking for that machine since it was heard last.
    pub(crate) fn pulses_since(&self, other: usize, heard_own: Option<u64>) -> impl Iterator<Item = Pulse> + '_ {
        let since = self.pulses.get(&other).into_iter().flatten();
        since.filter(move |(at, _)| heard_own.is_none_or(|heard| *at > heard)).map(|(_, pulse)| *pulse)
    }

    /// Is it the newest word of another node? A goodbye `alone`, of a life that nothing else was heard of, opens none; but
    /// what else it has overtaken is late once that life has been opened.
    pub(super) fn is_news(&mut self, from: usize, number: (Generation, Sequence), alone: bool) -> bool {
        if self.newest.get(&from) >= Some(&number) {
            return false;
        }
        if alone {
            let goodbye = self.goodbyes.entry(from).or_default();
            *goodbye = number.max(*goodbye);
            return false;
        }
        self.is_open(from, number.0);
        let newest = self.newest.entry(from).or_default();
        *newest = number.max(*newest);
        true
    }

    /// A beat of whatever age opens a life.
    pub(super) fn opens(&mut self, from: usize, message: &Message) {
        if let (Body::Status { .. }, Some(life)) = (&message.body, message.generation) {
            self.is_open(from, life);
        }
    }

    /// The goodbye of that life counts from now on.
    fn is_open(&mut self, from: usize, life: Generation) {
        if let Some(goodbye) = self.goodbyes.get(&from).copied().filter(|goodbye| goodbye.0 == life) {
            self.goodbyes.remove(&from);
            let newest = self.newest.entry(from).or_default();
            *newest = goodbye.max(*newest);
        }
    }

    /// What somebody else says that it has.
    pub(super) fn finds(&mut self, beat: &Beat, now: u64) {
        let held = beat.claims.iter().filter(|claim| claim.state.is_held());
        self.had.extend(held.map(|claim| (claim.group, now)));
    }

    pub(super) fn number(&mut self, from: usize, number: (Generation, Sequence)) {
        self.numbers.entry(from).or_default().note(number, ());
    }

    /// Has it heard anything of that life below that number, and not so far below that it doubts this one?
    pub(super) fn heard_before(&self, from: usize, number: (Generation, Sequence), far: u64) -> bool {
        self.numbers
            .get(&from)
            .is_some_and(|numbers| numbers.before(number).is_some_and(|before| number.1.0 - before.1.0 <= far))
    }
}
