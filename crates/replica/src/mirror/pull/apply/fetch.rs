//! Brings the content of ordinary files onto the standby's disk, by the cheapest safe way.

use super::{Staged, TreeUpdate, modified, private_directory};
use crate::error::IoContext;
use crate::mirror::error::{MirrorError, Result};
use crate::mirror::pull::{plan::PassPlan, space::DiskSpace};
use crate::mirror::rsync::{self, Transfer};
use crate::mirror::state::Fact;
use crate::mirror::tree::attributes::{describe, file_content};
use crate::mirror::tree::directory::{OpenDirectory, if_present};
use crate::mirror::tree::ledger::fingerprint;
use crate::mirror::wire::{
    Content, Detail, OwnerKind, PullRequest, SourceReply, TailRequest, TreeEntry, TreePath,
};
use crate::mirror::{sqlite, tail};
use crate::protocol::Bytes;
use rustix::fs::{AtFlags, CWD, linkat};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// The limits of one run of rsync, and so of the work that an interruption wastes.
const BATCH_FILES: usize = 5000;
const BATCH_BYTES: u64 = 256 << 20;
/// From this size on, only the differences from the old version are transferred.
const DELTA_SIZE: u64 = 1 << 18;
/// Files of this size are fetched last, and newer small ones overtake them.
pub const LARGE: u64 = 4 << 20;
const PREVIEW_INTERVAL: Duration = Duration::from_secs(1);

impl TreeUpdate<'_> {
    /// Fetches and installs files that displace nothing but their own old versions.
    pub(super) fn copy_files(&mut self, plan: &PassPlan, files: &[&TreeEntry]) -> Result<()> {
        let mut remaining = files;
        let mut bytes_left = plan.total_space(files.iter().copied());
        while !remaining.is_empty() {
            self.announce(remaining.len(), Bytes(bytes_left));
            let mut bytes = 0_u64;
            let fits = |entry: &&&TreeEntry| {
                let has_room = bytes < BATCH_BYTES;
                bytes = bytes.saturating_add(plan.space(entry));
                has_room
            };
            let (batch, rest) =
                remaining.split_at(remaining.iter().take(BATCH_FILES).take_while(fits).count());
            remaining = rest;
            bytes_left = bytes_left.saturating_sub(plan.total_space(batch.iter().copied()));

            let incoming = self.staging()?;
            let staged = self.stage(plan, batch, &incoming)?;
            self.publish(staged)?;
        }
        Ok(())
    }

    /// Reports what is left to copy.
    pub(super) fn announce(&mut self, files: usize, bytes: Bytes) {
        if self.is_preview {
            return;
        }

        // Only the estimate of `catch-up` depends on this.
        let _ = self.share.set(Fact::Pending, bytes.0);
        (self.progress)(&format!(
            "{}: {files} files ({bytes}) left to copy",
            self.share.path.display()
        ));
    }

    /// Returns an empty directory for new versions.
    pub(super) fn staging(&self) -> Result<OpenDirectory> {
        let name = if self.is_preview {
            "preview"
        } else {
            super::STAGING
        };
        self.empty_directory(name)
    }

    /// Returns an empty directory that only root can reach.
    pub(super) fn empty_directory(&self, name: &str) -> Result<OpenDirectory> {
        let create = || {
            let outer = private_directory(self.root)?;
            if_present(fs::remove_dir_all(outer.at(name)))?;
            fs::create_dir(outer.at(name))?;
            outer.child(name)
        };
        Ok(create().context("write to", &self.share.path)?)
    }

    /// Puts new versions into `incoming`. The only change to the tree is that files may grow.
    pub(super) fn stage(
        &mut self,
        plan: &PassPlan,
        files: &[&TreeEntry],
        incoming: &OpenDirectory,
    ) -> Result<Vec<Staged>> {
        let mut usable = DiskSpace::of(self.root)
            .context("examine", &self.share.path)?
            .usable();
        let (mut staged, mut wanted) = (Vec::new(), Vec::new());
        for &entry in files {
            if self.reuse(plan, entry, incoming).unwrap_or(false) {
                staged.push(Staged::new(incoming, entry, entry.content.clone()));
                continue;
            }
            if usable > tail::TAIL_MAX && !plan.is_contested(&entry.path) && self.append(entry)? {
                continue;
            }
            if self.reserve(&mut usable, plan, entry) {
                let seed = match plan.basis(entry) {
                    Some(basis) => Some(basis),
                    None => (plan.space(entry) >= DELTA_SIZE).then_some(&entry.path),
                };
                wanted.push((
                    entry,
                    seed.and_then(|old| self.link(old, incoming, &entry.path).ok()),
                ));
            }
        }
        if wanted.is_empty() {
            return Ok(staged);
        }

        let paths: Vec<_> = wanted.iter().map(|(entry, _)| &entry.path).collect();
        let bytes = wanted
            .iter()
            .map(|(entry, _)| entry.content.length())
            .fold(0, u64::saturating_add);
        let partial = self.transfer(plan, &paths, bytes, incoming)?;
        for (entry, seed) in wanted {
            let received = self.received(incoming, entry, seed);
            match self.tolerate(&entry.path, received) {
                Some(Some(content)) => staged.push(Staged::new(incoming, entry, content)),
                Some(None) if partial.is_some() => self.shortfall.failed.push(entry.path.clone()),
                Some(None) => self.miss(&entry.path),
                None => {}
            }
        }
        self.failure = self.failure.take().or(partial);
        Ok(staged)
    }

    /// Takes the space for a file from `usable`, or records that it does not fit.
    pub(super) fn reserve(&mut self, usable: &mut u64, plan: &PassPlan, entry: &TreeEntry) -> bool {
        let Some(left) = usable.checked_sub(plan.space(entry)) else {
            self.fail(
                &entry.path,
                MirrorError::NoRoom {
                    directory: self.share.path.clone(),
                    file: entry.path.as_path().to_owned(),
                },
            );
            return false;
        };
        *usable = left;
        true
    }

    /// Runs rsync for ordinary files.
    fn transfer(
        &mut self,
        plan: &PassPlan,
        paths: &[&TreePath],
        bytes: u64,
        incoming: &OpenDirectory,
    ) -> Result<Option<MirrorError>> {
        let is_sparse =
            |path: &&TreePath| matches!(plan.details.get(path), Some(Detail::Allocated(_)));
        let kind = if paths.iter().any(is_sparse) {
            Transfer::SparseFiles
        } else if self.source.has_details {
            Transfer::Files
        } else {
            Transfer::FilesWithoutOwners
        };
        self.run_rsync(plan, kind, paths, bytes, incoming)
    }

    /// Fetches up to `bytes`. While a long transfer lasts, newer small changes are copied beside it.
    pub(super) fn run_rsync(
        &mut self,
        plan: &PassPlan,
        kind: Transfer,
        paths: &[&TreePath],
        bytes: u64,
        incoming: &OpenDirectory,
    ) -> Result<Option<MirrorError>> {
        let (socket, share) = (self.socket, self.share);
        let fetch = move || rsync::fetch(socket, share, kind, paths.iter().copied(), incoming);
        if self.is_preview || !self.source.has_details || bytes < LARGE {
            return fetch();
        }

        std::thread::scope(|scope| {
            let (sender, outcome) = mpsc::channel();
            std::thread::Builder::new()
                .spawn_scoped(scope, move || drop(sender.send(fetch())))
                .context("start", "a thread")?;
            loop {
                match outcome.recv_timeout(PREVIEW_INTERVAL) {
                    Ok(outcome) => return outcome,
                    Err(RecvTimeoutError::Disconnected) => return Err(MirrorError::Disconnected),
                    Err(RecvTimeoutError::Timeout) => {}
                }
                if !kind.is_of_databases() {
                    // Only a finding after a failover depends on this.
                    let _ = share.set(Fact::Backlog, "yes");
                }
                self.preview(plan, kind)?;
            }
        })
    }

    /// Stages a file that the source has only renamed.
    fn reuse(
        &mut self,
        plan: &PassPlan,
        entry: &TreeEntry,
        incoming: &OpenDirectory,
    ) -> io::Result<bool> {
        let Some(Detail::RenamedFrom(origin)) = plan.details.get(&entry.path) else {
            return Ok(false);
        };

        let inode = self.link(origin, incoming, &entry.path)?;
        if describe(&incoming.descend(entry.path.parent())?, entry.path.clone())?.as_ref()
            != Some(entry)
        {
            fs::remove_file(incoming.at(entry.path.as_path()))?;
            return Ok(false);
        }
        self.renamed.insert(inode);
        Ok(true)
    }

    /// Links a file of the tree into `incoming`, and returns its inode.
    pub(super) fn link(
        &self,
        old: &TreePath,
        incoming: &OpenDirectory,
        new: &TreePath,
    ) -> io::Result<u64> {
        let old = self.open(old)?;
        fs::create_dir_all(incoming.at(new.parent()))?;
        linkat(
            CWD,
            descriptor_path(&old),
            &incoming.0,
            new.as_path(),
            AtFlags::SYMLINK_FOLLOW,
        )?;
        Ok(old.metadata()?.ino())
    }

    /// Opens the old version for writing, if the new one may be just a little longer.
    fn appendable(&self, entry: &TreeEntry) -> Option<(File, TailRequest)> {
        let Content::File {
            size: size @ DELTA_SIZE..,
            ..
        } = entry.content
        else {
            return None;
        };
        let old = self.open(&entry.path).ok()?;
        let metadata = old.metadata().ok()?;
        let length = size
            .checked_sub(metadata.len())
            .filter(|length| *length <= tail::TAIL_MAX)?;
        // Another hard link may be outside the tree, or a backup.
        if metadata.nlink() != 1
            || metadata.uid() != entry.attributes.user
            || metadata.len() < DELTA_SIZE
        {
            return None;
        }

        let file = File::options()
            .read(true)
            .write(true)
            .open(descriptor_path(&old))
            .ok()?;
        Some((
            file,
            TailRequest {
                path: entry.path.clone(),
                offset: metadata.len(),
                length,
            },
        ))
    }

    /// Extends a file in place, if the source's version begins with it.
    fn append(&mut self, entry: &TreeEntry) -> Result<bool> {
        let Some((file, request)) = self
            .source
            .has_details
            .then(|| self.appendable(entry))
            .flatten()
        else {
            return Ok(false);
        };
        let offset = request.offset;
        self.source
            .connection
            .sender
            .send(&PullRequest::Tail(self.source.index, request))?;
        let head = tail::checksum(&file, offset).ok();
        let SourceReply::Tail(tail) = self.source.connection.receive()? else {
            return Err(MirrorError::Garbled);
        };
        let Some(tail) =
            tail.filter(|tail| Some(tail.head) == head && self.is_owner(tail.user, entry))
        else {
            return Ok(false);
        };

        self.require_standby()?;
        self.record(vec![fingerprint(&entry.path, &entry.content)])?;
        let mut write = || {
            file.write_all_at(&tail.bytes, offset)?;
            // The time marks the file as complete, so it must not reach the disk first.
            file.sync_data()?;
            entry.attributes.write(&file)?;
            rustix::fs::futimens(&file, &modified(&entry.content))?;
            self.unsynced.add(&file)
        };
        let written = write();
        self.tolerate(&entry.path, written);
        Ok(true)
    }

    /// Whether content that belongs to `user` on the source may be given to the entry's owner. The
    /// path may have led to another user's file by the time it was read.
    pub(super) fn is_owner(&self, user: u32, entry: &TreeEntry) -> bool {
        self.source.owners.local(OwnerKind::User, user) == entry.attributes.user
    }

    /// Gives a file its attributes, if it has arrived. It may be newer than its entry.
    fn received(
        &mut self,
        incoming: &OpenDirectory,
        entry: &TreeEntry,
        seed: Option<u64>,
    ) -> io::Result<Option<Content>> {
        let opened = incoming
            .descend(entry.path.parent())
            .and_then(|parent| parent.file(entry.path.name()));
        let Some(file) = if_present(opened)? else {
            return Ok(None);
        };
        let metadata = file.metadata()?;
        if seed == Some(metadata.ino()) {
            return Ok(None);
        }

        let is_database = sqlite::has_header(&file)?;
        if self.source.has_details && (is_database || !self.is_owner(metadata.uid(), entry)) {
            return Ok(None);
        }
        if is_database {
            self.source
                .findings
                .add(entry.path.clone(), super::EntryFinding::RawDatabase);
        }

        entry.attributes.write(&file)?;
        self.unsynced.add(&file)?;
        Ok(Some(file_content(&metadata)))
    }
}

/// Returns a path that leads to an open file, whatever has become of its name.
pub(super) fn descriptor_path(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}
