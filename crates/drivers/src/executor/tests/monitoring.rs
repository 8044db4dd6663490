//! Tests of monitoring scripts by their status.
use super::*;
use crate::work::TaskReport;
use systole_config::service_options::MonitorInterval;

#[test]
fn a_service_that_dies_right_after_its_restart_has_failed_again() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let dies = format!("[ $action = start ] && [ -e {} ] && exit 0", stage.path("broken").display());
        let mut web = stage.agent("web", &dies);
        web.watching.monitor = Some(MonitorInterval::Every(Duration::from_millis(100)));
        web.watching.start = Some(Duration::from_secs(3));
        let mut bench = ExecutorFixture::new(vec![vec![web]], &usual());
        let _time = bench.virtual_time();
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        until("its word counts", || bench.executor.groups[&bench.groups[0]].memory().reported_running.contains(&0))
            .await;
        std::fs::write(stage.path("broken"), "").unwrap();
        std::fs::remove_file(stage.path("web.on")).unwrap();
        for _ in 0..2 {
            let failed = async {
                while !matches!(bench.reports.recv().await.unwrap(), TaskReport::Input(Input::ResourceFailed { .. })) {}
            };
            tokio::time::timeout(Duration::from_secs(60), failed).await.expect("it is dead, and nobody says so");
            assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        }
        assert!(bench.executor.release_everything().await);
    });
}

#[test]
fn what_fails_is_reported_once_and_a_start_restarts_it_and_what_stands_right_of_it() {
    in_private_network(|| async {
        let stage = ScriptedAgents::new();
        let touch = format!("[ $action = status ] && touch {}", stage.path("asked-${0##*/}").display());
        let mut group = vec![stage.agent("a", &touch), stage.agent("b", &touch), stage.agent("c", &touch)];
        for agent in &mut group {
            agent.watching.monitor =
                Some(systole_config::service_options::MonitorInterval::Every(std::time::Duration::from_millis(20)));
        }
        let mut bench = ExecutorFixture::new(vec![group], &usual());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        // A script must report running before its "stopped" counts.
        let asked = async |name: &str| {
            // Another status call shows that the previous one has completed.
            for _ in 0..3 {
                let flag = stage.path(&format!("asked-{name}"));
                let _ = std::fs::remove_file(&flag);
                until("a question", || flag.exists()).await;
            }
        };
        asked("b").await;
        std::fs::remove_file(stage.path("b.on")).unwrap();
        bench.note("Failed b: status reports that it is not running").await;
        let before = stage.trace().len();
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let trace = stage.trace();
        let done: Vec<&String> = trace.iter().skip(before).collect();
        assert_eq!(done, ["c stop", "b stop", "b start", "c start"]);
        // Monitoring resumes after the restart.
        asked("a").await;
        std::fs::remove_file(stage.path("a.on")).unwrap();
        bench.note("Failed a: ").await;
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!stage.is_on("a") && !stage.is_on("b") && !stage.is_on("c"));
    });
}
