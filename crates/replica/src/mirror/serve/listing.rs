//! Lists what has changed in one directory of the source.

use super::databases::Snapshots;
use crate::error::IoContext;
use crate::mirror::error::{MirrorError, Result};
use crate::mirror::sqlite::files::{DatabaseFiles, is_locked};
use crate::mirror::sqlite::snapshot::Snapshot;
use crate::mirror::state::{Fact, Mirror, Share, now, since};
use crate::mirror::tree::directory::OpenDirectory;
use crate::mirror::tree::inodes::DirectoryInodes;
use crate::mirror::tree::watch::{TreeWatcher, Writes};
use crate::mirror::tree::{flush::Unsynced, ledger::fingerprint, marker, walk::walk};
use crate::mirror::wire::{
    self, Attributes, Content, Detail, OwnerKind, Scope, SnapshotFailure, SnapshotImpact,
    SourceReply, TreeEntry, TreePath,
};
use crate::mirror::{links, owners, parents, rsync, servers, sqlite};
use rustix::time::{ClockId, clock_gettime};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;

/// By this age, the kernel has written a file to disk by itself.
const WRITEBACK_SECONDS: i64 = 60;
/// The milliseconds by which a file's time can lag behind the clock.
const CLOCK_TICK: i64 = 20;
/// The most files with several hard links that the final pass examines.
const LINKED_MAX: usize = 20_000;
const SMALLEST_HOLE: u64 = 1 << 20;

/// What a session knows about one directory.
#[derive(Default)]
pub struct ServedTree {
    pub watcher: TreeWatcher,
    pub directories: DirectoryInodes,
    pub snapshots: Snapshots,
    /// The database that the standby is fetching without a snapshot, and since when.
    offered: Option<(Box<DatabaseFiles>, u64)>,
    pub versions: Vec<u64>,
    /// The versions of each database's files, which count only if its snapshot succeeds.
    database_versions: Vec<(TreePath, u64)>,
    pub is_full_pass: bool,
    /// Whether the standby understands version 2.
    pub sends_details: bool,
    /// Whether the standby understands version 3.
    pub sends_parents: bool,
    /// Whether the standby understands version 4.
    pub sends_sidecars: bool,
    /// Whether the standby has acknowledged a pass of this session.
    pub is_known: bool,
    /// The IDs whose names were sent since the last full pass began.
    named: BTreeSet<(OwnerKind, u32)>,
    /// The change times of files that can be written through another name, without an event.
    linked: BTreeMap<TreePath, i64>,
}

impl ServedTree {
    /// Begins a pass, and lists its changes.
    pub fn list(&mut self, share: &Share, mirror: &Mirror, output: &mut impl Write) -> Result<()> {
        let root = open(share)?;
        let is_final = share.has(Fact::Stopping);
        for path in self.snapshots.take_due(is_final) {
            self.watcher.include_written(path);
        }
        for (path, listed) in self.linked.iter().filter(|_| is_final) {
            let found = root
                .descend(path.parent())
                .and_then(|parent| parent.at(path.name()).symlink_metadata());
            if found.is_ok_and(|found| change_time(&found) != *listed) {
                self.watcher.include_written(path.clone());
            }
        }

        let scopes = self.watcher.begin(&root).context("read", &share.path)?;
        self.offered = None;
        self.versions.clear();
        self.database_versions.clear();
        self.is_full_pass = scopes == [Scope::everything()];
        self.directories.begin(share, self.is_full_pass)?;
        if self.is_full_pass {
            self.named.clear();
            self.linked.clear();
        }
        if self.is_full_pass && self.sends_parents {
            parents::describe(&share.path)
                .and_then(|parents| wire::send(output, &SourceReply::Parents(parents)))
                .context("read", &share.path)?;
        }
        let writes = self.watcher.writes();
        self.send(&root, &scopes, Some(&writes), mirror, output)
            .context("read", &share.path)?;
        if !scopes.is_empty() {
            marker::open(share)?;
        }
        Ok(())
    }

    /// Lists the changes since the current pass began. The next pass lists them again.
    pub fn preview(
        &mut self,
        share: &Share,
        mirror: &Mirror,
        output: &mut impl Write,
    ) -> Result<()> {
        let (root, mut scopes) = (open(share)?, self.watcher.upcoming());
        scopes.retain(|scope| *scope != Scope::everything());
        Ok(self
            .send(&root, &scopes, None, mirror, output)
            .context("read", &share.path)?)
    }

    /// Makes a snapshot, and returns the reply to its request.
    pub fn snapshot(
        &mut self,
        share: &Share,
        path: TreePath,
        output: &mut impl Write,
    ) -> io::Result<SourceReply> {
        let is_wanted = self.sidecar_filter();
        let outcome = self.snapshots.make(share, path, &is_wanted);
        self.reply_for(outcome, output)
    }

    /// Returns the reply that says whether the originals which the standby has fetched are whole.
    pub fn confirm(&mut self, share: &Share, output: &mut impl Write) -> Result<SourceReply> {
        let (files, began) = self.offered.take().ok_or(MirrorError::Garbled)?;
        let is_wanted = self.sidecar_filter();
        let outcome = self.snapshots.confirm(share, &files, began, &is_wanted);
        Ok(self
            .reply_for(outcome, output)
            .context("read", &share.path)?)
    }

    fn reply_for(
        &mut self,
        outcome: std::result::Result<Snapshot, SnapshotFailure>,
        output: &mut impl Write,
    ) -> io::Result<SourceReply> {
        let outcome = match outcome {
            Ok(Snapshot::InPlace(files)) => {
                let mut sidecars = files.sidecar_entries();
                for sidecar in &mut sidecars {
                    name_owners(&mut sidecar.attributes, &mut self.named, output)?;
                }
                self.offered = Some((files, now()));
                return Ok(SourceReply::Originals(sidecars));
            }
            Ok(Snapshot::Exact(mut sidecars)) if self.sends_sidecars => {
                for sidecar in &mut sidecars {
                    name_owners(&mut sidecar.attributes, &mut self.named, output)?;
                }
                return Ok(SourceReply::ExactSnapshot(sidecars));
            }
            // The standby finds nothing to fetch for a postponed one, and asks again in its next pass.
            Ok(Snapshot::Exact(_) | Snapshot::Postponed | Snapshot::Vanished) => {
                Ok(SnapshotImpact::Unnoticed)
            }
            Ok(Snapshot::Rewritten(impact)) => Ok(impact),
            Err(failure) => Err(failure),
        };
        Ok(SourceReply::Snapshot(outcome))
    }

    fn sidecar_filter(&self) -> impl Fn(&TreePath) -> bool + use<> {
        let (sends_sidecars, exclusions) = (self.sends_sidecars, self.watcher.exclusions.clone());
        move |path| sends_sidecars && !exclusions.cover(path)
    }

    /// Returns the versions of the database files whose commits the standby has.
    pub fn take_copied_databases(&mut self) -> impl Iterator<Item = u64> {
        let versions = self.database_versions.drain(..);
        versions
            .filter(|(path, _)| self.snapshots.is_complete(path))
            .map(|(_, version)| version)
    }

    fn send(
        &mut self,
        root: &OpenDirectory,
        scopes: &[Scope],
        writes: Option<&Writes>,
        mirror: &Mirror,
        output: &mut impl Write,
    ) -> io::Result<()> {
        let clock = clock_gettime(ClockId::Realtime);
        // No events tell what was written between two sessions, or during an overflow.
        let unseen_from = mirror
            .get(Fact::Acknowledged)
            .or(mirror.get(Fact::Source))
            .filter(|_| self.is_full_pass)
            .map(|time| {
                clock.tv_sec * 1000 + clock.tv_nsec / 1_000_000 - since(time) as i64 - CLOCK_TICK
            });
        let is_unseen =
            |metadata: &Metadata| unseen_from.is_some_and(|time| change_time(metadata) >= time);
        let is_written = |path: &TreePath, metadata: &Metadata| {
            writes.is_some_and(|writes| writes.cover(path) || is_unseen(metadata))
        };
        let is_wanted = self.sidecar_filter();
        let mut unsynced = Unsynced::default();

        for scope in scopes {
            wire::send(output, &SourceReply::Scope(scope.clone()))?;
            walk(
                root,
                scope,
                Some(&mut self.watcher),
                |parent, mut entry, metadata| {
                    let mut was_written = is_written(&entry.path, metadata);
                    let mut version = writes.map(|_| fingerprint(&entry.path, &entry.content));
                    let origin = writes
                        .filter(|_| was_written)
                        .and_then(|writes| writes.origin(&entry.path));
                    let is_recent =
                        metadata.is_file() && metadata.mtime() > clock.tv_sec - WRITEBACK_SECONDS;
                    if is_recent || was_written {
                        unsynced.add(&parent.0)?;
                    }
                    if is_recent || was_written && origin.is_none() {
                        parent
                            .file(entry.path.name())
                            .iter()
                            .try_for_each(|file| unsynced.add(file))?;
                    }
                    if writes.is_some() && metadata.is_dir() {
                        let may_have_moved =
                            is_unseen(metadata) && is_unseen(&parent.0.metadata()?);
                        self.directories
                            .visit(&entry.path, metadata, may_have_moved);
                    } else if writes.is_some() {
                        was_written |= self.directories.has_moved(&entry.path, metadata);
                    }
                    if metadata.is_file() && metadata.nlink() > 1 && self.linked.len() < LINKED_MAX
                    {
                        let before = self
                            .linked
                            .insert(entry.path.clone(), change_time(metadata));
                        was_written |= before.is_some_and(|time| time != change_time(metadata));
                    }

                    if self.sends_details && metadata.is_file() {
                        if let Some(database) = sqlite::database_of(&entry.path)
                            && sqlite::is_database(parent, database.name())?
                        {
                            self.database_versions
                                .extend(version.map(|version| (database, version)));
                            return Ok(());
                        }
                        let detail = if sqlite::has_whole_pages(metadata)
                            && sqlite::is_database(parent, entry.path.name())?
                        {
                            self.database_versions.extend(
                                version.take().map(|version| (entry.path.clone(), version)),
                            );
                            was_written |= self.snapshots.failure(&entry.path).is_some();

                            // Files that cannot be examined fail their snapshot, which reports it.
                            let resting = DatabaseFiles::open(parent, &entry.path)
                                .ok()
                                .filter(|_| self.sends_sidecars)
                                .and_then(|files| files.into_resting(&is_wanted));
                            if let Some(files) = resting {
                                was_written |= files
                                    .parts()
                                    .any(|part| is_written(&part.entry.path, &part.metadata));
                                Some(resting_detail(files, &mut self.named, output)?)
                            } else {
                                // An earlier session may have missed the last commit in the log.
                                let has_log = add_log(parent, &mut entry, metadata);
                                was_written |= has_log && !self.is_known;
                                Some(Detail::Database)
                            }
                        } else {
                            detail(parent, &entry, metadata, origin)
                        };
                        if let Some(detail) = detail {
                            wire::send(output, &SourceReply::Detail(entry.path.clone(), detail))?;
                        }
                    }
                    self.versions.extend(version);
                    name_owners(&mut entry.attributes, &mut self.named, output)?;
                    if metadata.is_symlink()
                        && links::leaves_mirror(&parent.at(entry.path.name()), &mirror.shares)
                    {
                        wire::send(output, &SourceReply::ExternalLink(entry.path.clone()))?;
                    }
                    wire::send(output, &SourceReply::Entry { entry, was_written })
                },
            )?;
        }
        if !scopes.is_empty() {
            self.send_summary(output)?;
        }

        // If this node lost new files in a power failure and stayed active, the standby would lose
        // them too. A disk that fails here is all the more reason to go on copying.
        let _ = unsynced.sync();
        Ok(())
    }

    /// Tells the standby why a path that was not listed may not be gone.
    fn send_summary(&mut self, output: &mut impl Write) -> io::Result<()> {
        for (path, error) in std::mem::take(&mut self.watcher.skipped) {
            if !self.sends_details {
                return Err(error);
            }
            wire::send(
                output,
                &SourceReply::Detail(path, Detail::Skipped(error.to_string())),
            )?;
        }
        if !self.sends_details {
            return Ok(());
        }

        if self.watcher.end_listing() {
            wire::send(
                output,
                &SourceReply::Detail(TreePath::default(), Detail::Overtaken),
            )?;
        }
        self.watcher.departures().try_for_each(|path| {
            wire::send(output, &SourceReply::Detail(path.clone(), Detail::Departed))
        })
    }
}

fn open(share: &Share) -> Result<OpenDirectory> {
    if !share.is_serving() {
        return Err(MirrorError::Forbidden);
    }
    rsync::require()?;
    marker::open_for_pass(share)
}

fn change_time(metadata: &Metadata) -> i64 {
    metadata
        .ctime()
        .saturating_mul(1000)
        .saturating_add(metadata.ctime_nsec() / 1_000_000)
}

/// Describes a database at rest, after sending the names of its sidecars' owners.
fn resting_detail(
    files: DatabaseFiles,
    named: &mut BTreeSet<(OwnerKind, u32)>,
    output: &mut impl Write,
) -> io::Result<Detail> {
    let mut sidecars = Vec::new();
    for mut sidecar in files.sidecars {
        name_owners(&mut sidecar.open.entry.attributes, named, output)?;
        sidecars.push(sidecar.open.entry);
    }
    Ok(Detail::RestingDatabase(sidecars))
}

/// Gives a database the time of its last commit and the size with its log. Returns whether it has one.
fn add_log(parent: &OpenDirectory, entry: &mut TreeEntry, metadata: &Metadata) -> bool {
    let Some(log) = sqlite::log_of(parent, entry.path.name()) else {
        return false;
    };
    let (seconds, nanoseconds) =
        (log.mtime(), log.mtime_nsec()).max((metadata.mtime(), metadata.mtime_nsec()));
    entry.content = Content::File {
        size: metadata.len().saturating_add(log.len()),
        seconds,
        nanoseconds,
    };
    true
}

/// Returns what is special about a file that is no SQLite database.
fn detail(
    parent: &OpenDirectory,
    entry: &TreeEntry,
    metadata: &Metadata,
    origin: Option<TreePath>,
) -> Option<Detail> {
    // A log beside a file without the header belongs to an encrypted database. Its connections lock
    // the index, which tells it from uploads with these names.
    let is_encrypted = entry.path.as_bytes().ends_with(sqlite::INDEX.as_bytes())
        && sqlite::database_of(&entry.path)
            .is_some_and(|base| sqlite::log_of(parent, base.name()).is_some())
        && parent
            .file(entry.path.name())
            .is_ok_and(|index| is_locked(&index).unwrap_or(true));
    if is_encrypted || servers::is_using(parent, entry.path.name()) {
        return Some(Detail::OtherDatabase);
    }

    let allocated = metadata.blocks() * 512;
    let is_sparse = allocated + SMALLEST_HOLE < metadata.len();
    origin
        .map(Detail::RenamedFrom)
        .or(is_sparse.then_some(Detail::Allocated(allocated)))
}

/// Sends the names of the users and groups that are not yet `named`.
fn name_owners(
    attributes: &mut Attributes,
    named: &mut BTreeSet<(OwnerKind, u32)>,
    output: &mut impl Write,
) -> io::Result<()> {
    let mut new = BTreeSet::new();
    attributes.map_owners(|kind, id| {
        if !named.contains(&(kind, id)) {
            new.insert((kind, id));
        }
        id
    });
    for (kind, id) in new {
        if let Some((name, _)) = owners::look_up(kind, &id.to_string())? {
            wire::send(output, &SourceReply::Owner(kind, id, name))?;
        }
        named.insert((kind, id));
    }
    Ok(())
}
