//! Tests of the stop order: the address goes last, or first if another node has it.
use super::*;
use crate::runner::testing::LIFETIME_S;
use systole_drivers::testing::{VirtualTime, address, ip, veth_pair};

fn has_address(address: &str) -> bool {
    ip("-4 -o addr show dev left").contains(address)
}

/// Returns a service that records whether the service address is present at the beginning and at
/// the end of its stop. In between, the stop waits for [`finish_stop`].
fn service(agents: &ScriptedAgents) -> Resource {
    let record_address = format!(
        "ip -4 -o addr show dev left | grep -c 10.9.0.7/ >> {}",
        agents.path("seen").display()
    );
    let wait = format!(
        "until [ -e {0} ]; do sleep 0.01; done; rm {0}",
        agents.path("go").display()
    );
    agents.agent(
        "shop",
        &format!("[ $action = stop ] && {{ {record_address}; {wait}; {record_address}; }}"),
    )
}

fn finish_stop(agents: &ScriptedAgents) {
    std::fs::write(agents.path("go"), "").unwrap();
}

fn seen(agents: &ScriptedAgents) -> String {
    std::fs::read_to_string(agents.path("seen"))
        .unwrap_or_default()
        .replace('\n', "")
}

#[test]
fn the_address_goes_last_and_first_where_another_node_has_it() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(
            vec![vec![address("10.9.0.7/24/left"), service(&agents)]],
            &ExecutorOptions::default(),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        finish_stop(&agents);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(
            (seen(&agents).as_str(), has_address("10.9.0.7/")),
            ("11", false)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let job = |id, addresses_first| Job {
            id: JobId(id),
            group: GroupId::of_key("10.9.0.7/24/left"),
            kind: JobKind::Stop,
            with: None,
            addresses_first,
            voluntary: false,
            restart: false,
            last_resort: false,
            may_promote: false,
        };
        fixture.executor.run(job(100, true));
        assert!(!has_address("10.9.0.7/"), "at once");
        finish_stop(&agents);
        assert_eq!(fixture.next_done().await, (JobId(100), JobOutcome::Done));
        assert_eq!(seen(&agents), "1100");
        // During an orderly stop, another node takes the address. The stop continues.
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        fixture.executor.run(job(101, false));
        until("it stops", || seen(&agents) == "11001").await;
        assert!(has_address("10.9.0.7/"));
        fixture.executor.run(job(101, true));
        assert!(!has_address("10.9.0.7/"), "at once");
        finish_stop(&agents);
        assert_eq!(fixture.next_done().await, (JobId(101), JobOutcome::Done));
        assert_eq!(seen(&agents), "110010", "the stop was not restarted");
    });
}

#[test]
fn after_heart_exits_addresses_stop_in_order_or_at_lease_expiry() {
    in_private_network(|| async {
        veth_pair();
        // The heart process last renewed the address lease 10 s ago, so the lease has 10 s less
        // than a full lifetime left.
        let lease_left_s = u64::from(LIFETIME_S) - 10;
        for (lifetime, stop_takes_s, sees) in [
            (true, 10, "11"),
            (true, lease_left_s, "10"),
            (false, 0, "00"),
        ] {
            let agents = ScriptedAgents::new();
            let mut fixture = ExecutorFixture::one_of_two(
                vec![vec![address("10.9.0.7/24/left"), service(&agents)]],
                lifetime,
            );
            let groups = fixture.groups.clone();
            fixture
                .executor
                .renew_leases(&groups, systole_sys::wait::monotonic_ns() - 10_000_000_000);
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
            let (released, ()) = tokio::join!(fixture.executor.release_everything(), async {
                until("the stop has begun", || !seen(&agents).is_empty()).await;
                skip_time(Duration::from_secs(stop_takes_s)).await;
                finish_stop(&agents);
            });
            assert!(released);
            assert_eq!(
                (seen(&agents).as_str(), has_address("10.9.0.7/")),
                (sees, false)
            );
        }
    });
}

#[test]
fn start_waits_for_a_lease_without_blocking_other_groups() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let both = vec![
            vec![address("10.9.0.7/24/left")],
            vec![address("10.9.0.8/24/left")],
        ];
        let mut fixture = ExecutorFixture::one_of_two(both, true);
        let groups = vec![fixture.groups[0]];
        let ended = || systole_sys::wait::monotonic_ns() - 60_000_000_000;
        fixture.executor.renew_leases(&groups, ended());
        fixture.begin(0, JobKind::Start);
        assert_eq!(fixture.work(1, JobKind::Start).await, JobOutcome::Done);
        assert!(!has_address("10.9.0.7/") && has_address("10.9.0.8/"));
        fixture
            .executor
            .renew_leases(&groups, systole_sys::wait::monotonic_ns());
        assert_eq!(fixture.next_done().await.1, JobOutcome::Done);
        assert!(has_address("10.9.0.7/"));
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        fixture.executor.renew_leases(&groups, ended());
        let JobOutcome::Failed { why } = fixture.work(0, JobKind::Start).await else {
            panic!("no beat, no address")
        };
        assert!(
            why.contains(
                "the daemon stalled for so long that another node may have taken the address over"
            ),
            "{why}"
        );
        assert!(!has_address("10.9.0.7/"));
    });
}

#[test]
fn removed_resource_is_stopped_after_a_cancelled_job() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let run_dir = tempfile::tempdir().unwrap();
        let options = ExecutorOptions {
            run_dir: Some(run_dir.path().to_owned()),
            ..ExecutorOptions::default()
        };
        let place = agents.dir.path().display().to_string();
        let slow = format!(
            "[ $action = stop ] && {{ touch {place}/ending; until [ -e {place}/go ]; do sleep 0.01; done; }}"
        );
        let service = address("10.9.0.7/24/left");
        let old = agents.agent("old", &slow);
        let mut fixture = ExecutorFixture::new(vec![vec![service.clone(), old]], &options);
        fixture.executor.inspect_all().await;
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let groups = fixture.groups.clone();
        fixture
            .executor
            .leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(fixture);
        let mut fixture =
            ExecutorFixture::new(vec![vec![service, agents.agent("new", "")]], &options);
        fixture.executor.inspect_all().await;
        let start = fixture.begin(0, JobKind::Start);
        until("the old one is being stopped", || {
            agents.path("ending").exists()
        })
        .await;
        std::fs::write(agents.path("go"), "").unwrap();
        let stop = fixture.begin(0, JobKind::Stop);
        let ends = [fixture.next_done().await, fixture.next_done().await];
        assert_eq!(
            ends,
            [(start, JobOutcome::Cancelled), (stop, JobOutcome::Done)]
        );
        assert!(!agents.is_on("old") && !has_address("10.9.0.7/"));
    });
}

#[test]
fn a_changed_line_stops_what_is_gone_and_starts_what_is_new() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let run_dir = tempfile::tempdir().unwrap();
        let options = ExecutorOptions {
            run_dir: Some(run_dir.path().to_owned()),
            ..default_options()
        };
        let [shop, old, new] = ["shop", "old", "new"].map(|name| agents.agent(name, ""));
        let service = address("10.9.0.7/24/left");
        let aside = vec![address("10.9.0.9"), agents.agent("aside", "")];
        let mut fixture = ExecutorFixture::new(
            vec![vec![service.clone(), shop.clone(), old], aside],
            &options,
        );
        fixture.executor.inspect_all().await;
        for group in [0, 1] {
            assert_eq!(fixture.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        let groups = fixture.groups.clone();
        let left = std::time::Instant::now();
        fixture
            .executor
            .leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(fixture);
        let mut fixture = ExecutorFixture::new(
            vec![vec![service, shop, address("10.9.0.8"), new]],
            &options,
        );
        let found = fixture.executor.inspect_all().await;
        let [(_, GroupCondition::Changed { for_s: Some(for_s) })] = found[..] else {
            panic!("{found:?}")
        };
        assert!(
            (598 - left.elapsed().as_secs()..=600).contains(&for_s.into()),
            "{for_s} s"
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        until("the line that is gone is stopped", || {
            !agents.is_on("aside")
        })
        .await;
        let mut trace = agents.trace();
        trace.retain(|line| !line.starts_with("aside"));
        assert_eq!(trace, ["shop start", "old start", "old stop", "new start"]);
        assert!(has_address("10.9.0.7/") && has_address("10.9.0.8/") && !has_address("10.9.0.9/"));
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
    });
}

/// The daemon's hands process is killed while it stops removed resources, and restarts with a
/// configuration that no longer lists them.
#[test]
fn removed_resources_are_stopped_after_a_crash() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let run_dir = tempfile::tempdir().unwrap();
        let options = ExecutorOptions {
            run_dir: Some(run_dir.path().to_owned()),
            ..ExecutorOptions::default()
        };
        let place = agents.dir.path().display().to_string();
        let slow = |name: &str| {
            let wait = format!(
                "touch {place}/{name}.ending; until [ -e {place}/go ]; do sleep 0.01; done"
            );
            agents.agent(name, &format!("[ $action = stop ] && {{ {wait}; }}"))
        };
        let service = address("10.9.0.7/24/left");
        let old = slow("old");
        let aside = slow("aside");
        let mut fixture = ExecutorFixture::new(
            vec![
                vec![service.clone(), old],
                vec![address("10.9.0.9/24/left"), aside],
            ],
            &options,
        );
        fixture.executor.inspect_all().await;
        for group in [0, 1] {
            assert_eq!(fixture.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        let groups = fixture.groups.clone();
        fixture
            .executor
            .leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(fixture);
        let new = || vec![vec![service.clone(), agents.agent("new", "")]];
        let mut fixture = ExecutorFixture::new(new(), &options);
        fixture.executor.inspect_all().await;
        fixture.begin(0, JobKind::Start);
        until("both are being stopped", || {
            agents.path("old.ending").exists() && agents.path("aside.ending").exists()
        })
        .await;
        drop(fixture);
        // Copy the file, so that tasks of the old executor cannot affect the new one.
        let next = tempfile::tempdir().unwrap();
        std::fs::copy(
            run_dir.path().join("supervisor"),
            next.path().join("supervisor"),
        )
        .unwrap();
        let options = ExecutorOptions {
            run_dir: Some(next.path().to_owned()),
            ..ExecutorOptions::default()
        };
        let mut fixture = ExecutorFixture::new(new(), &options);
        fixture.executor.inspect_all().await;
        fixture.begin(0, JobKind::Start);
        let stops = |name: &str| {
            agents
                .trace()
                .iter()
                .filter(|line| **line == format!("{name} stop"))
                .count()
        };
        until("both are stopped again", || {
            (stops("old"), stops("aside")) == (2, 2)
        })
        .await;
        std::fs::write(agents.path("go"), "").unwrap();
        assert_eq!(fixture.next_done().await.1, JobOutcome::Done);
        until("nothing is left to stop", || {
            let saved = std::fs::read_to_string(next.path().join("supervisor")).unwrap();
            !saved.contains("aside") && !saved.contains("\"old\"")
        })
        .await;
        assert!(!agents.is_on("old") && !agents.is_on("aside") && agents.is_on("new"));
    });
}
