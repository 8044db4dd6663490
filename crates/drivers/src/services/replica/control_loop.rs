//! The control loop for one requested replica role. It retries the script action that sets the role
//! until it succeeds, then polls the sync state (`fit`), and runs `rejoin` whenever a replica is
//! not replicating.

use super::diverged::DivergedData;
use super::mirror::MirrorState;
use super::output::ScriptAnswer;
use super::verbs::{ReplicaScript, Verb, VerbError};
use crate::process::ProcessLock;
use crate::reports::TaskReport;
use std::sync::Arc;
use std::time::Duration;
use systole_protocol::FindingKind;
use systole_protocol::bridge::LogLevel;
use systole_types::grant::{ReplicaInstruction, ReplicaObservation, ReplicaRole, SyncState};
use systole_types::readiness::evidence::{Evidence, Thresholds};
use systole_types::replication::{DetailKind, ReplicaDetail, ReplicaFacts};
use systole_types::{GroupId, Input};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};

/// The interval for polling the sync state (`fit`) while the replicas first connect. `PERIOD`
/// applies after `QUICK_FOR`.
const QUICK: Duration = Duration::from_millis(200);
const QUICK_FOR: Duration = Duration::from_secs(3);
const PERIOD: Duration = Duration::from_secs(1);
/// The longest pause before a failed replica script action is retried. The pause doubles after each
/// failure.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A replica that is rejoining the primary logs its progress after this time, and again whenever
/// the elapsed time has doubled.
const STEP_LOG_FIRST: Duration = Duration::from_secs(5);
/// A replica script action is reported as a problem after this many consecutive failures. Fewer are
/// normal while the peer starts.
const THRESHOLDS: Thresholds = Thresholds { fall: 5, rise: 1 };

#[derive(Debug, Clone)]
pub(super) struct ReplicaLoop {
    pub(super) group: GroupId,
    pub(super) key: String,
    /// The display name of the group.
    pub(super) label: String,
    /// The scripts of the synchronous replicas, each with a flag that is true on the primary.
    pub(super) scripts: Vec<(ReplicaScript, bool)>,
    pub(super) instruction: ReplicaInstruction,
    pub(super) process_lock: ProcessLock,
    /// Notified when a replica script action fails on the primary.
    pub(super) verb_failed: Arc<Notify>,
    pub(super) diverged: DivergedData,
    /// The state of the group's mirror, if it has one.
    pub(super) mirror: Option<watch::Receiver<MirrorState>>,
    pub(super) reports: UnboundedSender<TaskReport>,
}

/// The state that the loop carries from one round to the next.
#[derive(Debug)]
struct LoopState {
    observations: UnboundedSender<ReplicaObservation>,
    /// True once the script action that switches to the requested role has succeeded.
    switched: bool,
    /// The replica state that was last reported to the heart process.
    sent: Option<ReplicaObservation>,
    /// What the replica scripts have reported about their data in the current round.
    facts: ReplicaFacts,
    /// The error of the script action that failed in the previous round.
    last_error: Option<VerbError>,
    rounds: Evidence,
}

impl LoopState {
    /// Returns whether the last report was "in sync", with nothing to add.
    fn is_steady(&self) -> bool {
        self.sent.as_ref().is_some_and(|sent| {
            sent.fit == Ok(SyncState::InSync) && sent.facts.main_detail().is_none()
        })
    }
}

/// The failure of a replica script action other than `fit`, the query of the sync state.
struct VerbFailure<'a> {
    script: &'a ReplicaScript,
    error: VerbError,
}

/// A sync state, or the reason why `fit` failed. The greater value is the worse one.
type SyncResult = Result<SyncState, String>;

impl ReplicaLoop {
    pub(super) async fn follow(self) {
        let (sender, observations) = unbounded_channel();
        tokio::join!(self.drive_replicas(sender), self.forward(observations));
    }

    /// Sends the combined state of the replicas and the mirror to the core whenever it changes.
    async fn forward(&self, mut observations: UnboundedReceiver<ReplicaObservation>) {
        let mut mirror = self.mirror.clone();
        let mut latest: Option<ReplicaObservation> = None;
        let mut sent = None;
        loop {
            let combined = match &mut mirror {
                None => latest.clone(),
                Some(mirror) if self.scripts.is_empty() => mirror
                    .borrow_and_update()
                    .observation(self.instruction.serial),
                Some(mirror) => latest.clone().map(|mut observation| {
                    let mirror = mirror.borrow_and_update();
                    observation.facts.details.extend(mirror.details());
                    observation.facts.backlogs += mirror.backlogs();
                    observation
                }),
            };
            if let Some(observation) = combined
                && sent.as_ref() != Some(&observation)
            {
                sent = Some(observation.clone());
                self.report(TaskReport::Input(Input::ReplicaObserved {
                    group: self.group,
                    observation,
                }));
            }
            tokio::select! {
                Some(observation) = observations.recv() => latest = Some(observation),
                Some(()) = async { mirror.as_mut()?.changed().await.ok() } => {}
                else => return,
            }
        }
    }

    async fn drive_replicas(&self, observations: UnboundedSender<ReplicaObservation>) {
        if self.scripts.is_empty() {
            return;
        }

        let begun = Instant::now();
        let mut progress = LoopState {
            observations,
            switched: false,
            sent: None,
            facts: ReplicaFacts::default(),
            last_error: None,
            rounds: Evidence::default(),
        };

        loop {
            let round_start = Instant::now();
            let is_first = progress.sent.is_none();

            let fit = match self.round(&mut progress).await {
                Ok(fit) => {
                    if progress.rounds.failures() > 0 || is_first {
                        self.publish(None);
                    }
                    progress.rounds.record(Ok(()), THRESHOLDS);
                    progress.last_error = None;
                    fit
                }
                Err(failure) => Err(self.record_failure(failure, &mut progress)),
            };
            let facts = std::mem::take(&mut progress.facts);
            self.send(&mut progress, fit, facts);

            let next_round = match progress.rounds.failures() {
                0 if begun.elapsed() < QUICK_FOR => round_start + QUICK,
                0 => round_start + PERIOD,
                count => Instant::now() + (QUICK * 2_u32.pow(count.min(8) - 1)).min(PAUSE_MAX),
            };
            sleep_until(next_round).await;
        }
    }

    /// Reports a failed round, and returns its description.
    fn record_failure(&self, failure: VerbFailure<'_>, progress: &mut LoopState) -> String {
        let VerbFailure { script, error } = failure;
        let why = script.describe(&error);

        if self.is_primary() {
            self.verb_failed.notify_waiters();
        }
        progress.rounds.record(Err(()), THRESHOLDS);
        self.failed(&why, &progress.rounds);

        if script.reports {
            progress.facts.details = vec![self.detail_of(&error)];
            progress.facts.backlogs = 0;
        }
        progress.last_error = Some(error);
        why
    }

    fn is_primary(&self) -> bool {
        self.scripts.iter().any(|(_, is_primary)| *is_primary)
    }

    /// Converts a script error into a detail to send to the peer. It omits the script's arguments,
    /// which may be secret.
    fn detail_of(&self, error: &VerbError) -> ReplicaDetail {
        let kind = if self.is_primary() {
            DetailKind::Risk
        } else {
            DetailKind::Blocker
        };
        ReplicaDetail {
            kind,
            text: error.to_string().trim_end_matches('.').to_owned(),
        }
    }

    fn send(&self, progress: &mut LoopState, fit: SyncResult, facts: ReplicaFacts) {
        let observation = ReplicaObservation {
            serial: self.instruction.serial,
            is_primary: self.is_primary(),
            fit,
            facts: Box::new(facts),
        };
        progress.sent = Some(observation.clone());
        // The receiver lives as long as this loop.
        let _ = progress.observations.send(observation);
    }

    /// Runs one round and returns the worst sync state of all scripts.
    async fn round(&self, progress: &mut LoopState) -> Result<SyncResult, VerbFailure<'_>> {
        if !progress.switched {
            self.switch_role().await?;
            progress.switched = true;
        }

        let mut worst = Ok(SyncState::InSync);
        for (script, is_primary) in &self.scripts {
            let state = self.poll(script, *is_primary, progress).await?;
            worst = worst.max(state);
        }
        Ok(worst)
    }

    /// Runs the script action that puts each primary into the requested role.
    async fn switch_role(&self) -> Result<(), VerbFailure<'_>> {
        let verb = match self.instruction.role {
            ReplicaRole::Standalone => Verb::Alone,
            ReplicaRole::Synchronous => Verb::Both,
            ReplicaRole::Abort => Verb::Stop,
            ReplicaRole::Watch | ReplicaRole::Rejoin { .. } => return Ok(()),
        };

        for (script, _) in self.scripts.iter().filter(|(_, is_primary)| *is_primary) {
            self.log(LogLevel::Info, format!("Running {}", script.command(verb)));
            script
                .switch(verb, &self.process_lock)
                .await
                .map_err(|error| VerbFailure { script, error })?;
        }
        Ok(())
    }

    /// Queries the sync state of one script, and rejoins a replica that is not replicating.
    async fn poll<'a>(
        &self,
        script: &'a ReplicaScript,
        is_primary: bool,
        progress: &mut LoopState,
    ) -> Result<SyncResult, VerbFailure<'a>> {
        let show = |step| self.send_step(script, step, progress);
        script
            .await_inherited_rejoin(self.instruction.role, show)
            .await;

        let was_steady = self.scripts.len() == 1 && progress.is_steady();
        let (mut fit, mut answer) = script.fit(was_steady, &self.process_lock).await;

        // The first replica that reports on its data represents the group when the nodes compare
        // their data.
        if progress.facts.data == Default::default() {
            progress.facts.data = answer.facts.data;
        }

        if let ReplicaRole::Rejoin { aside } = self.instruction.role
            && !is_primary
            && matches!(fit, Err(_) | Ok(SyncState::Unknown))
        {
            self.rejoin(script, aside, progress)
                .await
                .map_err(|error| VerbFailure { script, error })?;
            progress.facts.data = Default::default();
            (fit, answer) = script.fit(false, &self.process_lock).await;
        }

        if is_primary && fit.is_err() {
            self.verb_failed.notify_waiters();
        }
        self.record_answer(script, answer, fit.as_ref().err(), &mut progress.facts);
        Ok(fit.map_err(|error| script.describe(&error)))
    }

    /// Adds the output of `fit` to the facts of this round.
    fn record_answer(
        &self,
        script: &ReplicaScript,
        answer: ScriptAnswer,
        error: Option<&VerbError>,
        facts: &mut ReplicaFacts,
    ) {
        if script.reports {
            let is_explained = answer.facts.text(DetailKind::Step).is_some()
                || answer.facts.text(DetailKind::Blocker).is_some();
            if let Some(error) = error
                && !is_explained
            {
                facts.details.push(self.detail_of(error));
            }
            if let Some(location) = answer.aside.last() {
                facts.details.push(DivergedData::note(location));
            }
        }

        if let Some(space) = answer.space {
            let group = self.group;
            self.report(TaskReport::VolumeSpace { group, space });
        }

        // Another database of the group may have been promoted, and have commits that the peer lacks.
        facts.incomplete = answer.facts.incomplete && self.scripts.len() == 1;
        facts.details.extend(answer.facts.details);
        if script.prepares {
            facts.backlogs += answer.facts.backlogs;
        }

        for location in answer.aside {
            self.diverged.add(&script.resource, location);
        }
    }

    /// Runs `rejoin`, and reports its current step once a second.
    async fn rejoin(
        &self,
        script: &ReplicaScript,
        aside: bool,
        progress: &mut LoopState,
    ) -> Result<(), VerbError> {
        let (sender, step) = watch::channel("rejoining the primary".to_owned());
        let mut running = std::pin::pin!(script.rejoin(aside, &self.process_lock, sender));
        let mut next_log = Instant::now() + STEP_LOG_FIRST;
        let mut log_pause = STEP_LOG_FIRST;

        let (result, answer) = loop {
            if let Ok(outcome) = timeout(PERIOD, &mut running).await {
                break outcome;
            }

            let step = step.borrow().clone();
            if progress.last_error.is_none() && Instant::now() >= next_log {
                let text = format!("{} is still rejoining: {step}.", script.resource);
                self.log(LogLevel::Info, text);
                next_log += log_pause;
                log_pause *= 2;
            }
            self.send_step(script, step, progress);
        };

        for location in answer.aside {
            self.diverged.add(&script.resource, location);
        }
        result?;

        let text = format!("{} is replicating from the peer.", script.resource);
        self.log(LogLevel::Info, text);
        Ok(())
    }

    fn send_step(&self, script: &ReplicaScript, mut text: String, progress: &mut LoopState) {
        // Show the previous error too, or endless retries would look like progress.
        let mut fit = Ok(SyncState::Unknown);
        if let Some(error) = &progress.last_error {
            text += &format!(" (retrying; {error})");
            fit = Err(script.describe(error));
        }

        let facts = ReplicaFacts {
            data: progress.facts.data,
            details: vec![ReplicaDetail {
                kind: DetailKind::Step,
                text,
            }],
            backlogs: 0,
            incomplete: progress.facts.incomplete,
        };
        self.send(progress, fit, facts);
    }

    fn publish(&self, problem: Option<String>) {
        let about = FindingKind::Replica.of(&self.key);
        self.report(TaskReport::group_problem(about, &self.key, problem));
    }

    fn failed(&self, why: &str, rounds: &Evidence) {
        if rounds.fault().is_none() {
            return self.log(
                if rounds.failures() == 1 {
                    LogLevel::Warn
                } else {
                    LogLevel::Debug
                },
                format!("{why}; retrying"),
            );
        }
        self.publish(Some(format!(
            "replication of {} is failing: {why}. Failover is at risk until that is fixed",
            self.label
        )));
    }

    fn log(&self, level: LogLevel, text: String) {
        self.report(TaskReport::Log { level, text });
    }

    fn report(&self, report: TaskReport) {
        // The channel closes when the main loop exits.
        let _ = self.reports.send(report);
    }
}
