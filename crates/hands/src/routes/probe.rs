//! Connects from the standby to a group's public name or address, through the router.

use super::state::GroupRoute;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use systole_config::client_route::{ClientRoute, RouteProvider};
use systole_drivers::executor::GroupRunner;
use systole_drivers::http::look_up;
use systole_drivers::network::kernel::source_address;
use systole_drivers::requests::{HeartRequest, fetch_status};
use systole_host::timer::FixedTimer;
use systole_protocol::FindingKind;
use systole_types::{ClusterStatus, GroupId, NodeName};
use tokio::net::TcpStream;
use tokio::sync::mpsc::Sender;
use tokio::time::{sleep, timeout};

const INTERVAL: FixedTimer = FixedTimer::new("route-probe", Duration::from_secs(15));
const TIMEOUT: Duration = Duration::from_secs(3);
const MISSES: u32 = 3;

#[derive(Debug, thiserror::Error)]
enum PublicProbeError {
    #[error("{0}; check the zone's delegation")]
    Unresolved(io::Error),
    #[error("{name} resolves to {ip}; check the secondary name servers, and /etc/hosts")]
    OtherAddress { name: String, ip: IpAddr },
    #[error(
        "{at}: {error}; check the provider and the firewall, or name the public ports with `ports=`"
    )]
    Connect { at: SocketAddr, error: io::Error },
}

/// The node that clients should reach.
#[derive(Debug, PartialEq, Eq)]
enum ProbeTarget {
    Peer {
        node: NodeName,
        uptime: Duration,
    },
    /// Only a standby probes, so its finding ends when it takes over.
    ThisNode,
    /// A probe would prove nothing, so the last result stands.
    Unknown,
}

impl ProbeTarget {
    fn of(group: GroupId, status: Option<&ClusterStatus>) -> ProbeTarget {
        let Some(status) = status else {
            return ProbeTarget::Unknown;
        };
        let Some(group) = status.groups.iter().find(|known| known.group == group) else {
            return ProbeTarget::Unknown;
        };
        let Some(period) = &group.period else {
            return ProbeTarget::Unknown;
        };

        match &period.on {
            Some(node) if *node == status.node => ProbeTarget::ThisNode,
            Some(node) if !status.is_in_maintenance(&group.key) => ProbeTarget::Peer {
                node: node.clone(),
                uptime: Duration::from_millis(period.for_ms),
            },
            _ => ProbeTarget::Unknown,
        }
    }
}

/// Probes until dropped.
pub(super) async fn run(
    route: Arc<GroupRoute>,
    runner: Arc<GroupRunner>,
    heart: Sender<HeartRequest>,
) {
    let must_answer =
        route.settings.ports.is_some() || runner.agents().any(|(_, agent)| agent.web.is_some());
    let mut misses = 0_u32;
    loop {
        sleep(INTERVAL.get()).await;
        let status = fetch_status(&heart, "the routes").await;
        let result = match ProbeTarget::of(route.group, status.as_deref()) {
            ProbeTarget::Peer { node, uptime } => probe(&route, &node, uptime).await,
            ProbeTarget::ThisNode => Ok(false),
            ProbeTarget::Unknown => continue,
        };

        match result {
            Ok(is_reached) => {
                misses = 0;
                route.report(FindingKind::PublicProbe, None);
                if is_reached {
                    route.record_reached();
                }
            }
            Err(error) => {
                misses = misses.saturating_add(1);
                if misses >= MISSES && (must_answer || route.is_reached()) {
                    let text = format!(
                        "this node cannot reach {} as a client: {error}",
                        route.subject
                    );
                    route.report(
                        FindingKind::PublicProbe,
                        Some(route.finding(FindingKind::PublicProbe, text)),
                    );
                }
            }
        }
    }
}

/// Returns whether there was anything to probe.
async fn probe(
    route: &GroupRoute,
    peer: &NodeName,
    uptime: Duration,
) -> Result<bool, PublicProbeError> {
    let settings = &route.settings;
    let public = settings.addresses_of(peer);
    let mut targets = if public.is_empty() {
        route.addresses.clone()
    } else {
        public.clone()
    };

    // Until the TTL has passed, the old answer is no fault.
    for name in settings.records.iter().filter(|_| uptime > settings.ttl) {
        let mut resolved = look_up(name).await.map_err(PublicProbeError::Unresolved)?;
        resolved.retain(|ip| !ip.is_loopback());
        // A proxied record has Cloudflare's addresses.
        let is_wrong = |ip: &IpAddr| match settings.provider {
            RouteProvider::Rfc2136 { .. } => true,
            _ => settings.public.iter().any(|(_, of_node)| of_node == ip),
        };
        if let Some(ip) = resolved
            .into_iter()
            .find(|ip| !public.contains(ip) && is_wrong(ip))
        {
            return Err(PublicProbeError::OtherAddress {
                name: name.clone(),
                ip,
            });
        }
    }

    targets.retain(|ip| source_address(*ip).is_ok() && settings.ports != Some(Vec::new()));
    for ip in &targets {
        connect_to_ports(*ip, settings.ports.as_deref()).await?;
    }
    Ok(!targets.is_empty())
}

/// Requires each configured port, or else one of the web ports.
async fn connect_to_ports(ip: IpAddr, configured: Option<&[u16]>) -> Result<(), PublicProbeError> {
    let Some(ports) = configured else {
        let [http, https] = ClientRoute::WEB_PORTS;
        let (http, https) = tokio::join!(connect(ip, http), connect(ip, https));
        return https.or(http);
    };
    for port in ports {
        connect(ip, *port).await?;
    }
    Ok(())
}

async fn connect(ip: IpAddr, port: u16) -> Result<(), PublicProbeError> {
    let at = SocketAddr::new(ip, port);
    let result = timeout(TIMEOUT, TcpStream::connect(at))
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()));
    result
        .map(drop)
        .map_err(|error| PublicProbeError::Connect { at, error })
}

#[cfg(test)]
#[test]
fn only_maintenance_of_its_own_group_or_a_missing_status_pauses_the_probe() -> anyhow::Result<()> {
    use systole_types::status::{MaintenanceStatus, UptimePeriod};
    let peer = NodeName::new("peer")?;
    let mut status = systole_protocol::samples::status();
    let (id, key) = (status.groups[0].group, status.groups[0].key.clone());
    status.groups[0].period = Some(UptimePeriod {
        on: Some(peer.clone()),
        for_ms: 0,
        exact: true,
    });
    let mut target_with_maintenance_of = |group: String| {
        status.maintenance = Some(MaintenanceStatus {
            left_ms: 1000,
            groups: vec![group],
            why: String::new(),
            unaware: Vec::new(),
        });
        ProbeTarget::of(id, Some(&status))
    };

    let expected = ProbeTarget::Peer {
        node: peer,
        uptime: Duration::ZERO,
    };
    assert_eq!(target_with_maintenance_of("other".to_owned()), expected);
    assert_eq!(target_with_maintenance_of(key), ProbeTarget::Unknown);
    assert_eq!(ProbeTarget::of(id, None), ProbeTarget::Unknown);
    Ok(())
}
