//! Tests of monitoring scripts by their status.
use super::*;
use systole_config::service_options::{CheckSpec, MonitorInterval};
use systole_drivers::reports::TaskReport;
use systole_observer::unanswered::MonitorReport;

#[test]
fn a_service_that_dies_right_after_its_restart_has_failed_again() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let dies = format!(
            "[ $action = start ] && [ -e {} ] && exit 0",
            agents.path("broken").display()
        );
        let mut web = agents.agent("web", &dies);
        web.options.monitor = Some(MonitorInterval::Every(Duration::from_millis(100)));
        web.options.start = Some(Duration::from_secs(3));
        let mut fixture = ExecutorFixture::new(vec![vec![web]], &default_options());
        let _time = fixture.virtual_time();
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        until("its word counts", || {
            fixture.executor.groups[&fixture.groups[0]].status_evidence(0)
                == StatusEvidence::CurrentRun
        })
        .await;
        std::fs::write(agents.path("broken"), "").unwrap();
        std::fs::remove_file(agents.path("web.on")).unwrap();
        for _ in 0..2 {
            let failed = async {
                while !matches!(
                    fixture.reports.recv().await.unwrap(),
                    TaskReport::Input(Input::ResourceFailed { .. })
                ) {}
            };
            tokio::time::timeout(Duration::from_secs(60), failed)
                .await
                .expect("it is dead, and nobody says so");
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        }
        assert!(fixture.executor.release_everything().await);
    });
}

#[test]
fn failure_is_reported_once_and_restarts_later_members() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let touch = format!(
            "[ $action = status ] && touch {}",
            agents.path("asked-${0##*/}").display()
        );
        let mut group = vec![
            agents.agent("a", &touch),
            agents.agent("b", &touch),
            agents.agent("c", &touch),
        ];
        for agent in &mut group {
            agent.options.monitor = Some(systole_config::service_options::MonitorInterval::Every(
                std::time::Duration::from_millis(20),
            ));
        }
        let mut fixture = ExecutorFixture::new(vec![group], &default_options());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        // A script must report running before its "stopped" counts.
        let asked = async |name: &str| {
            // Another status call shows that the previous one has completed.
            for _ in 0..3 {
                let flag = agents.path(&format!("asked-{name}"));
                let _ = std::fs::remove_file(&flag);
                until("a question", || flag.exists()).await;
            }
        };
        asked("b").await;
        std::fs::remove_file(agents.path("b.on")).unwrap();
        fixture
            .note("Failed b: the status check reports that it is not running")
            .await;
        let before = agents.trace().len();
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let trace = agents.trace();
        let done: Vec<&String> = trace.iter().skip(before).collect();
        assert_eq!(done, ["c stop", "b stop", "b start", "c start"]);
        // Monitoring resumes after the restart.
        asked("a").await;
        std::fs::remove_file(agents.path("a.on")).unwrap();
        fixture.note("Failed a: ").await;
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!agents.is_on("a") && !agents.is_on("b") && !agents.is_on("c"));
    });
}

#[test]
fn time_of_the_failed_checks_is_reported_before_the_failure() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        // The wait for the first response uses up one pass.
        let passes_twice =
            "#!/bin/sh\nmkdir \"$0.1\" || mkdir \"$0.2\" || { sleep 0.2; exit 1; }\n";
        write_script(&agents.path("check"), passes_twice);
        let mut web = agents.agent("web", "");
        web.options.monitor = Some(MonitorInterval::Every(Duration::from_millis(100)));
        web.options.timeout = Some(LONG);
        web.options.check = Some(CheckSpec::Cmd(agents.path("check")));
        let mut fixture = ExecutorFixture::new(vec![vec![web]], &default_options());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);

        let mut first_began = None;
        loop {
            match fixture.reports.recv().await.unwrap() {
                TaskReport::Monitored(_, MonitorReport::Failed { member: 0 }) => break,
                TaskReport::Monitored(_, MonitorReport::Answered { .. }) => first_began = None,
                TaskReport::Monitored(_, MonitorReport::Unanswered { member: 0, length }) => {
                    first_began.get_or_insert(std::time::Instant::now() - length);
                }
                TaskReport::Input(Input::ResourceFailed { why, .. }) => panic!("no time: {why}"),
                _ => {}
            }
        }
        assert!(first_began.unwrap().elapsed() >= Duration::from_millis(400));
        assert!(fixture.executor.release_everything().await);
    });
}
