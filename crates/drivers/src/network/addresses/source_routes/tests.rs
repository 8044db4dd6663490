//! Tests of restoring routes after their source address is removed.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::network::ServiceNetwork;
use crate::network::testing::{logged, node, spec};
use crate::testing::{in_private_network, ip, veth_pair};
use crate::work::TaskReport;
use tokio::sync::mpsc::UnboundedReceiver;

const DEFAULT: &str = "default via 10.9.0.2 dev left";
const NEIGHBOURS: &str = "10.9.0.0/24 dev left proto kernel scope link src 10.9.0.1";

/// Simulates a daemon start, which recovers the routes that the previous run saved in `run_dir`.
fn incarnation(run_dir: &Path) -> (ServiceNetwork, UnboundedReceiver<TaskReport>) {
    let (network, reports) = node(None);
    network.addresses.lock().source_routes.recover(run_dir);
    (network, reports)
}

/// Changes the routes as Debian's IPsrcaddr does.
fn script_starts() {
    ip("route replace 10.9.0.0/24 dev left proto kernel src 10.9.0.7");
    ip("route change default via 10.9.0.2 dev left src 10.9.0.7");
}

fn routes() -> Vec<String> {
    ip("route show").lines().map(|line| line.trim().to_owned()).collect()
}

#[test]
fn routes_from_an_address_that_goes_without_its_script_are_back() {
    in_private_network(|| async {
        veth_pair();
        ip("route add default via 10.9.0.2");
        let run_dir = tempfile::tempdir().unwrap();
        let specs = [spec("10.9.0.7/24/left")];
        let (network, mut reports) = incarnation(run_dir.path());
        network.take(&specs).await.unwrap();
        script_starts();
        network.addresses.lock().source_routes.learn(&specs);
        network.release(&specs).unwrap();
        assert_eq!(routes(), [DEFAULT, NEIGHBOURS]);
        let lines = logged(&mut reports);
        assert!(
            lines.iter().any(|text| text.contains("default via 10.9.0.2 dev left was removed with its source address 10.9.0.7")),
            "{lines:?}"
        );
        // The address disappears while no daemon is running.
        network.take(&specs).await.unwrap();
        script_starts();
        network.addresses.lock().source_routes.learn(&specs);
        drop(network);
        ip("addr del 10.9.0.7/24 dev left");
        assert_eq!(routes(), Vec::<String>::new(), "this is what the kernel does");
        let (network, mut reports) = incarnation(run_dir.path());
        assert_eq!(routes(), [DEFAULT, NEIGHBOURS]);
        assert_eq!(logged(&mut reports).len(), 2);
        drop(network);
        assert_eq!(logged(&mut incarnation(run_dir.path()).1), Vec::<String>::new(), "it is told once");
    });
}

#[test]
fn route_removed_by_its_script_is_not_restored() {
    in_private_network(|| async {
        veth_pair();
        let run_dir = tempfile::tempdir().unwrap();
        let specs = [spec("10.9.0.7/24/left")];
        let (network, mut reports) = incarnation(run_dir.path());
        network.take(&specs).await.unwrap();
        ip("route add 172.16.0.0/16 via 10.9.0.2 src 10.9.0.7");
        network.addresses.lock().source_routes.learn(&specs);
        ip("route del 172.16.0.0/16");
        network.release(&specs).unwrap();
        assert_eq!((routes(), logged(&mut reports)), (vec![NEIGHBOURS.to_owned()], vec![]));
        assert_eq!(logged(&mut incarnation(run_dir.path()).1), [""; 0], "nor does the next daemon put it back");
    });
}
