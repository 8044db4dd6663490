//! What ends the report of a missing mount, and of a difference.

use super::pair::{BETA, Pair};
use super::{group_id, name};
use crate::inventory::item::{Item, ItemKey, Need};
use crate::inventory::{GroupInventory, ServiceInventory};
use crate::schedule::CheckWork;
use crate::state::findings::{CheckOutcome, CheckResult};
use systole_protocol::FindingKind;

fn send_inventory(pair: &mut Pair, item: ItemKey) {
    let service = ServiceInventory {
        items: vec![Item(item, String::new(), Need::Required)],
        ..ServiceInventory::default()
    };
    let inventory = GroupInventory {
        services: vec![service],
    };
    pair.nodes[BETA].receive_inventory(name("alpha"), group_id(), inventory);
}

fn check(pair: &mut Pair, outcome: CheckOutcome) {
    let about = FindingKind::MissingMount.of("nginx");
    pair.nodes[BETA].record_confirmed(Some(group_id()), vec![CheckResult { about, outcome }]);
}

fn pair_with_a_missing_mount() -> Pair {
    let mut pair = Pair::serving();
    send_inventory(&mut pair, ItemKey::Mount("/srv".into()));
    check(&mut pair, CheckOutcome::Failed("not mounted".into()));
    pair
}

#[test]
fn missing_mount_outlives_all_that_does_not_cure_it() {
    let events: [fn(&mut Pair); 5] = [
        |pair| pair.restart_daemon(BETA),
        |pair| pair.reload(&["nginx", "worker"]),
        |pair| pair.start_on(BETA),
        |pair| send_inventory(pair, ItemKey::Mount("/srv".into())),
        |pair| check(pair, CheckOutcome::Inconclusive("a disk hangs".into())),
    ];
    let mut pair = pair_with_a_missing_mount();
    for (index, event) in events.into_iter().enumerate() {
        event(&mut pair);
        pair.settle();
        assert!(pair.has_findings()[BETA], "event {index}");
    }
}

#[test]
fn missing_mount_ends_by_its_check_a_cleanup_or_its_removal() {
    let cures: [fn(&mut Pair); 3] = [
        |pair| check(pair, CheckOutcome::Passed),
        |pair| {
            pair.restart_daemon(BETA);
            pair.nodes[BETA].clean_up(None);
        },
        |pair| pair.reload(&[]),
    ];
    for (index, cure) in cures.into_iter().enumerate() {
        let mut pair = pair_with_a_missing_mount();
        cure(&mut pair);
        assert!(!pair.has_findings()[BETA], "cure {index}");
    }
}

#[test]
fn mounts_are_checked_once_more_after_a_takeover() {
    let mut pair = pair_with_a_missing_mount();
    check(&mut pair, CheckOutcome::Passed);
    pair.start_on(BETA);
    assert_eq!(pair.start_check(BETA, &CheckWork::Mounts), None);
    pair.settle();
    let id = pair.start_check(BETA, &CheckWork::Mounts).unwrap();
    pair.nodes[BETA].record_comparison(id, Vec::new());
    pair.nodes[BETA].end_check(id);

    pair.run(100);
    assert_eq!(pair.start_check(BETA, &CheckWork::Mounts), None);
}

#[test]
fn difference_is_named_until_a_move_or_an_edit() {
    let is_named = |pair: &Pair| {
        let notes = pair.nodes[BETA].notes(&pair.status(BETA), |_| None);
        format!("{notes:?}").contains("/etc/site on beta")
    };
    let ends: [fn(&mut Pair); 2] = [|pair| pair.start_on(BETA), |pair| pair.reload(&["apache2"])];
    for end in ends {
        let mut pair = Pair::serving();
        pair.nodes[BETA].record_differences(
            group_id(),
            name("beta"),
            name("alpha"),
            &["/etc/site".into()],
        );
        assert!(is_named(&pair));
        end(&mut pair);
        assert!(!is_named(&pair));
    }
}
