//! Tests of what happens to services when the heart process exits.
use super::*;

#[test]
fn what_is_under_maintenance_runs_on_when_heart_is_gone_up_to_its_end() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let groups = vec![vec![stage.agent("a", "")], vec![stage.agent("b", "")]];
        let mut bench = ExecutorFixture::new(groups, &usual());
        bench.executor.inspect_all().await;
        for group in [0, 1] {
            assert_eq!(bench.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        bench.executor.maintain(&[bench.groups[0]], systole_sys::wait::monotonic_ns(), 600);
        assert!(bench.executor.release_everything().await);
        assert!(stage.is_on("a") && !stage.is_on("b"));
        assert!(bench.executor.spares_for().is_some());
        bench.executor.maintain(&[], 0, 0);
        assert_eq!(bench.executor.spares_for(), None);
        assert!(bench.executor.release_everything().await && !stage.is_on("a"));
    });
}

#[test]
fn when_heart_is_gone_everything_that_may_run_is_stopped_even_what_was_just_starting() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let slow = format!("[ $action = start ] && {{ touch {}; sleep 1000; }}", stage.path("slow.begun").display());
        let groups = vec![
            vec![stage.agent("a", ""), stage.agent("b", "")],
            vec![stage.agent("slow", &slow)],
            vec![stage.agent("idle", "")],
        ];
        let mut bench = ExecutorFixture::new(groups, &usual());
        bench.executor.inspect_all().await;
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        bench.begin(1, JobKind::Start);
        until("slow begun", || stage.path("slow.begun").exists()).await;
        assert!(bench.executor.release_everything().await);
        let trace = stage.trace();
        assert!(
            trace.contains(&"slow stop".to_owned()) && !trace.iter().any(|line| line.starts_with("idle")),
            "{trace:?}"
        );
        assert!(!stage.is_on("a") && !stage.is_on("b"));
        let stops: Vec<&String> = trace.iter().filter(|l| *l == "a stop" || *l == "b stop").collect();
        assert_eq!(stops, ["b stop", "a stop"]);
    });
}
