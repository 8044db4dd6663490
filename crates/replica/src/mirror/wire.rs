//! The messages between the standby and the forced command on its peer. Each is a length, then a
//! `postcard` value.

use super::position::Position;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::ffi::OsStr;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The first bytes from the forced command. They never change; see [`Hello`].
pub const GREETING: &[u8; 17] = b"systole-mirror 1\n";
/// The highest version of the messages that this program speaks.
pub const VERSION: u32 = 6;
const MAX_MESSAGE: usize = 1 << 20;

/// What the peer asks sshd to run. Directories are named by their keys, never by paths.
#[derive(Debug, PartialEq, Eq)]
pub enum RemoteCommand {
    Pair,
    Session(Vec<u64>),
    Fetch(u64),
    FetchSnapshots(u64),
}

impl RemoteCommand {
    /// Parses `SSH_ORIGINAL_COMMAND`.
    pub fn parse(line: &str) -> Option<RemoteCommand> {
        let key = |word: &&str| u64::from_str_radix(word, 16).ok();
        match &line.split(' ').collect::<Vec<_>>()[..] {
            ["pair"] => Some(RemoteCommand::Pair),
            ["session", keys @ ..] if !keys.is_empty() => keys
                .iter()
                .map(key)
                .collect::<Option<_>>()
                .map(RemoteCommand::Session),
            ["fetch", word, "--server", "--daemon", "."] => key(word).map(RemoteCommand::Fetch),
            ["snapshots", word, "--server", "--daemon", "."] => {
                key(word).map(RemoteCommand::FetchSnapshots)
            }
            _ => None,
        }
    }
}

/// A path below a mirrored directory, without `.` or `..`. The empty path is the directory itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "Vec<u8>")]
pub struct TreePath(Vec<u8>);

impl TryFrom<Vec<u8>> for TreePath {
    type Error = io::Error;

    fn try_from(bytes: Vec<u8>) -> io::Result<TreePath> {
        let is_plain = |name: &[u8]| !matches!(name, b"" | b"." | b"..");
        let is_valid = bytes.is_empty()
            || (!bytes.contains(&0) && bytes.split(|byte| *byte == b'/').all(is_plain));
        if is_valid {
            Ok(TreePath(bytes))
        } else {
            Err(ErrorKind::InvalidFilename.into())
        }
    }
}

impl TreePath {
    /// Returns the relative path.
    pub fn as_path(&self) -> &Path {
        Path::new(OsStr::from_bytes(&self.0))
    }

    /// Returns the bytes, which may be in any encoding.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Appends the name of a directory entry.
    pub fn join(&self, name: &[u8]) -> TreePath {
        TreePath(if self.0.is_empty() {
            name.to_vec()
        } else {
            [&self.0, &b"/"[..], name].concat()
        })
    }

    /// Returns where this path is after `from` was renamed to `to`, if that affects it.
    pub fn moved(&self, from: &TreePath, to: &TreePath) -> Option<TreePath> {
        let rest = self.0.strip_prefix(&from.0[..])?;
        matches!(rest, [] | [b'/', ..]).then(|| TreePath([&to.0, rest].concat()))
    }

    /// Returns this path and the directories above it.
    pub fn ancestors(&self) -> impl Iterator<Item = TreePath> {
        self.as_path()
            .ancestors()
            .map(|path| TreePath(path.as_os_str().as_bytes().to_vec()))
    }

    /// Returns a single name that stands for the whole path.
    pub fn flattened(&self) -> TreePath {
        use sha2::{Digest, Sha256};
        TreePath(
            Sha256::digest(&self.0)
                .iter()
                .flat_map(|byte| format!("{byte:02x}").into_bytes())
                .collect(),
        )
    }

    /// Returns the last component, or `.` for the mirrored directory.
    pub fn name(&self) -> &OsStr {
        self.as_path().file_name().unwrap_or(OsStr::new("."))
    }

    /// Returns everything before the last component.
    pub fn parent(&self) -> &Path {
        self.as_path().parent().unwrap_or(Path::new(""))
    }
}

/// The order of a depth-first walk: a directory is directly followed by its content.
impl Ord for TreePath {
    fn cmp(&self, other: &TreePath) -> Ordering {
        if self == other {
            Ordering::Equal
        } else {
            self.as_path().cmp(other.as_path())
        }
    }
}

impl PartialOrd for TreePath {
    fn partial_cmp(&self, other: &TreePath) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The type of a directory entry, with what identifies its content.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Content {
    Directory,
    File {
        size: u64,
        seconds: i64,
        nanoseconds: i64,
    },
    Link(Vec<u8>),
}

impl Content {
    /// Returns the length of a file, and zero for anything else.
    pub fn length(&self) -> u64 {
        match *self {
            Content::File { size, .. } => size,
            _ => 0,
        }
    }
}

/// Ownership and permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    pub user: u32,
    pub group: u32,
    pub mode: u32,
    /// ACLs and `user.*` attributes, as names and values in order.
    pub extended: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A file, directory or symbolic link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeEntry {
    pub path: TreePath,
    pub content: Content,
    pub attributes: Attributes,
}

/// Whether an ID or name is that of a user or of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OwnerKind {
    User,
    Group,
}

/// A part of a tree to compare.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    pub path: TreePath,
    pub is_recursive: bool,
}

/// What a node knows about its own copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    pub identity: Option<String>,
    /// `None` without a whole copy.
    pub position: Option<Position>,
    pub is_source: bool,
    /// Whether the peer may read every directory.
    pub is_serving: bool,
}

/// A message from the standby.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PullRequest {
    /// Sent every second, so that `stop` knows whether to wait.
    Alive,
    /// Asks for the peer's standing after a pause, which a promotion or a final pass cuts short.
    Wait {
        milliseconds: u32,
    },
    /// The standby had everything this long ago, when it handed the group over.
    HandedOver {
        milliseconds: u32,
    },
    /// Adds a scope to the next listing of the directory with this index.
    Include(usize, Scope),
    /// Asks for one listing of each directory.
    List,
    /// Everything listed is on the standby's disk.
    Acknowledge,
    Failed,
    /// Version 2: asks for a listing of one directory's changes since the pass began.
    Preview(usize),
    /// Version 2: asks for a snapshot of a database.
    Snapshot(usize, TreePath),
    /// Version 2: asks for the end of a file.
    Tail(usize, TailRequest),
    /// Version 5: the files of [`SourceReply::Originals`] have arrived. The reply is that for a
    /// snapshot, and they count only if it is [`SourceReply::ExactSnapshot`].
    ConfirmOriginals(usize),
    /// Version 6: the standby's directory with this index has a new mark.
    Mark(usize, u64),
}

/// Follows the standby's first request within its frame, where version 1 ignores it.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub version: u32,
    /// The standby's `exclude=`.
    pub exclude: String,
}

/// The bytes of a file that the standby lacks.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailRequest {
    pub path: TreePath,
    pub offset: u64,
    pub length: u64,
}

/// The end of a file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    pub user: u32,
    /// The SHA-1 of everything before it.
    pub head: [u8; 20],
    pub bytes: Vec<u8>,
}

/// A fact about a path. One about a listed file precedes its entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    /// An SQLite database, whose sidecars are not listed. From version 4 on, it is in use.
    Database,
    OtherDatabase,
    /// The bytes that a sparse file takes.
    Allocated(u64),
    /// The file had this path in the last pass, and was not written since.
    RenamedFrom(TreePath),
    /// Something was moved away from this path.
    Departed,
    /// Something was moved during the listing, which may have missed it.
    Overtaken,
    /// The path cannot be listed.
    Skipped(String),
    /// Version 4: an SQLite database that no process has locked, with its sidecars.
    RestingDatabase(Vec<TreeEntry>),
}

/// What a snapshot meant for the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotImpact {
    Unnoticed,
    DelayedCommits,
}

/// Why the source made no snapshot, in words for the status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotFailure(pub String);

/// A message to the standby.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceReply {
    Standing(Standing),
    /// The entries that follow are all that exists in this scope.
    Scope(Scope),
    /// The name of an ID, before its first use.
    Owner(OwnerKind, u32, String),
    /// A file that `was_written` is fetched even if its size and time are unchanged.
    Entry {
        entry: TreeEntry,
        was_written: bool,
    },
    /// Ends the listing of a directory, whose marker was still in place.
    End {
        is_watched: bool,
    },
    /// Ends the listing of a directory, which must not be used.
    Refused(String),
    /// This link leads to something that exists on the source, but is not mirrored.
    ExternalLink(TreePath),
    /// Answers [`Hello`] with the version that both speak. The variants below need version 2.
    Version(u32),
    Detail(TreePath, Detail),
    Snapshot(Result<SnapshotImpact, SnapshotFailure>),
    Tail(Option<Tail>),
    /// Version 3: precedes the listing of a full pass.
    Parents(Parents),
    /// Version 4: answers a request for a snapshot. The file was copied byte for byte, and so were
    /// these sidecars.
    ExactSnapshot(Vec<TreeEntry>),
    /// Version 5: answers a request for a snapshot that has no room. The file and these sidecars are
    /// at rest, and can be fetched from the tree.
    Originals(Vec<TreeEntry>),
    /// Version 6: precedes each standing, with the mark of each directory that can be read.
    Marks(Vec<Option<u64>>),
}

/// The directories above a mirrored one.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parents {
    /// From the top down, without `/`.
    pub attributes: Vec<Attributes>,
    /// The names of their users and groups, except root.
    pub names: Vec<(OwnerKind, u32, String)>,
    /// The members of each group that a private one admits.
    pub members: Vec<(u32, Vec<String>)>,
}

/// The public keys and the ports of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeKeys {
    pub client: String,
    pub hosts: Vec<String>,
    pub ports: Vec<u16>,
}

/// A node's keys, authenticated for one pairing.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    pub keys: NodeKeys,
    pub nonce: [u8; 32],
    pub mac: Vec<u8>,
}

/// Writes one message, without flushing.
pub fn send(output: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut frame = vec![0; 4];
    postcard::to_extend(message, &mut frame).map_err(io::Error::other)?;
    let length = u32::try_from(frame.len() - 4).map_err(io::Error::other)?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    output.write_all(&frame)
}

/// Reads one message of bounded size.
pub fn receive<T: DeserializeOwned>(input: &mut impl Read) -> io::Result<T> {
    postcard::from_bytes(&receive_frame(input)?).map_err(|_| ErrorKind::InvalidData.into())
}

/// Reads a request, and any [`Hello`] behind it.
pub fn receive_request(input: &mut impl Read) -> io::Result<(PullRequest, Option<Hello>)> {
    let frame = receive_frame(input)?;
    let (request, rest) = postcard::take_from_bytes(&frame).map_err(|_| ErrorKind::InvalidData)?;
    Ok((request, postcard::from_bytes(rest).ok()))
}

fn receive_frame(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_MESSAGE {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut frame = vec![0; length];
    input.read_exact(&mut frame)?;
    Ok(frame)
}
