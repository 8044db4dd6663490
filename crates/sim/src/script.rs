//! Scripts: a cluster and the timed actions applied to it. Seeds, stories and rehearsals all produce actions as plain
//! values, so that they can be printed and shrunk. See acting.rs for their effects.

mod error;
mod faults;
mod text;
mod trouble;

use crate::fault::Fault;
use crate::plan::Plan;
use systole_core::Ask;

pub use error::ScriptError;
pub use text::{Misread, read, words};
pub use trouble::{Ailment, FenceFault, Misdeed, Trouble};

/// A cluster, a random seed, and actions in chronological order.
#[derive(Debug, Clone)]
pub struct Script {
    /// The seed for packet loss, latencies and the durations of agents. It does not affect the actions.
    pub dice: u64,
    /// The cluster.
    pub plan: Plan,
    /// The actions.
    pub acts: Vec<Step>,
    /// The checks after the last action.
    pub ending: Ending,
}

/// An act and its time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// Milliseconds since the beginning.
    pub at_ms: u64,
    /// The action.
    pub act: Act,
}

/// How a run ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// `ms` milliseconds after the last act.
    After { ms: u64 },
    /// All faults are repaired. The cluster must then run every group, stay stable, and survive the loss of one node.
    Mended,
}

/// An action on the cluster. Nodes, links and groups are indexes into the plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Act {
    /// Starts the daemon, unless it is running.
    Boot { node: usize },
    /// Cuts the node's power, and restores it after `back_ms`, if given.
    PowerCut { node: usize, back_ms: Option<u64> },
    /// Kills the heart process.
    KillHeart { node: usize },
    /// Kills the hands process, which is restarted at once.
    KillHands { node: usize },
    /// Stalls the heart process.
    Pause { node: usize, ms: u64 },
    /// Kills both processes at once, so that neither releases anything. Restarts the daemon after `back_ms`, if given.
    KillBoth { node: usize, back_ms: Option<u64> },
    /// An operator runs a command.
    Ask { node: usize, ask: Ask },
    /// An attacker replays recorded frames.
    Replay { to: usize },
    /// An attacker replays frames that were never delivered.
    ReplayUnheard { to: usize },
    /// Kills the heart process, and replays recorded frames to it as it restarts.
    ReplayNewborn { to: usize },
    /// An attacker with the key forges a message of a node, numbered far ahead.
    Forge {
        from: usize,
        to: usize,
        /// Raises the generation instead of the sequence number.
        life: bool,
    },
    /// An attacker without the key forges shutdown messages, claims and legacy standby requests.
    Keyless { from: usize, to: usize },
    /// Delivers truncated, concatenated or corrupted frames.
    Malformed { to: usize },
    /// An operator manually removes the address and stops a service of a group.
    ByHand { node: usize, group: usize },
    /// The next write to the state directory fails.
    SyncFails { node: usize },
    /// Stalls the heart process on all nodes.
    PauseAll { ms: u64 },
    /// Freezes the whole node, including its clock and its addresses. With `told` the node notices afterwards, as after
    /// a suspend; a paused VM does not.
    Freeze { node: usize, ms: u64, told: bool },
    /// Damages persistent state, which the daemon notices at its next start.
    Harm { node: usize, harm: Harm },
    /// Cuts the power and reverts disk and clock, as on a read-only image, so that the next incarnation reuses the
    /// generation number. An attacker then replays the responses that the previous incarnation received.
    Anew { node: usize, back_ms: u64 },
    /// The wall clock steps.
    StepClock { node: usize, seconds: i64 },
    /// An operator runs the same command on all nodes at once.
    AskAll { ask: Ask },
    /// The operator changes a file of one node and restarts it.
    Reload { node: usize },
    /// Starts a fault that lasts for `ms`, or until everything is repaired.
    Trouble { trouble: Trouble, ms: Option<u64> },
    /// Moves the leader of the application that a group follows to this node.
    Lead { node: usize, group: usize },
    /// Restarts the witness host, or empties the witness store.
    WitnessForgets,
    /// Repairs all faults: links, agents, stalls and power.
    Mend,
}

/// Damage to the persistent state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    /// Its replicas lose their newest commits, as with a write cache at a power cut. The state directory is intact.
    LogTail,
    /// All state files are lost.
    Lost,
    /// One state file is unreadable.
    Torn,
    /// The state files are restored to their contents at the first start.
    Old,
}

impl Act {
    /// Returns the kind of fault, or `None` for booting and repairing.
    pub fn fault(&self) -> Option<Fault> {
        Some(match self {
            Act::Boot { .. } | Act::Mend => return None,
            Act::PowerCut { .. } => Fault::PowerCut,
            Act::KillHeart { .. } => Fault::HeartKilled,
            Act::KillHands { .. } => Fault::HandsKilled,
            Act::Pause { .. } => Fault::Pause,
            Act::Ask { ask: Ask::Maintain { .. } | Ask::EndMaintenance, .. } => Fault::Maintenance,
            Act::Ask { .. } => Fault::Operator,
            Act::Replay { .. } => Fault::Replay,
            Act::ReplayUnheard { .. } => Fault::ReplayUnheard,
            Act::ReplayNewborn { .. } => Fault::ReplayNewborn,
            Act::Forge { .. } => Fault::Forged,
            Act::Keyless { .. } => Fault::Keyless,
            Act::Malformed { .. } => Fault::Malformed,
            Act::ByHand { .. } => Fault::ByHand,
            Act::SyncFails { .. } => Fault::SyncFails,
            Act::KillBoth { .. } => Fault::AllKilled,
            Act::PauseAll { .. } => Fault::PauseAll,
            Act::Freeze { told: false, .. } => Fault::Freeze,
            Act::Freeze { told: true, .. } => Fault::Suspend,
            Act::Harm { harm: Harm::Lost, .. } => Fault::StateLost,
            Act::Harm { harm: Harm::Torn | Harm::LogTail, .. } => Fault::StateTorn,
            Act::Harm { harm: Harm::Old, .. } => Fault::StateOld,
            Act::Anew { .. } => Fault::Anew,
            Act::StepClock { .. } => Fault::WallClock,
            Act::AskAll { .. } => Fault::Both,
            Act::Reload { .. } => Fault::Reload,
            Act::Lead { .. } => Fault::Led,
            Act::WitnessForgets => Fault::Witness,
            Act::Trouble { trouble, .. } => trouble.fault(),
        })
    }
}

impl Act {
    /// Returns the duration, if the action has one that can be shrunk.
    pub(crate) fn length_ms(&self) -> Option<u64> {
        self.clone().length_mut().copied()
    }

    pub(crate) fn length_mut(&mut self) -> Option<&mut u64> {
        match self {
            Act::Pause { ms, .. } | Act::PauseAll { ms } | Act::Freeze { ms, .. } => Some(ms),
            Act::PowerCut { back_ms: ms, .. } | Act::Trouble { ms, .. } => ms.as_mut(),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
