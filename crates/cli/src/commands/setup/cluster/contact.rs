//! Waits until a machine that has joined exchanges heartbeats with the cluster, or explains why it
//! does not.

use super::invitation::Invitation;
use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use crate::commands::plan::network::udp_port;
use crate::commands::plan::{NodePlan, interrupt};
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use systole_config::{Configuration, WitnessedCluster};
use systole_host::config_files::keys::wire_keys;
use systole_host::links::LinkSet;
use systole_host::links::background::WakeEvent;
use systole_host::links::resolve::ResolverFallback;
use systole_host::paths::Paths;
use systole_sys::wait::monotonic_ns;
use systole_types::RejectReason;
use systole_types::status::{NodeStatus, PeerProblem};
use systole_types::{NodeName, NodeState};
use systole_wire::WireSession;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The sender of a heartbeat.
pub struct HeardPeer {
    pub name: NodeName,
    /// `None` on a serial link.
    pub address: Option<IpAddr>,
}

/// Opens the links without a daemon, and returns the first peer whose heartbeat arrives.
///
/// # Errors
/// Fails if only heartbeats with another key have arrived by the timeout.
pub fn listen(node: &NodePlan, timeout: Option<Duration>) -> Result<Option<HeardPeer>> {
    let core = &node.configuration.core;
    // Nothing is sent, so the session ID does not matter.
    let mut session = WireSession::new(wire_keys(&node.keys)?, &core.me, &core.nodes, 0);
    let wake_event = WakeEvent::new().context("cannot listen for heartbeats")?;
    let mut links = LinkSet::new(&node.configuration, ResolverFallback::Getent, wake_event);

    let start = Instant::now();
    let mut other_key = None;
    while timeout.is_none_or(|timeout| start.elapsed() < timeout) {
        for failed in links
            .open_due(monotonic_ns())
            .iter()
            .filter(|change| !change.open)
        {
            eprintln!(
                "warning: cannot listen for heartbeats on {}: {}",
                failed.link.0, failed.why
            );
        }
        let mut frames = Vec::new();
        for index in links.readable().map(|(index, _)| index).collect::<Vec<_>>() {
            links.receive(index, &mut session, &mut frames);
        }

        for frame in frames {
            match frame.read {
                Ok(Some(read)) if read.message.from != core.me => {
                    return Ok(Some(HeardPeer {
                        name: read.message.from.clone(),
                        address: frame.from,
                    }));
                }
                Err((_, Some(rejected))) if rejected.why == RejectReason::Key => {
                    other_key = Some(rejected.node)
                }
                _ => {}
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }

    match other_key {
        Some(peer) => bail!(wrong_key(&peer)),
        None => Ok(None),
    }
}

/// Fails unless the cluster's heartbeats reach this machine, which has no daemon yet.
pub fn expect_heartbeats(
    node: &NodePlan,
    sender: &NodeName,
    timeout: Duration,
) -> Result<HeardPeer> {
    eprintln!("Listening up to {} s for {sender}.", timeout.as_secs());
    let configuration = &node.configuration;
    let ports = configuration.links.iter().filter_map(udp_port).collect();
    listen(node, Some(timeout))?.with_context(|| not_heard(sender, &configuration.core.me, &ports))
}

/// Waits until heartbeats pass in both directions between this node's daemon and `peers`.
pub fn wait_as_node(
    configuration: &Configuration,
    peers: &[&NodeName],
    paths: &Paths,
    timeout: Duration,
) -> Result<String> {
    let local = &configuration.core.me;
    let ports = configuration.links.iter().filter_map(udp_port).collect();
    // After initdead, an isolated daemon would declare its peers dead, and might fence them.
    let timeout = timeout.min(configuration.core.timing.initdead() * 2 / 3);
    wait_for(peers, timeout, || {
        let status = ControlClient::of(paths).request(StatusQuery)?.status;
        let mut expected = status
            .nodes
            .iter()
            .filter(|node| peers.contains(&&node.name));
        expected.try_for_each(|peer| check_peer(local, peer, &ports))
    })?;
    Ok(format!(
        "{local} has joined, and exchanges heartbeats with {}. Next, run: systole status",
        list(peers)
    ))
}

/// Waits until this witness receives heartbeats from the running nodes of the invitation.
pub fn wait_as_witness(
    cluster: &WitnessedCluster,
    invitation: &Invitation,
    paths: &Paths,
    timeout: Duration,
) -> Result<String> {
    let local = &cluster.name;
    let nodes: Vec<&NodeName> = invitation.running_nodes().collect();
    wait_for(&nodes, timeout, || {
        let pairs = match ControlClient::of(paths).request(StatusQuery) {
            Err(ClientError::Witness(pairs)) => pairs,
            Err(error) => return Err(error.into()),
            Ok(_) => bail!("systoled is running as a node; stop it first"),
        };
        for name in &nodes {
            let mut known = pairs.iter().flat_map(|pair| &pair.nodes);
            ensure!(
                known.any(|node| node.node == **name && node.last_beat_ms.is_some()),
                "{}\nAlso check this machine's address in the `#@ witness` line, and that the key has not changed.",
                blocked_direction(name, local, &BTreeSet::from([cluster.port]))
            );
        }
        Ok(())
    })?;
    Ok(format!(
        "{local} has joined as the witness, and receives heartbeats from {}. Next, run on a node: systole status",
        list(&nodes)
    ))
}

/// Repeats `check` until it passes, or returns its last error.
fn wait_for(nodes: &[&NodeName], timeout: Duration, check: impl Fn() -> Result<()>) -> Result<()> {
    eprintln!("Waiting up to {} s for {}.", timeout.as_secs(), list(nodes));
    let start = Instant::now();
    loop {
        interrupt::check()?;
        let result = check();
        if result.is_ok() || start.elapsed() >= timeout {
            return result;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn check_peer(local: &NodeName, peer: &NodeStatus, ports: &BTreeSet<u16>) -> Result<()> {
    let name = &peer.name;
    if !matches!(peer.state, NodeState::Up | NodeState::Active) {
        ensure!(
            !peer
                .problems
                .iter()
                .any(|problem| matches!(problem, PeerProblem::WrongKey { .. })),
            wrong_key(name)
        );
        bail!(not_heard(name, local, ports));
    }
    ensure!(
        peer.same_configuration != Some(false),
        "{name} uses another configuration than the invitation; run `systole reload` there, and get a new line with: \
         systole invite"
    );
    // A legacy peer does not report whose heartbeats it receives.
    ensure!(
        peer.hears_us == Some(true) || peer.systole == Some(false),
        blocked_direction(local, name, ports)
    );
    Ok(())
}

fn wrong_key(peer: &NodeName) -> String {
    format!(
        "{peer} uses another key. Get a new line there with `systole invite`, or copy its authkeys"
    )
}

fn not_heard(peer: &NodeName, local: &NodeName, ports: &BTreeSet<u16>) -> String {
    format!(
        "{}\nThe other direction could not be tested. Also check that systoled runs on {peer}, and use `ucast` \
         lines in its ha.cf if the network drops broadcasts.",
        blocked_direction(peer, local, ports)
    )
}

fn blocked_direction(sender: &NodeName, receiver: &NodeName, ports: &BTreeSet<u16>) -> String {
    let mut lines = vec![format!("heartbeats from {sender} do not reach {receiver}.")];
    for port in ports {
        lines.extend([
            format!("On {receiver}, open UDP port {port} with the command for its firewall:"),
            format!("  ufw allow {port}/udp"),
            format!("  firewall-cmd --permanent --add-port={port}/udp && firewall-cmd --reload"),
            format!("  nft insert rule inet filter input udp dport {port} accept  # also add it to /etc/nftables.conf"),
        ]);
    }
    lines.join("\n")
}

fn list(nodes: &[&NodeName]) -> String {
    nodes
        .iter()
        .map(|node| node.as_str())
        .collect::<Vec<_>>()
        .join(" and ")
}
