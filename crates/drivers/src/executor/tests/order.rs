//! Tests of the stop order: the address goes last, or first if another node has it.
use super::*;
use crate::testing::{LIFETIME_S, VirtualTime, address, ip, veth_pair};

fn there(address: &str) -> bool {
    ip("-4 -o addr show dev left").contains(address)
}

/// Writes whether the address is there as its stop begins, and as it ends. In between it waits for [`finish_stop`].
fn service(stage: &ScriptedAgents) -> Resource {
    let look = format!("ip -4 -o addr show dev left | grep -c 10.9.0.7/ >> {}", stage.path("seen").display());
    let wait = format!("until [ -e {0} ]; do sleep 0.01; done; rm {0}", stage.path("go").display());
    stage.agent("shop", &format!("[ $action = stop ] && {{ {look}; {wait}; {look}; }}"))
}

fn finish_stop(stage: &ScriptedAgents) {
    std::fs::write(stage.path("go"), "").unwrap();
}

fn seen(stage: &ScriptedAgents) -> String {
    std::fs::read_to_string(stage.path("seen")).unwrap_or_default().replace('\n', "")
}

#[test]
fn the_address_goes_last_and_first_where_another_node_has_it() {
    in_private_network(|| async {
        veth_pair();
        let stage = ScriptedAgents::new();
        let mut bench =
            ExecutorFixture::new(vec![vec![address("10.9.0.7/24/left"), service(&stage)]], &ExecutorOptions::default());
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        finish_stop(&stage);
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!((seen(&stage).as_str(), there("10.9.0.7/")), ("11", false));
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let job = |id, addresses_first| Job {
            id: JobId(id),
            group: GroupId::of_key("10.9.0.7/24/left"),
            kind: JobKind::Stop,
            with: None,
            addresses_first,
        };
        bench.executor.run(job(100, true));
        assert!(!there("10.9.0.7/"), "at once");
        finish_stop(&stage);
        assert_eq!(bench.next_done().await, (JobId(100), JobOutcome::Done));
        assert_eq!(seen(&stage), "1100");
        // During an orderly stop, another node takes the address. The stop continues.
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        bench.executor.run(job(101, false));
        until("it stops", || seen(&stage) == "11001").await;
        assert!(there("10.9.0.7/"));
        bench.executor.run(job(101, true));
        assert!(!there("10.9.0.7/"), "at once");
        finish_stop(&stage);
        assert_eq!(bench.next_done().await, (JobId(101), JobOutcome::Done));
        assert_eq!(seen(&stage), "110010", "the stop was not restarted");
    });
}

#[test]
fn when_heart_is_gone_the_address_stays_until_its_turn_but_no_longer_than_its_right() {
    in_private_network(|| async {
        veth_pair();
        // Heart renewed the lease 10 s ago, so it ends well before a whole lifetime has passed.
        let lease_left_s = u64::from(LIFETIME_S) - 10;
        for (lifetime, stop_takes_s, sees) in [(true, 10, "11"), (true, lease_left_s, "10"), (false, 0, "00")] {
            let stage = ScriptedAgents::new();
            let mut bench =
                ExecutorFixture::one_of_two(vec![vec![address("10.9.0.7/24/left"), service(&stage)]], lifetime);
            let groups = bench.groups.clone();
            bench.executor.renew_leases(&groups, systole_sys::wait::monotonic_ns() - 10_000_000_000);
            assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
            let (released, ()) = tokio::join!(bench.executor.release_everything(), async {
                until("the stop has begun", || !seen(&stage).is_empty()).await;
                skip_time(Duration::from_secs(stop_takes_s)).await;
                finish_stop(&stage);
            });
            assert!(released);
            assert_eq!((seen(&stage).as_str(), there("10.9.0.7/")), (sees, false));
        }
    });
}

#[test]
fn start_waits_for_a_lease_without_blocking_other_groups() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let both = vec![vec![address("10.9.0.7/24/left")], vec![address("10.9.0.8/24/left")]];
        let mut bench = ExecutorFixture::one_of_two(both, true);
        let groups = vec![bench.groups[0]];
        let ended = || systole_sys::wait::monotonic_ns() - 60_000_000_000;
        bench.executor.renew_leases(&groups, ended());
        bench.begin(0, JobKind::Start);
        assert_eq!(bench.work(1, JobKind::Start).await, JobOutcome::Done);
        assert!(!there("10.9.0.7/") && there("10.9.0.8/"));
        bench.executor.renew_leases(&groups, systole_sys::wait::monotonic_ns());
        assert_eq!(bench.next_done().await.1, JobOutcome::Done);
        assert!(there("10.9.0.7/"));
        assert_eq!(bench.work(0, JobKind::Stop).await, JobOutcome::Done);
        bench.executor.renew_leases(&groups, ended());
        let JobOutcome::Failed { why } = bench.work(0, JobKind::Start).await else { panic!("no beat, no address") };
        assert!(why.contains("the daemon stalled for longer than the address lifetime"), "{why}");
        assert!(!there("10.9.0.7/"));
    });
}

#[test]
fn removed_resource_is_stopped_after_a_cancelled_job() {
    in_private_network(|| async {
        veth_pair();
        let stage = ScriptedAgents::new();
        let run_dir = tempfile::tempdir().unwrap();
        let around = ExecutorOptions { run_dir: Some(run_dir.path().to_owned()), ..ExecutorOptions::default() };
        let place = stage.dir.path().display().to_string();
        let slow =
            format!("[ $action = stop ] && {{ touch {place}/ending; until [ -e {place}/go ]; do sleep 0.01; done; }}");
        let service = address("10.9.0.7/24/left");
        let old = stage.agent("old", &slow);
        let mut bench = ExecutorFixture::new(vec![vec![service.clone(), old]], &around);
        bench.executor.inspect_all().await;
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        let groups = bench.groups.clone();
        bench.executor.leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(bench);
        let mut bench = ExecutorFixture::new(vec![vec![service, stage.agent("new", "")]], &around);
        bench.executor.inspect_all().await;
        let start = bench.begin(0, JobKind::Start);
        until("the old one is being stopped", || stage.path("ending").exists()).await;
        std::fs::write(stage.path("go"), "").unwrap();
        let stop = bench.begin(0, JobKind::Stop);
        let ends = [bench.next_done().await, bench.next_done().await];
        assert_eq!(ends, [(start, JobOutcome::Cancelled), (stop, JobOutcome::Done)]);
        assert!(!stage.is_on("old") && !there("10.9.0.7/"));
    });
}

#[test]
fn a_changed_line_stops_what_is_gone_and_starts_what_is_new() {
    in_private_network(|| async {
        veth_pair();
        let stage = ScriptedAgents::new();
        let run_dir = tempfile::tempdir().unwrap();
        let around = ExecutorOptions { run_dir: Some(run_dir.path().to_owned()), ..usual() };
        let [shop, old, new] = ["shop", "old", "new"].map(|name| stage.agent(name, ""));
        let service = address("10.9.0.7/24/left");
        let aside = vec![address("10.9.0.9"), stage.agent("aside", "")];
        let mut bench = ExecutorFixture::new(vec![vec![service.clone(), shop.clone(), old], aside], &around);
        bench.executor.inspect_all().await;
        for group in [0, 1] {
            assert_eq!(bench.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        let groups = bench.groups.clone();
        let left = std::time::Instant::now();
        bench.executor.leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(bench);
        let mut bench = ExecutorFixture::new(vec![vec![service, shop, address("10.9.0.8"), new]], &around);
        let found = bench.executor.inspect_all().await;
        let [(_, GroupCondition::LastsInPart { for_s })] = found[..] else { panic!("{found:?}") };
        assert!((598 - left.elapsed().as_secs()..=600).contains(&for_s.into()), "{for_s} s");
        assert_eq!(bench.work(0, JobKind::Start).await, JobOutcome::Done);
        until("the line that is gone is stopped", || !stage.is_on("aside")).await;
        let mut trace = stage.trace();
        trace.retain(|line| !line.starts_with("aside"));
        assert_eq!(trace, ["shop start", "old start", "old stop", "new start"]);
        assert!(there("10.9.0.7/") && there("10.9.0.8/") && !there("10.9.0.9/"));
        assert_eq!(bench.work(0, JobKind::Inspect).await, JobOutcome::Found(GroupCondition::Running));
    });
}

/// The hands process is killed during the stop, and its successor has only the new configuration.
#[test]
fn removed_resources_are_stopped_after_a_crash() {
    in_private_network(|| async {
        veth_pair();
        let stage = ScriptedAgents::new();
        let run_dir = tempfile::tempdir().unwrap();
        let around = ExecutorOptions { run_dir: Some(run_dir.path().to_owned()), ..ExecutorOptions::default() };
        let place = stage.dir.path().display().to_string();
        let slow = |name: &str| {
            let wait = format!("touch {place}/{name}.ending; until [ -e {place}/go ]; do sleep 0.01; done");
            stage.agent(name, &format!("[ $action = stop ] && {{ {wait}; }}"))
        };
        let service = address("10.9.0.7/24/left");
        let old = slow("old");
        let aside = slow("aside");
        let mut bench =
            ExecutorFixture::new(vec![vec![service.clone(), old], vec![address("10.9.0.9/24/left"), aside]], &around);
        bench.executor.inspect_all().await;
        for group in [0, 1] {
            assert_eq!(bench.work(group, JobKind::Start).await, JobOutcome::Done);
        }
        let groups = bench.groups.clone();
        bench.executor.leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(bench);
        let new = || vec![vec![service.clone(), stage.agent("new", "")]];
        let mut bench = ExecutorFixture::new(new(), &around);
        bench.executor.inspect_all().await;
        bench.begin(0, JobKind::Start);
        until("both are being stopped", || stage.path("old.ending").exists() && stage.path("aside.ending").exists())
            .await;
        drop(bench);
        // Copy the files, so that tasks of the old executor cannot affect the new one.
        let next = tempfile::tempdir().unwrap();
        for name in ["lines", "gone"] {
            std::fs::copy(run_dir.path().join(name), next.path().join(name)).unwrap();
        }
        let around = ExecutorOptions { run_dir: Some(next.path().to_owned()), ..ExecutorOptions::default() };
        let mut bench = ExecutorFixture::new(new(), &around);
        bench.executor.inspect_all().await;
        bench.begin(0, JobKind::Start);
        let stops = |name: &str| stage.trace().iter().filter(|line| **line == format!("{name} stop")).count();
        until("both are stopped again", || (stops("old"), stops("aside")) == (2, 2)).await;
        std::fs::write(stage.path("go"), "").unwrap();
        assert_eq!(bench.next_done().await.1, JobOutcome::Done);
        until("nothing is left to stop", || std::fs::read(next.path().join("gone")).unwrap() == b"[]").await;
        assert!(!stage.is_on("old") && !stage.is_on("aside") && stage.is_on("new"));
        assert!(!std::fs::read_to_string(next.path().join("lines")).unwrap().contains("old"));
    });
}
