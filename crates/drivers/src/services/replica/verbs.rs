//! Calls the actions ("verbs") that a replica script has in addition to `start`, `stop` and
//! `status`.

use super::output::{ScriptAnswer, StepReader};
use super::secrets::{self, SecretUse};
use crate::process::capture::OutputCapture;
use crate::process::environment::ScriptEnvironment;
use crate::process::lasting::LastingCall;
use crate::process::{CallError, OutputTap, ProcessLock, ProgramCall, describe_exit};
use crate::services::kinds::script::DriverAnswer;
use crate::task::Locked;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;
use systole_config::{AuthKeys, Configuration, LinkConfig, ResourceGroup};
use systole_host::machine::scripts;
use systole_protocol::text::clean;
pub use systole_replication::script::{Verb, variable};
pub use systole_replication::volume::VOLUME_FREE_PERCENT_MIN;
use systole_types::grant::SyncState;
use tokio::sync::watch;

/// The timeout of a replica script action. The `fit` action may wait up to ten seconds for the sync
/// state to change.
const VERB_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of `rejoin`. The initial sync of a large disk takes days.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(30 * 86_400);

/// Why a replica script action failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum VerbError {
    #[error("{verb} failed with {}{output}", describe_exit(*status))]
    Exit {
        verb: Verb,
        status: ExitStatus,
        output: String,
    },
    #[error("{verb} failed: {error}")]
    Call { verb: Verb, error: CallError },
    #[error(
        "the replica script's action `fit` printed `{0}`; expected `complete`, `behind BYTES` or `unknown`"
    )]
    Unclear(String),
}

impl VerbError {
    /// Returns the script's own explanation, if it gave one.
    pub(super) fn cause(&self) -> String {
        match self {
            VerbError::Exit { output, .. } if !output.is_empty() => {
                output.trim_start_matches(": ").to_owned()
            }
            error => error.to_string(),
        }
    }
}

/// The result and the output of a replica script action. A failed action can still print facts
/// about the replica.
pub(super) type VerbOutcome<T> = (Result<T, VerbError>, ScriptAnswer);

/// One replica script with its arguments.
#[derive(Debug, Clone)]
pub struct ReplicaScript {
    /// The resource as written in haresources.
    pub resource: String,
    /// True if the group uses version 2 of the replica script protocol, in which scripts print
    /// `key: value` facts.
    pub(super) reports: bool,
    /// True if this script itself uses that version.
    pub(crate) has_protocol_2: bool,
    /// True if the script declares the actions of a prepared switchover.
    pub(crate) prepares: bool,
    /// True if the script copies files asynchronously.
    pub is_mirror: bool,
    pub is_volume: bool,
    /// The process of `rejoin`, if that may continue while the daemon restarts.
    pub(super) lasting_rejoin: Option<LastingCall>,
    pub path: PathBuf,
    arguments: Vec<String>,
    pub(crate) environment: ScriptEnvironment,
    /// The daemon's state directory, if the script needs the secrets of the keys that are saved there.
    state_dir: Option<PathBuf>,
    /// The keys of `#@ accept`. Clones share them, so that a reload reaches a running task.
    pub(super) accepted: Locked<Vec<String>>,
}

impl ReplicaScript {
    /// Returns the replica scripts of a group.
    pub fn of<'a>(
        group: &'a ResourceGroup,
        configuration: &'a Configuration,
    ) -> impl Iterator<Item = ReplicaScript> + 'a {
        group.resources.iter().filter_map(move |resource| {
            // Scripts run in `/`, and `--config-dir` may be relative.
            let path = resource
                .replica_script
                .as_ref()
                .map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()))?;
            let core = &configuration.core;
            let peer = core.nodes.iter().find(|node| **node != core.me)?.as_str();
            let unicast = configuration.links.iter().filter_map(|link| match link {
                LinkConfig::Ucast { host, .. } | LinkConfig::Ucast6 { host, .. } => {
                    Some(host.as_str())
                }
                _ => None,
            });
            let hosts = unicast.chain([peer]).collect::<Vec<_>>().join(" ");
            let more = [
                (variable::PEER, peer),
                (variable::PEER_HOSTS, &hosts),
                (variable::HOME, group.home.as_str()),
            ];
            let environment = ScriptEnvironment::new(configuration)
                .with(more.map(|(name, value)| (name.into(), value.into())));
            let options = resource.options.of_replica();
            let environment =
                environment.with(options.map(|(_, name, value)| (name.into(), value)));
            let settings = core.groups.iter().find(|settings| settings.id == group.id);
            let reports = settings
                .and_then(|settings| settings.replica)
                .is_some_and(|replica| replica.reports);
            // The script may have vanished since the configuration was read.
            let has_protocol_2 = scripts::has_protocol_2(&path) || reports && !path.exists();
            Some(ReplicaScript {
                resource: resource.word.clone(),
                reports,
                has_protocol_2,
                prepares: has_protocol_2 && scripts::has_prepare_step(&path),
                is_mirror: resource.is_mirror,
                is_volume: resource.is_volume(),
                lasting_rejoin: scripts::has_lasting_rejoin(&path).then(LastingCall::default),
                path,
                arguments: resource.arguments.clone(),
                environment,
                state_dir: None,
                accepted: Locked::new(configuration.accepted.clone()),
            })
        })
    }

    pub(super) fn with_keys_in(mut self, state_dir: Option<&Path>) -> ReplicaScript {
        if scripts::needs_secrets(&self.path) {
            self.state_dir = state_dir.map(Path::to_owned);
        }
        self
    }

    fn secret_use(&self) -> SecretUse<'_> {
        if self.is_volume {
            SecretUse::Tunnel
        } else {
            SecretUse::Passwords(self.path.file_name().unwrap_or_default())
        }
    }

    /// Returns the script's secret for the signing key.
    pub fn secret(&self, keys: &AuthKeys) -> String {
        secrets::of_signing_key(keys, self.secret_use())
    }

    /// Returns the command line, for the log.
    pub fn command(&self, verb: Verb) -> String {
        [
            &[self.path.display().to_string()],
            &self.arguments[..],
            &[verb.to_string()],
        ]
        .concat()
        .join(" ")
    }

    /// Prepares the call of the script action `verb`. `more` is an extra environment variable.
    pub fn call(&self, verb: Verb, more: Option<(&str, &str)>, deadline: Duration) -> ProgramCall {
        let arguments = self
            .arguments
            .iter()
            .map(Into::into)
            .chain([verb.name().into()])
            .collect();
        let environment = self
            .environment
            .with(more.map(|(name, value)| (name.into(), value.into())))
            .pairs()
            .to_vec();
        ProgramCall {
            program: self.path.clone(),
            arguments,
            environment,
            deadline,
            user: None,
        }
    }

    /// The error as a sentence that names the script.
    pub(super) fn describe(&self, error: &VerbError) -> String {
        format!(
            "{}: {}",
            self.resource,
            clean(error.to_string().trim_end_matches('.'), 600)
        )
    }

    pub(super) async fn run(
        &self,
        verb: Verb,
        more: Option<(&str, &str)>,
        deadline: Duration,
        process_lock: &ProcessLock,
        tap: Option<OutputTap>,
    ) -> VerbOutcome<()> {
        let mut call = self.call(verb, more, deadline);
        if let Some(state_dir) = self.state_dir.clone()
            && matches!(
                verb,
                Verb::Fit | Verb::Rejoin | Verb::Prepare | Verb::CatchUp
            )
        {
            call.environment
                .extend(secrets::variables(state_dir, self.secret_use()).await);
        }

        let lasting = match &self.lasting_rejoin {
            Some(rejoin) if verb == Verb::Rejoin => rejoin.clone(),
            _ => LastingCall::default(),
        };
        let finished = match call.run_lasting(process_lock, tap, lasting).await {
            Ok(finished) => finished,
            Err(error) => {
                return (
                    Err(VerbError::Call { verb, error }),
                    ScriptAnswer::default(),
                );
            }
        };
        let answer =
            ScriptAnswer::accepting(&finished.output.text(), self.reports, &self.accepted.lock());
        if finished.status.success() {
            return (Ok(()), answer);
        }
        let mut message = OutputCapture::default();
        message.push(answer.rest.as_bytes());
        (
            Err(VerbError::Exit {
                verb,
                status: finished.status,
                output: message.error_suffix(),
            }),
            answer,
        )
    }

    pub(super) async fn switch(
        &self,
        verb: Verb,
        process_lock: &ProcessLock,
    ) -> Result<(), VerbError> {
        let abort = (verb == Verb::Stop).then_some((variable::ABORT, "yes"));
        self.run(verb, abort, VERB_TIMEOUT, process_lock, None)
            .await
            .0
    }

    /// Queries the sync state. If `known`, the last result was `complete` and the script may block
    /// until that changes.
    pub(super) async fn fit(
        &self,
        known: bool,
        process_lock: &ProcessLock,
    ) -> VerbOutcome<SyncState> {
        let (result, answer) = self
            .run(
                Verb::Fit,
                known.then_some((variable::FIT, "complete")),
                VERB_TIMEOUT,
                process_lock,
                None,
            )
            .await;
        let unclear = || VerbError::Unclear(clean(answer.last_line(), 100));
        (
            result.and_then(|()| answer.fit().ok_or_else(unclear)),
            answer,
        )
    }

    /// Runs the script's `rejoin` action, and sends each progress step that it prints to `steps`.
    pub(super) async fn rejoin(
        &self,
        aside: bool,
        process_lock: &ProcessLock,
        steps: watch::Sender<String>,
    ) -> VerbOutcome<()> {
        self.run(
            Verb::Rejoin,
            aside.then_some((variable::ASIDE, "yes")),
            REJOIN_TIMEOUT,
            process_lock,
            Some(step_tap(steps)),
        )
        .await
    }

    /// Returns the resource's name without its arguments, which may be secret.
    pub(super) fn public_name(&self) -> String {
        self.resource
            .split("::")
            .next()
            .unwrap_or_default()
            .to_owned()
    }

    /// Returns why the driver does not answer `status`. It could then not stop its service either.
    pub(super) async fn why_unusable(&self) -> Option<String> {
        match DriverAnswer::of(
            &self
                .call(Verb::Status, None, VERB_TIMEOUT)
                .run(&ProcessLock::default())
                .await,
        ) {
            DriverAnswer::Unclear(why) | DriverAnswer::CannotRun(why) => Some(why),
            DriverAnswer::Primary | DriverAnswer::Stopped | DriverAnswer::ServiceFailed(_) => None,
        }
    }

    /// Checks that this primary could replicate from the peer.
    pub(super) async fn prepare(&self) -> Result<(), VerbError> {
        self.run(
            Verb::Prepare,
            None,
            VERB_TIMEOUT,
            &ProcessLock::default(),
            None,
        )
        .await
        .0
    }

    /// Waits until this replica has applied what the primary has now, and sends the progress to
    /// `steps`.
    pub(super) async fn catch_up(
        &self,
        limit: Duration,
        steps: watch::Sender<String>,
    ) -> Result<(), VerbError> {
        let seconds = limit.as_secs().to_string();
        self.run(
            Verb::CatchUp,
            Some((variable::TIMEOUT, &seconds)),
            limit,
            &ProcessLock::default(),
            Some(step_tap(steps)),
        )
        .await
        .0
    }
}

fn step_tap(steps: watch::Sender<String>) -> OutputTap {
    let mut reader = StepReader::default();
    Box::new(move |bytes: &[u8]| {
        if let Some(step) = reader.push(bytes) {
            steps.send_replace(step);
        }
    })
}
