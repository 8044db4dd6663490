//! Stopping a group: right to left, on past failures; each stop tried until its deadline, then by force.
//! Not here: what follows when something still runs (core: blocked, or fenced).

use super::common::{Disk, Handling};
use super::member::Member;
use super::order::Order;
use super::runner::{Knowledge, Runner};
use crate::bridge::Level;
use crate::hands::agent::{Action, Agent, State};
use crate::hands::native::mailto::{MailTo, Occasion};
use crate::hands::services::What;
use crate::hands::task::poll_until;
use crate::machine::family::Leftover;
use crate::protocol::decision::{Mark, Stage};
use rustix::process::Signal;
use std::time::Duration;
use systole_core::Outcome;
use systole_sys::wait::monotonic_ns;
use tokio::time::Instant;

/// Between two attempts, as Heartbeat has it; the first retry comes sooner, as many troubles are short.
const RETRY: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(400), Duration::from_secs(1)];
/// No other try is begun after this time.
const TRIES: Duration = Duration::from_secs(60);
/// How long the processes that an agent left may take to obey TERM, and then to die of KILL.
const OBEY: Duration = Duration::from_secs(5);
/// How often it is looked at.
const LOOK: Duration = Duration::from_millis(10);

/// What of a group is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    All,
    /// What runs on the holder alone.
    Moving,
    /// What runs on every node.
    Warm,
}

impl Part {
    fn has(self, member: &Member) -> bool {
        match self {
            Part::All => true,
            Part::Moving => !member.is_warm(),
            Part::Warm => member.is_warm(),
        }
    }
}

/// Why a member is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// It has failed, and is started again.
    Failed,
    /// Everything from that place in the line on is stopped.
    From(usize),
}

impl Runner {
    pub async fn stop(&self, part: Part, order: Order) -> Outcome {
        let earlier = if part == Part::Warm { Ok(()) } else { self.end_earlier(order).await };
        self.stop_members(part, order, earlier.err().into_iter().collect()).await
    }

    /// `stuck`: what could not be stopped before them.
    pub async fn stop_members(&self, part: Part, order: Order, mut stuck: Vec<String>) -> Outcome {
        let was_held = self.memory().knowledge == Knowledge::Something;
        for (at, member) in order.of(&self.members).into_iter().filter(|(_, member)| part.has(member)) {
            let begun_ns = monotonic_ns();
            stuck.extend(self.stop_member(at, member, was_held, Cause::From(0)).await.err());
            if matches!(member, Member::Addresses { .. } | Member::Agent(_)) {
                self.reached(Stage::worked(Mark::Stopped, member.short(), begun_ns));
            }
        }
        self.conclude_stop(part, stuck)
    }

    /// Writes down how it ended.
    pub fn conclude_stop(&self, part: Part, stuck: Vec<String>) -> Outcome {
        let mut memory = self.memory();
        if part != Part::Warm {
            memory.knowledge = if stuck.is_empty() { Knowledge::Nothing } else { Knowledge::Something };
        }
        if part != Part::Moving {
            memory.cold = stuck.is_empty();
        }
        if stuck.is_empty() { Outcome::Done } else { Outcome::Stuck { why: stuck.join("; ") } }
    }

    /// # Errors
    /// Why it may still run.
    pub async fn stop_member(&self, at: usize, member: &Member, was_held: bool, cause: Cause) -> Result<(), String> {
        let why = match member {
            Member::Broken { .. } => Ok(()),
            Member::Mail(mail) => {
                if was_held {
                    self.send(mail, Occasion::Stopped);
                }
                Ok(())
            }
            Member::Addresses { specs, .. } => {
                self.stop_announcing();
                self.shared.network.release(specs)
            }
            Member::Agent(agent) => {
                let handling = self.handle(at).await;
                self.memory().let_go.insert(at);
                let stopped = if self.runs_on(at, agent, cause) { Ok(()) } else { self.stop_agent(at, agent).await };
                Handling::end(handling, false);
                stopped
            }
        };
        why.map_err(|why| format!("{}: {why}", member.words()))
    }

    /// Is it left running, as another group here has the same service? A disk of one machine never is, as another node is about to
    /// have it, and neither is what stands on one that goes.
    fn runs_on(&self, at: usize, agent: &Agent, cause: Cause) -> bool {
        let Some(other) = self.other_user(at) else { return false };
        let (stays, why) = match cause {
            Cause::Failed => (self.is_mended(at), "was started again already, as it failed for"),
            Cause::From(first) => {
                let goes = |disk: &Disk| disk.of_one || disk.at < at && self.other_user(disk.at).is_none();
                let below = self.disks.iter().filter(|disk| (first..=at).contains(&disk.at));
                (!below.into_iter().any(goes), "runs on for")
            }
        };
        if stays {
            self.note(Level::Info, format!("{} {why} {}", agent.word, other.key));
            let mut memory = self.memory();
            memory.ready &= !agent.is_warm();
            memory.failed.take_if(|failed| *failed == at);
            memory.forget(at);
        }
        stays
    }

    async fn stop_agent(&self, at: usize, agent: &Agent) -> Result<(), String> {
        let _told = self.under_way(at, agent, What::Stopping);
        self.is(at, agent, None);
        let result = match self.try_to_stop(at, agent).await {
            Err(why) => self.force(at, agent, why).await,
            stopped => stopped,
        };
        let result = match result {
            Err(why) if agent.ignores_failed_stops() => {
                let text = format!("{}: {why}; it may still run, and counts as stopped (stop-fail ignore)", agent.word);
                self.note(Level::Crit, text);
                Ok(())
            }
            result => result,
        };
        let mut memory = self.memory();
        memory.ready &= !agent.is_warm();
        memory.failed.take_if(|failed| *failed == at);
        if result.is_ok() {
            memory.forget(at);
        }
        drop(memory);
        result
    }

    /// Tries until the deadline. Neither a success nor a failure of a stop is believed without a look at the state.
    async fn try_to_stop(&self, at: usize, agent: &Agent) -> Result<(), String> {
        let has_failed = self.memory().failed == Some(at);
        let limit = match agent.patience_with_the_failed().filter(|_| has_failed) {
            Some(short) => short,
            None => agent.stop_limit().await,
        };
        let begun = Instant::now();
        // A stop may need long; one that fails at once is not tried for that long.
        let (end, last) = (begun + limit, begun + limit.min(TRIES));
        let (mut pauses, mut before) = (pauses(), None);
        self.note(Level::Info, format!("Running {}", agent.command(Action::Stop)));
        loop {
            let result = agent.stop(end.saturating_duration_since(Instant::now()), &self.turn).await;
            let why = match (result, agent.status(&self.turn).await) {
                (Ok(stopped), State::Stopped | State::Mute) => {
                    self.heard(agent, Action::Stop, &stopped.said);
                    return Ok(());
                }
                (Ok(_), State::Unknown(why)) => {
                    self.note(Level::Warn, format!("{}: its stop succeeded, and that is believed: {why}", agent.word));
                    return Ok(());
                }
                // It says nothing, and what its start left lives.
                (Err(failure), State::Mute) if self.memory().left.get(&at).is_some_and(Leftover::lives) => {
                    failure.to_string()
                }
                (Err(failure), State::Stopped | State::Mute) => {
                    self.note(Level::Warn, format!("{}: {failure}; but it says that it does not run", agent.word));
                    return Ok(());
                }
                (_, State::Absent(why)) if !self.memory().has_run(at) => {
                    self.note(Level::Warn, format!("{}: nothing to stop: {why}", agent.word));
                    return Ok(());
                }
                (Ok(_), State::Running | State::Degraded(_)) => {
                    "its stop succeeded, but it says that it still runs".to_owned()
                }
                (Ok(_), State::Halfway(why) | State::Absent(why)) => why,
                (Err(failure), _) => failure.to_string(),
            };
            // What was cut off because too little time was left says nothing of the service.
            let why = before.take().filter(|_| Instant::now() >= end).unwrap_or(why);
            let pause = pauses.next().unwrap_or_default();
            if Instant::now() + pause >= last {
                return Err(why);
            }
            self.note(Level::Warn, format!("{}: {why}; trying again", agent.word));
            before = Some(why);
            tokio::time::sleep(pause).await;
        }
    }

    /// TERM, then KILL, to the process group that its start left; then its own word decides.
    async fn force(&self, at: usize, agent: &Agent, why: String) -> Result<(), String> {
        let left = self.memory().left.get(&at).cloned();
        let Some(left) = left.filter(Leftover::lives) else { return Err(why) };
        self.note(Level::Error, format!("{}: {why}; ending its processes by force", agent.word));
        let gone = || poll_until(OBEY, LOOK, || !left.lives());
        left.signal(Signal::TERM);
        if !gone().await {
            left.signal(Signal::KILL);
            gone().await;
        }
        // The dead may be seen as living until init has reaped them.
        let end = Instant::now() + OBEY;
        for pause in pauses() {
            if matches!(agent.status(&self.turn).await, State::Stopped | State::Mute) {
                return Ok(());
            }
            if Instant::now() + pause > end {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        Err(why)
    }

    /// What an agent printed belongs into the debug log.
    pub fn heard(&self, agent: &Agent, action: Action, said: &str) {
        if !said.is_empty() {
            self.note(Level::Debug, format!("{} {} said: {said}", agent.word, action.word()));
        }
    }

    pub fn send(&self, mail: &MailTo, occasion: Occasion) {
        let shared = std::sync::Arc::clone(&self.shared);
        mail.send(occasion, move |level, text| shared.note(level, text));
    }
}

fn pauses() -> impl Iterator<Item = Duration> {
    let [first, second, rest] = RETRY;
    [first, second].into_iter().chain(std::iter::repeat(rest))
}
