//! Tests of the stop order: the address goes last, or first if another node has it.
use super::*;
use crate::hands::testing::{LIFETIME_S, VirtualTime, address, cable, ip};

fn there(address: &str) -> bool {
    ip("-4 -o addr show dev left").contains(address)
}

/// Writes whether the address is there as its stop begins, and as it ends. In between it waits for [`finish_stop`].
fn service(stage: &Stage) -> Resource {
    let look = format!("ip -4 -o addr show dev left | grep -c 10.9.0.7/ >> {}", stage.path("seen").display());
    let wait = format!("until [ -e {0} ]; do sleep 0.01; done; rm {0}", stage.path("go").display());
    stage.agent("shop", &format!("[ $action = stop ] && {{ {look}; {wait}; {look}; }}"))
}

fn finish_stop(stage: &Stage) {
    std::fs::write(stage.path("go"), "").unwrap();
}

fn seen(stage: &Stage) -> String {
    std::fs::read_to_string(stage.path("seen")).unwrap_or_default().replace('\n', "")
}

#[test]
fn the_address_goes_last_and_first_where_another_node_has_it() {
    in_private_network(|| async {
        cable();
        let stage = Stage::new();
        let mut bench = Bench::new(vec![vec![address("10.9.0.7/24/left"), service(&stage)]], &Surroundings::default());
        assert_eq!(bench.work(0, JobKind::Start).await, Outcome::Done);
        finish_stop(&stage);
        assert_eq!(bench.work(0, JobKind::Stop).await, Outcome::Done);
        assert_eq!((seen(&stage).as_str(), there("10.9.0.7/")), ("11", false));
        assert_eq!(bench.work(0, JobKind::Start).await, Outcome::Done);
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
        assert_eq!(bench.next_done().await, (JobId(100), Outcome::Done));
        assert_eq!(seen(&stage), "1100");
        // During an orderly stop, another node takes the address. The stop continues.
        assert_eq!(bench.work(0, JobKind::Start).await, Outcome::Done);
        bench.executor.run(job(101, false));
        until("it stops", || seen(&stage) == "11001").await;
        assert!(there("10.9.0.7/"));
        bench.executor.run(job(101, true));
        assert!(!there("10.9.0.7/"), "at once");
        finish_stop(&stage);
        assert_eq!(bench.next_done().await, (JobId(101), Outcome::Done));
        assert_eq!(seen(&stage), "110010", "the stop was not restarted");
    });
}

#[test]
fn when_heart_is_gone_the_address_stays_until_its_turn_but_no_longer_than_its_right() {
    in_private_network(|| async {
        cable();
        // Heart renewed the lease 10 s ago, so it ends well before a whole lifetime has passed.
        let lease_left_s = u64::from(LIFETIME_S) - 10;
        for (lifetime, stop_takes_s, sees) in [(true, 10, "11"), (true, lease_left_s, "10"), (false, 0, "00")] {
            let stage = Stage::new();
            let mut bench = Bench::one_of_two(vec![vec![address("10.9.0.7/24/left"), service(&stage)]], lifetime);
            let groups = bench.groups.clone();
            bench.executor.keep(&groups, systole_sys::wait::monotonic_ns() - 10_000_000_000);
            assert_eq!(bench.work(0, JobKind::Start).await, Outcome::Done);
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
fn a_start_whose_right_has_ended_waits_for_the_next_one_and_holds_nobody_up() {
    in_private_network(|| async {
        cable();
        let _time = VirtualTime::start();
        let both = vec![vec![address("10.9.0.7/24/left")], vec![address("10.9.0.8/24/left")]];
        let mut bench = Bench::one_of_two(both, true);
        let groups = vec![bench.groups[0]];
        let ended = || systole_sys::wait::monotonic_ns() - 60_000_000_000;
        bench.executor.keep(&groups, ended());
        bench.begin(0, JobKind::Start);
        assert_eq!(bench.work(1, JobKind::Start).await, Outcome::Done);
        assert!(!there("10.9.0.7/") && there("10.9.0.8/"));
        bench.executor.keep(&groups, systole_sys::wait::monotonic_ns());
        assert_eq!(bench.next_done().await.1, Outcome::Done);
        assert!(there("10.9.0.7/"));
        assert_eq!(bench.work(0, JobKind::Stop).await, Outcome::Done);
        bench.executor.keep(&groups, ended());
        let Outcome::Failed { why } = bench.work(0, JobKind::Start).await else { panic!("no beat, no address") };
        assert!(why.contains("the daemon stalled for longer than the address lifetime"), "{why}");
        assert!(!there("10.9.0.7/"));
    });
}

#[test]
fn what_only_the_old_line_had_is_stopped_by_the_next_job_where_this_one_is_broken_off() {
    in_private_network(|| async {
        cable();
        let (stage, run_dir) = (Stage::new(), tempfile::tempdir().unwrap());
        let around = Surroundings { run_dir: Some(run_dir.path().to_owned()), ..Surroundings::default() };
        let place = stage.dir.path().display().to_string();
        let slow =
            format!("[ $action = stop ] && {{ touch {place}/ending; until [ -e {place}/go ]; do sleep 0.01; done; }}");
        let (service, old) = (address("10.9.0.7/24/left"), stage.agent("old", &slow));
        let mut bench = Bench::new(vec![vec![service.clone(), old]], &around);
        bench.executor.inspect_all().await;
        assert_eq!(bench.work(0, JobKind::Start).await, Outcome::Done);
        let groups = bench.groups.clone();
        bench.executor.leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(bench);
        let mut bench = Bench::new(vec![vec![service, stage.agent("new", "")]], &around);
        bench.executor.inspect_all().await;
        let start = bench.begin(0, JobKind::Start);
        until("the old one is being stopped", || stage.path("ending").exists()).await;
        std::fs::write(stage.path("go"), "").unwrap();
        let stop = bench.begin(0, JobKind::Stop);
        let ends = [bench.next_done().await, bench.next_done().await];
        assert_eq!(ends, [(start, Outcome::Cancelled), (stop, Outcome::Done)]);
        assert!(!stage.is_on("old") && !there("10.9.0.7/"));
    });
}

#[test]
fn a_changed_line_stops_what_is_gone_and_starts_what_is_new() {
    in_private_network(|| async {
        cable();
        let (stage, run_dir) = (Stage::new(), tempfile::tempdir().unwrap());
        let around = Surroundings { run_dir: Some(run_dir.path().to_owned()), ..usual() };
        let [shop, old, new] = ["shop", "old", "new"].map(|name| stage.agent(name, ""));
        let service = address("10.9.0.7/24/left");
        let aside = vec![address("10.9.0.9"), stage.agent("aside", "")];
        let mut bench = Bench::new(vec![vec![service.clone(), shop.clone(), old], aside], &around);
        bench.executor.inspect_all().await;
        for group in [0, 1] {
            assert_eq!(bench.work(group, JobKind::Start).await, Outcome::Done);
        }
        let groups = bench.groups.clone();
        let left = std::time::Instant::now();
        bench.executor.leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(bench);
        let mut bench = Bench::new(vec![vec![service, shop, address("10.9.0.8"), new]], &around);
        let found = bench.executor.inspect_all().await;
        let [(_, Condition::LastsInPart { for_s })] = found[..] else { panic!("{found:?}") };
        assert!((598 - left.elapsed().as_secs()..=600).contains(&for_s.into()), "{for_s} s");
        assert_eq!(bench.work(0, JobKind::Start).await, Outcome::Done);
        until("the line that is gone is stopped", || !stage.is_on("aside")).await;
        let mut trace = stage.trace();
        trace.retain(|line| !line.starts_with("aside"));
        assert_eq!(trace, ["shop start", "old start", "old stop", "new start"]);
        assert!(there("10.9.0.7/") && there("10.9.0.8/") && !there("10.9.0.9/"));
        assert_eq!(bench.work(0, JobKind::Inspect).await, Outcome::Found(Condition::Running));
    });
}

/// The hands process is killed during the stop, and its successor has only the new configuration.
#[test]
fn what_only_old_lines_had_is_stopped_by_the_next_hands_where_this_one_dies() {
    in_private_network(|| async {
        cable();
        let (stage, run_dir) = (Stage::new(), tempfile::tempdir().unwrap());
        let around = Surroundings { run_dir: Some(run_dir.path().to_owned()), ..Surroundings::default() };
        let place = stage.dir.path().display().to_string();
        let slow = |name: &str| {
            let wait = format!("touch {place}/{name}.ending; until [ -e {place}/go ]; do sleep 0.01; done");
            stage.agent(name, &format!("[ $action = stop ] && {{ {wait}; }}"))
        };
        let (service, old, aside) = (address("10.9.0.7/24/left"), slow("old"), slow("aside"));
        let mut bench = Bench::new(vec![vec![service.clone(), old], vec![address("10.9.0.9/24/left"), aside]], &around);
        bench.executor.inspect_all().await;
        for group in [0, 1] {
            assert_eq!(bench.work(group, JobKind::Start).await, Outcome::Done);
        }
        let groups = bench.groups.clone();
        bench.executor.leave(&groups, systole_sys::wait::monotonic_ns(), 600);
        drop(bench);
        let new = || vec![vec![service.clone(), stage.agent("new", "")]];
        let mut bench = Bench::new(new(), &around);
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
        let around = Surroundings { run_dir: Some(next.path().to_owned()), ..Surroundings::default() };
        let mut bench = Bench::new(new(), &around);
        bench.executor.inspect_all().await;
        bench.begin(0, JobKind::Start);
        let stops = |name: &str| stage.trace().iter().filter(|line| **line == format!("{name} stop")).count();
        until("both are stopped again", || (stops("old"), stops("aside")) == (2, 2)).await;
        std::fs::write(stage.path("go"), "").unwrap();
        assert_eq!(bench.next_done().await.1, Outcome::Done);
        until("nothing is left to stop", || std::fs::read(next.path().join("gone")).unwrap() == b"[]").await;
        assert!(!stage.is_on("old") && !stage.is_on("aside") && stage.is_on("new"));
        assert!(!std::fs::read_to_string(next.path().join("lines")).unwrap().contains("old"));
    });
}
