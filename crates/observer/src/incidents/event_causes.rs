//! The events that tell more about an incident than the status does.

use crate::incidents::{IncidentNames, ReportedEvent};
use systole_protocol::health::ProblemCause;
use systole_types::Event;
use systole_types::api::cause::{GroupCause, StartCause, StopCause};
use systole_types::api::output::{GroupChange, MaintenanceStep, ReplicationChange};

/// Returns the cause that an event reveals. It may never show in a status.
pub fn cause_of(reported: &ReportedEvent, names: &IncidentNames) -> Option<ProblemCause> {
    let event = match reported {
        ReportedEvent::Event(event) => event,
        ReportedEvent::Died(node) => return Some(ProblemCause::DaemonCrash(node.clone())),
        ReportedEvent::Found(_) | ReportedEvent::Resolved(_) => return None,
    };
    let label = |key: &str| names.group(key).to_owned();
    Some(match event {
        Event::MoveFailed { key, .. } => ProblemCause::MoveFailed(label(key)),
        Event::Group {
            key, change, cause, ..
        } => match (change, cause) {
            (_, Some(GroupCause::Start(StartCause::Switchover | StartCause::PeerShuttingDown)))
            | (
                _,
                Some(GroupCause::Stop {
                    cause: StopCause::Operator | StopCause::Failback | StopCause::Drained,
                    ..
                }),
            ) => ProblemCause::Switchover,
            (_, Some(GroupCause::Restart)) => ProblemCause::GroupRestart,
            (
                _,
                Some(GroupCause::Stop {
                    cause: StopCause::Stopped,
                    ..
                }),
            ) => ProblemCause::GroupStopped(label(key)),
            (GroupChange::Restarting | GroupChange::Failed, _)
            | (_, Some(GroupCause::Start(StartCause::FailedOnPeer))) => {
                ProblemCause::ServiceFailed(label(key))
            }
            _ => return None,
        },
        _ => return None,
    })
}

/// Returns whether an event needs attention, although it leaves no problem in the status.
pub fn is_warning(event: &Event) -> bool {
    matches!(
        event,
        Event::HandsDown
            | Event::AssertionFailed { .. }
            | Event::ShutdownIncomplete { .. }
            | Event::OverridesLifted { .. }
            | Event::StoreRolledBack { .. }
            | Event::Replication {
                change: ReplicationChange::Overridden,
                ..
            }
            | Event::Maintenance {
                step: MaintenanceStep::Leaves,
                ..
            }
    )
}

/// Returns whether this node is the one to warn that a maintenance is about to expire.
pub fn is_end_of_maintenance(event: &Event) -> bool {
    matches!(
        event,
        Event::Maintenance {
            step: MaintenanceStep::EndsSoon,
            elsewhere: false,
            ..
        }
    )
}
