//! Installs checked files on this node and reloads the daemon, or undoes that.

use super::files::FileChange;
use super::local;
use crate::commands::client::{ClientError, ControlClient, Release, StatusQuery};
use crate::commands::operate::reload::{self, ReloadMethod};
use crate::commands::operate::restart::{self, RestartError};
use crate::commands::operate::{change_result, health};
use crate::commands::plan::NodePlan;
use crate::commands::plan::scripts::{InstalledScripts, Script};
use crate::commands::setup::cluster::units::{self, UnitState};
use anyhow::{Context, ensure};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use systole_config::{Resource, ResourceGroup};
use systole_hands::runner::state_file;
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::running;
use systole_host::paths::Paths;
use systole_protocol::apply::{ApplyOptions, ApplyPhase};
use systole_protocol::changes::{ChangeGoal, Tolerated};
use systole_types::{ClusterStatus, NodeState};

/// How long a refused reload is repeated. The daemon refuses while it checks a group, or while a
/// peer restarts.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a rollback, which may have to wait for a service to stop.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(120);

/// A change that has passed the check on this node.
#[derive(Debug)]
pub struct Installation {
    paths: Paths,
    files: Vec<FileChange>,
    scripts: Vec<Script>,
    installed_scripts: InstalledScripts,
    options: ApplyOptions,
    plan: NodePlan,
    /// The units that run outside the cluster so far. They must run after a rollback.
    pub running_units: Vec<String>,
    /// The status to compare the outcome with.
    before: Box<ClusterStatus>,
    /// The process ID of the daemon that runs with the previous files.
    previous_daemon: Option<u32>,
    /// That daemon has taken over the new files, or may have.
    was_reloaded: Cell<bool>,
}

impl Installation {
    /// Records a change without making it.
    pub fn new(
        paths: Paths,
        files: Vec<FileChange>,
        scripts: Vec<Script>,
        options: ApplyOptions,
        plan: NodePlan,
    ) -> anyhow::Result<Installation> {
        Ok(Installation {
            previous_daemon: running::pid(&paths.run_dir),
            was_reloaded: Cell::new(false),
            before: ControlClient::of(&paths).request(StatusQuery)?.status,
            running_units: running_units(&paths, &plan)?,
            installed_scripts: InstalledScripts::default(),
            paths,
            files,
            scripts,
            options,
            plan,
        })
    }

    /// Makes the change. A failure is rolled back at once, because it may have cut this node off
    /// from the command.
    pub fn install(&mut self, report: &mut Vec<String>) -> ApplyPhase {
        if let Err(error) = self.back_up() {
            report.push(format!("error: {error:#}"));
            return ApplyPhase::Cancelled;
        }
        if let Err(error) = self.activate(report) {
            report.push(format!("error: {error:#}"));
            return self.roll_back(report);
        }
        report.push("installed and reloaded the new configuration".into());
        ApplyPhase::Installed
    }

    /// Restores the previous files, and reloads them unless the daemon still runs with them.
    pub fn roll_back(&mut self, report: &mut Vec<String>) -> ApplyPhase {
        if !self.runs_previous_files() && self.plan.keeps_links && self.has_outlived_peers() {
            report.push("keeps the new configuration, with which it serves alone. When the peer is back, run here: systole apply".into());
            return ApplyPhase::Committed;
        }

        if let Err(error) = self.restore(report) {
            report.push(format!("error: the rollback failed: {error:#}"));
            return ApplyPhase::RollbackFailed;
        }
        report.push("rolled back to the previous configuration".into());
        ApplyPhase::RolledBack
    }

    fn restore(&mut self, report: &mut Vec<String>) -> anyhow::Result<()> {
        self.files
            .iter()
            .try_for_each(|file| file.restore(report))?;
        self.installed_scripts.restore_replaced()?;
        if !self.runs_previous_files() {
            self.release_running_units();
            retry(ROLLBACK_TIMEOUT, || true, || self.reload_previous())?;
            // The daemon needs a new script to stop its resource.
            change_result::wait(&self.paths, ChangeGoal::Removed)?;
            health::wait_until_steady(&self.paths)?;
            for unit in &self.running_units {
                units::systemctl("start", unit)?;
            }
        }
        self.installed_scripts.undo()
    }

    /// Returns whether the peers have died during the change, and this node serves without a new
    /// failure. Another change could then only do harm.
    fn has_outlived_peers(&self) -> bool {
        let is_alone = |status: &ClusterStatus| {
            status
                .nodes
                .iter()
                .all(|node| node.me || node.state == NodeState::Dead)
        };
        let Ok(report) = ControlClient::of(&self.paths).request(StatusQuery) else {
            return false;
        };

        let status = &report.status;
        !is_alone(&self.before)
            && is_alone(status)
            && status.groups.iter().any(|group| group.here.runs())
            && !health::has_new_failure(&self.before, status)
    }

    fn back_up(&mut self) -> anyhow::Result<()> {
        ensure!(!self.has_outlived_peers(), RestartError::PeerLost);
        self.files
            .iter()
            .try_for_each(FileChange::ensure_unchanged)?;
        self.files.iter().try_for_each(FileChange::back_up)?;
        self.before = ControlClient::of(&self.paths).request(StatusQuery)?.status;
        Ok(())
    }

    fn activate(&mut self, report: &mut Vec<String>) -> anyhow::Result<()> {
        for script in &self.scripts {
            self.installed_scripts
                .install(script, &self.paths.config())?;
        }
        if self.files.is_empty() {
            return Ok(());
        }

        self.files
            .iter()
            .try_for_each(|file| file.install(report))?;
        let reload = || {
            if self.has_outlived_peers() {
                return Err(RestartError::PeerLost);
            }
            self.reload(self.options.restart)
        };
        let method = retry(RELOAD_TIMEOUT, || self.runs_previous_files(), reload)?;
        ensure!(
            running::uses_current_configuration(&self.paths) == Some(true),
            "the daemon did not confirm that it uses the new configuration. See the log of systoled on that \
             node for the cause"
        );
        if method == ReloadMethod::NewDaemon {
            health::wait_for_node(&self.paths, &self.before, self.plan.keeps_links)?;
        }
        health::wait_for_new_groups(&self.paths, &self.before)?;

        let tolerated = Tolerated {
            failing_checks: self.options.force,
            retries: true,
        };
        change_result::wait(&self.paths, ChangeGoal::Proven(tolerated))
    }

    /// If this fails, the rollback restarts those units instead of leaving them alone.
    fn release_running_units(&self) {
        let ran_before = |resource: &&Resource| {
            let unit = units::unit_of(resource);
            self.running_units
                .iter()
                .any(|running| Some(running.as_str()) == unit)
        };
        let groups = self.plan.configuration.groups.iter();
        let resources: Vec<_> = groups
            .flat_map(|group| &group.resources)
            .filter(ran_before)
            .collect();
        let words = resources.iter().map(|resource| resource.word.clone());
        let _ = ControlClient::of(&self.paths).request(Release(words.collect()));
    }

    /// A peer that the change has cut off cannot confirm a reload. A standby needs no confirmation.
    fn reload_previous(&self) -> Result<(), RestartError> {
        let reloaded = self.reload(true);
        if reloaded.is_err() && self.is_unheard_standby() {
            return restart::stop_and_start(&self.paths);
        }
        reloaded.map(drop)
    }

    fn is_unheard_standby(&self) -> bool {
        let report = ControlClient::of(&self.paths).request(StatusQuery);
        report.is_ok_and(|report| {
            let ClusterStatus { nodes, groups, .. } = &*report.status;
            nodes.iter().any(|node| node.hears_us == Some(false))
                && !groups.iter().any(|group| group.here.is_held())
        })
    }

    fn runs_previous_files(&self) -> bool {
        let daemon = running::pid(&self.paths.run_dir);
        daemon.is_some() && daemon == self.previous_daemon && !self.was_reloaded.get()
    }

    fn reload(&self, may_restart_services: bool) -> Result<ReloadMethod, RestartError> {
        // With an explicit directory, the reload refuses if the next daemon would read another one.
        let paths = Paths {
            config_dir: Some(self.paths.config()),
            ..self.paths.clone()
        };
        let result = reload::reload_and_wait(&paths, may_restart_services);

        let has_no_answer = matches!(
            result,
            Err(RestartError::Daemon(
                ClientError::Timeout { .. } | ClientError::Closed | ClientError::Io(_)
            ))
        );
        if result.is_ok() || has_no_answer {
            self.was_reloaded.set(true);
        }
        result
    }
}

/// Returns the active units that only the new configuration names.
fn running_units(paths: &Paths, plan: &NodePlan) -> anyhow::Result<Vec<String>> {
    if ServiceManager::installed() != Some(ServiceManager::Systemd) {
        return Ok(Vec::new());
    }
    let units_of = |groups: &[ResourceGroup]| -> BTreeSet<String> {
        let resources = groups.iter().flat_map(|group| &group.resources);
        resources
            .filter_map(units::unit_of)
            .map(str::to_owned)
            .collect()
    };

    let managed = units_of(&state_file::saved_groups(&paths.run_dir)?.unwrap_or_default());
    let mut active = Vec::new();
    for unit in &units_of(&plan.configuration.groups) - &managed {
        if UnitState::of(&unit)?.active {
            active.push(unit);
        }
    }
    Ok(active)
}

fn retry<T>(
    timeout: Duration,
    may_retry: impl Fn() -> bool,
    attempt: impl Fn() -> Result<T, RestartError>,
) -> anyhow::Result<T> {
    let started = Instant::now();
    loop {
        let error = match attempt() {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if !error.is_transient() || started.elapsed() >= timeout || !may_retry() {
            return Err(error).context("the reload failed");
        }

        // Two nodes that roll back in step would refuse each other's restart every time.
        std::thread::sleep(Duration::from_millis(200 + local::random_number()? % 1000));
    }
}

#[cfg(test)]
#[test]
fn reload_is_repeated_only_after_a_transient_error() {
    let attempts = std::cell::Cell::new(0);
    let attempt = || match attempts.replace(attempts.get() + 1) {
        0 => Err(ClientError::Refused("busy".into()).into()),
        1 => Err(RestartError::UnknownFenceNode("gamma".into())),
        _ => Ok(()),
    };
    assert!(retry(Duration::MAX, || true, attempt).is_err());
    assert_eq!(attempts.get(), 2);
}
