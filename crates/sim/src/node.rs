//! The state of one simulated node: its disk, its clock, and both daemon processes.

pub mod agents;
pub(crate) mod checks;
pub mod hands;
mod jobs;
pub(crate) mod leaders;
pub mod logic;
pub(crate) mod moves;
pub(crate) mod observer;
mod services;

use crate::actions::PendingWrite;
use crate::clock::DriftingClock;
use crate::network::environment::NodeEnvironment;
use crate::network::frame::InFlightFrame;
use crate::network::rejected::KnownSources;
use crate::node::agents::SimResource;
use crate::node::hands::SimHands;
use crate::node::logic::NodeLogic;
use crate::node::observer::SimObserver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use systole_types::grant::GrantRecords;
use systole_types::overrides::OverrideSet;
use systole_types::{
    ClusterSettings, Generation, GroupId, Input, LeaderState, MaintenanceRecord, Message, Moment,
    NodeName, QuorumRecord, Sequence,
};
use systole_wire::TextStream;

/// The persistent state, which survives a power failure.
#[derive(Debug, Clone, Default)]
pub struct SimDisk {
    /// The byte that is repeated to form the node's UUID.
    pub identity: u8,
    /// The last saved generation, a number that grows with every start of the daemon.
    pub generation: u64,
    /// For each peer, the generation and sequence number of its newest message, and the groups that
    /// it failed to stop.
    pub peers: BTreeMap<NodeName, (Generation, Sequence, BTreeSet<GroupId>)>,
    /// The maintenance record, and the wall-clock second at which it was written.
    pub maintenance: Option<(MaintenanceRecord, u64)>,
    /// The groups that have run here during that maintenance.
    pub maintained: BTreeSet<GroupId>,
    /// The persisted quorum rule.
    pub quorum_record: Option<QuorumRecord>,
    /// The saved write grants (permissions to commit without a replica).
    pub grants: GrantRecords,
    /// The drained nodes and stopped groups.
    pub overrides: OverrideSet,
}

/// The faults of a disk, as counts of active faults.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DiskFaultCounts {
    pub(crate) full: u32,
    pub(crate) unreadable: u32,
    pub(crate) hangs: u32,
    /// The number of coming writes that fail.
    pub(crate) sync_fails: u32,
    /// The current generation could not be persisted at start-up.
    pub(crate) unwritten: bool,
}

/// An input that waits for a stalled heart process.
#[derive(Debug, Clone)]
pub(crate) enum QueuedInput {
    Input(Input),
    /// A frame, with the time at which it reached the host.
    Frame {
        at: u64,
        from: usize,
        link: usize,
        parcel: InFlightFrame,
    },
}

/// A node of the simulated cluster.
#[derive(Debug, Clone)]
pub struct SimNode {
    /// The name in ha.cf.
    pub name: NodeName,
    /// The configuration in use.
    pub settings: Arc<ClusterSettings>,
    /// A changed configuration, which takes effect at the next start.
    pub next_settings: Option<ClusterSettings>,
    /// The heart process. `None` while the node is off or the process is dead.
    pub core: Option<NodeLogic>,
    /// True if the node runs Linux-HA Heartbeat, for which no invariants are checked.
    pub legacy: bool,
    /// The state directory.
    pub disk: SimDisk,
    /// A backup of the disk, taken at the first start.
    pub backup: SimDisk,
    /// The error of the wall clock, in seconds.
    pub wall_error_s: i64,
    /// The monotonic clock.
    pub clock: DriftingClock,
    /// The actual state of each group.
    pub resources: Vec<SimResource>,
    /// Counts the starts and ends of the heart process. Events scheduled under an earlier value are
    /// dropped.
    pub(crate) incarnation: u64,
    pub(crate) hands: SimHands,
    pub(crate) hands_up: bool,
    /// When the latest hands process became ready.
    pub(crate) hands_up_at: u64,
    pub(crate) hands_incarnation: u64,
    /// The time until which the previous hands process is still stopping services. The next hands
    /// process waits for it.
    pub(crate) releasing_until: Option<u64>,
    /// The shutdown messages to send after a crash once all groups have stopped, and the time until
    /// which they are useful.
    pub(crate) final_messages: (Vec<Message>, u64),
    /// When the core wants to be woken, in the world's time.
    pub(crate) wake: u64,
    /// Caches the last conversion of a wake-up time: the time on the node's clock, how long that
    /// clock has been frozen, and the resulting simulation time.
    pub(crate) wake_cache: (Moment, u64, u64),
    /// The end of the current stall or freeze.
    pub(crate) paused_until: Option<u64>,
    /// The time from which the kernel runs without a daemon, and so rejects heartbeats.
    pub(crate) refuses_from: Option<u64>,
    /// The start of the current freeze, and whether the node will notice it.
    pub(crate) frozen: Option<(u64, bool)>,
    /// The end of the last freeze that the node did not notice.
    pub(crate) thawed_at: Option<u64>,
    /// When the last freeze ended, whether or not the node noticed it.
    pub(crate) freeze_ended_at: Option<u64>,
    /// The number of disk writes in progress.
    pub(crate) pending_writes: u32,
    /// The latest write of each file whose content can go back.
    pub(crate) newest_writes: Vec<PendingWrite>,
    /// A new generation is waiting for the next hands process to persist it.
    pub(crate) generation_unsaved: bool,
    pub(crate) disk_faults: DiskFaultCounts,
    /// The number of active faults that give this node an authentication key which no other node
    /// has.
    pub(crate) wrong_key: u32,
    /// When the addresses were last renewed.
    pub(crate) renewed_at: u64,
    /// When the node was last in maintenance, and the latest end of maintenance that it knew of.
    pub(crate) maintained: Option<(u64, u64)>,
    pub(crate) waiting: Vec<QueuedInput>,
    /// The reports on groups that the heart process has not read yet.
    pub(crate) batch: Vec<Input>,
    /// The serial receive buffer of each link.
    pub(crate) streams: Vec<TextStream>,
    /// The senders from which the daemon has accepted frames since it started.
    pub(crate) known_sources: KnownSources,
    /// For each link, the number of active faults that unplug it.
    pub(crate) pulled: Vec<u32>,
    /// The last moment at which all links were unplugged.
    pub(crate) unplugged_at: Option<u64>,
    /// The node's power, switch ports and probes.
    pub(crate) environment: NodeEnvironment,
    pub(crate) observer: Option<Box<SimObserver>>,
    /// For each group, the last result of the leader check that was reported to the core.
    pub(crate) reported_leaders: Vec<Option<LeaderState>>,
    /// The last moment at which the heart process was not running.
    pub(crate) away_at: Option<u64>,
    /// When the node last got a wrong key, or the right one again.
    pub(crate) key_changed_at: Option<u64>,
    /// The total time for which the daemon has been stalled since it started.
    pub(crate) paused_ns: u64,
    pub(crate) booted_at: u64,
}

impl SimNode {
    /// Is the heart process alive and not stalled?
    pub fn runs(&self) -> bool {
        self.core.is_some() && self.paused_until.is_none()
    }

    /// Returns the generation that the core currently uses.
    pub(crate) fn generation_in_force(&self) -> Option<u64> {
        self.core
            .as_ref()
            .and_then(NodeLogic::generation)
            .map(|generation| generation.0)
    }

    /// Returns the groups whose addresses the daemon renews.
    pub(crate) fn renewed(&mut self) -> impl Iterator<Item = (GroupId, &mut SimResource)> {
        let entitled = self
            .core
            .as_ref()
            .map(NodeLogic::entitled)
            .unwrap_or_default();
        let all = self
            .settings
            .groups
            .iter()
            .map(|group| group.id)
            .zip(&mut self.resources);
        all.filter(move |(group, _)| entitled.contains(group))
    }

    /// Returns how long the node has been running at simulation time `now`: its clock reading minus
    /// the time spent stalled.
    pub(crate) fn own_time(&self, now: u64) -> u64 {
        self.clock.shows(now).0.saturating_sub(self.paused_ns)
    }
}
