//! The events that can be scheduled. See event_loop.rs for their dispatch.

use crate::actions::PendingWrite;
use crate::actions::fence::SimFenceRequest;
use crate::actions::witness::WitnessTraffic;
use crate::network::arp_probe::ArpRound;
use crate::network::frame::InFlightFrame;
use crate::node::hands::TaskId;
use crate::script::LastingFault;
use systole_types::JobId;
use systole_types::switchover::MoveTask;

/// A scheduled event.
#[derive(Debug, Clone)]
pub(crate) enum ScheduledEvent {
    Arrive {
        from: usize,
        to: usize,
        link: usize,
        parcel: InFlightFrame,
    },
    /// A task of the supervisor's driver continues.
    Task {
        node: usize,
        id: TaskId,
    },
    /// The heart process reads the reports on groups that have accumulated.
    BatchDue {
        node: usize,
    },
    /// A defective service exits after its start.
    ServiceExits {
        node: usize,
        word: String,
        started_at: u64,
    },
    /// A step of a voluntary move ends, or reports its progress.
    MoveStep {
        node: usize,
        hands_life: u64,
        group: usize,
        task: MoveTask,
    },
    /// A hands process runs its periodic checks.
    ObserverRound {
        node: usize,
        hands_life: u64,
    },
    HandsReady {
        node: usize,
        life: u64,
        hands_life: u64,
    },
    Released {
        node: usize,
        hands_life: u64,
    },
    Boot {
        node: usize,
        life: u64,
    },
    FaultEnds {
        trouble: LastingFault,
        era: u64,
    },
    /// The next ARP probe of a round is sent, or the round ends.
    ArpProbe(ArpRound),
    /// The addresses whose lifetime ends at `until`, on the node's clock, expire.
    Expires {
        node: usize,
        until: u64,
    },
    /// A burst of probes to a peer's host ends.
    Examined {
        node: usize,
        hands_life: u64,
        other: usize,
        answered: bool,
    },
    /// A round of neighbour probes ends.
    NeighbourProbe {
        node: usize,
        hands_life: u64,
        id: u64,
    },
    /// A host probe is sent, answered, or times out.
    HostProbe {
        node: usize,
        other: usize,
    },
    /// A message to or from the witness arrives.
    Witness {
        node: usize,
        traffic: Box<WitnessTraffic>,
    },
    /// Primaries commit a write, and replica scripts run.
    Replication,
    /// A request to a fence device completes.
    Fence(SimFenceRequest),
    FaultPhase {
        id: u64,
    },
    /// An application's leader election ends.
    ElectionEnds {
        group: usize,
        to: Option<usize>,
        choice: u64,
    },
    /// A node checks whether it is the leader of each application that a group follows.
    LeaderCheck {
        node: usize,
        hands_life: u64,
    },
    /// A node pings all ping nodes.
    Pings {
        node: usize,
        life: u64,
    },
    WriteEnds {
        node: usize,
        hands_life: u64,
        kept: PendingWrite,
        is_retry: bool,
    },
    Replayed {
        to: usize,
    },
    /// A faulty service crashes or hangs after its start.
    Fails {
        node: usize,
        group: usize,
        job: JobId,
    },
    /// The hands process detects a crashed or hung service.
    FailureDetected {
        node: usize,
        hands_life: u64,
        group: usize,
        down: u64,
    },
    /// The deadline for the core's reaction to a failed service passes.
    ReactionDeadline {
        node: usize,
        hands_life: u64,
        group: usize,
        down: u64,
    },
}
