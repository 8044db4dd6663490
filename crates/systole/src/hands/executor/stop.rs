//! Stops a group's members from right to left, continuing after failures. Each stop is retried until its timeout, and
//! then the service's processes are killed.

use super::common::{Disk, Handling};
use super::error::{MemberStopError, StuckMember, stop_outcome};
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

/// The delays between stop attempts. The last is Heartbeat's; the first are shorter because many faults are brief.
const RETRY: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(400), Duration::from_secs(1)];
/// No new attempt starts after this time.
const TRIES: Duration = Duration::from_secs(60);
/// How long to wait for a service's processes to exit after SIGTERM, and again after SIGKILL.
const OBEY: Duration = Duration::from_secs(5);
/// The polling interval while waiting for them.
const LOOK: Duration = Duration::from_millis(10);

/// The members that a stop applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    All,
    /// Members that run only on the active node.
    Moving,
    /// Members that run on every node.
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
    /// The member has failed and will be restarted.
    Failed,
    /// All members from this index on are being stopped.
    From(usize),
}

impl Runner {
    /// Stops the members in `part`, after any resources that were removed from the group.
    pub async fn stop(&self, part: Part, order: Order) -> Outcome {
        let earlier = if part == Part::Warm { Ok(()) } else { self.end_earlier(order).await };
        let mut stuck = earlier.err().unwrap_or_default();
        stuck.extend(self.stop_members(part, order).await);
        self.conclude_stop(part, &stuck)
    }

    /// Stops the members in `part`, continuing after failures. Returns those that may still be running.
    pub async fn stop_members(&self, part: Part, order: Order) -> Vec<StuckMember> {
        let mut stuck = Vec::new();
        let was_held = self.memory().knowledge == Knowledge::Something;
        for (at, member) in order.of(&self.members).into_iter().filter(|(_, member)| part.has(member)) {
            let begun_ns = monotonic_ns();
            stuck.extend(self.stop_member(at, member, was_held, Cause::From(0)).await.err());
            if matches!(member, Member::Addresses { .. } | Member::Agent(_)) {
                self.reached(Stage::worked(Mark::Stopped, member.short(), begun_ns));
            }
        }
        stuck
    }

    /// Records the result of a stop, and returns the job's outcome.
    pub fn conclude_stop(&self, part: Part, stuck: &[StuckMember]) -> Outcome {
        let mut memory = self.memory();
        if part != Part::Warm {
            memory.knowledge = if stuck.is_empty() { Knowledge::Nothing } else { Knowledge::Something };
        }
        if part != Part::Moving {
            memory.cold = stuck.is_empty();
        }
        stop_outcome(stuck)
    }

    /// Stops one member.
    ///
    /// # Errors
    /// Fails if the member may still be running.
    pub async fn stop_member(
        &self,
        at: usize,
        member: &Member,
        was_held: bool,
        cause: Cause,
    ) -> Result<(), StuckMember> {
        let result = match member {
            Member::Broken { .. } => Ok(()),
            Member::Mail(mail) => {
                if was_held {
                    self.send(mail, Occasion::Stopped);
                }
                Ok(())
            }
            Member::Addresses { specs, .. } => {
                self.stop_announcing();
                self.shared.network.release(specs).map_err(MemberStopError::Network)
            }
            Member::Agent(agent) => {
                let handling = self.handle(at).await;
                self.memory().let_go.insert(at);
                let stopped = if self.runs_on(at, agent, cause) { Ok(()) } else { self.stop_agent(at, agent).await };
                Handling::end(handling, false);
                stopped
            }
        };
        result.map_err(|error| StuckMember::new(member, error))
    }

    /// Leaves a shared service running if another group needs it, and returns whether it did. An exclusive disk always
    /// stops, because another node is about to use it. So does a service that depends on a stopping disk.
    fn runs_on(&self, at: usize, agent: &Agent, cause: Cause) -> bool {
        let Some(other) = self.other_user(at) else { return false };
        let (stays, why) = match cause {
            Cause::Failed => (self.is_mended(at), "was already restarted for group"),
            Cause::From(first) => {
                let goes = |disk: &Disk| disk.of_one || disk.at < at && self.other_user(disk.at).is_none();
                let below = self.disks.iter().filter(|disk| (first..=at).contains(&disk.at));
                (!below.into_iter().any(goes), "keeps running for group")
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

    async fn stop_agent(&self, at: usize, agent: &Agent) -> Result<(), MemberStopError> {
        let _told = self.under_way(at, agent, What::Stopping);
        self.is(at, agent, None);
        let result = match self.try_to_stop(at, agent).await {
            Err(why) => self.force(at, agent, why).await,
            stopped => stopped,
        };
        let result = match result {
            Err(why) if agent.ignores_failed_stops() => {
                let text = format!(
                    "{}: {why}; it may still be running, but is treated as stopped (stop-fail ignore)",
                    agent.word
                );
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

    /// Retries the stop until its timeout. Each result, good or bad, is verified by the service's status.
    async fn try_to_stop(&self, at: usize, agent: &Agent) -> Result<(), MemberStopError> {
        let has_failed = self.memory().failed == Some(at);
        let limit = match agent.patience_with_the_failed() {
            Some(short) if has_failed => short,
            _ => agent.stop_limit().await,
        };
        let begun = Instant::now();
        // One attempt may use the whole timeout, but quick failures are not retried for that long.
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
                    self.note(
                        Level::Warn,
                        format!("{}: stop succeeded but cannot be verified, assuming it is stopped: {why}", agent.word),
                    );
                    return Ok(());
                }
                // The status is inconclusive, but processes from the start are still alive.
                (Err(failure), State::Mute) if self.memory().left.get(&at).is_some_and(Leftover::lives) => {
                    MemberStopError::Action(failure)
                }
                (Err(failure), State::Stopped | State::Mute) => {
                    self.note(
                        Level::Warn,
                        format!("{}: {failure}; ignored because the service is not running", agent.word),
                    );
                    return Ok(());
                }
                (_, State::Absent(why)) if !self.memory().has_run(at) => {
                    self.note(Level::Warn, format!("{}: nothing to stop: {why}", agent.word));
                    return Ok(());
                }
                (Ok(_), State::Running | State::Degraded(_)) => MemberStopError::StillRunning,
                (Ok(_), State::Halfway(status) | State::Absent(status)) => MemberStopError::Unconfirmed { status },
                (Err(failure), _) => MemberStopError::Action(failure),
            };
            // If the timeout cut this attempt short, the previous error is more informative.
            let why = if Instant::now() >= end { before.take().unwrap_or(why) } else { why };
            let pause = pauses.next().unwrap_or_default();
            if Instant::now() + pause >= last {
                return Err(why);
            }
            self.note(Level::Warn, format!("{}: {why}; trying again", agent.word));
            before = Some(why);
            tokio::time::sleep(pause).await;
        }
    }

    /// Sends SIGTERM and then SIGKILL to the processes from the service's start, and checks its status again.
    async fn force(&self, at: usize, agent: &Agent, why: MemberStopError) -> Result<(), MemberStopError> {
        let left = self.memory().left.get(&at).cloned();
        let Some(left) = left.filter(Leftover::lives) else { return Err(why) };
        self.note(Level::Error, format!("{}: {why}; killing its processes", agent.word));
        let gone = || poll_until(OBEY, LOOK, || !left.lives());
        left.signal(Signal::TERM);
        if !gone().await {
            left.signal(Signal::KILL);
            gone().await;
        }
        // Zombies may look alive until init has reaped them.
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

    /// Writes an agent's output to the debug log.
    pub fn heard(&self, agent: &Agent, action: Action, said: &str) {
        if !said.is_empty() {
            self.note(Level::Debug, format!("{} {} output: {said}", agent.word, action.word()));
        }
    }

    /// Sends a `MailTo` notification in the background.
    pub fn send(&self, mail: &MailTo, occasion: Occasion) {
        let shared = std::sync::Arc::clone(&self.shared);
        mail.send(occasion, move |level, text| shared.note(level, text));
    }
}

fn pauses() -> impl Iterator<Item = Duration> {
    let [first, second, rest] = RETRY;
    [first, second].into_iter().chain(std::iter::repeat(rest))
}
