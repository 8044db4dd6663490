//! Everything that can be due in the world.
//! Not here: what comes of it (passing.rs).

use crate::acting::Kept;
use crate::acting::fence::Shot;
use crate::acting::witness::Errand;
use crate::asking::Round;
use crate::parcel::Parcel;
use crate::script::Trouble;
use systole_core::JobId;

/// Something that will happen.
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
    /// Hands asks the wire once more, or has the answer.
    Asks(Round),
    /// The kernel takes the addresses away that heart has not refreshed since that time of its clock.
    Expires {
        node: usize,
        until: u64,
    },
    /// Hands knows whether the machine of another node is there.
    Examined {
        node: usize,
        hands_life: u64,
        other: usize,
        answered: bool,
    },
    /// Hands has asked who is there on some interfaces.
    Looks {
        node: usize,
        hands_life: u64,
        id: u64,
    },
    /// Hands asks for the pulse, or has the answer.
    Pulse {
        node: usize,
        other: usize,
    },
    /// Something is on its way to the witness, or back.
    Witness {
        node: usize,
        errand: Box<Errand>,
    },
    /// Writers confirm writes, and hands looks after the copies.
    Copies,
    /// A fence has done its work.
    Fence(Shot),
    Turn {
        id: u64,
    },
    /// An application has chosen where it leads.
    Leads {
        group: usize,
        to: Option<usize>,
        choice: u64,
    },
    /// Hands asks whether its node leads.
    Page {
        node: usize,
        hands_life: u64,
    },
    /// Heart pings all hosts.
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
    /// A service that was started so badly dies or hangs.
    Fails {
        node: usize,
        group: usize,
        job: JobId,
    },
    /// Hands sees that a service is dead or hangs.
    Seen {
        node: usize,
        hands_life: u64,
        group: usize,
        down: u64,
    },
    /// By now something must have been done about it.
    SeenTo {
        node: usize,
        hands_life: u64,
        group: usize,
        down: u64,
    },
}
