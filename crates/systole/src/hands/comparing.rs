//! Texts asked from the hands of the other nodes and told to them: the lines of the configuration that must be equal everywhere,
//! and the history. Part by part, each part asked for anew until it comes, through the media of heart (decisions/0020).
//! Not here: passing the messages on (heart, beating/relaying.rs), comparing and showing (ctl/diff.rs, ctl/history.rs).

use crate::bridge::ToHeart;
use crate::hands::history::History;
use crate::protocol::{Compared, OfNode as Told, StoryOf};
use crate::seldom::Window;
use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, VecDeque};
use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use systole_config::{Configuration, common_lines, former_common_lines};
use systole_core::status::NodeStatus;
use systole_core::{Body, NodeName, NodeState};
use systole_sys::wait::wall_ms;
use tokio::sync::broadcast;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, timeout};

/// Bytes of text in one part: with all its fields a message stays below the packet of any network.
const PART: usize = 900;
/// More than that is not told: a thousand groups stay well below.
const PARTS_MAX: usize = 400;
/// The wait for a part before it is requested again, and the number of tries.
const WITHIN: Duration = Duration::from_millis(300);
const TIMES: usize = 5;
/// Between two parts, for the sake of heart.
const PAUSE: Duration = Duration::from_millis(20);
/// The most questions answered in a minute, from all senders together: recorded ones could be replayed
/// without end.
const ANSWERS: (usize, Duration) = (800, Duration::from_secs(60));
/// Parts of the history are asked for by numbers from here on: a version that has none answers no such question.
const HISTORY: u16 = 0x8000;
/// The part that holds the wall clock, in milliseconds since 1970.
const CLOCK: u16 = HISTORY - 1;
/// Histories that are being told; a further question about an older one gets the present one.
const TELLING: usize = 4;
/// The most answers that wait to be collected.
const WAITING: usize = 16;

/// Why a peer's configuration or history could not be fetched.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("{0} does not answer on any network link: it is down, uses a different key, or runs Heartbeat")]
    NoResponse(NodeName),
    #[error("the response from {0} changed during the transfer; try again")]
    Changed(NodeName),
    #[error("cannot parse the response from {0}; check that both nodes run the same version")]
    Malformed(NodeName),
}

/// The lines as version 0.2 reads the same files: see [`systole_core::FormerReading`].
#[derive(Debug)]
struct FormerLines {
    digest: u32,
    lines: Vec<String>,
    parts: Vec<String>,
    /// A peer reads them so, and gets these for an answer.
    in_use: AtomicBool,
}

/// Both sides of it.
#[derive(Debug)]
pub struct Comparing {
    me: NodeName,
    others: Vec<NodeName>,
    lines: Vec<String>,
    /// The lines as they are told, in parts.
    parts: Vec<String>,
    former: Option<FormerLines>,
    history: Arc<History>,
    /// By the numbers of the questions: while it is told the history may grow.
    telling: Mutex<VecDeque<(u64, Vec<String>)>>,
    to_heart: UnboundedSender<ToHeart>,
    answers: broadcast::Sender<(NodeName, Body)>,
    answered: Mutex<Window>,
    /// One question at a time.
    asking: tokio::sync::Mutex<()>,
}

impl Comparing {
    pub fn new(configuration: &Configuration, to_heart: UnboundedSender<ToHeart>, history: Arc<History>) -> Comparing {
        let lines = common_lines(configuration);
        let core = &configuration.core;
        let parts_of = |lines: &[String]| {
            parts(&serde_json::to_string(lines).unwrap_or_default()).unwrap_or_else(parts_of_too_many)
        };
        let former = core.former.zip(former_common_lines(configuration));
        Comparing {
            former: former.map(|(former, lines)| FormerLines {
                digest: former.digest,
                parts: parts_of(&lines),
                lines,
                in_use: AtomicBool::new(false),
            }),
            me: core.me.clone(),
            others: core.nodes.iter().filter(|node| **node != core.me).cloned().collect(),
            parts: parts_of(&lines),
            history,
            telling: Mutex::default(),
            lines,
            to_heart,
            answers: broadcast::Sender::new(WAITING),
            answered: Mutex::default(),
            asking: tokio::sync::Mutex::default(),
        }
    }

    /// Answers with the lines that belong to this digest from now on.
    pub fn answer_by(&self, digest: u32) {
        self.former.iter().for_each(|former| former.in_use.store(former.digest == digest, Ordering::Relaxed));
    }

    /// The lines of a peer, with our times in the place of those that version 0.2 derives from the same files.
    fn as_read_here(&self, theirs: Vec<String>) -> Vec<String> {
        let pairs = self.former.iter().flat_map(|former| former.lines.iter().zip(&self.lines));
        let changed: BTreeMap<&String, &String> = pairs.filter(|(former, ours)| former != ours).collect();
        if !changed.keys().all(|former| theirs.contains(former)) {
            return theirs;
        }
        theirs.iter().map(|line| changed.get(line).copied().unwrap_or(line).clone()).collect()
    }

    /// Something from the hands of another node; heart has authenticated it.
    pub fn heard(&self, from: NodeName, body: Body) {
        match body {
            Body::AskLines { number, part: CLOCK } if self.may_answer() => {
                self.say(from, Body::Lines { number, part: CLOCK, parts: 1, text: wall_ms().to_string() });
            }
            Body::AskLines { number, part } if self.may_answer() => {
                let former = self.former.as_ref().filter(|former| former.in_use.load(Ordering::Relaxed));
                let own = former.map_or(&self.parts, |former| &former.parts);
                let told = part.checked_sub(HISTORY).map_or_else(
                    || Some((own.len(), own.get(usize::from(part))?.clone())),
                    |part| self.of_history(number, part),
                );
                let Some((Ok(parts), text)) = told.map(|(count, text)| (u16::try_from(count), text)) else { return };
                self.say(from, Body::Lines { number, part, parts, text });
            }
            _ if self.history.heard(&from, &body) => {}
            // Nobody may be waiting.
            Body::Lines { .. } => drop(self.answers.send((from, body))),
            _ => {}
        }
    }

    fn of_history(&self, number: u64, part: u16) -> Option<(usize, String)> {
        let mut telling = self.telling.lock().unwrap_or_else(PoisonError::into_inner);
        if !telling.iter().any(|(known, _)| *known == number) {
            telling.truncate(TELLING - 1);
            telling.push_front((number, parts(&serde_json::to_string(&self.history.story()).ok()?)?));
        }
        let (_, parts) = telling.iter().find(|(known, _)| *known == number)?;
        Some((parts.len(), parts.get(usize::from(part))?.clone()))
    }

    fn may_answer(&self) -> bool {
        self.answered.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now(), ANSWERS)
    }

    fn say(&self, to: NodeName, body: Body) {
        // Heart that is gone is noticed elsewhere.
        let _ = self.to_heart.send(ToHeart::Lines { to, body });
    }

    pub fn others(&self) -> &[NodeName] {
        &self.others
    }

    /// The wall clock of that node, if it answers.
    pub async fn clock(&self, node: &NodeName) -> Option<u64> {
        self.part(node, RandomState::new().hash_one(0_u8), CLOCK).await.ok()?.1.parse().ok()
    }

    /// Asks every other node, one after the other.
    pub async fn ask_all(&self) -> Compared {
        let _alone = self.asking.lock().await;
        let mut nodes = BTreeMap::from([(self.me.clone(), Told::Lines(self.lines.clone()))]);
        for node in &self.others {
            let told = self.ask(node, 0).await.and_then(|(text, _)| understood(node, &text));
            let told = told.map_or_else(
                |why| Told::Unknown { why: why.to_string() },
                |lines| Told::Lines(self.as_read_here(lines)),
            );
            nodes.insert(node.clone(), told);
        }
        Compared { me: self.me.clone(), nodes }
    }

    /// The histories of all nodes, as far as they answer. A node that cannot answer by `status` is not waited for.
    pub async fn histories(&self, status: &[NodeStatus]) -> BTreeMap<NodeName, StoryOf> {
        let _alone = self.asking.lock().await;
        let mut nodes = BTreeMap::from([(self.me.clone(), StoryOf::of(self.history.story(), wall_ms()))]);
        for node in &self.others {
            if let Some(why) = status.iter().find(|known| known.name == *node).and_then(cannot_answer) {
                nodes.insert(node.clone(), StoryOf::Unknown { why: format!("{node} {why}") });
                continue;
            }
            let told = self.ask(node, HISTORY).await;
            let told = match told.and_then(|(text, at_ms)| Ok((understood(node, &text)?, at_ms))) {
                Ok((story, at_ms)) => StoryOf::of(story, at_ms),
                Err(_) if self.part(node, RandomState::new().hash_one(0_u8), 0).await.is_ok() => {
                    StoryOf::Unknown { why: format!("{node} runs an earlier version, which keeps no history") }
                }
                Err(why) => StoryOf::Unknown { why: why.to_string() },
            };
            nodes.insert(node.clone(), told);
        }
        nodes
    }

    /// A whole text, whose parts have numbers from `first` on, and when the first one came, by our clock.
    async fn ask(&self, node: &NodeName, first: u16) -> Result<(String, u64), FetchError> {
        // Nobody can have recorded an answer to it.
        let number = RandomState::new().hash_one(0_u8);
        let (mut text, mut count, mut at_ms) = (String::new(), 1, 0);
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

    async fn part(&self, node: &NodeName, number: u64, part: u16) -> Result<(u16, String), FetchError> {
        let mut answers = self.answers.subscribe();
        for _ in 0..TIMES {
            self.say(node.clone(), Body::AskLines { number, part });
            let answer = timeout(WITHIN, async {
                loop {
                    match answers.recv().await {
                        Ok((from, Body::Lines { number: n, part: p, parts, text }))
                            if from == *node && n == number && p == part =>
                        {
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

fn understood<T: serde::de::DeserializeOwned>(node: &NodeName, text: &str) -> Result<T, FetchError> {
    serde_json::from_slice(text.as_bytes()).map_err(|_| FetchError::Malformed(node.clone()))
}

/// A text cut into pieces; nothing where there would be too many.
fn parts(text: &str) -> Option<Vec<String>> {
    let mut parts = vec![String::new()];
    for letter in text.chars() {
        match parts.last_mut() {
            Some(last) if last.len() + letter.len_utf8() <= PART => last.push(letter),
            _ => parts.push(letter.to_string()),
        }
    }
    (parts.len() <= PARTS_MAX).then_some(parts)
}

fn parts_of_too_many() -> Vec<String> {
    vec!["[\"(too many lines to send)\"]".to_owned()]
}

#[cfg(test)]
mod tests;
