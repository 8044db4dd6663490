//! The devices of one node: tried in order when heart asks, switched on again afterwards, and tested while nobody asks.
//! Not here: how one of them is called (switch.rs).

use super::answer;
use super::switch::{FOREIGN, Power, REST, Switch};
use crate::bridge::Level;
use crate::hands::asks::Request;
use crate::hands::task::Locked;
use crate::hands::work::Report;
use crate::protocol::{Fencing, Finding};
use crate::state::fences;
use crate::time::ms;
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_core::readiness::{Check, SwitchTest};
use systole_core::{Answer, Ask, NodeName, Timing};
use tokio::sync::mpsc::{Receiver, Sender, UnboundedSender};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const LIES: &str = "it says that the node is off while its beats arrive: is it the right plug, and the right word?";
const STATUS_WITHIN: Duration = Duration::from_secs(2);
/// The shortest pause between two good status requests, and the longest between two that fail.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_RETRY: Duration = Duration::from_secs(300);
/// A pause is at least this many times as long as the request before it, so that a slow agent or board is not kept busy.
const IDLE_FACTOR: u32 = 20;

#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// Between two good tests.
    pub every: Duration,
    /// After the first test that was not good. It doubles, because some boards lock a user out who keeps failing.
    pub again: Duration,
    /// Until a node that lives was surely heard again.
    pub beat: Duration,
    pub rest: Duration,
}

impl Pace {
    pub fn of(timing: &Timing) -> Pace {
        let (every, beat) = (timing.deadtime().max(SHORTEST_PAUSE), 2 * timing.keepalive() + Duration::from_secs(1));
        Pace { every, again: (every / 2).min(Duration::from_secs(3)), beat, rest: REST }
    }
}

/// What the tests of one device have shown.
#[derive(Debug)]
pub struct Book {
    known: Fencing,
    good: Option<Instant>,
    /// Tests in a row that failed.
    failures: u32,
    /// Its "off" is not believed until it has said "on".
    lies: bool,
    /// It does not know this node, and another one does: `stonith_host *` names the devices of all nodes.
    spare: bool,
    switch_test: SwitchTest,
}

impl Book {
    pub fn told(&self) -> Option<Fencing> {
        let tested_ms = self.good.map(|at| ms(at.elapsed()));
        (!self.spare).then(|| Fencing { tested_ms, switched: self.switch_test.is_passed(), ..self.known.clone() })
    }

    pub fn check(&self) -> Option<Check> {
        let Fencing { node, tested_ms, fails, .. } = self.told()?;
        Some(Check::of_fence(self.about(), &node, &self.switch_test, fails.map_or(Ok(tested_ms), Err)))
    }

    fn about(&self) -> String {
        match self.known.number {
            1 => format!("the fence of {}", self.known.node),
            number => format!("fence {number} of {}", self.known.node),
        }
    }
}

#[derive(Debug)]
pub struct Keeper {
    node: NodeName,
    devices: Vec<(Switch, Locked<Book>)>,
    state_dir: PathBuf,
    asker: Sender<Request>,
    reports: UnboundedSender<Report>,
    pace: Pace,
    /// Devices that were told to switch off. One that was too slow for its deadline may have done it later.
    shot: Vec<usize>,
    /// When those switch on again.
    on_at: Option<Instant>,
}

impl Keeper {
    pub fn new(
        node: &NodeName,
        switches: Vec<Switch>,
        state_dir: &Path,
        asker: Sender<Request>,
        reports: UnboundedSender<Report>,
        pace: Pace,
    ) -> Keeper {
        let with_book = |(switch, number): (Switch, usize)| {
            let (device, pretends) = (switch.to_string(), switch.pretends());
            let known =
                Fencing { node: node.clone(), number, device, tested_ms: None, fails: None, pretends, switched: false };
            let switch_test = SwitchTest::Never;
            (switch, Locked::new(Book { known, good: None, failures: 0, lies: false, spare: false, switch_test }))
        };
        let devices = switches.into_iter().zip(1..).map(with_book).collect();
        let state_dir = state_dir.to_owned();
        Keeper { node: node.clone(), devices, state_dir, asker, reports, pace, shot: Vec::new(), on_at: None }
    }

    pub fn books(&self) -> impl Iterator<Item = Locked<Book>> {
        self.devices.iter().map(|(_, book)| book.clone())
    }

    /// A question ends a test that is under way: many devices serve one caller at a time.
    pub async fn serve(mut self, mut questions: Receiver<bool>) {
        let (mut test_at, mut again) = (Instant::now(), self.pace.again);
        self.read_switch_tests().await;
        loop {
            let test = async {
                sleep_until(test_at).await;
                let begun = Instant::now();
                self.test().await.then(|| self.pause_after(begun.elapsed()))
            };
            tokio::select! {
                biased;
                question = questions.recv() => {
                    let Some(shoot) = question else { return };
                    let off = self.is_off(shoot).await;
                    if off.is_ok() && !self.shot.is_empty() {
                        self.on_at = Some(Instant::now() + self.pace.rest);
                    }
                    self.report(answer(self.node.clone(), off));
                }
                () = sleep_until(self.on_at.unwrap_or(test_at)), if self.on_at.is_some() => self.switch_on().await,
                pause = test, if self.on_at.is_none() => {
                    test_at = Instant::now() + pause.unwrap_or(again);
                    again = if pause.is_some() { self.pace.again } else { (2 * again).min(LONGEST_RETRY) };
                }
            }
        }
    }

    fn pause_after(&self, took: Duration) -> Duration {
        let configured = self.devices.iter().filter_map(|(switch, _)| switch.every()).max();
        configured.unwrap_or_else(|| self.pace.every.max(took * IDLE_FACTOR))
    }

    /// `systole fence test` writes its results to a file, because it also runs without a daemon.
    async fn read_switch_tests(&self) {
        let state_dir = self.state_dir.clone();
        let read = timeout(STATUS_WITHIN, tokio::task::spawn_blocking(move || fences::read(&state_dir))).await;
        let Ok(Ok(Some(results))) = read else { return };
        for (switch, book) in &self.devices {
            book.lock().switch_test = results.get(&switch.fingerprint()).cloned().unwrap_or_default();
        }
    }

    /// The first device that proves it is enough.
    async fn is_off(&mut self, shoot: bool) -> Result<(), String> {
        let (mut whys, begun) = (Vec::new(), Instant::now());
        for at in 0..self.devices.len() {
            // The devices before it may have taken a minute.
            if shoot && !whys.is_empty() && self.was_heard_since(begun).await {
                whys.push("it is heard again, so no other device is tried".to_owned());
                break;
            }
            let (switch, book) = &self.devices[at];
            let lies = book.lock().lies;
            let spare = book.lock().spare;
            let failed_test = book.lock().switch_test.failure();
            let off = if spare {
                continue;
            } else if let Some(why) = failed_test {
                Err(why)
            } else if lies && switch.look().await != Ok(Power::On) {
                Err(LIES.to_owned())
            } else if shoot {
                self.shot.retain(|known| *known != at);
                self.shot.push(at);
                switch.off().await
            } else {
                switch.look().await.and_then(Power::is_off)
            };
            let Err(why) = off else {
                if !whys.is_empty() && shoot {
                    self.note(Level::Warn, format!("{switch} switched {} off, after {}", self.node, whys.join("; ")));
                }
                return Ok(());
            };
            whys.push(format!("{switch}: {why}"));
        }
        Err(whys.join("; "))
    }

    /// The last one first: a board has no power before its plug has.
    async fn switch_on(&mut self) {
        self.on_at = None;
        for at in std::mem::take(&mut self.shot).into_iter().rev() {
            let (node, (switch, _)) = (&self.node, &self.devices[at]);
            match switch.on().await {
                Ok(said) => self.note(Level::Notice, format!("{node} {said} ({switch})")),
                Err(why) => self.note(Level::Error, format!("{node} may still be off, as {switch} fails: {why}")),
            }
        }
    }

    /// Switches nothing. True when all devices are good.
    async fn test(&self) -> bool {
        self.read_switch_tests().await;
        let mut found = Vec::new();
        for (switch, _) in &self.devices {
            found.push(match switch.look().await {
                Ok(Power::Off) if self.lies(switch).await => Err(LIES.to_owned()),
                other => other,
            });
        }
        let known = found.iter().any(|power| *power != Ok(Power::Foreign));
        let enter = |((_, book), power): (&(Switch, Locked<Book>), _)| self.enter(&mut book.lock(), power, known);
        self.devices.iter().zip(found).map(enter).filter(|good| !good).count() == 0
    }

    /// A beat between two answers "off".
    async fn lies(&self, switch: &Switch) -> bool {
        sleep(self.pace.beat).await;
        let from = Instant::now();
        sleep(self.pace.beat).await;
        self.was_heard_since(from).await && switch.look().await == Ok(Power::Off)
    }

    /// `known`: some device knows the node. A node that is off proves nothing about a device that says so.
    fn enter(&self, book: &mut Book, power: Result<Power, String>, known: bool) -> bool {
        book.spare = known && power == Ok(Power::Foreign);
        let why = match power {
            Ok(Power::Foreign) if !known => FOREIGN.to_owned(),
            Err(why) => why,
            Ok(Power::Off) if book.lies => return false,
            Ok(power) => {
                (book.failures, book.lies, book.known.fails) = (0, false, None);
                book.good = if power == Power::Off { book.good } else { Some(Instant::now()) };
                match book.switch_test.failure() {
                    Some(why) => self.report_failure(book, why),
                    None => self.report(Report::Mended(book.about())),
                }
                return power != Power::Off;
            }
        };
        if why == LIES {
            (book.lies, book.good) = (true, None);
        }
        book.failures = book.failures.saturating_add(1);
        // One lost packet wakes nobody.
        if book.failures > 1 || book.lies {
            self.report_failure(book, why);
        }
        false
    }

    fn report_failure(&self, book: &mut Book, why: String) {
        let (about, node) = (book.about(), &self.node);
        let text = format!("{about} ({}) does not work: {why}. Try it: systole fence test {node}", book.known.device);
        self.report(Report::Found(Finding::new(about, text)));
        book.known.fails = Some(why);
    }

    async fn was_heard_since(&self, from: Instant) -> bool {
        let ((reply, status), span) = (oneshot::channel(), ms(from.elapsed()));
        let _ = self.asker.try_send(Request { ask: Ask::Status, who: "the fence".to_owned(), reply });
        let Ok(Ok(Answer::Status(status))) = timeout(STATUS_WITHIN, status).await else { return false };
        status.nodes.iter().any(|node| node.name == self.node && node.last_beat_ms.is_some_and(|age| age < span))
    }

    fn note(&self, level: Level, text: String) {
        self.report(Report::Note { level, text });
    }

    fn report(&self, report: Report) {
        // A closed queue means that hands ends.
        let _ = self.reports.send(report);
    }
}
