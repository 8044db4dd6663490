//! Tests of the invariant checker: it must report simulations that were deliberately made to
//! violate an invariant.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::clock::SECOND;
use crate::network::{CapturedFrame, SimLinkKind};
use crate::plan::{ClusterPlan, groups_of, timing_of};
use crate::random::SeededRandom;
use crate::script::LastingFault;
use crate::world::SimWorld;
use std::sync::Arc;
use systole_types::api::output::GroupChange;
use systole_types::{
    ClusterRequest, Event, Failback, GroupCause, GroupSelection, Job, JobId, JobKind, LinkName,
    StartCause, StopCause,
};

mod causes;
mod no_harm;
mod reporting;

fn quiet(nodes: usize) -> SimWorld {
    let names: Vec<_> = ["ada", "bob", "cyd"]
        .iter()
        .take(nodes)
        .map(|n| NodeName::new(n).unwrap())
        .collect();
    let links = vec![
        (LinkName("eth0".into()), SimLinkKind::Lan),
        (LinkName("eth1".into()), SimLinkKind::Lan),
    ];
    let timing = timing_of([1000, 3000, 5000, 15_000]);
    let mut world = SimWorld::new(
        ClusterPlan::uniform(&names, links, timing, Failback::Off, &groups_of(&names, 1)),
        1,
        false,
    );
    (0..nodes).for_each(|node| world.boot(node));
    world.run(20 * SECOND).unwrap();
    assert!(world.nodes[0].resources[0].holds, "the first node is home");
    world
}

/// Passes an event about the first group to the invariant checker. The event's text is empty, so
/// only `cause` matters.
fn report(world: &mut SimWorld, node: usize, change: GroupChange, cause: Option<GroupCause>) {
    let group = world.nodes[node].settings.groups[0].id;
    world.check_event(
        node,
        &Event::Group {
            group,
            key: String::new(),
            change,
            why: String::new(),
            cause,
        },
    );
}

pub(super) fn report_stop(world: &mut SimWorld, node: usize, cause: StopCause, to: Option<usize>) {
    let to = to.map(|to| world.nodes[to].name.clone());
    report(
        world,
        node,
        GroupChange::Releasing,
        Some(GroupCause::Stop { cause, to }),
    );
}

fn move_away(world: &mut SimWorld) -> Result<(), InvariantViolation> {
    world.submit(
        0,
        ClusterRequest::Standby {
            which: GroupSelection::All,
        },
    );
    world.run(10 * SECOND)
}

#[test]
fn a_switchover_without_faults_violates_nothing() {
    for nodes in [2, 3] {
        let mut world = quiet(nodes);
        move_away(&mut world).unwrap();
        assert!(!world.nodes[0].resources[0].holds && world.nodes[1].resources[0].holds);
    }
}

#[test]
fn a_stop_that_lies_is_found_as_a_start_before_the_stop() {
    for nodes in [2, 3] {
        let mut world = quiet(nodes);
        world.nodes[0].resources[0].faults.stop_lies = true;
        assert_eq!(move_away(&mut world).unwrap_err().invariant, Invariant::S7);
    }
}

#[test]
fn unclaimed_second_holder_is_found() {
    let mut world = quiet(2);
    world.nodes[0].resources[0].holds = true;
    world.nodes[1].resources[0].holds = true;
    let broken = world.run(10 * SECOND).unwrap_err();
    assert_eq!(broken.invariant, Invariant::S2);
}

#[test]
fn a_group_that_nobody_runs_is_found_after_the_heal() {
    let mut world = quiet(2);
    // The group disappears without the core being notified, so it stays down.
    world.nodes[0].resources[0].vanish();
    // Either violation may be found first: the group is down (L2), or the node still reports it as
    // healthy (L14).
    let broken = crate::run::converge(&mut world).unwrap_err().invariant;
    assert!(
        matches!(broken, Invariant::L2 | Invariant::L14),
        "{broken:?}"
    );
}

#[test]
fn a_generation_that_does_not_grow_is_found() {
    let mut world = quiet(2);
    world.nodes[0].disk.generation -= 1;
    world.nodes[0].wall_error_s = -3600;
    world.power_cut(0, Some(SECOND));
    assert_eq!(world.run(3 * SECOND).unwrap_err().invariant, Invariant::S11);
}

#[test]
fn start_despite_a_fresh_claim_is_found() {
    let mut world = quiet(2);
    let group = world.nodes[1].settings.groups[0].id;
    assert_eq!(world.oracle.verdict(), Ok(()));
    world.check_start(1, 0);
    let broken = world.oracle.verdict().unwrap_err();
    assert_eq!(broken.invariant, Invariant::S4, "{broken}");
    assert!(broken.what.contains(&group.to_string()), "{broken}");
}

/// Runs a world that was tampered with, and returns the invariant that it violates.
fn broken(world: &mut SimWorld, span: u64) -> Invariant {
    world.run(span).unwrap_err().invariant
}

fn now_broken(world: &SimWorld) -> Invariant {
    world.oracle.verdict().unwrap_err().invariant
}

#[test]
fn running_claim_after_address_expiry_is_found() {
    let mut world = quiet(2);
    world.oracle.note_lapse(0, 0);
    world.nodes[0].resources[0].holds = false;
    assert_eq!(broken(&mut world, 2 * SECOND), Invariant::S6);
}

#[test]
fn a_start_after_a_failure_is_found() {
    let mut world = quiet(2);
    world.oracle.observations[1].failed.insert(0, world.now);
    assert_eq!(move_away(&mut world).unwrap_err().invariant, Invariant::S8);
    let mut world = quiet(2);
    world.oracle.observations[1].stuck.insert(0, world.now);
    assert!(matches!(
        move_away(&mut world).unwrap_err().invariant,
        Invariant::S8 | Invariant::S9
    ));
}

#[test]
fn a_failed_stop_that_is_not_shown_is_found() {
    let mut world = quiet(2);
    world.oracle.observations[0].stuck.insert(0, world.now);
    assert_eq!(broken(&mut world, 3 * SECOND), Invariant::S9);
}

#[test]
fn a_message_that_was_never_sent_is_found() {
    let mut world = quiet(2);
    let recorded = world.recorded.iter().find(|r| r.from == 0).unwrap().clone();
    let mut message = world
        .reader
        .read(&recorded.frame, &world.keys, false)
        .unwrap();
    world.check_received(1, 0, 0, &message, world.now);
    assert_eq!(world.oracle.verdict(), Ok(()));
    message.sequence = message
        .sequence
        .map(|Sequence(number)| Sequence(number + 10_000));
    world.check_received(1, 0, 0, &message, world.now);
    assert_eq!(now_broken(&world), Invariant::S13);
}

#[test]
fn nodes_that_do_not_hear_each_other_are_found() {
    for rule in [Invariant::S14, Invariant::L3, Invariant::L4] {
        let mut world = quiet(3);
        world.check_membership_agrees(&[0, 1, 2], rule);
        assert_eq!(world.oracle.verdict(), Ok(()));
        let beat = world.oracle.observations[0].beat.as_mut().unwrap();
        std::sync::Arc::make_mut(beat).acks.clear();
        world.check_membership_agrees(&[0, 1, 2], rule);
        assert_eq!(now_broken(&world), rule);
    }
}

#[test]
fn exit_while_holding_a_group_is_found() {
    let mut world = quiet(2);
    world.check_exit(1);
    assert_eq!(world.oracle.verdict(), Ok(()));
    world.check_exit(0);
    assert_eq!(now_broken(&world), Invariant::S7);
}

#[test]
fn late_effect_of_a_refused_command_is_found() {
    let mut world = quiet(2);
    world.oracle.observations[1].refused.insert(0);
    let group = world.nodes[1].settings.groups[0].id;
    world.check_handover_request(1, 0, group);
    assert_eq!(now_broken(&world), Invariant::S7);
}

#[test]
fn an_announcement_without_an_address_is_found() {
    let mut world = quiet(2);
    let group = world.nodes[1].settings.groups[0].id;
    world.check_job(
        1,
        &Job {
            id: JobId(1),
            group,
            kind: JobKind::Announce,
            with: None,
            addresses_first: false,
            voluntary: false,
            restart: false,
            last_resort: false,
            may_promote: false,
        },
    );
    assert_eq!(now_broken(&world), Invariant::L5);
}

#[test]
fn missing_announcement_after_a_stalled_peer_returns_is_found() {
    let mut world = quiet(2);
    world.stall(0, 12 * SECOND);
    world.run(40 * SECOND).unwrap();
    assert!(world.nodes[1].resources[0].holds, "ada slept");
    report(
        &mut world,
        1,
        GroupChange::Acquiring,
        Some(GroupCause::Start(StartCause::PeerSilent)),
    );
    assert_eq!(broken(&mut world, 4 * SECOND), Invariant::L5);
}

#[test]
fn a_slow_handover_is_found() {
    let mut world = quiet(2);
    final_checks::leave(&mut world, 0).unwrap();
    let mut world = quiet(2);
    world.nodes[0].resources[0].faults.slow = 1;
    assert_eq!(
        final_checks::leave(&mut world, 0).unwrap_err().invariant,
        Invariant::L7
    );
}

#[test]
fn stuck_shutdown_is_found() {
    let mut world = quiet(2);
    let mut beat = world.oracle.observations[0]
        .beat
        .as_deref()
        .unwrap()
        .clone();
    beat.leaving = true;
    world.oracle.observations[0].beat = Some(std::sync::Arc::new(beat));
    for _ in 0..2 {
        world.check_leaving();
        assert_eq!(world.oracle.verdict(), Ok(()));
        world.now += 6 * SECOND;
    }
    world.check_leaving();
    assert_eq!(now_broken(&world), Invariant::L7);
}

#[test]
fn a_missing_failback_is_found() {
    let mut world = quiet(2);
    // Make the invariant checker expect a failback. The node that keeps the group does not get this
    // setting, so none happens.
    Arc::make_mut(&mut world.nodes[0].settings).failback = Failback::On;
    assert_eq!(
        final_checks::leave(&mut world, 0).unwrap_err().invariant,
        Invariant::S10
    );
}

#[test]
fn a_beat_that_comes_too_late_is_found() {
    let mut world = quiet(2);
    let own = world.nodes[0].own_time(world.now);
    world.oracle.observations[0].beat_own = Some(own - 2 * SECOND);
    assert_eq!(broken(&mut world, 2 * SECOND), Invariant::L9);
}

#[test]
fn an_unanswered_status_request_is_found() {
    let mut world = quiet(2);
    world.request_status(0);
    assert_eq!(world.oracle.verdict(), Ok(()));
    world.check_responded(0, world.oracle.answered);
    assert_eq!(now_broken(&world), Invariant::L10);
}

#[test]
fn frames_that_change_something_are_found() {
    let mut world = quiet(2);
    world.check_repeats(1);
    assert_eq!(world.oracle.verdict(), Ok(()));
    world.recorded.clear();
    world.set_fault(LastingFault::Alone { node: 0 }, true);
    world.run(3 * SECOND).unwrap();
    // These frames were never delivered, so they are new to the peer.
    let recorded: Vec<_> = world
        .recorded
        .iter()
        .filter(|r| r.from == 0)
        .cloned()
        .collect();
    let mut read = |r: CapturedFrame| {
        Some((
            r.link,
            world.reader.read(&r.frame, &world.keys, false).ok()?,
        ))
    };
    let frames: Vec<_> = recorded.into_iter().filter_map(&mut read).collect();
    world.compare(1, &frames);
    assert_eq!(now_broken(&world), Invariant::S12);
}

#[test]
fn a_link_that_dies_too_early_is_found() {
    let mut world = quiet(2);
    let peer = world.nodes[0].name.clone();
    let link = world.links[0].0.clone();
    world.check_link(1, &peer, &link);
    assert_eq!(now_broken(&world), Invariant::S5);
}

#[test]
fn a_group_without_a_cable_that_stays_is_found() {
    let mut world = quiet(2);
    // Unplug node 0 without telling its core, and remove all neighbouring hosts, so that probes
    // cannot reveal the fault either.
    world.nodes[0].pulled[0] = 1;
    world.router_down = 1;
    Arc::make_mut(&mut world.plan).neighbours = false;
    assert_eq!(broken(&mut world, 10 * SECOND), Invariant::L2);
}

#[test]
fn a_takeover_that_takes_too_long_is_found() {
    let late = |seed| {
        let mut world = quiet(2);
        world.random = SeededRandom::new(seed);
        // Without a neighbour the failure is detected only at deadtime, which leaves no time for a
        // slow start.
        Arc::make_mut(&mut world.plan).neighbours = false;
        world
            .nodes
            .iter_mut()
            .for_each(|node| node.resources[0].faults.slow = 1);
        final_checks::lose_one(&mut world)
            .err()
            .map(|broken| broken.invariant)
    };
    let found: Vec<_> = (0..24).filter_map(late).collect();
    assert!(
        found.contains(&Invariant::L1) && found.contains(&Invariant::S12),
        "{found:?}"
    );
}

#[test]
fn a_start_beside_a_dead_warm_service_and_one_that_is_left_behind_are_found() {
    let start = |world: &mut SimWorld, node: usize| {
        let group = world.nodes[node].settings.groups[0].id;
        world.check_job(
            node,
            &Job {
                id: JobId(1),
                group,
                kind: JobKind::Start,
                with: None,
                addresses_first: false,
                voluntary: false,
                restart: false,
                last_resort: false,
                may_promote: false,
            },
        );
    };
    let mut world = quiet(2);
    Arc::make_mut(&mut world.plan)
        .settings
        .iter_mut()
        .for_each(|settings| settings.groups[0].warm = true);
    start(&mut world, 1);
    world.check_exit(1);
    assert_eq!(world.oracle.verdict(), Ok(()));
    for node in [0, 1] {
        world.nodes[node].resources[0].down = Some(3);
        world.nodes[node].resources[0].reported_failure = Some(3);
    }
    start(&mut world, 0);
    assert_eq!(
        world.oracle.verdict(),
        Ok(()),
        "the holder restarts what it holds"
    );
    start(&mut world, 1);
    assert_eq!(now_broken(&world), Invariant::W1);
    let mut world = quiet(2);
    Arc::make_mut(&mut world.plan)
        .settings
        .iter_mut()
        .for_each(|settings| settings.groups[0].warm = true);
    world.nodes[1].resources[0].runs = true;
    world.check_exit(1);
    assert_eq!(now_broken(&world), Invariant::W1);
}

#[test]
fn handover_to_an_unfit_peer_is_found() {
    let give = |world: &mut SimWorld, (cause, to)| {
        report_stop(world, 0, cause, to);
        report(world, 0, GroupChange::Released, None);
    };
    for why in [(StopCause::Operator, Some(1)), (StopCause::NoCarrier, None)] {
        let mut world = quiet(2);
        give(&mut world, why);
        assert_eq!(world.oracle.verdict(), Ok(()), "bob can take it");
        world.kill_hands(1);
        world.run(5 * crate::clock::MS).unwrap();
        give(&mut world, why);
        assert_eq!(now_broken(&world), Invariant::L12, "{why:?}");
    }
}

#[test]
fn fast_detection_without_an_arp_probe_is_found() {
    let mut world = quiet(2);
    let dead = crate::run::nanos(world.plan.timing().deadtime());
    world.check_early(1, 0, dead);
    assert_eq!(
        world.oracle.verdict(),
        Ok(()),
        "no ARP probe is needed after deadtime"
    );
    world.check_early(1, 0, dead / 2);
    assert_eq!(now_broken(&world), Invariant::S5);
}

/// Creates a two-node cluster with one ping node.
fn pinging() -> SimWorld {
    let mut plan = Arc::unwrap_or_clone(quiet(2).plan);
    plan.pinging(1);
    let mut world = SimWorld::new(plan, 1, false);
    (0..2).for_each(|node| world.boot(node));
    world.run(30 * SECOND).unwrap();
    assert!(world.nodes[0].resources[0].holds);
    world
}

#[test]
fn a_group_moves_to_the_node_that_reaches_a_host_and_for_nothing_else() {
    let mut world = pinging();
    world.set_fault(LastingFault::Unanswered { host: 0, by: None }, true);
    world.run(60 * SECOND).unwrap();
    assert!(world.nodes[0].resources[0].holds, "nobody reaches more");
    world.set_fault(LastingFault::Unanswered { host: 0, by: None }, false);
    world.set_fault(
        LastingFault::Unanswered {
            host: 0,
            by: Some(0),
        },
        true,
    );
    world.run(30 * SECOND).unwrap();
    assert!(world.nodes[1].resources[0].holds);
    assert_eq!(world.ping_moves, [1, 1]);

    let mut world = pinging();
    report_stop(&mut world, 0, StopCause::FewerPings, Some(1));
    assert_eq!(now_broken(&world), Invariant::W2);
}
