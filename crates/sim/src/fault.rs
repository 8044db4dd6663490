//! The kinds of fault that the simulator injects, and counts of them. See docs/develop/testing.md for faults that are
//! not simulated.

use std::collections::BTreeMap;
use std::fmt;

/// A kind of injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fault {
    /// Random packet loss.
    Loss,
    /// One link briefly drops everything.
    Burst,
    /// A node is isolated.
    Partition,
    /// A firewall drops heartbeats.
    Filter,
    /// Traffic is lost in one direction.
    OneWay,
    /// Two nodes cannot reach each other.
    Partial,
    /// A cable is unplugged.
    Carrier,
    /// Added latency.
    Delay,
    /// Duplicated frames.
    Duplicate,
    /// Corrupted frames.
    Corrupt,
    /// Noise on serial links.
    SerialNoise,
    /// The heart process is killed.
    HeartKilled,
    /// The hands process is killed.
    HandsKilled,
    /// The heart process stalls.
    Pause,
    /// A power failure.
    PowerCut,
    /// A clock drifts.
    ClockRate,
    /// An agent fails to start its service.
    StartFails,
    /// An agent fails to stop its service.
    StopFails,
    /// An agent hangs.
    Hang,
    /// An agent is slow.
    Slow,
    /// An operator's command.
    Operator,
    /// Replayed frames.
    Replay,
    /// Repeated bursts of loss.
    Bursts,
    /// A flapping carrier.
    Flapping,
    /// Heavy-tailed latency.
    Tail,
    /// Reordered frames.
    Reorder,
    /// A flood of junk traffic.
    Flood,
    /// Both daemon processes are killed.
    AllKilled,
    /// All nodes stall at once.
    PauseAll,
    /// A node freezes without noticing.
    Freeze,
    /// A node is suspended, and notices.
    Suspend,
    /// The heart process is short of CPU.
    Starved,
    /// The state directory is lost.
    StateLost,
    /// A state file or a replica's log is damaged.
    StateTorn,
    /// An old state directory is restored.
    StateOld,
    /// The wall clock steps.
    WallClock,
    /// A start fakes its success.
    StartLies,
    /// A service's state differs from what its agent reports.
    StatusLies,
    /// The nodes' configurations differ.
    Configuration,
    /// Two hosts use one node name.
    Clone,
    /// A command runs on all nodes at once.
    Both,
    /// A node restarts with a changed configuration.
    Reload,
    /// Frames are replayed to a starting daemon.
    ReplayNewborn,
    /// Undelivered frames are replayed.
    ReplayUnheard,
    /// Frames are forged with the key.
    Forged,
    /// A node is short of memory.
    OutOfMemory,
    /// No agent can be run.
    ForkFails,
    /// The disk is full.
    DiskFull,
    /// The disk is unreadable.
    DiskUnreadable,
    /// One disk write fails.
    SyncFails,
    /// Disk writes hang.
    DiskHangs,
    /// An agent dies during its job.
    Dies,
    /// A node has a different key.
    WrongKey,
    /// A group is stopped behind the daemon's back.
    ByHand,
    /// Frames are forged without the key.
    Keyless,
    /// Malformed frames.
    Malformed,
    /// A service crashes.
    ServiceDies,
    /// A service hangs or refuses clients.
    ServiceHangs,
    /// A ping node stops responding.
    Unanswered,
    /// A node's disk and clock are reverted.
    Anew,
    /// A switch port drops all traffic.
    Port,
    /// The router stops responding.
    Router,
    /// Maintenance begins or ends.
    Maintenance,
    /// An application's leader moves.
    Led,
    /// An application has no leader.
    Leaderless,
    /// A leader check gets no response.
    Mute,
    /// A witness or a fence is broken.
    Witness,
}

impl Fault {
    /// Every kind of fault.
    pub const ALL: [Fault; 67] = [
        Fault::Loss,
        Fault::Burst,
        Fault::Partition,
        Fault::Filter,
        Fault::OneWay,
        Fault::Partial,
        Fault::Carrier,
        Fault::Delay,
        Fault::Duplicate,
        Fault::Corrupt,
        Fault::SerialNoise,
        Fault::HeartKilled,
        Fault::HandsKilled,
        Fault::Pause,
        Fault::PowerCut,
        Fault::ClockRate,
        Fault::StartFails,
        Fault::StopFails,
        Fault::Hang,
        Fault::Slow,
        Fault::Operator,
        Fault::Replay,
        Fault::Bursts,
        Fault::Flapping,
        Fault::Tail,
        Fault::Reorder,
        Fault::Flood,
        Fault::AllKilled,
        Fault::PauseAll,
        Fault::Freeze,
        Fault::Suspend,
        Fault::Starved,
        Fault::StateLost,
        Fault::StateTorn,
        Fault::StateOld,
        Fault::WallClock,
        Fault::StartLies,
        Fault::StatusLies,
        Fault::Configuration,
        Fault::Clone,
        Fault::Both,
        Fault::Reload,
        Fault::ReplayNewborn,
        Fault::ReplayUnheard,
        Fault::Forged,
        Fault::OutOfMemory,
        Fault::ForkFails,
        Fault::DiskFull,
        Fault::DiskUnreadable,
        Fault::SyncFails,
        Fault::DiskHangs,
        Fault::Dies,
        Fault::WrongKey,
        Fault::ByHand,
        Fault::Keyless,
        Fault::Malformed,
        Fault::ServiceDies,
        Fault::ServiceHangs,
        Fault::Unanswered,
        Fault::Anew,
        Fault::Port,
        Fault::Router,
        Fault::Maintenance,
        Fault::Led,
        Fault::Leaderless,
        Fault::Mute,
        Fault::Witness,
    ];

    /// Returns the name used in the simulator's output.
    pub fn id(self) -> &'static str {
        IDS.iter().find(|(fault, _)| *fault == self).map_or("?", |(_, id)| id)
    }
}

const IDS: [(Fault, &str); 67] = [
    (Fault::Loss, "loss"),
    (Fault::Burst, "burst"),
    (Fault::Partition, "partition"),
    (Fault::Filter, "filter"),
    (Fault::OneWay, "one-way"),
    (Fault::Partial, "partial"),
    (Fault::Carrier, "carrier"),
    (Fault::Delay, "delay"),
    (Fault::Duplicate, "duplicate"),
    (Fault::Corrupt, "corrupt"),
    (Fault::SerialNoise, "serial-noise"),
    (Fault::HeartKilled, "heart-killed"),
    (Fault::HandsKilled, "hands-killed"),
    (Fault::Pause, "pause"),
    (Fault::PowerCut, "power-cut"),
    (Fault::ClockRate, "clock-rate"),
    (Fault::StartFails, "start-fails"),
    (Fault::StopFails, "stop-fails"),
    (Fault::Hang, "hang"),
    (Fault::Slow, "slow"),
    (Fault::Operator, "operator"),
    (Fault::Replay, "replay"),
    (Fault::Bursts, "bursts"),
    (Fault::Flapping, "flapping"),
    (Fault::Tail, "tail"),
    (Fault::Reorder, "reorder"),
    (Fault::Flood, "flood"),
    (Fault::AllKilled, "all-killed"),
    (Fault::PauseAll, "pause-all"),
    (Fault::Freeze, "freeze"),
    (Fault::Suspend, "suspend"),
    (Fault::Starved, "starved"),
    (Fault::StateLost, "state-lost"),
    (Fault::StateTorn, "state-torn"),
    (Fault::StateOld, "state-old"),
    (Fault::WallClock, "wall-clock"),
    (Fault::StartLies, "start-lies"),
    (Fault::StatusLies, "status-lies"),
    (Fault::Configuration, "configuration"),
    (Fault::Clone, "clone"),
    (Fault::Both, "both"),
    (Fault::Reload, "reload"),
    (Fault::ReplayNewborn, "replay-newborn"),
    (Fault::ReplayUnheard, "replay-unheard"),
    (Fault::Forged, "forged"),
    (Fault::OutOfMemory, "out-of-memory"),
    (Fault::ForkFails, "fork-fails"),
    (Fault::DiskFull, "disk-full"),
    (Fault::DiskUnreadable, "disk-unreadable"),
    (Fault::SyncFails, "sync-fails"),
    (Fault::DiskHangs, "disk-hangs"),
    (Fault::Dies, "dies"),
    (Fault::WrongKey, "wrong-key"),
    (Fault::ByHand, "by-hand"),
    (Fault::Keyless, "keyless"),
    (Fault::Malformed, "malformed"),
    (Fault::ServiceDies, "service-dies"),
    (Fault::ServiceHangs, "service-hangs"),
    (Fault::Unanswered, "unanswered"),
    (Fault::Anew, "anew"),
    (Fault::Port, "port"),
    (Fault::Router, "router"),
    (Fault::Maintenance, "maintenance"),
    (Fault::Led, "led"),
    (Fault::Leaderless, "leaderless"),
    (Fault::Mute, "mute"),
    (Fault::Witness, "witness"),
];

/// How often each fault was injected.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Injected(BTreeMap<Fault, u64>);

impl Injected {
    pub(crate) fn count(&mut self, fault: Fault) {
        *self.0.entry(fault).or_default() += 1;
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Injected) {
        for (fault, times) in &other.0 {
            *self.0.entry(*fault).or_default() += times;
        }
    }

    /// Returns how often a fault was injected.
    pub fn times(&self, fault: Fault) -> u64 {
        self.0.get(&fault).copied().unwrap_or(0)
    }

    /// Returns the number of different faults injected.
    pub fn kinds(&self) -> usize {
        self.0.values().filter(|times| **times > 0).count()
    }

    /// Returns the total number of faults injected.
    pub fn total(&self) -> u64 {
        self.0.values().sum()
    }
}

impl fmt::Display for Injected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<String> =
            Fault::ALL.iter().map(|fault| format!("{} {}", fault.id(), self.times(*fault))).collect();
        f.write_str(&words.join(", "))
    }
}
