//! Detects lost routes, as after `ip route flush`, which cut off clients although address and
//! service are healthy. The subnet route of a held address is restored. A lost default route is
//! only reported, because Systole does not own it.

use crate::network::addresses::HeldAddresses;
use crate::network::default_route::FAR;
use crate::network::error::NetworkError;
use crate::network::kernel::{self, format_route, netlink};
use crate::network::reporter::NetworkReporter;
use crate::network::snapshot::v4;
use crate::network::sockets::ReadReadiness;
use crate::reports::TaskReport;
use crate::task::Locked;
use crate::tick;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use systole_observer::findings::FindingSource;
use systole_protocol::bridge::LogLevel;
use systole_protocol::{FindingDetail, LostRoute};
use systole_supervisor::addresses::Subnet;
use systole_sys::netlink::{AddOutcome, NetlinkWatch, NextHop};
use systole_types::Moment;

/// The delay after an event. It lets a program finish replacing a route, and batches floods of
/// events.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// The routes that were seen, and which of them are lost.
#[derive(Debug, Default)]
struct RouteMonitor {
    /// The last default route and its text, which is stored because its interface may disappear.
    default: Option<(NextHop, String)>,
    lost_default: Option<LostRoute>,
    subnets: BTreeMap<Subnet, Option<LostRoute>>,
}

/// Checks the routes after each route event, and every second because an interface that goes down
/// loses its routes without an event. Uses its own netlink socket, so that a large routing table
/// cannot crowd out address events.
pub async fn watch(addresses: Locked<HeldAddresses>) {
    let reporter = addresses.lock().reporter.clone();
    let events =
        NetlinkWatch::routes().and_then(|events| Ok((ReadReadiness::at(&events)?, events)));
    let mut events = events
        .map_err(|error| {
            reporter.log(
                LogLevel::Warn,
                format!(
                    "cannot subscribe to route changes: {error}. Systole is polling every second instead, so no \
                     action is needed"
                ),
            )
        })
        .ok();
    let mut routes = RouteMonitor::default();
    let mut reported = Vec::new();
    loop {
        let now = addresses.lock().clock.now();
        let lost = routes.check(&mut addresses.lock(), now);
        if lost != reported {
            reporter.send(TaskReport::Listed(
                FindingSource::Routes,
                lost.iter().cloned().map(FindingDetail::Route).collect(),
            ));
            reported = lost;
        }
        let changed = async {
            let (arrivals, events) = events.as_mut()?;
            arrivals.next().await.ok()?;
            tokio::time::sleep(DEBOUNCE).await;
            while let Ok(Some(_)) = events.next() {}
            Some(())
        };
        tokio::select! {
            Some(()) = changed => {}
            () = tick::next() => {}
        }
    }
}

impl RouteMonitor {
    /// Repairs what it can, and returns the routes that remain lost.
    fn check(&mut self, addresses: &mut HeldAddresses, now: Moment) -> Vec<LostRoute> {
        self.check_default(&addresses.reporter);
        let held = held_subnets(addresses);
        let released = self
            .subnets
            .extract_if(.., |subnet, _| !held.contains_key(subnet));
        released.for_each(|(subnet, _)| addresses.supervisor.subnet_released(subnet));
        for (subnet, ips) in held {
            let Some(ip) = ips.first().copied() else {
                continue;
            };
            match subnet_route(subnet, ip) {
                Ok(Some(NextHop::Here)) | Err(_) => {}
                Ok(Some(NextHop::Neighbour { .. })) => {
                    if let Some(Some(LostRoute { route, .. })) = self.subnets.insert(subnet, None) {
                        let text = format!("the subnet route of {ip} is back: {route}");
                        addresses.reporter.log(LogLevel::Info, text);
                    }
                }
                Ok(_) => self.restore(addresses, subnet, ip, &ips, now),
            }
        }
        self.lost_default
            .iter()
            .chain(self.subnets.values().flatten())
            .cloned()
            .collect()
    }

    fn check_default(&mut self, reporter: &NetworkReporter) {
        match (
            netlink(|netlink| netlink.next_hop(None, FAR)),
            &self.default,
            &self.lost_default,
        ) {
            (Ok(Some(next_hop)), Some((known, _)), None) if next_hop == *known => {}
            (Ok(Some(next_hop)), ..) => {
                let (_, route) = self
                    .default
                    .insert((next_hop, format_route("default", next_hop)));
                if self.lost_default.take().is_some() {
                    reporter.log(
                        LogLevel::Info,
                        format!("the default route is back: {route}"),
                    );
                }
            }
            (Ok(None), Some((_, route)), None) => {
                let lost = self.lost_default.insert(LostRoute {
                    route: route.clone(),
                    address: None,
                    why: None,
                });
                reporter.log(LogLevel::Warn, lost.to_string());
            }
            _ => {}
        }
    }

    /// Restores the route to a subnet, or logs once why it cannot. `ips` are this node's service
    /// addresses in the subnet, and `ip` is the first.
    fn restore(
        &mut self,
        addresses: &mut HeldAddresses,
        subnet: Subnet,
        ip: Ipv4Addr,
        ips: &[Ipv4Addr],
        now: Moment,
    ) {
        let Subnet {
            index,
            first,
            prefix,
        } = subnet;
        if !addresses.supervisor.may_restore_route(subnet, now) {
            return;
        }
        // A route that was never seen may be missing on purpose: by `noprefixroute`, or by a rule.
        let seen = self.subnets.contains_key(&subnet);
        let Some((source, _)) = primary(subnet, ip).filter(|(_, routeless)| seen || !routeless)
        else {
            return;
        };
        let why = match netlink(|netlink| netlink.add_subnet_route(index, source, prefix)) {
            Ok(AddOutcome::New) => None,
            _ if !seen => return,
            Ok(AddOutcome::Already) => {
                Some("the route exists, but an ip rule or another route overrides it".to_owned())
            }
            Err(error) => Some(error.to_string()),
        };
        let restored = if why.is_none() { ips } else { &[] };
        addresses.supervisor.route_added(subnet, restored, now);
        let route = format_route(&format!("{first}/{prefix}"), NextHop::Neighbour { index });
        if why.is_none() {
            let text = format!("the subnet route of {ip} ({route}) was removed by another program");
            addresses.reporter.log(
                LogLevel::Warn,
                format!(
                    "{text}; restored it. If this recurs, check the network manager or DHCP client"
                ),
            );
        }
        let lost = why.is_some().then_some(LostRoute {
            route,
            address: Some(ip.into()),
            why,
        });
        if let (Some(None), Some(lost)) = (self.subnets.insert(subnet, lost.clone()), lost) {
            addresses.reporter.log(LogLevel::Error, lost.to_string());
        }
    }
}

/// The held IPv4 addresses that have a lease, by their subnets.
fn held_subnets(addresses: &mut HeldAddresses) -> BTreeMap<Subnet, Vec<Ipv4Addr>> {
    let leased: Vec<IpAddr> = addresses
        .held
        .keys()
        .copied()
        .filter(|ip| addresses.leases.may_add(*ip))
        .collect();
    let mut subnets = BTreeMap::<Subnet, Vec<Ipv4Addr>>::new();
    for placement in addresses.placements(&leased).unwrap_or_default() {
        // Skip /32 and /31 networks: the first has no neighbours, and nothing can be assumed about
        // the second's only neighbour.
        if let (IpAddr::V4(ip), prefix @ 1..=30) = (placement.ip, placement.prefix) {
            let first = Ipv4Addr::from_bits(ip.to_bits() & (u32::MAX << (32 - prefix)));
            subnets
                .entry(Subnet {
                    index: placement.index,
                    first,
                    prefix,
                })
                .or_default()
                .push(ip);
        }
    }
    subnets
}

/// Looks up the route from `ip` to its subnet. Tries several destinations, because some may be
/// local.
fn subnet_route(
    Subnet { first, prefix, .. }: Subnet,
    ip: Ipv4Addr,
) -> Result<Option<NextHop>, NetworkError> {
    let hosts = first.to_bits() + 1..first.to_bits() | (u32::MAX >> prefix);
    let near = (1..=8)
        .map(|n| ip.to_bits() ^ n)
        .filter(|to| hosts.contains(to));
    let mut next_hops =
        near.map(|to| netlink(|netlink| netlink.next_hop(Some(ip), Ipv4Addr::from_bits(to))));
    next_hops
        .find(|next_hop| *next_hop != Ok(Some(NextHop::Here)))
        .unwrap_or(Ok(Some(NextHop::Here)))
}

/// Returns the primary address of a subnet, and whether it has `noprefixroute`. Returns `None` if
/// the interface is down (its routes return with it), or if `ip` is gone or in a VRF, whose routes
/// Systole does not manage.
fn primary(subnet: Subnet, ip: Ipv4Addr) -> Option<(Ipv4Addr, bool)> {
    netlink(|netlink| netlink.next_hop(None, ip))
        .ok()?
        .filter(|next_hop| *next_hop == NextHop::Here)?;
    let snapshot = kernel::snapshot().ok()?;
    snapshot
        .interface(subnet.index)
        .filter(|interface| interface.up)?;
    let primary = snapshot.within(subnet).find(|on| !on.secondary)?;
    Some((v4(primary.ip)?, primary.routeless))
}

#[cfg(test)]
mod tests {
    //! Tests of route monitoring in a private network namespace.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::*;
    use crate::network::testing::{logged, node, spec};
    use crate::testing::{found, in_private_network, ip, veth_pair};
    use systole_supervisor::addresses::AddressSupervisor;
    use tokio::sync::mpsc::UnboundedReceiver;

    const FLUSH: &str = "route flush dev left";

    /// Returns the next list of lost routes, and the log lines before it.
    async fn next(reports: &mut UnboundedReceiver<TaskReport>) -> (Vec<LostRoute>, Vec<String>) {
        let mut lines = Vec::new();
        loop {
            match reports.recv().await.unwrap() {
                TaskReport::Listed(_, all) => return (found(all).by_kind().routes, lines),
                TaskReport::Log { text, .. } => lines.push(text),
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn a_lost_default_route_is_named_with_the_way_back_until_it_is_there() {
        in_private_network(|| async {
            veth_pair();
            let (network, mut reports) = node(None);
            ip("route add default via 10.9.0.2");
            let follower = tokio::spawn(watch(network.addresses));
            // Let the first check run.
            tokio::task::yield_now().await;
            for _ in 0..2 {
                ip("route del default");
                let (lost, lines) = next(&mut reports).await;
                assert_eq!(lines, [lost[0].to_string()]);
                assert!(
                    lines[0].ends_with("restore it: ip route add default via 10.9.0.2 dev left"),
                    "{lines:?}"
                );
                ip("route add default via 10.9.0.2 dev left");
                let again = "the default route is back: default via 10.9.0.2 dev left".to_owned();
                assert_eq!(next(&mut reports).await, (vec![], vec![again]));
            }
            // A changed gateway is not a loss. Taking an interface down removes its routes without
            // an event.
            ip("route replace default via 10.9.0.3");
            ip("link set left down");
            let (lost, _) = next(&mut reports).await;
            assert!(lost[0].route.contains("via 10.9.0."), "{lost:?}");
            follower.abort();
        });
    }

    #[test]
    fn the_route_to_the_neighbours_of_a_held_address_is_put_back_and_counted() {
        in_private_network(|| async {
            veth_pair();
            // The second address is alone in its subnet, so the kernel created the route with it.
            for word in ["10.9.0.7/24/left", "10.8.0.7/24/left"] {
                let (network, mut reports) = node(None);
                let specs = [spec(word)];
                let mut routes = RouteMonitor::default();
                network.take(&specs).await.unwrap();
                let now = Moment::default();
                let mut check = || routes.check(&mut network.addresses.lock(), now);
                let later = || network.addresses.lock().supervisor = AddressSupervisor::default();
                let repairs = || network.addresses.lock().supervisor.repairs_of(specs[0].ip);
                let shown = || ip("route show dev left");
                let before = shown();
                for _ in 0..2 {
                    assert_eq!(check(), []);
                    ip(FLUSH);
                    assert_eq!(check(), []);
                    assert_eq!(repairs(), 1);
                    let lines = logged(&mut reports);
                    assert!(
                        lines.len() == 1
                            && lines[0].ends_with(
                                "was removed by another program; restored it. If this recurs, check the network manager \
                                 or DHCP client"
                            ),
                        "{lines:?}"
                    );
                    let route = before
                        .lines()
                        .find(|line| line.starts_with(&word[..4]))
                        .unwrap();
                    assert!(shown().contains(route), "{route} is not in {}", shown());
                    // A second removal within the rate limit is repaired only later.
                    ip(FLUSH);
                    check();
                    assert_eq!(
                        (repairs(), shown().as_str(), logged(&mut reports).len()),
                        (1, "", 0)
                    );
                    later();
                    check();
                    logged(&mut reports);
                    later();
                }
                network.release(&specs).unwrap();
                ip("addr flush dev left");
                ip("addr add 10.9.0.1/24 brd + dev left");
            }
        });
    }

    #[test]
    fn what_cannot_be_put_back_is_named_once_and_what_never_was_there_is_left_so() {
        in_private_network(|| async {
            veth_pair();
            ip("addr flush dev left");
            ip("addr add 10.9.0.1/24 brd + dev left noprefixroute");
            let (network, mut reports) = node(None);
            let specs = [spec("10.9.0.7/24/left")];
            let mut routes = RouteMonitor::default();
            network.take(&specs).await.unwrap();
            let now = Moment::default();
            let mut check = || routes.check(&mut network.addresses.lock(), now);
            let later = || network.addresses.lock().supervisor = AddressSupervisor::default();
            assert_eq!(check(), []);
            assert_eq!(
                ip("route show dev left"),
                "",
                "who adds an address so wants it so"
            );
            ip("addr flush dev left");
            ip("addr add 10.9.0.1/24 brd + dev left");
            ip("addr add 10.9.0.7/24 brd + dev left");
            // The route is lost before it was ever seen, as on a standby.
            ip(FLUSH);
            assert_eq!(check(), []);
            assert!(
                ip("route show dev left")
                    .starts_with("10.9.0.0/24 proto kernel scope link src 10.9.0.1")
            );
            assert_eq!(logged(&mut reports).len(), 1);
            // An interface that is down needs no repair, because the kernel restores its routes
            // when it comes up.
            ip("link set left down");
            assert_eq!(check(), []);
            ip("link set left up");
            assert_eq!((check(), logged(&mut reports)), (vec![], vec![]));
            later();
            ip("rule add to 10.9.0.0/24 prohibit");
            for _ in 0..2 {
                let lost = check();
                assert!(
                    lost[0]
                        .to_string()
                        .contains("an ip rule or another route overrides it"),
                    "{lost:?}"
                );
                later();
            }
            assert_eq!(logged(&mut reports).len(), 1);
            ip("rule del to 10.9.0.0/24 prohibit");
            assert_eq!(check(), []);
            assert!(logged(&mut reports)[0].starts_with("the subnet route of 10.9.0.7 is back"));
            ip("rule add to 10.9.0.0/24 prohibit");
            assert_eq!(check().len(), 1);
            network.release(&specs).unwrap();
            assert_eq!(check(), [], "nobody's address");
            logged(&mut reports);
            // Routing rules that existed before the service address was added are assumed to be
            // intentional.
            network.take(&specs).await.unwrap();
            assert_eq!((check(), logged(&mut reports)), (vec![], vec![]));
        });
    }
}
