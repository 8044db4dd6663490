//! Tests of failing services: local restarts, then failover, then retries with growing delays.

use super::overtaken::forged;
use super::world::{KEY, LINKS, TestCluster, millis, name, secs};
use std::time::Duration;
use systole_types::api::output::GroupChange;
use systole_types::{ClaimState, Event, GroupId, Input, JobId, JobOutcome, LinkName, Moment};

const WHY: &str = "apache2: its main process has ended";

fn fails(world: &mut TestCluster, node: &str) {
    world.input(
        node,
        Input::ResourceFailed {
            group: GroupId::of_key(KEY),
            why: WHY.into(),
        },
    );
}

fn changes(world: &TestCluster, node: &str, wanted: GroupChange) -> usize {
    world.count_events(
        node,
        |e| matches!(e, Event::Group { change, .. } if *change == wanted),
    )
}

/// Fails the service after each restart, until the node gives the group up.
fn dies_as_long_as_it_runs_on(world: &mut TestCluster, node: &str) {
    for _ in 0..20 {
        if world.here(node) == ClaimState::Running {
            fails(world, node);
        }
        world.run(millis(100));
        if !matches!(world.here(node), ClaimState::Running | ClaimState::Starting) {
            return;
        }
    }
    panic!("it is restarted for ever");
}

fn whys(world: &TestCluster, node: &str, wanted: GroupChange) -> Vec<(Moment, String)> {
    let reported = world.nodes[&name(node)].events.iter();
    let of = |(at, event): &(Moment, Event)| match event {
        Event::Group { change, why, .. } if *change == wanted => Some((*at, why.clone())),
        _ => None,
    };
    reported.filter_map(of).collect()
}

#[test]
fn a_service_that_dies_is_started_again_where_it_is() {
    let mut world = TestCluster::settled(&["a", "b"]);
    fails(&mut world, "a");
    assert_eq!(world.here("a"), ClaimState::Starting);
    // A failure reported during the restart causes no second restart.
    fails(&mut world, "a");
    let took = world.until(secs(1), "a serves", |w| w.here("a") == ClaimState::Running);
    assert!(took <= millis(50), "{took:?}");
    assert_eq!(changes(&world, "a", GroupChange::Restarting), 1);
    assert_eq!(
        whys(&world, "a", GroupChange::Restarting)[0].1,
        format!("{WHY}; restart 1 of 3 within 10 min")
    );
    world.run(secs(60));
    assert!(world.serves("a"));
    assert_eq!(
        world.nodes[&name("a")].stops + world.nodes[&name("b")].starts,
        0
    );
}

/// Fails the service on any node after it has run for `ran`. Returns the times of the failures.
fn fails_wherever_it_runs(
    world: &mut TestCluster,
    nodes: &[&'static str],
    ran: Duration,
    span: Duration,
) -> Vec<Moment> {
    let mut failed = Vec::new();
    let end = world.now + span;
    while world.now < end {
        for node in nodes {
            if world.here(node) == ClaimState::Running {
                world.run(ran);
                failed.push(world.now);
                fails(world, node);
            }
        }
        world.run(millis(10));
    }
    failed
}

#[test]
fn group_failing_on_both_nodes_is_retried_in_turn_within_ten_seconds() {
    let mut world = TestCluster::settled(&["a", "b"]);
    let failed = fails_wherever_it_runs(&mut world, &["a", "b"], millis(100), secs(3600));
    let pauses: Vec<Duration> = failed.windows(2).map(|two| two[1].since(two[0])).collect();
    assert!(
        pauses.iter().all(|pause| *pause <= secs(10) + millis(300)),
        "{pauses:?}"
    );
    assert!(
        pauses[..8].iter().all(|pause| *pause <= millis(600)),
        "eager at first: {pauses:?}"
    );
    assert!(failed.len() < 1000, "and patient later: {}", failed.len());
    let tries = ["a", "b"].map(|node| world.nodes[&name(node)].starts);
    assert!(
        tries[0].abs_diff(tries[1]) < 20,
        "each has its turn: {tries:?}"
    );
    // Once the fault is gone, the next attempt succeeds without an operator, and the group stays
    // there.
    world.until(secs(11), "somebody serves", |w| {
        w.serves("a") || w.serves("b")
    });
    let tries = ["a", "b"].map(|node| world.nodes[&name(node)].starts);
    world.run(secs(500));
    assert_eq!(
        tries,
        ["a", "b"].map(|node| world.nodes[&name(node)].starts)
    );
    assert_eq!(world.both, Duration::ZERO);
}

/// The peer last reported that the group failed there too, but a newer heartbeat from it awaits
/// confirmation.
#[test]
fn retry_waits_for_an_unconfirmed_message_of_the_peer() {
    let mut world = TestCluster::settled(&["a", "b"]);
    dies_as_long_as_it_runs_on(&mut world, "a");
    world.until(secs(1), "b serves", |w| w.serves("b"));
    world.run(secs(2));
    let message = forged(&world, "b", "a", 501, Some((ClaimState::Running, 9)));
    world.power_cut("a");
    dies_as_long_as_it_runs_on(&mut world, "b");
    world.input(
        "b",
        Input::Received {
            link: LinkName(LINKS[0].into()),
            message,
        },
    );
    world.run(secs(5));
    assert!(world.core("b").peers[&name("a")].candidate.is_some());
    assert_eq!(changes(&world, "b", GroupChange::Retried), 0);
}

#[test]
fn a_failure_of_what_does_not_run_here_changes_nothing() {
    let mut world = TestCluster::settled(&["a", "b"]);
    fails(&mut world, "b");
    world.input(
        "a",
        Input::ResourceFailed {
            group: GroupId(1),
            why: WHY.into(),
        },
    );
    world.run(secs(60));
    assert!(world.serves("a"));
    assert_eq!(
        world.nodes[&name("b")].starts + world.nodes[&name("b")].stops,
        0
    );
}

/// A cancelled start may have started some of the resources.
#[test]
fn cancelled_start_is_cleaned_up_before_a_peer_starts() {
    let mut world = TestCluster::new(&["a", "b"]);
    world.boot("a");
    world.boot("b");
    world.until(secs(2), "a starts", |w| w.here("a") == ClaimState::Starting);
    let stops = world.nodes[&name("a")].stops;
    world.input(
        "a",
        Input::JobDone {
            id: JobId(0),
            group: GroupId::of_key(KEY),
            outcome: JobOutcome::Cancelled,
        },
    );
    assert_eq!(world.here("a"), ClaimState::Stopping);
    world.run(secs(5));
    assert_eq!(
        (world.nodes[&name("a")].stops - stops, world.both),
        (1, secs(0))
    );
}

#[test]
fn a_refusing_port_moves_the_group_only_to_a_node_that_can_take_it() {
    let mut world = TestCluster::settled(&["a", "b"]);
    for node in ["a", "b"] {
        world.input(
            node,
            Input::StillFailing {
                group: GroupId::of_key(KEY),
                why: "port 80 refuses".into(),
            },
        );
        world.run(secs(3));
        assert_eq!(
            (world.here("a"), world.here("b")),
            (ClaimState::Idle, ClaimState::Running)
        );
        assert_eq!(changes(&world, node, GroupChange::Restarting), 0);
    }
}

#[test]
fn batch_takes_the_reports_on_groups_and_nothing_else() {
    let mut world = TestCluster::settled(&["a", "b"]);
    fails(&mut world, "a");
    let core = world.node("a").core.as_ref().unwrap();
    let (id, _) = core.groups[0].job.unwrap();

    let done = Input::JobDone {
        id,
        group: GroupId::of_key(KEY),
        outcome: JobOutcome::Done,
    };
    world.input("a", Input::Batch(vec![done, Input::HandsDown]));
    assert_eq!(world.here("a"), ClaimState::Running);
    assert_eq!(world.count_events("a", |it| *it == Event::HandsDown), 0);
}
