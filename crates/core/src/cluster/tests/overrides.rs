//! Tests of routine work: drained nodes, stopped and restarted groups, and an administrator's stop.

use super::world::{KEY, TestCluster, millis, name, secs};
use systole_types::{
    ClusterRequest, ClusterResponse, Event, Failback, Fitness, GroupId, GroupSelection, Input,
    Rules,
};

const STANDBY: ClusterRequest = ClusterRequest::Standby {
    which: GroupSelection::All,
};
const TAKEOVER: ClusterRequest = ClusterRequest::Takeover {
    which: GroupSelection::All,
};

fn drain(node: &str, on: bool) -> ClusterRequest {
    ClusterRequest::Drain {
        node: name(node),
        on,
    }
}

fn stop() -> ClusterRequest {
    ClusterRequest::StopGroup { group: KEY.into() }
}

fn start() -> ClusterRequest {
    ClusterRequest::StartGroup { group: KEY.into() }
}

fn restart() -> ClusterRequest {
    ClusterRequest::RestartGroup { group: KEY.into() }
}

fn response(world: &mut TestCluster, node: &str, request: ClusterRequest) -> ClusterResponse {
    let id = world.submit(node, request);
    world.until(secs(60), "a response", |world| {
        world.answer(node, id).is_some()
    });
    world.answer(node, id).unwrap().clone()
}

#[track_caller]
fn done(world: &mut TestCluster, node: &str, request: ClusterRequest) {
    let answer = response(world, node, request);
    assert!(matches!(answer, ClusterResponse::Done { .. }), "{answer:?}");
}

#[track_caller]
fn refused(world: &mut TestCluster, node: &str, request: ClusterRequest, cause: &str) {
    let answer = response(world, node, request);
    assert!(
        matches!(&answer, ClusterResponse::Refused { why } if why.contains(cause)),
        "{answer:?}"
    );
}

fn reboot(world: &mut TestCluster, nodes: &[&str]) {
    nodes.iter().for_each(|node| world.power_cut(node));
    world.run(secs(30));
    nodes.iter().for_each(|node| world.boot(node));
    world.run(secs(300));
}

fn with_drained_home(nodes: &[&str]) -> TestCluster {
    let mut world = TestCluster::settled(nodes);
    done(&mut world, "a", drain("a", true));
    done(&mut world, "a", STANDBY);
    world
}

#[test]
fn drain_survives_reboots_and_its_end_allows_the_failback() {
    let mut world = with_drained_home(&["a", "b"]);
    for nodes in [&["a"][..], &["a", "b"]] {
        reboot(&mut world, nodes);
        assert_eq!(world.active_nodes(), ["b"]);
        assert!(world.status("a").nodes[0].drained && world.status("b").nodes[0].drained);
    }
    assert_eq!(world.node("a").starts, 1);

    done(&mut world, "b", drain("a", false));
    world.until(secs(30), "the failback", |world| world.serves("a"));
    assert_eq!(world.core("b").beat().overrides.entries, []);
}

#[test]
fn drained_node_is_the_last_resort_until_its_peer_is_back() {
    let mut world = with_drained_home(&["a", "b"]);
    world.power_cut("b");
    world.until(secs(11), "the failover", |world| world.serves("a"));
    world.run(secs(5));
    world.boot("b");
    world.until(secs(30), "the return", |world| world.serves("b"));
    assert!(world.both.is_zero());
}

#[test]
fn only_a_shutdown_may_send_groups_to_a_drained_node() {
    let mut world = with_drained_home(&["a", "b"]);
    refused(&mut world, "b", STANDBY, "a is drained");
    refused(&mut world, "a", TAKEOVER, "a is drained");
    refused(&mut world, "b", drain("b", true), "the last node");

    done(&mut world, "b", ClusterRequest::Evacuate);
    world.run(secs(60));
    assert_eq!(world.active_nodes(), ["a"]);
    world.until(secs(60), "the return after a cancelled shutdown", |world| {
        world.serves("b")
    });
}

#[test]
fn third_node_comes_before_a_drained_one() {
    let mut world = with_drained_home(&["a", "b", "c"]);
    world.run(secs(5));
    world.submit("b", ClusterRequest::Shutdown);
    world.until(secs(5), "c serves", |world| world.serves("c"));
    assert_eq!(world.node("a").starts, 1);
}

#[test]
fn stopped_group_stays_stopped_through_failures_and_reboots() {
    let mut world = TestCluster::settled(&["a", "b"]);
    done(&mut world, "b", stop());
    assert!(world.active_nodes().is_empty());
    for nodes in [&["a"][..], &["b"], &["a", "b"]] {
        reboot(&mut world, nodes);
        assert!(world.status("a").groups[0].stopped && world.status("b").groups[0].stopped);
    }
    done(&mut world, "b", TAKEOVER);
    assert_eq!((world.node("a").starts, world.node("b").starts), (1, 0));

    done(&mut world, "b", start());
    assert!(world.serves("a"));
}

#[test]
fn stop_includes_warm_services_and_the_group_starts_where_it_ran() {
    for warm in [false, true] {
        let mut world = TestCluster::new(&["a", "b"]);
        world.warm = warm;
        world.failback = Failback::Off;
        world.settle(secs(30));
        done(&mut world, "a", STANDBY);
        done(&mut world, "a", stop());
        world.run(secs(60));
        assert!(world.nodes.values().all(|node| !node.runs && !node.warm));

        done(&mut world, "a", start());
        assert_eq!(world.active_nodes(), ["b"]);
    }
}

#[test]
fn returning_node_learns_the_changes_that_it_missed() {
    let mut world = TestCluster::settled(&["a", "b"]);
    done(&mut world, "a", stop());
    world.power_cut("a");
    world.run(secs(30));
    done(&mut world, "b", start());
    done(&mut world, "b", drain("a", true));

    world.boot("a");
    world.run(secs(300));
    let status = world.status("a");
    assert!(!status.groups[0].stopped && status.nodes[0].drained);
    assert_eq!(world.active_nodes(), ["b"]);
    assert_eq!(world.node("b").stops, 0);
}

#[test]
fn older_peer_lifts_the_overrides_and_prevents_new_ones() {
    let mut world = with_drained_home(&["a", "b"]);
    done(&mut world, "a", stop());
    world.rules = Rules::Continuity;
    world.node("b").overrides = Default::default();
    reboot(&mut world, &["b"]);

    assert_eq!(
        world.count_events("a", |event| matches!(event, Event::OverridesLifted { .. })),
        1
    );
    assert_eq!(world.active_nodes(), ["a"]);
    refused(&mut world, "a", stop(), "Upgrade b");
    refused(&mut world, "a", drain("a", true), "Upgrade b");
    done(&mut world, "a", restart());
}

#[test]
fn change_that_a_peer_or_the_disk_misses_is_no_success() {
    let mut world = TestCluster::settled(&["a", "b"]);
    world.node("a").disk_full = true;
    refused(&mut world, "a", drain("b", true), "could not be saved");

    world.cut_from("b", "a");
    world.run(secs(30));
    refused(&mut world, "b", stop(), "firewall on a");
}

#[test]
fn restart_stays_on_the_active_node_and_reports_a_failure() {
    let mut world = TestCluster::settled(&["a", "b"]);
    refused(&mut world, "b", restart(), "runs on a");
    for _ in 0..5 {
        done(&mut world, "a", restart());
    }
    assert_eq!((world.node("a").starts, world.node("b").starts), (6, 0));

    world.node("a").broken = true;
    refused(&mut world, "a", restart(), "failed");
    world.until(secs(5), "the failover", |world| world.serves("b"));
}

#[test]
fn start_that_fails_everywhere_is_reported() {
    let mut world = TestCluster::settled(&["a", "b"]);
    done(&mut world, "a", stop());
    world.nodes.values_mut().for_each(|node| node.broken = true);
    refused(&mut world, "b", start(), "does not start");
}

fn stop_service(world: &mut TestCluster) {
    world.node("a").runs = false;
    let group = GroupId::of_key(KEY);
    let why = "nginx was stopped".into();
    world.input("a", Input::ResourceStopped { group, why });
}

#[test]
fn administrators_stop_is_repaired_and_never_bars_the_node() {
    let mut world = TestCluster::settled(&["a", "b"]);
    for _ in 0..20 {
        stop_service(&mut world);
        world.run(secs(20));
        assert!(world.serves("a"));
    }
    assert_eq!(world.node("b").starts, 0);

    world.node("a").broken = true;
    stop_service(&mut world);
    world.until(secs(5), "the failover", |world| world.serves("b"));
    world.run(secs(11));
    assert_eq!(world.status("a").groups[0].fitness, Fitness::Fit);

    // The excuse does not cover the failed start of the failback.
    world.run(secs(120));
    assert_eq!(world.status("a").groups[0].fitness, Fitness::Failed);
}

#[test]
fn service_that_is_stopped_again_and_again_fails_over() {
    let mut world = TestCluster::settled(&["a", "b"]);
    for _ in 0..12 {
        stop_service(&mut world);
        world.run(secs(1));
    }
    assert_eq!(world.active_nodes(), ["b"]);
}

#[test]
fn nodes_agree_after_random_commands_and_faults() {
    for seed in 0..40 {
        let mut world = TestCluster::settled(&["a", "b"]).seed(seed, 50);
        for _ in 0..25 {
            let node = ["a", "b"][world.random() as usize % 2];
            let on = world.random() % 4 < 2;
            let requests = [
                stop(),
                start(),
                restart(),
                drain("a", on),
                drain("b", on),
                STANDBY,
            ];
            match requests.get(world.random() as usize % 8) {
                Some(request) => _ = world.submit(node, request.clone()),
                None if world.random() % 4 < 2 => world.partition("a", "b", on),
                None => {
                    world.power_cut(node);
                    world.boot(node);
                }
            }
            let pause = [1, 30, 2000, 15_000][world.random() as usize % 4];
            world.run(millis(pause));
        }
        world.partition("a", "b", false);
        world.loss = 0;
        world.run(secs(400));

        let [on_a, on_b] = ["a", "b"].map(|node| {
            let status = world.status(node);
            (
                status.groups[0].stopped,
                status.nodes[0].drained,
                status.nodes[1].drained,
            )
        });
        assert_eq!(on_a, on_b, "seed {seed}");
        let active = world.active_nodes();
        match on_a {
            (true, ..) => assert!(active.is_empty(), "seed {seed}"),
            (false, true, false) => assert_eq!(active, ["b"], "seed {seed}"),
            (false, false, true) => assert_eq!(active, ["a"], "seed {seed}"),
            _ => assert_eq!(active.len(), 1, "seed {seed}"),
        }
    }
}
