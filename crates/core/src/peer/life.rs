//! One life of a peer: its numbers, its word, and whether it has shown that it hears us. When a life ends, the next one takes
//! its place whole.
//! Not here: which frames may begin one (peer/lives.rs).

use crate::beat::Beat;
use crate::message::Message;
use crate::names::{Generation, NodeName, Sequence, Uuid};
use crate::peer::Series;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// Numbers heard until the place is written to disk again.
const REMEMBER_EVERY: u64 = 1000;

/// What a peer speaks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Dialect {
    /// Not heard yet.
    #[default]
    Unknown,
    /// Claims in its beats: a Systole.
    Claims,
    /// Heartbeat's own protocol only.
    Heartbeat,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Life {
    /// Nothing before one was heard, or read from disk.
    pub(crate) generation: Option<Generation>,
    pub(crate) uuid: Option<Uuid>,
    pub(crate) series: Series,
    /// How far it was heard before this node was started.
    pub(crate) floor: Sequence,
    /// How far the disk knows it.
    remembered: Option<Sequence>,
    pub(crate) dialect: Dialect,
    /// Counts, acknowledges and asks again; known from its status (`protocol`).
    pub(crate) flow_control: bool,
    pub(crate) beat: Option<Arc<Beat>>,
    /// Number of the message with that beat.
    pub(crate) beat_number: Sequence,
    /// Number of a goodbye that came before the beat that frees everything.
    pub(crate) goodbye: Option<Sequence>,
    /// It says that its configuration is not ours.
    pub(crate) files_differ: bool,
    /// Its last beat names none of ours of the last moments: it does not hear us, or no longer.
    #[serde(default)]
    pub(crate) lags: bool,
    pub(crate) proof: Proof,
}

/// Whether a peer has shown, in its present life, that it hears us in ours. What is said by one that has not may be a recording;
/// nothing but beats is acted on before.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Proof {
    pub(crate) given: bool,
    /// It must name a number of ours above this one: older answers may be recordings.
    pub(crate) above: Sequence,
    /// What the peer said before.
    pub(crate) kept: VecDeque<Message>,
    /// Its beats, and ours that were said faster to get it; both stop at a small number.
    pub(crate) beats: u8,
    pub(crate) hurried: u8,
}

impl Proof {
    /// None so far; our newest number is `said`.
    pub(crate) fn wanted(said: Sequence) -> Proof {
        Proof { above: said, ..Proof::default() }
    }
}

impl Life {
    /// As the disk has it.
    pub(crate) fn remembered(known: Option<(Generation, Sequence)>) -> Life {
        let (generation, floor) = known.unzip();
        Life { generation, floor: floor.unwrap_or_default(), ..Life::default() }
    }

    /// The one after this. `said` is our newest number.
    pub(crate) fn next(&self, generation: Generation, said: Sequence) -> Life {
        // After the loss of a disk the same one may begin again.
        let floor = if self.generation == Some(generation) { self.floor } else { Sequence(0) };
        let (generation, dialect, proof) = (Some(generation), self.dialect, Proof::wanted(said));
        Life { generation, floor, dialect, proof, ..Life::default() }
    }

    /// The newest number that counts as heard, in this life of ours or before. Its node takes for granted that everything up to
    /// there is known here, so a question is no such number: it goes by the faster medium, while the beat before it, with a wish,
    /// still waits for a serial line.
    pub(crate) fn heard_up_to(&self) -> Sequence {
        if self.beat.is_some() { self.beat_number } else { self.newest() }
    }

    fn newest(&self) -> Sequence {
        if self.series.has_begun() { self.series.last() } else { self.floor }
    }

    /// The disk may know nothing of it any more.
    pub(crate) fn forget_disk(&mut self) {
        self.remembered = None;
    }

    /// How far it was heard, when the disk should know that: at fixed intervals, or at once where anything is new. `changed`:
    /// what is written beside it is.
    pub(crate) fn for_disk(&mut self, at_once: bool, changed: bool) -> Option<(Generation, Sequence)> {
        let (generation, sequence) = (self.generation?, self.newest());
        let due = self
            .remembered
            .is_none_or(|last| sequence.0.saturating_sub(last.0) >= REMEMBER_EVERY || (at_once && sequence > last));
        (changed || due && self.series.has_begun()).then(|| {
            self.remembered = Some(sequence);
            (generation, sequence)
        })
    }

    /// Has our message with this number (or a later one) reached it?
    pub(crate) fn has_heard(&self, me: &NodeName, generation: Generation, sequence: Sequence) -> bool {
        let Some(beat) = &self.beat else { return false };
        beat.hears.iter().any(|h| h.node == *me && h.generation == generation && h.sequence >= sequence)
    }
}
