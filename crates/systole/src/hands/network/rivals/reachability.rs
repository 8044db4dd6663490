//! Can a held address be reached from outside? The ping nodes are pinged from the address itself. If one answers this node but not
//! the address, then it or a switch believes that the address is elsewhere.
//! Not here: the ping nodes as witnesses of this node's network (heart).

use super::claims::Claims;
use crate::bridge::Level;
use crate::hands::network::addresses::Addresses;
use crate::hands::network::kernel;
use crate::hands::network::snapshot::v4;
use crate::hands::network::wire::ping;
use crate::hands::task::Locked;
use crate::media::resolve;
use crate::timer::Timer;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};
use systole_config::GATEWAY;
use systole_config::address::AddressSpec;

const PERIOD: Timer = Timer::new("address-ping", Duration::from_secs(10));
/// More addresses than this take turns.
const PER_PERIOD: usize = 64;

/// A ping node is pinged from a held address, and for comparison from the machine's own.
struct Check {
    host: Ipv4Addr,
    held: Ipv4Addr,
    own: Ipv4Addr,
}

/// Ping nodes that are given by name are left out, because a look-up may take seconds.
pub async fn watch(addresses: Locked<Addresses>, claims: Locked<Claims>, ping_nodes: Vec<String>) {
    let (reporter, mut next) = (addresses.lock().reporter.clone(), 0);
    while !ping_nodes.is_empty() {
        tokio::time::sleep(PERIOD.get()).await;
        let address = |host: &String| if host == GATEWAY { resolve::gateway().ok() } else { host.parse().ok() };
        let checks = checks(&addresses.lock(), &ping_nodes.iter().filter_map(address).collect::<Vec<_>>());
        next = if next + PER_PERIOD < checks.len() { next + PER_PERIOD } else { 0 };
        for Check { host, held, own } in checks.into_iter().skip(next).take(PER_PERIOD) {
            // Heart reports a missing socket, for its own pings.
            let Ok(answered) = ping::answers(host, held).await else { break };
            if answered && claims.lock().record_answered(held.into()) {
                reporter.log(Level::Info, format!("{host} answers {held} again"));
            } else if !answered && ping::answers(host, own).await.unwrap_or(false) {
                addresses.lock().defend(held.into());
                if claims.lock().record_unanswered(held.into(), host, Instant::now()) {
                    let text = format!(
                        "{host} answers this node, but not {held}, which is here: it or a switch believes that another machine \
                         has it; announcing it does not help"
                    );
                    reporter.log(Level::Warn, text);
                }
            }
        }
    }
}

/// One for each held address that shares a network with the machine and a host. There the answer depends on no router.
fn checks(addresses: &Addresses, hosts: &[Ipv4Addr]) -> Vec<Check> {
    let snapshot = kernel::snapshot().unwrap_or_default();
    let own: Vec<_> = snapshot.addresses.iter().filter(|on| !addresses.held.contains_key(&on.ip)).collect();
    let check = |spec: &AddressSpec| {
        let (held, index) = (v4(spec.ip)?, snapshot.find(spec).next()?.index);
        own.iter().filter(|on| on.index == index && on.network_contains(spec.ip)).find_map(|on| {
            let is_near = |host: &Ipv4Addr| on.network_contains((*host).into()) && !snapshot.has_ip((*host).into());
            Some(Check { host: hosts.iter().copied().find(is_near)?, held, own: v4(on.ip)? })
        })
    };
    addresses.specs().filter(|spec| addresses.leases.runs(spec.ip)).filter_map(check).collect()
}
