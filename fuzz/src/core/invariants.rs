//! Checks invariants on the core's outputs: jobs, messages, responses and sequence numbers. The simulator checks
//! whether its decisions are correct.

use super::clusters::{NAMES};
use crate::frames::keys;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use systole_types::grant::{Record};
use systole_types::{Generation, GroupId, Input, Job, JobId, JobKind, Message, Output, Sequence};
use systole_core::{AskId, Cluster};
use systole_wire::{Keys, Method, Stamp, decode_datagram, encode_net, message};

static KEYS: LazyLock<Keys> = LazyLock::new(|| keys(Method::Crc, b""));

/// The history needed to check the invariants.
#[derive(Debug, Default)]
pub struct OutputChecker {
    /// The job in progress for each group.
    pub jobs: BTreeMap<GroupId, Job>,
    /// Unanswered requests.
    pub asked: BTreeSet<AskId>,
    pub next_ask: u64,
    /// The last sequence number generated for each node.
    pub heard: [u64; NAMES.len()],
    pub ended: bool,
    /// The records that the core has asked to persist.
    pub records: Vec<(GroupId, Record)>,
    hands: bool,
    last_job: Option<JobId>,
    said: BTreeMap<(Generation, Sequence), Message>,
}

impl OutputChecker {
    /// Records an input before the core handles it.
    pub fn takes(&mut self, input: &Input) {
        match input {
            Input::HandsUp { .. } | Input::HandsDown => {
                // The jobs of the previous hands process ended with it.
                self.jobs.clear();
                self.hands = matches!(input, Input::HandsUp { .. });
            }
            Input::JobDone { id, group, .. } if self.jobs.get(group).is_some_and(|job| job.id == *id) => {
                self.jobs.remove(group);
            }
            Input::Asked { id, .. } => {
                self.asked.insert(*id);
            }
            _ => {}
        }
    }

    /// Checks and records an output.
    pub fn gives(&mut self, output: Output, cluster: &Cluster) {
        assert!(!self.ended, "output after exit: {output:?}");
        match output {
            Output::Do(job) => self.job(job),
            Output::Say(message) => self.says(message),
            Output::Answer { id, .. } => assert!(self.asked.remove(&id), "response to unknown request {id:?}"),
            Output::Remember { generation } => assert_eq!(generation, cluster.generation()),
            Output::Exit | Output::Restart { .. } => {
                self.ended = true;
                let busy = self.jobs.values().any(|job| job.kind == JobKind::Start);
                assert!(!busy, "exit during a start: {:?}", self.jobs);
            }
            Output::RememberRights { records } => self.records = records,
            Output::Question(_)
            | Output::Steer { .. }
            | Output::Tell(_)
            | Output::RememberPause { .. }
            | Output::RememberPeer { .. }
            | Output::RememberGaps { .. }
            | Output::RememberRule { .. }
            | Output::Withhold { .. }
            | Output::SleepUntil(_) => {}
        }
    }

    fn job(&mut self, job: Job) {
        // A stop in progress is issued again if its addresses must be removed first.
        if let Some(stop) = self.jobs.get_mut(&job.group).filter(|stop| (stop.id, stop.kind) == (job.id, job.kind)) {
            assert!(job.addresses_first && !stop.addresses_first, "{job:?} repeats {stop:?}");
            *stop = job;
            return;
        }
        assert!(self.last_job < Some(job.id), "job ID did not increase: {job:?}");
        self.last_job = Some(job.id);
        if job.kind == JobKind::Announce {
            return;
        }
        let before = self.jobs.insert(job.group, job.clone());
        let busy = before.filter(|before| before.kind == job.kind);
        assert!(busy.is_none(), "{job:?} while {busy:?} is under way");
        assert!(self.hands || job.kind != JobKind::Start, "start while the hands process is down: {job:?}");
    }

    /// Checks that a message survives encoding and decoding, and that its sequence number is not reused for another.
    fn says(&mut self, said: Message) {
        let stamp = Stamp { sent_at_s: 1_795_000_000, load: "n/a".to_owned(), ttl: 4 };
        let frame = message::encode(&said, &stamp).unwrap_or_else(|error| panic!("{error}: {said:?}"));
        let verified = decode_datagram(&encode_net(&frame, &KEYS), &KEYS).expect("a written frame is read");
        let again = message::decode(verified).unwrap_or_else(|reject| panic!("{reject}: {said:?}"));
        assert_eq!(again.get().0, said);
        let (Some(generation), Some(sequence)) = (said.generation, said.sequence) else { return };
        let before = self.said.insert((generation, sequence), said.clone());
        assert!(before.as_ref().is_none_or(|before| *before == said), "sequence number reused: {before:?} {said:?}");
    }
}
