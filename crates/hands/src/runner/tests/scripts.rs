//! Tests with scripts as found on real sites: without `status`, with side effects, or slow.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use crate::runner::ExecutorOptions;
use crate::runner::testing::{ExecutorFixture, with_limits};
use std::time::Duration;
use systole_config::service_options::MonitorInterval;
use systole_config::{Resource, ResourceKind};
use systole_drivers::services::agent::ActionTimeouts;
use systole_drivers::testing::{
    LONG, LONG_LIMITS, ScriptedAgents, UNTIL_TIMEOUT_IS_ARMED, in_private_network, resource,
    skip_time, until, write_script,
};
use systole_types::{GroupCondition, JobKind, JobOutcome};

const MS: fn(u64) -> Duration = Duration::from_millis;

fn default_options() -> ExecutorOptions {
    with_limits(LONG_LIMITS)
}

/// Returns short action timeouts, for tests that run in virtual time and let them expire.
fn short_limits() -> ExecutorOptions {
    with_limits(ActionTimeouts {
        start: MS(2000),
        stop: MS(2000),
        monitor: MS(500),
    })
}

/// Writes a script that logs its action and then runs `rest`.
fn script(agents: &ScriptedAgents, name: &str, rest: &str) -> std::path::PathBuf {
    let path = agents.path(name);
    write_script(
        &path,
        &format!(
            "#!/bin/sh\necho \"$1\" >> {}\n{rest}\n",
            agents.path("calls").display()
        ),
    );
    path
}

fn calls(agents: &ScriptedAgents) -> Vec<String> {
    let text = std::fs::read_to_string(agents.path("calls")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

#[test]
fn script_that_always_succeeds_is_started_and_stopped() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let kinds: [fn(std::path::PathBuf) -> ResourceKind; 2] = [
            |path| ResourceKind::Lsb { path },
            |path| ResourceKind::ResourceD { path },
        ];
        for kind in kinds {
            let _ = std::fs::remove_file(agents.path("calls"));
            let floatip = resource("floatip", kind(script(&agents, "floatip", "exit 0")));
            let mut fixture = ExecutorFixture::new(vec![vec![floatip]], &default_options());
            assert_eq!(
                fixture.work(0, JobKind::Inspect).await,
                JobOutcome::Found(GroupCondition::Stopped)
            );
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
            assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
            let done: Vec<String> = calls(&agents)
                .into_iter()
                .filter(|word| word != "status")
                .collect();
            assert_eq!(done, ["start", "stop"]);
        }
    });
}

/// Returns a group of two resources, `killer` and `shop`. Every action of the `killer` script stops
/// `shop`.
fn killer_and_shop(agents: &ScriptedAgents, killer: std::path::PathBuf) -> Vec<Resource> {
    let mut all = vec![
        resource("killer", ResourceKind::ResourceD { path: killer }),
        agents.agent(
            "shop",
            &format!(
                "[ $action = status ] && touch {}",
                agents.path("asked").display()
            ),
        ),
    ];
    for one in &mut all {
        one.options.monitor = Some(MonitorInterval::Every(MS(20)));
    }
    all
}

#[test]
fn status_with_side_effects_is_not_called_while_others_run() {
    in_private_network(|| async {
        // Judging by their source, one script may implement `status` and the other cannot.
        let agents = ScriptedAgents::new();
        let shop = agents.path("shop.on").display().to_string();
        let kill = format!("rm -f {shop}; exit 0");
        let deaf = agents.path("deaf");
        write_script(&deaf, &format!("#!/bin/sh\n{kill}\n"));
        for killer in [script(&agents, "killer", &kill), deaf] {
            let mut fixture =
                ExecutorFixture::new(vec![killer_and_shop(&agents, killer)], &default_options());
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
            fixture
                .note("killer: the status check reports neither running nor stopped. The service is not monitored")
                .await;
            let before = calls(&agents);
            for _ in 0..5 {
                let _ = std::fs::remove_file(agents.path("asked"));
                until("shop is asked", || agents.path("asked").exists()).await;
            }
            assert_eq!(calls(&agents), before, "it was asked again");
            assert!(
                agents.is_on("shop"),
                "its question ended what stands right of it"
            );
            assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        }
    });
}

#[test]
fn a_script_that_says_nothing_but_running_is_watched() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let on = agents.path("quiet.on").display().to_string();
        let rest = format!(
            "case $1 in start) touch {on};; stop) rm -f {on};; status) [ -e {on} ] && echo running;; esac; exit 0"
        );
        let mut quiet = resource(
            "quiet",
            ResourceKind::ResourceD {
                path: script(&agents, "quiet", &rest),
            },
        );
        quiet.options.monitor = Some(MonitorInterval::Every(MS(20)));
        let mut fixture = ExecutorFixture::new(vec![vec![quiet]], &default_options());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let asked = calls(&agents).len();
        until("it is asked on", || calls(&agents).len() > asked + 3).await;
        std::fs::remove_file(agents.path("quiet.on")).unwrap();
        fixture
            .note("Failed quiet: the status check reports neither running nor stopped")
            .await;
    });
}

/// Imitates `lsb:mariadb`, whose `status` is redirected to systemctl.
#[test]
fn state_transition_is_tolerated_until_the_timeout() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let slow = agents.path("slow").display().to_string();
        let rest = format!(
            "[ $1 = status ] || exit 0\n[ -e {slow} ] || {{ echo running; exit 0; }}\n\
             echo '   Loaded: loaded (/lib/systemd/system/x.service; enabled)'\n\
             echo '   Active: deactivating (stop-sigterm) since'; exit 3"
        );
        let mut slow = resource(
            "slow",
            ResourceKind::Lsb {
                path: script(&agents, "slow.sh", &rest),
            },
        );
        slow.options.monitor = Some(MonitorInterval::Every(MS(20)));
        let mut fixture = ExecutorFixture::new(vec![vec![slow]], &short_limits());
        let _time = fixture.virtual_time();
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        std::fs::write(agents.path("slow"), "").unwrap();
        let asked = calls(&agents).len();
        fixture.note("Failed slow: the service has been deactivating for 0 s, which Systole did not request").await;
        assert!(calls(&agents).len() > asked + 3, "it was not waited for");
    });
}

/// Imitates Heartbeat's `Filesystem` script after a tool that it needs has been removed.
#[test]
fn running_script_with_a_missing_tool_is_not_stopped() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let tool = agents.path("tool");
        let on = agents.path("disk.on").display().to_string();
        let rest = format!(
            "[ -e {} ] || {{ echo 'ERROR:  Program is missing' >&2; exit 5; }}\n\
             case $1 in start) touch {on};; stop) rm -f {on};; status) [ -e {on} ] && echo running || echo stopped;; esac",
            tool.display()
        );
        std::fs::write(&tool, "").unwrap();
        let disk = resource(
            "Disk",
            ResourceKind::ResourceD {
                path: script(&agents, "Disk", &rest),
            },
        );
        let mut fixture = ExecutorFixture::new(vec![vec![disk]], &short_limits());
        let _time = fixture.virtual_time();
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        std::fs::remove_file(&tool).unwrap();
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert!(matches!(
            fixture.work(0, JobKind::Stop).await,
            JobOutcome::Stuck { .. }
        ));
        std::fs::write(&tool, "").unwrap();
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        // The service is not running, so a stop succeeds even though the script's tool is missing.
        std::fs::remove_file(&tool).unwrap();
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn what_does_not_answer_in_time_does_not_count_as_running() {
    in_private_network(|| async {
        let path = std::path::PathBuf::from("/etc/ha.d/resource.d/Delay");
        systole_lab::require_program(path.to_str().unwrap());
        // The script keeps its state in a directory that only a boot creates.
        rustix::mount::mount(
            "run",
            "/run",
            "tmpfs",
            rustix::mount::MountFlags::empty(),
            None,
        )
        .unwrap();
        std::fs::create_dir("/run/resource-agents").unwrap();

        // The `Delay` script's `status` sleeps for half a minute and should time out. Its `stop`
        // takes a second, or more on a busy machine.
        let options = with_limits(ActionTimeouts {
            monitor: MS(500),
            ..LONG_LIMITS
        });
        let mut fixture = ExecutorFixture::new(
            vec![vec![resource(
                "Delay::1::1",
                ResourceKind::ResourceD { path },
            )]],
            &options,
        );
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn timeout_error_names_the_setting() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let hangs = agents.path("hangs");
        let hang = format!(
            "[ $action = start ] && {{ {UNTIL_TIMEOUT_IS_ARMED}; touch {}; sleep 1000; }}",
            hangs.display()
        );
        let mut slow = agents.agent("db", &hang);
        slow.options.start = Some(LONG);
        let mut fixture = ExecutorFixture::new(vec![vec![slow]], &ExecutorOptions::default());
        fixture.begin(0, JobKind::Start);
        until("it hangs", || hangs.exists()).await;
        skip_time(LONG).await;
        let (_, JobOutcome::Failed { why }) = fixture.next_done().await else {
            panic!("it started")
        };
        assert!(
            why.ends_with("To raise the timeout, add this line below the group in haresources: #@ db: start=120s"),
            "{why}"
        );
    });
}

#[test]
fn stuck_service_is_polled_until_it_stops() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let mut fixture = ExecutorFixture::new(
            vec![vec![agents.agent("hard", "[ $action = stop ] && exit 4")]],
            &short_limits(),
        );
        let _time = fixture.virtual_time();
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(matches!(
            fixture.work(0, JobKind::Stop).await,
            JobOutcome::Stuck { .. }
        ));
        std::fs::remove_file(agents.path("hard.on")).unwrap();
        fixture.note("EndedAfterAll").await;
    });
}

#[test]
fn failed_start_is_ignored_if_the_service_runs() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let taken = format!(
            "[ $action = start ] && {{ touch {}; echo Address already in use; exit 1; }}",
            agents.path("web.on").display()
        );
        let mut fixture =
            ExecutorFixture::new(vec![vec![agents.agent("web", &taken)]], &default_options());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(agents.is_on("web"));
        fixture.note("Address already in use. The service is running nevertheless, so the error is ignored").await;
    });
}
