//! `systole invite`: prints an invitation with this node's current configuration.

use super::files::ClusterFiles;
use super::invitation::Invitation;
use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use crate::commands::plan::attachments::Attachments;
use crate::commands::plan::consent::{ChangeOutcome, ConsentArgs};
use crate::commands::setup::replica;
use anyhow::{Context, Result, ensure};
use std::process::ExitCode;
use systole_host::machine::{host_facts, running};
use systole_host::paths::Paths;
use systole_host::state::accepted;
use systole_types::NodeState;
use systoled::witness::configs::is_witness_host;

/// Runs `systole invite`.
pub fn run(paths: &Paths) -> ExitCode {
    ConsentArgs::default().finish(invite(paths))
}

fn invite(paths: &Paths) -> Result<ChangeOutcome> {
    ensure!(
        !is_witness_host(paths),
        "this machine is a witness; run this command on a cluster node"
    );
    ensure!(
        paths.missing_configuration().is_none(),
        "this machine is in no cluster; to create one, run: systole init"
    );
    let (sources, facts) = host_facts::gather(paths);
    let files = ClusterFiles::from_sources(&sources)?;
    let configuration = systole_config::read(&sources, &facts).configuration;
    let configuration =
        configuration.context("the configuration has errors; to see them, run: systole check")?;
    let has_run = running::pid(&paths.run_dir).is_some()
        || accepted::text(&paths.state_dir, "ha.cf").is_some();
    let nodes = match ControlClient::of(paths).request(StatusQuery) {
        // With replicated data, the first daemon starts only after the peer has joined.
        Err(ClientError::NoDaemon { .. }) if !has_run => Vec::new(),
        report => report?.status.nodes,
    };
    ensure!(
        running::uses_current_configuration(paths) != Some(false),
        "the configuration has changed since the daemon read it; first run `systole apply`, or on each node: systole reload"
    );
    let online = nodes
        .iter()
        .filter(|node| !node.me && matches!(node.state, NodeState::Up | NodeState::Active));
    let online_peers = online.map(|node| node.name.clone()).collect();

    let mut resources = configuration
        .groups
        .iter()
        .flat_map(|group| &group.resources);
    let attachments = Attachments {
        awaits_replica: !has_run && resources.any(|resource| resource.replica_script.is_some()),
        volumes: replica::plan::describe(&configuration, paths)?,
        ..Attachments::collect(&configuration, &sources)?
    };
    let invitation = Invitation {
        attachments,
        sender: configuration.core.me,
        online_peers,
        files,
    };
    Ok(ChangeOutcome {
        message: instructions("the new machine"),
        invitation: Some(invitation.encode()),
        ..ChangeOutcome::default()
    })
}

/// Explains the invitation that is printed next.
pub(super) fn instructions(machines: &str) -> String {
    format!(
        "On {machines}, run `systole join` and paste the line below.\n\
         Keep it secret: it contains the cluster's key, and is valid until you run `systole keys rotate`."
    )
}
