//! `systole leave`: turns a node or a witness back into a plain server.
//!
//! This file decides what becomes of each group, and `steps` makes the changes. The decision is
//! recorded first, because it needs the daemon, which the first step stops.

mod steps;

use super::installation::unchanged;
use super::record::SetupRecord;
use super::steps::service_manager;
use super::units::{self, DAEMON, KEEPALIVED, UnitState};
use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use crate::commands::plan::consent::{ChangeOutcome, ConsentArgs};
use crate::commands::plan::{self, interrupt, network};
use crate::commands::setup::replica::remove;
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use std::process::ExitCode;
use steps::LeaveStep;
use systole_config::{
    AuthKeys, Configuration, ResourceGroup, ResourceKind, StoreLocation, WitnessConfig, redact_line,
};
use systole_drivers::services::replica::verbs::ReplicaScript;
use systole_host::config_files;
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::{host_facts, running, scripts};
use systole_host::paths::Paths;
use systole_host::state::change::{self, ChangeState};
use systole_host::state::{accepted, adoption};
use systole_io::files;
use systole_types::{ClusterStatus, GroupId, NodeState};
use systoled::witness::configs::{PAIRS_DIRECTORY, is_witness_host};

/// Arguments of `systole leave`.
#[derive(Debug, Args)]
pub struct LeaveArgs {
    /// The node that keeps the groups that run nowhere, unless the write grant names one
    #[arg(long, value_name = "NODE")]
    primary: Option<String>,
    /// Continue even if a stopped resource cannot be started, because it is no systemd unit
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

/// What becomes of a group on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GroupFate {
    /// The machine keeps the services, the addresses and the writable data.
    Kept,
    /// Systole has never started the group, and the services run as they did before.
    Untouched,
    Dropped,
}

struct LeavePlan<'a> {
    arguments: &'a LeaveArgs,
    paths: &'a Paths,
    manager: ServiceManager,
    record: SetupRecord,
    status: Option<Box<ClusterStatus>>,
    steps: Vec<LeaveStep<'a>>,
    /// The units of groups whose volume stays on another node.
    units_without_data: Vec<&'a str>,
    /// What the operator must know afterwards.
    notes: Vec<String>,
}

/// Runs `systole leave`.
pub fn run(arguments: &LeaveArgs, paths: &Paths) -> ExitCode {
    arguments.consent.finish(leave(arguments, paths))
}

fn leave(arguments: &LeaveArgs, paths: &Paths) -> Result<ChangeOutcome> {
    let manager = service_manager(paths)?;
    let node = node_configuration(paths).map_err(unchanged)?;
    let make_plan = || -> Result<LeavePlan<'_>> {
        let mut plan = LeavePlan {
            arguments,
            paths,
            manager,
            record: SetupRecord::read(paths)?,
            status: None,
            steps: Vec::new(),
            units_without_data: Vec::new(),
            notes: vec!["This machine is a plain server.".to_owned()],
        };
        plan.fill(node.as_ref()).map_err(unchanged)?;
        Ok(plan)
    };
    let mut plan = make_plan()?;

    let lines: Vec<String> = plan.steps.iter().map(LeaveStep::to_string).collect();
    let stops = running::pid(&paths.run_dir).is_some() || node.is_some();
    if let Some(dry_run) = arguments.consent.review(&lines, stops).map_err(unchanged)? {
        return Ok(dry_run);
    }

    // The copies can take hours, in which the cluster may change.
    if plan.steps.iter().any(LeaveStep::is_preparation) {
        for step in plan.steps.iter().filter(|step| step.is_preparation()) {
            step.perform(paths).map_err(unchanged)?;
        }
        plan = make_plan()?;
        plan.steps.retain(|step| !step.is_preparation());
    }

    // Half of these steps would leave the site down, so no signal ends them.
    interrupt::defer()?;
    plan.record.write(paths)?;
    let mut groups = plan.status.iter().flat_map(|status| &status.groups);
    if !plan.unmounts_volume() && groups.any(|group| group.here.runs()) {
        change::open(
            &paths.run_dir,
            "leave",
            &running::node(paths),
            ChangeState::Leaving,
        )
        .with_context(|| format!("cannot write to {}", paths.run_dir.display()))?;
    }
    for step in &plan.steps {
        if let Err(error) = step.perform(paths) {
            bail!("cannot {step}: {error:#}\nFix the cause, then run `systole leave` again.");
        }
    }
    SetupRecord::default().write(paths)?;
    Ok(ChangeOutcome::of(lines, plan.notes.join("\n")))
}

/// Returns the configuration in use. `None` on a witness, and if no daemon has ever accepted the files.
fn node_configuration(paths: &Paths) -> Result<Option<(Configuration, AuthKeys)>> {
    if is_witness_host(paths) {
        return Ok(None);
    }

    let running = plan::accepted_configuration(paths).filter(|it| it.configuration.is_some());
    let parsed = running.or_else(|| {
        let sources = config_files::load(paths).files.ok()?.sources;
        Some(systole_config::read(
            &sources,
            &host_facts::gather_facts(paths, &sources),
        ))
    });
    let node = parsed.and_then(|parsed| parsed.configuration.zip(parsed.authkeys));
    let is_in_use = running::pid(&paths.run_dir).is_some()
        || (has_run(paths) && paths.missing_configuration().is_none());
    ensure!(
        node.is_some() || !is_in_use,
        "the configuration has errors, so the services are unknown; see: systole check"
    );
    Ok(node)
}

fn has_run(paths: &Paths) -> bool {
    accepted::text(&paths.state_dir, "ha.cf").is_some()
}

impl<'a> LeavePlan<'a> {
    /// Returns whether the daemon must stop the services, instead of leaving them running.
    fn unmounts_volume(&self) -> bool {
        let mut groups = self.status.iter().flat_map(|status| &status.groups);
        groups.any(|group| {
            group.here.is_held() && group.replica.as_ref().is_some_and(|it| it.volume.is_some())
        })
    }

    fn fill(&mut self, node: Option<&'a (Configuration, AuthKeys)>) -> Result<()> {
        let is_configured = self.paths.missing_configuration().is_none();
        if !is_configured && self.record == SetupRecord::default() {
            return Ok(());
        }

        let other_pairs = files::list(self.paths.config().join(PAIRS_DIRECTORY))?;
        if node.is_none() && other_pairs.is_some_and(|pairs| !pairs.is_empty()) {
            self.notes = vec![format!(
                "systoled keeps running, as the witness of the clusters in {PAIRS_DIRECTORY}."
            )];
        } else {
            self.steps.push(LeaveStep::StopDaemon(self.manager));
        }

        match node {
            Some((configuration, keys)) => self.release_groups(configuration, keys)?,
            None if is_witness_host(self.paths) => self.notes.push(
                "A cluster that goes on cannot fail over until you remove or replace its `#@ witness` line.".to_owned(),
            ),
            None => {}
        }
        self.restore_other_units()?;
        self.steps.push(LeaveStep::RemoveFiles);
        Ok(())
    }

    fn release_groups(
        &mut self,
        configuration: &'a Configuration,
        keys: &'a AuthKeys,
    ) -> Result<()> {
        self.status = match ControlClient::of(self.paths).request(StatusQuery) {
            Ok(report) => Some(report.status),
            Err(ClientError::NoDaemon { .. }) => None,
            Err(error) => return Err(error.into()),
        };
        self.check_cluster()?;

        let mut kept: Vec<GroupId> = Vec::new();
        let mut copies = Vec::new();
        for group in &configuration.groups {
            let fate = self.fate(group, configuration)?;
            if fate == GroupFate::Kept {
                kept.push(group.id);
            }

            self.release_addresses(group, fate);

            let is_current = match fate {
                GroupFate::Untouched => group.home == configuration.core.me,
                fate => fate == GroupFate::Kept,
            };
            let replicas = ReplicaScript::of(group, configuration);
            for script in replicas.filter(|it| scripts::has_protocol_2(&it.path)) {
                if script.is_volume && fate == GroupFate::Kept {
                    let script = script.clone();
                    copies.push(LeaveStep::CopyFromVolume {
                        script,
                        group,
                        keys,
                    });
                }
                self.steps.push(LeaveStep::RemoveReplica {
                    script,
                    group,
                    keys,
                    is_current,
                });
            }
            if fate == GroupFate::Kept {
                self.keep_services(group)?;
            }
            if fate == GroupFate::Dropped && group.resources.iter().any(|it| it.is_volume()) {
                self.units_without_data
                    .extend(group.resources.iter().filter_map(units::unit_of));
            }
        }
        self.steps.splice(..0, copies);
        self.record.kept_groups = Some(kept);

        if let Some(WitnessConfig::Store(StoreLocation::Ssh { login, .. })) = &configuration.witness
        {
            self.notes.push(format!(
                "You can delete this node's line from .ssh/authorized_keys of {login}."
            ));
        }
        Ok(())
    }

    /// Refuses if stopping the daemon would move a group, or leave it in an unknown state.
    fn check_cluster(&mut self) -> Result<()> {
        let Some(status) = &self.status else {
            return Ok(());
        };
        ensure!(
            status.maintenance.is_none(),
            "the cluster is in maintenance; first run: systole maintenance off"
        );

        let is_active = status.groups.iter().any(|group| group.here.is_held());
        for peer in status.nodes.iter().filter(|node| !node.me) {
            let name = &peer.name;
            if matches!(peer.state, NodeState::Up | NodeState::Active) {
                ensure!(
                    !is_active,
                    "this node is active, and {name} would take over. To keep the site here, first run `systole \
                     leave` on {name}. To keep it on {name}, first run here: systole standby"
                );
                self.notes.push(format!("{name} is still in the cluster. Run `systole leave` there too, or replace this node."));
            } else if is_active {
                self.notes.push(format!(
                    "Unless {name} has left already, run there as soon as it is back: systole leave --primary {}",
                    status.node
                ));
            }
        }
        Ok(())
    }

    fn fate(&self, group: &ResourceGroup, configuration: &Configuration) -> Result<GroupFate> {
        let kept_if = |is_kept| {
            if is_kept {
                GroupFate::Kept
            } else {
                GroupFate::Dropped
            }
        };
        let recorded = self
            .record
            .kept_groups
            .as_ref()
            .map(|kept| kept.contains(&group.id));
        let mut groups = self.status.iter().flat_map(|status| &status.groups);
        let status = groups.find(|it| it.group == group.id);
        if let Some(status) = status
            && (status.here.is_held() || !status.active_nodes.is_empty())
        {
            return Ok(kept_if(status.here.runs()));
        }

        let is_pending = adoption::read(&self.paths.state_dir)?
            .iter()
            .any(|it| it.covers(group));
        let is_new = self.record.request.is_some() && !has_run(self.paths);
        if recorded != Some(true) && (is_pending || is_new) {
            return Ok(GroupFate::Untouched);
        }
        if let Some(is_kept) = recorded {
            return Ok(kept_if(is_kept));
        }

        let addresses: Vec<_> = network::addresses_of(group).collect();
        let named = self.arguments.primary.as_deref();
        if named.is_none()
            && !network::probe(&addresses)
                .context("cannot send ARP probes")?
                .is_empty()
        {
            return Ok(GroupFate::Dropped);
        }
        let has_replica = group.resources.iter().any(|it| it.replica_script.is_some());
        ensure!(
            named.is_some() || has_replica,
            "{} runs nowhere. Name the node that is to keep it: systole leave --primary NODE",
            redact_line(&group.key)
        );
        Ok(kept_if(remove::has_current_data(
            group,
            &configuration.core,
            named,
            self.paths,
        )?))
    }

    fn release_addresses(&mut self, group: &ResourceGroup, fate: GroupFate) {
        if self.record.units.contains_key(KEEPALIVED) {
            return;
        }

        for address in network::addresses_of(group) {
            let ip = address.ip;
            if fate != GroupFate::Kept {
                self.notes.push(format!(
                    "This machine does not have the service address {ip}."
                ));
                continue;
            }
            self.notes.push(format!(
                "The service address {ip} stays on this machine ONLY UNTIL THE NEXT REBOOT. Add it to the network \
                 configuration, or point DNS and all clients to this machine's own address."
            ));
            // Visitors wait for it, so it comes right after the stop of the daemon.
            self.steps.insert(1, LeaveStep::KeepAddress(address));
        }
    }

    fn keep_services(&mut self, group: &ResourceGroup) -> Result<()> {
        let mut groups = self.status.iter().flat_map(|status| &status.groups);
        let runs =
            !self.unmounts_volume() && groups.any(|it| it.group == group.id && it.here.runs());

        for resource in &group.resources {
            let is_removable = resource
                .replica_script
                .as_deref()
                .is_some_and(scripts::has_protocol_2);
            if is_removable || matches!(resource.kind, ResourceKind::Address | ResourceKind::MailTo)
            {
                continue;
            }

            if let (ResourceKind::Compose, [directory]) = (&resource.kind, &resource.arguments[..])
            {
                self.steps.push(LeaveStep::ReleaseProject(directory.into()));
                continue;
            }

            let Some(unit) =
                units::unit_of(resource).filter(|_| self.manager == ServiceManager::Systemd)
            else {
                if self.record.units.contains_key(KEEPALIVED) {
                    continue;
                }
                if runs {
                    let word = redact_line(&resource.word);
                    self.notes.push(format!(
                        "{word} keeps running, but you must make it start at boot."
                    ));
                    continue;
                }
                // The later resources may depend on it, as on a file system.
                let text = format!(
                    "{} is no systemd unit, so it and the services after it stay stopped until you start them",
                    redact_line(&resource.word)
                );
                ensure!(self.arguments.force, "{text}. To accept that, add --force");
                self.notes.push(format!("{text}."));
                return Ok(());
            };

            // The built-in driver runs Apache outside its unit.
            let active =
                !runs || resource.kind != ResourceKind::Apache || UnitState::of(unit)?.active;
            let enabled = self
                .record
                .units
                .get(unit)
                .is_none_or(|before| before.enabled);
            if !enabled {
                self.notes.push(format!("As before the setup, {unit} does not start at boot. To change that, run: systemctl enable {unit}"));
            }
            self.steps.push(LeaveStep::SetUnit(
                unit.to_owned(),
                UnitState { enabled, active },
            ));
        }
        Ok(())
    }

    /// Enables the remaining units as before. A former standby starts none, because they would serve
    /// outdated data or compete with the active node.
    fn restore_other_units(&mut self) -> Result<()> {
        let keeps_groups = self
            .record
            .kept_groups
            .as_ref()
            .is_some_and(|kept| !kept.is_empty());
        for (unit, before) in self.record.units.iter().filter(|(unit, _)| *unit != DAEMON) {
            let is_planned = |step: &LeaveStep| matches!(step, LeaveStep::SetUnit(planned, _) if planned == unit);
            if self.steps.iter().any(is_planned) {
                continue;
            }

            if self.units_without_data.contains(&unit.as_str()) {
                self.notes.push(format!(
                    "{unit} is not enabled at boot, because its data have stayed on the other node."
                ));
                continue;
            }

            let current = UnitState::of(unit)?;
            let wanted = UnitState {
                enabled: before.enabled || current.enabled,
                active: current.active || (unit == KEEPALIVED && keeps_groups),
            };
            if before.active && !wanted.active {
                self.notes.push(format!("{unit} ran before the setup. If it should run here again: systemctl start {unit}"));
            }
            if wanted != current {
                self.steps.push(LeaveStep::SetUnit(unit.clone(), wanted));
            }
        }
        Ok(())
    }
}
