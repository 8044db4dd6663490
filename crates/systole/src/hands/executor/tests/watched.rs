//! What the word of a script is worth after its start.
use super::*;
use crate::hands::work::Report;
use systole_config::watching::Monitor;

#[test]
fn a_service_that_dies_right_after_its_restart_has_failed_again() {
    in_private_network(|| async {
        let stage = Stage::new();
        let dies = format!("[ $action = start ] && [ -e {} ] && exit 0", stage.path("broken").display());
        let mut web = stage.agent("web", &dies);
        web.watching.monitor = Some(Monitor::Every(Duration::from_millis(100)));
        web.watching.start = Some(Duration::from_secs(3));
        let mut bench = Bench::new(vec![vec![web]], &brief());
        assert_eq!(bench.work(0, JobKind::Start).await, Outcome::Done);
        until("its word counts", || bench.executor.groups[&bench.groups[0]].memory().said.contains(&0)).await;
        std::fs::write(stage.path("broken"), "").unwrap();
        std::fs::remove_file(stage.path("web.on")).unwrap();
        for _ in 0..2 {
            let failed = async {
                while !matches!(bench.reports.recv().await.unwrap(), Report::News(Input::ResourceFailed { .. })) {}
            };
            tokio::time::timeout(Duration::from_secs(60), failed).await.expect("it is dead, and nobody says so");
            assert_eq!(bench.work(0, JobKind::Start).await, Outcome::Done);
        }
        assert!(bench.executor.release_everything().await);
    });
}
