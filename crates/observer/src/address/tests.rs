//! Which results of a probe count against a group.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::tests::group;
use ServiceResponse::{Open, Refused, WrongSource};

const WEB: ServiceTarget = ServiceTarget::Port(80);

fn address_without_services() -> ServiceAddress {
    let id = AddressKey {
        ip: [10, 9, 0, 50].into(),
        public_of: None,
    };
    ServiceAddress::new(&group(&[]), "shop", id)
}

/// Repeats a probe of the node `active` until a failure is confirmed.
fn probe(address: &mut ServiceAddress, active: &str, responses: &ServiceResults) {
    address.follow(
        Some((&NodeName::new(active).unwrap(), Duration::from_secs(60))),
        &mut 0,
    );
    for _ in 0..MISSES {
        address.record(
            Moment::default(),
            &NodeName::new("gamma").unwrap(),
            responses,
            None,
        );
    }
}

#[test]
fn refusal_behind_a_route_is_no_failed_start() {
    let mut address = address_without_services();
    probe(&mut address, "alpha", &vec![(WEB, Open)]);
    probe(&mut address, "beta", &vec![(WEB, Refused)]);
    assert_eq!(address.broken_by_move().len(), 1);

    address.route = Some(AddressRoute::default());
    assert_eq!(address.broken_by_move(), []);
    assert!(address.problem().is_some());
}

#[test]
fn resolver_beside_an_assumed_web_server_counts_only_once_it_has_answered() {
    let mut address = address_without_services();
    probe(
        &mut address,
        "alpha",
        &vec![(ServiceTarget::DNS, WrongSource)],
    );
    assert!(address.problem().is_some(), "it is the only service");

    for (response, is_problem) in [(WrongSource, false), (Open, false), (WrongSource, true)] {
        probe(
            &mut address,
            "alpha",
            &vec![(WEB, Open), (ServiceTarget::DNS, response)],
        );
        assert_eq!(address.problem().is_some(), is_problem);
    }
}

#[test]
fn web_port_of_another_group_is_not_expected_behind_a_route() {
    let mut address = address_without_services();
    let mut route = AddressRoute::default();
    address.route = Some(route.clone());
    assert!(address.targets().is_empty());

    route
        .public
        .insert(NodeName::new("alpha").unwrap(), address.id.ip);
    address.route = Some(route);
    assert!(
        address.targets().contains(&WEB),
        "an older peer lists no ports"
    );
    probe(&mut address, "alpha", &vec![(WEB, Open)]);
    address.announce([5432].into(), BTreeSet::new());
    assert_eq!(address.targets(), [ServiceTarget::Port(5432)].into());
}

#[test]
fn address_is_dead_only_if_the_witness_reaches_no_port() {
    let mut address = address_without_services();
    probe(&mut address, "alpha", &vec![(WEB, Open)]);
    address.announce([80, 443].into(), BTreeSet::new());
    let (witness, run) = (NodeName::new("pi").unwrap(), address.run_id().unwrap());

    for (http, https, is_dead) in [
        (Open, Open, false),
        (Refused, Open, false),
        (Refused, Refused, true),
    ] {
        for _ in 0..MISSES {
            address.record_witness(
                Moment::default(),
                &witness,
                run,
                &vec![(WEB, http), (ServiceTarget::Port(443), https)],
            );
        }
        assert_eq!(address.is_dead_for_witness(), is_dead);
    }
}
