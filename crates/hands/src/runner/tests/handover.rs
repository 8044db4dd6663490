//! Single-node tests of connection draining. See systole/tests/daemons/network/draining.rs for a
//! pair.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use crate::runner::GroupExecutor;
use crate::runner::testing::ExecutorFixture;
use std::net::TcpListener;
use std::process::Command;
use systole_config::Resource;
use systole_drivers::testing::{ScriptedAgents, address, in_private_network, ip, veth_pair};
use systole_types::{JobKind, JobOutcome};

fn tables() -> String {
    let out = Command::new("nft")
        .args(["list", "tables"])
        .output()
        .expect("this test needs nftables");
    assert!(out.status.success(), "{out:?}");
    String::from_utf8_lossy(&out.stdout).into_owned()
}

const MOVED: [&str; 2] = ["10.9.0.7", "fd09::7"];

fn routes() -> String {
    ip("route show table local proto 115") + &ip("-6 route show table local proto 115")
}

/// Whether the service addresses are present. Asserts that both families agree.
fn is_here() -> bool {
    let all = ip("-o addr show dev left");
    let here = MOVED.map(|ip| all.contains(ip));
    assert_eq!(here[0], here[1], "{all}");
    here[0]
}

fn group(agents: &ScriptedAgents) -> Vec<Resource> {
    let mut web = agents.agent("web", "");
    web.options.warm = Some(true);
    vec![
        address("IPaddr2::10.9.0.7/24/left"),
        address("IPv6addr::fd09::7/64/left"),
        web,
    ]
}

/// Returns a node that is draining after a switchover to its peer.
async fn given(agents: &ScriptedAgents) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::one_of_two(vec![group(agents)], false);
    fixture.executor.inspect_all().await;
    for kind in [JobKind::Warm, JobKind::Start] {
        assert_eq!(fixture.work(0, kind).await, JobOutcome::Done);
    }
    assert_eq!(
        (is_here(), tables().as_str()),
        (true, ""),
        "nothing new where nothing moves by plan"
    );
    fixture.begin_with(0, JobKind::Yield, Some("beta"));
    assert_eq!(fixture.next_done().await.1, JobOutcome::Done);
    assert_eq!(
        fixture.notes.iter().find(|note| note.starts_with("Warn")),
        None
    );
    assert!(!is_here() && tables().contains("systole_"), "{}", tables());
    assert!(MOVED.iter().all(|ip| routes().contains(ip)), "{}", routes());
    TcpListener::bind("10.9.0.7:0").expect("it serves on");
    fixture
}

#[test]
fn failover_during_draining_removes_the_rules() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let mut fixture = given(&agents).await;
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(
            (is_here(), routes().as_str(), tables().as_str()),
            (true, "", "")
        );
        // A plain release leaves no rules either.
        assert_eq!(fixture.work(0, JobKind::Yield).await, JobOutcome::Done);
        assert_eq!(
            (is_here(), routes().as_str(), tables().as_str()),
            (false, "", "")
        );
    });
}

#[test]
fn what_a_killed_daemon_left_of_a_move_is_swept_away() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        // Dropping the executor cancels its tasks without cleaning up.
        drop(given(&agents).await);
        assert!(!routes().is_empty() && !tables().is_empty());
        let other = Command::new("nft")
            .arg("add table netdev site")
            .status()
            .unwrap();
        assert!(other.success());
        let mut fixture = ExecutorFixture::one_of_two(vec![group(&agents)], false);
        fixture.executor.inspect_all().await;
        assert_eq!(
            (routes().as_str(), tables().trim()),
            ("", "table netdev site")
        );
        fixture
            .note("Removed the nftables rules and routes of an interrupted switchover")
            .await;
    });
}

#[test]
fn switchover_warns_if_the_peer_is_not_draining() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::one_of_two(vec![group(&agents)], false);
        fixture.executor.inspect_all().await;
        assert_eq!(fixture.work(0, JobKind::Warm).await, JobOutcome::Done);
        fixture.begin_with(0, JobKind::Start, Some("beta"));
        assert_eq!(fixture.next_done().await.1, JobOutcome::Done);
        assert_eq!((is_here(), tables().as_str()), (true, ""));
        fixture.note("the switchover from beta drops open connections: beta is not keeping its open connections").await;
    });
}
