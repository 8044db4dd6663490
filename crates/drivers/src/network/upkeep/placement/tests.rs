//! Tests of `placement`, with interfaces of a private network that come, go and are renamed.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::network::testing::{node, spec};
use crate::testing::{in_private_network, ip, veth_pair};
use tokio::sync::mpsc::UnboundedReceiver;

/// Waits for the next report on a group: its interfaces, or the reason why one is missing.
async fn next(reports: &mut UnboundedReceiver<TaskReport>, of: GroupId) -> Result<Vec<String>, String> {
    loop {
        match reports.recv().await.unwrap() {
            TaskReport::Placed { group, interfaces, lacks: None } if group == of => return Ok(interfaces),
            TaskReport::Placed { group, lacks: Some(why), .. } if group == of => return Err(why),
            _ => {}
        }
    }
}

#[test]
fn an_address_finds_its_place_whenever_that_comes_and_keeps_to_it() {
    in_private_network(|| async {
        veth_pair();
        let [late, vlan] = ["late", "vlan"].map(GroupId::of_key);
        let groups = vec![(late, vec![spec("10.8.0.50")]), (vlan, vec![spec("10.9.0.60/24/left.5")])];
        let (network, mut reports) = node(None);
        let _watchers = network.watch(groups, vec![], |_| None);
        assert!(next(&mut reports, late).await.unwrap_err().contains("no interface is in this subnet"));
        assert!(next(&mut reports, vlan).await.unwrap_err().contains("there is no interface left.5"));
        ip("link add left.5 type veth peer name other");
        assert_eq!(next(&mut reports, vlan).await, Ok(vec!["left.5".to_owned()]));
        ip("addr add 10.8.0.1/24 dev left");
        assert_eq!(next(&mut reports, late).await, Ok(vec!["left".to_owned()]));
        // A present address keeps its interface when a better match appears.
        network.take(&[spec("10.8.0.50")]).await.unwrap();
        ip("link set right up");
        ip("addr add 10.8.0.2/25 dev right");
        ip("link set left name lan0");
        assert_eq!(next(&mut reports, late).await, Ok(vec!["lan0".to_owned()]));
        ip("link del left.5");
        assert!(next(&mut reports, vlan).await.is_err());
    });
}

#[test]
fn only_changes_of_this_nodes_own_addresses_are_told() {
    in_private_network(|| async {
        veth_pair();
        let (network, mut reports) = node(None);
        let specs = [spec("10.9.0.50")];
        let groups = vec![(GroupId::of_key("web"), specs.to_vec())];
        let _watchers = network.watch(groups, vec![], |_| None);
        let mut readdressed = async || {
            loop {
                if let TaskReport::Readdressed(name) = reports.recv().await.unwrap() {
                    return name;
                }
            }
        };
        // The first report lists every interface.
        let mut first = [readdressed().await, readdressed().await, readdressed().await];
        first.sort();
        assert_eq!(first, ["left", "lo", "right"]);
        network.take(&specs).await.unwrap();
        ip("addr add 10.7.0.1/24 dev right");
        assert_eq!(readdressed().await, "right");
    });
}
