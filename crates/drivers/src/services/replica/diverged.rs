//! Reports data that a replica script has set aside, until an operator deletes them.

use crate::reports::TaskReport;
use crate::task::Locked;
use std::collections::BTreeSet;
use std::time::Duration;
use systole_io::files;
use systole_protocol::FindingKind;
use systole_types::replication::{DetailKind, ReplicaDetail};
use tokio::sync::mpsc::UnboundedSender;

/// How often to check whether the data have been deleted.
const POLL: Duration = Duration::from_secs(10);

/// The data that the scripts of one group have set aside. Clones share their state.
#[derive(Debug, Clone)]
pub(super) struct DivergedData {
    /// Pairs of resource and location.
    existing: Locked<BTreeSet<(String, String)>>,
    reports: UnboundedSender<TaskReport>,
}

impl DivergedData {
    pub(super) fn new(reports: UnboundedSender<TaskReport>) -> DivergedData {
        DivergedData {
            existing: Locked::default(),
            reports,
        }
    }

    /// Returns the note for the primary, which lacks those writes. Findings stay on the node that
    /// has the data.
    pub(super) fn note(location: &str) -> ReplicaDetail {
        let text = format!(
            "old data were set aside in {location}; check whether they contain writes that the primary lacks"
        );
        ReplicaDetail {
            kind: DetailKind::Note,
            text,
        }
    }

    /// Opens a finding that lasts as long as `location` exists.
    pub(super) fn add(&self, resource: &str, location: String) {
        let entry = (resource.to_owned(), location);
        if !self.existing.lock().insert(entry.clone()) {
            return;
        }
        self.report(resource);
        let diverged = self.clone();
        tokio::spawn(async move {
            let (resource, location) = &entry;
            while !location.starts_with('/') || !matches!(files::exists(location), Ok(false)) {
                tokio::time::sleep(POLL).await;
            }
            diverged.existing.lock().remove(&entry);
            diverged.report(resource);
        });
    }

    fn report(&self, resource: &str) {
        let about = FindingKind::DivergedData.of(resource);
        let all = self.existing.lock();
        let places: Vec<&str> = all
            .iter()
            .filter(|(of, _)| of == resource)
            .map(|(_, location)| location.as_str())
            .collect();
        let text = (!places.is_empty()).then(|| {
            format!(
                "old data of {resource} on this node were set aside in {}. They may contain writes that the peer \
                 lacks: recover what you need, then delete them",
                places.join(" and ")
            )
        });
        // The channel closes when the main loop exits.
        let _ = self.reports.send(TaskReport::problem(about, text));
    }
}
