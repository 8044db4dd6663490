//! The client of a witness store: a directory, an S3 bucket or etcd.
//!
//! A store holds rows, which are sequences of numbered entries. Each entry can be created only once. This module reads
//! a row or appends to it, and reports the newest entry and its creator. The core decides what that means for quorum.

pub mod bucket;
mod challenge;
pub mod etcd;
mod login;
mod namespace;
mod resolver;
pub mod shell;
#[cfg(test)]
mod tests;

use super::task::{Locked, Task};
use super::work::Report;
use crate::machine::random;
use crate::protocol::{Finding, FindingKind};
use crate::text::clean;
use crate::timer::Timer;
use bucket::Bucket;
use etcd::Etcd;
use namespace::{Namespace, Row};
use shell::Shell;
use std::path::Path;
use std::time::Duration;
use systole_config::{Configuration, Witness};
use systole_core::right::{Line, Right};
use systole_core::vote::Seat;
use systole_core::{ChallengeStep, Creation, GroupId, Input, Made, Newest, NodeName, Reply, StoreFault};
use tokio::sync::mpsc::{Sender, UnboundedSender, channel};

/// The timeout of a request, after which its process is killed.
const DEADLINE: Timer = Timer::new("witness-store-timeout", Duration::from_secs(10));
/// The number of entries per row that clean-up keeps.
const KEPT: usize = 8;
/// The exclusive limit on entry numbers. Names have twelve digits, so that they sort alphabetically.
const NUMBERS: u64 = 1_000_000_000_000;
/// The last word of a lease entry that excludes the peer from the quorum (`OUT`), or does not (`IN`).
const OUT: &str = "takes";
const IN: &str = "holds";
/// The last word of a write grant entry.
const ALONE: &str = "alone";

/// Why a request to the store has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the witness store does not answer within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("the witness store does not create files atomically, so it could vote for both nodes")]
    NotAtomic,
    #[error("{0}")]
    Fault(StoreFault),
    /// The key or password is missing, wrong, or restricted to another directory.
    #[error("{0}. Run: systole witness setup")]
    Credentials(String),
    #[error("{0}")]
    Other(String),
}

impl From<String> for StoreError {
    fn from(why: String) -> StoreError {
        StoreError::Other(clean(&why, 300))
    }
}

/// A client of this cluster's witness store.
#[derive(Debug)]
pub struct Folder {
    way: Way,
    me: NodeName,
    nodes: Vec<NodeName>,
    /// The name used to test atomic creation. It is constant, so that killed tests leave at most one entry behind.
    trial: u64,
    /// Unknown until the store has answered, and again once it was emptied.
    namespace: Option<Namespace>,
    next_challenge: Option<u64>,
}

#[derive(Debug)]
enum Way {
    Shell(Box<Shell>),
    Bucket(Bucket),
    Etcd(Etcd),
}

/// An operation on a row, after which the row is listed. Rows, names and words (random tokens) have twelve digits. An
/// entry is named `right.ROW.NAME`, or just `NAME` if `row` is `None`.
#[derive(Debug, Clone)]
enum Verb {
    /// Leaves the row unchanged. Checks that `try.NAME` can be created only once, and gives a new store `WORD` as its
    /// identifying mark.
    Look { row: Option<String>, name: String, word: String },
    /// Creates that name unless it exists, with the word and the text inside.
    Create { row: Option<String>, name: String, word: String, text: String },
}

/// A request from the heart process.
#[derive(Debug)]
pub enum Errand {
    Row(Option<Creation>),
    Right { copy: GroupId, number: u64 },
    Challenge(ChallengeStep),
}

/// The state of one row. Fields are empty if the store has no such data.
#[derive(Debug, Default)]
struct Listing {
    mark: String,
    /// The newest name of the row, and its content.
    newest: String,
    inside: String,
    /// The store has said that this request created the name.
    created: bool,
}

impl Verb {
    /// Returns the common prefix of the entry names in the row.
    fn prefix(&self) -> String {
        let (Verb::Look { row, .. } | Verb::Create { row, .. }) = self;
        row.as_ref().map(|row| format!("right.{row}.")).unwrap_or_default()
    }
}

impl Listing {
    /// The newest number; 0 while there is none.
    fn number(&self) -> u64 {
        self.newest.parse().unwrap_or(0)
    }

    fn words(&self) -> Vec<&str> {
        self.inside.split_ascii_whitespace().collect()
    }
}

impl Folder {
    /// Creates a client. `directory` contains the credentials. `asker` distinguishes the daemon from a command on the
    /// same node.
    pub fn new(
        folder: &systole_config::Folder,
        directory: &Path,
        me: &NodeName,
        nodes: &[NodeName],
        asker: &str,
    ) -> Folder {
        use systole_config::Folder as Place;
        let way = match folder {
            Place::Dir { path } => Way::Shell(Shell::here(path).into()),
            Place::Ssh { login, port, path } => {
                Way::Shell(Shell::over(shell::Ssh::new(login, *port, directory), path).into())
            }
            Place::S3 { server, bucket, prefix, region } => {
                Way::Bucket(Bucket::new(server, bucket, prefix, region.as_deref(), directory))
            }
            Place::Etcd(etcd) => Way::Etcd(Etcd::new(etcd, directory)),
        };
        let trial = GroupId::of_key(&format!("{me} {asker}")).0.into();
        Folder { way, me: me.clone(), nodes: nodes.to_vec(), trial, namespace: None, next_challenge: None }
    }

    /// Reads the newest lease entry, after trying to create one if `create` is set.
    ///
    /// # Errors
    /// The store does not answer, or refuses.
    pub async fn ask(&mut self, create: Option<Creation>) -> Result<(Newest, Made), StoreError> {
        let (namespace, word) = (self.namespace().await?, draw_word()?);
        let listing = match create {
            None => self.look(namespace.row(Row::Lease)).await?,
            Some(Creation { number, out }) => {
                let text = format!("{} {}", self.me, if out { OUT } else { IN });
                self.create(namespace.row(Row::Lease), number, &word, text).await?
            }
        };
        let newest = Newest { mark: namespace.mark_of(&listing), number: listing.number() };
        // A creation counts only if our token is in the newest entry, because clean-up makes old numbers available
        // again.
        let made = match listing.words()[..] {
            _ if newest.number == 0 => Made::Otherwise,
            [drawn, _, OUT | IN] if drawn == word => Made::AsAsked,
            [_, _, IN] => Made::Otherwise,
            [_, maker, OUT] if maker == self.me.as_str() => Made::Otherwise,
            _ => Made::Against,
        };
        Ok((newest, made))
    }

    /// Tries to create write grant `number`, and returns the store's mark and the newest grant. An entry whose creator
    /// died before writing its name belongs to no node.
    async fn ask_right(&mut self, copy: GroupId, number: u64) -> Result<(u32, Line), StoreError> {
        let (namespace, text) = (self.namespace().await?, format!("{} {ALONE}", self.me));
        let listing = self.create(namespace.row(Row::Grants(copy)), number, &digits(0), text).await?;
        let node = match listing.words()[..] {
            [_, maker, ALONE] => self.nodes.iter().find(|node| node.as_str() == maker),
            _ => None,
        };
        let right = Right::Of(Seat::of(node.ok_or(StoreError::Fault(StoreFault::LostWrite))?, &self.nodes));
        Ok((namespace.mark_of(&listing), Line { number: listing.number(), right }))
    }

    /// Returns true if the SSH key has the forced command of an earlier version, which neither reports its directory
    /// nor syncs write grants.
    pub fn has_old_forced_command(&self) -> bool {
        matches!(&self.way, Way::Shell(shell) if shell.has_old_script())
    }

    async fn look(&mut self, row: Option<String>) -> Result<Listing, StoreError> {
        self.carry_out(&Verb::Look { row, name: digits(self.trial), word: draw_word()? }).await
    }

    async fn create(
        &mut self,
        row: Option<String>,
        number: u64,
        word: &str,
        text: String,
    ) -> Result<Listing, StoreError> {
        if number >= NUMBERS {
            return Err("the witness store has run out of sequence numbers: delete its contents".to_owned().into());
        }
        self.carry_out(&Verb::Create { row, name: digits(number), word: word.to_owned(), text }).await
    }

    async fn carry_out(&mut self, verb: &Verb) -> Result<Listing, StoreError> {
        let asked = async {
            match &mut self.way {
                Way::Shell(shell) => shell.ask(verb).await,
                Way::Bucket(bucket) => bucket.ask(verb).await,
                Way::Etcd(etcd) => etcd.ask(verb).await,
            }
        };
        let listing =
            tokio::time::timeout(DEADLINE.get(), asked).await.map_err(|_| StoreError::Timeout(DEADLINE.get()))??;
        self.namespace.take_if(|namespace| !namespace.is_in(&listing));
        Ok(listing)
    }
}

fn digits(number: u64) -> String {
    format!("{number:012}")
}

fn is_digits(name: &str) -> bool {
    name.len() == 12 && name.bytes().all(|byte| byte.is_ascii_digit())
}

fn draw() -> Result<u32, StoreError> {
    Ok(random().map(u32::from_ne_bytes).map_err(|error| format!("cannot generate a random number: {error}"))?)
}

fn draw_word() -> Result<String, StoreError> {
    Ok(digits((u64::from(draw()?) << 32 | u64::from(draw()?)) % NUMBERS))
}

/// Starts the task that serves the heart process, which sends one request per row at a time. Returns `None` without a
/// witness store.
pub fn serve(configuration: &Configuration, reports: UnboundedSender<Report>) -> Option<Sender<Errand>> {
    let (Some(Witness::Folder(folder)), core) = (&configuration.witness, &configuration.core) else { return None };
    let connected = Locked::new(false);
    let login_check = if let systole_config::Folder::Ssh { login, port, path } = folder {
        let ssh = shell::Ssh::new(login, *port, &configuration.directory);
        Some(Task::spawn(login::check(ssh, path.clone(), connected.clone(), reports.clone())))
    } else {
        None
    };
    let mut folder = Folder::new(folder, &configuration.directory, &core.me, &core.nodes, "daemon");
    let (asker, mut errands) = channel(1 + configuration.groups.len());
    let (has_replicas, mut unsynced) = (core.groups.iter().any(|group| group.copy.is_some()), false);
    tokio::spawn(async move {
        let _login_check = login_check;
        while let Some(errand) = errands.recv().await {
            let reply = match errand {
                Errand::Row(create) => {
                    let answer = folder.ask(create).await.map_err(|why| why.to_string());
                    *connected.lock() = answer.is_ok();
                    Reply::Folder { answer }
                }
                Errand::Challenge(step) => Reply::Challenged { result: folder.challenge(step).await },
                // The error is dropped, because lease requests report the store's failures.
                Errand::Right { copy, number } => {
                    Reply::Right { copy, line: folder.ask_right(copy, number).await.ok() }
                }
            };
            // The channel closes when the process exits.
            let _ = reports.send(Report::News(Input::Reply(reply)));
            if has_replicas && unsynced != folder.has_old_forced_command() {
                unsynced = !unsynced;
                let _ = reports.send(forced_command(unsynced));
            }
        }
    });
    Some(asker)
}

fn forced_command(is_old: bool) -> Report {
    let text = "the witness can forget which node has the current data if it loses power, because its line in \
         authorized_keys is from an earlier version. Run: systole witness setup";
    if is_old {
        Report::Found(Finding::new(FindingKind::WitnessKey, text))
    } else {
        Report::Mended(FindingKind::WitnessKey.into())
    }
}
