//! Reports the state of individual services for `status`: slow to start or stop, not monitored, or
//! degraded.

use crate::reports::TaskReport;
use systole_observer::findings::FindingSource;
use systole_protocol::{FindingDetail, ServiceFinding, ServiceState};
use systole_types::GroupId;
use tokio::sync::mpsc::UnboundedSender;

/// A service state that `status` should mention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceActivity {
    Starting,
    Stopping,
    /// The service's `status` action does not say whether it runs.
    NotWatched,
    /// The service runs, but reports that it is degraded.
    Degraded(String),
    /// The service has failed, and its group serves without it.
    Failed(String),
    /// The service is starting or stopping without our request. Contains systemd's name for the
    /// state.
    InTransition(String),
}

/// A resource, as its group and its position in the haresources line.
type ResourcePosition = (GroupId, usize);

/// Publishes the states of all services.
#[derive(Debug)]
pub struct ServiceReporter {
    reports: UnboundedSender<TaskReport>,
}

impl ServiceReporter {
    /// Creates a reporter that sends to the main loop.
    pub fn new(reports: UnboundedSender<TaskReport>) -> ServiceReporter {
        ServiceReporter { reports }
    }

    /// Reports a temporary state until the returned guard is dropped.
    pub fn under_way(
        &self,
        position: ResourcePosition,
        service: &str,
        what: ServiceActivity,
    ) -> ActivityGuard<'_> {
        // Report health checks and jobs under separate sources. A cancelled health check may be
        // dropped after a stop has begun, and must not clear the "stopping" state.
        let source = match what {
            ServiceActivity::Degraded(_) => FindingSource::HealthCheck,
            ServiceActivity::Failed(_) => FindingSource::Repair,
            _ => FindingSource::Job,
        };
        self.write(source, position, service, Some(what));
        ActivityGuard {
            services: self,
            position,
            source,
        }
    }

    /// Sets the lasting state of a service. `None` means normal.
    pub fn set_state(
        &self,
        position: ResourcePosition,
        service: &str,
        what: Option<ServiceActivity>,
    ) {
        self.write(FindingSource::Service, position, service, what);
    }

    fn write(
        &self,
        source: fn(ResourcePosition) -> FindingSource,
        position: ResourcePosition,
        word: &str,
        what: Option<ServiceActivity>,
    ) {
        let state = what.map(|what| match what {
            ServiceActivity::Starting => ServiceState::Starting {
                for_ms: 0,
                unasked: false,
            },
            ServiceActivity::Stopping => ServiceState::Stopping {
                for_ms: 0,
                unasked: false,
            },
            ServiceActivity::NotWatched => ServiceState::NotWatched,
            ServiceActivity::Degraded(why) => ServiceState::Degraded { why },
            ServiceActivity::Failed(why) => ServiceState::Failed { why },
            ServiceActivity::InTransition(state) if state == "deactivating" => {
                ServiceState::Stopping {
                    for_ms: 0,
                    unasked: true,
                }
            }
            ServiceActivity::InTransition(_) => ServiceState::Starting {
                for_ms: 0,
                unasked: true,
            },
        });
        // Drop the arguments: they may be secret.
        let service = word.split("::").next().unwrap_or_default().to_owned();
        let detail = state.map(|state| {
            FindingDetail::Service(ServiceFinding {
                group: position.0,
                service,
                state,
            })
        });
        let _ = self.reports.send(TaskReport::Listed(
            source(position),
            detail.into_iter().collect(),
        ));
    }
}

/// Clears a temporary state when dropped.
#[derive(Debug)]
pub struct ActivityGuard<'a> {
    services: &'a ServiceReporter,
    position: ResourcePosition,
    source: fn(ResourcePosition) -> FindingSource,
}

impl Drop for ActivityGuard<'_> {
    fn drop(&mut self) {
        self.services.write(self.source, self.position, "", None);
    }
}
