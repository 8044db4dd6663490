//! Persists the quorum rule and the write grants. The core acts on them only after the write is confirmed.

use super::keeping::Keeping;
use super::work::Report;
use crate::bridge::Begin;
use crate::state::{Directory, Store, Writer, rights, rule};
use systole_core::right::Record;
use systole_core::{Agreed, GroupId, Input};
use tokio::sync::mpsc::UnboundedSender;

/// The writers of the state files `rule` and `rights`.
#[derive(Debug)]
pub struct Rule {
    /// `None` without a witness or third node.
    rule: Option<Keeping>,
    /// `None` without replicas.
    rights: Option<Keeping>,
}

impl Rule {
    /// Starts the writers that the configuration needs.
    pub fn new(begin: &Begin, notes: &UnboundedSender<Report>) -> Rule {
        let store = || Store::new(Directory::new(&begin.state_dir), Writer::Hands);
        let (keeping, core) =
            (|file, lost| Keeping::start(store(), file, lost, notes.clone()), &begin.configuration.core);
        let copies = core.groups.iter().any(|group| group.copy.is_some());
        Rule {
            rule: (core.third.is_some())
                .then(|| keeping(rule::RULE, "cannot save the quorum state, so quorum cannot be enabled or disabled")),
            rights: copies.then(|| {
                keeping(
                    rights::RIGHTS,
                    "cannot save which node has the current data, so this node cannot run without its replica",
                )
            }),
        }
    }

    /// Persists the quorum rule, then confirms that to the core.
    pub fn keep(&self, agreed: Agreed) {
        let Some(file) = &self.rule else { return };
        file.keep_then(move || rule::text(agreed), Some(Report::News(Input::RuleWritten { agreed })));
    }

    /// Persists the write grants, then confirms that to the core.
    pub fn keep_rights(&self, records: Vec<(GroupId, Record)>) {
        let (Some(file), text) = (&self.rights, rights::text(&records)) else { return };
        file.keep_then(move || text, Some(Report::News(Input::RightsWritten { records })));
    }
}
