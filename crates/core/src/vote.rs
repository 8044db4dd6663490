//! The third voice as all three know it: which rule is in force, and what each voice says in its beats (decision 42).
//! Not here: what a node makes of it (voices.rs), its spelling (systole-wire).

use crate::names::NodeName;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// The third voice of a cluster, by its files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Third {
    pub voice: ThirdVoice,
    /// Of all that two nodes must agree on to follow one rule: the voice, the nodes, the times.
    pub digest: u32,
    /// This node speaks the extensions of [`Vote::extended`]. False only in recordings of versions without them.
    #[serde(default)]
    pub extended: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ThirdVoice {
    /// There are three nodes.
    Node,
    /// A machine that answers beats, and holds no group.
    Machine(NodeName),
    /// A store that gives each name away once. While the nodes hear each other it is only looked at, that often.
    Folder {
        name: String,
        look_every: Duration,
        /// The period of the challenge that proves that both nodes use the same store.
        #[serde(default)]
        challenge_every: Duration,
    },
}

impl fmt::Display for ThirdVoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ThirdVoice::Node => f.write_str("the third node"),
            ThirdVoice::Machine(name) => write!(f, "the witness {name}"),
            ThirdVoice::Folder { name, .. } => write!(f, "the witness {name}"),
        }
    }
}

/// Who may take from a silent node, and by what right a holder stays. The nodes count one number up together and so go round
/// these four, never more than one step apart: no node follows `Pair` while another follows `Majority`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rule {
    /// No third voice counts. A holder needs no lease; in a pair silence is a ground.
    Pair,
    /// A holder needs another node's answer, and silence is no ground.
    Rising,
    /// A holder needs the answer of any other voice; silence is a ground if the third voice agrees.
    Majority,
    /// As `Rising`.
    Falling,
}

impl Rule {
    pub fn of(number: u64) -> Rule {
        [Rule::Pair, Rule::Rising, Rule::Majority, Rule::Falling][(number % 4) as usize]
    }

    /// The rule of a node at that number, whose peer has last announced `peer`. A node on a middle step follows a peer that rests
    /// on either side of it, so a peer that cannot persist its next step does not cost the pair its failover.
    pub(crate) fn in_force(number: u64, peer: Option<u64>) -> Rule {
        match peer {
            Some(peer) if Rule::of(number).is_middle() && peer.abs_diff(number) == 1 => Rule::of(peer),
            _ => Rule::of(number),
        }
    }

    /// Must a node at that number wait until its peer has confirmed hearing it? Until then the peer may follow the previous rule.
    pub(crate) fn awaits_confirmation(number: u64, peer: u64) -> bool {
        Rule::of(number).is_middle() && peer == number
    }

    /// Is this a step between the two lasting rules?
    pub fn is_middle(self) -> bool {
        matches!(self, Rule::Rising | Rule::Falling)
    }

    /// The number that a node goes on to. `others`: the lowest and the highest that the other nodes say.
    pub(crate) fn step(number: u64, (lowest, highest): (u64, u64), third_works: bool) -> Option<u64> {
        // Only a lost or restored disk puts a node so far behind.
        if highest > number + 1 {
            return Some(highest);
        }
        let rests = match Rule::of(number) {
            Rule::Pair => !third_works,
            Rule::Majority => third_works,
            Rule::Rising | Rule::Falling => false,
        };
        (lowest >= number && (highest > number || !rests)).then_some(number + 1)
    }

    /// From when a lease counts, given the newest moments that another node and the witness have answered. Nothing under `Pair`.
    pub(crate) fn lease_from<M: Ord>(self, by_node: M, by_witness: M) -> Option<M> {
        match self {
            Rule::Pair => None,
            Rule::Majority => Some(by_node.max(by_witness)),
            Rule::Rising | Rule::Falling => Some(by_node),
        }
    }

    /// Is the silence of a node a ground?
    pub(crate) fn takes(self, seconded: bool) -> bool {
        self == Rule::Pair || self == Rule::Majority && seconded
    }
}

/// What a node keeps on disk of the third voice.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agreed {
    /// The number of the rule.
    pub number: u64,
    /// The mark of the folder that both nodes saw. An empty mount point would otherwise say yes to everything.
    pub folder: Option<u32>,
    /// This node has left that one alone, and does not count it out (voices/last.rs).
    pub spares: Option<Seat>,
}

impl Agreed {
    /// For a node that has lost its disk, or is new: the others may follow `Majority`, so it must too.
    pub const UNKNOWN: Agreed = Agreed { number: 2, folder: None, spares: None };
}

/// A node by the place of its name in the alphabet, so that the order of ha.cf does not matter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Seat(pub u8);

impl Seat {
    pub fn of(node: &NodeName, nodes: &[NodeName]) -> Seat {
        Seat(nodes.iter().filter(|other| *other < node).fold(0, |seat, _| seat.saturating_add(1)))
    }

    pub(crate) fn bit(self) -> u8 {
        1_u8.checked_shl(self.0.into()).unwrap_or(0)
    }
}

/// The word of one voice. It is a state, as claims are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Vote {
    /// [`Third::digest`].
    pub third: u32,
    /// Of the rule that the sender follows.
    pub number: u64,
    /// The witness works for the sender.
    pub reaches: bool,
    /// The sender waits for an answer to this beat.
    pub asks: bool,
    /// A bit for the seat of each node that the sender does not hear in time.
    pub misses: u8,
    /// Another node says that it misses the sender.
    pub missed: bool,
    pub motion: Option<Motion>,
    /// As a voice the sender counts that node out: it answers it no lease, and others may take from it.
    pub out: Option<Seat>,
    /// [`Agreed::spares`].
    pub spares: Option<Seat>,
    /// Cut off from both other voices, the sender takes its addresses off within this time; 0: only when its lease ends.
    pub backs_ms: u32,
    /// From a witness machine: the mark of its book.
    pub folder: Option<Newest>,
    /// The sender understands the fields below, honours `spares` in a pair, and follows `Rule::in_force` on a middle step.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extended: bool,
    /// The sender holds nothing and hears no other voter. It starts nothing before its peers have heard that this is over.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
    /// From a witness machine: it cannot persist a write grant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_failed: bool,
    /// The newest value that the sender has written to the witness store. Heartbeat version 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub challenge: Option<Challenge>,
    /// The sender's result for the newest challenge of its peer. Heartbeat version 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<Response>,
}

/// A random value that one node has written to the witness store under a numbered name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Challenge {
    pub number: u64,
    pub value: u32,
}

/// The peer's result for a [`Challenge`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Response {
    pub value: u32,
    /// The peer has read the value, and the store has refused it the same name.
    pub passed: bool,
}

impl Vote {
    pub(crate) fn misses(&self, seat: Seat) -> bool {
        self.misses & seat.bit() != 0
    }
}

/// "Count that node out."
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Motion {
    pub against: Seat,
    pub cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// It is dead by a sign, before deadtime.
    Sign,
    /// It has been silent for deadtime.
    Silence,
    /// The sender holds what it took from that node. A witness that was restarted learns its own vote from this.
    Taken,
}

/// The newest number in a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Newest {
    /// Drawn when the folder was first used.
    pub mark: u32,
    /// 0 while there is none.
    pub number: u64,
}
