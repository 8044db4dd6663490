//! Tells the status page which groups keep running while the daemon restarts, so that `/owner` keeps
//! its answer. A group is listed from the old daemon's exit until the status shows it again.

use crate::web_unit::write_for_readers;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use systole_host::state::restart::KeptGroups;
use systole_io::files;
use systole_protocol::bridge::GroupRequest;
use systole_sys::wait::monotonic_ns;
use systole_types::{GroupCondition, GroupId, JobKind};

const SECOND_NS: u64 = 1_000_000_000;
/// How long a new daemon vouches for a group that it has found running. A daemon that hangs after
/// that must not attract clients for the rest of a maintenance.
const ADOPTION_MAX_NS: u64 = 60 * SECOND_NS;

/// The file `kept` in the run directory.
#[derive(Debug)]
pub struct KeptFile {
    run_dir: PathBuf,
    kept: KeptGroups,
    /// The groups that keep serving while a start job applies an edit.
    changing: BTreeSet<GroupId>,
}

impl KeptFile {
    /// Creates an empty list, and leaves the previous daemon's file as it is.
    pub fn new(run_dir: &Path) -> KeptFile {
        KeptFile {
            run_dir: run_dir.to_owned(),
            kept: KeptGroups::default(),
            changing: BTreeSet::new(),
        }
    }

    /// Takes over those groups of the previous daemon that still run whole.
    pub fn inspected(&mut self, found: &[(GroupId, GroupCondition)]) {
        // Without the list, `/owner` only answers by the status.
        let previous = KeptGroups::read(&self.run_dir).unwrap_or_default();
        let latest_ns = monotonic_ns().saturating_add(ADOPTION_MAX_NS);

        for (group, condition) in found {
            let Some(until_ns) = previous.until_ns.get(group) else {
                continue;
            };
            match condition {
                GroupCondition::Running | GroupCondition::Lasts { .. } => {}
                GroupCondition::Changed { .. } => _ = self.changing.insert(*group),
                _ => continue,
            }
            self.kept.until_ns.insert(*group, latest_ns.min(*until_ns));
        }
        self.save();
    }

    /// Follows a request of the heart process, before it is carried out.
    pub fn handle(&mut self, request: &GroupRequest) {
        match request {
            GroupRequest::Leave {
                groups,
                since_ns,
                lifetime_s,
            } => {
                let until_ns = since_ns.saturating_add(u64::from(*lifetime_s) * SECOND_NS);
                for group in groups {
                    self.kept.until_ns.insert(*group, until_ns);
                }
                self.save();
            }
            // The core has adopted these groups.
            GroupRequest::RenewAddresses { groups, .. } if !self.kept.until_ns.is_empty() => {
                let mut adopted = groups.clone();
                adopted.retain(|group| !self.changing.contains(group));
                self.remove(&adopted);
            }
            GroupRequest::Do(job) => {
                let applies_edit = job.kind == JobKind::Start
                    && !job.restart
                    && self.changing.contains(&job.group);
                if !applies_edit && !matches!(job.kind, JobKind::Inspect | JobKind::Announce) {
                    self.remove(&[job.group]);
                }
            }
            _ => {}
        }
    }

    /// Ends the time in which the group's start job was no interruption.
    pub fn job_done(&mut self, group: GroupId) {
        if self.changing.contains(&group) {
            self.remove(&[group]);
        }
    }

    /// Empties the list, because the groups are about to be stopped.
    pub fn clear(&mut self) {
        self.kept = KeptGroups::default();
        self.save();
    }

    fn remove(&mut self, groups: &[GroupId]) {
        let before = self.kept.until_ns.len();
        for group in groups {
            self.kept.until_ns.remove(group);
            self.changing.remove(group);
        }
        if self.kept.until_ns.len() != before {
            self.save();
        }
    }

    /// An outdated list would attract clients, so none is better. Removing it needs no space.
    fn save(&self) {
        if self.kept.until_ns.is_empty() || self.write().is_err() {
            let _ = files::remove(self.run_dir.join(KeptGroups::FILE));
        }
    }

    fn write(&self) -> io::Result<()> {
        let json = serde_json::to_vec(&self.kept)?;
        write_for_readers(&self.run_dir, KeptGroups::FILE, &json)
    }
}

#[cfg(test)]
#[test]
fn a_group_is_listed_until_it_is_adopted_changed_or_found_broken() -> anyhow::Result<()> {
    let run_dir = tempfile::tempdir()?;
    let all = [1, 2, 3].map(GroupId);
    let listed = || -> anyhow::Result<[bool; 3]> {
        let kept = KeptGroups::read(run_dir.path())?;
        Ok(all.map(|group| kept.running().contains(&group)))
    };

    KeptFile::new(run_dir.path()).handle(&GroupRequest::Leave {
        groups: all.into(),
        since_ns: monotonic_ns(),
        lifetime_s: 3600,
    });
    let mut next = KeptFile::new(run_dir.path());
    assert_eq!(listed()?, [true, true, true]);

    next.inspected(&[
        (all[0], GroupCondition::Running),
        (all[1], GroupCondition::Changed { for_s: None }),
        (all[2], GroupCondition::Partial),
    ]);
    assert_eq!(listed()?, [true, true, false]);
    next.handle(&GroupRequest::RenewAddresses {
        groups: all.into(),
        since_ns: 1,
    });
    assert_eq!(listed()?, [false, true, false]);
    next.job_done(all[1]);
    assert_eq!(listed()?, [false, false, false]);

    next.handle(&GroupRequest::Leave {
        groups: all.into(),
        since_ns: 0,
        lifetime_s: 0,
    });
    assert_eq!(listed()?, [false, false, false]);
    Ok(())
}
