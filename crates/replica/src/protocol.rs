//! The driver's side of the replication script protocol (docs/develop/replication-scripts.md): actions, environment
//! variables, output and exit statuses.

use crate::switchover::HandOver;
use std::fmt::{self, Display};
use std::io::Write;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
pub use systole_replication::script::{DriverSyncState, RiskKey, Verb};
use systole_replication::script::{ReportLine, exit, variable};

/// The time allowed for a `catch-up` that is run by hand.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);

/// One database instance on this node. Each method implements a script action, such as `start` or
/// `rejoin`.
pub trait Driver {
    type Error: Display;
    type Finding: Finding;

    /// Becomes the primary, whose commits wait for the replica.
    fn start(&self) -> Result<(), Self::Error>;
    /// Returns whether somebody has started the server, or has tried to.
    fn was_started(&self) -> Result<bool, Self::Error> {
        Ok(false)
    }
    /// Ends every process of a primary. Leaves a replica alone.
    fn stop(&self) -> Result<(), Self::Error>;
    /// Checks on the primary that it could become a replica of the peer.
    fn prepare(&self, request: &VerbEnvironment) -> Result<(), Self::Error>;
    /// Waits on the replica until it has applied the primary's current position.
    fn catch_up(&self, request: &VerbEnvironment) -> Result<(), Self::Error>;
    /// Stops the primary, and waits at most `limit` until the replica has applied everything.
    fn hand_over(
        &self,
        request: &VerbEnvironment,
        limit: Duration,
    ) -> Result<HandOver<Self::Error>, Self::Error>;
    /// Returns whether the database runs as the primary, for the `status` action. An error means
    /// hung or unknown, never stopped.
    fn is_primary(&self) -> Result<bool, Self::Error>;
    /// Returns the replication state and fills in `report`, which the daemon receives even after an
    /// error.
    fn fit(
        &self,
        request: &VerbEnvironment,
        report: &mut DriverReport,
    ) -> Result<DriverSyncState, Self::Error>;
    /// Lets the primary commit without the replica.
    fn alone(&self) -> Result<(), Self::Error>;
    /// Makes commits wait for the replica again.
    fn both(&self) -> Result<(), Self::Error>;
    /// Becomes a replica of the peer.
    fn rejoin(&self, request: &VerbEnvironment) -> Result<(), Self::Error>;
    /// Stops replicating, and makes the next `rejoin` take a new copy.
    fn rebuild(&self) -> Result<(), Self::Error>;
    fn setup(&self, request: &VerbEnvironment) -> Result<(), Self::Error>;
    /// Undoes `setup`, and deletes no data.
    fn remove(&self, request: &VerbEnvironment) -> Result<(), Self::Error>;
    fn check(&self, request: &VerbEnvironment) -> Result<Vec<Self::Finding>, Self::Error>;
}

/// The environment variables that the daemon passes to a script action, such as `rejoin`.
#[derive(Clone)]
pub struct VerbEnvironment {
    pub node: String,
    pub peer: String,
    /// Addresses that may be the peer's. This node's own are among them.
    pub peer_hosts: Vec<String>,
    pub is_home: bool,
    /// The replication secret, which is the same on both nodes. Released daemons pass none.
    pub secret: String,
    /// The secrets that the peer may be using instead, during a key rotation.
    pub other_secrets: Vec<String>,
    /// The previous replication check (`fit`) reported "in sync", so the current check may wait for
    /// a change.
    pub was_in_sync: bool,
    /// The peer was promoted without commits that this node may have.
    pub overridden: bool,
    /// This node has every commit.
    pub is_current: bool,
    /// That is only assumed, because this is the home node.
    pub is_unsure: bool,
    /// A `stop` comes before those of the group's services, which wait for blocked writes.
    pub is_abort: bool,
    /// The time that `catch-up` may take.
    pub timeout: Duration,
    /// How long `stop` may wait for the peer, if it is part of a switchover that can be undone.
    pub hand_over: Option<Duration>,
}

/// Returns the local address from which the kernel would send to `target`, if it has a route.
/// Connecting a UDP socket sends nothing.
pub fn source_address(target: SocketAddr) -> Option<IpAddr> {
    let any = if target.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(target).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

fn is_local(address: &SocketAddr) -> bool {
    address.ip().is_loopback() || source_address(*address) == Some(address.ip())
}

impl VerbEnvironment {
    /// Returns those of `peer_hosts` that resolve, and do not belong to this node.
    pub fn remote_hosts(&self) -> impl Iterator<Item = &String> {
        const ANY_PORT: u16 = 9;
        self.peer_hosts.iter().filter(|host| {
            (host.as_str(), ANY_PORT)
                .to_socket_addrs()
                .is_ok_and(|mut all| !all.any(|address| is_local(&address)))
        })
    }

    /// Reads the variables. A missing one counts as empty.
    pub fn from_environment() -> VerbEnvironment {
        let get = |name| std::env::var(name).unwrap_or_default();
        VerbEnvironment {
            node: get("HA_CURHOST"),
            peer: get(variable::PEER),
            peer_hosts: get(variable::PEER_HOSTS)
                .split_whitespace()
                .map(str::to_owned)
                .collect(),
            is_home: get("HA_CURHOST") == get(variable::HOME),
            secret: get(variable::SECRET),
            other_secrets: get(variable::OTHER_SECRETS)
                .split_whitespace()
                .map(str::to_owned)
                .collect(),
            was_in_sync: get(variable::FIT) == "complete",
            overridden: get(variable::ASIDE) == "yes",
            is_current: matches!(get(variable::CURRENT).as_str(), "yes" | "assumed"),
            is_unsure: get(variable::CURRENT) == "assumed",
            is_abort: get(variable::ABORT) == "yes",
            timeout: get(variable::TIMEOUT)
                .parse()
                .map_or(DEFAULT_TIMEOUT, Duration::from_secs),
            hand_over: get(variable::HAND_OVER)
                .parse()
                .ok()
                .map(Duration::from_secs),
        }
    }
}

/// How seriously a reported problem affects the replicated database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DriverSeverity {
    /// The replica cannot be promoted promptly, so a switchover is refused.
    Blocker,
    /// Commits could be lost or blocked, so the cluster's status is degraded.
    Risk,
    Note,
}

/// A database driver's catalogue of the causes of a [`Problem`].
pub trait Finding: Display {
    fn severity(&self) -> DriverSeverity;
    /// Whether this is a blocker that ends by itself, so that a switchover can wait for it.
    fn is_backlog(&self) -> bool;
    /// Returns the key, if this is a risk that an administrator may accept.
    fn key(&self) -> Option<RiskKey<'_>> {
        None
    }
}

/// A problem, as any driver reports it to the daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub severity: DriverSeverity,
    /// The cause, and then the fix.
    pub text: String,
    /// See [`Finding::is_backlog`].
    pub is_backlog: bool,
    /// The line with the [`Finding::key`].
    pub key_line: Option<String>,
}

impl Problem {
    /// Describes a problem that does not end by itself.
    pub fn new(severity: DriverSeverity, text: impl Display) -> Problem {
        Problem {
            severity,
            text: text.to_string(),
            is_backlog: false,
            key_line: None,
        }
    }
}

/// The details that a database's `fit` and the mirror's `run` print before the replication state.
#[derive(Debug, Default)]
pub struct DriverReport {
    pub identity: Option<String>,
    /// The timeline and offset at which the local log ends.
    pub position: Option<(u32, u64)>,
    pub is_origin: bool,
    /// Whether the newest records of the local transaction log were received from the peer, rather
    /// than written here.
    pub is_follower: bool,
    /// Whether this follower may have lost commits that it had confirmed.
    pub is_incomplete: bool,
    pub is_primary: bool,
    pub step: Option<&'static str>,
    pub set_aside: Vec<PathBuf>,
    pub problems: Vec<Problem>,
    /// The milliseconds by which a mirror is behind.
    pub lag: Option<u64>,
    /// The free and the total bytes of a mounted volume.
    pub space: Option<(u64, u64)>,
}

impl DriverReport {
    /// Adds a problem for each finding.
    pub fn add(&mut self, findings: impl IntoIterator<Item: Finding>) {
        self.problems
            .extend(findings.into_iter().map(|finding| Problem {
                is_backlog: finding.is_backlog(),
                key_line: finding.key().map(|key| ReportLine::Key(key).to_string()),
                ..Problem::new(finding.severity(), &finding)
            }));
    }

    /// Adds a problem that degrades the status, but stops nothing.
    pub fn add_risk(&mut self, text: impl Display) {
        self.problems.push(Problem::new(DriverSeverity::Risk, text));
    }

    /// Adds the locations of old data, or the failure to list them.
    pub fn add_aside(&mut self, listing: Result<Vec<PathBuf>, impl Display>) {
        match listing {
            Ok(paths) => self.set_aside.extend(paths),
            Err(error) => self.add_risk(error),
        }
    }

    /// Prints the report.
    pub fn print(self) {
        self.lines().iter().for_each(print);
    }

    fn lines(mut self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(identity) = self.identity {
            lines.push(ReportLine::Identity(&identity).to_string());
        }
        if let Some((timeline, offset)) = self.position {
            lines.push(ReportLine::Position(Some((timeline.into(), offset))).to_string());
        }
        if self.is_follower {
            lines.push(ReportLine::Follower(true).to_string());
        }
        if self.is_incomplete {
            lines.push(ReportLine::Incomplete(true).to_string());
        }
        if self.is_origin {
            lines.push(ReportLine::Origin(true).to_string());
        }
        lines.extend(self.step.map(step_line));
        lines.extend(self.set_aside.iter().map(|path| aside_line(path)));

        self.problems.sort_by_key(|problem| problem.severity);
        for problem in self.problems {
            let line = match problem.severity {
                DriverSeverity::Blocker if !self.is_primary => ReportLine::Blocker(&problem.text),
                DriverSeverity::Blocker | DriverSeverity::Risk => ReportLine::Risk(&problem.text),
                DriverSeverity::Note => ReportLine::Note(&problem.text),
            };
            let line = line.to_string();
            if lines.contains(&line) {
                continue;
            }
            lines.extend(problem.key_line);
            lines.push(line);
            if problem.is_backlog {
                lines.push(ReportLine::Backlog.to_string());
            }
        }

        lines.extend(
            self.space
                .map(|(free, size)| ReportLine::Space(free, size).to_string()),
        );
        lines.extend(self.lag.map(|lag| ReportLine::Lag(Some(lag)).to_string()));
        lines
    }
}

fn step_line(text: impl Display) -> String {
    ReportLine::Step(&text.to_string()).to_string()
}

fn aside_line(path: &Path) -> String {
    ReportLine::Aside(&path.to_string_lossy()).to_string()
}

/// Prints the answer to the `check` action: one paragraph for each finding.
pub fn print_check(findings: Vec<impl Display>) {
    for finding in findings {
        print(finding);
        print("");
    }
}

/// Runs one script action, such as `start`, with its parameters taken from the environment.
pub fn dispatch(driver: &impl Driver, verb: &str) -> ExitCode {
    let request = VerbEnvironment::from_environment();
    finish(match Verb::parse(verb) {
        Some(Verb::Status) => return status(driver.is_primary()),
        Some(Verb::Start) => driver.start(),
        Some(Verb::Resume) => match driver.was_started() {
            Ok(true) => driver.start(),
            result => result.map(drop),
        },
        Some(Verb::Stop) => match request.hand_over {
            Some(limit) => return finish_hand_over(driver.hand_over(&request, limit)),
            None => driver.stop(),
        },
        Some(Verb::Prepare) => driver.prepare(&request),
        Some(Verb::CatchUp) => driver.catch_up(&request),
        Some(Verb::Alone) => driver.alone(),
        Some(Verb::Both) => driver.both(),
        Some(Verb::Rejoin) => driver.rejoin(&request),
        Some(Verb::Rebuild) => driver.rebuild(),
        Some(Verb::Setup) => driver.setup(&request),
        Some(Verb::Remove) => driver.remove(&request),
        Some(Verb::Check) => driver.check(&request).map(print_check),
        Some(Verb::Fit) => {
            let mut report = DriverReport::default();
            let state = driver.fit(&request, &mut report);
            report.print();
            state.map(print)
        }
        Some(Verb::Run | Verb::Verify | Verb::Plan | Verb::Grow | Verb::CopyOut | Verb::Thaw)
        | None => {
            return fail(format_args!("unknown verb `{verb}`"));
        }
    })
}

/// Prints the answer to the `status` action, and returns its exit status. Only a primary counts as
/// running.
pub fn status(is_primary: Result<bool, impl Display>) -> ExitCode {
    let (answer, code) = match is_primary {
        Ok(true) => ("running".to_owned(), 0),
        Ok(false) => ("stopped".to_owned(), exit::STOPPED),
        // Heartbeat treats "running" anywhere in the output as success, even in an error that
        // quotes the server.
        Err(error) => (error.to_string().replace("running", "up"), exit::UNKNOWN),
    };
    print(answer);
    ExitCode::from(code)
}

/// Answers `status` when the driver cannot look at the service. That is no reason to restart it.
pub fn cannot_check(error: impl Display) -> ExitCode {
    print(error);
    ExitCode::from(exit::CANNOT_CHECK)
}

/// Converts the result of a stop for a switchover to an exit status, and prints any error.
pub fn finish_hand_over<E: Display>(result: Result<HandOver<E>, E>) -> ExitCode {
    match result {
        Ok(HandOver::Complete) => ExitCode::SUCCESS,
        Ok(HandOver::Incomplete(cause)) => {
            print(cause);
            ExitCode::from(exit::NOT_HANDED_OVER)
        }
        Err(error) => fail(error),
    }
}

/// Converts the result of a script action to an exit status, and prints any error.
pub fn finish(result: Result<(), impl Display>) -> ExitCode {
    result.map_or_else(fail, |()| ExitCode::SUCCESS)
}

/// Prints the error on one line of standard error.
pub fn fail(error: impl Display) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "{}", one_line(error));
    ExitCode::FAILURE
}

/// Prints one line. A closed terminal does not interrupt the work.
pub fn print(text: impl Display) {
    let _ = writeln!(std::io::stdout(), "{}", one_line(text));
}

/// Replaces control characters, so that a name chosen by a database user cannot forge a protocol
/// line.
fn one_line(text: impl Display) -> String {
    text.to_string().replace(char::is_control, " ")
}

/// Tells the daemon which step is in progress.
pub fn step(text: impl Display) {
    print(step_line(text));
}

/// Tells the daemon for how long the primary has been unable to commit, before `status` fails.
pub fn report_stall(seconds: u64) {
    print(ReportLine::Stalled(seconds));
}

/// Tells the daemon where the old data were moved.
pub fn report_aside(path: &Path) {
    print(aside_line(path));
}

/// Tells the administrator that `setup` keeps the data of a reinstalled node.
pub fn report_adoption(peer: &str) {
    print(format_args!(
        "Keeping this node's data, because {peer} is not the primary. The daemons will promote the newer copy."
    ));
}

/// Reports how far a step is, at most once a second.
#[derive(Debug)]
pub struct StepProgress {
    step: &'static str,
    printed: Instant,
    detail: String,
}

impl StepProgress {
    /// Starts tracking a step, without printing it.
    pub fn new(step: &'static str) -> StepProgress {
        StepProgress {
            step,
            printed: Instant::now(),
            detail: String::new(),
        }
    }

    /// Prints changed progress, at most once a second.
    pub fn update(&mut self, detail: &str) {
        if self.printed.elapsed() >= Duration::from_secs(1) && self.detail != detail {
            step(format_args!("{}, {detail}", self.step));
            self.printed = Instant::now();
            self.detail = detail.to_owned();
        }
    }
}

/// A size, for display in messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bytes(pub u64);

impl Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 >> 20 {
            megabytes @ ..10_240 => write!(f, "{megabytes} MB"),
            megabytes => write!(f, "{} GB", megabytes >> 10),
        }
    }
}

#[cfg(test)]
#[test]
fn a_name_cannot_add_a_line() {
    assert_eq!(
        one_line("role x\norigin: yes\r\x1b"),
        "role x origin: yes  "
    );
}

#[cfg(test)]
#[test]
fn a_report_has_the_released_lines() {
    let backlog = Problem {
        is_backlog: true,
        ..Problem::new(DriverSeverity::Blocker, "slow")
    };
    let mut report = DriverReport {
        identity: Some("7".into()),
        position: Some((1, 9)),
        is_origin: true,
        is_follower: true,
        is_incomplete: false,
        is_primary: false,
        step: Some("recovery"),
        set_aside: vec!["/old".into()],
        problems: vec![
            Problem::new(DriverSeverity::Note, "minor"),
            backlog.clone(),
            backlog,
        ],
        lag: Some(5),
        space: None,
    };
    report.add_aside(Err("unreadable"));

    assert_eq!(
        report.lines(),
        [
            "identity: 7",
            "position: 1 9",
            "follower: yes",
            "origin: yes",
            "step: recovery",
            "aside: /old",
            "blocker: slow",
            "backlog: yes",
            "risk: unreadable",
            "note: minor",
            "lag: 5"
        ]
    );
}
