//! Tests of shared services: started once, restarted once, and stopped by the last group.
use super::*;
use crate::testing::{address, veth_pair};
use crate::work::TaskReport;

/// Returns two groups, each with an address, a service of its own and the shared web server.
fn shops(stage: &ScriptedAgents, extra: &str) -> Vec<Vec<Resource>> {
    let shop = |ip: &str, own: &str| vec![address(ip), stage.agent(own, ""), stage.agent("web", extra)];
    vec![shop("10.9.0.7/24/left", "a"), shop("10.9.0.8/24/left", "b")]
}

/// Returns the web server's actions from line `from` of the trace on.
fn web(stage: &ScriptedAgents, from: usize) -> Vec<String> {
    stage.trace().into_iter().skip(from).filter(|line| line.starts_with("web")).collect()
}

#[test]
fn what_another_group_needs_is_neither_started_twice_nor_stopped_under_it() {
    in_private_network(|| async {
        veth_pair();
        let stage = ScriptedAgents::new();
        let mut bench = ExecutorFixture::new(shops(&stage, "sleep 0.05"), &usual());
        bench.executor.inspect_all().await;
        // Both at once, as at a takeover.
        let begun = [bench.begin(0, JobKind::Start), bench.begin(1, JobKind::Start)];
        for _ in begun {
            assert_eq!(bench.next_done().await.1, JobOutcome::Done);
        }
        assert_eq!(web(&stage, 0), ["web start"]);
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Stopped), "of that group");
        assert_eq!((stage.is_on("a"), web(&stage, 0)), (false, vec!["web start".to_owned()]));
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(bench.work(1, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(web(&stage, 0), ["web start"]);
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(web(&stage, 0), ["web start", "web stop"], "the last one stops it");
        // Both groups stop at once, as at shutdown.
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(bench.work(1, JobKind::Start).await, JobOutcome::Done);
        assert!(bench.executor.release_everything().await);
        assert_eq!(web(&stage, 0)[2..], ["web start", "web stop"]);
        assert!(!stage.is_on("web"));
    });
}

#[test]
fn a_service_that_fails_is_restarted_once_for_all_and_each_group_knows_it() {
    in_private_network(|| async {
        veth_pair();
        let stage = ScriptedAgents::new();
        let mut shops = shops(&stage, "");
        for service in shops.iter_mut().flatten().filter(|resource| resource.word == "web") {
            service.watching.monitor =
                Some(systole_config::service_options::MonitorInterval::Every(Duration::from_millis(20)));
        }
        let mut bench = ExecutorFixture::new(shops, &usual());
        for group in [0, 1] {
            assert_eq!(bench.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        let said = |bench: &ExecutorFixture| {
            let said = |id| bench.executor.groups[id].memory().reported_running.contains(&2);
            bench.groups.iter().all(said)
        };
        until("its word counts for both", || said(&bench)).await;
        let before = stage.trace().len();
        std::fs::remove_file(stage.path("web.on")).unwrap();
        let failed = |bench: &ExecutorFixture| bench.notes.iter().filter(|note| note.starts_with("Failed web")).count();
        while failed(&bench) < 2 {
            if let TaskReport::Input(Input::ResourceFailed { why, .. }) = bench.reports.recv().await.unwrap() {
                bench.notes.push(format!("Failed {why}"));
            }
        }
        bench.begin(0, JobKind::Start);
        bench.begin(1, JobKind::Start);
        assert_eq!(bench.next_done().await.1, JobOutcome::Done);
        assert_eq!(bench.next_done().await.1, JobOutcome::Done);
        let starts = web(&stage, before).iter().filter(|line| *line == "web start").count();
        assert_eq!((starts, stage.is_on("web")), (1, true), "{:?}", web(&stage, before));
        assert!(bench.executor.release_everything().await);
    });
}

#[test]
fn what_fails_left_of_it_restarts_it_only_where_it_stands_on_a_disk() {
    in_private_network(|| async {
        veth_pair();
        for (below, touched) in [("a", false), ("Filesystem", true)] {
            let stage = ScriptedAgents::new();
            let shop = |ip: &str, own: &str| vec![address(ip), stage.agent(own, ""), stage.agent("web", "")];
            let groups = vec![shop("10.9.0.7/24/left", below), shop("10.9.0.8/24/left", "b")];
            let mut bench = ExecutorFixture::new(groups, &usual());
            for group in [0, 1] {
                assert_eq!(bench.work(group, JobKind::Start).await, JobOutcome::Done);
            }
            let before = stage.trace().len();
            bench.executor.groups[&bench.groups[0]].memory().failed = Some(1);
            assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
            let wanted: &[&str] = if touched { &["web stop", "web start"] } else { &[] };
            assert_eq!(web(&stage, before), wanted, "{below}");
            let before = stage.trace().len();
            assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
            assert_eq!(web(&stage, before), wanted.first().into_iter().copied().collect::<Vec<_>>(), "{below}");
            assert!(bench.executor.release_everything().await);
        }
    });
}

/// Another node mounts the disk as soon as the first group has stopped.
#[test]
fn a_disk_is_never_left_to_another_group() {
    in_private_network(|| async {
        veth_pair();
        let stage = ScriptedAgents::new();
        let shop = |ip: &str| vec![address(ip), stage.agent("Filesystem", "")];
        let mut bench = ExecutorFixture::new(vec![shop("10.9.0.7/24/left"), shop("10.9.0.8/24/left")], &usual());
        for group in [0, 1] {
            assert_eq!(bench.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!stage.is_on("Filesystem"));
    });
}

#[test]
fn shared_service_survives_restart_and_removal_of_one_group() {
    in_private_network(|| async {
        veth_pair();
        let stage = ScriptedAgents::new();
        let runs = tempfile::tempdir().unwrap();
        let around = ExecutorOptions { run_dir: Some(runs.path().to_owned()), ..usual() };
        let mut bench = ExecutorFixture::new(shops(&stage, ""), &around);
        bench.executor.inspect_all().await;
        assert_eq!(bench.work(1, JobKind::Start).await, JobOutcome::Done);
        drop(bench);
        let before = stage.trace().len();
        let mut next = ExecutorFixture::new(shops(&stage, ""), &around);
        let found = next.executor.inspect_all().await;
        let wanted = [(next.groups[0], GroupCondition::Stopped), (next.groups[1], GroupCondition::Running)];
        assert!(wanted.iter().all(|one| found.contains(one)), "{found:?}");
        assert_eq!(next.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(next.work(1, JobKind::Start).await, JobOutcome::Done);
        drop(next);
        // The first group is removed from haresources.
        let mut last = ExecutorFixture::new(vec![shops(&stage, "").remove(1)], &around);
        last.executor.inspect_all().await;
        until("what only it had is stopped", || !stage.is_on("a")).await;
        assert_eq!(last.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(web(&stage, before), Vec::<String>::new());
        assert!(last.executor.release_everything().await);
        assert!(!stage.is_on("web"));
    });
}
