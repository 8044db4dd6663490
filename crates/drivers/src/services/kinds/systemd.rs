//! Starts, stops and monitors systemd units over D-Bus, without running systemctl.

mod bus;
mod contract;
mod faults;
mod job;
mod journal;
mod outside_job;
mod preflight;
mod processes;
mod snapshot;
mod start;
mod stop;
mod tree;
mod watch;

use crate::services::agent::{
    ActionFailure, ActionOutput, ActionTimeouts, AgentAction, AgentStatus,
};
use crate::task::{Locked, Stopwatch};
pub use bus::SystemdBus;
use bus::{UNIT, is_method_error, proxy, within};
use std::collections::BTreeSet;
use std::time::Duration;
use systole_supervisor::monitoring::CrashRecord;
use systole_sys::wait::wall_ms;
use systole_types::RetryLimit;
use tokio::time::timeout;
use tree::UnitTree;
use watch::StateCallback;
use zbus::OwnedObjectPath;

/// The timeout of a query whose result is optional.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// A systemd unit that Systole manages.
#[derive(Debug)]
pub struct SystemdUnit {
    name: String,
    bus: SystemdBus,
    crashes: Locked<CrashRecord>,
    /// The clock of `crashes`, and of the unit's monitors.
    clock: Stopwatch,
    /// Units that got stuck starting or stopping. They are assumed to ignore SIGTERM.
    hung: Locked<BTreeSet<String>>,
    /// When this daemon last started the unit, in milliseconds since 1970.
    started_ms: Locked<u64>,
    /// Whether the unit has had a job since monitoring last saw it at rest.
    had_job: Locked<bool>,
}

impl SystemdUnit {
    /// Creates the unit. As in systemctl, a name without a suffix means a service.
    pub fn new(name: &str, bus: SystemdBus) -> SystemdUnit {
        let name = if name.contains('.') {
            name.to_owned()
        } else {
            format!("{name}.service")
        };
        SystemdUnit {
            name,
            bus,
            crashes: Locked::default(),
            clock: Stopwatch::start(),
            hung: Locked::default(),
            started_ms: Locked::default(),
            had_job: Locked::default(),
        }
    }

    /// Sets how many automatic restarts by systemd are tolerated.
    pub fn allow(&mut self, retries: RetryLimit) {
        self.crashes = Locked::new(CrashRecord::new(retries));
    }

    /// Returns the combined state of the unit and its worker units.
    pub async fn status(&self, limits: &ActionTimeouts) -> AgentStatus {
        match within(
            limits.monitor,
            self.bus
                .with_unit_loaded(&self.name, UnitTree::of(&self.bus, &self.name)),
        )
        .await
        {
            Ok(whole) => whole.state(),
            Err(error) => AgentStatus::Unknown(error.to_string()),
        }
    }

    /// Returns true if the unit is known to be inactive. Unlike `status`, this does not make systemd
    /// read the files of a unit that it has unloaded, as it does with most inactive ones.
    async fn is_plainly_inactive(&self) -> bool {
        let asked = async {
            let manager = self.bus.manager().await?;
            let path: OwnedObjectPath = match manager.call("GetUnit", &self.name).await {
                Err(error) if is_method_error(&error, ".NoSuchUnit") => return Ok(true),
                path => path?,
            };
            let unit = proxy(manager.connection(), path.as_str(), UNIT).await?;
            let state: String = unit.get_property("ActiveState").await?;
            Ok(matches!(state.as_str(), "inactive" | "failed"))
        };
        matches!(within(QUERY_TIMEOUT, asked).await, Ok(true))
    }

    /// Whether the unit starts at boot.
    pub async fn is_enabled(&self) -> bool {
        let asked = async {
            self.bus
                .manager()
                .await?
                .call::<_, _, String>("GetUnitFileState", &self.name.as_str())
                .await
        };
        within(QUERY_TIMEOUT, asked)
            .await
            .is_ok_and(|state| state.starts_with("enabled"))
    }

    /// Starts or stops the unit and waits for the result.
    ///
    /// # Errors
    /// Fails if systemd is unreachable, the job fails or times out, or a start leaves nothing
    /// running.
    pub async fn act(
        &self,
        action: AgentAction,
        limits: &ActionTimeouts,
    ) -> Result<ActionOutput, ActionFailure> {
        let work = async {
            match action {
                AgentAction::Stop => self.stop(limits.monitor).await,
                AgentAction::Start | AgentAction::Status => self.start(limits.monitor).await,
            }
        };
        let word = action.as_str();
        let name = &self.name;
        if action == AgentAction::Start {
            *self.started_ms.lock() = wall_ms();
        }
        // Unboxed, this large future would be copied into the stack frame of every caller.
        let mut failure = match within(action.limit(limits), Box::pin(work)).await {
            Ok(None) => return Ok(ActionOutput::default()),
            Ok(Some(ActionFailure { why, killed })) => ActionFailure {
                why: format!("{word} of {name} {why}"),
                killed,
            },
            Err(why) => ActionFailure::from(format!("{word} of {name} failed: {why}")),
        };
        if action == AgentAction::Start {
            failure.why += &self.journal_since_start().await;
        }
        Err(failure)
    }

    async fn journal_since_start(&self) -> String {
        let since_ms = *self.started_ms.lock();
        journal::quote(self.bus.root(), &self.name, since_ms).await
    }

    /// Starts the unit. A start alone would wait for a hung worker.
    async fn start(&self, time_limit: Duration) -> zbus::Result<Option<ActionFailure>> {
        let has_hung_unit = !self.hung.lock().is_empty();
        if has_hung_unit && let Some(failure) = self.stop(time_limit).await? {
            return Ok(Some(failure));
        }
        start::start(&self.bus, &self.name).await
    }

    /// Stops the unit. Hung units are killed first and get `time_limit` to exit, because they
    /// ignore SIGTERM and their stop timeout may be infinite.
    async fn stop(&self, time_limit: Duration) -> zbus::Result<Option<ActionFailure>> {
        let hung = self.hung.lock().clone();
        let stop = stop::stop(&self.bus, &self.name);
        let result = if hung.is_empty() {
            stop.await?
        } else {
            stop::kill(&self.bus, &hung).await?;
            match timeout(time_limit, stop).await {
                Ok(result) => {
                    self.hung.lock().clear();
                    result?
                }
                Err(_) => "timeout".to_owned(),
            }
        };
        let why = || {
            format!(
                "ended with {result:?} (see: systemctl status {})",
                self.name
            )
        };
        Ok((result != "done").then(|| why().into()))
    }
}

#[cfg(test)]
mod tests;
