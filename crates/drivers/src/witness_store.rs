//! The client of a witness store: a directory, an S3 bucket or etcd.
//!
//! A store holds sequences of numbered entries. Each entry can be created only once. This module
//! reads a sequence or appends to it, and reports the newest entry and its creator. The core
//! decides what that means for quorum.

pub mod bucket;
mod challenge;
pub mod etcd;
mod login;
mod namespace;
pub(crate) mod resolver;
pub mod shell;
#[cfg(test)]
mod tests;

use crate::http::HttpError;
use crate::reports::TaskReport;
use crate::task::{Locked, Task};
use bucket::BucketStore;
use etcd::EtcdStore;
use namespace::{StoreNamespace, StoreSequence};
use shell::ShellStore;
use std::path::Path;
use std::time::Duration;
use systole_config::{Configuration, WitnessConfig};
use systole_host::machine::random;
use systole_host::timer::FixedTimer;
use systole_protocol::FindingKind;
use systole_protocol::text::clean;
use systole_types::grant::{GrantTerm, WriteGrant};
use systole_types::vote::{NodeIndex, ReachSignal};
use systole_types::{
    ChallengeStep, EntryOrigin, GroupId, Input, NetworkResponse, NewStoreEntry, NodeName,
    StoreFault, StoreHead,
};
use tokio::sync::mpsc::{Sender, UnboundedSender, channel};

/// The timeout of a request, after which its process is killed.
const DEADLINE: FixedTimer = FixedTimer::new("witness-store-timeout", Duration::from_secs(10));
/// The number of entries per sequence that clean-up keeps.
const KEPT: usize = 8;
/// The exclusive limit on entry numbers. Names have twelve digits, so that they sort
/// alphabetically.
const NUMBERS: u64 = 1_000_000_000_000;
/// The last word of a lease entry that excludes the peer from the quorum (`OUT`), or does not
/// (`IN`).
const OUT: &str = "takes";
const IN: &str = "holds";
/// The words that replace `IN` in an entry with a signal. Only a peer that knows them is sent one.
const CUT_OFF: &str = "cut-off";
const OFFER: &str = "offers";
/// The last word of an entry that records a write grant: the permission for a primary to commit
/// without its replica.
const ALONE: &str = "alone";

/// Why a request to the store has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the witness store does not answer within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error(
        "the witness store does not create files atomically, so it could vote for both nodes. Use another file \
         system or server as the witness"
    )]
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

impl From<HttpError> for StoreError {
    fn from(error: HttpError) -> StoreError {
        error.to_string().into()
    }
}

/// A client of this cluster's witness store.
#[derive(Debug)]
pub struct WitnessClient {
    backend: StoreBackend,
    me: NodeName,
    nodes: Vec<NodeName>,
    /// The name used to test atomic creation. It is constant, so that killed tests leave at most
    /// one entry behind.
    trial: u64,
    /// This cluster's part of the store. `None` until the store has answered, and again after the
    /// store was emptied.
    namespace: Option<StoreNamespace>,
    next_challenge: Option<u64>,
}

#[derive(Debug)]
enum StoreBackend {
    Shell(Box<ShellStore>),
    Bucket(BucketStore),
    Etcd(EtcdStore),
}

/// An operation on a sequence, which is listed afterwards. Sequence ids, names and random tokens
/// have twelve digits. An entry is named `right.SEQUENCE.NAME`, or just `NAME` without a sequence
/// id.
#[derive(Debug, Clone)]
enum StoreOperation {
    /// Reads the sequence without changing it. Also checks that `try.NAME` can be created only
    /// once, and stores `token` as the random ID of a new store.
    Read {
        sequence: Option<String>,
        name: String,
        token: String,
    },
    /// Creates the entry unless it exists, with the token and the text as its content.
    Create {
        sequence: Option<String>,
        name: String,
        token: String,
        text: String,
    },
}

/// A request from the heart process.
#[derive(Debug)]
pub enum StoreRequest {
    Lease(Option<NewStoreEntry>),
    Grant { group: GroupId, number: u64 },
    Challenge(ChallengeStep),
}

/// The state of one sequence of numbered entries in the witness store. Fields are empty if the
/// store has no such data.
#[derive(Debug, Default)]
struct SequenceListing {
    mark: String,
    /// The name of the newest entry, and its content.
    newest: String,
    content: String,
    /// Whether the store reported that this request created the entry.
    created: bool,
}

impl StoreOperation {
    /// Returns the common prefix of the entry names in the sequence.
    fn prefix(&self) -> String {
        let (StoreOperation::Read { sequence, .. } | StoreOperation::Create { sequence, .. }) =
            self;
        sequence
            .as_ref()
            .map(|sequence| format!("right.{sequence}."))
            .unwrap_or_default()
    }
}

impl SequenceListing {
    /// Returns the number of the newest entry, or 0 if the sequence is empty.
    fn number(&self) -> u64 {
        self.newest.parse().unwrap_or(0)
    }

    fn words(&self) -> Vec<&str> {
        self.content.split_ascii_whitespace().collect()
    }
}

impl WitnessClient {
    /// Creates a client. `directory` contains the credentials. `caller` distinguishes the daemon
    /// from a command on the same node.
    pub fn new(
        location: &systole_config::StoreLocation,
        directory: &Path,
        me: &NodeName,
        nodes: &[NodeName],
        caller: &str,
    ) -> WitnessClient {
        use systole_config::StoreLocation as Place;
        let backend = match location {
            Place::Dir { path } => StoreBackend::Shell(ShellStore::local(path).into()),
            Place::Ssh { login, port, path } => StoreBackend::Shell(
                ShellStore::over(shell::Ssh::new(login, *port, directory), path).into(),
            ),
            Place::S3 {
                server,
                bucket,
                prefix,
                region,
            } => StoreBackend::Bucket(BucketStore::new(
                server,
                bucket,
                prefix,
                region.as_deref(),
                directory,
            )),
            Place::Etcd(etcd) => StoreBackend::Etcd(EtcdStore::new(etcd, directory)),
        };
        let trial = GroupId::of_key(&format!("{me} {caller}")).0.into();
        WitnessClient {
            backend,
            me: me.clone(),
            nodes: nodes.to_vec(),
            trial,
            namespace: None,
            next_challenge: None,
        }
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
        let token = random_token()?;
        let listing = match create {
            None => {
                self.read_sequence(namespace.sequence_id(StoreSequence::Lease))
                    .await?
            }
            Some(NewStoreEntry {
                number,
                excludes_peer,
                signal,
            }) => {
                let word = match signal {
                    _ if excludes_peer => OUT,
                    Some(ReachSignal::CutOff) => CUT_OFF,
                    Some(ReachSignal::Offer) => OFFER,
                    None => IN,
                };
                let text = format!("{} {word}", self.me);
                self.create(
                    namespace.sequence_id(StoreSequence::Lease),
                    number,
                    &token,
                    text,
                )
                .await?
            }
        };
        let newest = StoreHead {
            identity: namespace.mark_of(&listing),
            number: listing.number(),
        };
        // We created the entry only if the newest entry holds our random token. A successful write
        // is no proof, because clean-up frees old entry numbers.
        let origin = match listing.words()[..] {
            _ if newest.number == 0 => EntryOrigin::Otherwise,
            [drawn, _, OUT | IN | CUT_OFF | OFFER] if drawn == token => EntryOrigin::ThisRequest,
            [_, _, IN] => EntryOrigin::Otherwise,
            [_, creator, OUT | CUT_OFF | OFFER] if creator == self.me.as_str() => {
                EntryOrigin::Otherwise
            }
            [_, _, CUT_OFF] => EntryOrigin::Signal(ReachSignal::CutOff),
            [_, _, OFFER] => EntryOrigin::Signal(ReachSignal::Offer),
            _ => EntryOrigin::Against,
        };
        Ok((newest, origin))
    }

    /// Tries to create write grant `number` (the permission to commit without the replica), and
    /// returns the store's ID and the newest grant. A grant whose creator died before writing its
    /// name belongs to no node. The number 0 creates nothing.
    async fn request_grant(
        &mut self,
        group: GroupId,
        number: u64,
    ) -> Result<(u32, GrantTerm), StoreError> {
        let namespace = self.namespace().await?;
        let sequence = namespace.sequence_id(StoreSequence::Grants(group));
        let listing = if number == 0 {
            self.read_sequence(sequence).await?
        } else {
            let text = format!("{} {ALONE}", self.me);
            self.create(sequence, number, &digits(0), text).await?
        };
        if number == 0 && listing.number() == 0 {
            return Ok((namespace.mark_of(&listing), GrantTerm::UNKNOWN));
        }

        let node = match listing.words()[..] {
            [_, creator, ALONE] => self.nodes.iter().find(|node| node.as_str() == creator),
            _ => None,
        };
        let grant = WriteGrant::Of(NodeIndex::of(
            node.ok_or(StoreError::Fault(StoreFault::LostWrite))?,
            &self.nodes,
        ));
        Ok((
            namespace.mark_of(&listing),
            GrantTerm {
                number: listing.number(),
                grant,
            },
        ))
    }

    /// Returns true if the SSH key has the forced command of an earlier version, which neither
    /// reports its directory nor syncs write grants.
    pub fn has_old_forced_command(&self) -> bool {
        matches!(&self.backend, StoreBackend::Shell(shell) if shell.has_old_script())
    }

    async fn read_sequence(
        &mut self,
        sequence: Option<String>,
    ) -> Result<SequenceListing, StoreError> {
        self.execute(&StoreOperation::Read {
            sequence,
            name: digits(self.trial),
            token: random_token()?,
        })
        .await
    }

    async fn create(
        &mut self,
        sequence: Option<String>,
        number: u64,
        token: &str,
        text: String,
    ) -> Result<SequenceListing, StoreError> {
        if number >= NUMBERS {
            return Err(
                "the witness store has run out of sequence numbers. Delete the contents of this cluster's witness \
                 directory or prefix"
                    .to_owned()
                    .into(),
            );
        }
        self.execute(&StoreOperation::Create {
            sequence,
            name: digits(number),
            token: token.to_owned(),
            text,
        })
        .await
    }

    async fn execute(&mut self, operation: &StoreOperation) -> Result<SequenceListing, StoreError> {
        let request = async {
            match &mut self.backend {
                StoreBackend::Shell(shell) => shell.execute(operation).await,
                StoreBackend::Bucket(bucket) => bucket.execute(operation).await,
                StoreBackend::Etcd(etcd) => etcd.execute(operation).await,
            }
        };
        let listing = tokio::time::timeout(DEADLINE.get(), request)
            .await
            .map_err(|_| StoreError::Timeout(DEADLINE.get()))??;
        self.namespace
            .take_if(|namespace| !namespace.is_in(&listing));
        Ok(listing)
    }
}

fn digits(number: u64) -> String {
    format!("{number:012}")
}

fn is_digits(name: &str) -> bool {
    name.len() == 12 && name.bytes().all(|byte| byte.is_ascii_digit())
}

fn random_u32() -> Result<u32, StoreError> {
    Ok(random()
        .map(u32::from_ne_bytes)
        .map_err(|error| format!("cannot generate a random number: {error}"))?)
}

fn random_token() -> Result<String, StoreError> {
    Ok(digits(
        (u64::from(random_u32()?) << 32 | u64::from(random_u32()?)) % NUMBERS,
    ))
}

/// Starts the task that serves the heart process, which sends one request per sequence at a time.
/// Returns `None` without a witness store.
pub fn serve(
    configuration: &Configuration,
    reports: UnboundedSender<TaskReport>,
) -> Option<Sender<StoreRequest>> {
    let (Some(WitnessConfig::Store(store)), core) = (&configuration.witness, &configuration.core)
    else {
        return None;
    };
    let connected = Locked::new(false);
    let login_check = if let systole_config::StoreLocation::Ssh { login, port, path } = store {
        let ssh = shell::Ssh::new(login, *port, &configuration.directory);
        Some(Task::spawn(login::check(
            ssh,
            path.clone(),
            connected.clone(),
            reports.clone(),
        )))
    } else {
        None
    };
    let mut store = WitnessClient::new(
        store,
        &configuration.directory,
        &core.me,
        &core.nodes,
        "daemon",
    );
    if let StoreBackend::Shell(shell) = &mut store.backend {
        shell.back_off_after_refusals();
    }

    let (sender, mut operations) = channel(1 + configuration.groups.len());
    let has_replicas = core.groups.iter().any(|group| group.replica.is_some());
    let mut unsynced = false;
    tokio::spawn(async move {
        let _login_check = login_check;
        while let Some(operation) = operations.recv().await {
            let reply = match operation {
                StoreRequest::Lease(create) => {
                    let answer = store
                        .request_lease(create)
                        .await
                        .map_err(|why| why.to_string());
                    *connected.lock() = answer.is_ok();
                    NetworkResponse::Store { answer }
                }
                StoreRequest::Challenge(step) => NetworkResponse::Challenged {
                    result: store.challenge(step).await,
                },
                // The error is dropped, because lease requests report the store's failures.
                StoreRequest::Grant {
                    group: copy,
                    number,
                } => NetworkResponse::Grant {
                    group: copy,
                    latest_term: store.request_grant(copy, number).await.ok(),
                },
            };
            // The channel closes when the process exits.
            let _ = reports.send(TaskReport::Input(Input::Reply(reply)));
            if has_replicas && unsynced != store.has_old_forced_command() {
                unsynced = !unsynced;
                let _ = reports.send(forced_command(unsynced));
            }
        }
    });
    Some(sender)
}

fn forced_command(is_old: bool) -> TaskReport {
    let text = "the witness can forget which node has the current data if it loses power, because an earlier \
         version of Systole wrote the command in its authorized_keys. To update it, run: systole witness setup";
    TaskReport::problem(FindingKind::WitnessKey, is_old.then(|| text.to_owned()))
}
