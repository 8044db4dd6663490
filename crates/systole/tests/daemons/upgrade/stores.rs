//! A witness directory that an older release has set up over SSH keeps working while both nodes are
//! upgraded.

use super::{TODAY, install, release, upgrade};
use crate::pair::TestPair;
use crate::witness::directories::nas;
use crate::witness::readiness::wait_until_verified;
use crate::witness::{
    STORE_TIMES, THIRD, assert_command, assert_no_split_brain, pair_and_third_host, wait_for_status,
};
use systole_lab::PairSide;

/// Upgrades one node with a planned restart, so that its services keep running.
fn upgrade_node(pair: &mut TestPair, side: PairSide) {
    pair.when_ready(pair.at(side), &["restart"]);
    pair.wait("its end", |pair| Ok(pair.at(side).alive().is_err()));
    upgrade(pair.at_mut(side), TODAY);
    pair.wait_until_both_active();
    wait_until_verified(pair);
}

fn upgrade_both(first: PairSide) {
    let (mut pair, pi) =
        pair_and_third_host(STORE_TIMES, &format!("#@ witness ssh:ha@{THIRD}/shop"));
    let _sshd = nas(&pair, &pi);
    for member in pair.both() {
        install(member, &release("2f61f0ea"));
        member.sh("systole witness setup");
    }
    pair.up();
    wait_until_verified(&pair);
    let stored = || pi.sh("cat /var/ha/.ssh/authorized_keys; ls -d /var/ha/shop/mark.*");
    let before = stored();

    upgrade_node(&mut pair, first);
    let unverified = format!(
        "both nodes use the same witness store, because {} runs an earlier version",
        first.other().name()
    );
    wait_for_status(&pair, pair.at(first), 0, &unverified);
    assert_no_split_brain(&pair);

    upgrade_node(&mut pair, first.other());
    pair.wait_until_healthy(pair.at(first));
    assert!(
        !pair
            .at(first)
            .cli_status()
            .to_string()
            .contains("earlier version")
    );
    assert_command(&pair.alpha, &["witness", "test"], 0, "answers in");
    let cut = pair.beta.power_cut();
    pair.wait_for_response("alpha", cut);
    assert_eq!(stored(), before);

    assert_command(&pair.alpha, &["witness", "setup"], 0, "Logging in");
    assert_eq!(
        ["command=", "systole-directory"].map(|text| stored().matches(text).count()),
        [2, 1]
    );
}

#[test]
#[ignore = "make upgrade"]
fn a_directory_and_its_keys_keep_working_when_the_standby_is_upgraded_first() {
    upgrade_both(PairSide::Beta);
}

#[test]
#[ignore = "make upgrade"]
fn a_directory_and_its_keys_keep_working_when_the_active_node_is_upgraded_first() {
    upgrade_both(PairSide::Alpha);
}
