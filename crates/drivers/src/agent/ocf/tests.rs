//! Tests with the agents of the resource-agents package, in private namespaces.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;
use crate::executor::ExecutorOptions;
use crate::testing::{ExecutorFixture, in_private_network, write_script};
use rustix::mount::{MountFlags, mount};
use systole_config::ResourceKind;
use systole_types::{GroupCondition, JobKind, JobOutcome};

#[test]
fn timeouts_are_found_in_every_spelling_that_agents_use() {
    let xml = "<actions>\n<action name=\"start\"\ttimeout=\"20s\" />\n<action timeout='2min' name='stop'/>\
               <action name=\"monitor\" depth=\"0\"  timeout=\"30\" interval=\"1\"/>\
               <action name=\"monitor\" timeout=\"1500ms\" role=\"Promoted\" /><action name=\"notify\" timeout=\"9h\"/>";
    let seconds = |n| Some(Duration::from_secs(n));
    let stated = DeclaredTiming { start: seconds(20), stop: seconds(120), monitor: seconds(30), interval: seconds(1) };
    assert_eq!(timeouts(xml), stated);
    assert_eq!(timeouts("<action name=\"start\" timeout=\"soon\"/><action"), DeclaredTiming::default());
}

#[test]
fn instances_are_file_names_and_differ_where_the_words_differ() {
    let one = instance("g", "ocf:heartbeat:Filesystem::device=/dev/sdb1");
    assert!(one.starts_with("ocf_heartbeat_Filesystem__device__dev_sdb1-"), "{one}");
    assert_ne!(one, instance("g", "ocf:heartbeat:Filesystem::device=/dev_sdb1"));
    assert_ne!(one, instance("h", "ocf:heartbeat:Filesystem::device=/dev/sdb1"));
}

fn ocf(agent: &str, arguments: &str) -> Resource {
    let arguments: Vec<String> = arguments.split("::").filter(|a| !a.is_empty()).map(str::to_owned).collect();
    let kind = ResourceKind::Ocf { provider: "heartbeat".into(), agent: agent.into() };
    Resource {
        word: format!("ocf:heartbeat:{agent}"),
        kind,
        arguments,
        options: systole_config::ServiceOptions::default(),
        replica_script: None,
        is_mirror: false,
    }
}

fn fresh(place: &str) {
    if !std::path::Path::new("/usr/lib/ocf/lib/heartbeat/ocf-shellfuncs").exists() {
        systole_lab::skip("resource-agents is not installed");
    }
    mount("tmpfs", place, "tmpfs", MountFlags::empty(), None::<&std::ffi::CStr>).unwrap();
}

#[test]
fn the_real_dummy_starts_is_monitored_and_stops() {
    in_private_network(|| async {
        fresh("/run");
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        let dummy = ocf("Dummy", &format!("state={}", state.display()));
        let agent = OcfAgent::new("heartbeat", "Dummy", &dummy, "g", Arc::new(crate::testing::environment()));
        assert_eq!(
            agent.limits(ActionTimeouts::default()).await.start,
            Duration::from_secs(20),
            "its metadata say 20s"
        );
        let mut fixture = ExecutorFixture::new(vec![vec![dummy]], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(state.exists());
        assert_eq!(fixture.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Running));
        std::fs::remove_file(&state).unwrap();
        assert_eq!(fixture.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!state.exists());
    });
}

#[test]
fn metadata_is_read_again_after_a_failure() {
    in_private_network(|| async {
        let place = "/usr/lib/ocf/resource.d/heartbeat";
        fresh(place);
        let late = OcfAgent::new("heartbeat", "Late", &ocf("Late", ""), "g", Arc::new(crate::testing::environment()));
        let usual = ActionTimeouts::default();
        assert_eq!(late.limits(usual).await.start, usual.start);
        let script = "#!/bin/sh\necho '<action name=\"start\" timeout=\"33s\" />'\n";
        write_script(&std::path::Path::new(place).join("Late"), script);
        assert_eq!(late.limits(usual).await.start, usual.start, "not each time");
        *late.stated.lock().await = Instant::now().checked_sub(METADATA_AGAIN).map(|long_ago| (None, long_ago));
        assert_eq!(late.limits(usual).await.start, Duration::from_secs(33));
    });
}

/// A tool that the OCF agent needs is removed while its resource is running.
#[test]
fn running_resource_with_a_missing_tool_is_degraded() {
    in_private_network(|| async {
        let place = "/usr/lib/ocf/resource.d/heartbeat";
        fresh(place);
        let dir = tempfile::tempdir().unwrap();
        let there = dir.path().join("tool");
        let script = format!("#!/bin/sh\n[ -e {} ] || exit 5\n", there.display());
        write_script(&std::path::Path::new(place).join("Disk"), &script);
        let disk = OcfAgent::new("heartbeat", "Disk", &ocf("Disk", ""), "g", Arc::new(crate::testing::environment()));
        let limits = ActionTimeouts::default();
        let process_lock = ProcessLock::default();
        assert_eq!(disk.status(&limits, &process_lock).await, AgentStatus::Stopped, "it cannot run here");
        std::fs::write(&there, "").unwrap();
        assert_eq!(disk.status(&limits, &process_lock).await, AgentStatus::Running);
        std::fs::remove_file(&there).unwrap();
        assert!(matches!(disk.status(&limits, &process_lock).await, AgentStatus::Degraded(_)));
        assert!(disk.act(AgentAction::Stop, &limits, &process_lock).await.is_err());
        assert!(matches!(disk.status(&limits, &process_lock).await, AgentStatus::Degraded(_)), "its stop has failed");
    });
}

#[test]
fn unusable_agent_fails_start_but_not_stop() {
    in_private_network(|| async {
        fresh("/run");
        for (resource, says) in
            [(ocf("NoSuchAgent", ""), "No such file"), (ocf("Dummy", "/dev/sdb1"), "must have the form name=value")]
        {
            let mut fixture = ExecutorFixture::new(vec![vec![resource]], &ExecutorOptions::default());
            let JobOutcome::Failed { why } = fixture.work(0, JobKind::Start).await else { panic!("it started") };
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
        write_script(path, "#!/bin/sh\ncase $1 in\nmonitor) exit 7;;\nesac\nexit 0\n");
        let mut fixture = ExecutorFixture::new(vec![vec![ocf("Liar", "")]], &ExecutorOptions::default());
        let JobOutcome::Failed { why } = fixture.work(0, JobKind::Start).await else { panic!("it started") };
        assert_eq!(why, "ocf:heartbeat:Liar: start succeeded, but the service is not running");
    });
}

#[test]
fn agents_see_their_parameters_and_who_they_are() {
    in_private_network(|| async {
        fresh("/usr/lib/ocf/resource.d/heartbeat");
        let dir = tempfile::tempdir().unwrap();
        let seen = dir.path().join("env");
        let path = std::path::Path::new("/usr/lib/ocf/resource.d/heartbeat/Look");
        let script = format!("#!/bin/sh\n[ $1 = start ] && env | grep OCF_ | sort > {}\nexit 0\n", seen.display());
        write_script(path, &script);
        let base = Arc::new(crate::testing::environment());
        let agent = OcfAgent::new("heartbeat", "Look", &ocf("Look", "a=1::b=x=$(y)"), "g", base);
        agent.act(AgentAction::Start, &ActionTimeouts::default(), &ProcessLock::default()).await.unwrap();
        let seen = std::fs::read_to_string(&seen).unwrap();
        let instance = instance("g", "ocf:heartbeat:Look");
        let wanted = format!(
            "OCF_RA_VERSION_MAJOR=1\nOCF_RA_VERSION_MINOR=0\nOCF_RESKEY_CRM_meta_interval=0\n\
             OCF_RESKEY_CRM_meta_timeout=600000\nOCF_RESKEY_a=1\n\
             OCF_RESKEY_b=x=$(y)\nOCF_RESOURCE_INSTANCE={instance}\nOCF_RESOURCE_PROVIDER=heartbeat\n\
             OCF_RESOURCE_TYPE=Look\nOCF_ROOT=/usr/lib/ocf\n"
        );
        assert_eq!(seen, wanted);
    });
}

/// Writes an agent that uses the real OCF shell functions and runs `monitor` in its monitor action.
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
        // Like the real `dnsupdate` agent, this agent answers every initial probe with "not running" (exit code 7).
        let first = with_functions("First", "ocf_is_probe && exit 7");
        let mut fixture = ExecutorFixture::new(vec![vec![first]], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped));
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Running));
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn degraded_resource_counts_as_running() {
    in_private_network(|| async {
        fresh("/usr/lib/ocf/resource.d/heartbeat");
        fresh("/run");
        let mut ill = with_functions("Ill", "[ -e /run/Ill ] && { echo one disk of two; exit 190; }");
        let every = Duration::from_millis(20);
        ill.options.monitor = Some(systole_config::service_options::MonitorInterval::Every(every));
        let mut fixture = ExecutorFixture::new(vec![vec![ill]], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Running));
        fixture
            .note("Services ocf:heartbeat:Ill is running but unhealthy: monitor ended with exit code 190: one disk of two")
            .await;
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}
