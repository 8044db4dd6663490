//! The file `peers`: how far each peer was heard, so that a replay of older frames is refused after a restart, and what it
//! could not stop, so that nobody takes that for its silence. A number too high would refuse the peer itself, so each line
//! carries a checksum. Not here: when it is written.

use super::forms::{sealed, unsealed};
use super::{Disk, Found, PEERS, Store};
use std::collections::{BTreeMap, BTreeSet};
use systole_core::{Generation, GroupId, NodeName, Sequence};

/// What is known of each peer.
pub type Peers = BTreeMap<NodeName, Heard>;

/// How far one was heard, and which groups it could not stop by then.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heard {
    pub life: Generation,
    pub number: Sequence,
    pub unstopped: BTreeSet<GroupId>,
}

/// What the file says, and what is wrong with it. No file means nothing known.
pub fn load<D: Disk>(store: &Store<D>) -> (Peers, Option<String>) {
    match store.read(PEERS) {
        Found::Absent => (Peers::new(), None),
        Found::Unreadable(error) => (Peers::new(), Some(error.to_string())),
        Found::Bytes(bytes) => parse(&bytes),
    }
}

/// One line a peer: name, generation, sequence, both decimal, groups if there are any, and the checksum of what stands before it.
pub fn text(peers: &Peers) -> String {
    let line = |(node, heard): (&NodeName, &Heard)| {
        let groups: Vec<String> = heard.unstopped.iter().map(|group| format!("{:08x}", group.0)).collect();
        let blank = if groups.is_empty() { "" } else { " " };
        sealed(&format!("{node} {} {}{blank}{}", heard.life.0, heard.number.0, groups.join(",")))
    };
    peers.iter().map(line).collect()
}

/// What was heard further on for each peer; of two that were heard equally far, the other one.
pub fn join(peers: &mut Peers, others: Peers) {
    for (node, heard) in others {
        if peers.get(&node).is_none_or(|known| (heard.life, heard.number) >= (known.life, known.number)) {
            peers.insert(node, heard);
        }
    }
}

/// Good lines are taken, whatever the others are: each stands for itself.
fn parse(bytes: &[u8]) -> (Peers, Option<String>) {
    let mut peers = Peers::new();
    let mut bad = Vec::new();
    // Bytes that are no text make only their own line a bad one.
    for (index, line) in String::from_utf8_lossy(bytes).split_terminator('\n').enumerate() {
        match parse_line(line) {
            Some((node, heard)) => join(&mut peers, [(node, heard)].into()),
            None => bad.push((index + 1).to_string()),
        }
    }
    let all = bad.len();
    bad.truncate(10);
    let dots = if all > bad.len() { ", ..." } else { "" };
    let damage = (all > 0).then(|| format!("cannot parse line {}{dots}", bad.join(", ")));
    (peers, damage)
}

fn parse_line(line: &str) -> Option<(NodeName, Heard)> {
    let mut words = unsealed(line)?.split(' ');
    let node = NodeName::new(words.next()?).ok()?;
    let (life, number) = (Generation(words.next()?.parse().ok()?), Sequence(words.next()?.parse().ok()?));
    let groups = words.next().into_iter().flat_map(|groups| groups.split(','));
    let unstopped = groups.map(|id| u32::from_str_radix(id, 16).ok().map(GroupId)).collect::<Option<_>>()?;
    words.next().is_none().then_some((node, Heard { life, number, unstopped }))
}

#[cfg(test)]
mod tests;
