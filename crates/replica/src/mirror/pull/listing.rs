//! Compares the source's listing with the local tree. Nothing is changed until the whole listing
//! has arrived.

use super::findings::{EntryFinding, EntryFindings};
use super::plan::PassPlan;
use crate::error::IoContext;
use crate::mirror::error::{MirrorError, Result};
use crate::mirror::links::ExternalLinks;
use crate::mirror::options::Exclusions;
use crate::mirror::owners::OwnerMap;
use crate::mirror::ssh::client::SshConnection;
use crate::mirror::tree::directory::OpenDirectory;
use crate::mirror::tree::{walk::walk, watch::TreeWatcher};
use crate::mirror::wire::{Detail, Scope, SourceReply, TreeEntry, TreePath};
use std::path::Path;

/// The listing of one directory, as it arrives.
pub struct Listing<'a> {
    pub connection: &'a mut SshConnection,
    pub owners: &'a mut OwnerMap,
    pub links: &'a mut ExternalLinks,
    pub peer: &'a str,
    pub findings: &'a mut EntryFindings,
    pub exclusions: &'a Exclusions,
    /// The directory's number in the session.
    pub index: usize,
    /// Whether the source speaks version 2.
    pub has_details: bool,
    pub numeric_ids: bool,
    /// Whether to fetch every file.
    pub distrust: bool,
}

impl Listing<'_> {
    /// Returns the next message, with local IDs.
    fn next(&mut self, plan: &mut PassPlan) -> Result<SourceReply> {
        loop {
            match self.connection.receive()? {
                SourceReply::Owner(..) if self.numeric_ids => {}
                // A source of version 1 lists everything.
                SourceReply::Entry {
                    entry: TreeEntry { path, .. },
                    ..
                }
                | SourceReply::ExternalLink(path)
                    if !self.has_details && self.exclusions.cover(&path) => {}
                SourceReply::Detail(path, detail) => self.note(path, detail, plan),
                SourceReply::Owner(kind, id, name) => self
                    .owners
                    .learn(kind, id, name)
                    .map_err(MirrorError::Accounts)?,
                SourceReply::Entry {
                    mut entry,
                    was_written,
                } => {
                    self.owners.translate(&mut entry);
                    return Ok(SourceReply::Entry { entry, was_written });
                }
                SourceReply::ExternalLink(path) => self.links.add(path),
                SourceReply::Parents(parents) => plan.parents = Some(parents),
                other => return Ok(other),
            }
        }
    }

    fn note(&mut self, path: TreePath, detail: Detail, plan: &mut PassPlan) {
        match &detail {
            Detail::Overtaken => plan.is_overtaken = true,
            Detail::Departed => {
                plan.departures.insert(path);
            }
            Detail::OtherDatabase => self.findings.add(path, EntryFinding::OtherDatabase),
            Detail::Skipped(reason) => {
                self.findings
                    .add(path.clone(), EntryFinding::Skipped(reason.clone()));
                plan.details.insert(path, detail);
            }
            Detail::Database | Detail::Allocated(_) | Detail::RenamedFrom(_) => {
                plan.details.insert(path, detail);
            }
        }
    }

    /// Plans the listed entries up to `local`, or all that remain in the scope. `head` is the first
    /// unused message.
    fn merge(
        &mut self,
        head: &mut Result<SourceReply>,
        local: Option<TreeEntry>,
        plan: &mut PassPlan,
    ) {
        while matches!(head, Ok(SourceReply::Entry { entry, .. }) if local.as_ref().is_none_or(|local| entry.path <= local.path))
        {
            if let Ok(SourceReply::Entry { entry, was_written }) =
                std::mem::replace(head, self.next(plan))
            {
                let counterpart = local.as_ref().filter(|local| local.path == entry.path);
                plan.update(entry, counterpart, was_written || self.distrust);
                if counterpart.is_some() {
                    return;
                }
            }
        }
        if let Some(local) = local {
            plan.delete(local);
        }
    }

    /// Reads the listing to its end, even if the local tree at `path` cannot be read.
    pub fn compare(
        &mut self,
        path: &Path,
        root: &OpenDirectory,
        watcher: &mut TreeWatcher,
    ) -> Result<PassPlan> {
        let mut plan = PassPlan::default();
        let mut outcome = Ok(());
        let mut head = self.next(&mut plan);
        loop {
            let scope = match head? {
                SourceReply::Scope(scope) => scope,
                SourceReply::End { is_watched } => {
                    outcome?;
                    plan.is_source_watched = is_watched;
                    plan.knows_departures = self.has_details && is_watched && !plan.is_full;
                    plan.finish();
                    return Ok(plan);
                }
                SourceReply::Refused(text) => {
                    return Err(MirrorError::Peer {
                        peer: self.peer.to_owned(),
                        text,
                    });
                }
                _ => return Err(MirrorError::Garbled),
            };
            self.links.forget(&scope);
            self.findings.forget(&scope);
            if scope == Scope::everything() {
                plan.is_full = true;
                *self.owners = OwnerMap::default();
            }
            head = self.next(&mut plan);
            let walked = walk(root, &scope, Some(watcher), |_, local, _| {
                self.merge(&mut head, Some(local), &mut plan);
                Ok(())
            });
            outcome = outcome.and(walked.context("read", path.join(scope.path.as_path())));
            self.merge(&mut head, None, &mut plan);
        }
    }
}
