//! `systole import switch`: replaces keepalived on this node, first on the backup and then on the
//! master. In between, ARP probes keep Systole from taking the master's addresses.

use super::contact;
use super::distance;
use super::files::ClusterFiles;
use super::installation::{self, unchanged};
use super::steps::{SetupPlan, SetupStep};
use super::units::{self, KEEPALIVED, UnitState};
use crate::commands::plan::consent::{ChangeOutcome, ConsentArgs};
use crate::commands::plan::{ChangeKind, NodePlan, Overrides, network};
use anyhow::{Context, Result, ensure};
use clap::Args;
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;
use systole_config::AddressSpec;
use systole_drivers::network::kernel;
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::{host_facts, keepalived};
use systole_host::paths::Paths;
use systole_types::NodeName;

const CONTACT_TIMEOUT: Duration = Duration::from_secs(20);

/// Arguments of `systole import switch`.
#[derive(Debug, Args)]
pub struct SwitchArgs {
    #[command(flatten)]
    consent: ConsentArgs,
    /// Continue even if a check fails, or the peer is not seen
    #[arg(long)]
    force: bool,
}

/// Runs `systole import switch`.
pub fn run(arguments: &SwitchArgs, paths: &Paths) -> ExitCode {
    arguments.consent.finish(switch(arguments, paths))
}

fn switch(arguments: &SwitchArgs, paths: &Paths) -> Result<ChangeOutcome> {
    let (plan, node, peer) = plan(arguments.force, paths).map_err(unchanged)?;
    installation::carry_out(&plan, arguments.consent, || {
        let Some(peer) = &peer else {
            return Ok("Systole has replaced keepalived on this node. Run the same command on each node that still has it.".to_owned());
        };
        contact::wait_as_node(&node.configuration, &[peer], paths, CONTACT_TIMEOUT)
    })
}

/// Also returns a peer that has been switched already.
fn plan(force: bool, paths: &Paths) -> Result<(SetupPlan<'_>, NodePlan, Option<NodeName>)> {
    let mut plan = SetupPlan::new(ChangeKind::Switch, paths)?;
    let sources = host_facts::sources(paths);
    ClusterFiles::from_sources(&sources)
        .context("first copy the files of `systole import keepalived` to this node")?;
    let node = NodePlan::make(plan.kind, paths, &sources, Overrides::of_force(force))?;
    node.print_warnings();

    let configuration = &node.configuration;
    let has_unit = plan.manager == ServiceManager::Systemd && UnitState::of(KEEPALIVED)?.active;
    ensure!(
        has_unit || keepalived::problems(&configuration.service_addresses()).is_empty(),
        "keepalived runs, but not as the systemd unit keepalived.service; stop it yourself first"
    );

    if !force {
        ensure_no_virtual_servers(paths, &configuration.core.me)?;
        ensure_all_are_imported(&configuration.service_addresses())?;
        let interfaces =
            host_facts::interfaces::list_stable().context("cannot list the network interfaces")?;
        distance::check_timers(configuration, None, &interfaces);
    }

    plan.disable(KEEPALIVED)?;
    for autostart in units::autostarts(&sources, host_facts::gather_facts(paths, &sources)) {
        plan.disable(&autostart.unit)?;
    }
    let mut peer = None;
    if plan.daemon_runs() {
        plan.stop(KEEPALIVED)?;
    } else {
        let timeout = configuration
            .core
            .timing
            .deadtime()
            .max(Duration::from_secs(2));
        peer = contact::listen(&node, Some(timeout))?.map(|heard| heard.name);
        plan_handover(&mut plan, &node, peer.is_some(), force)?;
    }
    plan.start_daemon()?;
    Ok((plan, node, peer))
}

/// Disabling keepalived would remove its IPVS rules.
fn ensure_no_virtual_servers(paths: &Paths, me: &NodeName) -> Result<()> {
    for name in [
        "keepalived-ipvs.conf".to_owned(),
        format!("keepalived-ipvs.{me}.conf"),
    ] {
        let path = paths.config().join(name);
        ensure!(
            !path.try_exists()?,
            "keepalived must keep running for its virtual servers. Instead, replace its keepalived.conf with {}, \
             restart it, and run: systemctl enable --now systoled",
            path.display()
        );
    }
    Ok(())
}

fn ensure_all_are_imported(imported: &[IpAddr]) -> Result<()> {
    for managed in keepalived::managed_addresses() {
        let managed = managed.context("cannot compare with keepalived (--force skips this)")?;
        ensure!(
            imported.contains(&managed.address),
            "keepalived manages {} ({}), which haresources lacks, so it would not fail over. Add it there or \
             import again; to drop it, add --force",
            managed.address,
            managed.location
        );
    }
    Ok(())
}

fn plan_handover(
    plan: &mut SetupPlan<'_>,
    node: &NodePlan,
    peer_has_switched: bool,
    force: bool,
) -> Result<()> {
    let groups = &node.configuration.groups;
    let snapshot = kernel::snapshot()?;
    let (here, elsewhere): (Vec<AddressSpec>, Vec<AddressSpec>) = groups
        .iter()
        .flat_map(network::addresses_of)
        .partition(|it| snapshot.has_ip(it.ip));

    if peer_has_switched {
        // A restarted keepalived begins as a backup. The peer would take the addresses, and then
        // keepalived would take them too.
        plan.is_final = true;
        // With `use_vmac`, the addresses are on an interface that only an orderly stop removes.
        if !here.is_empty()
            && here.iter().all(|address| snapshot.has(address))
            && let Some(tables) = super::keepalived::removable_filters()
        {
            plan.steps
                .push(SetupStep::ReplaceKeepalived(snapshot.find_all(&here)));
            plan.steps
                .extend(tables.into_iter().map(SetupStep::RemovePacketFilter));
            return Ok(());
        }
    } else if !force {
        ensure!(
            here.is_empty() || !elsewhere.is_empty(),
            "this node is the master, and receives no heartbeats from Systole on a peer. Run this command on the \
             backup first. If you have, allow the heartbeats (by default UDP port 694) in this node's firewall"
        );
        let answered = network::probe(&elsewhere).context("cannot send ARP probes")?;
        let all_have_addresses = groups
            .iter()
            .all(|group| network::addresses_of(group).next().is_some());
        ensure!(
            all_have_addresses
                && elsewhere
                    .iter()
                    .all(|address| answered.contains_key(&address.ip)),
            "ARP probes do not show that the master has every group, so both nodes could become active. Stop \
             keepalived on all nodes, then run this command on each with --force. The service is down from that \
             stop until both commands have ended. If a script moves the address at your provider, consider a \
             `route=` and a witness afterwards (providers.md in the manual)"
        );
    }
    plan.stop(KEEPALIVED)
}
