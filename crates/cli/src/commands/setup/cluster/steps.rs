//! Lists the changes that make this machine a node or a witness. They are derived from its current
//! state, so a repeated command has none, and one after an interruption has the remaining ones.

use super::files::{ClusterFiles, FileContents};
use super::record::SetupRecord;
use super::units::{self, Autostart, DAEMON, UnitState};
use crate::commands::directories;
use crate::commands::plan::scripts::{Script, ScriptState};
use crate::commands::plan::{ChangeKind, NodePlan, network};
use anyhow::{Context, Result, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::path::PathBuf;
use systole_config::{Configuration, ResourceGroup, WitnessConfig};
use systole_drivers::network::kernel;
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::{host_facts, running};
use systole_host::paths::{Paths, RUN_DIR, STATE_DIR};
use systole_host::state::accepted;
use systole_host::state::adoption::{self, PendingAdoption};
use systole_io::files;
use systole_sys::netlink::InterfaceAddress;

/// The next steps on a node whose daemon must wait for the replica setup.
pub const REPLICA_STEPS: &str = "Your services keep running as before. When the other machines have joined, run this on the \
     node that has the data, then on the other: systole replica setup --start";

/// One change to this machine.
#[derive(Debug)]
pub enum SetupStep {
    Adopt {
        group: String,
        entry: PendingAdoption,
    },
    /// The daemon will stop a group with a disk, which cannot be adopted.
    Interrupt {
        group: String,
    },
    WriteFile(PathBuf, FileContents),
    WriteScript(PathBuf, Script),
    SetUpWitness,
    Enable(String),
    Disable(String),
    Stop(String),
    /// Ends keepalived so that it leaves these addresses to the daemon.
    ReplaceKeepalived(Vec<InterfaceAddress>),
    /// Deletes an nftables table that keepalived has left, given as `FAMILY NAME`.
    RemovePacketFilter(String),
    StartDaemon,
}

impl SetupStep {
    /// Returns whether the step stops something that may be serving.
    pub fn stops(&self) -> bool {
        matches!(self, SetupStep::Stop(_) | SetupStep::Interrupt { .. })
    }
}

impl fmt::Display for SetupStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Adopt { group, entry } if entry.units.is_empty() => write!(
                f,
                "leave the services of {group} as they are until the group starts"
            ),
            Self::Adopt { group, entry } => write!(
                f,
                "leave the services of {group} as they are until the group starts, then disable at boot: {}",
                entry.units.join(", ")
            ),
            Self::Interrupt { group } => write!(
                f,
                "stop whatever runs of {group} until the group starts, because it has a disk"
            ),
            Self::WriteFile(path, _) | Self::WriteScript(path, _) => {
                write!(f, "write {}", path.display())
            }
            Self::SetUpWitness => write!(f, "set up and test the witness"),
            Self::Enable(unit) => write!(f, "enable {unit} at boot"),
            Self::Disable(unit) => write!(f, "disable {unit} at boot"),
            Self::Stop(unit) => write!(f, "stop {unit} on this machine"),
            Self::ReplaceKeepalived(_) => write!(
                f,
                "end keepalived without its notify scripts, and keep its addresses up"
            ),
            Self::RemovePacketFilter(table) => write!(
                f,
                "delete the nftables table {table}, with which keepalived drops the packets for its addresses"
            ),
            Self::StartDaemon => write!(f, "start systoled"),
        }
    }
}

/// The changes of one command, and the state of the units that they affect.
pub struct SetupPlan<'a> {
    pub kind: ChangeKind,
    pub paths: &'a Paths,
    pub manager: ServiceManager,
    pub record: SetupRecord,
    /// The value for [`SetupRecord::request`].
    pub request: Option<String>,
    pub steps: Vec<SetupStep>,
    /// Undoing the steps would do harm, so they are neither interrupted nor undone.
    pub is_final: bool,
    pub units: BTreeMap<String, UnitState>,
}

impl<'a> SetupPlan<'a> {
    /// Begins an empty plan, if this user can set this machine up.
    pub fn new(kind: ChangeKind, paths: &'a Paths) -> Result<SetupPlan<'a>> {
        let manager = service_manager(paths)?;
        let record = SetupRecord::read(paths)?;
        ensure!(
            record.kept_groups.is_none(),
            "`systole leave` was interrupted on this machine; run it again first"
        );
        Ok(SetupPlan {
            kind,
            paths,
            manager,
            record,
            request: None,
            steps: Vec::new(),
            is_final: false,
            units: BTreeMap::new(),
        })
    }

    /// Returns whether a daemon is running on this machine.
    pub fn daemon_runs(&self) -> bool {
        running::pid(&self.paths.run_dir).is_some()
    }

    /// Returns the three installed files, with any later edits, if the same request has written them.
    pub fn files_of_earlier_run(&self) -> Option<ClusterFiles> {
        if self.record.request != self.request {
            return None;
        }
        ClusterFiles::from_sources(&host_facts::sources(self.paths)).ok()
    }

    /// Returns whether the daemon has to wait for `systole replica setup --start`. That replaces
    /// data, so it is left to the operator.
    pub fn awaits_replica(&self, configuration: &Configuration) -> bool {
        let mut resources = configuration
            .groups
            .iter()
            .flat_map(|group| &group.resources);
        self.kind != ChangeKind::Start
            && !self.daemon_runs()
            && resources.any(|it| it.replica_script.is_some())
    }

    /// Returns whether a daemon has run with the installed files.
    pub fn has_run(&self) -> bool {
        self.paths.missing_configuration().is_none()
            && accepted::text(&self.paths.state_dir, "ha.cf").is_some()
    }

    /// Adds all steps for a node.
    pub fn set_up_node(&mut self, node: &NodePlan, files: &ClusterFiles) -> Result<()> {
        let configuration = &node.configuration;
        if self.awaits_replica(configuration) {
            // After a reboot, the daemon could not start the group without the replica.
            if !self.has_run() {
                self.disable(DAEMON)?;
            }
            return self.write(&files.named());
        }

        let sources = files.sources(&self.paths.config());
        let mut autostarts =
            units::autostarts(&sources, host_facts::gather_facts(self.paths, &sources));
        self.require_lasting_names(configuration, &autostarts)?;
        // The adoption comes before the files, so that no daemon can start without it.
        let to_stop = self.plan_adoption(configuration, &mut autostarts)?;
        self.write(&files.named())?;

        let has_store = matches!(configuration.witness, Some(WitnessConfig::Store(_)));
        if has_store && !self.daemon_runs() && self.kind != ChangeKind::Start {
            self.steps.push(SetupStep::SetUpWitness);
        }
        if self.manager == ServiceManager::OpenRc {
            eprintln!(
                "Only Systole may start the services. For each one, run: rc-update del SERVICE"
            );
        }
        for Autostart { unit, .. } in autostarts {
            self.disable(&unit)?;
        }
        for unit in to_stop {
            self.stop(&unit)?;
        }
        self.start_daemon()
    }

    /// Fails if disabling a unit would delete the name by which the daemon starts it.
    fn require_lasting_names(
        &self,
        configuration: &Configuration,
        autostarts: &[Autostart],
    ) -> Result<()> {
        if self.manager != ServiceManager::Systemd {
            return Ok(());
        }
        for resource in configuration.groups.iter().flat_map(|it| &it.resources) {
            if let Some(alias) = units::unit_of(resource)
                && autostarts.iter().any(|it| it.word == resource.word)
                && let Some(unit) = units::behind_alias(alias)?
            {
                bail!(
                    "{alias} is an alias that ends when {unit} is disabled at boot, so this node could not start \
                     it. Write {unit} in haresources instead; for `join`, then get a new line with: systole invite"
                );
            }
        }
        Ok(())
    }

    /// Leaves the groups whose home is this node to the daemon, with their `autostarts`. Returns the
    /// units of the other groups.
    fn plan_adoption(
        &mut self,
        configuration: &Configuration,
        autostarts: &mut Vec<Autostart>,
    ) -> Result<BTreeSet<String>> {
        if self.daemon_runs() {
            return Ok(BTreeSet::new());
        }

        let pending = adoption::read(&self.paths.state_dir)?;
        let mut adopted = BTreeSet::new();
        let mut others = BTreeSet::new();
        for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
            let label = settings.label().to_owned();
            let is_first = group.home == configuration.core.me
                && matches!(self.kind, ChangeKind::Init | ChangeKind::Start);
            let units = cold_units(group, autostarts);
            if !is_first {
                others.extend(units);
                continue;
            }
            if !PendingAdoption::is_possible(group) {
                self.steps.push(SetupStep::Interrupt { group: label });
                others.extend(units);
                continue;
            }

            let starts_group = |it: &mut Autostart| {
                group
                    .resources
                    .iter()
                    .any(|resource| resource.word == it.word)
            };
            let enabled: Vec<String> = autostarts
                .extract_if(.., starts_group)
                .map(|it| it.unit)
                .collect();
            for unit in units.iter().chain(&enabled) {
                self.observe(unit)?;
            }
            adopted.extend(units);
            if !pending.iter().any(|entry| entry.covers(group)) {
                let mut entry = PendingAdoption::new(group, enabled);
                let addresses: Vec<_> = network::addresses_of(group).collect();
                entry.has_address = !kernel::present(&addresses)?.is_empty();
                self.steps.push(SetupStep::Adopt {
                    group: label,
                    entry,
                });
            }
        }
        Ok(&others - &adopted)
    }

    /// Adds a step for each file that does not exist yet.
    pub fn write(&mut self, files: &[(&str, &FileContents)]) -> Result<()> {
        for (name, file) in files {
            let path = self.paths.config().join(name);
            if files::symlink_metadata(&path)?.is_none() {
                self.steps.push(SetupStep::WriteFile(path, (*file).clone()));
            }
        }
        Ok(())
    }

    /// Adds a step for each script that does not exist yet.
    pub fn write_scripts(&mut self, scripts: &[Script]) -> Result<()> {
        let directory = self.paths.config();
        for script in scripts {
            let path = script.path(&directory);
            match script.state(&directory)? {
                ScriptState::Missing => self
                    .steps
                    .push(SetupStep::WriteScript(path, script.clone())),
                ScriptState::Different => eprintln!(
                    "warning: this node keeps its own, different {}.",
                    path.display()
                ),
                ScriptState::Same => {}
            }
        }
        Ok(())
    }

    /// Adds the steps that enable and start the daemon, as far as they are needed.
    pub fn start_daemon(&mut self) -> Result<()> {
        if self.observe(DAEMON)?.is_some_and(|state| !state.enabled) {
            self.steps.push(SetupStep::Enable(DAEMON.to_owned()));
        }
        if !self.daemon_runs() {
            self.steps.push(SetupStep::StartDaemon);
        }
        Ok(())
    }

    /// Adds a step if the unit starts at boot.
    pub fn disable(&mut self, unit: &str) -> Result<()> {
        if self.observe(unit)?.is_some_and(|state| state.enabled) {
            self.steps.push(SetupStep::Disable(unit.to_owned()));
        }
        Ok(())
    }

    /// Adds a step if the unit runs.
    pub fn stop(&mut self, unit: &str) -> Result<()> {
        if self.observe(unit)?.is_some_and(|state| state.active) {
            self.steps.push(SetupStep::Stop(unit.to_owned()));
        }
        Ok(())
    }

    /// Records and returns the state of a unit. `None` without systemd.
    fn observe(&mut self, unit: &str) -> Result<Option<UnitState>> {
        if self.manager != ServiceManager::Systemd {
            return Ok(None);
        }
        let state = UnitState::of(unit)?;
        self.units.insert(unit.to_owned(), state);
        Ok(Some(state))
    }
}

/// Returns the units of a group that must not run on a standby.
fn cold_units(group: &ResourceGroup, autostarts: &[Autostart]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for resource in group
        .resources
        .iter()
        .filter(|it| it.options.warm != Some(true))
    {
        found.extend(units::unit_of(resource).map(str::to_owned));
        let enabled = autostarts.iter().filter(|it| it.word == resource.word);
        found.extend(enabled.map(|it| it.unit.clone()));
    }
    found
}

/// Returns the service manager, if this user can make it start a daemon that uses `paths`.
pub fn service_manager(paths: &Paths) -> Result<ServiceManager> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "only root can set up or leave a cluster: run this with sudo"
    );
    let manager = ServiceManager::installed()
        .context("neither systemd nor OpenRC has a systoled service on this machine; install the package first")?;
    let unit = directories::of_next(Paths {
        config_dir: None,
        state_dir: STATE_DIR.into(),
        run_dir: RUN_DIR.into(),
    });
    let resolve = |path: &PathBuf| fs::canonicalize(path).unwrap_or_else(|_| path.clone());
    for (given, used) in [
        (paths.config(), unit.config()),
        (paths.run_dir.clone(), unit.run_dir),
    ] {
        ensure!(
            resolve(&given) == resolve(&used),
            "the systoled service uses {}, not {}; omit the option, or change the service first",
            used.display(),
            given.display()
        );
    }
    Ok(manager)
}
