//! Decides what happens to the resources inside the groups of one node: which to start and stop, in
//! what order, and what a failure or an edit of haresources means. Begin with [`Supervisor`].
//!
//! | module | contents |
//! | --- | --- |
//! | `definition`, `state`, `supervisor` | the groups, their members, and the state of each resource |
//! | `action`, `execution` | what the supervisor asks of a driver, and how a procedure waits for it |
//! | `job`, `start`, `stop`, `inspect` | the procedures that carry out the core's jobs |
//! | `sharing` | services that several groups use |
//! | `changes`, `removal` | the difference from the previous daemon's groups, and its stops |
//! | `probation`, `containment`, `review` | additions that have not worked yet |

mod action;
mod changes;
mod containment;
mod definition;
mod execution;
mod inspect;
mod job;
mod probation;
mod removal;
mod review;
mod sharing;
mod start;
mod state;
mod stop;
mod supervisor;

#[cfg(test)]
mod tests;

pub use action::{
    Action, AgentStatus, Event, MailOccasion, Reply, SavedPart, ServiceStop, Severity,
};
pub use changes::{PreviousRun, dropped};
pub use containment::FailureResponse;
pub use definition::{MemberDefinition, NodeConfiguration, members};
pub use execution::{Execution, Procedure, Progress, ResourceLock, Turn};
pub use inspect::EndCheck;
pub use job::{JobProcedure, Monitoring};
pub use probation::{Probation, Probations};
pub use removal::Removal;
pub use review::{ChangeReview, ExitedAddition};
pub use state::{GroupHandle, MemberRef, ResourceId, StatusEvidence};
pub use supervisor::{AdoptionDeadline, Supervisor};
