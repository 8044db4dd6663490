//! The test fixture for a pair: short timeouts, real Apache, and helpers that panic with the logs
//! of both daemons.

mod checks;

use crate::support::control_socket;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use systole_lab::{
    LabNode, LabOutput, LabProcess, LabProcessInfo, Logs, PairOptions, StatusJson, StopSignal,
    TestPermit,
};

pub use checks::Lifetime;
pub use systole_lab::{ADDRESS, CLIENT, signal};

pub const DEADTIME: Duration = Duration::from_secs(2);
pub const INITDEAD: Duration = Duration::from_secs(4);
/// The timeout for every expected event.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The client's HTTP requests per second.
const REQUESTS_PER_SECOND: u32 = 50;

pub const HARESOURCES: &str = "alpha IPaddr2::192.168.1.236/24/eth0:0 apache2\n";

pub struct TestPair<M = TestNode> {
    inner: systole_lab::LabPair<M>,
    /// The number of responses that make up one second of steady service.
    steady: usize,
    _permit: Option<TestPermit>,
}

pub struct TestNode {
    inner: systole_lab::DaemonNode,
    record: bool,
    /// The timer overrides that this node's daemon gets in the environment variable
    /// `SYSTOLE_TEST_TIMERS`.
    timers: String,
}

/// Gives a type the fields and methods of its field `inner`.
macro_rules! wraps {
    ($outer:ident $(<$m:ident>)?, $inner:ty) => {
        impl$(<$m>)? std::ops::Deref for $outer$(<$m>)? {
            type Target = $inner;
            fn deref(&self) -> &$inner {
                &self.inner
            }
        }
        impl$(<$m>)? std::ops::DerefMut for $outer$(<$m>)? {
            fn deref_mut(&mut self) -> &mut $inner {
                &mut self.inner
            }
        }
    };
}
pub(crate) use wraps;
wraps!(TestPair<M>, systole_lab::LabPair<M>);
wraps!(TestNode, systole_lab::DaemonNode);

/// The heartbeat links of the tutorial.
pub const LINKS: &str = "bcast eth0\nserial /dev/ttyS0\n";

/// A pair with its files written and nothing started.
pub fn pair(auto_failback: &str, haresources: &str) -> TestPair {
    pair_with_links(LINKS, auto_failback, haresources)
}

/// Returns a pair with a long deadtime, for tests that never wait for it. Its service addresses
/// last 8 s without renewal; those of [`pair`] last 1 s, and can expire when the test machine
/// pauses.
pub fn relaxed_pair(auto_failback: &str, haresources: &str) -> TestPair {
    pair(auto_failback, haresources).with_times(10, 60)
}

/// Like [`pair`], with other heartbeat links.
pub fn pair_with_links(link_config: &str, auto_failback: &str, haresources: &str) -> TestPair {
    TestPair::new(Some(TestPermit::take()), TIMEOUT, |node| {
        configured_node(node, &ha_cf(link_config, auto_failback), haresources)
    })
}

/// Like [`pair`], with a custom ha.cf and the default group.
pub fn pair_with(ha_cf: &str) -> TestPair {
    TestPair::new(Some(TestPermit::take()), TIMEOUT, |node| {
        configured_node(node, ha_cf, HARESOURCES)
    })
}

/// Creates a pair without taking a `TestPermit`, for a test that runs several pairs itself.
/// `second` is the client's requests per second.
pub fn one_of_many(auto_failback: &str, haresources: &str, second: u32) -> TestPair {
    let mut pair = TestPair::new(None, TIMEOUT, |node| {
        configured_node(node, &ha_cf(LINKS, auto_failback), haresources)
    });
    pair.start_probing(Duration::from_secs(1) / second).unwrap();
    TestPair {
        steady: second as usize,
        ..pair
    }
}

fn configured_node(node: LabNode, ha_cf: &str, haresources: &str) -> TestNode {
    write(&node, "ha.cf", ha_cf, 0o644);
    write(&node, "haresources", haresources, 0o644);
    write(
        &node,
        "authkeys",
        "auth 1\n1 sha1 a-secret-of-the-test\n",
        0o600,
    );
    TestNode::new(node)
}

fn ha_cf(link_config: &str, auto_failback: &str) -> String {
    format!(
        "keepalive 200ms\nwarntime 1\ndeadtime 2\ninitdead 4\nudpport 694\n{link_config}\
         auto_failback {auto_failback}\nnode alpha beta\n"
    )
}

/// Writes a file into the machine's /etc/ha.d.
pub fn write(node: &LabNode, name: &str, text: &str, mode: u32) {
    node.write(name, text, mode).unwrap();
}

pub fn kill(pid: u32) {
    assert!(signal(&[pid], Signal::KILL), "there is no process {pid}");
}

impl TestPair {
    /// Starts both daemons, and waits until alpha serves.
    pub fn up(&mut self) {
        self.alpha.start();
        self.beta.start();
        // If beta starts later than `initdead`, alpha serves without it. Beta is then active, and
        // answers status requests, before it has inspected its resources and can take a group.
        self.wait("beta to inspect its resources", |pair| {
            Ok(pair.beta.status().hands)
        });
        self.wait_until_serving("alpha");
        self.wait_until_both_active();
    }

    pub fn wait_until_both_active(&self) {
        self.wait("both to know each other active", |pair| {
            Ok(pair.alpha.peer_state("beta") == "active"
                && pair.beta.peer_state("alpha") == "active")
        });
    }

    /// Sets whether daemons that are started after this call record their inputs and outputs for
    /// replay.
    pub fn record(&mut self, on: bool) {
        self.alpha.record = on;
        self.beta.record = on;
    }

    /// Overrides the length of a built-in timer (see `systole_host::timer`) for the daemons that
    /// are started after this call.
    pub fn set_timer(&mut self, name: &str, length: Duration) {
        for member in self.both_mut() {
            member.timers += &format!("{name}={},", length.as_millis());
        }
    }

    /// Replaces deadtime and initdead, in seconds, before the daemons start. Warntime becomes half
    /// of deadtime.
    pub fn with_times(self, deadtime: u64, initdead: u64) -> TestPair {
        let stays = |line: &&str| {
            !["warntime ", "deadtime ", "initdead "]
                .iter()
                .any(|word| line.starts_with(word))
        };
        self.edit(|text| {
            let rest: String = text.split_inclusive('\n').filter(stays).collect();
            format!("deadtime {deadtime}\ninitdead {initdead}\n{rest}")
        });
        self
    }

    /// Adds a line to ha.cf before the daemons start.
    pub fn with_line(self, line: &str) -> TestPair {
        self.edit(|text| format!("{text}{line}\n"));
        self
    }

    /// Writes a file into /etc/ha.d of both machines.
    pub fn write(&self, name: &str, text: &str, mode: u32) {
        self.both()
            .into_iter()
            .for_each(|member| write(&member.node, name, text, mode));
    }

    /// Changes ha.cf on both machines.
    pub fn edit(&self, change: impl Fn(&str) -> String) {
        for member in self.both() {
            let old = std::fs::read_to_string(member.node.disk("/etc/ha.d/ha.cf")).unwrap();
            assert_ne!(change(&old), old);
            write(&member.node, "ha.cf", &change(&old), 0o644);
        }
    }
}

impl<M: Logs> TestPair<M> {
    pub fn new(
        turn: Option<TestPermit>,
        timeout: Duration,
        mut equip: impl FnMut(LabNode) -> M,
    ) -> TestPair<M> {
        let wiring = PairOptions {
            program: Some(env!("CARGO_BIN_EXE_systole").as_ref()),
            timeout,
            ..PairOptions::default()
        };
        let mut inner =
            systole_lab::LabPair::new(&StopSignal::new().unwrap(), &wiring, |node| Ok(equip(node)))
                .unwrap();
        inner
            .start_probing(Duration::from_secs(1) / REQUESTS_PER_SECOND)
            .unwrap();
        TestPair {
            inner,
            steady: REQUESTS_PER_SECOND as usize,
            _permit: turn,
        }
    }

    /// Waits until `condition` holds; a failure shows what both daemons said.
    #[track_caller]
    pub fn wait(&self, what: &str, mut condition: impl FnMut(&Self) -> anyhow::Result<bool>) {
        if let Err(error) = self.until(what, |_| Ok(condition(self)?.then_some(()))) {
            panic!("{error:#}");
        }
    }

    /// Waits until the client gets a successful response from node `who` after `from`.
    pub fn wait_for_response(&self, who: &str, from: Instant) {
        self.first_page(who, from).unwrap();
    }

    /// Waits until `who` has served for a second and is the only node with the address.
    pub fn wait_until_serving(&self, who: &str) {
        self.wait_for_responses(who, self.steady);
    }

    /// Waits until `who` has answered `count` consecutive requests and is the only node with the
    /// address.
    pub fn wait_for_responses(&self, who: &str, count: usize) {
        let from = Instant::now();
        self.wait(
            &format!("{count} pages in a row of {who}, sole holder"),
            |pair| {
                Ok(pair.prober.query(|seen| seen.steady(from, who, count))
                    && pair.holders.now()? == [who])
            },
        );
    }

    /// Returns whether `who` has answered every request of the last second, all of them after
    /// `from`.
    pub fn serves(&self, who: &str, from: Instant) -> bool {
        self.prober
            .query(|seen| seen.steady(from, who, self.steady))
    }

    /// Waits until `who` has served for a second, even if an isolated peer also holds the address.
    pub fn wait_until_responding(&self, who: &str) {
        let from = Instant::now();
        self.wait(
            &format!("{} pages in a row of {who}", self.steady),
            |pair| Ok(pair.serves(who, from)),
        );
    }

    /// Asserts that only `who` has served or held the address since `from`.
    pub fn assert_undisturbed(&self, who: &str, from: Instant) {
        let others = self.prober.query(|seen| {
            let recent = seen
                .answers
                .iter()
                .filter(|answer| answer.started_at > from);
            recent
                .filter(|answer| answer.served_by.as_deref().is_some_and(|name| name != who))
                .count()
        });
        assert_eq!(others, 0, "pages of others\n{}", self.logs());
        self.assert_no_split_brain(from);
        let changes = self.holders.changes(from).unwrap();
        assert!(
            !changes.iter().any(|(name, gained)| *gained && name != who),
            "{changes:?}\n{}",
            self.logs()
        );
        // Wait instead of asserting: a pause of the test machine may have let the service address
        // expire for a moment.
        self.wait(&format!("{who} to hold the address alone"), |pair| {
            Ok(pair.holders.now()? == [who])
        });
    }

    /// Asserts that two nodes never held the address at once since `from`.
    pub fn assert_no_split_brain(&self, from: Instant) {
        assert_eq!(
            self.split_brain_since(from).unwrap(),
            Duration::ZERO,
            "{}",
            self.logs()
        );
    }
}

impl Logs for TestNode {
    fn logs(&self) -> String {
        format!("--- {}\n{}", self.name(), self.daemon_log())
    }
}

impl TestNode {
    pub fn new(node: LabNode) -> TestNode {
        TestNode {
            inner: systole_lab::DaemonNode::new(node),
            record: false,
            timers: String::new(),
        }
    }

    pub fn start(&mut self) {
        let timers = format!("SYSTOLE_TEST_TIMERS={}", self.timers);
        let mut words = vec!["env", &timers, "systoled", "--log", "human"];
        words.extend(self.record.then_some("--record"));
        self.launch(&words).unwrap();
    }

    /// Stops the daemon in good order and waits for its end.
    pub fn stop(&mut self) {
        self.daemon().signal(Signal::TERM).unwrap();
        let status = self.daemon().wait(TIMEOUT).unwrap();
        assert!(
            status.is_some_and(|status| status.success()),
            "{status:?}\n{}",
            self.daemon_log()
        );
    }

    /// Cuts the power, and returns the time.
    pub fn power_cut(&mut self) -> Instant {
        self.node.power_cut().unwrap()
    }

    pub fn daemon(&mut self) -> &mut LabProcess {
        self.daemon.as_mut().unwrap()
    }

    pub fn systole(&self, words: &[&str]) -> LabOutput {
        self.command(words).unwrap()
    }

    /// Runs a line of shell that must succeed, and gives its output.
    #[track_caller]
    pub fn sh(&self, line: &str) -> String {
        self.node.sh(line).unwrap().ok(line).unwrap().out
    }

    /// Breaks or repairs Apache's configuration.
    pub fn break_apache(&self, broken: bool) {
        let file = self.node.disk("/etc/apache2/ports.conf");
        let good = std::fs::read_to_string(&file)
            .unwrap()
            .replace("\nNonsense on\n", "");
        std::fs::write(
            &file,
            if broken {
                format!("{good}\nNonsense on\n")
            } else {
                good
            },
        )
        .unwrap();
    }

    /// The state of `other` as this node's status has it; empty while no daemon answers.
    pub fn peer_state(&self, other: &str) -> String {
        self.status().node(other).state
    }

    /// Whether this node receives heartbeats from `other` on `link`.
    pub fn link_up(&self, other: &str, link: &str) -> bool {
        self.status().node(other).link(link).up
    }

    /// Returns the reason for the first group's state on this node.
    pub fn why(&self) -> String {
        self.status().group().why
    }

    /// Returns whether the first group's warm services, which run on the standby too, are ready on
    /// this node.
    pub fn ready(&self) -> bool {
        let group = self.status().group();
        group.is_warm() && group.fitness == "fit"
    }

    /// Returns the daemon's raw status, which is empty if it does not respond.
    pub fn status(&self) -> StatusJson {
        StatusJson::read(&control_socket::status(&self.node)).unwrap()
    }

    /// Returns the output of `systole status --json`: the daemon's raw status, plus current
    /// problems and the protection level.
    pub fn cli_status(&self) -> serde_json::Value {
        serde_json::from_str(&self.systole(&["status", "--json"]).out).unwrap_or_default()
    }

    /// Process ids of the Apache here.
    pub fn apache(&self) -> Vec<u32> {
        self.node.pids(LabProcessInfo::is_apache).unwrap()
    }

    /// Returns the pid of the daemon's hands process, which starts and stops resources, if it is
    /// running.
    pub fn hands(&self) -> Vec<u32> {
        self.node.pids(LabProcessInfo::is_hands).unwrap()
    }

    /// Kills the hands process, and keeps the heart process from starting another one.
    pub fn keep_hands_down(&self) {
        self.sh("mount -o remount,bind,noexec /opt/systole/bin/systoled");
        self.hands().into_iter().for_each(kill);
    }

    /// Undoes [`TestNode::keep_hands_down`].
    pub fn let_hands_start(&self) {
        self.sh("mount -o remount,bind,exec /opt/systole/bin/systoled");
    }
}
