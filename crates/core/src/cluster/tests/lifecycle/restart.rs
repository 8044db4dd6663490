//! Tests of a planned daemon restart: the peers wait, and take over only if the daemon does not
//! come back in time.

use crate::cluster::tests::world::{KEY, TestCluster, millis, name, secs};
use crate::status_tracker::StatusTracker;
use std::sync::Arc;
use systole_types::{
    ArpProbeMode, ClusterRequest, ClusterResponse, Event, GroupId, Input, LinkName, Message,
    MessageBody, RequestId, Sequence,
};

/// Returns a pair without ARP probes, so that only a restart announcement keeps the standby from
/// taking over.
fn world() -> TestCluster {
    world_with(ArpProbeMode::Off)
}

fn world_with(probe: ArpProbeMode) -> TestCluster {
    let mut world = TestCluster::new(&["a", "b"]);
    world.probe = probe;
    world.settle(secs(30));
    world
}

fn restart(world: &mut TestCluster, within: Option<u64>) -> RequestId {
    world.submit(
        "a",
        ClusterRequest::Restart {
            within_ms: within.map(|s| s * 1000),
        },
    )
}

fn has_ended(world: &TestCluster) -> bool {
    world.nodes[&name("a")].core.is_none()
}

fn refused(world: &mut TestCluster, id: RequestId, expected: &str) {
    world.run(secs(3));
    match world.answer("a", id) {
        Some(ClusterResponse::Refused { why }) => assert!(why.contains(expected), "{why}"),
        other => panic!("not refused: {other:?}"),
    }
    assert!(!has_ended(world));
}

fn restarting(world: &TestCluster, back: bool) -> usize {
    world.count_events(
        "b",
        |e| matches!(e, Event::PeerRestarting { within_ms, .. } if within_ms.is_none() == back),
    )
}

/// Builds a heartbeat in which node `a` announces a restart of its daemon.
fn restart_announcement(world: &TestCluster, within_ms: u32, number: u64) -> Message {
    let core = world.core("a");
    let mut beat = core.beat();
    beat.version = 3;
    beat.back_within_ms = Some(within_ms);
    let body = MessageBody::Status {
        state: core.incarnation.state,
        deadtime_ms: None,
        flow_control: true,
        beat: Some(Arc::new(beat)),
    };
    core.message(None, Some(Sequence(core.newest_beat().0 + number)), body)
}

fn heard(world: &mut TestCluster, message: Message) {
    world.input(
        "b",
        Input::Received {
            link: LinkName("eth0".into()),
            message,
        },
    );
}

#[test]
fn wait_for_a_restart_is_capped_at_a_minute() {
    let mut world = world();
    let message = restart_announcement(&world, u32::MAX, 1);
    heard(&mut world, message);
    assert_eq!(restarting(&world, false), 1);
    world.power_cut("a");
    let taken = world.until(secs(61), "b took it", |w| w.nodes[&name("b")].runs);
    assert!(taken >= secs(59), "{taken:?}");
}

/// A restart announcement is replayed to a node that has just started.
#[test]
fn replayed_restart_announcement_is_ignored() {
    let mut world = world();
    let recorded = [1, 2, 3].map(|number| restart_announcement(&world, 60_000, number));
    world.power_cut("a");
    world.power_cut("b");
    world.node("b").peers.clear();
    world.boot("b");
    for message in recorded {
        heard(&mut world, message);
        world.run(millis(100));
    }
    assert_eq!(restarting(&world, false), 0);
    world.until(secs(11), "b took it", |w| w.nodes[&name("b")].runs);
}

#[test]
fn outdated_restart_announcement_is_ignored() {
    let mut world = world();
    let late = restart_announcement(&world, 60_000, 1);
    let newer = restart_announcement(&world, 0, 2);
    let mut newer = newer;
    if let MessageBody::Status {
        beat: Some(beat), ..
    } = &mut newer.body
    {
        Arc::make_mut(beat).back_within_ms = None;
    }
    heard(&mut world, newer);
    heard(&mut world, late);
    assert_eq!(restarting(&world, false), 0);
}

#[test]
fn an_earlier_version_is_not_relied_on() {
    let mut world = world();
    world.earlier.insert(name("b"));
    let id = restart(&mut world, None);
    refused(&mut world, id, "It runs an older version");
    world.run(secs(60));
    assert!(world.serves("a"));
}

#[test]
fn restart_is_refused_while_busy_or_with_an_invalid_timeout() {
    let mut world = world();
    for (within, expected) in [(1, "2 s to 60 s"), (61, "2 s to 60 s")] {
        let id = restart(&mut world, Some(within));
        refused(&mut world, id, expected);
    }
    let id = restart(&mut world, None);
    let second = restart(&mut world, None);
    assert!(
        matches!(world.answer("a", second), Some(ClusterResponse::Refused { why }) if why.contains("already in progress"))
    );
    assert!(world.answer("a", id).is_none());
    // A resource fails on node `a` before its peer has confirmed the planned daemon restart.
    world.input(
        "a",
        Input::ResourceFailed {
            group: GroupId::of_key(KEY),
            why: "apache2 has ended".into(),
        },
    );
    refused(&mut world, id, "is being started, stopped");
    world.submit("a", ClusterRequest::Shutdown);
    let id = restart(&mut world, None);
    assert!(
        matches!(world.answer("a", id), Some(ClusterResponse::Refused { why }) if why.contains("shutting down"))
    );
}

#[test]
fn wait_for_a_restart_ends_only_when_the_addresses_vanish() {
    for loses_power in [false, true] {
        let mut world = world_with(ArpProbeMode::On);
        let deadtime = world.core("b").deadtime();
        restart(&mut world, None);
        world.until(secs(3), "the daemon has exited", has_ended);
        if loses_power {
            world.power_cut("a");
        }

        world.run(deadtime + secs(3));
        assert_eq!(world.serves("b"), loses_power);
    }
}

#[test]
fn uptime_continues_on_the_standby_until_the_new_daemon_has_adopted_the_group() {
    let mut world = world();
    let mut tracker = StatusTracker::new(world.core("b"), "");
    tracker.observe(world.core("b"));
    restart(&mut world, None);
    world.run(secs(1));
    assert!(has_ended(&world));

    let mut group_on_standby = |world: &mut TestCluster| {
        world.run(secs(3));
        let mut status = world.status("b");
        tracker.observe(world.core("b"));
        tracker.complete(world.core("b"), &mut status);
        status.groups.remove(0)
    };

    world.start_heart("a");
    let inspected = group_on_standby(&mut world);
    assert_eq!(inspected.adopting, Some(name("a")));

    world.finish_inspection("a");
    let adopted = group_on_standby(&mut world);
    assert_eq!(
        (adopted.adopting, adopted.active_nodes),
        (None, vec![name("a")])
    );
    assert!(adopted.period.unwrap().for_ms >= 7000);
}

#[test]
fn restarted_standby_waits_for_initdead_only_for_an_unknown_peer() {
    for is_remembered in [false, true] {
        let mut world = world_with(ArpProbeMode::On);
        let deadtime = world.core("b").deadtime();
        world.kill("b", None);
        world.power_cut("a");
        world.boot("b");
        if is_remembered {
            let nodes = vec![name("a")];
            world.input("b", Input::PeersRemembered { nodes });
        }

        world.run(deadtime + secs(2));
        assert_eq!(world.serves("b"), is_remembered);
    }
}
