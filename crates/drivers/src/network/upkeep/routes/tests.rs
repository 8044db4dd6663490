//! Tests of route monitoring in a private network namespace.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::network::interference::InterferenceCounts;
use crate::network::testing::{logged, node, spec};
use crate::testing::{found, in_private_network, ip, veth_pair};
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
            assert!(lines[0].ends_with("restore it: ip route add default via 10.9.0.2 dev left"), "{lines:?}");
            ip("route add default via 10.9.0.2 dev left");
            let again = "the default route is back: default via 10.9.0.2 dev left".to_owned();
            assert_eq!(next(&mut reports).await, (vec![], vec![again]));
        }
        // A changed gateway is not a loss. Taking an interface down removes its routes without an event.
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
            let now = Instant::now();
            let mut check = || routes.check(&mut network.addresses.lock(), now);
            let later = || network.addresses.lock().interference = InterferenceCounts::default();
            let repairs = || network.addresses.lock().interference.repairs[&specs[0].ip];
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
                let route = before.lines().find(|line| line.starts_with(&word[..4])).unwrap();
                assert!(shown().contains(route), "{route} is not in {}", shown());
                // A second removal within the rate limit is repaired only later.
                ip(FLUSH);
                check();
                assert_eq!((repairs(), shown().as_str(), logged(&mut reports).len()), (1, "", 0));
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
        let now = Instant::now();
        let mut check = || routes.check(&mut network.addresses.lock(), now);
        let later = || network.addresses.lock().interference = InterferenceCounts::default();
        assert_eq!(check(), []);
        assert_eq!(ip("route show dev left"), "", "who adds an address so wants it so");
        ip("addr flush dev left");
        ip("addr add 10.9.0.1/24 brd + dev left");
        ip("addr add 10.9.0.7/24 brd + dev left");
        // The route is lost before it was ever seen, as on a standby.
        ip(FLUSH);
        assert_eq!(check(), []);
        assert!(ip("route show dev left").starts_with("10.9.0.0/24 proto kernel scope link src 10.9.0.1"));
        assert_eq!(logged(&mut reports).len(), 1);
        // An interface that is down needs no repair, because the kernel restores its routes when it comes up.
        ip("link set left down");
        assert_eq!(check(), []);
        ip("link set left up");
        assert_eq!((check(), logged(&mut reports)), (vec![], vec![]));
        later();
        ip("rule add to 10.9.0.0/24 prohibit");
        for _ in 0..2 {
            let lost = check();
            assert!(lost[0].to_string().contains("an ip rule or another route overrides it"), "{lost:?}");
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
        // Routing rules that existed before the service address was added are assumed to be intentional.
        network.take(&specs).await.unwrap();
        assert_eq!((check(), logged(&mut reports)), (vec![], vec![]));
    });
}
