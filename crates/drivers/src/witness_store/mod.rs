//! The client of a witness store: a directory, an S3 bucket or etcd.
//!
//! A store holds sequences of numbered entries. Each entry can be created only once. This module reads a sequence or
//! appends to it, and reports the newest entry and its creator. The core decides what that means for quorum.

pub mod bucket;
mod challenge;
pub mod etcd;
mod login;
mod namespace;
mod resolver;
pub mod shell;
#[cfg(test)]
mod tests;

use crate::task::{Locked, Task};
use crate::work::TaskReport;
use bucket::BucketStore;
use etcd::EtcdStore;
use namespace::{StoreNamespace, StoreRow};
use shell::ShellStore;
use std::path::Path;
use std::time::Duration;
use systole_config::{Configuration, WitnessConfig};
use systole_host::machine::random;
use systole_host::timer::FixedTimer;
use systole_protocol::text::clean;
use systole_protocol::{Finding, FindingKind};
use systole_types::grant::{GrantTerm, WriteGrant};
use systole_types::vote::NodeIndex;
use systole_types::{
    ChallengeStep, EntryOrigin, GroupId, Input, NetworkResponse, NewStoreEntry, NodeName, StoreFault, StoreHead,
};
use tokio::sync::mpsc::{Sender, UnboundedSender, channel};

/// The timeout of a request, after which its process is killed.
const DEADLINE: FixedTimer = FixedTimer::new("witness-store-timeout", Duration::from_secs(10));
/// The number of entries per sequence that clean-up keeps.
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
pub struct WitnessClient {
    way: StoreBackend,
    me: NodeName,
    nodes: Vec<NodeName>,
    /// The name used to test atomic creation. It is constant, so that killed tests leave at most one entry behind.
    trial: u64,
    /// Unknown until the store has answered, and again once it was emptied.
    namespace: Option<StoreNamespace>,
    next_challenge: Option<u64>,
}

#[derive(Debug)]
enum StoreBackend {
    Shell(Box<ShellStore>),
    Bucket(BucketStore),
    Etcd(EtcdStore),
}

/// An operation on a sequence, which is listed afterwards. Sequence ids, names and random tokens have twelve digits. An
/// entry is named `right.SEQUENCE.NAME`, or just `NAME` without a sequence id.
#[derive(Debug, Clone)]
enum StoreOperation {
    /// Leaves the sequence unchanged. Checks that `try.NAME` can be created only once, and gives a new store the token
    /// as its identifying mark.
    Look { row: Option<String>, name: String, word: String },
    /// Creates the entry unless it exists, with the token and the text as its content.
    Create { row: Option<String>, name: String, word: String, text: String },
}

/// A request from the heart process.
#[derive(Debug)]
pub enum StoreRequest {
    Row(Option<NewStoreEntry>),
    Right { copy: GroupId, number: u64 },
    Challenge(ChallengeStep),
}

/// The state of one sequence. Fields are empty if the store has no such data.
#[derive(Debug, Default)]
struct RowListing {
    mark: String,
    /// The name of the newest entry, and its content.
    newest: String,
    inside: String,
    /// The store has said that this request created the name.
    created: bool,
}

impl StoreOperation {
    /// Returns the common prefix of the entry names in the sequence.
    fn prefix(&self) -> String {
        let (StoreOperation::Look { row, .. } | StoreOperation::Create { row, .. }) = self;
        row.as_ref().map(|row| format!("right.{row}.")).unwrap_or_default()
    }
}

impl RowListing {
    /// The newest number; 0 while there is none.
    fn number(&self) -> u64 {
        self.newest.parse().unwrap_or(0)
    }

    fn words(&self) -> Vec<&str> {
        self.inside.split_ascii_whitespace().collect()
    }
}

impl WitnessClient {
    /// Creates a client. `directory` contains the credentials. `asker` distinguishes the daemon from a command on the
    /// same node.
    pub fn new(
        folder: &systole_config::StoreLocation,
        directory: &Path,
        me: &NodeName,
        nodes: &[NodeName],
        asker: &str,
    ) -> WitnessClient {
        use systole_config::StoreLocation as Place;
        let way = match folder {
            Place::Dir { path } => StoreBackend::Shell(ShellStore::local(path).into()),
            Place::Ssh { login, port, path } => {
                StoreBackend::Shell(ShellStore::over(shell::Ssh::new(login, *port, directory), path).into())
            }
            Place::S3 { server, bucket, prefix, region } => {
                StoreBackend::Bucket(BucketStore::new(server, bucket, prefix, region.as_deref(), directory))
            }
            Place::Etcd(etcd) => StoreBackend::Etcd(EtcdStore::new(etcd, directory)),
        };
        let trial = GroupId::of_key(&format!("{me} {asker}")).0.into();
        WitnessClient { way, me: me.clone(), nodes: nodes.to_vec(), trial, namespace: None, next_challenge: None }
    }

    /// Reads the newest lease entry, after trying to create one if `create` is set.
    ///
    /// # Errors
    /// The store does not answer, or refuses.
    pub async fn request_lease(
        &mut self,
        create: Option<NewStoreEntry>,
    ) -> Result<(StoreHead, EntryOrigin), StoreError> {
        let namespace = self.namespace().await?;
        let word = random_token()?;
        let listing = match create {
            None => self.read_row(namespace.row(StoreRow::Lease)).await?,
            Some(NewStoreEntry { number, out }) => {
                let text = format!("{} {}", self.me, if out { OUT } else { IN });
                self.create(namespace.row(StoreRow::Lease), number, &word, text).await?
            }
        };
        let newest = StoreHead { identity: namespace.mark_of(&listing), number: listing.number() };
        // A creation counts only if our token is in the newest entry, because clean-up makes old numbers available
        // again.
        let made = match listing.words()[..] {
            _ if newest.number == 0 => EntryOrigin::Otherwise,
            [drawn, _, OUT | IN] if drawn == word => EntryOrigin::AsAsked,
            [_, _, IN] => EntryOrigin::Otherwise,
            [_, maker, OUT] if maker == self.me.as_str() => EntryOrigin::Otherwise,
            _ => EntryOrigin::Against,
        };
        Ok((newest, made))
    }

    /// Tries to create write grant `number`, and returns the store's mark and the newest grant. An entry whose creator
    /// died before writing its name belongs to no node.
    async fn request_grant(&mut self, copy: GroupId, number: u64) -> Result<(u32, GrantTerm), StoreError> {
        let namespace = self.namespace().await?;
        let text = format!("{} {ALONE}", self.me);
        let listing = self.create(namespace.row(StoreRow::Grants(copy)), number, &digits(0), text).await?;
        let node = match listing.words()[..] {
            [_, maker, ALONE] => self.nodes.iter().find(|node| node.as_str() == maker),
            _ => None,
        };
        let right = WriteGrant::Of(NodeIndex::of(node.ok_or(StoreError::Fault(StoreFault::LostWrite))?, &self.nodes));
        Ok((namespace.mark_of(&listing), GrantTerm { number: listing.number(), grant: right }))
    }

    /// Returns true if the SSH key has the forced command of an earlier version, which neither reports its directory
    /// nor syncs write grants.
    pub fn has_old_forced_command(&self) -> bool {
        matches!(&self.way, StoreBackend::Shell(shell) if shell.has_old_script())
    }

    async fn read_row(&mut self, row: Option<String>) -> Result<RowListing, StoreError> {
        self.execute(&StoreOperation::Look { row, name: digits(self.trial), word: random_token()? }).await
    }

    async fn create(
        &mut self,
        row: Option<String>,
        number: u64,
        word: &str,
        text: String,
    ) -> Result<RowListing, StoreError> {
        if number >= NUMBERS {
            return Err("the witness store has run out of sequence numbers: delete its contents".to_owned().into());
        }
        self.execute(&StoreOperation::Create { row, name: digits(number), word: word.to_owned(), text }).await
    }

    async fn execute(&mut self, verb: &StoreOperation) -> Result<RowListing, StoreError> {
        let asked = async {
            match &mut self.way {
                StoreBackend::Shell(shell) => shell.execute(verb).await,
                StoreBackend::Bucket(bucket) => bucket.execute(verb).await,
                StoreBackend::Etcd(etcd) => etcd.execute(verb).await,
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

fn random_token() -> Result<String, StoreError> {
    Ok(digits((u64::from(draw()?) << 32 | u64::from(draw()?)) % NUMBERS))
}

/// Starts the task that serves the heart process, which sends one request per sequence at a time. Returns `None`
/// without a witness store.
pub fn serve(configuration: &Configuration, reports: UnboundedSender<TaskReport>) -> Option<Sender<StoreRequest>> {
    let (Some(WitnessConfig::Store(folder)), core) = (&configuration.witness, &configuration.core) else { return None };
    let connected = Locked::new(false);
    let login_check = if let systole_config::StoreLocation::Ssh { login, port, path } = folder {
        let ssh = shell::Ssh::new(login, *port, &configuration.directory);
        Some(Task::spawn(login::check(ssh, path.clone(), connected.clone(), reports.clone())))
    } else {
        None
    };
    let mut folder = WitnessClient::new(folder, &configuration.directory, &core.me, &core.nodes, "daemon");
    let (asker, mut operations) = channel(1 + configuration.groups.len());
    let has_replicas = core.groups.iter().any(|group| group.replica.is_some());
    let mut unsynced = false;
    tokio::spawn(async move {
        let _login_check = login_check;
        while let Some(operation) = operations.recv().await {
            let reply = match operation {
                StoreRequest::Row(create) => {
                    let answer = folder.request_lease(create).await.map_err(|why| why.to_string());
                    *connected.lock() = answer.is_ok();
                    NetworkResponse::Store { answer }
                }
                StoreRequest::Challenge(step) => NetworkResponse::Challenged { result: folder.challenge(step).await },
                // The error is dropped, because lease requests report the store's failures.
                StoreRequest::Right { copy, number } => {
                    NetworkResponse::Grant { copy, line: folder.request_grant(copy, number).await.ok() }
                }
            };
            // The channel closes when the process exits.
            let _ = reports.send(TaskReport::Input(Input::Reply(reply)));
            if has_replicas && unsynced != folder.has_old_forced_command() {
                unsynced = !unsynced;
                let _ = reports.send(forced_command(unsynced));
            }
        }
    });
    Some(asker)
}

fn forced_command(is_old: bool) -> TaskReport {
    let text = "the witness can forget which node has the current data if it loses power, because its line in \
         authorized_keys is from an earlier version. Run: systole witness setup";
    if is_old {
        TaskReport::Found(Finding::new(FindingKind::WitnessKey, text))
    } else {
        TaskReport::Resolved(FindingKind::WitnessKey.into())
    }
}
