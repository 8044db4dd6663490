//! Routes each frame that the witness receives to its two-node cluster ("pair"). Only the
//! authentication key identifies a pair, because many pairs use the same node names.

use super::configs::PairConfigChange;
use super::grants::GrantFile;
use super::probes::REQUEST_LIMIT;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};
use systole_config::WitnessedCluster;
use systole_core::WitnessVoter;
use systole_hands::peer_messages::PeerMessage;
use systole_host::config_files::keys::wire_keys;
use systole_host::machine::new_session_id;
use systole_host::rate_limit::SlidingWindow;
use systole_protocol::{ProbeReply, ProbeRequest, WitnessedPairStatus};
use systole_sys::wait::{monotonic_ns, wall_ms};
use systole_types::{Generation, Message, Moment, NodeName};
use systole_wire::{MessageStamp, WireSession};

/// After a frame matches no cluster's key, frames from unknown senders are dropped for this
/// multiple of the time spent trying the keys. A flood then uses at most a tenth of the CPU, and
/// known nodes are still served.
const BACKOFF_FACTOR: u32 = 9;
/// The rate limit for logging frames that belong to none of the served clusters.
const LOG_LIMIT: (usize, Duration) = (1, Duration::from_secs(60));

/// All two-node clusters that this witness serves.
#[derive(Default)]
pub struct ServedPairs {
    state_dir: PathBuf,
    pairs: BTreeMap<Rc<Path>, ServedPair>,
    errors: BTreeMap<Rc<Path>, String>,
    /// Caches which cluster, identified by its configuration directory, each source address belongs
    /// to.
    senders: BTreeMap<SocketAddr, Rc<Path>>,
    backoff_until: Option<Instant>,
    logged_errors: SlidingWindow,
}

/// Why the witness cannot serve a cluster.
#[derive(Debug, thiserror::Error)]
enum PairError {
    #[error("{0}")]
    Configuration(String),
    #[error(transparent)]
    Keys(#[from] systole_wire::KeysError),
    #[error(
        "this cluster's heartbeats cannot be distinguished from those of {0}: give it its own key"
    )]
    SharedKey(PathBuf),
}

struct ServedPair {
    cluster: WitnessedCluster,
    session: WireSession,
    witness: WitnessVoter,
    grant_file: GrantFile,
    generation: Generation,
    probes: SlidingWindow,
}

/// What the witness does about a datagram.
pub enum Reaction {
    Respond(Vec<u8>),
    Probe(PairProbe),
}

/// An authenticated request for a probe.
pub struct PairProbe {
    directory: Rc<Path>,
    node: NodeName,
    pub request: ProbeRequest,
}

impl ServedPairs {
    /// Creates an empty set whose write grants are stored in `state_dir`.
    pub fn new(state_dir: &Path) -> ServedPairs {
        ServedPairs {
            state_dir: state_dir.to_owned(),
            ..ServedPairs::default()
        }
    }

    /// Applies configuration changes. A pair whose new configuration is invalid keeps its old one.
    pub fn change(&mut self, changes: Vec<PairConfigChange>) {
        for (directory, read) in changes {
            let directory: Rc<Path> = directory.into();
            self.errors.remove(&directory);
            let Some(read) = read else {
                self.pairs.remove(&directory);
                continue;
            };
            let first = |diagnostics: Vec<systole_config::Diagnostic>| {
                diagnostics.into_iter().next().map(|first| first.message)
            };
            let applied = read
                .map_err(|diagnostics| {
                    PairError::Configuration(first(diagnostics).unwrap_or_default())
                })
                .and_then(|cluster| self.configure_pair(&directory, cluster));
            if let Err(why) = applied {
                eprintln!(
                    "systoled: {}: {why}; for details, run: systole check",
                    directory.display()
                );
                self.errors.insert(directory, why.to_string());
            }
        }
    }

    fn configure_pair(
        &mut self,
        directory: &Rc<Path>,
        cluster: WitnessedCluster,
    ) -> Result<(), PairError> {
        let keys = wire_keys(&cluster.authkeys)?;
        if let Some((twin, _)) = self
            .pairs
            .iter()
            .find(|(other, pair)| *other != directory && pair.cluster.conflicts_with(&cluster))
        {
            return Err(PairError::SharedKey(twin.to_path_buf()));
        }
        match self.pairs.get_mut(directory) {
            // The names of the witness and both nodes are unchanged, so the witness keeps its
            // current vote.
            Some(pair)
                if (&pair.cluster.name, &pair.cluster.nodes) == (&cluster.name, &cluster.nodes) =>
            {
                pair.session.use_keys(keys);
                pair.cluster = cluster;
            }
            _ => {
                let [one, other] = &cluster.nodes;
                eprintln!(
                    "systoled: answering {one} and {other} as their witness {}, on UDP port {}",
                    cluster.name, cluster.port
                );
                let generation = Generation(wall_ms() / 1000);
                let now = Moment(monotonic_ns());
                let mut witness =
                    WitnessVoter::new(cluster.name.clone(), cluster.nodes.clone(), generation, now);
                let grant_file =
                    GrantFile::open(&self.state_dir, directory, &cluster.nodes, &mut witness);
                let session =
                    WireSession::new(keys, &cluster.name, &cluster.nodes, new_session_id())
                        .for_witness();
                self.pairs.insert(
                    Rc::clone(directory),
                    ServedPair {
                        cluster,
                        session,
                        witness,
                        grant_file,
                        generation,
                        probes: SlidingWindow::default(),
                    },
                );
            }
        }
        Ok(())
    }

    /// Returns the UDP ports of all pairs.
    pub fn ports(&self) -> BTreeSet<u16> {
        self.pairs.values().map(|pair| pair.cluster.port).collect()
    }

    /// Handles a datagram.
    pub fn handle_datagram(&mut self, bytes: &[u8], from: SocketAddr) -> Option<Reaction> {
        if let Some(directory) = self.senders.get(&from)
            && let Some(pair) = self.pairs.get_mut(directory)
            && let Ok(message) = pair.read(bytes)
        {
            return pair.react(directory, &message?);
        }
        let begun = Instant::now();
        if self.backoff_until.is_some_and(|until| begun < until) {
            return None;
        }
        // Bound the cache, because a node gets a new source port at each restart.
        if self.senders.len() > 16 * self.pairs.len() {
            self.senders.clear();
        }
        let mut authentic = false;
        for (directory, pair) in &mut self.pairs {
            let Ok(message) = pair.read(bytes) else {
                continue;
            };
            authentic = true;
            if let Some(message) = message {
                self.senders.insert(from, Rc::clone(directory));
                return pair.react(directory, &message);
            }
        }
        self.backoff_until = Some(Instant::now() + begun.elapsed() * BACKOFF_FACTOR);
        if !authentic && self.logged_errors.admit(begun, LOG_LIMIT) {
            eprintln!(
                "systoled: heartbeats from {} match no cluster configured on this witness: copy that cluster's \
                 ha.cf and authkeys here",
                from.ip().to_canonical()
            );
        }
        None
    }

    /// Encodes the results of a probe, unless its pair has been removed meanwhile.
    pub fn reply(&mut self, job: PairProbe, reply: ProbeReply) -> Option<Vec<u8>> {
        let pair = self.pairs.get_mut(&job.directory)?;
        let message = Message {
            from: pair.cluster.name.clone(),
            uuid: None,
            to: Some(job.node),
            to_uuid: None,
            generation: Some(pair.generation),
            sequence: None,
            body: PeerMessage::ProbeReply(reply).body(),
        };
        pair.encode(&message)
    }

    /// Returns the status of each pair, including those with configuration errors.
    pub fn status(&self) -> Vec<WitnessedPairStatus> {
        let of = |directory: &Rc<Path>| {
            let pair = self.pairs.get(directory);
            WitnessedPairStatus {
                directory: directory.to_path_buf(),
                name: pair.map(|pair| pair.cluster.name.clone()),
                nodes: pair
                    .map(|pair| pair.witness.status(Moment(monotonic_ns())))
                    .unwrap_or_default(),
                trouble: self.errors.get(directory).cloned(),
            }
        };
        self.pairs
            .keys()
            .chain(self.errors.keys())
            .collect::<BTreeSet<_>>()
            .into_iter()
            .map(of)
            .collect()
    }
}

/// The error for a frame whose key or sender name does not belong to this cluster.
struct Foreign;

impl ServedPair {
    /// Decodes a frame. Returns `Ok(None)` for an abbreviated heartbeat whose full form has not
    /// been received.
    fn read(&mut self, bytes: &[u8]) -> Result<Option<Message>, Foreign> {
        let message = self
            .session
            .read_datagram(bytes)
            .map_err(|_| Foreign)?
            .map(|received| received.message);
        if message
            .as_ref()
            .is_some_and(|message| !self.cluster.nodes.contains(&message.from))
        {
            Err(Foreign)
        } else {
            Ok(message)
        }
    }

    fn react(&mut self, directory: &Rc<Path>, message: &Message) -> Option<Reaction> {
        let Some(PeerMessage::ProbeRequest(request)) = PeerMessage::of(&message.body) else {
            return self.answer(message).map(Reaction::Respond);
        };
        if message.to.as_ref() != Some(&self.cluster.name)
            || !self.probes.admit(Instant::now(), REQUEST_LIMIT)
        {
            return None;
        }
        Some(Reaction::Probe(PairProbe {
            directory: Rc::clone(directory),
            node: message.from.clone(),
            request,
        }))
    }

    fn answer(&mut self, message: &Message) -> Option<Vec<u8>> {
        self.grant_file.write_for(message, &mut self.witness);
        let before = self.witness.excluded().cloned();
        let answer = self.witness.receive(Moment(monotonic_ns()), message)?;
        match (before, self.witness.excluded()) {
            (before, Some(out)) if before.as_ref() != Some(out) => {
                eprintln!(
                    "systoled: voted to exclude {out} from the quorum at the request of {}, which cannot reach it",
                    message.from
                )
            }
            (Some(before), None) => {
                eprintln!(
                    "systoled: {before} rejoined the quorum, because {} can reach it again",
                    message.from
                )
            }
            _ => {}
        }
        self.encode(&answer)
    }

    fn encode(&mut self, message: &Message) -> Option<Vec<u8>> {
        let stamp = MessageStamp {
            sent_at_s: (wall_ms() / 1000).max(1),
            load: String::new(),
            ttl: 1,
        };
        Some(
            self.session
                .write(message, &stamp, None, false)
                .ok()?
                .datagram,
        )
    }
}
