//! When a port that the standby's firewall drops counts as a fault.

use super::group_id;
use super::pair::{ALPHA, BETA, Pair};
use systole_types::readiness::service::ServiceResponse::{self, Open, Refused, Silent, Unsent};
use systole_types::readiness::service::ServiceTarget;

/// Records the response at beta's own address, and returns whether the port counts as closed.
fn is_closed_after(pair: &mut Pair, response: ServiceResponse) -> bool {
    let results = vec![(ServiceTarget::Port(80), response)];
    let results = vec![([192, 0, 2, 2].into(), results)];
    let dropped = pair.nodes[BETA].record_firewall(group_id(), results);
    !dropped.closed.is_empty()
}

fn serve_on_beta_and_return(pair: &mut Pair, response: ServiceResponse) {
    for (node, response) in [(BETA, response), (ALPHA, Open)] {
        pair.start_on(node);
        pair.response = response;
        pair.settle();
    }
}

#[test]
fn port_that_has_never_answered_is_no_fault() {
    let mut pair = Pair::serving();
    assert!(!is_closed_after(&mut pair, Silent));
    assert!(!is_closed_after(&mut pair, Silent));
}

#[test]
fn port_that_closes_during_a_reboot_is_a_fault_until_it_answers() {
    let mut pair = Pair::serving();
    assert!(!is_closed_after(&mut pair, Refused));
    pair.restart_daemon(BETA);

    assert!(is_closed_after(&mut pair, Silent));
    assert!(is_closed_after(&mut pair, Unsent));
    assert!(!is_closed_after(&mut pair, Refused));
}

#[test]
fn port_that_closes_after_a_drill_is_a_fault() {
    let mut pair = Pair::serving();
    assert!(!is_closed_after(&mut pair, Refused));
    serve_on_beta_and_return(&mut pair, Open);

    assert!(is_closed_after(&mut pair, Silent));
}

#[test]
fn move_excuses_a_closed_port_only_if_clients_get_through() {
    for (response, stays_closed) in [(Open, false), (Silent, true)] {
        let mut pair = Pair::serving();
        assert!(!is_closed_after(&mut pair, Refused));
        assert!(is_closed_after(&mut pair, Silent));

        serve_on_beta_and_return(&mut pair, response);
        assert_eq!(is_closed_after(&mut pair, Silent), stays_closed);
    }
}
