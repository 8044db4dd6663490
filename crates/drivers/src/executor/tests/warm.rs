//! Tests of warm members, which run and are monitored whether or not their group is active.
use super::*;
use crate::testing::{address, ip, veth_pair};
use crate::work::TaskReport;

/// Returns a group of an ordinary script followed by a warm one.
fn group(stage: &ScriptedAgents) -> Vec<Resource> {
    let asked = format!("[ $action = status ] && echo x >> {}", stage.path("asked").display());
    let mut web = stage.agent("web", &asked);
    web.watching.warm = Some(true);
    web.watching.monitor = Some(systole_config::service_options::MonitorInterval::Every(Duration::from_millis(50)));
    vec![stage.agent("moves", ""), web]
}

fn on(stage: &ScriptedAgents) -> (bool, bool) {
    (stage.is_on("moves"), stage.is_on("web"))
}

#[test]
fn warm_service_runs_on_active_node_and_standby() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut bench = ExecutorFixture::new(vec![group(&stage)], &usual());
        let stopped = JobOutcome::Found(GroupCondition::Stopped);
        assert_eq!(bench.work(0, JobKind::Inspect).await, stopped);
        assert_eq!(bench.work(0, JobKind::Warm).await, JobOutcome::Done);
        assert_eq!((on(&stage), bench.work(0, JobKind::Inspect).await), ((false, true), stopped.clone()));
        let before = stage.trace().len();
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(stage.trace()[before..], ["moves start"], "nothing is started twice");
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Running));
        assert_eq!(bench.work(0, JobKind::Yield).await, JobOutcome::Done);
        assert_eq!((on(&stage), bench.work(0, JobKind::Inspect).await), ((false, true), stopped));
        // A script's "stopped" counts when it has said "running".
        let asked = || std::fs::read_to_string(stage.path("asked")).unwrap_or_default().lines().count();
        let now = asked();
        until("it is asked twice", || asked() >= now + 2).await;
        // On a standby, only the failed warm service is restarted.
        std::fs::remove_file(stage.path("web.on")).unwrap();
        bench.note("Failed web: status reports that it is not running").await;
        assert_eq!(bench.work(0, JobKind::Warm).await, JobOutcome::Done);
        assert_eq!(on(&stage), (false, true));
        assert_eq!(bench.work(0, JobKind::Cool).await, JobOutcome::Done);
        assert_eq!(on(&stage), (false, false));
        assert!(bench.executor.release_everything().await);
    });
}

/// Monitoring ignores a script's initial "stopped", so it must remember across jobs that the service was running.
#[test]
fn a_warm_service_that_died_before_the_takeover_is_missed() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut bench = ExecutorFixture::new(vec![group(&stage)], &usual());
        assert_eq!(bench.work(0, JobKind::Warm).await, JobOutcome::Done);
        let asked = || std::fs::read_to_string(stage.path("asked")).unwrap_or_default().lines().count();
        let now = asked();
        until("it is asked twice", || asked() >= now + 2).await;
        let start = bench.begin(0, JobKind::Start);
        std::fs::remove_file(stage.path("web.on")).unwrap();
        assert_eq!(bench.next_done().await, (start, JobOutcome::Done));
        bench.note("Failed web: status reports that it is not running").await;
        assert_eq!(
            bench.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Partial),
            "as during maintenance"
        );
        assert!(bench.executor.release_everything().await);
    });
}

#[test]
fn a_warm_service_that_cannot_be_started_is_stopped_again_and_one_that_runs_is_found() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut bad = stage.agent("bad", "[ $action = start ] && exit 1");
        bad.watching.warm = Some(true);
        let mut both = group(&stage);
        both.push(bad);
        let mut bench = ExecutorFixture::new(vec![both, vec![stage.agent("other", "")]], &usual());
        bench.executor.inspect_all().await;
        assert_eq!(failed(bench.work(0, JobKind::Warm).await), "bad: start failed with exit code 1");
        assert_eq!(on(&stage), (false, false));
        // Without anything warm these jobs do nothing.
        for kind in [JobKind::Warm, JobKind::Cool] {
            assert_eq!(bench.work(1, kind).await, JobOutcome::Done);
        }
        assert!(!stage.is_on("other"));
    });
}

#[test]
fn at_the_death_of_heart_what_is_warm_is_stopped_too() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let mut bench = ExecutorFixture::new(vec![group(&stage)], &usual());
        bench.executor.inspect_all().await;
        assert_eq!(bench.work(0, JobKind::Warm).await, JobOutcome::Done);
        assert!(bench.executor.release_everything().await);
        assert_eq!(on(&stage), (false, false));
        // A service left by an earlier incarnation is found by its status.
        std::fs::write(stage.path("web.on"), "").unwrap();
        let mut next = ExecutorFixture::new(vec![group(&stage)], &usual());
        next.executor.inspect_all().await;
        assert!(next.executor.release_everything().await);
        assert_eq!(on(&stage), (false, false));
    });
}

#[test]
fn stray_address_is_removed_until_the_limit_is_reached() {
    in_private_network(|| async {
        veth_pair();
        let mut bench = ExecutorFixture::new(vec![vec![address("10.9.0.7/24/left")]], &usual());
        bench.executor.inspect_all().await;
        let add = || ip("addr add 10.9.0.7/24 dev left");
        for _ in 0..3 {
            add();
            bench.notes.clear();
            bench.note("another program added 10.9.0.7 to this node").await;
            assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
        }
        add();
        loop {
            if let TaskReport::Input(Input::ResourceFailed { why, .. }) = bench.reports.recv().await.unwrap() {
                assert!(why.contains("another program keeps adding 10.9.0.7"), "{why}");
                break;
            }
        }
        assert!(ip("-o addr show dev left").contains("10.9.0.7"), "nobody fights over it");
    });
}

#[test]
fn a_warm_service_that_listens_on_an_address_that_is_not_here_names_the_cure() {
    in_private_network(|| async {
        veth_pair();
        for (ip, family) in [("10.9.0.7/24/left", "ipv4"), ("fd09::7/64/left", "ipv6")] {
            let stage = ScriptedAgents::new();
            let bind =
                "[ $action = start ] && { echo \"bind() failed (99: Cannot assign requested address)\"; exit 1; }";
            let mut web = stage.agent("web", bind);
            web.watching.warm = Some(true);
            let mut bench = ExecutorFixture::new(vec![vec![address(ip), web]], &usual());
            let setting = format!("/proc/sys/net/{family}/ip_nonlocal_bind");
            for (value, told) in [("0", true), ("1", false)] {
                std::fs::write(&setting, value).unwrap();
                let why = failed(bench.work(0, JobKind::Warm).await);
                let cure = format!("the service binds to {}", ip.split('/').next().unwrap());
                let has = why.contains(&cure) && why.contains(&format!("sysctl -w net.{family}.ip_nonlocal_bind=1"));
                assert_eq!(has, told, "{why}");
            }
        }
    });
}
