//! What people should know of single services at this moment: what takes long, what is not watched, what is not as it should be.
//! Not here: finding it out (executor, watching), showing it (ctl/status).

use super::work::{Report, Source};
use crate::protocol::{Detail, Service, ServiceState};
use systole_core::GroupId;
use tokio::sync::mpsc::UnboundedSender;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum What {
    Starting,
    Stopping,
    /// Its `status` does not say whether it runs.
    NotWatched,
    /// It runs, and says so itself.
    Degraded(String),
    /// Going up or down, in this word of systemd, and not by an order of ours.
    OnItsWay(String),
}

/// A member of a group by its place in the line.
type Place = (GroupId, usize);

/// All of them.
#[derive(Debug)]
pub struct Services {
    reports: UnboundedSender<Report>,
}

impl Services {
    pub fn new(reports: UnboundedSender<Report>) -> Services {
        Services { reports }
    }

    /// Until the value is dropped.
    pub fn under_way(&self, place: Place, service: &str, what: What) -> UnderWay<'_> {
        // A cancelled question may be dropped after a stop has begun, and must not take that off the list.
        let source = if matches!(what, What::Degraded(_)) { Source::Question } else { Source::Job };
        self.write(source, place, service, Some(what));
        UnderWay { services: self, place, source }
    }

    /// How it is from now on; nothing special: `None`.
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
        // Its arguments are not for every reader.
        let service = word.split("::").next().unwrap_or_default().to_owned();
        let detail = state.map(|state| Detail::Service(Service { group: place.0, service, state }));
        let _ = self.reports.send(Report::Listed(source(place), detail.into_iter().collect()));
    }
}

/// Something that is being done.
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
