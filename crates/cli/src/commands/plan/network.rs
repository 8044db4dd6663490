//! The plan's tests of new service addresses and heartbeat links.

use super::obstacle::Obstacle;
use super::{Change, ChangeKind};
use crate::commands::client::{ControlClient, StatusQuery};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use systole_config::{
    AddressSpec, Configuration, InterfaceFact, LinkConfig, Resource, ResourceGroup,
};
use systole_drivers::network::kernel;
use systole_host::config_files::own_addresses;
use systole_host::links::test_link;
use systole_host::paths::Paths;
use systole_host::state::adoption::PendingAdoption;
use systole_sys::probe::NeighbourSocket;
use systole_types::status::{LinkStatus, NodeStatus};
use systole_types::{ArpProbeMode, ClusterStatus};

pub use kernel::source_address;

const PROBES: u32 = 4;
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn obstacles(
    change: &Change<'_>,
    interfaces: &[InterfaceFact],
    paths: &Paths,
) -> Vec<Obstacle> {
    let mut found = link_obstacles(change);
    // keepalived has the service addresses, here or on the peer.
    let are_in_service = change.kind == ChangeKind::Switch;

    for present in own_addresses::find(change.after, interfaces, &paths.state_dir) {
        if present.is_essential {
            found.push(Obstacle::OwnAddress(present.ip));
        } else if is_adopted(change, present.ip) {
            found.push(Obstacle::AddressAdopted {
                ip: present.ip,
                interface: present.interface,
            });
        } else if !are_in_service {
            found.push(Obstacle::AddressPresent {
                ip: present.ip,
                interface: present.interface,
            });
        }
    }
    if are_in_service {
        return found;
    }

    match addresses_without_carrier(change) {
        Ok(obstacles) => found.extend(obstacles),
        Err(error) => found.push(Obstacle::ProbeFailed(error)),
    }
    match probe(&unused_addresses(change)) {
        Ok(replies) if !replies.is_empty() && peer_has_just_reloaded(paths) => {}
        Ok(replies) => {
            for (ip, mac) in replies {
                found.push(Obstacle::AddressInUse {
                    ip,
                    mac,
                    is_probed_again: is_in_new_group(change, ip),
                });
            }
        }
        Err(error) => found.push(Obstacle::ProbeFailed(error)),
    }
    found
}

/// Returns whether the setup leaves the address to the first start of its group on this node.
fn is_adopted(change: &Change<'_>, ip: IpAddr) -> bool {
    let is_adopting = |group: &ResourceGroup| {
        group.home == change.after.core.me
            && PendingAdoption::is_possible(group)
            && addresses_of(group).any(|it| it.ip == ip)
    };
    matches!(change.kind, ChangeKind::Init | ChangeKind::Start)
        && change.after.groups.iter().any(is_adopting)
}

fn is_in_new_group(change: &Change<'_>, ip: IpAddr) -> bool {
    let before = change.before.map_or(&[][..], |before| &before.groups);
    let after = &change.after.groups;
    after.iter().any(|group| {
        group.earlier(before, after).is_none() && addresses_of(group).any(|it| it.ip == ip)
    })
}

/// Returns whether `after` has every link of `before`.
pub fn keeps_links(before: &Configuration, after: &Configuration) -> bool {
    before.links.iter().all(|link| after.links.contains(link))
}

fn link_obstacles(change: &Change<'_>) -> Vec<Obstacle> {
    let is_known = |link: &&LinkConfig| {
        change
            .before
            .is_some_and(|before| before.links.contains(link))
    };
    // Opening and closing a serial port would look like a power cut to the peer.
    let network_links = change
        .after
        .links
        .iter()
        .filter(|link| link.device().is_some());
    let (known, new): (Vec<_>, Vec<_>) = network_links.partition(is_known);

    let mut found = Vec::new();
    let had_peers = change
        .before
        .is_some_and(|before| before.core.nodes.len() > 1);
    if change.kind == ChangeKind::Apply && had_peers && known.is_empty() {
        found.push(Obstacle::NoCommonLink);
    }
    // Node by node, a new link may replace the working ones.
    let may_be_replaced = matches!(change.kind, ChangeKind::Reload | ChangeKind::Restart)
        && new.iter().any(|link| uses_known_port(change, link));
    if found.is_empty() && !may_be_replaced {
        found.extend(peers_cut_off(change).map(Obstacle::RemovesWorkingLinks));
    }

    let services = change.after.service_addresses();
    for link in new {
        if let Err(error) = test_link(link, &services) {
            found.push(Obstacle::LinkFails {
                link: link.clone(),
                error,
            });
        }
    }
    found
}

/// Returns the port of a network link.
pub fn udp_port(link: &LinkConfig) -> Option<u16> {
    match link {
        LinkConfig::Bcast { port, .. }
        | LinkConfig::Mcast { port, .. }
        | LinkConfig::Mcast6 { port, .. }
        | LinkConfig::Ucast { port, .. }
        | LinkConfig::Ucast6 { port, .. } => Some(*port),
        LinkConfig::Serial { .. } => None,
    }
}

fn uses_known_port(change: &Change<'_>, link: &LinkConfig) -> bool {
    let mut known = change.before.into_iter().flat_map(|before| &before.links);
    known.any(|known| udp_port(known) == udp_port(link))
}

/// Returns the peers whose heartbeats arrive, but on none of the remaining links.
fn peers_cut_off(change: &Change<'_>) -> impl Iterator<Item = String> {
    let remains = |status: &LinkStatus| {
        let mut links = change.after.links.iter();
        links.any(|link| link.link() == status.link && uses_known_port(change, link))
    };
    let is_cut_off = move |peer: &&NodeStatus| {
        let working = || peer.links.iter().filter(|link| link.up);
        working().next().is_some() && !working().any(remains)
    };
    let nodes = change.status.into_iter().flat_map(|status| &status.nodes);
    nodes
        .filter(|node| !node.me)
        .filter(is_cut_off)
        .map(|peer| peer.name.to_string())
}

/// A node gives up a whole group if one of its addresses has no carrier.
fn addresses_without_carrier(change: &Change<'_>) -> io::Result<Vec<Obstacle>> {
    let snapshot = kernel::snapshot().map_err(io::Error::other)?;
    let known: Vec<_> = change
        .before
        .into_iter()
        .flat_map(|before| &before.groups)
        .flat_map(addresses_of)
        .collect();
    let obstacle = |address: AddressSpec| {
        // An address without an interface has a warning of its own.
        let interface = snapshot.interface(snapshot.locate(&address).ok()?.index)?;
        (!interface.carrier).then(|| Obstacle::NoCarrier {
            ip: address.ip,
            interface: interface.name.clone(),
        })
    };

    let core = &change.after.core;
    let groups = change.after.groups.iter().zip(&core.groups);
    Ok(groups
        .filter(|(_, settings)| settings.nodes.contains(&core.me))
        .flat_map(|(group, _)| addresses_of(group))
        .filter(|address| !known.contains(address))
        .filter_map(obstacle)
        .collect())
}

fn has_peer_with_other_files(status: &ClusterStatus) -> bool {
    status
        .nodes
        .iter()
        .any(|node| node.same_configuration == Some(false))
}

/// A peer that has reloaded since the plan began answers for the new addresses itself.
fn peer_has_just_reloaded(paths: &Paths) -> bool {
    let report = ControlClient::of(paths).request(StatusQuery);
    report.is_ok_and(|report| has_peer_with_other_files(&report.status))
}

/// Returns the service addresses for which no machine should answer yet.
fn unused_addresses(change: &Change<'_>) -> Vec<AddressSpec> {
    let peer_may_serve_them = match change.before {
        Some(_) => change.status.is_some_and(has_peer_with_other_files),
        None => change.kind != ChangeKind::Init,
    };
    if peer_may_serve_them {
        return Vec::new();
    }

    let known = change
        .before
        .map(Configuration::service_addresses)
        .unwrap_or_default();
    let groups = change.after.groups.iter().zip(&change.after.core.groups);
    groups
        .filter(|(_, settings)| settings.probe == ArpProbeMode::On)
        .flat_map(|(group, _)| addresses_of(group))
        .filter(|address| !known.contains(&address.ip))
        .collect()
}

/// Returns the service addresses of a group.
pub fn addresses_of(group: &ResourceGroup) -> impl Iterator<Item = AddressSpec> {
    group.resources.iter().filter_map(Resource::address)
}

/// Returns the addresses for which another machine answers, each with that machine's MAC address.
pub fn probe(addresses: &[AddressSpec]) -> io::Result<BTreeMap<IpAddr, String>> {
    let snapshot = kernel::snapshot().map_err(io::Error::other)?;
    // An address without an interface has a warning of its own.
    let placements: Vec<_> = addresses
        .iter()
        .filter_map(|it| snapshot.locate(it).ok())
        .collect();

    let mut replies = BTreeMap::new();
    for segment in snapshot.segments(&placements).map_err(io::Error::other)? {
        let interface = &segment.interface;
        if interface.no_arp || !interface.broadcast {
            continue;
        }
        let mut own = snapshot.own(interface.index, |ip| segment.ips.contains(ip));
        let source = own
            .find(|own| own.network_contains(segment.first))
            .map(|own| own.ip);

        let socket = NeighbourSocket::on(interface, segment.first.is_ipv6())?;
        socket.filter_claims(&segment.ips.iter().copied().collect())?;
        for _ in 0..PROBES {
            for ip in &segment.ips {
                socket.probe(*ip, source)?;
            }
            std::thread::sleep(PROBE_INTERVAL);
            for reply in socket
                .receive()?
                .iter()
                .filter(|it| segment.ips.contains(&it.ip))
            {
                replies.insert(
                    reply.ip,
                    reply.mac.map(|byte| format!("{byte:02x}")).join(":"),
                );
            }
        }
    }
    Ok(replies)
}

/// Returns whether clients on the Internet cannot reach the address.
pub fn is_private(ip: IpAddr) -> bool {
    match ip {
        // Carriers and VPNs use 100.64.0.0/10.
        IpAddr::V4(ip) => {
            ip.is_private() || ip.is_link_local() || matches!(ip.octets(), [100, 64..128, ..])
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}
