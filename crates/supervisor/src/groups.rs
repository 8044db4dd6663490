//! Decides what happens to the resources inside the groups of one node: which to start and stop, in
//! what order, and what a failure or an edit of haresources means. Begin with [`Supervisor`].
//!
//! | module | contents |
//! | --- | --- |
//! | `definition`, `state`, `lifecycle`, `supervisor` | the groups, their members, and the state of each member |
//! | `action`, `execution` | what the supervisor asks of a driver, and how a procedure waits for it |
//! | `job`, `start`, `stop`, `inspect`, `resume` | the procedures that carry out the core's jobs |
//! | `sharing` | services that several groups use |
//! | `dependencies`, `health` | what each member needs and is needed for, and how it fares |
//! | `supervision`, `checks`, `failure`, `repair`, `hung_disk` | the monitoring of each member, and what follows its failure |
//! | `changes`, `removal` | the difference from the groups that ran before, and its stops |
//! | `reload`, `saved` | a new configuration while the daemon runs, and the state for the next daemon |
//! | `probation`, `containment`, `review`, `outcome` | additions that have not worked yet, and the result of a change |

mod action;
mod changes;
mod checks;
mod containment;
mod definition;
mod dependencies;
mod execution;
mod failure;
mod health;
mod hung_disk;
mod inspect;
mod job;
mod lifecycle;
mod outcome;
mod probation;
mod reload;
mod removal;
mod repair;
mod resume;
mod review;
mod saved;
mod sharing;
mod start;
mod state;
mod stop;
mod supervision;
mod supervisor;

#[cfg(test)]
mod tests;

pub use action::{
    Action, AgentStatus, Event, MailOccasion, Reply, SaveUrgency, ServiceStop, Severity,
};
pub use checks::{CheckExcuse, CheckReport, CheckResponse};
pub use definition::{MemberDefinition, NodeConfiguration, members};
pub use execution::{Execution, Procedure, Progress, ResourceLock, Turn};
pub use failure::FailureResponse;
pub use health::{Clients, GroupHealth, MemberHealth};
pub use hung_disk::{BlockedThread, DiskMonitor};
pub use inspect::EndCheck;
pub use job::{JobProcedure, Monitoring};
pub use outcome::{ChangeState, OpenChange};
pub use probation::{Probation, Probations};
pub use reload::ReplacedGroups;
pub use removal::Removal;
pub use repair::MemberRepair;
pub use review::{ChangeReview, DueFailure};
pub use saved::{AdoptionDeadline, SavedState};
pub use state::{GroupHandle, MemberRef, ResourceId, StatusEvidence};
pub use supervision::Duty;
pub use supervisor::Supervisor;
