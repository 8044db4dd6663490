//! Reads the configuration files again, and has the running daemon take them over (decision 55).
//!
//! The files are read here, because that may block. The heart process decides between which two jobs
//! the change takes effect, and the main loop applies it at that point.

use super::keys::{KeyReloadError, KeyReloader};
use crate::persist::copies::SavedCopies;
use crate::runner::ChangeTracker;
use std::collections::BTreeSet;
use std::sync::Arc;
use systole_config::{ConfigSources, Configuration, RestartCause, edited_groups};
use systole_drivers::reports::TaskReport;
use systole_drivers::task::Locked;
use systole_host::config_files::{self, LoadError, LoadedConfig};
use systole_host::paths::Paths;
use systole_host::redact;
use systole_host::state::accepted;
use systole_protocol::bridge::{LogLevel, StartupMessage, ToHeart};
use systole_protocol::changes::ReloadOutcome;
use systole_types::{GroupId, NodeName, ReloadRefusal};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Mutex, oneshot};
use tokio::task::{JoinError, spawn_blocking};

/// Why a reload has failed.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    #[error("{0}; see systole check")]
    Invalid(#[from] LoadError),
    #[error("{0}")]
    Fallback(String),
    #[error("{0}")]
    Busy(String),
    #[error("ha.cf and haresources were reloaded, but {0}")]
    Keys(#[from] KeyReloadError),
    #[error("the daemon is exiting")]
    Exiting,
    #[error("the files could not be read: {0}")]
    Task(#[from] JoinError),
}

/// A configuration that waits for the core, or that the core has accepted.
#[derive(Debug)]
pub struct Proposal {
    pub configuration: Configuration,
    /// The groups that continue with another definition.
    pub edited: BTreeSet<GroupId>,
    reply: oneshot::Sender<Result<(), ReloadRefusal>>,
}

impl Proposal {
    /// Reports that every part of this process uses the configuration.
    pub fn confirm(self) {
        // The reload ends only with the process.
        let _ = self.reply.send(Ok(()));
    }
}

/// Carries out one reload at a time.
#[derive(Debug)]
pub struct Reloader {
    pub me: NodeName,
    pub paths: Paths,
    pub copies: SavedCopies,
    /// The configuration in use. Its lock is held for a whole reload.
    current: Mutex<Configuration>,
    proposal: Locked<Option<Proposal>>,
    keys: Arc<KeyReloader>,
    to_heart: UnboundedSender<ToHeart>,
    reports: UnboundedSender<TaskReport>,
}

impl Reloader {
    /// Creates the reloader of a process that has just started.
    pub fn new(
        startup: &StartupMessage,
        keys: Arc<KeyReloader>,
        to_heart: UnboundedSender<ToHeart>,
        reports: UnboundedSender<TaskReport>,
    ) -> Arc<Reloader> {
        let paths = Paths {
            config_dir: startup.config_dir.clone(),
            state_dir: startup.state_dir.clone(),
            run_dir: startup.run_dir.clone(),
        };
        Arc::new(Reloader {
            me: startup.configuration.core.me.clone(),
            paths,
            copies: SavedCopies::new(startup.accepted),
            current: Mutex::new(startup.configuration.clone()),
            proposal: Locked::default(),
            keys,
            to_heart,
            reports,
        })
    }

    /// Takes over the current files, unless that needs a restart.
    ///
    /// # Errors
    /// The files have errors, or a group that they change is being started or stopped.
    pub async fn reload(
        &self,
        changes: &ChangeTracker,
        who: String,
    ) -> Result<ReloadOutcome, ReloadError> {
        let (level, text) = (LogLevel::Info, format!("Request from {who}: \"reload\""));
        let _ = self.reports.send(TaskReport::Log { level, text });

        let mut current = self.current.lock().await;
        let paths = self.paths.clone();
        let loaded = spawn_blocking(move || config_files::load(&paths).files).await??;
        let LoadedConfig {
            configuration,
            sources,
            fallback_reason,
            ..
        } = loaded;
        if let Some(reason) = fallback_reason {
            return Err(ReloadError::Fallback(redact::resources_in(&reason)));
        }

        let mut edited = match edited_groups(&current, &configuration) {
            Ok(edited) => edited,
            Err(cause) => return Ok(ReloadOutcome::NeedsRestart(cause)),
        };
        edited.extend(changes.failed());

        let _update = self.copies.begin_update();
        match self.propose(configuration.clone(), edited).await? {
            Ok(()) => *current = configuration,
            Err(ReloadRefusal::Busy { why }) => return Err(ReloadError::Busy(why)),
            Err(ReloadRefusal::NeedsRestart) => {
                return Ok(ReloadOutcome::NeedsRestart(RestartCause::LegacyPeer));
            }
        }

        if self.save(sources).await? {
            self.keys.reload().await?;
        }
        Ok(ReloadOutcome::Applied)
    }

    /// Takes the core's response. Returns the configuration if it must be applied.
    pub fn decided(&self, result: Result<(), ReloadRefusal>) -> Option<Proposal> {
        let proposal = self.proposal.lock().take()?;
        if result.is_ok() {
            return Some(proposal);
        }
        let _ = proposal.reply.send(result);
        None
    }

    async fn propose(
        &self,
        configuration: Configuration,
        edited: BTreeSet<GroupId>,
    ) -> Result<Result<(), ReloadRefusal>, ReloadError> {
        let message = ToHeart::Reconfigure {
            configuration: Box::new(configuration.clone()),
            edited: edited.clone(),
        };
        let (reply, response) = oneshot::channel();
        *self.proposal.lock() = Some(Proposal {
            configuration,
            edited,
            reply,
        });

        self.to_heart.send(message).or(Err(ReloadError::Exiting))?;
        response.await.or(Err(ReloadError::Exiting))
    }

    /// Saves the files as the last valid ones. Returns whether authkeys differs from its copy.
    async fn save(&self, sources: ConfigSources) -> Result<bool, JoinError> {
        let state_dir = self.paths.state_dir.clone();
        let reports = self.reports.clone();
        let copies = self.copies.clone();
        spawn_blocking(move || {
            let saved = accepted::save_settings(&state_dir, &sources);
            copies.record_save(saved.is_ok());
            if let Err(error) = saved {
                let (level, text) = (LogLevel::Warn, error.to_string());
                let _ = reports.send(TaskReport::Log { level, text });
            }

            let in_use = accepted::text(&state_dir, "authkeys");
            let current = sources.authkeys.ok();
            in_use.as_deref() != current.as_ref().map(|file| &file.text[..])
        })
        .await
    }
}
