//! The forced command of the peer's SSH key: it lists changes, and lets rsync read files.

mod databases;
mod listing;

use super::error::{MirrorError, Result};
use super::options::Exclusions;
use super::ssh::pairing;
use super::state::{Fact, Mirror, Share, now};
use super::tree::{directory::OpenDirectory, inodes, ledger::VersionLedger, marker};
use super::wire::{self, Hello, PullRequest, RemoteCommand, SourceReply};
use super::{history, programs, rsync, tail};
use crate::error::IoContext;
use listing::ServedTree;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;
use std::sync::mpsc;
use std::time::Duration;

/// A session ends when the standby has been silent for this long.
const SILENCE: Duration = Duration::from_secs(60);
/// How often a pause looks whether `stop` is waiting.
const TICK: Duration = Duration::from_millis(40);
const FINAL_ATTEMPTS: u32 = 3;

/// Runs the peer's command. The pairing key has `may_read` unset.
pub fn run(may_read: bool) -> Result<()> {
    let shares = Share::all()?;
    let share = |key| {
        shares
            .iter()
            .find(|share| share.key == key)
            .cloned()
            .unwrap_or(Share::unknown(key))
    };
    match RemoteCommand::parse(&std::env::var("SSH_ORIGINAL_COMMAND").unwrap_or_default()) {
        Some(RemoteCommand::Pair) => pairing::answer(&mut io::stdin(), &mut greet()?),
        Some(RemoteCommand::Session(keys)) if may_read => session(Mirror {
            shares: keys.into_iter().map(share).collect(),
        }),
        Some(RemoteCommand::Fetch(key)) if may_read && share(key).is_serving() => {
            rsync::send(&marker::open(&share(key))?)
        }
        Some(RemoteCommand::FetchSnapshots(key)) if may_read && share(key).is_serving() => {
            let path = share(key).snapshots();
            rsync::send(&OpenDirectory::trusted(&path).context("open", &path)?)
        }
        _ => Err(MirrorError::Forbidden),
    }
}

/// Returns standard output without its line buffer.
fn greet() -> Result<File> {
    let mut output = File::from(
        io::stdout()
            .as_fd()
            .try_clone_to_owned()
            .context("open", "standard output")?,
    );
    output
        .write_all(wire::GREETING)
        .map_err(|_| MirrorError::Disconnected)?;
    Ok(output)
}

fn session(mirror: Mirror) -> Result<()> {
    let (sender, requests) = mpsc::sync_channel(1024);
    let heard = mirror.clone();
    programs::thread(move || {
        while let Ok((request, hello)) = wire::receive_request(&mut io::stdin()) {
            if request == PullRequest::Alive {
                for share in heard.shares.iter().filter(|share| share.is_serving()) {
                    // The next second brings another attempt.
                    let _ = share.set(Fact::Heard, now());
                }
            }
            if sender.send((request, hello)).is_err() {
                break;
            }
        }
    })?;
    let trees = mirror
        .shares
        .iter()
        .map(|_| ServedTree::default())
        .collect();
    let mut session = SourceSession {
        mirror,
        trees,
        output: BufWriter::new(greet()?),
        began: None,
        failures: 0,
        sends_marks: false,
    };
    while let Ok((request, hello)) = requests.recv_timeout(SILENCE) {
        // `setup` lets the peer in before it stores the directories. The next login finds them.
        if session.mirror.shares.iter().any(Share::is_outdated) {
            break;
        }
        if let Some(hello) = hello {
            session.negotiate(&hello)?;
        }
        session.handle(request)?;
    }
    Ok(())
}

struct SourceSession {
    mirror: Mirror,
    trees: Vec<ServedTree>,
    output: BufWriter<File>,
    /// When the pass began that awaits its acknowledgement.
    began: Option<u64>,
    /// The failed attempts at a final pass.
    failures: u32,
    sends_marks: bool,
}

impl SourceSession {
    fn negotiate(&mut self, hello: &Hello) -> Result<()> {
        let version = hello.version.min(wire::VERSION);
        for (tree, share) in self.trees.iter_mut().zip(&self.mirror.shares) {
            tree.sends_details = version >= 2;
            tree.sends_parents = version >= 3;
            tree.sends_sidecars = version >= 4;
            tree.snapshots.offers_originals = version >= 5;
            tree.watcher.exclusions = Exclusions::new(&share.path, &hello.exclude);
        }
        self.sends_marks = version >= 6;
        self.reply(&SourceReply::Version(version))
    }

    /// Returns a directory that the peer may read.
    fn served(&self, index: usize) -> Result<Share> {
        let share = self
            .mirror
            .shares
            .get(index)
            .filter(|share| share.is_serving());
        share.cloned().ok_or(MirrorError::Forbidden)
    }

    fn handle(&mut self, request: PullRequest) -> Result<()> {
        match request {
            PullRequest::Alive => self.collect(),
            PullRequest::Wait { milliseconds } => self.wait(milliseconds)?,
            PullRequest::Include(index, scope) => self
                .trees
                .get_mut(index)
                .ok_or(MirrorError::Garbled)?
                .watcher
                .include(scope),
            PullRequest::List => self.list()?,
            PullRequest::Preview(index) => {
                let tree = self.trees.get_mut(index).ok_or(MirrorError::Garbled)?;
                let end = match tree.preview(
                    &self.mirror.shares[index],
                    &self.mirror,
                    &mut self.output,
                ) {
                    Ok(()) => SourceReply::End { is_watched: true },
                    Err(error) => SourceReply::Refused(error.to_string()),
                };
                self.reply(&end)?;
            }
            PullRequest::Snapshot(index, path) => {
                let share = self.served(index)?;
                let reply = self.trees[index]
                    .snapshot(&share, path, &mut self.output)
                    .context("read", &share.path)?;
                self.reply(&reply)?;
            }
            PullRequest::ConfirmOriginals(index) => {
                let share = self.served(index)?;
                let reply = self.trees[index].confirm(&share, &mut self.output)?;
                self.reply(&reply)?;
            }
            PullRequest::Tail(index, request) => {
                // After a failure the standby uses rsync, which reports it.
                let root = marker::open(&self.served(index)?).ok();
                self.reply(&SourceReply::Tail(
                    root.and_then(|root| tail::read(&root, &request).ok()),
                ))?;
            }
            PullRequest::Mark(index, mark) => {
                // Neither a full disk nor a stop during the pass may end the session. The next pass sends another mark.
                if let Ok(share) = self.served(index) {
                    let _ = history::accept(&share, mark);
                }
            }
            PullRequest::Acknowledge => self.acknowledge()?,
            PullRequest::HandedOver { milliseconds } => {
                if self.mirror.has(Fact::Source)
                    && !self.mirror.has(Fact::Acknowledged)
                    && !self.mirror.has(Fact::Stopping)
                {
                    self.mirror.set(
                        Fact::Acknowledged,
                        now().saturating_sub(milliseconds.into()),
                    )?;
                }
            }
            PullRequest::Failed => self.count_failure()?,
        }
        Ok(())
    }

    fn count_failure(&mut self) -> Result<()> {
        self.mirror.shares.iter().for_each(databases::discard);
        self.failures = if self.mirror.has(Fact::Stopping) {
            self.failures + 1
        } else {
            0
        };
        if self.failures >= FINAL_ATTEMPTS {
            self.mirror.set(Fact::GaveUp, "yes")?;
        }
        Ok(())
    }

    fn reply(&mut self, reply: &SourceReply) -> Result<()> {
        wire::send(&mut self.output, reply)
            .and_then(|()| self.output.flush())
            .map_err(|_| MirrorError::Disconnected)
    }

    fn collect(&mut self) {
        self.trees
            .iter_mut()
            .for_each(|tree| tree.watcher.collect());
    }

    fn wait(&mut self, milliseconds: u32) -> Result<()> {
        let end = now() + u64::from(milliseconds);
        let was_source = self.mirror.has(Fact::Source);
        while now() < end
            && self.mirror.has(Fact::Source) == was_source
            && !super::role::awaits_final_pass(&self.mirror)
        {
            std::thread::sleep(TICK);
            self.collect();
        }
        if self.sends_marks {
            // The listing reports a directory that cannot be read.
            let shares = self.mirror.shares.iter();
            let marks = shares.map(|share| marker::read_mark(share).ok()).collect();
            // The marks leave in one packet with the standing.
            wire::send(&mut self.output, &SourceReply::Marks(marks))
                .map_err(|_| MirrorError::Disconnected)?;
        }
        self.reply(&SourceReply::Standing(self.mirror.standing()))
    }

    fn list(&mut self) -> Result<()> {
        self.began = Some(now());

        for index in 0..self.trees.len() {
            let tree = &mut self.trees[index];
            let end = match tree.list(&self.mirror.shares[index], &self.mirror, &mut self.output) {
                Ok(()) => SourceReply::End {
                    is_watched: tree.watcher.is_complete(),
                },
                Err(error) => {
                    self.began = None;
                    SourceReply::Refused(error.to_string())
                }
            };
            self.reply(&end)?;
        }

        Ok(())
    }

    fn acknowledge(&mut self) -> Result<()> {
        let began = self.began.take().ok_or(MirrorError::Garbled)?;
        for (tree, share) in self.trees.iter_mut().zip(&self.mirror.shares) {
            tree.watcher.finish();
            tree.is_known = true;
            databases::discard(share);
            // If `/run` is full, the next session judges directories by their times.
            if tree
                .directories
                .acknowledge(share, tree.is_full_pass)
                .is_err()
            {
                inodes::forget(share)?;
            }
            let (mut ledger, versions) =
                (VersionLedger::of(share), std::mem::take(&mut tree.versions));
            let versions: Vec<_> = versions
                .into_iter()
                .chain(tree.take_copied_databases())
                .collect();
            // A full disk must not stop the copying. Without the record, more is set aside than
            // necessary.
            let _ = if tree.is_full_pass {
                ledger.restart(&versions)
            } else {
                ledger.append(&versions)
            };
        }

        let lacks_database = self.trees.iter().any(|tree| tree.snapshots.has_failed());
        self.mirror
            .record_snapshots(lacks_database, self.mirror.get(Fact::Acknowledged))?;
        // A switchover must not go on without the last commits of a database.
        let is_whole = self.trees.iter().all(|tree| tree.snapshots.are_delivered());
        if !is_whole && self.mirror.has(Fact::Stopping) {
            return self.count_failure();
        }
        if self.mirror.has(Fact::Backlog) {
            self.mirror.clear(&[Fact::Backlog])?;
        }
        self.mirror.set(Fact::Acknowledged, began)
    }
}
