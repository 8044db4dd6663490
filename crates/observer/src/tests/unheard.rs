//! The verdict of a node that hears neither its peer nor the witness.

use super::clients::codes;
use super::pair::{ALPHA, BETA, Pair};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use systole_protocol::exit::{DEGRADED, DOWN};
use systole_protocol::samples;
use systole_types::readiness::service::ServiceResponse::{self, Open, Refused, Silent};
use systole_types::readiness::service::ServiceTarget;
use systole_types::{ClusterStatus, UnknownLocation};

const ROUTER: Option<IpAddr> = Some(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)));

fn cut_off(pair: &Pair, node: usize) -> ClusterStatus {
    let mut status = pair.status(node);
    samples::cut_off(&mut status);
    let nodes = vec![status.nodes[1].name.clone()];
    status.groups[0].elsewhere = Some(UnknownLocation::Unheard { nodes });
    status
}

fn exit_status(pair: &Pair, node: usize) -> u8 {
    codes(pair, node, cut_off(pair, node))[0]
}

fn probe(
    pair: &mut Pair,
    node: usize,
    [address, port]: [ServiceResponse; 2],
    neighbour: Option<IpAddr>,
) {
    let status = cut_off(pair, node);
    let observer = &mut pair.nodes[node];
    observer.begin_round(&status);
    let due = observer.take_probes(&status).remove(0);
    assert!(due.finds_neighbour);

    let mut results = vec![(ServiceTarget::Address, address)];
    results.extend(due.targets.iter().map(|target| (*target, port)));
    observer.record_probe(due.address, results, neighbour);
}

#[test]
fn probe_decides_whether_an_unheard_peer_serves() {
    for (node, responses, neighbour, expected) in [
        (BETA, [Open, Open], None, DEGRADED),
        (BETA, [Open, Refused], None, DOWN),
        (BETA, [Silent, Silent], ROUTER, DOWN),
        (BETA, [Silent, Silent], None, DEGRADED),
        (ALPHA, [Open, Open], None, DEGRADED),
        (ALPHA, [Silent, Silent], None, DOWN),
    ] {
        let mut pair = Pair::serving();
        probe(&mut pair, node, responses, neighbour);
        assert_eq!(
            exit_status(&pair, node),
            expected,
            "{node} {responses:?} {neighbour:?}"
        );
    }
}

#[test]
fn standby_claims_no_outage_before_its_probe_unless_it_has_none() {
    assert_eq!(exit_status(&Pair::serving(), BETA), DEGRADED);
    assert_eq!(exit_status(&Pair::new(), BETA), DOWN);
}

#[test]
fn new_daemon_probes_the_saved_ports_and_the_answer_expires() {
    let mut pair = Pair::serving();
    pair.restart_daemon(BETA);
    assert_eq!(exit_status(&pair, BETA), DOWN);
    probe(&mut pair, BETA, [Open, Open], None);
    assert_eq!(exit_status(&pair, BETA), DEGRADED);

    let status = cut_off(&pair, BETA);
    let observer = &mut pair.nodes[BETA];
    observer.set_time(observer.now + Duration::from_secs(60), 0);
    observer.begin_round(&status);
    assert_eq!(exit_status(&pair, BETA), DOWN);
}
