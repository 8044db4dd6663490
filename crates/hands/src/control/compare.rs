//! Exchanges the shared configuration lines, the history and the time with the peers' hands
//! processes.
//!
//! Texts travel in parts over the heartbeat links, and lost parts are requested again
//! (decisions/0020).

mod lines;

use super::keys::KeyReloader;
use super::report::ReportCollector;
use crate::persist::history::EventHistory;
use lines::{OwnLines, PARTS_MAX, parts};
use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, VecDeque};
use std::hash::BuildHasher as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::task::Locked;
use systole_host::rate_limit::SlidingWindow;
use systole_protocol::bridge::{StartupMessage, ToHeart};
use systole_protocol::report::{COLLECT_TIMEOUT, NodeReport};
use systole_protocol::{ConfigComparison, NodeConfigLines, NodeHistory};
use systole_sys::wait::wall_ms;
use systole_types::status::NodeStatus;
use systole_types::{MessageBody, NodeName, NodeState};
use tokio::sync::broadcast;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, timeout};

/// The wait for a part before it is requested again, and the number of tries.
const PART_TIMEOUT: Duration = Duration::from_millis(300);
const ATTEMPTS: usize = 5;
/// The delay between parts, which limits the load on the heart process.
const PAUSE: Duration = Duration::from_millis(20);
/// The rate limit on responses to all peers together, because captured requests could be replayed
/// endlessly.
const ANSWERS: (usize, Duration) = (800, Duration::from_secs(60));
/// Requests for part numbers from this one on fetch the event history instead of the configuration.
/// Versions without a history ignore them.
const HISTORY: u16 = 0x8000;
/// The first part number of this node's part of `systole report`. Older versions ignore it.
const REPORT: u16 = 0x4000;
/// The delay before a peer that is still collecting its report is asked again.
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The part number with which a peer requests this node's wall clock, in milliseconds since 1970.
const CLOCK: u16 = HISTORY - 1;
/// The number of history snapshots kept for transfers. A request for an evicted one gets the
/// current history.
const SNAPSHOTS_MAX: usize = 4;
/// The capacity of the queue of peer responses that have not been read yet.
const WAITING: usize = 16;

/// Why a peer's configuration or history could not be fetched.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error(
        "{0} does not answer on any network link: it is down, uses a different key, or runs Heartbeat. Check with \
         `systole status`"
    )]
    NoResponse(NodeName),
    #[error("the response from {0} changed during the transfer; try again")]
    Changed(NodeName),
    #[error("cannot parse the response from {0}; check that both nodes run the same version")]
    Malformed(NodeName),
}

/// Fetches the peers' configuration, event history and time, and answers the same requests from
/// them.
#[derive(Debug)]
pub struct PeerExchange {
    me: NodeName,
    others: Vec<NodeName>,
    own: Locked<OwnLines>,
    history: Arc<EventHistory>,
    report: Option<Arc<ReportCollector>>,
    /// Histories and reports by request number, because they may change during a transfer.
    snapshots: Mutex<VecDeque<(u64, Vec<String>)>>,
    to_heart: UnboundedSender<ToHeart>,
    answers: broadcast::Sender<(NodeName, MessageBody)>,
    answered: Mutex<SlidingWindow>,
    /// Serialises our own requests.
    request_lock: tokio::sync::Mutex<()>,
}

impl PeerExchange {
    /// Prepares this node's configuration lines for the exchange.
    pub fn new(
        configuration: &Configuration,
        to_heart: UnboundedSender<ToHeart>,
        history: Arc<EventHistory>,
    ) -> PeerExchange {
        let core = &configuration.core;
        PeerExchange {
            me: core.me.clone(),
            others: core
                .nodes
                .iter()
                .filter(|node| **node != core.me)
                .cloned()
                .collect(),
            own: Locked::new(OwnLines::of(configuration)),
            history,
            report: None,
            snapshots: Mutex::default(),
            to_heart,
            answers: broadcast::Sender::new(WAITING),
            answered: Mutex::default(),
            request_lock: tokio::sync::Mutex::default(),
        }
    }

    /// Also answers the peers' requests for `systole report`.
    pub fn with_reports(self, startup: &StartupMessage, keys: Arc<KeyReloader>) -> PeerExchange {
        let report = Some(ReportCollector::new(startup, keys));
        PeerExchange { report, ..self }
    }

    /// Takes over the lines of a reload.
    pub fn configure(&self, configuration: &Configuration) {
        *self.own.lock() = OwnLines::of(configuration);
    }

    /// Chooses which form of the configuration lines peers are sent: that of Systole 0.2 if
    /// `digest` matches it, otherwise the current one.
    pub fn answer_by(&self, digest: u32) {
        self.own.lock().answer_by(digest);
    }

    /// Handles a message from a peer, which the heart process has authenticated.
    pub fn receive(&self, from: NodeName, body: MessageBody) {
        match body {
            MessageBody::AskLines {
                number,
                part: CLOCK,
            } if self.may_answer() => {
                self.send(
                    from,
                    MessageBody::Lines {
                        number,
                        part: CLOCK,
                        parts: 1,
                        text: wall_ms().to_string(),
                    },
                );
            }
            MessageBody::AskLines { number, part } if self.may_answer() => {
                let response = match part {
                    HISTORY.. => self.of_snapshot(number, part - HISTORY, || {
                        Some(self.history.recent_entries())
                    }),
                    REPORT.. => self.of_snapshot(number, part - REPORT, || {
                        self.report.as_ref().map(ReportCollector::poll)
                    }),
                    _ => {
                        let own = self.own.lock();
                        let text = own.parts().get(usize::from(part));
                        text.map(|text| (own.parts().len(), text.clone()))
                    }
                };
                let Some((Ok(parts), text)) =
                    response.map(|(count, text)| (u16::try_from(count), text))
                else {
                    return;
                };
                self.send(
                    from,
                    MessageBody::Lines {
                        number,
                        part,
                        parts,
                        text,
                    },
                );
            }
            _ if self.history.receive(&from, &body) => {}
            // Sending fails if no request is waiting.
            MessageBody::Lines { .. } => drop(self.answers.send((from, body))),
            _ => {}
        }
    }

    fn of_snapshot<T: serde::Serialize>(
        &self,
        number: u64,
        part: u16,
        take: impl FnOnce() -> Option<T>,
    ) -> Option<(usize, String)> {
        let mut snapshots = self
            .snapshots
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if !snapshots.iter().any(|(known, _)| *known == number) {
            snapshots.truncate(SNAPSHOTS_MAX - 1);
            snapshots.push_front((number, parts(&serde_json::to_string(&take()?).ok()?)?));
        }
        let (_, parts) = snapshots.iter().find(|(known, _)| *known == number)?;
        Some((parts.len(), parts.get(usize::from(part))?.clone()))
    }

    fn may_answer(&self) -> bool {
        self.answered
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .admit(Instant::now(), ANSWERS)
    }

    fn send(&self, to: NodeName, body: MessageBody) {
        // Sending fails only if the heart process has died, which the main loop detects by itself.
        let _ = self.to_heart.send(ToHeart::Lines { to, body });
    }

    /// Returns the names of the peers.
    pub fn others(&self) -> &[NodeName] {
        &self.others
    }

    /// The wall clock of that node, if it answers.
    pub async fn clock(&self, node: &NodeName) -> Option<u64> {
        self.part(node, RandomState::new().hash_one(0_u8), CLOCK)
            .await
            .ok()?
            .1
            .parse()
            .ok()
    }

    /// Fetches the configuration lines of each peer in turn.
    pub async fn fetch_configurations(&self) -> ConfigComparison {
        let _guard = self.request_lock.lock().await;
        let own = NodeConfigLines::Lines(self.own.lock().lines.clone());
        let mut nodes = BTreeMap::from([(self.me.clone(), own)]);
        for node in &self.others {
            let response = self
                .fetch(node, 0)
                .await
                .and_then(|(text, _)| parse_response(node, &text));
            let response = response.map_or_else(
                |why| NodeConfigLines::Unknown {
                    why: why.to_string(),
                },
                |lines| NodeConfigLines::Lines(self.own.lock().as_read_here(lines)),
            );
            nodes.insert(node.clone(), response);
        }
        ConfigComparison {
            me: self.me.clone(),
            nodes,
        }
    }

    /// Fetches the histories of all nodes. Skips peers that cannot respond according to `status`.
    pub async fn histories(&self, status: &[NodeStatus]) -> BTreeMap<NodeName, NodeHistory> {
        let _guard = self.request_lock.lock().await;
        let mut nodes = BTreeMap::from([(
            self.me.clone(),
            NodeHistory::of(self.history.recent_entries(), wall_ms()),
        )]);
        for node in &self.others {
            if let Some(why) = status
                .iter()
                .find(|known| known.name == *node)
                .and_then(cannot_answer)
            {
                nodes.insert(
                    node.clone(),
                    NodeHistory::Unknown {
                        why: format!("{node} {why}"),
                    },
                );
                continue;
            }
            let response = self.fetch(node, HISTORY).await;
            let response = match response
                .and_then(|(text, at_ms)| Ok((parse_response(node, &text)?, at_ms)))
            {
                Ok((history, at_ms)) => NodeHistory::of(history, at_ms),
                Err(_)
                    if self
                        .part(node, RandomState::new().hash_one(0_u8), 0)
                        .await
                        .is_ok() =>
                {
                    NodeHistory::Unknown {
                        why: format!("{node} runs an earlier version, which keeps no history"),
                    }
                }
                Err(why) => NodeHistory::Unknown {
                    why: why.to_string(),
                },
            };
            nodes.insert(node.clone(), response);
        }
        nodes
    }

    /// Returns a number that changes whenever any node records an event.
    pub fn history_revision(&self) -> u64 {
        self.history.revision()
    }

    /// Fetches each peer's part of `systole report`.
    pub async fn reports(&self) -> BTreeMap<NodeName, NodeReport> {
        let mut reports = BTreeMap::new();
        for node in &self.others {
            let report = self.report_of(node).await.unwrap_or_else(|error| {
                let why = match error {
                    FetchError::NoResponse(_) => {
                        "it is unreachable, or runs a version before 0.5.0".to_owned()
                    }
                    other => other.to_string(),
                };
                NodeReport::Missing { why }
            });
            reports.insert(node.clone(), report);
        }
        reports
    }

    async fn report_of(&self, node: &NodeName) -> Result<NodeReport, FetchError> {
        let began = Instant::now();
        loop {
            let guard = self.request_lock.lock().await;
            let (text, _) = self.fetch(node, REPORT).await?;
            drop(guard);

            let report = parse_response(node, &text)?;
            if report != NodeReport::Collecting || began.elapsed() > COLLECT_TIMEOUT {
                return Ok(report);
            }
            tokio::time::sleep(REPORT_POLL_INTERVAL).await;
        }
    }

    /// Fetches the text whose parts start at number `first`. Also returns the local time at which
    /// the first part arrived.
    async fn fetch(&self, node: &NodeName, first: u16) -> Result<(String, u64), FetchError> {
        // A random number keeps replayed responses from matching.
        let number = RandomState::new().hash_one(0_u8);
        let mut text = String::new();
        let mut count = 1;
        let mut at_ms = 0;
        let mut part = 0;
        while part < count {
            let (parts, piece) = self.part(node, number, first + part).await?;
            if usize::from(parts) > PARTS_MAX || part > 0 && parts != count {
                return Err(FetchError::Changed(node.clone()));
            }
            if part == 0 {
                at_ms = wall_ms();
            }
            count = parts;
            text.push_str(&piece);
            part += 1;
            tokio::time::sleep(PAUSE).await;
        }
        Ok((text, at_ms))
    }

    async fn part(
        &self,
        node: &NodeName,
        number: u64,
        part: u16,
    ) -> Result<(u16, String), FetchError> {
        let mut answers = self.answers.subscribe();
        for _ in 0..ATTEMPTS {
            self.send(node.clone(), MessageBody::AskLines { number, part });
            let answer = timeout(PART_TIMEOUT, async {
                loop {
                    match answers.recv().await {
                        Ok((
                            from,
                            MessageBody::Lines {
                                number: n,
                                part: p,
                                parts,
                                text,
                            },
                        )) if from == *node && n == number && p == part => {
                            return Some((parts, text));
                        }
                        Err(broadcast::error::RecvError::Closed) => return None,
                        Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {}
                    }
                }
            });
            if let Ok(Some(found)) = answer.await {
                return Ok(found);
            }
        }
        Err(FetchError::NoResponse(node.clone()))
    }
}

fn cannot_answer(node: &NodeStatus) -> Option<&'static str> {
    match (node.state, node.systole) {
        (NodeState::Dead, _) => Some("is dead or unreachable"),
        (_, None) => Some("has not sent a heartbeat yet"),
        (_, Some(false)) => Some("runs Heartbeat, which keeps no history"),
        (_, Some(true)) => None,
    }
}

fn parse_response<T: serde::de::DeserializeOwned>(
    node: &NodeName,
    text: &str,
) -> Result<T, FetchError> {
    serde_json::from_slice(text.as_bytes()).map_err(|_| FetchError::Malformed(node.clone()))
}

#[cfg(test)]
mod tests {
    //! Tests the exchange between two nodes over a lossy link.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::lines::PART;
    use super::*;
    use std::path::Path;
    use std::sync::Arc;
    use systole_drivers::testing::{address, configuration};
    use systole_protocol::bridge::StartupMessage;
    use systole_types::{Event, LinkName};
    use tokio::sync::mpsc;

    /// Creates the `PeerExchange` of node `me` (alpha or beta) with `groups` groups, and a receiver
    /// for the messages that it sends.
    fn side(me: &str, groups: usize) -> (Arc<PeerExchange>, mpsc::UnboundedReceiver<ToHeart>) {
        // The directory may vanish, because an empty history writes nothing.
        side_in(tempfile::tempdir().unwrap().path(), me, groups)
    }

    fn side_in(
        dir: &Path,
        me: &str,
        groups: usize,
    ) -> (Arc<PeerExchange>, mpsc::UnboundedReceiver<ToHeart>) {
        let names = ["alpha", "beta"].map(|name| NodeName::new(name).unwrap());
        let group = |n: usize| {
            vec![address(&format!(
                "IPaddr2::10.9.{}.{}/24/eth0:0",
                n / 200,
                n % 200 + 1
            ))]
        };
        let mut configuration = configuration((0..groups).map(group).collect());
        configuration.core.me = NodeName::new(me).unwrap();
        configuration.core.nodes = names.to_vec();
        let (to_heart, output) = mpsc::unbounded_channel();
        let startup = StartupMessage {
            configuration,
            ..crate::tests::startup_message(dir)
        };
        let history = EventHistory::open(&startup, to_heart.clone(), mpsc::unbounded_channel().0);
        (
            Arc::new(PeerExchange::new(&startup.configuration, to_heart, history)),
            output,
        )
    }

    /// Forwards the messages that `passes` accepts from one node to the other.
    fn carry(
        mut output: mpsc::UnboundedReceiver<ToHeart>,
        from: &str,
        other: &Arc<PeerExchange>,
        mut passes: impl FnMut(&MessageBody) -> bool + Send + 'static,
    ) {
        let from = NodeName::new(from).unwrap();
        let other = Arc::clone(other);
        tokio::spawn(async move {
            while let Some(ToHeart::Lines { body, .. }) = output.recv().await {
                if passes(&body) {
                    other.receive(from.clone(), body);
                }
            }
        });
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_an_hour_off_is_a_finding_until_it_is_set() {
        let (alpha, of_alpha) = side("alpha", 1);
        let (beta, mut of_beta) = side("beta", 1);
        carry(of_alpha, "alpha", &beta, |_| true);
        let (reporter, mut reports) = mpsc::unbounded_channel();
        tokio::spawn(crate::checks::clocks::watch(Arc::clone(&alpha), reporter));
        for (off, expected) in [
            (3_600_000, "the clock of beta is 1 h ahead of ours"),
            (0, "resolved"),
        ] {
            let Some(ToHeart::Lines { mut body, .. }) = of_beta.recv().await else {
                panic!("no answer")
            };
            if let MessageBody::Lines { text, .. } = &mut body {
                *text = (text.parse::<u64>().unwrap() + off).to_string();
            }
            alpha.receive(NodeName::new("beta").unwrap(), body);
            let output = match reports.recv().await {
                Some(systole_drivers::reports::TaskReport::Findings(_, all)) if all.is_empty() => {
                    "resolved".to_owned()
                }
                other => format!("{other:?}"),
            };
            assert!(output.contains(expected), "{output}");
        }
    }

    fn lines(response: Option<&NodeConfigLines>) -> usize {
        match response {
            Some(NodeConfigLines::Lines(lines)) => lines.len(),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lines_of_many_parts_come_over_a_lossy_network() {
        let (alpha, of_alpha) = side("alpha", 500);
        let (beta, of_beta) = side("beta", 501);
        let parts = beta.own.lock().parts().len();
        assert!(parts > 10, "{parts}");
        let mut count = 0;
        carry(of_alpha, "alpha", &beta, move |_| {
            count += 1;
            count % 3 != 0
        });
        let mut count = 0;
        carry(of_beta, "beta", &alpha, move |body| {
            assert!(matches!(body, MessageBody::Lines { text, .. } if text.len() <= PART));
            count += 1;
            count % 4 != 0
        });
        let compared = alpha.fetch_configurations().await;
        let names: Vec<&str> = compared.nodes.keys().map(|node| node.as_str()).collect();
        assert_eq!(
            (compared.me.as_str(), names.as_slice()),
            ("alpha", &["alpha", "beta"][..])
        );
        let counts: Vec<usize> = compared
            .nodes
            .values()
            .map(|response| lines(Some(response)))
            .collect();
        assert_eq!(counts[1], counts[0] + 1);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_peer_is_reported_and_unsolicited_response_is_ignored() {
        let (alpha, of_alpha) = side("alpha", 1);
        let (beta, _of_beta) = side("beta", 1);
        carry(of_alpha, "alpha", &beta, |_| true);
        // A replayed response to an earlier request.
        let recorded = MessageBody::Lines {
            number: 7,
            part: 0,
            parts: 1,
            text: "[\"evil\"]".into(),
        };
        let asked = alpha.fetch_configurations();
        alpha.receive(NodeName::new("beta").unwrap(), recorded);
        let compared = asked.await;
        match &compared.nodes[&NodeName::new("beta").unwrap()] {
            NodeConfigLines::Unknown { why } => {
                assert!(why.starts_with("beta does not answer"), "{why}")
            }
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn responses_are_rate_limited() {
        let (beta, mut output) = side("beta", 1);
        let alpha = NodeName::new("alpha").unwrap();
        let mut ask = |times: usize| {
            (0..times).for_each(|_| {
                beta.receive(alpha.clone(), MessageBody::AskLines { number: 1, part: 0 })
            });
            std::iter::from_fn(|| output.try_recv().ok()).count()
        };
        assert_eq!(ask(1000), ANSWERS.0);
        assert_eq!(ask(10), 0);
        tokio::time::advance(ANSWERS.1).await;
        assert_eq!(ask(10), 10);
        // A request for a part that does not exist is ignored.
        beta.receive(
            alpha.clone(),
            MessageBody::AskLines {
                number: 1,
                part: 99,
            },
        );
        assert!(output.try_recv().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn histories_come_with_what_was_heard_and_an_earlier_version_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let places = ["alpha", "beta"].map(|name| dir.path().join(name));
        let (alpha, of_alpha) = side_in(&places[0], "alpha", 1);
        let (beta, of_beta) = side_in(&places[1], "beta", 1);
        let understands = Arc::new(std::sync::atomic::AtomicBool::new(true));
        let known = Arc::clone(&understands);
        carry(of_alpha, "alpha", &beta, move |body| {
            let history = matches!(
                body,
                MessageBody::AskLines {
                    part: HISTORY..,
                    ..
                }
            );
            !history || known.load(std::sync::atomic::Ordering::Relaxed)
        });
        carry(of_beta, "beta", &alpha, |_| true);
        let dead = |node: &str| Event::LinkDead {
            node: NodeName::new(node).unwrap(),
            link: LinkName("eth0".into()),
        };
        (0..100).for_each(|at_ms| beta.history.record(at_ms * 1000, &dead("alpha").into()));
        tokio::time::sleep(Duration::from_secs(5)).await;
        alpha.history.record(7, &dead("beta").into());
        let response = alpha.histories(&[]).await;
        let entries = |node: &str| match &response[&NodeName::new(node).unwrap()] {
            NodeHistory::Received { entries, .. } => entries.clone(),
            other => panic!("{other:?}"),
        };
        assert_eq!((entries("alpha").len(), entries("beta").len()), (1, 100));
        assert_eq!(
            entries("alpha")[0]
                .heard
                .get(&NodeName::new("beta").unwrap()),
            entries("beta").last().map(|e| &e.number)
        );

        understands.store(false, std::sync::atomic::Ordering::Relaxed);
        let response = alpha.histories(&[]).await;
        let missing = format!("{:?}", response[&NodeName::new("beta").unwrap()]);
        assert!(missing.contains("earlier version"), "{missing}");
        alpha.history.close(Duration::from_secs(10));
        beta.history.close(Duration::from_secs(10));

        // The history survives a restart.
        let (again, _said) = side_in(&places[1], "beta", 1);
        assert_eq!(again.history.recent_entries().entries, entries("beta"));
    }
}
