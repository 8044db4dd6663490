//! Tests of warm members, which run and are monitored whether or not their group is active.
use super::*;
use systole_drivers::reports::TaskReport;
use systole_drivers::testing::{address, ip, veth_pair};
use systole_types::MaintenanceRecord;

/// Returns a group of an ordinary script followed by a warm one, which also runs on the standby.
fn group(agents: &ScriptedAgents) -> Vec<Resource> {
    let asked = format!(
        "[ $action = status ] && echo x >> {}",
        agents.path("asked").display()
    );
    let mut web = agents.agent("web", &asked);
    web.options.warm = Some(true);
    web.options.monitor = Some(systole_config::service_options::MonitorInterval::Every(
        Duration::from_millis(50),
    ));
    vec![agents.agent("moves", ""), web]
}

fn on(agents: &ScriptedAgents) -> (bool, bool) {
    (agents.is_on("moves"), agents.is_on("web"))
}

#[test]
fn warm_service_runs_on_active_node_and_standby() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(vec![group(&agents)], &default_options());
        let stopped = JobOutcome::Found(GroupCondition::Stopped);
        assert_eq!(fixture.work(0, JobKind::Inspect).await, stopped);
        assert_eq!(fixture.work(0, JobKind::Warm).await, JobOutcome::Done);
        assert_eq!(
            (on(&agents), fixture.work(0, JobKind::Inspect).await),
            ((false, true), stopped.clone())
        );
        let before = agents.trace().len();
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(
            agents.trace()[before..],
            ["moves start"],
            "nothing is started twice"
        );
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(fixture.work(0, JobKind::Yield).await, JobOutcome::Done);
        assert_eq!(
            (on(&agents), fixture.work(0, JobKind::Inspect).await),
            ((false, true), stopped)
        );
        // Wait for two `status` calls, because a script's "stopped" is a failure only after it has
        // reported "running".
        let asked = || {
            std::fs::read_to_string(agents.path("asked"))
                .unwrap_or_default()
                .lines()
                .count()
        };
        let now = asked();
        until("it is asked twice", || asked() >= now + 2).await;
        // On a standby, only the failed warm service is restarted.
        std::fs::remove_file(agents.path("web.on")).unwrap();
        fixture
            .note("Failed web: the status check reports that it is not running")
            .await;
        assert_eq!(fixture.work(0, JobKind::Warm).await, JobOutcome::Done);
        assert_eq!(on(&agents), (false, true));
        assert_eq!(fixture.work(0, JobKind::Cool).await, JobOutcome::Done);
        assert_eq!(on(&agents), (false, false));
        assert!(fixture.executor.release_everything().await);
    });
}

/// Monitoring ignores a script's initial "stopped", so it must remember across jobs that the
/// service was running.
#[test]
fn warm_service_that_died_before_failover_is_detected() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(vec![group(&agents)], &default_options());
        assert_eq!(fixture.work(0, JobKind::Warm).await, JobOutcome::Done);
        let asked = || {
            std::fs::read_to_string(agents.path("asked"))
                .unwrap_or_default()
                .lines()
                .count()
        };
        let now = asked();
        until("it is asked twice", || asked() >= now + 2).await;
        let start = fixture.begin(0, JobKind::Start);
        std::fs::remove_file(agents.path("web.on")).unwrap();
        assert_eq!(fixture.next_done().await, (start, JobOutcome::Done));
        fixture
            .note("Failed web: the status check reports that it is not running")
            .await;
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Partial),
            "as during maintenance"
        );
        assert!(fixture.executor.release_everything().await);
    });
}

#[test]
fn a_warm_service_that_cannot_be_started_is_stopped_again_and_one_that_runs_is_found() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut bad = agents.agent("bad", "[ $action = start ] && exit 1");
        bad.options.warm = Some(true);
        let mut both = group(&agents);
        both.push(bad);
        let mut fixture = ExecutorFixture::new(
            vec![both, vec![agents.agent("other", "")]],
            &default_options(),
        );
        fixture.executor.inspect_all().await;
        assert_eq!(
            failed(fixture.work(0, JobKind::Warm).await),
            "bad: start failed with exit code 1"
        );
        assert_eq!(on(&agents), (false, false));
        // The jobs that start and stop a standby's (warm) services do nothing in a group that has
        // no such service.
        for kind in [JobKind::Warm, JobKind::Cool] {
            assert_eq!(fixture.work(1, kind).await, JobOutcome::Done);
        }
        assert!(!agents.is_on("other"));
    });
}

#[test]
fn at_the_death_of_heart_what_is_warm_is_stopped_too() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(vec![group(&agents)], &default_options());
        fixture.executor.inspect_all().await;
        assert_eq!(fixture.work(0, JobKind::Warm).await, JobOutcome::Done);
        assert!(fixture.executor.release_everything().await);
        assert_eq!(on(&agents), (false, false));
        // A service left running by the daemon's previous run is found through its `status` action.
        std::fs::write(agents.path("web.on"), "").unwrap();
        let mut next = ExecutorFixture::new(vec![group(&agents)], &default_options());
        next.executor.inspect_all().await;
        assert!(next.executor.release_everything().await);
        assert_eq!(on(&agents), (false, false));
    });
}

#[test]
fn stray_address_stays_until_maintenance_ends() {
    in_private_network(|| async {
        veth_pair();
        let mut fixture =
            ExecutorFixture::new(vec![vec![address("10.9.0.7/24/left")]], &default_options());
        fixture.executor.inspect_all().await;
        let maintenance = |left_ms| {
            GroupRequest::SetMaintenance(MaintenanceRecord {
                number: 1,
                left_ms,
                echo_ms: 0,
                groups: Vec::new(),
                why: String::new(),
            })
        };
        let is_present = || ip("-o addr show dev left").contains("10.9.0.7");

        fixture.executor.carry_out(maintenance(3_600_000));
        ip("addr add 10.9.0.7/24 dev left");
        fixture.note("removes it when maintenance ends").await;
        assert!(is_present());

        fixture.executor.carry_out(maintenance(0));
        fixture.note("another program added 10.9.0.7").await;
        assert!(!is_present());
    });
}

#[test]
fn stray_address_is_removed_until_the_limit_is_reached() {
    in_private_network(|| async {
        veth_pair();
        let mut fixture =
            ExecutorFixture::new(vec![vec![address("10.9.0.7/24/left")]], &default_options());
        fixture.executor.inspect_all().await;
        let add = || ip("addr add 10.9.0.7/24 dev left");
        for _ in 0..3 {
            add();
            fixture.notes.clear();
            fixture
                .note("another program added 10.9.0.7 to this node")
                .await;
            assert_eq!(
                fixture.work(0, JobKind::Inspect).await,
                JobOutcome::Found(GroupCondition::Stopped)
            );
        }
        add();
        loop {
            if let TaskReport::Input(Input::ResourceFailed { why, .. }) =
                fixture.reports.recv().await.unwrap()
            {
                assert!(
                    why.contains("another program keeps adding 10.9.0.7"),
                    "{why}"
                );
                break;
            }
        }
        assert!(
            ip("-o addr show dev left").contains("10.9.0.7"),
            "nobody fights over it"
        );
    });
}

#[test]
fn nonlocal_bind_failure_suggests_the_sysctl() {
    in_private_network(|| async {
        veth_pair();
        for (ip, family) in [("10.9.0.7/24/left", "ipv4"), ("fd09::7/64/left", "ipv6")] {
            let agents = ScriptedAgents::new();
            let bind = "[ $action = start ] && { echo \"bind() failed (99: Cannot assign requested address)\"; exit 1; }";
            let mut web = agents.agent("web", bind);
            web.options.warm = Some(true);
            let mut fixture =
                ExecutorFixture::new(vec![vec![address(ip), web]], &default_options());
            let setting = format!("/proc/sys/net/{family}/ip_nonlocal_bind");
            for (value, advised) in [("0", true), ("1", false)] {
                std::fs::write(&setting, value).unwrap();
                let why = failed(fixture.work(0, JobKind::Warm).await);
                let advice = format!("the service binds to {}", ip.split('/').next().unwrap());
                let has = why.contains(&advice)
                    && why.contains(&format!("sysctl -w net.{family}.ip_nonlocal_bind=1"));
                assert_eq!(has, advised, "{why}");
            }
        }
    });
}
