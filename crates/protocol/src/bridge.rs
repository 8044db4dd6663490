//! The protocol between the heart and hands processes: one JSON line per message, in both
//! directions.

use crate::{Finding, FindingKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;
use systole_config::{Configuration, KeySummary, LogTarget};
use systole_types::grant::{GrantRecord, ReplicaInstruction};
use systole_types::overrides::OverrideSet;
use systole_types::remarks::SavedPeriods;
use systole_types::switchover::MoveTask;
use systole_types::{
    ChallengeStep, ClusterResponse, Event, Generation, GroupCondition, GroupDecision, GroupId,
    Input, Job, LinkName, MaintenanceRecord, Message, MessageBody, NewStoreEntry, NodeName,
    ObservedGaps, QuorumRecord, ReloadRefusal, RequestId, Sequence, Uuid,
};

/// The maximum length of a line. The status of a cluster with a thousand groups stays well below
/// it.
pub const LINE_MAX: usize = 1 << 20;
/// The maximum length of a line with the configuration, which exceeds [`LINE_MAX`] for a thousand
/// groups.
pub const CONFIGURATION_LINE_MAX: usize = 8 << 20;

/// A message from the heart process to the hands process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ToHands {
    /// The configuration. Always the first message.
    Begin(Box<StartupMessage>),
    #[serde(rename = "errand")]
    GroupRequest(GroupRequest),
    /// Cancel the running step of the group's move, and run `task`. The response is
    /// [`Input::MoveStepped`].
    MoveStep {
        group: GroupId,
        task: Option<MoveTask>,
    },
    /// Probe a node's own addresses for `span_ms` to see whether its host is up. The response is
    /// `NetworkResponse::HostChecked`.
    #[serde(rename = "examine")]
    CheckHost {
        node: NodeName,
        addresses: Vec<IpAddr>,
        span_ms: u64,
    },
    /// Keep probing the neighbours on these interfaces until the next such message. Each round
    /// yields a `NetworkResponse::Outside`.
    #[serde(rename = "look_outside")]
    ProbeNeighbours {
        interfaces: Vec<String>,
        /// Addresses of the cluster's own nodes.
        nodes: Vec<IpAddr>,
    },
    /// Keep probing whether the peer's machine answers at these addresses, until the next
    /// `HostProbe` message. Each change yields a `NetworkResponse::HostProbe`.
    #[serde(rename = "pulse")]
    HostProbe {
        node: NodeName,
        links: Vec<LinkName>,
        addresses: Vec<IpAddr>,
    },
    /// Read or renew the lease in the witness store. The response is `NetworkResponse::Store`.
    #[serde(rename = "folder")]
    WitnessLease { create: Option<NewStoreEntry> },
    /// Write a test value (a challenge) to the witness store, or verify one. The response is
    /// `NetworkResponse::Challenged`.
    Challenge { step: ChallengeStep },
    /// Ask the witness store for a write grant: the permission to commit without the replica. The
    /// response is `NetworkResponse::Grant`.
    #[serde(rename = "right")]
    WriteGrant {
        #[serde(rename = "copy")]
        group: GroupId,
        number: u64,
    },
    /// Fence a node, or only query its power state. The response is `NetworkResponse::Fenced`.
    Fence {
        node: NodeName,
        #[serde(rename = "shoot")]
        power_off: bool,
    },
    /// An event for the log and the history. `at_ms` is Unix time in milliseconds.
    #[serde(rename = "tell")]
    Event { at_ms: u64, event: Event },
    /// The evidence behind the group's last reported start or stop, for `systole why`.
    Decided {
        group: GroupId,
        decision: GroupDecision,
    },
    /// A log line that belongs to no event, such as a start-up message.
    Log { level: LogLevel, text: String },
    /// Reports an ongoing problem, which stays open until it is resolved or the heart process
    /// exits.
    Found(Finding),
    /// The problem that `Found` reported under this key is resolved.
    Resolved { about: FindingKey },
    /// The configuration digest that this node's heartbeats carry. Sent before `Lines` if the
    /// configuration has two possible digests.
    Digest(u32),
    Answer {
        id: RequestId,
        answer: ClusterResponse,
    },
    /// Save this node's generation, the number that grows with every start of the daemon.
    #[serde(rename = "remember")]
    PersistGeneration { generation: u64 },
    /// Persist a peer's sequence number and the groups that it failed to stop (state file `peers`).
    #[serde(rename = "remember_peer")]
    PersistPeer {
        node: NodeName,
        generation: Generation,
        sequence: Sequence,
        #[serde(default)]
        unstopped: BTreeSet<GroupId>,
    },
    /// Add to a peer's heartbeat gap statistics (state file `silences`). The response is
    /// [`Input::Gaps`].
    #[serde(rename = "remember_gaps")]
    PersistGaps {
        node: NodeName,
        observed: ObservedGaps,
    },
    /// Persist the maintenance state (state file `maintenance`).
    #[serde(rename = "remember_pause")]
    PersistMaintenance {
        #[serde(rename = "pause")]
        maintenance: MaintenanceRecord,
    },
    /// Persist the quorum rule (state file `rule`). The response is [`Input::RuleWritten`].
    #[serde(rename = "remember_rule")]
    PersistRule(QuorumRecord),
    /// Persist the drained nodes and stopped groups. The response is [`Input::OverridesWritten`].
    PersistOverrides(OverrideSet),
    /// Save the write grants (permissions to commit without a replica) in the state file `rights`.
    /// The response is [`Input::GrantsWritten`].
    #[serde(rename = "remember_rights")]
    PersistGrants(Vec<(GroupId, GrantRecord)>),
    /// Save the groups' uptimes and downtimes for the next daemon (`periods` in the run directory).
    #[serde(rename = "remember_periods")]
    PersistPeriods(SavedPeriods),
    /// The shutdown messages that the hands process sends to the peers if the heart process
    /// crashes, once all resources are stopped. Replaces the previous list, and may be empty.
    #[serde(rename = "last_words")]
    CrashGoodbye {
        messages: Vec<Message>,
        /// The random session id of encrypted frames. Every frame contains it, so it is not secret.
        #[serde(default)]
        #[serde(rename = "life")]
        session_id: u64,
    },
    /// A message from a peer's hands process: `AskLines` or `Lines`.
    Lines { from: NodeName, body: MessageBody },
    /// The response to `ReadKeys`: a summary of the reloaded authentication keys, or why the old
    /// keys stay in use.
    Keys {
        read: Result<Option<KeySummary>, String>,
    },
    /// The response to `Reconfigure`. If the core has accepted it, all later requests refer to the
    /// new configuration.
    Reconfigured(Result<(), ReloadRefusal>),
    /// A liveness check. A process that does not respond in time is considered hung.
    #[serde(rename = "hello")]
    LivenessCheck,
    /// The heart process is exiting cleanly. The hands process exits after flushing all earlier
    /// messages.
    End,
}

/// A request to act on the groups of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupRequest {
    Do(Job),
    /// Renew the addresses of these groups for one address lifetime from `since_ns`, the monotonic
    /// time of the last heartbeat. The kernel removes an address that is not renewed.
    #[serde(rename = "keep")]
    RenewAddresses {
        groups: Vec<GroupId>,
        since_ns: u64,
    },
    /// Keep these groups and their addresses up for `lifetime_s` from `since_ns`, even if the heart
    /// process crashes. Precedes each `RenewAddresses` during maintenance. An empty list ends
    /// maintenance.
    Maintain {
        groups: Vec<GroupId>,
        since_ns: u64,
        lifetime_s: u32,
    },
    /// Maintenance has begun, changed or ended. It suspends the repairs that are not jobs.
    SetMaintenance(MaintenanceRecord),
    /// The daemon is restarting: keep everything running, and the addresses up for `lifetime_s`
    /// from `since_ns`. `End` follows.
    Leave {
        groups: Vec<GroupId>,
        since_ns: u64,
        lifetime_s: u32,
    },
    /// Let the replicas that are rejoining continue until the restarted daemon takes them over.
    LeaveRejoins,
    /// Remove the addresses of these groups but keep their services running. Groups that are no
    /// longer listed get theirs back.
    #[serde(rename = "withhold")]
    DisableAddresses {
        groups: Vec<GroupId>,
    },
    /// Bring the replica of a group into this role. Each change of its state yields an
    /// [`Input::ReplicaObserved`].
    Steer {
        group: GroupId,
        steer: ReplicaInstruction,
    },
    /// Send ARP probes for the group's addresses for `span_ms`. The response is
    /// `NetworkResponse::Probed`.
    Probe {
        group: GroupId,
        span_ms: u64,
    },
}

/// The start-up message, with everything that the hands process needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartupMessage {
    pub configuration: Configuration,
    pub state_dir: std::path::PathBuf,
    pub run_dir: std::path::PathBuf,
    /// The configuration directory, or `None` for the default.
    #[serde(default)]
    pub config_dir: Option<std::path::PathBuf>,
    pub log: LogTarget,
    /// The UUID and current generation of this node, to be persisted.
    #[serde(rename = "life")]
    pub identity: (Uuid, Generation),
    /// The pid of the heart process, for log lines.
    pub heart_pid: u32,
    /// True if only the hands process was restarted.
    #[serde(rename = "again")]
    pub restarted: bool,
    /// The directory for recordings. `None` disables recording.
    #[serde(default)]
    pub record: Option<std::path::PathBuf>,
    /// True if a copy of the running configuration was saved in the state directory.
    #[serde(default)]
    pub accepted: bool,
    /// The unresolved problems that the heart process has reported.
    #[serde(default)]
    #[serde(rename = "found")]
    pub findings: Vec<Finding>,
}

/// The start of a line that carries an entry of the replay recording; a closing brace ends it. Such
/// lines bypass [`ToHands`], so that the hands process can write them to the file without parsing
/// them.
const RECORD: &[u8] = b"{\"record\":";

/// Encodes a recording entry as a line for the socket between the daemon's two processes, including
/// the newline.
///
/// # Errors
/// Fails if the result exceeds [`LINE_MAX`].
pub fn record_line(entry: &impl Serialize) -> std::io::Result<Vec<u8>> {
    let mut line = RECORD.to_vec();
    serde_json::to_writer(&mut line, entry)?;
    line.extend_from_slice(b"}\n");
    if line.len() > LINE_MAX {
        Err(std::io::Error::other(format!(
            "an entry of {} bytes is too long",
            line.len()
        )))
    } else {
        Ok(line)
    }
}

/// Extracts the recording entry from a line sent by the heart process, if the line contains one.
pub fn recorded(line: &[u8]) -> Option<&[u8]> {
    line.strip_prefix(RECORD)?.strip_suffix(b"}")
}

/// A message from the hands process to the heart process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ToHeart {
    /// Every group has been inspected, and jobs are accepted.
    Ready {
        found: Vec<(GroupId, GroupCondition)>,
    },
    /// The uptimes and downtimes that the previous daemon saved. Sent before `Ready`.
    Periods(SavedPeriods),
    /// An input that is passed to the core unchanged.
    #[serde(rename = "news")]
    Input(Input),
    /// The interfaces that a group's addresses need on this node. `lacks` explains an address that
    /// has no interface yet.
    Placed {
        group: GroupId,
        interfaces: Vec<String>,
        lacks: Option<String>,
    },
    /// The node's own addresses on this interface have changed.
    Readdressed { interface: String },
    /// A response to `End`: the hands process keeps running for the groups under maintenance, so
    /// the heart process must not wait for it to exit.
    #[serde(rename = "stays")]
    Detached,
    /// Relay `AskLines` or `Lines` to a peer's hands process.
    Lines { to: NodeName, body: MessageBody },
    /// Reload authkeys. The response is `Keys`. No key crosses this socket.
    ReadKeys,
    /// Take over a configuration that needs no restart. The response is `Reconfigured`.
    Reconfigure {
        configuration: Box<Configuration>,
        edited: BTreeSet<GroupId>,
    },
    /// The answer to `LivenessCheck`.
    #[serde(rename = "here")]
    Alive,
    /// `lost` lines of the recording could not be written; begin a new file.
    RecordAgain { lost: u64 },
}

/// Removes and parses all complete lines in `incoming`. Returns `None` if a line is malformed or
/// too long, which means that the hands process is broken.
pub fn take_lines(incoming: &mut Vec<u8>) -> Option<Vec<ToHeart>> {
    let whole = incoming
        .iter()
        .rposition(|b| *b == b'\n')
        .map_or(0, |last| last + 1);
    let lines = incoming
        .get(..whole)
        .unwrap_or_default()
        .split_inclusive(|b| *b == b'\n');
    let messages = lines
        .map(|line| serde_json::from_slice(line).ok())
        .collect();
    // Drain once: draining line by line would block the heart process for seconds on a full buffer
    // of short lines.
    incoming.drain(..whole);
    if incoming.len() > CONFIGURATION_LINE_MAX {
        None
    } else {
        messages
    }
}

/// A log level, as in Heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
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
        let mut bytes =
            b"{\"ready\":{\"found\":[[7,\"stopped\"]]}}\n{\"ready\":{\"found\":[]}}\n{\"rea"
                .to_vec();
        let lines = take_lines(&mut bytes).unwrap();
        let first = ToHeart::Ready {
            found: vec![(GroupId(7), GroupCondition::Stopped)],
        };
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
        assert_eq!(
            take_lines(&mut vec![b' '; CONFIGURATION_LINE_MAX]),
            Some(vec![])
        );
        assert_eq!(
            take_lines(&mut vec![b' '; CONFIGURATION_LINE_MAX + 1]),
            None
        );
    }
}
