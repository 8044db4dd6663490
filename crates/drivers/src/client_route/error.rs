//! The errors of route drivers. Texts from a provider are cleaned, and have the token removed.

use crate::fence::FenceError;
use crate::http::HttpError;
use crate::network::NetworkError;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

/// The reason why a route could not be read, claimed or verified. `words` is empty or begins with a colon.
#[derive(Debug, thiserror::Error)]
pub enum ClientRouteError {
    #[error(transparent)]
    SecretFile(#[from] FenceError),
    #[error("cannot read {path}: {error}; create it with mode 600")]
    NoSecretFile { path: PathBuf, error: io::Error },
    #[error("other users have access to {0}; run: chmod 600 {0}")]
    ExposedSecret(PathBuf),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error("the route is left as it is until maintenance ends")]
    InMaintenance,
    #[error(
        "the record was changed to {0}, and is restored shortly if the witness still reaches this node"
    )]
    RepairPending(IpAddr),
    #[error(
        "the record was changed to {0}, and stays so because the witness no longer reaches this node. If that is its \
         new address, write it into `public=` and the `ucast` line on each node. Then run `systemctl restart \
         systoled` on the standby, and `systole reload` on the active node"
    )]
    AddressChanged(IpAddr),

    #[error("the API gives no answer: {0}")]
    Http(#[from] HttpError),
    #[error(
        "the API refuses the token with HTTP {status}{words}; put a token that may write into {file}"
    )]
    Unauthorised {
        status: u16,
        words: String,
        file: PathBuf,
    },
    #[error("the API answers HTTP {status}{words}")]
    Status {
        status: u16,
        /// Hetzner's name for the error, or empty.
        code: String,
        words: String,
    },
    #[error("the API has asked for a pause, of which {seconds} s remain{words}")]
    Paused { seconds: u64, words: String },
    #[error("the API has not told this node the IDs that a claim needs")]
    NeverRead,
    #[error("the API's answer is empty")]
    Empty,
    #[error("the API's answer is malformed{words}")]
    Malformed { words: String },
    #[error("the API's list has more than {0} pages")]
    EndlessList(u32),
    #[error("the provider accepted the request, but its action failed{words}")]
    ActionFailed { words: String },
    #[error("the provider accepted the request, but its action has not finished")]
    ActionUnfinished,
    #[error("the token's project has no floating IP {0}")]
    NoFloatingIp(IpAddr),
    #[error("the provider has blocked the floating IP {0}")]
    Blocked(IpAddr),
    #[error("the floating IP {0} is in another network zone than this node")]
    OtherZone(IpAddr),
    #[error("no server in the token's project has an address of this node")]
    UnknownServer,
    #[error("the provider has blocked this server's address {0}")]
    BlockedServer(String),
    #[error(
        "this server is still locked after {0} s; wait for the end of its backup or other action"
    )]
    LockedServer(u64),

    #[error("the provider has no zone for {0}, or the token or key has no access to it")]
    NoZone(String),
    #[error(
        "the zone of {name} is {status}, so clients do not use it; give the domain the provider's name servers"
    )]
    InactiveZone { name: String, status: String },
    #[error(
        "clients do not get the records of {name}, because NS records delegate {delegation} to other name servers"
    )]
    Shadowed { name: String, delegation: String },
    #[error(
        "{name} must have exactly one {kind} record, but has {count}; correct that at the provider"
    )]
    RecordCount {
        name: String,
        kind: &'static str,
        count: usize,
    },
    #[error(
        "{name} has an {kind} record that would not move; delete it, or add such addresses to `public=`"
    )]
    UnmanagedRecord { name: String, kind: &'static str },
    #[error(
        "{name} gets its {kinds} records from a wildcard, which an address record would hide; first copy the wildcard's records to that name"
    )]
    Wildcard { name: String, kinds: String },
    #[error("{0} is a CNAME; put its target into `record=`")]
    Alias(String),
    #[error(
        "{0} holds no TSIG key; expected the output of tsig-keygen, or hmac-sha256:NAME:SECRET"
    )]
    InvalidKey(PathBuf),
    #[error(
        "the algorithm of the key in {0} is not supported; create a key with: tsig-keygen -a hmac-sha256"
    )]
    KeyAlgorithm(PathBuf),
    #[error("the name server {server} gives no answer over TCP: {error}")]
    NameServer { server: String, error: io::Error },
    #[error(
        "the name server answers {code} for {name}; the key must be allowed to update that name's addresses, and TXT of _systole.{name}"
    )]
    DnsRefused { name: String, code: String },
    #[error(
        "the name server answers SERVFAIL for {0}; see its log, and check that it can write the zone's files and directory"
    )]
    ServerFailure(String),
    #[error("another node has updated {0} meanwhile")]
    Superseded(String),
    #[error("the name server answers {code}: {reason}; check the key and the clock")]
    Signature { code: String, reason: String },
    #[error("malformed DNS message: {0}")]
    DnsFormat(String),

    #[error(
        "no load balancer has requested /owner from this node for {0} s; check its health check, and `#@ web` in ha.cf"
    )]
    NotPolled(u64),
    #[error("the BGP session {session} is not established{words}")]
    SessionDown { session: String, words: String },
    #[error("BIRD does not announce the service address; check the export filter in bird.conf")]
    NotExported,
    #[error("{program} did not run to its end: {error}")]
    Program { program: String, error: io::Error },
    #[error("{program} failed ({status}){words}")]
    ProgramFailed {
        program: String,
        status: std::process::ExitStatus,
        words: String,
    },
    #[error("the script's `read` must print `here` or `elsewhere`{words}")]
    ScriptAnswer { words: String },
}

impl ClientRouteError {
    /// Returns whether the provider itself has failed, so that a request for another name or address
    /// would fail too.
    pub(super) fn affects_all(&self) -> bool {
        matches!(
            self,
            Self::SecretFile(_)
                | Self::NoSecretFile { .. }
                | Self::Http(_)
                | Self::Paused { .. }
                | Self::NameServer { .. }
                | Self::Signature { .. }
        )
    }

    /// Returns whether a claim would succeed, although clients would not follow it.
    pub fn allows_claim(&self) -> bool {
        matches!(
            self,
            Self::InactiveZone { .. } | Self::Shadowed { .. } | Self::BlockedServer(_)
        )
    }
}
