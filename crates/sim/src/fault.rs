//! The kinds of fault that the simulator injects, and counts of them. See docs/develop/testing.md for faults that are
//! not simulated.

use std::collections::BTreeMap;
use std::fmt;

/// A kind of injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fault {
    Loss,
    Burst,
    Partition,
    Filter,
    OneWay,
    Partial,
    Carrier,
    Delay,
    Duplicate,
    Corrupt,
    SerialNoise,
    HeartKilled,
    HandsKilled,
    Pause,
    PowerCut,
    ClockRate,
    StartFails,
    StopFails,
    Hang,
    Slow,
    Operator,
    Replay,
    Bursts,
    Flapping,
    Tail,
    Reorder,
    Flood,
    AllKilled,
    PauseAll,
    Freeze,
    Suspend,
    Starved,
    StateLost,
    StateTorn,
    StateOld,
    WallClock,
    StartLies,
    StatusLies,
    Configuration,
    Clone,
    Both,
    Reload,
    ReplayNewborn,
    ReplayUnheard,
    Forged,
    OutOfMemory,
    ForkFails,
    DiskFull,
    DiskUnreadable,
    SyncFails,
    DiskHangs,
    Dies,
    WrongKey,
    ByHand,
    Keyless,
    Malformed,
    ServiceDies,
    ServiceHangs,
    Unanswered,
    Anew,
    Port,
    Router,
    Maintenance,
    Led,
    Leaderless,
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
