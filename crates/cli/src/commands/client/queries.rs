//! The requests that commands send to the daemon, each with its response type and timeout.

use crate::commands::status::StatusReport;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systole_protocol::apply::{ApplyRequest, ApplyResponse};
use systole_protocol::changes::{ChangeGoal, ReloadOutcome};
use systole_protocol::report::NodeReport;
use systole_protocol::text::clean;
use systole_protocol::{
    ConfigComparison, ControlResponse, DeliveryReport, DrillReport, HandsRequest, NodeHistory,
    ProbedAddress, RequestKind,
};
use systole_types::{ClusterRequest, ClusterResponse, NodeName};

/// A request to the daemon.
pub trait ControlQuery {
    type Answer;
    /// The default timeout. The daemon gives up waiting for its heart process after 2 s, so this
    /// expires only if the process that serves the socket hangs.
    const WITHIN: Duration = Duration::from_secs(5);
    fn wanted(self) -> RequestKind;
    fn read(response: ControlResponse) -> Option<Self::Answer>;
    fn with_level(&self) -> bool {
        false
    }
}

/// Defines a query without parameters.
macro_rules! query {
    ($name:ident -> $answer:ty, $seconds:literal s, $wanted:expr, $read:expr $(, level: $level:literal)?) => {
        /// A query without parameters; see [`ControlQuery`].
        pub struct $name;

        impl ControlQuery for $name {
            type Answer = $answer;
            const WITHIN: Duration = Duration::from_secs($seconds);
            fn wanted(self) -> RequestKind {
                $wanted
            }
            fn read(told: ControlResponse) -> Option<$answer> {
                Some(told).and_then($read)
            }
            $(fn with_level(&self) -> bool {
                $level
            })?
        }
    };
}

query!(StatusQuery -> StatusReport, 5 s, RequestKind::Cluster(ClusterRequest::Status), ExplainQuery::read);
query!(StatusWithLevelQuery -> StatusReport, 5 s, RequestKind::Cluster(ClusterRequest::Status), ExplainQuery::read, level: true);
query!(ReadKeys -> String, 12 s, RequestKind::Want(HandsRequest::Keys), ClusterRequest::read);
query!(OwnerPolled -> String, 1 s, RequestKind::Want(HandsRequest::OwnerPolled), ClusterRequest::read);
// The daemon looks up every resource, and saves the files.
query!(Reload -> ReloadOutcome, 60 s, RequestKind::Want(HandsRequest::Reload), |response| response.reload);
query!(Probes -> Vec<ProbedAddress>, 5 s, RequestKind::Want(HandsRequest::Probes), |response| response.probes);
// `History` and `Compare` have long timeouts, because the peers send their data in many parts.
query!(History -> BTreeMap<NodeName, NodeHistory>, 60 s, RequestKind::Want(HandsRequest::History), |response| response.history);
query!(Compare -> ConfigComparison, 60 s, RequestKind::Compare(true), |response| response.compared);
query!(HistoryRevision -> String, 5 s, RequestKind::Want(HandsRequest::HistoryRevision), ClusterRequest::read);
query!(PeerReports -> BTreeMap<NodeName, NodeReport>, 180 s, RequestKind::Want(HandsRequest::Reports), |response| response.reports);
// Recipients are notified in parallel, with a timeout of 30 s each.
query!(TestNotifications -> Vec<DeliveryReport>, 45 s, RequestKind::Want(HandsRequest::TestNotification), |response| response.notified);

/// Requests the status and the latest decisions about each group.
pub struct ExplainQuery {
    pub level: bool,
}

impl ControlQuery for ExplainQuery {
    type Answer = StatusReport;
    fn wanted(self) -> RequestKind {
        RequestKind::Explain(true)
    }
    fn read(response: ControlResponse) -> Option<StatusReport> {
        StatusReport::of(response).ok()
    }
    fn with_level(&self) -> bool {
        self.level
    }
}

/// An operator's command. The response is a message, sent when the operation has finished.
impl ControlQuery for ClusterRequest {
    type Answer = String;
    fn wanted(self) -> RequestKind {
        RequestKind::Cluster(self)
    }
    fn read(response: ControlResponse) -> Option<String> {
        if let ClusterResponse::Done { said: message } = response.reply.answer {
            Some(clean(&message, 4096))
        } else {
            None
        }
    }
}

/// Waits for the result of the last change on this node.
pub struct AwaitChange(pub ChangeGoal);

impl ControlQuery for AwaitChange {
    type Answer = String;
    fn wanted(self) -> RequestKind {
        RequestKind::AwaitChange(self.0)
    }
    fn read(response: ControlResponse) -> Option<String> {
        ClusterRequest::read(response)
    }
}

/// Names the resources that must keep running if the next configuration lacks them.
pub struct Release(pub BTreeSet<String>);

impl ControlQuery for Release {
    type Answer = String;
    fn wanted(self) -> RequestKind {
        RequestKind::Release(self.0)
    }
    fn read(response: ControlResponse) -> Option<String> {
        ClusterRequest::read(response)
    }
}

impl ControlQuery for DrillReport {
    type Answer = String;
    fn wanted(self) -> RequestKind {
        RequestKind::Drill(self)
    }
    fn read(response: ControlResponse) -> Option<String> {
        ClusterRequest::read(response)
    }
}

/// Sends a request of `systole apply` to a node.
pub struct ApplyQuery {
    pub node: NodeName,
    pub request: ApplyRequest,
}

impl ControlQuery for ApplyQuery {
    type Answer = ApplyResponse;
    fn wanted(self) -> RequestKind {
        RequestKind::Apply {
            node: self.node,
            request: self.request,
        }
    }
    fn read(response: ControlResponse) -> Option<ApplyResponse> {
        response.apply
    }
}
