//! Tests with the agents of the resource-agents package, in private namespaces.

use crate::runner::ExecutorOptions;
use crate::runner::testing::ExecutorFixture;
use std::sync::Arc;
use std::time::Duration;
use systole_config::Resource;
use systole_drivers::services::agent::ActionTimeouts;
use systole_drivers::services::kinds::ocf::OcfAgent;
use systole_drivers::testing::ocf::{fresh, ocf};
use systole_drivers::testing::{in_private_network, write_script};
use systole_types::{GroupCondition, JobKind, JobOutcome};

#[test]
fn the_real_dummy_starts_is_monitored_and_stops() {
    in_private_network(|| async {
        fresh("/run");
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        let dummy = ocf("Dummy", &format!("state={}", state.display()));
        let agent = OcfAgent::new(
            "heartbeat",
            "Dummy",
            &dummy,
            "g",
            Arc::new(systole_drivers::testing::environment()),
        );
        assert_eq!(
            agent.limits(ActionTimeouts::default()).await.start,
            Duration::from_secs(20),
            "its metadata say 20s"
        );
        let mut fixture = ExecutorFixture::new(vec![vec![dummy]], &ExecutorOptions::default());
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(state.exists());
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        std::fs::remove_file(&state).unwrap();
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!state.exists());
    });
}

#[test]
fn unusable_agent_fails_start_but_not_stop() {
    in_private_network(|| async {
        fresh("/run");
        for (resource, says) in [
            (ocf("NoSuchAgent", ""), "No such file"),
            (ocf("Dummy", "/dev/sdb1"), "must have the form name=value"),
        ] {
            let mut fixture =
                ExecutorFixture::new(vec![vec![resource]], &ExecutorOptions::default());
            let JobOutcome::Failed { why } = fixture.work(0, JobKind::Start).await else {
                panic!("it started")
            };
            assert!(why.contains(says), "{why}");
            assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        }
    });
}

#[test]
fn start_fails_if_monitor_reports_stopped() {
    in_private_network(|| async {
        fresh("/usr/lib/ocf/resource.d/heartbeat");
        let path = std::path::Path::new("/usr/lib/ocf/resource.d/heartbeat/Liar");
        write_script(
            path,
            "#!/bin/sh\ncase $1 in\nmonitor) exit 7;;\nesac\nexit 0\n",
        );
        let mut fixture =
            ExecutorFixture::new(vec![vec![ocf("Liar", "")]], &ExecutorOptions::default());
        let JobOutcome::Failed { why } = fixture.work(0, JobKind::Start).await else {
            panic!("it started")
        };
        assert_eq!(
            why,
            "ocf:heartbeat:Liar: start succeeded, but the service is not running"
        );
    });
}

/// Writes an agent that uses the real OCF shell functions and runs `monitor` in its monitor
/// action.
fn with_functions(name: &str, monitor: &str) -> Resource {
    let path = std::path::Path::new("/usr/lib/ocf/resource.d/heartbeat").join(name);
    let script = format!(
        "#!/bin/sh\n. /usr/lib/ocf/lib/heartbeat/ocf-shellfuncs\ncase $1 in\n\
         start) touch /run/{name};;\nstop) rm -f /run/{name};;\n\
         monitor) {monitor}; [ -e /run/{name} ] || exit 7;;\n*) exit 3;;\nesac\nexit 0\n"
    );
    write_script(&path, &script);
    ocf(name, "")
}

#[test]
fn monitor_after_start_is_not_a_probe() {
    in_private_network(|| async {
        fresh("/usr/lib/ocf/resource.d/heartbeat");
        fresh("/run");
        // Like the real `dnsupdate` agent, this agent answers every initial probe with "not
        // running" (exit code 7).
        let first = with_functions("First", "ocf_is_probe && exit 7");
        let mut fixture = ExecutorFixture::new(vec![vec![first]], &ExecutorOptions::default());
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn degraded_resource_counts_as_running() {
    in_private_network(|| async {
        fresh("/usr/lib/ocf/resource.d/heartbeat");
        fresh("/run");
        let mut ill = with_functions(
            "Ill",
            "[ -e /run/Ill ] && { echo one disk of two; exit 190; }",
        );
        let every = Duration::from_millis(20);
        ill.options.monitor = Some(systole_config::service_options::MonitorInterval::Every(
            every,
        ));
        let mut fixture = ExecutorFixture::new(vec![vec![ill]], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        fixture
            .note("Services ocf:heartbeat:Ill is running but unhealthy: monitor ended with exit code 190: one disk of two")
            .await;
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}
