//! Probes a pair's ports on behalf of its active node, from where clients are (decision 56).

use std::net::IpAddr;
use std::time::Duration;
use systole_drivers::network::ClientProbe;
use systole_drivers::probe::pages::request_pages;
use systole_observer::address::PORTS_MAX;
use systole_observer::moves::WEB_REQUESTS_MAX;
use systole_protocol::{ProbeReply, ProbeRequest};
use systole_types::readiness::service::ServiceResults;

/// The most requests of one pair in this time. Further ones get no reply.
pub const REQUEST_LIMIT: (usize, Duration) = (30, Duration::from_secs(10));

/// Runs a probe for the node at `requester`. The reply has no results if it is not permitted.
pub async fn run(request: &ProbeRequest, requester: IpAddr) -> ProbeReply {
    // The pages and the name server come on top of the TCP ports.
    let is_permitted = request.targets.len() <= PORTS_MAX + WEB_REQUESTS_MAX + 1
        && may_probe(request.ip, requester.to_canonical());
    let probe = is_permitted.then(|| ClientProbe::routed(request.ip));
    let mut results = match probe.flatten() {
        Some(probe) => probe.run(&request.targets).await,
        None => ServiceResults::new(),
    };
    request_pages(request.ip, &request.requests, &mut results).await;
    ProbeReply {
        number: request.number,
        results,
    }
}

/// A node learns nothing about the witness's own surroundings. A private address means the same to both
/// only if the node's own address is private too.
fn may_probe(ip: IpAddr, requester: IpAddr) -> bool {
    let is_special = match ip {
        IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.to_ipv4().is_some(),
    };
    if is_special || ip.is_loopback() || ip.is_unspecified() || ip.is_multicast() {
        return false;
    }
    !is_private(ip) || is_private(requester)
}

fn is_private(ip: IpAddr) -> bool {
    match ip {
        // 100.64.0.0/10 is for carrier-grade NAT and overlay networks.
        IpAddr::V4(ip) => ip.is_private() || matches!(ip.octets(), [100, 64..128, ..]),
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

#[cfg(test)]
#[test]
fn only_addresses_that_clients_could_use_are_probed() -> anyhow::Result<()> {
    for (ip, requester, expected) in [
        ("203.0.113.10", "198.51.100.1", true),
        ("192.168.1.236", "192.168.1.1", true),
        ("192.168.1.236", "198.51.100.1", false),
        ("fd00::236", "2001:db8::1", false),
        ("127.0.0.1", "192.168.1.1", false),
        ("::ffff:127.0.0.1", "192.168.1.1", false),
        ("169.254.1.1", "192.168.1.1", false),
        ("224.0.0.1", "192.168.1.1", false),
    ] {
        assert_eq!(may_probe(ip.parse()?, requester.parse()?), expected, "{ip}");
    }
    Ok(())
}
