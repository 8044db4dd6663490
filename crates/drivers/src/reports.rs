//! The messages from background tasks to the main loop of the hands process.

use std::time::Duration;
use systole_observer::ObserverEvent;
use systole_observer::findings::{FindingOrigin, FindingSource};
use systole_observer::incidents::ServiceInterruption;
use systole_observer::unanswered::MonitorReport;
use systole_protocol::bridge::LogLevel;
use systole_protocol::decision::DecisionStage;
use systole_protocol::{DrillReport, Finding, FindingDetail, FindingKey};
use systole_types::status::VolumeSpace;
use systole_types::{Event, GroupId, Input};

/// A message from a background task to the main loop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TaskReport {
    /// An input that is passed to the core unchanged.
    Input(Input),
    /// The interfaces of a group's addresses. See `ToHeart::Placed`.
    Placed {
        group: GroupId,
        interfaces: Vec<String>,
        lacks: Option<String>,
    },
    /// The node's own addresses on this interface have changed.
    Readdressed(String),
    /// The lag that a group's mirror has just reported, if it knows it.
    MirrorLag {
        group: GroupId,
        lag: Option<Duration>,
    },
    /// The space that a group's mounted volume has just reported.
    VolumeSpace { group: GroupId, space: VolumeSpace },
    /// A job has reached a stage, or a service has passed its first health check.
    Reached {
        group: GroupId,
        stage: DecisionStage,
    },
    /// A service of an active group was down, which the core learns late or never.
    Interrupted(ServiceInterruption),
    /// What the monitoring of an active group has seen.
    Monitored(GroupId, MonitorReport),
    /// A step of `systole drill --scheduled`.
    ScheduledDrill(DrillReport),
    /// A line for the log.
    Log { level: LogLevel, text: String },
    /// An event for the log and the history that the hands process observed itself.
    Event(Event),
    /// All lasting problems that one source has now. The main loop logs and notifies the new ones, and
    /// resolves those that are no longer listed. A source without a result sends nothing.
    Findings(FindingOrigin, Vec<Finding>),
    /// Something that the observer has concluded.
    Observed(ObserverEvent),
    /// Replaces the list of problems that one monitor reports. The monitor does its own logging.
    Listed(FindingSource, Vec<FindingDetail>),
}

impl TaskReport {
    /// The result of a check that has at most one finding, whose key is `about`.
    pub fn finding(about: impl Into<FindingKey>, finding: Option<Finding>) -> TaskReport {
        TaskReport::Findings(FindingOrigin::Check(about.into()), Vec::from_iter(finding))
    }

    /// The same for a problem that degrades the status, and concerns no particular group.
    pub fn problem(about: impl Into<FindingKey>, text: Option<String>) -> TaskReport {
        let about = about.into();
        TaskReport::finding(about.clone(), text.map(|text| Finding::new(about, text)))
    }

    /// The same for a problem of the group with the key `group`.
    pub fn group_problem(about: FindingKey, group: &str, text: Option<String>) -> TaskReport {
        let finding = text.map(|text| Finding {
            group: Some(group.to_owned()),
            ..Finding::new(about.clone(), text)
        });
        TaskReport::finding(about, finding)
    }

    /// The same for a finding that leaves the status fine.
    pub fn remark(about: impl Into<FindingKey>, text: Option<String>) -> TaskReport {
        let about = about.into();
        let finding = text.map(|text| Finding {
            remark: true,
            ..Finding::new(about.clone(), text)
        });
        TaskReport::finding(about, finding)
    }
}
