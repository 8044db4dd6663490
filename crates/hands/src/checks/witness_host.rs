//! Detects a witness that would fail together with a cluster node: it runs on that node, or is an
//! etcd whose quorum needs a member there.

use std::net::IpAddr;
use std::time::Duration;
use systole_config::{Configuration, StoreLocation, WitnessConfig};
use systole_drivers::reports::TaskReport;
use systole_drivers::witness_store::etcd::EtcdStore;
use systole_host::links::resolve;
use systole_host::machine::host_facts::interfaces;
use systole_protocol::FindingKind;
use systole_types::NodeName;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

/// The interval for checking where the witness runs, because host names and addresses can change
/// while the daemon runs.
const CHECK_EVERY: Duration = Duration::from_secs(60);
/// The minimum interval between health checks of the etcd members, which normally run once per
/// `deadtime`.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);

/// A handle to the task that checks whether the witness runs on a cluster node. It passes the
/// peer's addresses to the task, and ends the task when dropped.
#[derive(Debug)]
pub struct WitnessHost(watch::Sender<Vec<IpAddr>>);

impl WitnessHost {
    pub(crate) fn start(
        configuration: &Configuration,
        reports: UnboundedSender<TaskReport>,
    ) -> WitnessHost {
        let (sender, receiver) = watch::channel(Vec::new());
        if configuration.witness.is_some() {
            tokio::spawn(check(configuration.clone(), receiver, reports));
        }
        WitnessHost(sender)
    }

    pub(crate) fn peer_has(&self, addresses: &[IpAddr]) {
        if !addresses.is_empty() && *self.0.borrow() != addresses {
            self.0.send_replace(addresses.to_vec());
        }
    }
}

async fn check(
    configuration: Configuration,
    mut peer: watch::Receiver<Vec<IpAddr>>,
    reports: UnboundedSender<TaskReport>,
) {
    let every = match configuration.witness {
        Some(WitnessConfig::Store(StoreLocation::Etcd(_))) => {
            configuration.core.timing.deadtime().max(SHORTEST_PAUSE)
        }
        _ => CHECK_EVERY,
    };
    loop {
        let peer_addresses = peer.borrow_and_update().clone();
        let dependence = find(&configuration, peer_addresses).await;
        let _ = reports.send(TaskReport::problem(FindingKind::WitnessHost, dependence));
        if let Ok(Err(_)) = tokio::time::timeout(every, peer.changed()).await {
            return;
        }
    }
}

/// The cause and the fix, if the witness would not survive the loss of a node.
pub async fn find(configuration: &Configuration, peer_addresses: Vec<IpAddr>) -> Option<String> {
    let witness = configuration.witness.as_ref()?;
    let place = witness.clone();
    let me = configuration.core.me.clone();
    let nodes = configuration.core.nodes.clone();
    let hosts =
        tokio::task::spawn_blocking(move || hosting_nodes(&place, &me, nodes, &peer_addresses))
            .await
            .ok()?;
    if let Some((node, _)) = hosts
        .iter()
        .find(|(_, servers)| WitnessConfig::lacks_majority(servers))
    {
        return Some(witness.explain_host(node));
    }
    let (WitnessConfig::Store(StoreLocation::Etcd(etcd)), false) = (witness, hosts.is_empty())
    else {
        return None;
    };
    let down = EtcdStore::new(etcd, &configuration.directory)
        .members_down()
        .await?;
    // If every member is down, the failure of the witness store is already reported.
    if !down.contains(&false) {
        return None;
    }
    let lost_with = |servers: &[bool]| {
        servers
            .iter()
            .zip(&down)
            .map(|(on_node, down)| *on_node || *down)
            .collect::<Vec<_>>()
    };
    let (node, _) = hosts
        .iter()
        .find(|(_, servers)| WitnessConfig::lacks_majority(&lost_with(servers)))?;
    let (member, _) = etcd.members.iter().zip(&down).find(|(_, down)| **down)?;
    Some(format!(
        "the etcd member {member} is down or unreachable, so the witness is lost when {node} fails. Bring that \
         member back"
    ))
}

/// The nodes that run servers of the witness, each with [`WitnessConfig::servers_on`]. Blocks while
/// names are resolved.
fn hosting_nodes(
    witness: &WitnessConfig,
    me: &NodeName,
    nodes: Vec<NodeName>,
    peer: &[IpAddr],
) -> Vec<(NodeName, Vec<bool>)> {
    let networks = interfaces::list()
        .unwrap_or_default()
        .into_iter()
        .flat_map(|interface| interface.networks);
    let own: Vec<IpAddr> = networks.map(|(address, _)| address).collect();
    let with_servers = |node: NodeName| {
        let servers = witness.servers_on(
            &node,
            if node == *me { &own } else { peer },
            resolve::addresses,
        );
        servers.contains(&true).then_some((node, servers))
    };
    nodes.into_iter().filter_map(with_servers).collect()
}
