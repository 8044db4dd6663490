//! `systole replica setup --start`: finishes the installation that `init` or `join` left to the
//! replica setup.

use super::contact;
use super::files::ClusterFiles;
use super::installation::{self, unchanged};
use super::steps::SetupPlan;
use crate::commands::plan::consent::ConsentArgs;
use crate::commands::plan::{ChangeKind, NodePlan, Overrides};
use anyhow::Result;
use systole_config::Configuration;
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_types::NodeName;

/// Takes the services over from the service manager, and starts the daemon.
pub fn after_replica_setup(paths: &Paths) -> Result<()> {
    let plan = plan(paths).map_err(unchanged)?;
    let message =
        "The group starts as soon as both daemons run. To see the progress, run: systole status";

    let outcome =
        installation::carry_out(&plan, ConsentArgs::default(), || Ok(message.to_owned()))?;
    eprintln!("{}", outcome.message);
    Ok(())
}

/// The peer's first copy can take hours, in which a daemon would declare it dead, and might fence it.
/// So the node that has the data waits for the peer's daemon.
fn plan(paths: &Paths) -> Result<SetupPlan<'_>> {
    let mut plan = SetupPlan::new(ChangeKind::Start, paths)?;
    let sources = host_facts::sources(paths);
    let node = NodePlan::make(plan.kind, paths, &sources, Overrides::of_force(true))?;
    node.print_warnings();

    if let Some(peer) = awaited_peer(&node.configuration)
        && !plan.daemon_runs()
    {
        eprintln!(
            "Waiting for {peer}. Run this there: systole replica setup --start\nYour services keep running. You \
             can press Ctrl-C, and repeat this command later.\nIf {peer} has finished and nothing happens here, \
             allow the heartbeats (UDP, by default port 694) in the firewall."
        );
        contact::listen(&node, None)?;
    }
    plan.set_up_node(&node, &ClusterFiles::from_sources(&sources)?)?;
    Ok(plan)
}

/// Returns the peer, if this is the home node of the first replicated group. At most one node waits
/// for the other.
fn awaited_peer(configuration: &Configuration) -> Option<&NodeName> {
    let core = &configuration.core;
    let home = core
        .groups
        .iter()
        .find(|group| group.replica.is_some())?
        .home()?;
    core.nodes
        .iter()
        .find(|node| **node != core.me && *home == core.me)
}
