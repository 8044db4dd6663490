//! Fuzzes the core. The bytes select a cluster, a sequence of inputs and the time between them. The inputs may be
//! inconsistent, but the outputs must be valid. This module drives the core as the heart process does.

mod replicas;
mod inputs;
mod clusters;
mod invariants;

use arbitrary::{Result, Unstructured};
use std::time::Duration;
use systole_types::{Input, Moment, Output};
use systole_core::{Answer, Ask, AskId, Cluster};
use invariants::{OutputChecker};

/// The maximum number of steps per run: enough for startup, conflicts and shutdown.
const STEPS_MAX: usize = 400;
/// The maximum outputs for one input: all possible retransmissions, responses and events, plus a margin.
const OUTPUTS_MAX: usize = 2000;
/// The maximum wakeups without time advancing. More would make the heart process spin.
const TURNS_AT_ONCE: u32 = 8;
/// The limit on the `Debug` size of a node's state, which is mostly its last 500 messages and frames from unverified
/// incarnations.
const WRITTEN_MAX: usize = 4 << 20;
/// The maximum heartbeats in one time step, enough to exceed any deadtime.
const BEATS_MAX: u64 = 40;
/// A time longer than any request may stay unanswered.
const REQUEST_TIMEOUT_MS: u64 = 181_000;

/// Runs one incarnation of a node.
pub fn core(data: &[u8]) {
    // Exhausted input reads as zeros, so this always terminates.
    let _ = play(&mut Unstructured::new(data));
}

fn play(bytes: &mut Unstructured<'_>) -> Result<()> {
    let (cluster, keepalive_ms) = clusters::node(bytes)?;
    let mut driver = CoreDriver::new(cluster);
    for _ in 0..STEPS_MAX {
        if bytes.is_empty() || driver.watch.ended {
            break;
        }
        if bytes.ratio(1, 3)? {
            let ms = *bytes.choose(&[0, 1, 10, 50, 100, 200, 250, 500, 1_000, 2_000, 10_000, 61_000])?;
            if bytes.ratio(1, 8)? { driver.sleep(ms) } else { driver.run(ms.min(BEATS_MAX * keepalive_ms)) }
        } else {
            let input = inputs::input(bytes, &driver.cluster, &mut driver.watch)?;
            driver.take(input);
        }
    }
    driver.finish(keepalive_ms);
    Ok(())
}

struct CoreDriver {
    cluster: Cluster,
    watch: OutputChecker,
    now: Moment,
    wake: Moment,
}

impl CoreDriver {
    fn new(cluster: Cluster) -> CoreDriver {
        let mut driver = CoreDriver { cluster, watch: OutputChecker::default(), now: clusters::START, wake: clusters::START };
        driver.take(Input::Tick);
        driver
    }

    fn take(&mut self, input: Input) {
        self.watch.takes(&input);
        self.cluster.handle(self.now, input);
        for _ in 0..OUTPUTS_MAX {
            match self.cluster.poll() {
                Output::SleepUntil(moment) => {
                    self.wake = moment;
                    return;
                }
                output => self.watch.gives(output, &self.cluster),
            }
        }
        panic!("more than {OUTPUTS_MAX} outputs of one input");
    }

    /// Advances time, waking the core whenever it has requested.
    fn run(&mut self, ms: u64) {
        let end = self.now + Duration::from_millis(ms);
        let mut turns = 0_u64;
        let mut at_once = 0;
        while self.wake <= end && !self.watch.ended {
            at_once = if self.wake > self.now { 0 } else { at_once + 1 };
            assert!(at_once <= TURNS_AT_ONCE, "the core keeps waking up without time advancing");
            self.now = self.now.max(self.wake);
            self.take(Input::Tick);
            turns += 1;
            assert!(turns <= 100 + ms / 4, "the core woke up {turns} times within {ms} ms");
        }
        self.now = end;
    }

    /// Advances time without waking the core, as if the host were suspended.
    fn sleep(&mut self, ms: u64) {
        self.now = self.now + Duration::from_millis(ms);
        self.take(Input::Tick);
    }

    fn finish(mut self, keepalive_ms: u64) {
        assert!(crate::written_len(&self.cluster) <= WRITTEN_MAX, "the node's state exceeds its size limit");
        if !self.watch.asked.is_empty() && !self.watch.ended {
            // A request waits for starts and stops in progress. Local ones end with the hands process, and a peer's
            // when it is declared dead.
            self.take(Input::HandsDown);
            self.run(BEATS_MAX * keepalive_ms);
            self.sleep(REQUEST_TIMEOUT_MS);
            self.run(1_000);
            assert!(self.watch.asked.is_empty(), "unanswered requests: {:?}", self.watch.asked);
        }
        if self.watch.ended {
            assert!(self.watch.asked.is_empty(), "exited with unanswered requests: {:?}", self.watch.asked);
        }
    }
}

/// Returns a node with two groups, for fuzzing control requests.
pub(crate) fn small_node() -> Cluster {
    clusters::running()
}

/// Sends a request, and returns the response if it is immediate.
pub(crate) fn ask(node: &mut Cluster, ask: Ask) -> Option<Answer> {
    node.handle(clusters::START, Input::Asked { id: AskId(1), ask });
    let mut said = None;
    for _ in 0..OUTPUTS_MAX {
        match node.poll() {
            Output::SleepUntil(_) => return said,
            Output::Answer { answer, .. } => said = Some(answer),
            _ => {}
        }
    }
    panic!("more than {OUTPUTS_MAX} outputs for one request");
}
