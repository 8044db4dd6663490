//! Tests with the installed Apache, in private namespaces.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use crate::runner::testing::ExecutorFixture;
use crate::runner::{ExecutorOptions, GroupExecutor};
use rustix::process::{Pid, Signal};
use std::io::{Read, Write};
use std::time::Duration;
use systole_config::ResourceKind;
use systole_drivers::testing::apache::ApacheSandbox;
use systole_drivers::testing::{
    LONG, ScriptedAgents, address, in_private_network, resource, until, veth_pair,
};
use systole_host::machine::processes::ProcessStat;
use systole_types::{GroupCondition, JobKind, JobOutcome};

fn page(host: &str) -> std::io::Result<String> {
    let mut stream = std::net::TcpStream::connect((host, 80))?;
    stream.set_read_timeout(Some(LONG))?;
    write!(stream, "GET / HTTP/1.0\r\nHost: {host}\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}

fn apache() -> systole_config::Resource {
    resource("apache2", ResourceKind::Apache)
}

#[test]
fn the_tutorial_s_line_serves_its_page_when_its_start_is_done_and_leaves_nothing() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let group = vec![address("IPaddr2::10.9.0.7/24/left:0"), apache()];
        let mut fixture = ExecutorFixture::new(vec![group], &ExecutorOptions::default());
        assert_eq!(
            fixture.executor.inspect_all().await,
            [(fixture.groups[0], GroupCondition::Stopped)]
        );
        for _ in 0..3 {
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
            assert!(
                page("10.9.0.7").unwrap().ends_with("this is alpha\n"),
                "not served at once"
            );
            let pid = ApacheSandbox::pid().unwrap();
            assert_eq!(
                fixture.work(0, JobKind::Inspect).await,
                JobOutcome::Found(GroupCondition::Running)
            );
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
            assert_eq!(
                ApacheSandbox::pid(),
                Some(pid),
                "a second start changes nothing"
            );
            assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
            assert_eq!(ApacheSandbox::pid(), None);
            assert!(
                ProcessStat::all().iter().all(|stat| stat.group != pid),
                "a child is left"
            );
            assert!(page("10.9.0.1").is_err());
        }
    });
}

#[test]
fn apache_of_an_earlier_incarnation_is_found_and_stopped() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let mut first = ExecutorFixture::new(vec![vec![apache()]], &ExecutorOptions::default());
        assert_eq!(first.work(0, JobKind::Start).await, JobOutcome::Done);
        drop(first);
        assert!(page("10.9.0.1").is_ok(), "it lives on without us");
        let mut second = ExecutorFixture::new(vec![vec![apache()]], &ExecutorOptions::default());
        assert_eq!(
            second.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(second.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(page("10.9.0.1").is_err());
    });
}

#[test]
fn apache_can_be_stopped_after_its_settings_break() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let mut fixture = ExecutorFixture::new(vec![vec![apache()]], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        std::fs::write("/run/envvars", "export APACHE_RUN_USER=(\n").unwrap();
        rustix::mount::mount_bind("/run/envvars", "/etc/apache2/envvars").unwrap();
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(page("10.9.0.1").is_err());
    });
}

#[test]
fn apache_with_another_pid_file_is_adopted() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let by_hand = "mkdir -p /run/apache2 /run/lock/apache2 /var/log/apache2; . /etc/apache2/envvars; \
            export APACHE_PID_FILE=/run/other.pid; exec /usr/sbin/apache2 -k start";
        let started = tokio::process::Command::new("/bin/sh")
            .args(["-c", by_hand])
            .status()
            .await
            .unwrap();
        assert!(started.success());
        until("it serves", || page("10.9.0.1").is_ok()).await;
        let mut fixture = ExecutorFixture::new(vec![vec![apache()]], &ExecutorOptions::default());
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(ApacheSandbox::pid(), None, "another one was started");
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(page("10.9.0.1").is_err());
    });
}

#[test]
fn children_of_a_killed_main_process_do_not_hold_the_port_against_a_new_start() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let mut fixture = ExecutorFixture::new(vec![vec![apache()]], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let old = ApacheSandbox::pid().unwrap();
        until("it has children", || {
            ProcessStat::all().iter().any(|stat| stat.parent == old)
        })
        .await;
        rustix::process::kill_process(Pid::from_raw(old).unwrap(), Signal::KILL).unwrap();
        until("its death is seen", || ProcessStat::of(old).is_none()).await;
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_ne!(ApacheSandbox::pid(), Some(old));
        assert!(page("10.9.0.1").unwrap().ends_with("this is alpha\n"));
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn busy_port_and_invalid_configuration_report_apache_output() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let stranger = std::net::TcpListener::bind("[::]:80").unwrap();
        let mut fixture = ExecutorFixture::new(vec![vec![apache()]], &ExecutorOptions::default());
        let JobOutcome::Failed { why } = fixture.work(0, JobKind::Start).await else {
            panic!("it started")
        };
        assert!(
            why.starts_with(
                "apache2: start failed: /usr/sbin/apache2 exited during start-up with exit code 1: "
            ),
            "{why}"
        );
        assert!(why.contains("could not bind to address"), "{why}");
        drop(stranger);

        let agents = ScriptedAgents::new();
        let file = agents.path("httpd.conf");
        std::fs::write(&file, "LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so\nPidFile /run/own.pid\nListen 80\nNonsense on\n").unwrap();
        let word = format!("apache::{}", file.display());
        let mut fixture = ExecutorFixture::new(
            vec![vec![resource(&word, ResourceKind::Apache)]],
            &ExecutorOptions::default(),
        );
        let JobOutcome::Failed { why } = fixture.work(0, JobKind::Start).await else {
            panic!("it started")
        };
        assert!(why.contains("Invalid command 'Nonsense'"), "{why}");
    });
}

#[test]
fn a_replaced_start_leaves_no_apache() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        // Cancel the start as soon as Apache's process appears.
        let mut fixture = ExecutorFixture::new(vec![vec![apache()]], &ExecutorOptions::default());
        fixture.executor.inspect_all().await;
        let program = std::fs::canonicalize("/usr/sbin/apache2").unwrap();
        // Other tests of this process start Apaches too, each in its own network namespace.
        let network = std::fs::read_link("/proc/thread-self/ns/net").unwrap();
        let is_here =
            |pid| std::fs::read_link(format!("/proc/{pid}/ns/net")).is_ok_and(|its| its == network);
        let is_apache =
            |pid| std::fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|its| its == program);
        let runs = || {
            ProcessStat::all()
                .into_iter()
                .any(|stat| is_apache(stat.pid) && is_here(stat.pid))
        };
        let first = fixture.begin(0, JobKind::Start);
        until("its process is there", runs).await;
        let second = fixture.begin(0, JobKind::Stop);
        let mut ends = [fixture.next_done().await, fixture.next_done().await];
        ends.sort_by_key(|(id, _)| *id);
        assert_eq!(ends[1], (second, JobOutcome::Done));
        assert!(ends[0] == (first, JobOutcome::Cancelled) || ends[0] == (first, JobOutcome::Done));
        assert!(page("10.9.0.1").is_err());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(page("10.9.0.1").is_ok());
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn a_main_process_that_ignores_term_is_killed_with_its_children() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let limits = systole_drivers::services::agent::ActionTimeouts {
            stop: Duration::from_secs(3),
            ..Default::default()
        };
        let options = ExecutorOptions {
            limits: Some(limits),
            ..ExecutorOptions::default()
        };
        let mut fixture = ExecutorFixture::new(vec![vec![apache()]], &options);
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let pid = ApacheSandbox::pid().unwrap();
        // Pause Apache with SIGSTOP. While paused it cannot handle SIGTERM, but the stop must still
        // end it.
        rustix::process::kill_process(Pid::from_raw(pid).unwrap(), Signal::STOP).unwrap();
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(
            ProcessStat::all().iter().all(|stat| stat.group != pid),
            "a child is left"
        );
        assert!(page("10.9.0.1").is_err());
    });
}

#[test]
fn an_apache_without_a_pid_file_in_its_settings_is_found_where_it_was_built_to_write_it() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("httpd.conf");
        let modules = "/usr/lib/apache2/modules";
        let text = format!(
            "ServerRoot {0}\nServerName alpha\nListen 80\nErrorLog {0}/error.log\nUser www-data\nGroup www-data\n\
             LoadModule mpm_event_module {modules}/mod_mpm_event.so\n\
             LoadModule authz_core_module {modules}/mod_authz_core.so\n",
            dir.path().display()
        );
        std::fs::write(&file, text).unwrap();
        let web = resource(
            &format!("apache2::{}", file.display()),
            ResourceKind::Apache,
        );
        let mut fixture = ExecutorFixture::new(vec![vec![web]], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(page("127.0.0.1").unwrap().starts_with("HTTP/1.1 "));
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(page("127.0.0.1").is_err());
    });
}

#[test]
fn a_file_in_place_of_the_lock_directory_does_not_prevent_the_start() {
    in_private_network(|| async {
        veth_pair();
        let _site = ApacheSandbox::mount();
        std::fs::write("/run/lock/apache2", "").unwrap();
        let mut fixture = ExecutorFixture::new(vec![vec![apache()]], &ExecutorOptions::default());
        fixture.executor.inspect_all().await;
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(page("10.9.0.1").unwrap().ends_with("this is alpha\n"));
    });
}
