//! Tests of shared services: started once, restarted once, and stopped by the last group.
use super::*;
use systole_config::route::{RouteObject, RouteSpec};
use systole_drivers::reports::TaskReport;
use systole_drivers::testing::{address, veth_pair};

/// Returns two groups, each with an address, a service of its own and the shared web server.
fn shops(agents: &ScriptedAgents, extra: &str) -> Vec<Vec<Resource>> {
    let shop = |ip: &str, own: &str| {
        vec![
            address(ip),
            agents.agent(own, ""),
            agents.agent("web", extra),
        ]
    };
    vec![shop("10.9.0.7/24/left", "a"), shop("10.9.0.8/24/left", "b")]
}

/// Returns the web server's actions from line `from` of the trace on.
fn web(agents: &ScriptedAgents, from: usize) -> Vec<String> {
    agents
        .trace()
        .into_iter()
        .skip(from)
        .filter(|line| line.starts_with("web"))
        .collect()
}

#[test]
fn what_another_group_needs_is_neither_started_twice_nor_stopped_under_it() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(shops(&agents, "sleep 0.05"), &default_options());
        fixture.executor.inspect_all().await;
        // Start both groups at once, as in a failover.
        let begun = [
            fixture.begin(0, JobKind::Start),
            fixture.begin(1, JobKind::Start),
        ];
        for _ in begun {
            assert_eq!(fixture.next_done().await.1, JobOutcome::Done);
        }
        assert_eq!(web(&agents, 0), ["web start"]);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped),
            "of that group"
        );
        assert_eq!(
            (agents.is_on("a"), web(&agents, 0)),
            (false, vec!["web start".to_owned()])
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(1, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(web(&agents, 0), ["web start"]);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(
            web(&agents, 0),
            ["web start", "web stop"],
            "the last one stops it"
        );
        // Both groups stop at once, as at shutdown.
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(1, JobKind::Start).await, JobOutcome::Done);
        assert!(fixture.executor.release_everything().await);
        assert_eq!(web(&agents, 0)[2..], ["web start", "web stop"]);
        assert!(!agents.is_on("web"));
    });
}

#[test]
fn a_service_that_fails_is_restarted_once_for_all_and_each_group_knows_it() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let mut shops = shops(&agents, "");
        for service in shops
            .iter_mut()
            .flatten()
            .filter(|resource| resource.word == "web")
        {
            service.options.monitor = Some(
                systole_config::service_options::MonitorInterval::Every(Duration::from_millis(20)),
            );
        }
        let mut fixture = ExecutorFixture::new(shops, &default_options());
        for group in [0, 1] {
            assert_eq!(fixture.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        let reported_running = |fixture: &ExecutorFixture| {
            let reported_running =
                |id| fixture.executor.groups[id].status_evidence(2) == StatusEvidence::CurrentRun;
            fixture.groups.iter().all(reported_running)
        };
        until("its word counts for both", || reported_running(&fixture)).await;
        let before = agents.trace().len();
        std::fs::remove_file(agents.path("web.on")).unwrap();
        let failed = |fixture: &ExecutorFixture| {
            fixture
                .notes
                .iter()
                .filter(|note| note.starts_with("Failed web"))
                .count()
        };
        while failed(&fixture) < 2 {
            if let TaskReport::Input(Input::ResourceFailed { why, .. }) =
                fixture.reports.recv().await.unwrap()
            {
                fixture.notes.push(format!("Failed {why}"));
            }
        }
        fixture.begin(0, JobKind::Start);
        fixture.begin(1, JobKind::Start);
        assert_eq!(fixture.next_done().await.1, JobOutcome::Done);
        assert_eq!(fixture.next_done().await.1, JobOutcome::Done);
        let starts = web(&agents, before)
            .iter()
            .filter(|line| *line == "web start")
            .count();
        assert_eq!(
            (starts, agents.is_on("web")),
            (1, true),
            "{:?}",
            web(&agents, before)
        );
        assert!(fixture.executor.release_everything().await);
    });
}

#[test]
fn earlier_failure_restarts_a_shared_service_only_if_it_needs_a_disk() {
    in_private_network(|| async {
        veth_pair();
        for (below, touched) in [("a", false), ("Filesystem", true)] {
            let agents = ScriptedAgents::new();
            let shop = |ip: &str, own: &str| {
                vec![address(ip), agents.agent(own, ""), agents.agent("web", "")]
            };
            let groups = vec![
                shop("10.9.0.7/24/left", below),
                shop("10.9.0.8/24/left", "b"),
            ];
            let mut fixture = ExecutorFixture::new(groups, &default_options());
            for group in [0, 1] {
                assert_eq!(fixture.work(group, JobKind::Start).await, JobOutcome::Done);
            }
            let before = agents.trace().len();
            fixture.executor.groups[&fixture.groups[0]].restart_from(1);
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
            let wanted: &[&str] = if touched {
                &["web stop", "web start"]
            } else {
                &[]
            };
            assert_eq!(web(&agents, before), wanted, "{below}");
            let before = agents.trace().len();
            assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
            assert_eq!(
                web(&agents, before),
                wanted.first().into_iter().copied().collect::<Vec<_>>(),
                "{below}"
            );
            assert!(fixture.executor.release_everything().await);
        }
    });
}

/// A disk that two groups list must stop with the first group, because another node then mounts it.
#[test]
fn a_disk_is_never_left_to_another_group() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let shop = |ip: &str| vec![address(ip), agents.agent("Filesystem", "")];
        let mut fixture = ExecutorFixture::new(
            vec![shop("10.9.0.7/24/left"), shop("10.9.0.8/24/left")],
            &default_options(),
        );
        for group in [0, 1] {
            assert_eq!(fixture.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!agents.is_on("Filesystem"));
    });
}

#[test]
fn shared_service_survives_restart_and_removal_of_one_group() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let runs = tempfile::tempdir().unwrap();
        let options = ExecutorOptions {
            run_dir: Some(runs.path().to_owned()),
            ..default_options()
        };
        let mut fixture = ExecutorFixture::new(shops(&agents, ""), &options);
        fixture.executor.inspect_all().await;
        assert_eq!(fixture.work(1, JobKind::Start).await, JobOutcome::Done);
        drop(fixture);
        let before = agents.trace().len();
        let mut next = ExecutorFixture::new(shops(&agents, ""), &options);
        let found = next.executor.inspect_all().await;
        let wanted = [
            (next.groups[0], GroupCondition::Stopped),
            (next.groups[1], GroupCondition::Running),
        ];
        assert!(wanted.iter().all(|one| found.contains(one)), "{found:?}");
        assert_eq!(next.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(next.work(1, JobKind::Start).await, JobOutcome::Done);
        drop(next);
        // The first group is removed from haresources.
        let mut last = ExecutorFixture::new(vec![shops(&agents, "").remove(1)], &options);
        last.executor.inspect_all().await;
        until("what only it had is stopped", || !agents.is_on("a")).await;
        assert_eq!(last.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(web(&agents, before), Vec::<String>::new());
        assert!(last.executor.release_everything().await);
        assert!(!agents.is_on("web"));
    });
}

#[test]
fn a_route_of_another_node_does_not_hide_a_shared_service() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let route = RouteSpec {
            object: RouteObject::Route,
            is_ipv6: false,
            words: vec!["10.7.0.0/16".into()],
            selectors: Vec::new(),
            protocol: "static".into(),
            nodes: vec!["beta".into()],
        };
        let mut groups = shops(&agents, "");
        groups[0].insert(1, resource("IProute", ResourceKind::Route(route)));
        let mut fixture = ExecutorFixture::new(groups, &default_options());
        fixture.executor.inspect_all().await;

        for group in [0, 1] {
            assert_eq!(fixture.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(web(&agents, 0), ["web start"]);
    });
}

#[test]
fn shared_service_is_stopped_if_the_heart_process_exits_during_the_first_inspection() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let slow = format!(
            "[ $action = status ] && {{ touch {0}/asked; until [ -e {0}/go ]; do sleep 0.01; done; }}",
            agents.dir.path().display()
        );
        let groups = vec![
            vec![agents.agent("a", &slow), agents.agent("web", "")],
            vec![agents.agent("b", ""), agents.agent("web", "")],
        ];
        let mut fixture = ExecutorFixture::new(groups, &default_options());
        std::fs::write(agents.path("web.on"), "").unwrap();

        tokio::select! {
            found = fixture.executor.inspect_all() => panic!("{found:?}"),
            () = until("the status is asked for", || agents.path("asked").exists()) => {}
        }
        std::fs::write(agents.path("go"), "").unwrap();

        let released = tokio::time::timeout(LONG, fixture.executor.release_everything()).await;
        assert_eq!(released, Ok(true));
        assert!(!agents.is_on("web"));
    });
}
