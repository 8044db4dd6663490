//! Reports the state of individual services for `status`: slow to start or stop, not monitored, or degraded.

use super::work::{Report, Source};
use crate::protocol::{Detail, Service, ServiceState};
use systole_core::GroupId;
use tokio::sync::mpsc::UnboundedSender;

/// A service state that `status` should mention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum What {
    Starting,
    Stopping,
    /// The service's `status` action does not say whether it runs.
    NotWatched,
    /// The service runs, but reports that it is degraded.
    Degraded(String),
    /// The service is starting or stopping without our request. Contains systemd's name for the state.
    OnItsWay(String),
}

/// A resource, as its group and its position in the haresources line.
type Place = (GroupId, usize);

/// Publishes the states of all services.
#[derive(Debug)]
pub struct Services {
    reports: UnboundedSender<Report>,
}

impl Services {
    /// Creates a reporter that sends to the main loop.
    pub fn new(reports: UnboundedSender<Report>) -> Services {
        Services { reports }
    }

    /// Reports a temporary state until the returned guard is dropped.
    pub fn under_way(&self, place: Place, service: &str, what: What) -> UnderWay<'_> {
        // Use separate sources: a cancelled health check may be dropped after a stop has begun, and must not clear that
        // state.
        let source = if matches!(what, What::Degraded(_)) { Source::Question } else { Source::Job };
        self.write(source, place, service, Some(what));
        UnderWay { services: self, place, source }
    }

    /// Sets the lasting state of a service. `None` means normal.
    pub fn is(&self, place: Place, service: &str, what: Option<What>) {
        self.write(Source::Service, place, service, what);
    }

    fn write(&self, source: fn(Place) -> Source, place: Place, word: &str, what: Option<What>) {
        let state = what.map(|what| match what {
            What::Starting => ServiceState::Starting { for_ms: 0, unasked: false },
            What::Stopping => ServiceState::Stopping { for_ms: 0, unasked: false },
            What::NotWatched => ServiceState::NotWatched,
            What::Degraded(why) => ServiceState::Degraded { why },
            What::OnItsWay(state) if state == "deactivating" => ServiceState::Stopping { for_ms: 0, unasked: true },
            What::OnItsWay(_) => ServiceState::Starting { for_ms: 0, unasked: true },
        });
        // Drop the arguments: they may be secret.
        let service = word.split("::").next().unwrap_or_default().to_owned();
        let detail = state.map(|state| Detail::Service(Service { group: place.0, service, state }));
        let _ = self.reports.send(Report::Listed(source(place), detail.into_iter().collect()));
    }
}

/// Clears a temporary state when dropped.
#[derive(Debug)]
pub struct UnderWay<'a> {
    services: &'a Services,
    place: Place,
    source: fn(Place) -> Source,
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.services.write(self.source, self.place, "", None);
    }
}
