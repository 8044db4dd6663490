//! What crosses the socket between heart and hands: one JSON line a message, both ways.
//! Here are the types, their encoding and heart's framing; not the sockets, not what is done with them.

use crate::protocol::{Finding, FindingKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;
use systole_config::{Configuration, LogTarget, Protection};
use systole_core::observer::Periods;
use systole_core::record::Entry;
use systole_core::right::{Record, Steer};
use systole_core::{
    Agreed, Answer, AskId, Body, ChallengeStep, Condition, Creation, Decision, Event, Generation, GroupId, Input, Job,
    LinkName, Message, NodeName, Observed, Pause, Sequence, Uuid,
};

/// No line is longer: a status of a full cluster with a thousand groups stays well below.
pub const LINE_MAX: usize = 1 << 20;

/// From heart to hands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ToHands {
    /// Always first: what to run by.
    Begin(Box<Begin>),
    Errand(Errand),
    /// Ask within the given time whether the machine of a node is there, by its own addresses; `Reply::Examined` comes back.
    Examine {
        node: NodeName,
        addresses: Vec<IpAddr>,
        span_ms: u64,
    },
    /// Ask all the time who outside the cluster answers on these interfaces, until this is said again; `Reply::Outside` comes
    /// back after each round.
    LookOutside {
        interfaces: Vec<String>,
        /// Addresses of the cluster's own nodes.
        nodes: Vec<IpAddr>,
    },
    /// Take the pulse of the machine with these addresses, until this is said again; `Reply::Pulse` comes back at each change.
    Pulse {
        node: NodeName,
        links: Vec<LinkName>,
        addresses: Vec<IpAddr>,
    },
    /// Ask the folder of `#@ witness`; `Reply::Folder` comes back.
    Folder {
        create: Option<Creation>,
    },
    /// Write a challenge to that folder, or verify one; `Reply::Challenged` comes back.
    Challenge {
        step: ChallengeStep,
    },
    /// Ask that folder for the right of a copy; `Reply::Right` comes back.
    Right {
        copy: GroupId,
        number: u64,
    },
    /// Ask the devices of `#@ fence`; `Reply::Fenced` comes back.
    Fence {
        node: NodeName,
        shoot: bool,
    },
    /// A fact for logs and history; `at_ms` is wall-clock milliseconds since 1970.
    Tell {
        at_ms: u64,
        event: Event,
    },
    /// The facts of the start or stop of a group that was told of last, for `systole why`.
    Decided {
        group: GroupId,
        decision: Decision,
    },
    /// A plain line for the log, for what is no event (start-up, media).
    Log {
        level: Level,
        text: String,
    },
    /// Something is amiss on this node until it is resolved, or this heart ends.
    Found(Finding),
    /// The finding about that has ended.
    Resolved {
        about: FindingKey,
    },
    /// The configuration digest in our heartbeats; sent before `Lines` if there are two to choose from.
    Digest(u32),
    Answer {
        id: AskId,
        answer: Answer,
    },
    /// Keep this on disk (generation file).
    Remember {
        generation: u64,
    },
    /// Keep on disk how far a peer was heard, and what it could not stop (`peers` in the state directory).
    RememberPeer {
        node: NodeName,
        generation: Generation,
        sequence: Sequence,
        #[serde(default)]
        unstopped: BTreeSet<GroupId>,
    },
    /// Add to the book of a peer's silences (`silences` in the state directory); [`Input::Gaps`] comes back.
    RememberGaps {
        node: NodeName,
        observed: Observed,
    },
    /// Keep on disk what is known of a maintenance (`maintenance` in the state directory).
    RememberPause {
        pause: Pause,
    },
    /// Keep it on disk (`rule` in the state directory); [`Input::RuleWritten`] comes back.
    RememberRule(Agreed),
    /// Keep them on disk (`rights` in the state directory); [`Input::RightsWritten`] comes back.
    RememberRights(Vec<(GroupId, Record)>),
    /// Keep them for the next daemon (`periods` in the run directory).
    RememberPeriods(Periods),
    /// Should heart die without a word: what to say in its name once everything is released. Each replaces the one
    /// before; nothing to say is an empty one.
    LastWords {
        messages: Vec<Message>,
        /// What heart drew for its sealed frames. It stands in each of them, so it is no secret.
        #[serde(default)]
        life: u64,
    },
    /// Another node's hands asks for lines of our configuration, or answers: `AskLines` or `Lines`.
    Lines {
        from: NodeName,
        body: Body,
    },
    /// The answer to `ReadKeys`: what frames prove from now on, or why the keys stay as they are.
    Keys {
        read: Result<Option<Protection>, String>,
    },
    /// Say that you are there; who does not for long is taken to hang.
    Hello,
    /// Heart is about to end in good order; hands ends when everything before this is written.
    End,
}

/// What heart wants done with the groups of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Errand {
    Do(Job),
    /// The addresses of these groups may stay for a lifetime after `since_ns` (monotonic clock), the moment of the last
    /// beat. Said again and again while heart runs; what is not said any more, the kernel takes away by itself.
    Keep {
        groups: Vec<GroupId>,
        since_ns: u64,
    },
    /// Maintenance: for the given time from that moment, these groups keep running and keep their addresses, even if heart
    /// ends without a word. Said before each `Keep`; no groups: it is over.
    Maintain {
        groups: Vec<GroupId>,
        since_ns: u64,
        lifetime_s: u32,
    },
    /// Heart ends and comes back: the addresses of these groups may stay for the given time after that moment, and `End`
    /// follows. Everything runs on.
    Leave {
        groups: Vec<GroupId>,
        since_ns: u64,
        lifetime_s: u32,
    },
    /// The addresses of these groups are off, while the rest of them runs on. Those that were named before come back.
    Withhold {
        groups: Vec<GroupId>,
    },
    /// Make this of the copy of a group; [`Input::Sighted`] comes back at each change.
    Steer {
        group: GroupId,
        steer: Steer,
    },
    /// Ask the wire within the given time which machines have the addresses of a group; `Reply::Probed` comes
    /// back.
    Probe {
        group: GroupId,
        span_ms: u64,
    },
}

/// The first line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Begin {
    pub configuration: Configuration,
    pub state_dir: std::path::PathBuf,
    pub run_dir: std::path::PathBuf,
    /// Where the three files lie; the usual place where nothing is said.
    #[serde(default)]
    pub config_dir: Option<std::path::PathBuf>,
    pub log: LogTarget,
    /// The identity of this node and the generation in force, to keep on disk.
    pub life: (Uuid, Generation),
    /// Process id of heart, for log lines.
    pub heart_pid: u32,
    /// True when hands is started again beside a heart that already runs.
    pub again: bool,
    /// Directory for the recording of this node; none is made without.
    #[serde(default)]
    pub record: Option<std::path::PathBuf>,
    /// The files that it runs by lie in the state directory.
    #[serde(default)]
    pub accepted: bool,
    /// What heart knows to be amiss.
    #[serde(default)]
    pub found: Vec<Finding>,
}

/// How a line of the recording begins on the bridge; a closing brace ends it. Beside [`ToHands`], so that hands can
/// write what is between to the file as it is.
const RECORD: &[u8] = b"{\"record\":";

/// A line of the recording as it goes to hands, newline included.
///
/// # Errors
/// Longer than a line may be.
pub fn record_line(entry: &Entry) -> std::io::Result<Vec<u8>> {
    let mut line = RECORD.to_vec();
    serde_json::to_writer(&mut line, entry)?;
    line.extend_from_slice(b"}\n");
    if line.len() > LINE_MAX {
        Err(std::io::Error::other(format!("an entry of {} bytes is too long", line.len())))
    } else {
        Ok(line)
    }
}

/// The line of the recording in a line from heart, if it is one.
pub fn recorded(line: &[u8]) -> Option<&[u8]> {
    line.strip_prefix(RECORD)?.strip_suffix(b"}")
}

/// From hands to heart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ToHeart {
    /// Hands has looked at every group and takes jobs.
    Ready { found: Vec<(GroupId, Condition)> },
    /// What the previous daemon left; said before `Ready`.
    Periods(Periods),
    /// The core hears it as it is.
    News(Input),
    /// The addresses of a group need these interfaces here; `lacks` says why one of them belongs nowhere yet.
    Placed { group: GroupId, interfaces: Vec<String>, lacks: Option<String> },
    /// This node has other addresses of its own on that interface than before.
    Readdressed { interface: String },
    /// After `End`: what is under maintenance runs on, and hands with it. Heart need not wait.
    Stays,
    /// Say that to the hands of another node: `AskLines` or `Lines`.
    Lines { to: NodeName, body: Body },
    /// Read authkeys anew; `Keys` comes back. No key crosses this socket.
    ReadKeys,
    /// The answer to `Hello`.
    Here,
    /// `lost` lines of the recording could not be written; begin a new file.
    RecordAgain { lost: u64 },
}

/// Takes all whole lines out of what came from hands; what follows the last newline stays. `None` when a line is senseless
/// or too long: a hands that writes that is of no use.
pub fn take_lines(incoming: &mut Vec<u8>) -> Option<Vec<ToHeart>> {
    let whole = incoming.iter().rposition(|b| *b == b'\n').map_or(0, |last| last + 1);
    let lines = incoming.get(..whole).unwrap_or_default().split_inclusive(|b| *b == b'\n');
    let said = lines.map(|line| serde_json::from_slice(line).ok()).collect();
    // Once for all lines: taken out one by one, a full buffer of short ones would hold heart for seconds.
    incoming.drain(..whole);
    if incoming.len() > LINE_MAX { None } else { said }
}

/// As in Heartbeat's log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    Debug,
    Info,
    Notice,
    Warn,
    Error,
    Crit,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn whole_lines_are_taken_and_the_rest_stays() {
        let mut bytes = b"{\"ready\":{\"found\":[[7,\"stopped\"]]}}\n{\"ready\":{\"found\":[]}}\n{\"rea".to_vec();
        let lines = take_lines(&mut bytes).unwrap();
        let first = ToHeart::Ready { found: vec![(GroupId(7), Condition::Stopped)] };
        assert_eq!(lines, [first, ToHeart::Ready { found: vec![] }]);
        assert_eq!(bytes, b"{\"rea");
        assert_eq!(take_lines(&mut bytes), Some(vec![]));
        assert_eq!(bytes, b"{\"rea");
    }

    #[test]
    fn a_senseless_line_and_one_that_never_ends_are_refused() {
        for line in ["\n", "{}\n", "{\"ready\":{\"found\":[]}}\nx\n"] {
            assert_eq!(take_lines(&mut line.into()), None, "{line:?}");
        }
        assert_eq!(take_lines(&mut vec![b' '; LINE_MAX]), Some(vec![]));
        assert_eq!(take_lines(&mut vec![b' '; LINE_MAX + 1]), None);
    }
}
