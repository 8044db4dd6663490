//! Tests of what happens to services when the heart process exits.
use super::*;

#[test]
fn what_is_under_maintenance_runs_on_when_heart_is_gone_up_to_its_end() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let groups = vec![vec![agents.agent("a", "")], vec![agents.agent("b", "")]];
        let mut fixture = ExecutorFixture::new(groups, &default_options());
        fixture.executor.inspect_all().await;
        for group in [0, 1] {
            assert_eq!(fixture.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        fixture
            .executor
            .maintain(&[fixture.groups[0]], systole_sys::wait::monotonic_ns(), 600);
        assert!(fixture.executor.release_everything().await);
        assert!(agents.is_on("a") && !agents.is_on("b"));
        assert!(fixture.executor.spares_for().is_some());
        fixture.executor.maintain(&[], 0, 0);
        assert_eq!(fixture.executor.spares_for(), None);
        assert!(fixture.executor.release_everything().await && !agents.is_on("a"));
    });
}

#[test]
fn when_heart_is_gone_everything_that_may_run_is_stopped_even_what_was_just_starting() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let slow = format!(
            "[ $action = start ] && {{ touch {}; sleep 1000; }}",
            agents.path("slow.begun").display()
        );
        let groups = vec![
            vec![agents.agent("a", ""), agents.agent("b", "")],
            vec![agents.agent("slow", &slow)],
            vec![agents.agent("idle", "")],
        ];
        let mut fixture = ExecutorFixture::new(groups, &default_options());
        fixture.executor.inspect_all().await;
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        fixture.begin(1, JobKind::Start);
        until("slow begun", || agents.path("slow.begun").exists()).await;
        assert!(fixture.executor.release_everything().await);
        let trace = agents.trace();
        assert!(
            trace.contains(&"slow stop".to_owned())
                && !trace.iter().any(|line| line.starts_with("idle")),
            "{trace:?}"
        );
        assert!(!agents.is_on("a") && !agents.is_on("b"));
        let stops: Vec<&String> = trace
            .iter()
            .filter(|l| *l == "a stop" || *l == "b stop")
            .collect();
        assert_eq!(stops, ["b stop", "a stop"]);
    });
}

#[test]
fn the_end_of_a_stored_maintenance_spares_nothing() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut fixture =
            ExecutorFixture::new(vec![vec![agents.agent("web", "")]], &default_options());
        fixture.executor.spare(&[], Duration::from_secs(3600));
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(fixture.executor.spares_for().is_some());

        let ended = systole_types::MaintenanceRecord {
            number: 2,
            left_ms: 0,
            echo_ms: 0,
            groups: Vec::new(),
            why: String::new(),
        };
        fixture
            .executor
            .carry_out(GroupRequest::SetMaintenance(ended));
        assert!(fixture.executor.release_everything().await);
        assert!(!agents.is_on("web"));
    });
}
