//! Tests the set-up of the exhaustive search's situations, and a sample of their cases. `make sim`
//! runs more.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::situation::ScopeTransition;
use super::*;
use systole_types::Failback;

/// Every n-th case is run.
const STRIDE: usize = 397;

#[test]
fn a_part_of_all_cases_breaks_no_rule() {
    for situation in ScopeSituation::all() {
        let (count, broken) = explore(situation, STRIDE).unwrap();
        assert!(count > 20, "{count} cases of {situation:?}");
        assert!(broken.is_none(), "{situation:?}: {broken:?}");
    }
}

#[test]
fn situations_are_what_they_are_called() {
    let of = |what, failback| ScopeSituation {
        what,
        failback,
        nodes: 2,
        groups: 1,
    };
    let holds = |world: &SimWorld| {
        [
            world.nodes[0].resources[0].holds,
            world.nodes[1].resources[0].holds,
        ]
    };
    assert_eq!(
        holds(
            &of(ScopeTransition::Heal, Failback::Off)
                .begin(false)
                .unwrap()
        ),
        [true, true]
    );
    let thaw = of(ScopeTransition::Thaw, Failback::Off)
        .begin(false)
        .unwrap();
    assert_eq!(holds(&thaw), [false, true], "its address has expired");
    assert_ne!(
        thaw.nodes[0].resources[0].found,
        systole_types::GroupCondition::Stopped,
        "its service still runs"
    );
    let mut world = of(ScopeTransition::Failback, Failback::On)
        .begin(false)
        .unwrap();
    assert_eq!(holds(&world), [false, true]);
    let stops = world.stops;
    world.run(5_000_000).unwrap();
    assert_eq!(world.stops, stops + 1, "it goes home at once");
}

#[test]
fn a_frame_that_is_lost_does_not_arrive() {
    let situation = ScopeSituation {
        what: ScopeTransition::Standby,
        failback: Failback::Off,
        nodes: 2,
        groups: 1,
    };
    let trace_of = |bits| trace(situation, ScopeCase::Losses(bits)).unwrap();
    assert_ne!(trace_of(0)[1..], trace_of(0xfff)[1..]);
}
