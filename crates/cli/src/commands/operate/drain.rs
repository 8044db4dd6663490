//! `systole drain` and `systole undrain`.

use super::switchover::{MOVE_TIMEOUT, report, request_with_progress};
use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use clap::Args;
use std::process::ExitCode;
use systole_config::find_node;
use systole_host::paths::Paths;
use systole_protocol::FindingKind;
use systole_protocol::finding_key::with_key;
use systole_protocol::health::joined;
use systole_protocol::text::clean;
use systole_types::readiness::node::{GroupReadiness, NodeReadiness};
use systole_types::{ClusterRequest, ClusterStatus, GroupSelection, NodeName};

/// Arguments of `systole drain` and `systole undrain`.
#[derive(Debug, Clone, Args)]
pub struct DrainArgs {
    /// The node [default: this node]
    node: Option<String>,
}

impl DrainArgs {
    fn node(&self, status: &ClusterStatus) -> Result<NodeName, ClientError> {
        let Some(name) = &self.node else {
            return Ok(status.node.clone());
        };
        let nodes: Vec<NodeName> = status.nodes.iter().map(|node| node.name.clone()).collect();
        find_node(&nodes, name).cloned().ok_or_else(|| {
            let name = clean(name, 200);
            ClientError::Refused(format!(
                "unknown node {name}; the nodes are {}",
                joined(&nodes)
            ))
        })
    }
}

/// Runs `systole drain`.
pub fn drain(arguments: &DrainArgs, paths: &Paths) -> ExitCode {
    report(drain_and_move(arguments, paths))
}

/// Runs `systole undrain`.
pub fn undrain(arguments: &DrainArgs, paths: &Paths) -> ExitCode {
    let current = ControlClient::of(paths).request(StatusQuery);
    report(current.and_then(|current| set_drained(&arguments.node(&current.status)?, false, paths)))
}

fn set_drained(node: &NodeName, on: bool, paths: &Paths) -> Result<String, ClientError> {
    let request = ClusterRequest::Drain {
        node: node.clone(),
        on,
    };
    ControlClient::of(paths)
        .within(MOVE_TIMEOUT)
        .request(request)
}

fn drain_and_move(arguments: &DrainArgs, paths: &Paths) -> Result<String, ClientError> {
    let before = ControlClient::of(paths).request(StatusQuery)?.status;
    let node = arguments.node(&before)?;
    let was_drained = before.nodes.iter().any(|it| it.name == node && it.drained);
    refuse_risks(&before, &node)?;
    let confirmation = set_drained(&node, true, paths)?;

    let moved = move_groups(&node, paths);
    // A drain that stayed in force would move the groups later, when nobody expects it.
    if !was_drained && matches!(moved, Err(ClientError::Refused(_) | ClientError::Undone(_))) {
        match set_drained(&node, false, paths) {
            Ok(_) => eprintln!("{node} is not drained, because its groups could not move"),
            Err(error) => eprintln!("{node} may still be drained: {error}"),
        }
    }
    moved.map(|()| confirmation)
}

/// The preparation of a move lets risks pass, but a drain leaves the groups on their new node for long.
fn refuse_risks(status: &ClusterStatus, node: &NodeName) -> Result<(), ClientError> {
    let risk = |target: &NodeReadiness| match &target.readiness {
        Some(GroupReadiness::NotReady(reason))
            if FindingKind::RISKS
                .iter()
                .any(|kind| kind.has_key(&reason.key)) =>
        {
            let text = with_key(&reason.text, &reason.key);
            Some(format!("{} is not ready: {text}", target.node))
        }
        _ => None,
    };

    for group in &status.groups {
        if !group.active_nodes.contains(node) || group.follows.is_some() {
            continue;
        }
        let targets = group.readiness.iter().filter(|it| it.node != *node);
        let risks: Option<Vec<String>> = targets.map(risk).collect();
        if let Some(risks) = risks.filter(|risks| !risks.is_empty()) {
            return Err(ClientError::Refused(clean(&risks.join("; "), 2000)));
        }
    }
    Ok(())
}

fn move_groups(node: &NodeName, paths: &Paths) -> Result<(), ClientError> {
    let status = ControlClient::of(paths).request(StatusQuery)?.status;
    let mut moves = Vec::new();
    for group in status
        .groups
        .iter()
        .filter(|group| group.active_nodes.contains(node))
    {
        let label = clean(group.label(), 200);
        if group.follows.is_some() {
            println!("{label} stays on {node} until your application elects another leader");
        } else if group.only_on.len() == 1 {
            println!("{label} stays on {node}, the only node that `#@ nodes=` allows");
        } else {
            moves.push(ClusterRequest::Move {
                group: group.key.clone(),
                node: status.node.clone(),
            });
        }
    }
    if *node == status.node && !moves.is_empty() {
        moves = vec![ClusterRequest::Standby {
            which: GroupSelection::All,
        }];
    }

    for request in moves {
        println!("{}", request_with_progress(request, MOVE_TIMEOUT, paths)?);
    }
    Ok(())
}
