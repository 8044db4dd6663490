//! The events that can be scheduled. See passing.rs for their dispatch.

use crate::acting::Kept;
use crate::acting::fence::Shot;
use crate::acting::witness::Errand;
use crate::asking::Round;
use crate::parcel::Parcel;
use crate::script::Trouble;
use systole_core::JobId;

/// A scheduled event.
#[derive(Debug, Clone)]
pub(crate) enum Happening {
    Arrive {
        from: usize,
        to: usize,
        link: usize,
        parcel: Parcel,
    },
    JobEnds {
        node: usize,
        hands_life: u64,
        group: usize,
        id: JobId,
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
    Ends {
        trouble: Trouble,
        era: u64,
    },
    /// The next ARP probe of a round is sent, or the round ends.
    Asks(Round),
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
    Looks {
        node: usize,
        hands_life: u64,
        id: u64,
    },
    /// A host probe is sent, answered, or times out.
    Pulse {
        node: usize,
        other: usize,
    },
    /// A message to or from the witness arrives.
    Witness {
        node: usize,
        traffic: Box<Errand>,
    },
    /// Primaries commit a write, and replica scripts run.
    Copies,
    /// A request to a fence device completes.
    Fence(Shot),
    Turn {
        id: u64,
    },
    /// An application's leader election ends.
    Leads {
        group: usize,
        to: Option<usize>,
        choice: u64,
    },
    /// A node runs its leader checks.
    Page {
        node: usize,
        hands_life: u64,
    },
    /// A node pings all ping nodes.
    Pings {
        node: usize,
        life: u64,
    },
    Kept {
        node: usize,
        hands_life: u64,
        kept: Kept,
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
    Seen {
        node: usize,
        hands_life: u64,
        group: usize,
        down: u64,
    },
    /// The deadline for the core's reaction to a failed service passes.
    SeenTo {
        node: usize,
        hands_life: u64,
        group: usize,
        down: u64,
    },
}
