//! `systole replica remove`: determines which node has every commit, then runs the replica script's
//! `remove` action.
//!
//! The record of the write grant is kept: the witness remembers its term numbers, so a later setup
//! must not restart them at 1.

use super::{ConfiguredReplica, ReplicaError, names};
use crate::commands::client::{ClientError, ControlClient};
use std::os::unix::process::CommandExt;
use systole_config::{AuthKeys, ResourceGroup};
use systole_drivers::services::replica::verbs::{ReplicaScript, Verb, variable};
use systole_host::paths::Paths;
use systole_host::state::grants;
use systole_io::files;
use systole_protocol::text::{clean, quoted};
use systole_types::grant::WriteGrant;
use systole_types::vote::NodeIndex;
use systole_types::{ClusterSettings, NodeName};

pub(super) fn run(
    replicas: &[ConfiguredReplica],
    selection: Option<&str>,
    settings: &ClusterSettings,
    named: Option<&str>,
    keys: &AuthKeys,
    paths: &Paths,
) -> Result<(), ReplicaError> {
    match ControlClient::of(paths).reach() {
        Ok(()) => return Err(ReplicaError::DaemonRuns),
        Err(ClientError::NoDaemon { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let Some(first) = replicas.first() else {
        return Ok(());
    };
    let primary = choose_primary(first.group, settings, named, paths)?;
    for replica in replicas {
        replica.run(
            Verb::Remove,
            &variables(&replica.script.secret(keys), *primary == settings.me),
        )?;
    }

    // Without the selection, the command would remove the peer's other replicas too.
    let selection = selection.map_or_else(String::new, |name| format!(" {}", quoted(name)));
    println!(
        "The current data are on {primary}. If not done yet, run on the other node: systole replica remove{selection} --primary {primary}"
    );
    println!(
        "Before you start systoled again, delete {} from haresources on both nodes. To resume replication \
         instead, start its line with the node that has the current data, and run `systole replica setup` on that \
         node, then on the other.",
        names(replicas)
    );
    println!(
        "The group's services stay stopped. To run them without Systole, run on both nodes: systole leave --primary {primary}"
    );
    Ok(())
}

/// Returns whether this node has every commit of a group that runs nowhere. The write grant decides
/// that, or else the operator has `named` the node.
pub fn has_current_data(
    group: &ResourceGroup,
    settings: &ClusterSettings,
    named: Option<&str>,
    paths: &Paths,
) -> anyhow::Result<bool> {
    Ok(*choose_primary(group, settings, named, paths)? == settings.me)
}

/// Runs `remove` or `copy-out` of one replica for `systole leave`. Its output goes to standard error.
pub fn release(
    verb: Verb,
    script: &ReplicaScript,
    group: &ResourceGroup,
    keys: &AuthKeys,
    is_current: bool,
) -> anyhow::Result<()> {
    let replica = ConfiguredReplica {
        group,
        script: script.clone(),
    };
    let status = replica
        .command(verb)?
        .envs(variables(&script.secret(keys), is_current))
        .stdout(std::io::stderr())
        // A dropped terminal must not end the script while the database is down.
        .process_group(0)
        .status()
        .map_err(|error| replica.spawn_error(error))?;

    let word = script.resource.clone();
    anyhow::ensure!(status.success(), ReplicaError::Script { word, verb });
    Ok(())
}

fn variables(secret: &str, is_current: bool) -> [(&str, &str); 2] {
    let current = if is_current { "yes" } else { "no" };
    [(variable::SECRET, secret), (variable::CURRENT, current)]
}

fn choose_primary<'a>(
    group: &ResourceGroup,
    settings: &'a ClusterSettings,
    named: Option<&str>,
    paths: &Paths,
) -> Result<&'a NodeName, ReplicaError> {
    let node = |name: &str| {
        let mut nodes = settings.nodes.iter();
        let found = nodes.find(|node| node.as_str().eq_ignore_ascii_case(name));
        found.ok_or_else(|| ReplicaError::NoSuchNode(clean(name, 100)))
    };
    // Without the record, `--primary` could name the node that lacks commits.
    let saved = files::read(paths.state_dir.join(grants::GRANTS_FILE))
        .map_err(ReplicaError::UnreadableGrant)?;
    let holder = saved.and_then(|saved| grant_holder(group, settings, &saved));

    match (holder, named.map(node).transpose()?) {
        (Some(holder), Some(named)) if holder != named => {
            Err(ReplicaError::GrantIsElsewhere(holder.clone()))
        }
        (holder, named) => holder.or(named).ok_or(ReplicaError::NoGrant),
    }
}

fn grant_holder<'a>(
    group: &ResourceGroup,
    settings: &'a ClusterSettings,
    saved: &[u8],
) -> Option<&'a NodeName> {
    let replica_settings = settings
        .groups
        .iter()
        .find(|it| it.id == group.id)?
        .replica?;
    let records = grants::records(saved)?;
    let grant = records.get(&replica_settings.id)?.term.grant;
    settings
        .nodes
        .iter()
        .find(|node| grant == WriteGrant::Of(NodeIndex::of(node, &settings.nodes)))
}
