//! Dispatches all input of the hands process: bridge messages, reports from tasks, control requests and signals. See
//! mod.rs for the life cycle of the process.

mod peers;

use super::PATIENCE;
use super::asks::{Asks, Request};
use super::comparing::Comparing;
use super::decisions::Decisions;
use super::fence::Fences;
use super::folder;
use super::found::Picture;
use super::history::History;
use super::hooks::Hooks;
use super::keeping::Keeping;
use super::keys::Proves;
use super::log::Log;
use super::memory::Memory;
use super::network::{ArpSuppression, Neighbours};
use super::news::{Fact, Words};
use super::notices::Notices;
use super::pauses::Pauses;
use super::readiness::Readiness;
use super::record::Record;
use super::rule::Rule;
use super::silences::Silences;
use super::split_brain::SplitBrains;
use super::witness_host::WitnessHost;
use super::work::Report;
use crate::bridge::{self, Errand, LINE_MAX, Level, ToHands, ToHeart};
use crate::protocol::{Finding, FindingKey, lines};
use crate::state::peers::Heard;
use crate::text::clean;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use systole_core::{Ask, Event, GroupId, Input, Message, NodeName};
use systole_sys::wait::wall_ms;
use tokio::io::BufReader;
use tokio::net::unix::OwnedReadHalf;
use tokio::signal::unix::Signal;
use tokio::sync::mpsc::{Receiver, Sender, UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;

/// A goodbye within this time of a peer's crash report is attributed to that crash.
const GOODBYE: Duration = Duration::from_secs(10);

/// An input that the caller must handle.
#[derive(Debug)]
pub enum Next {
    Errand(Errand),
    /// The heart process is exiting cleanly.
    End,
    /// The heart process exited unexpectedly.
    HeartDied,
}

/// All sources of input, and the components that consume them.
#[derive(Debug)]
pub struct Inbox {
    /// The pid of the heart process.
    pub heart: u32,
    pub log: Log,
    pub words: Words,
    pub asks: Asks,
    pub hooks: Hooks,
    pub memory: Memory,
    pub silences: Silences,
    pub pauses: Pauses,
    pub periods: Keeping,
    pub readiness: Readiness,
    pub record: Record,
    pub rule: Rule,
    pub split_brains: SplitBrains,
    /// The request queue of the witness store.
    pub folder: Option<Sender<folder::Errand>>,
    pub witness_host: WitnessHost,
    pub fences: Fences,
    /// `None` once the heart process has exited.
    pub bridge: Option<BufReader<OwnedReadHalf>>,
    pub unfinished: Vec<u8>,
    pub to_heart: UnboundedSender<ToHeart>,
    pub reports: UnboundedReceiver<Report>,
    /// The findings that a status request reads.
    pub found: watch::Sender<Picture>,
    /// Exchanges configuration and history with the peers.
    pub comparing: Arc<Comparing>,
    pub proves: Arc<Proves>,
    /// The other machines on the networks.
    pub neighbours: Neighbours,
    pub arp_suppression: ArpSuppression,
    pub history: Arc<History>,
    pub notices: Notices,
    /// For `systole why`.
    pub decisions: Arc<Decisions>,
    pub requests: Receiver<Request>,
    pub signals: Vec<(&'static str, Signal)>,
    /// The goodbye to send if the heart process crashes, and its session id.
    pub last_words: (Vec<Message>, u64),
    /// The peers that reported a crash of their heart process, and when.
    pub died: BTreeMap<NodeName, Instant>,
    /// Requests that arrived before the process was ready for them.
    pub held: VecDeque<Errand>,
}

impl Inbox {
    /// Dispatches input until there is some that the caller must handle. Cancel safe.
    pub async fn next(&mut self) -> Next {
        loop {
            let settles_at = self.log.settles_at().map(tokio::time::Instant::from_std);
            tokio::select! {
                line = read(&mut self.bridge, &mut self.unfinished) => {
                    if let Some(next) = self.heart_said(line) {
                        return next;
                    }
                }
                Some(report) = self.reports.recv() => self.reported(report),
                Some(request) = self.requests.recv() => self.asked(request),
                name = signalled(&mut self.signals) => self.signal(name),
                () = sleep_until(settles_at) => self.log.settle(std::time::Instant::now()),
            }
        }
    }

    /// Awaits `future` while dispatching input. Group requests that arrive meanwhile are deferred.
    ///
    /// # Errors
    /// Returns how the heart process exited, if it does so first.
    pub async fn beside<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Next> {
        let mut future = std::pin::pin!(future);
        loop {
            tokio::select! {
                value = &mut future => return Ok(value),
                next = self.next() => match next {
                    Next::End | Next::HeartDied => return Err(next),
                    Next::Errand(errand) => self.held.push_back(errand),
                },
            }
        }
    }

    /// Flushes and closes the state files. Later changes are not persisted.
    pub async fn write_down(&mut self) {
        self.memory.close(PATIENCE).await;
        self.silences.close(PATIENCE);
        self.pauses.close(PATIENCE);
        self.split_brains.close(PATIENCE);
        self.readiness.close(PATIENCE);
        self.periods.close(PATIENCE);
        self.history.close(PATIENCE);
        self.record.close(PATIENCE);
    }

    /// Handles all queued reports.
    pub fn empty_reports(&mut self) {
        while let Ok(report) = self.reports.try_recv() {
            self.reported(report);
        }
    }

    fn heart_said(&mut self, line: std::io::Result<Option<Vec<u8>>>) -> Option<Next> {
        let line = match line {
            Ok(Some(line)) => line,
            Ok(None) => return self.heart_died(),
            Err(error) => {
                self.log.say(Level::Error, &format!("The connection to the heart process failed: {error}"));
                return self.heart_died();
            }
        };
        if let Some(entry) = bridge::recorded(&line) {
            if let Some(lost) = self.record.take(entry) {
                self.tell_heart(ToHeart::RecordAgain { lost });
            }
            return None;
        }
        match serde_json::from_slice::<ToHands>(&line) {
            Ok(message) => self.settle(message),
            Err(error) => {
                let text = clean(&String::from_utf8_lossy(&line), 200);
                self.log.say(Level::Error, &format!("Cannot parse a message from the heart process ({error}): {text}"));
                None
            }
        }
    }

    fn settle(&mut self, message: ToHands) -> Option<Next> {
        match message {
            ToHands::Errand(errand) => return Some(Next::Errand(errand)),
            ToHands::Examine { node, addresses, span_ms } => {
                self.neighbours.examine(node, addresses, Duration::from_millis(span_ms));
            }
            ToHands::Pulse { node, links, addresses } => self.take_pulse(node, links, addresses),
            ToHands::Folder { create } => self.ask_folder(folder::Errand::Row(create)),
            ToHands::Challenge { step } => self.ask_folder(folder::Errand::Challenge(step)),
            ToHands::Right { copy, number } => self.ask_folder(folder::Errand::Right { copy, number }),
            ToHands::Fence { node, shoot } => self.fences.ask(node, shoot),
            ToHands::RememberRule(agreed) => self.rule.keep(agreed),
            ToHands::RememberRights(records) => self.rule.keep_rights(records),
            ToHands::LookOutside { interfaces, nodes } => self.neighbours.look_on(interfaces, nodes),
            ToHands::End => return Some(Next::End),
            ToHands::LastWords { messages, life } => self.last_words = (messages, life),
            ToHands::Lines { from, body } => self.heard_from_peer(from, body),
            ToHands::Keys { read } => self.proves.heard(read),
            ToHands::Hello => self.tell_heart(ToHeart::Here),
            ToHands::Decided { group, decision } => self.decisions.decided(group, &decision),
            ToHands::Tell { at_ms, event } => {
                self.decisions.told(at_ms, &event);
                self.tell(at_ms, &event);
            }
            ToHands::Log { level, text } => self.log.say(level, &text),
            ToHands::Resolved { about } => self.mended(&about),
            ToHands::Digest(digest) => self.comparing.answer_by(digest),
            ToHands::Found(finding) => self.found(finding),
            ToHands::Answer { id, answer } => {
                if !self.asks.answered(id, answer) {
                    self.log.say(
                        Level::Debug,
                        &format!("Ignored a response to unknown request {} from the daemon's main process.", id.0),
                    );
                }
            }
            ToHands::Remember { generation } => {
                self.log.say(Level::Info, &format!("Heartbeat generation: {generation}"));
                self.memory.remember(generation);
            }
            ToHands::RememberPeer { node, generation: life, sequence: number, unstopped } => {
                self.memory.remember_peer(node, Heard { life, number, unstopped });
            }
            ToHands::RememberPause { pause } => self.pauses.keep(&pause),
            ToHands::RememberPeriods(all) => self.periods.keep(move || serde_json::to_string(&all).unwrap_or_default()),
            ToHands::RememberGaps { node, observed } => self.observed_gaps(node, observed),
            ToHands::Begin(_) => {
                self.log.say(Level::Error, "Ignored a duplicate start-up message from the daemon's main process.")
            }
        }
        None
    }

    fn take_pulse(
        &mut self,
        node: systole_core::NodeName,
        links: Vec<systole_core::LinkName>,
        addresses: Vec<std::net::IpAddr>,
    ) {
        self.witness_host.peer_has(&addresses);
        self.neighbours.take_pulse(node, links, addresses);
    }

    fn ask_folder(&self, errand: folder::Errand) {
        let _ = self.folder.as_ref().map(|folder| folder.try_send(errand));
    }

    /// Passes an event to all its listeners.
    fn tell(&mut self, at_ms: u64, event: &Event) {
        self.log.tell(at_ms, event);
        self.hooks.told(event);
        if let Event::BothHold { group, node, .. } = event {
            self.split_brains.seen(*group, node.clone(), at_ms);
        }
        let mut died = |node: &NodeName| self.died.remove(node).is_some_and(|at| at.elapsed() < GOODBYE);
        match event {
            Event::PeerLeft { node } if died(node) => self.tell_people(at_ms, Fact::Died(node.clone())),
            _ => self.tell_people(at_ms, event.clone().into()),
        }
    }

    fn tell_people(&mut self, at_ms: u64, fact: Fact) {
        self.history.told(at_ms, &fact);
        self.notices.told(at_ms, fact);
    }

    fn heart_died(&mut self) -> Option<Next> {
        self.bridge = None;
        self.asks.refuse_all("the daemon's main process died; stopping all resources on this node");
        Some(Next::HeartDied)
    }

    fn reported(&mut self, report: Report) {
        match report {
            Report::News(input) => self.tell_heart(ToHeart::News(input)),
            Report::Placed { group, interfaces, lacks } => {
                self.tell_heart(ToHeart::Placed { group, interfaces, lacks });
            }
            Report::Readdressed(interface) => self.tell_heart(ToHeart::Readdressed { interface }),
            Report::Reached { group, stage } => self.decisions.reached(group, stage),
            Report::Note { level, text } => self.log.say(level, &text),
            Report::Told(event) => self.tell(wall_ms(), &event),
            Report::Listed(source, all) => self.found.send_modify(|picture| picture.list(source, all)),
            Report::Found(finding) => self.found(finding),
            Report::Mended(about) => self.mended(&about),
        }
    }

    fn found(&mut self, finding: Finding) {
        let level = if finding.remark { Level::Warn } else { Level::Error };
        let mut new = false;
        self.found.send_modify(|picture| new = picture.add(finding.clone()));
        if new {
            self.log.say(level, &finding.text);
            self.tell_people(wall_ms(), Fact::Found(finding));
        }
    }

    fn mended(&mut self, about: &FindingKey) {
        let mut before = None;
        self.found.send_if_modified(|picture| {
            before = picture.remove(about);
            before.is_some()
        });
        if let Some(finding) = before {
            self.log.say(Level::Info, &self.words.resolved(&finding));
            self.tell_people(wall_ms(), Fact::Mended(finding));
        }
    }

    fn asked(&mut self, request: Request) {
        if request.ask != Ask::Status {
            let what = serde_json::to_string(&request.ask).unwrap_or_default();
            self.log.say(Level::Info, &format!("Request from {}: {what}", request.who));
        }
        if let Some((id, ask)) = self.asks.take(request) {
            if let Ask::Cleanup { group } = &ask {
                let group = group.as_deref().map(GroupId::of_key);
                if self.split_brains.clean_up(group) {
                    self.asks.add_to_answer(id, "the record of the split brain is cleared");
                }
                if self.readiness.clean_up(group) {
                    self.asks.add_to_answer(id, "unreachable ports and addresses are ignored until they respond again");
                }
            }
            self.tell_heart(ToHeart::News(Input::Asked { id, ask }));
        }
        if self.bridge.is_none() {
            self.asks.refuse_all("the daemon's main process died; stopping all resources on this node");
        }
    }

    /// Queues a message for the heart process. The queue needs no bound: there is at most one job per group, and `Asks`
    /// limits the requests.
    pub fn tell_heart(&self, message: ToHeart) {
        // The reading side detects a dead heart process.
        let _ = self.to_heart.send(message);
    }

    /// Logs and ignores a signal. Ctrl-C or `kill` may reach both processes, but the heart process controls the
    /// shutdown.
    fn signal(&mut self, name: &str) {
        let who = if self.bridge.is_some() {
            "the heart process handles signals"
        } else {
            "resources are still being stopped"
        };
        self.log.say(Level::Debug, &format!("The hands process ignored {name}; {who}."));
    }
}

async fn read(bridge: &mut Option<BufReader<OwnedReadHalf>>, line: &mut Vec<u8>) -> std::io::Result<Option<Vec<u8>>> {
    match bridge {
        Some(bridge) => lines::next(bridge, line, LINE_MAX).await,
        None => std::future::pending().await,
    }
}

async fn signalled(signals: &mut [(&'static str, Signal)]) -> &'static str {
    std::future::poll_fn(|context| {
        for (name, signal) in signals.iter_mut() {
            if signal.poll_recv(context).is_ready() {
                return std::task::Poll::Ready(*name);
            }
        }
        std::task::Poll::Pending
    })
    .await
}

async fn sleep_until(moment: Option<tokio::time::Instant>) {
    match moment {
        Some(moment) => tokio::time::sleep_until(moment).await,
        None => std::future::pending().await,
    }
}
