//! Tracks outages and rate-limits notifications, separately for each topic. An outage is reported when it begins, then
//! hourly, and when it ends.

use super::gather::{Batch, Happened};
use super::subject::Subject;
use crate::hands::news::{Fact, Weight};
use crate::timer::Timer;
use crate::verdict::stands::{Stands, stands};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use systole_core::output::GroupChange;
use systole_core::{Event, NodeName, NodeState, Status};
use tokio::time::Instant;

const HOUR: Duration = Duration::from_secs(3600);
/// The limit on notifications per topic and hour.
const FEW: usize = 3;
/// The interval for polling the status during an outage.
const LOOK: Timer = Timer::new("notification-outage-poll", Duration::from_secs(5));
/// The grace periods before an outage is reported: `SURE` for a group that may be moving, `SLOW` for one that is
/// starting.
const SURE: Duration = Duration::from_secs(10);
const SLOW: Duration = Duration::from_secs(60);
/// A group counts as recovered after running this long. A failing one is retried every ten seconds and may run briefly.
const STEADY: Timer = Timer::new("notification-recovered", Duration::from_secs(20));
/// Replaces `STEADY` if the group went down again within the hour.
const STEADIER: Duration = Duration::from_secs(300);
/// A node that stays down this long is not flapping, and is reported despite the rate limit.
const STAYS_AWAY: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Outage {
    since: Instant,
    told: Option<Instant>,
    /// When the group started running again.
    back: Option<Instant>,
}

/// The rate limit state of one topic: the notifications of the last hour, and the suppressed events.
#[derive(Debug, Default)]
struct Lately {
    at: VecDeque<Instant>,
    held: Batch,
    /// A node whose loss was suppressed, and when to report it if it is still down.
    away: Option<(NodeName, Instant)>,
}

impl Lately {
    fn hold(&mut self, now: Instant, happened: Happened) {
        if let Some(node) = happened.gone() {
            self.away = Some((node.clone(), now + STAYS_AWAY));
        }
        self.held.push(happened);
    }
}

/// The content of a notification that is due.
#[derive(Debug, Clone, Default)]
pub struct Telling {
    pub batch: Batch,
    /// All groups reported as down, with their downtime in milliseconds.
    pub down: BTreeMap<String, u64>,
    /// The recovered groups, with their downtime in milliseconds.
    pub back: BTreeMap<String, u64>,
    /// A description of each lost node, such as "beta is dead".
    pub gone: BTreeMap<NodeName, String>,
    /// The digests of the topics that a peer may report too. `alone` is true if there are also local topics.
    pub shared: Vec<u32>,
    pub alone: bool,
    /// A peer's notification after this time makes ours redundant. `None` if there is nothing to send.
    pub since: Option<Instant>,
}

impl Telling {
    fn covers(&mut self, subject: &Subject, state: &str, since: Instant) {
        match subject.digest(state) {
            Some(digest) => self.shared.push(digest),
            None => self.alone = true,
        }
        self.since = Some(self.since.map_or(since, |first| first.min(since)));
    }

    /// Returns true if the notification concerns this group.
    pub fn concerns(&self, key: &str) -> bool {
        let group = Subject::Group(key.to_owned());
        self.tells(&group, "down")
            || self.tells(&group, "back")
            || self.batch.events.iter().any(|one| one.about == group)
    }

    fn tells(&self, subject: &Subject, state: &str) -> bool {
        subject.digest(state).is_some_and(|digest| self.shared.contains(&digest))
    }
}

/// The current time, and the start time of the batch.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    pub at: Instant,
    pub began: Instant,
}

/// The outages and rate limits that decide which notifications are sent.
#[derive(Debug)]
pub struct Ledger {
    me: NodeName,
    /// The groups that are down.
    outages: BTreeMap<String, Outage>,
    /// When each group's recovery was last reported.
    over: BTreeMap<String, Instant>,
    lately: BTreeMap<Subject, Lately>,
    gone: BTreeMap<NodeName, String>,
}

impl Ledger {
    /// Creates the empty state for node `me`.
    pub fn new(me: NodeName) -> Ledger {
        let (outages, over, lately, gone) = Default::default();
        Ledger { me, outages, over, lately, gone }
    }

    /// Returns when to evaluate again even without new events.
    pub fn due(&self, now: Instant) -> Option<Instant> {
        let held = self.lately.values().filter(|lately| !lately.held.events.is_empty());
        let free = held.filter_map(|lately| Some(*lately.at.front()? + HOUR)).min();
        let away = self.lately.values().filter_map(|lately| Some(lately.away.as_ref()?.1));
        free.into_iter().chain(away).chain((!self.outages.is_empty()).then_some(now + LOOK.get())).min()
    }

    /// Decides what to send, from the new events, the current status and the earlier notifications.
    pub fn judge(&mut self, now: Now, batch: Batch, status: Option<&Status>) -> Option<Telling> {
        self.remember_gone(&batch, status);
        let mut telling = Telling::default();
        for group in status.into_iter().flat_map(|status| &status.groups) {
            match stands(group, &self.me) {
                Stands::Served => self.served(now, &group.key, &mut telling),
                Stands::Down if explains(&batch, &group.key) => {
                    self.unserved(now, &group.key, Duration::ZERO, &mut telling);
                }
                Stands::Down => self.unserved(now, &group.key, SURE, &mut telling),
                // A service that fails slowly is almost always in the starting state.
                Stands::Tried if batch.failed_to_start(&group.key) => {
                    self.unserved(now, &group.key, Duration::ZERO, &mut telling);
                }
                Stands::Tried => self.unserved(now, &group.key, SLOW, &mut telling),
            }
        }
        self.choose(now, batch, &mut telling);
        telling.since?;
        let down = self.outages.iter().filter(|(_, outage)| outage.told.is_some() && outage.back.is_none());
        telling.down = down.map(|(key, outage)| (key.clone(), ms(now.at - outage.since))).collect();
        telling.gone.clone_from(&self.gone);
        Some(telling)
    }

    fn remember_gone(&mut self, batch: &Batch, status: Option<&Status>) {
        let back = |node: &NodeName| {
            let mut nodes = status.into_iter().flat_map(|status| &status.nodes);
            nodes.any(|known| known.name == *node && known.state == NodeState::Active)
        };
        let seen_by = |node: &NodeName| status?.nodes.iter().find(|known| known.name == *node)?.seen_by.as_ref();
        self.gone.retain(|node, _| !back(node));
        for happened in &batch.events {
            let (node, how) = match &happened.fact {
                Fact::Event(Event::PeerDead { node, .. }) if let Some(by) = seen_by(node) => {
                    (node, format!("{} cannot reach {node}, but {by} can", self.me))
                }
                Fact::Event(Event::PeerDead { node, .. }) => (node, format!("{node} is dead")),
                Fact::Event(Event::PeerLeft { node }) => (node, format!("{node} was stopped")),
                Fact::Died(node) => (node, format!("the daemon of {node} died")),
                _ => continue,
            };
            self.gone.insert(node.clone(), how);
        }
    }

    /// Records that a group is down, and reports it once the grace period has passed.
    fn unserved(&mut self, now: Now, key: &str, grace: Duration, telling: &mut Telling) {
        let new = || Outage { since: now.began, told: None, back: None };
        let outage = self.outages.entry(key.to_owned()).or_insert_with(new);
        outage.back = None;
        let (due, since) = match outage.told {
            None => (outage.since + grace, outage.since),
            Some(told) => (told + HOUR, told + HOUR / 2),
        };
        if now.at >= due {
            outage.told = Some(now.at);
            telling.covers(&Subject::Group(key.to_owned()), "down", since);
        }
    }

    fn served(&mut self, now: Now, key: &str, telling: &mut Telling) {
        let Some(outage) = self.outages.get_mut(key) else { return };
        if outage.told.is_some() {
            let since = *outage.back.get_or_insert(now.at);
            let again = self.over.get(key).is_some_and(|over| now.at.duration_since(*over) < HOUR);
            if now.at.duration_since(since) < if again { STEADIER } else { STEADY.get() } {
                return;
            }
            telling.back.insert(key.to_owned(), ms(since - outage.since));
            telling.covers(&Subject::Group(key.to_owned()), "back", since);
            self.over.insert(key.to_owned(), now.at);
        }
        // An unreported outage needs no recovery message; the start event is enough.
        self.outages.remove(key);
    }

    /// Applies the rate limit. Suppressed events are sent with the next notification on their topic.
    fn choose(&mut self, now: Now, mut batch: Batch, telling: &mut Telling) {
        // Findings about a group that is down add nothing to its outage, even one that is not reported yet.
        let is_down = |key: &String| self.outages.contains_key(key);
        batch.events.retain(|one| !matches!(&one.about, Subject::HereOf(key, _) if is_down(key)));
        let taken_over = batch.news().any(|one| one.gone().is_some()) && batch.news().any(|one| is_taken(&one.fact));
        let mut subjects: BTreeSet<Subject> = batch.news().map(|one| one.about.clone()).collect();
        subjects
            .extend(self.lately.iter().filter(|(_, lately)| !lately.held.events.is_empty()).map(|(s, _)| s.clone()));
        let mut chosen = BTreeSet::new();
        for subject in &subjects {
            let mut news = batch.news().filter(|one| one.about == *subject).peekable();
            let outage = match subject {
                Subject::Group(key) => self.outages.get(key).filter(|outage| outage.told.is_some()),
                _ => None,
            };
            let lately = self.lately.entry(subject.clone()).or_default();
            lately.at.retain(|at| now.at.duration_since(*at) < HOUR);
            // Failovers, split brains and nodes that stay down bypass the rate limit.
            let takeover = taken_over && news.peek().is_some() && outage.is_none_or(|outage| outage.back.is_some());
            let split = news.any(|one| matches!(one.fact, Fact::Event(Event::BothHold { .. })));
            let away =
                lately.away.take_if(|(_, at)| *at <= now.at).is_some_and(|(node, _)| self.gone.contains_key(&node));
            let told = ["down", "back"].iter().any(|state| telling.tells(subject, state));
            // A group that is down is reported at the beginning and every hour, and not in between.
            if told || takeover || split || away || outage.is_none() && lately.at.len() < FEW {
                lately.at.push_back(now.at);
                lately.away = None;
                telling.batch.append(std::mem::take(&mut lately.held));
                // A split brain has its own digest, so that a peer's other notification about the group cannot suppress
                // it.
                if split || !told {
                    telling.covers(subject, if split { "both" } else { state_of(subject, &batch) }, now.began);
                }
                chosen.insert(subject);
            }
        }
        telling.batch.more += batch.more;
        // Drop the details of topics without a notable event. If kept, they would later cause a notification of their
        // own.
        for happened in batch.events.into_iter().filter(|one| subjects.contains(&one.about)) {
            if chosen.contains(&happened.about) {
                telling.batch.push(happened);
            } else if let Some(lately) = self.lately.get_mut(&happened.about) {
                lately.hold(now.at, happened);
            }
        }
        telling.batch.events.sort_by_key(|one| one.at_ms);
        self.lately.retain(|_, lately| !lately.at.is_empty() || !lately.held.events.is_empty());
    }
}

/// Returns the state for a topic's digest, so that a peer's report of a lost witness does not suppress that of its
/// return.
fn state_of(subject: &Subject, batch: &Batch) -> &'static str {
    let last = batch.news().filter(|one| one.about == *subject).max_by_key(|one| one.last_ms);
    if *subject == Subject::Quorum && last.is_some_and(|one| one.weight == Weight::Trouble) { "lost" } else { "" }
}

fn is_taken(fact: &Fact) -> bool {
    matches!(fact, Fact::Event(Event::Group { change: GroupChange::Acquired, .. }))
}

/// Returns true if the batch contains a cause for the group's outage.
fn explains(batch: &Batch, key: &str) -> bool {
    use GroupChange::{Blocked, Failed, LeftFailed};
    batch.news().any(|one| match &one.fact {
        Fact::Event(Event::Group { key: of, change: Failed | LeftFailed | Blocked, .. }) => of == key,
        _ => one.gone().is_some(),
    })
}

fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
