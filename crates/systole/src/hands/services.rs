//! What people should know of single services at this moment: what takes long, what is not watched, what is not as it should be.
//! Not here: finding it out (executor, watching), showing it (ctl/status).

use super::work::Report;
use crate::protocol::{Service, ServiceState};
use crate::time::ms;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use systole_core::GroupId;
use tokio::sync::mpsc::UnboundedSender;

/// A start or a stop that is younger is nothing special.
const LONG: Duration = Duration::from_secs(10);

/// One of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Noted {
    group: GroupId,
    service: String,
    what: What,
    since: Instant,
}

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

impl Noted {
    /// As it is told at this moment. Services by their names alone: their arguments are not for every reader.
    pub fn told(&self) -> Option<Service> {
        let for_ms = ms(self.since.elapsed());
        let state = match &self.what {
            What::Starting | What::Stopping | What::OnItsWay(_) if self.since.elapsed() < LONG => return None,
            What::Starting => ServiceState::Starting { for_ms, unasked: false },
            What::Stopping => ServiceState::Stopping { for_ms, unasked: false },
            What::NotWatched => ServiceState::NotWatched,
            What::Degraded(why) => ServiceState::Degraded { why: why.clone() },
            What::OnItsWay(state) if state == "deactivating" => ServiceState::Stopping { for_ms, unasked: true },
            What::OnItsWay(_) => ServiceState::Starting { for_ms, unasked: true },
        };
        let service = self.service.split("::").next().unwrap_or_default().to_owned();
        Some(Service { group: self.group, service, state })
    }
}

/// A member of a group by its place in the line.
type Place = (GroupId, usize);

/// All of them.
#[derive(Debug)]
pub struct Services {
    /// For each member what is being done with it, and how it is.
    noted: Mutex<BTreeMap<(Place, bool), Noted>>,
    reports: UnboundedSender<Report>,
}

impl Services {
    pub fn new(reports: UnboundedSender<Report>) -> Services {
        Services { noted: Mutex::default(), reports }
    }

    /// Until the value is dropped.
    pub fn under_way(&self, place: Place, service: &str, what: What) -> UnderWay<'_> {
        self.write(place, true, service, Some(what));
        UnderWay { services: self, place }
    }

    /// How it is from now on; nothing special: `None`.
    pub fn is(&self, place: Place, service: &str, what: Option<What>) {
        self.write(place, false, service, what);
    }

    fn write(&self, place: Place, doing: bool, service: &str, what: Option<What>) {
        let mut noted = self.lock();
        let known = noted.get(&(place, doing)).map(|noted| &noted.what);
        if known == what.as_ref() {
            return;
        }
        match what {
            None => drop(noted.remove(&(place, doing))),
            Some(what) => {
                let new = Noted { group: place.0, service: service.to_owned(), what, since: Instant::now() };
                noted.insert((place, doing), new);
            }
        }
        // After the main loop has gone there is nobody to tell.
        let _ = self.reports.send(Report::Services(noted.values().cloned().collect()));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(Place, bool), Noted>> {
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Something that is being done.
#[derive(Debug)]
pub struct UnderWay<'a> {
    services: &'a Services,
    place: Place,
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.services.write(self.place, true, "", None);
    }
}
