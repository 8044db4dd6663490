//! The schedule of the service probe, and its findings.

use super::pair::{ALPHA, BETA, Pair};
use super::{group_id, name};
use systole_types::readiness::service::ServiceResponse::{Open, Refused, Silent};
use systole_types::status::ClientService;

fn pair_with_a_closed_port() -> Pair {
    let mut pair = Pair::serving();
    pair.response = Refused;
    pair.settle();
    assert_eq!(pair.has_findings(), [true, true]);
    pair
}

#[test]
fn port_that_has_never_answered_is_not_verified_and_no_finding() {
    let mut pair = Pair::new();
    pair.response = Silent;
    pair.settle();
    assert_eq!(pair.has_findings(), [false, false]);

    let notes = pair.nodes[BETA].notes(&pair.status(BETA), |_| None);
    assert!(format!("{notes:?}").contains("10.9.0.50:80"), "{notes:?}");
}

#[test]
fn healthy_and_long_dead_ports_get_fewer_connections_than_a_firewall_allows() {
    for response in [Open, Silent] {
        let mut pair = Pair::serving();
        pair.response = response;
        pair.run(60);
        pair.connections = 0;
        pair.run(30);
        assert_eq!(pair.connections, 5, "{response:?}");
    }
}

#[test]
fn failure_is_confirmed_only_after_a_later_heartbeat_of_the_active_node() {
    let mut pair = Pair::serving();
    pair.response = Silent;
    pair.silence_ms = 60_000;
    pair.settle();
    assert_eq!(pair.has_findings(), [false, false]);

    pair.silence_ms = 100;
    pair.run(1);
    assert_eq!(pair.has_findings(), [true, true]);
}

#[test]
fn results_for_an_earlier_run_do_not_count() {
    let mut pair = pair_with_a_closed_port();
    let delayed = pair.probe(BETA).pop().unwrap();
    pair.start_on(ALPHA);
    pair.probe(ALPHA);

    pair.nodes[ALPHA].receive(&name("beta"), delayed);
    assert_eq!(pair.nodes[ALPHA].worst_probe(), None);
}

#[test]
fn results_expire_when_the_standby_falls_silent() {
    let mut pair = Pair::serving();
    assert!(pair.nodes[ALPHA].worst_probe().unwrap().is_healthy());
    pair.loses_messages = true;
    pair.run(30);
    assert_eq!(pair.nodes[ALPHA].worst_probe(), None);
}

#[test]
fn only_a_cleanup_that_names_the_group_forgets_its_last_port() {
    let mut pair = pair_with_a_closed_port();
    for observer in &mut pair.nodes {
        assert!(!observer.forget_unreachable(None));
        assert!(observer.forget_unreachable(Some(group_id())));
    }
    pair.settle();
    assert_eq!(pair.has_findings(), [false, false]);
}

#[test]
fn reload_ends_a_finding_only_if_it_removes_a_service() {
    let mut pair = pair_with_a_closed_port();
    pair.reload(&["nginx", "worker"]);
    assert_eq!(pair.has_findings(), [true, true]);

    pair.reload(&["worker"]);
    pair.settle();
    assert_eq!(pair.has_findings(), [false, false]);
}

#[test]
fn port_that_refuses_after_a_move_is_broken_by_it() {
    let mut pair = Pair::serving();
    pair.start_on(BETA);
    pair.response = Refused;
    pair.settle();

    let status = pair.status(BETA);
    let beta = &mut pair.nodes[BETA];
    beta.begin_round(&status);
    let broken = beta.broken_ports(&beta.due_listings(&status)[0]);
    assert_eq!(
        (broken[0].at.port(), broken[0].worked_on.as_str()),
        (80, "alpha")
    );
}

#[test]
fn witness_outweighs_the_standby_in_an_outage() {
    for (for_standby, for_witness, outages) in [(Silent, Open, 0), (Open, Silent, 1)] {
        let mut pair = Pair::new();
        for (response, witness_response) in [(Open, Open), (for_standby, for_witness), (Open, Open)]
        {
            pair.response = response;
            pair.witness_response = Some(witness_response);
            pair.settle();
        }
        assert_eq!(pair.outages.len(), outages, "{for_witness:?}");
    }
}

#[test]
fn outage_lasts_from_the_first_failed_probe_to_the_first_passed_one() {
    let mut pair = Pair::serving();
    pair.response = Refused;
    await_probe(&mut pair);
    pair.run(20);
    pair.response = Open;
    let length = 20 + await_probe(&mut pair);

    assert_eq!(pair.outages.len(), 1);
    assert_eq!(pair.outages[0].length.as_secs(), length);
}

/// Returns the seconds until the standby's next probe.
fn await_probe(pair: &mut Pair) -> u64 {
    let before = pair.connections;
    let has_probed = |_: &u64| {
        pair.run(1);
        pair.connections > before
    };
    (1..=10).find(has_probed).unwrap()
}

#[test]
fn closed_port_is_reported_without_a_gap_through_a_move_and_a_restart() {
    let events: [fn(&mut Pair); 2] = [
        |pair| pair.start_on(BETA),
        |pair| pair.restart_daemon(ALPHA),
    ];
    let mut pair = pair_with_a_closed_port();
    for event in events {
        event(&mut pair);
        for _ in 0..20 {
            pair.run(1);
            assert_eq!(pair.has_findings(), [true, true]);
        }
    }
}

#[test]
fn one_barred_prober_does_not_make_a_listening_group_down() {
    for (for_witness, expected) in [(Open, None), (Silent, Some(ClientService::Unserved))] {
        let mut pair = Pair::new();
        pair.witness_response = Some(Open);
        pair.settle();
        pair.response = Silent;
        pair.witness_response = Some(for_witness);
        pair.settle();

        let mut status = pair.status(ALPHA);
        pair.nodes[ALPHA].complete(&mut status);
        assert_eq!(status.groups[0].clients, expected);
    }
}
