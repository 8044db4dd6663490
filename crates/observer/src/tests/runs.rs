//! What a drill verifies, and for how long.

use super::group_id;
use super::pair::{ALPHA, BETA, Pair};
use crate::inventory::NodeSetup;
use serde_json::json;
use systole_types::readiness::service::ServiceResponse::{self, Open, Silent};

fn pair_after_a_drill(response_on_beta: ServiceResponse) -> Pair {
    let mut pair = Pair::serving();
    assert_eq!(pair.wants_drill(), [true, true]);
    for (node, response) in [(BETA, response_on_beta), (ALPHA, Open)] {
        pair.start_on(node);
        pair.response = response;
        pair.settle();
    }
    pair
}

#[test]
fn drill_verifies_the_firewall_only_if_the_port_has_answered() {
    assert_eq!(pair_after_a_drill(Open).wants_drill(), [false, false]);
    assert_eq!(pair_after_a_drill(Silent).wants_drill(), [true, true]);
}

#[test]
fn evidence_reaches_the_peer_survives_a_restart_and_expires() {
    let mut pair = pair_after_a_drill(Open);
    pair.nodes[ALPHA].saved.runs.clear();
    pair.restart_daemon(BETA);
    pair.nodes[BETA].share_all_runs();

    for (day, has_expired) in [(90, false), (91, true)] {
        pair.day = day;
        pair.settle();
        assert_eq!(pair.wants_drill(), [has_expired; 2], "day {day}");
    }
}

#[test]
fn edit_needs_a_drill_unless_it_is_rolled_back() {
    let mut pair = pair_after_a_drill(Open);
    pair.reload(&["nginx", "worker"]);
    assert_eq!(pair.wants_drill(), [true, true]);
    pair.reload(&["nginx"]);
    assert_eq!(pair.wants_drill(), [false, false]);
}

#[test]
fn upgrade_of_the_standby_needs_a_drill_and_is_logged_once() {
    let setup = |version| {
        serde_json::from_value::<NodeSetup>(json!({"the package nginx": version})).unwrap()
    };
    let mut pair = pair_after_a_drill(Open);
    pair.nodes[BETA].record_active_setup(group_id(), Some(setup("1")));

    for (version, logged) in [("2", Some("the package nginx")), ("3", None), ("1", None)] {
        let item = pair.nodes[BETA].record_standby_setup(group_id(), setup(version));
        assert_eq!(item.as_deref(), logged);
        assert_eq!(pair.wants_drill()[BETA], version != "1");
    }
}
