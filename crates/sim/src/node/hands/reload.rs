//! Gives a node another haresources: at the start of its daemon, or through a reload.

use super::of_node;
use crate::plan::SimHaresources;
use crate::world::SimWorld;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use systole_config::edited_groups;
use systole_supervisor::groups::{ChangeState, GroupHandle, ReplacedGroups};
use systole_types::{ClusterSettings, GroupId, Input, Reconfiguration, ReloadRefusal};

/// Why a daemon has not taken over its haresources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReloadError {
    #[error("the daemon does not respond")]
    NoResponse,
    #[error("the change needs a restart")]
    NeedsRestart,
    #[error("the node or a group is in a transition")]
    Busy,
}

/// How far the last change has come on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeProgress {
    Done,
    Undecided,
    Failed,
}

impl SimWorld {
    /// Replaces the file on the node's disk.
    pub fn write_haresources(&mut self, index: usize, haresources: &SimHaresources) {
        self.trace(|w| format!("{}: gets haresources {haresources:?}", w.nodes[index].name));
        self.nodes[index].hands.written = Some(haresources.clone());
    }

    /// Has the running daemon take over the file on its disk, as `systole reload` does.
    ///
    /// # Errors
    /// The daemon continues with its previous file, if it runs.
    pub fn reload_haresources(&mut self, index: usize) -> Result<(), ReloadError> {
        let node = &self.nodes[index];
        let hands = &node.hands;
        let (Some(before), Some(after)) = (&hands.in_use, &hands.written) else {
            return Err(ReloadError::NeedsRestart);
        };
        if !node.runs() || !node.hands_up {
            return Err(ReloadError::NoResponse);
        }

        let mut edited = edited_groups(before.configuration(), after.configuration())
            .or(Err(ReloadError::NeedsRestart))?;
        edited.extend(hands.supervisor.failed_changes());
        let change = Reconfiguration::of(&settings_with(&node.settings, after), edited.clone());

        self.nodes[index].hands.edited = edited;
        self.quiet = false;
        self.input(index, Input::Reconfigure(Box::new(change)));
        match self.nodes[index].hands.refusal.take() {
            Some(ReloadRefusal::Busy { .. }) => Err(ReloadError::Busy),
            Some(ReloadRefusal::NeedsRestart) => Err(ReloadError::NeedsRestart),
            None => Ok(()),
        }
    }

    /// Installs and reloads the edit of the plan that has this name.
    pub(crate) fn reload_with(&mut self, index: usize, edit: &str) {
        if let Some(haresources) = self.plan.edits.get(edit).cloned() {
            self.write_haresources(index, &haresources);
            // The timeline shows a refusal.
            let _ = self.reload_haresources(index);
        }
    }

    /// Returns what `systole apply` waits for after the node's reload.
    pub fn change_progress(&self, index: usize) -> ChangeProgress {
        let node = &self.nodes[index];
        if !node.hands_up {
            return ChangeProgress::Undecided;
        }

        let supervisor = &node.hands.supervisor;
        let mut open = supervisor.open_changes(self.moment(index));
        open.extend(supervisor.open_removals(self.moment(index)));
        let states = open.iter().map(|change| match change.state {
            ChangeState::Undecided => ChangeProgress::Undecided,
            _ => ChangeProgress::Failed,
        });
        states.max().unwrap_or(ChangeProgress::Done)
    }

    /// Returns whether the node's daemon has taken over the file on its disk.
    pub fn uses_written_haresources(&self, index: usize) -> bool {
        let hands = &self.nodes[index].hands;
        hands.in_use == hands.written
    }

    /// Returns whether the node reports that the group runs without its last change.
    pub(crate) fn has_rejected_change(&self, index: usize, id: GroupId) -> bool {
        let hands = &self.nodes[index].hands;
        let Some(group) = hands.handle_of(id) else {
            return false;
        };
        let label = hands.supervisor.label(group);
        let open = hands.supervisor.open_changes(self.moment(index));
        open.iter()
            .any(|it| it.label == label && matches!(it.state, ChangeState::ResourceFailed(_)))
    }

    /// Returns whether the node reports that it could not stop a removed resource.
    pub(crate) fn has_failed_removal(&self, index: usize) -> bool {
        let open = self.nodes[index]
            .hands
            .supervisor
            .open_removals(self.moment(index));
        open.iter()
            .any(|it| matches!(it.state, ChangeState::ResourceFailed(_)))
    }

    /// Reads the file on the disk, and returns the settings of the node's core.
    pub(crate) fn read_haresources(&mut self, index: usize) -> ClusterSettings {
        let node = &mut self.nodes[index];
        let Some(haresources) = node.hands.written.clone() else {
            return node.settings.as_ref().clone();
        };

        let settings = settings_with(&node.settings, &haresources);
        let in_use = Arc::make_mut(&mut node.settings);
        in_use.digest = settings.digest;
        in_use.failback = settings.failback;
        node.hands.in_use = Some(haresources);
        self.reclassify_services(index);
        self.excuse_edit(index);
        settings
    }

    /// Passes the file to the supervisor, if the core has accepted it.
    pub(crate) fn conclude_reload(&mut self, index: usize, result: &Result<(), ReloadRefusal>) {
        match result {
            Ok(()) => self.log_resources(index, "has reloaded its configuration"),
            Err(ReloadRefusal::Busy { why }) => {
                self.log_resources(index, &format!("reload refused: {why}"));
            }
            Err(ReloadRefusal::NeedsRestart) => self.log_resources(index, "reload needs a restart"),
        }
        let hands = &mut self.nodes[index].hands;
        let edited = std::mem::take(&mut hands.edited);
        if let Err(refusal) = result {
            hands.refusal = Some(refusal.clone());
            return;
        }

        self.read_haresources(index);
        self.note_reload(index, &edited);

        let replaced = self.configure_supervisor(index, &edited);
        let monitored = self.retire_groups(index, &replaced.retired);
        for group in replaced.configured {
            let supervisor = self.supervisor(index);
            if monitored.contains(&supervisor.definition(group).id)
                && supervisor.may_resume_monitoring(group)
            {
                self.start_monitoring(index, group);
            }
        }
        self.handle_supervisor_events(index);
    }

    /// Also takes the addresses of the removed groups away.
    fn configure_supervisor(&mut self, index: usize, edited: &BTreeSet<GroupId>) -> ReplacedGroups {
        let now = self.moment(index);
        let node = &mut self.nodes[index];
        let supervisor = &mut node.hands.supervisor;
        let Some(haresources) = &node.hands.in_use else {
            return ReplacedGroups::default();
        };

        let mut removed = BTreeMap::new();
        for group in supervisor.configured_groups() {
            let id = supervisor.definition(group).id;
            if haresources.group(id).is_none() && supervisor.is_held(group) {
                removed.insert(id, group);
            }
        }

        let replaced = supervisor.configure(of_node(&node.name, haresources), edited, now);
        for group in removed.into_values() {
            self.drop_addresses(index, group);
        }
        replaced
    }

    /// Cancels the tasks of retired definitions. Returns the groups that were monitored.
    fn retire_groups(&mut self, index: usize, retired: &[GroupHandle]) -> BTreeSet<GroupId> {
        let hands = &self.nodes[index].hands;
        let mut monitored = BTreeSet::new();
        for group in retired {
            if hands.supervisor.is_supervised(*group) {
                monitored.insert(hands.supervisor.definition(*group).id);
            }
        }

        self.cancel_tasks(index, |task| retired.contains(&task.group));
        monitored
    }
}

/// Returns the settings of a node whose groups are those of `haresources`.
fn settings_with(settings: &ClusterSettings, haresources: &SimHaresources) -> ClusterSettings {
    let parsed = &haresources.configuration().core;
    ClusterSettings {
        groups: parsed.groups.clone(),
        failback: parsed.failback,
        digest: parsed.digest,
        ..settings.clone()
    }
}
