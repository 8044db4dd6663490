//! Connects one group's route with the supervisor's rules and the observer's evidence.

mod calls;

use super::policy;
use super::saved::RouteFile;
use crate::shared_observer::SharedObserver;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use systole_config::client_route::{ClientRoute, RouteProvider};
use systole_config::{Configuration, ResourceGroup, WitnessConfig};
use systole_drivers::client_route::{
    ClientRouteDriver, ClientRouteError, OwnerPolls, cluster_addresses, service_addresses,
};
use systole_drivers::process::environment::ScriptEnvironment;
use systole_drivers::reports::TaskReport;
use systole_drivers::task::{Locked, now, poll_until};
use systole_host::timer::FixedTimer;
use systole_observer::route::{RouteArrival, RouteEvidence};
use systole_protocol::bridge::LogLevel;
use systole_protocol::health::notes::{ClusterNotes, RouteNote, UnverifiedKind};
use systole_protocol::{Finding, FindingKey, FindingKind, RouteLocation, RouteReport};
use systole_supervisor::route::repair::{RecordRepair, RepairDecision};
use systole_supervisor::route::{
    ClaimFrom, RouteFault, RouteOutcome, RoutePolicy, RouteReconciler, RouteStep, Verification,
};
use systole_types::{ClusterStatus, GroupId, NodeName, NodeState};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Notify, watch};

/// The time in which the service probe reports a dead public address, even after a restart of the group.
const PROBE_TIME: FixedTimer = FixedTimer::new("route-repair", Duration::from_secs(20));
/// A move is undone if its route takes longer. This is below the core's timeout for the step.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(100);
const ARRIVAL_POLL: Duration = Duration::from_millis(50);

/// The reason why a route refuses or undoes a move.
#[derive(Debug, thiserror::Error)]
pub enum RouteMoveError {
    #[error("the route of {subject} could not follow: {cause}")]
    Unverified {
        subject: String,
        cause: ClientRouteError,
    },
    #[error(
        "another move would use the calls that the route of {subject} reserves for a failover; try again in {minutes} min"
    )]
    OverBudget { subject: String, minutes: u64 },
    #[error("the route of {subject} did not follow: {cause}")]
    NotArrived { subject: String, cause: String },
}

/// One route, shared by its tasks.
#[derive(Debug)]
pub(crate) struct GroupRoute {
    pub group: GroupId,
    key: String,
    /// The names or addresses that clients use, or else the group's name.
    pub subject: String,
    pub settings: ClientRoute,
    pub addresses: Vec<IpAddr>,
    /// The addresses that fail with a node.
    pub cluster_addresses: Vec<IpAddr>,
    pub driver: ClientRouteDriver,
    pub observer: SharedObserver,
    /// The variables of a route that is a script.
    environment: Option<ScriptEnvironment>,
    /// Makes the worker drop its step, and plan again.
    pub replan: watch::Sender<()>,
    /// Signals a new location, a change of the live peers, or a report from the peer.
    pub news: Notify,
    has_witness_machine: bool,
    pub policy: RoutePolicy,
    state: Locked<RouteProgress>,
    reports: UnboundedSender<TaskReport>,
}

#[derive(Debug)]
struct RouteProgress {
    rules: RouteReconciler,
    file: RouteFile,
    repair: RecordRepair,
}

impl RouteProgress {
    fn save(&mut self) {
        self.file.save(self.rules.saved());
    }
}

impl GroupRoute {
    /// Returns `None` if the group has no route.
    pub fn new(
        group: &ResourceGroup,
        configuration: &Configuration,
        polls: &OwnerPolls,
        run_dir: &Path,
        observer: &SharedObserver,
        reports: &UnboundedSender<TaskReport>,
    ) -> Option<GroupRoute> {
        let settings = group.route.clone()?;
        let addresses = service_addresses(group);
        let mut names = settings.records.clone();
        if names.is_empty() {
            names.extend(addresses.iter().map(IpAddr::to_string));
        }
        if names.is_empty() {
            names.extend(systole_config::labels(&configuration.groups).remove(&group.key));
        }

        let policy = policy::of(&settings, &configuration.groups);
        let file = RouteFile::open(run_dir, group.id);
        let is_script = matches!(settings.provider, RouteProvider::Script { .. });
        Some(GroupRoute {
            environment: is_script.then(|| ScriptEnvironment::new(configuration)),
            group: group.id,
            key: group.key.clone(),
            subject: names.join(" and "),
            driver: ClientRouteDriver::new(&settings, group, configuration, polls),
            cluster_addresses: cluster_addresses(&settings, configuration),
            observer: observer.clone(),
            replan: watch::Sender::default(),
            news: Notify::new(),
            has_witness_machine: matches!(
                configuration.witness,
                Some(WitnessConfig::Machine { .. })
            ),
            policy,
            state: Locked::new(RouteProgress {
                rules: RouteReconciler::new(policy, file.content, now()),
                file,
                repair: RecordRepair::default(),
            }),
            reports: reports.clone(),
            settings,
            addresses,
        })
    }

    /// Returns whether both routes would do and report the same.
    pub fn is_same(&self, other: &GroupRoute) -> bool {
        self.settings == other.settings
            && self.policy == other.policy
            && self.addresses == other.addresses
            && self.subject == other.subject
            && self.environment == other.environment
    }

    /// Returns the keys of the findings that this route can have.
    pub fn subjects(&self) -> impl Iterator<Item = FindingKey> {
        let mut kinds = vec![
            FindingKind::ClientRoute,
            FindingKind::Misrouted,
            FindingKind::PublicProbe,
            FindingKind::Forwarding,
        ];
        if !self.settings.records.is_empty() {
            kinds.push(FindingKind::SecondaryDns);
        }
        kinds.into_iter().map(|kind| kind.of(&self.subject))
    }

    /// Tests the permission to claim, and records the result. The caller has charged the budget.
    pub async fn verify_permission(&self) -> Result<(), ClientRouteError> {
        let depth = Verification::WithWrite;
        let result = self.driver.clone().verify(depth).await;
        self.record(
            RouteStep::Verify(depth),
            result.as_ref().map(|()| RouteOutcome::Done),
        );
        result
    }

    /// Updates and returns whether the route should point to this node.
    pub fn follow(&self, status: Option<&ClusterStatus>) -> bool {
        let claim_from = match self.settings.provider {
            RouteProvider::Balancer | RouteProvider::Bgp { .. } => ClaimFrom::Running,
            _ if self.settings.records.is_empty() => ClaimFrom::Starting,
            _ => ClaimFrom::RunningUnlessAlone,
        };
        let is_active = status.is_some_and(|status| {
            status
                .groups
                .iter()
                .any(|group| group.group == self.group && claim_from.is_reached(group, status))
        });

        let mut state = self.state.lock();
        if let Some(status) = status {
            let live = status
                .nodes
                .iter()
                .filter(|node| !node.me && node.state == NodeState::Active);
            let live: Vec<NodeName> = live.map(|node| node.name.clone()).collect();
            if self.live_peers() != live {
                // A peer that returns from a partition refuses its clients until it gets a report.
                self.news.notify_one();
                self.evidence(|it| it.live_peers = live);
            }
        }
        if state.rules.is_active() != is_active {
            self.news.notify_one();
            state.rules.set_active(now(), is_active);
            state.save();

            state.repair = RecordRepair::default();
            self.evidence(RouteEvidence::change_role);
            self.replan.send_replace(());
            self.publish(&state);
        }
        is_active
    }

    /// Fails if a claim could replace this node's new public address, among `found`, with a dead one.
    pub fn may_overwrite(&self, found: &[IpAddr]) -> Result<(), ClientRouteError> {
        let state = &mut *self.state.lock();
        let unknown = found.iter().find(|ip| !self.cluster_addresses.contains(ip));
        let result = match unknown {
            Some(&ip) if self.has_witness_machine => {
                let dead_addresses = self.evidence(|it| it.dead_addresses.clone());
                let is_probe_failing = dead_addresses
                    .iter()
                    .any(|dead| dead.is_ipv4() == ip.is_ipv4());
                match state
                    .repair
                    .decide(now(), is_probe_failing, PROBE_TIME.get())
                {
                    RepairDecision::Overwrite => Ok(()),
                    RepairDecision::AwaitProbe => Err(ClientRouteError::RepairPending(ip)),
                    RepairDecision::Leave => Err(ClientRouteError::AddressChanged(ip)),
                }
            }
            _ => Ok(()),
        };
        self.evidence(|it| it.is_address_unknown = result.is_err());
        result
    }

    /// Records the result of a step.
    pub fn record(&self, step: RouteStep, result: Result<RouteOutcome, &ClientRouteError>) {
        let subject = &self.subject;
        let mut state = self.state.lock();
        let was_here = state.rules.is_here();
        let outcome = result.unwrap_or(RouteOutcome::Failed);
        state.rules.record(now(), step, outcome);
        state.save();
        self.evidence(|it| it.target.record_step(now(), step, outcome));
        if state.rules.is_here() {
            state.repair.record_here();
        }
        if was_here != state.rules.is_here() {
            self.news.notify_one();
        }

        let had_failed =
            self.evidence(|it| it.record_error(step, result.err().map(ToString::to_string)));
        match result {
            Err(error) if step == RouteStep::Claim && !had_failed => {
                self.log(
                    LogLevel::Warn,
                    format!("Cannot claim the route of {subject}; trying again: {error}"),
                );
            }
            _ if was_here == state.rules.is_here() => {}
            _ if was_here => self.log(
                LogLevel::Warn,
                format!("The route of {subject} was changed from outside; claiming it again."),
            ),
            _ => self.log(
                LogLevel::Info,
                format!("The route of {subject} points to this node."),
            ),
        }
        self.publish(&state);
    }

    /// Handles the active peer's report.
    pub fn receive(&self, from: NodeName, report: RouteReport) {
        let mut state = self.state.lock();
        if !state.rules.is_active() {
            state.rules.record_departure();
            state.save();
            self.evidence(|it| it.target.record_report(now(), from, report));
            self.publish(&state);
            self.news.notify_one();
        }
    }

    /// Returns where the route points, if it should point here.
    pub fn active_location(&self) -> Option<RouteLocation> {
        let state = self.state.lock();
        state
            .rules
            .is_active()
            .then(|| self.evidence(|it| it.target.location))
    }

    /// Returns whether the previous node should forward clients.
    pub fn has_stragglers(&self) -> bool {
        self.evidence(|it| {
            it.has_stale_secondary || it.target.has_stragglers(now(), self.settings.ttl)
        })
    }

    /// Returns how far clients have followed.
    pub fn arrival(&self) -> RouteArrival {
        let state = self.state.lock();
        self.evidence(|it| it.arrival(now(), &self.settings, &state.rules))
    }

    /// Returns the active peer, and the ports that it wants forwarded.
    pub fn forwarding_request(&self) -> Option<(NodeName, Vec<u16>)> {
        let mut observer = self.observer.lock();
        let (active, report) = observer.route(self.group).target.fresh_report(now())?;
        Some((active.clone(), report.forward.clone()))
    }

    /// Returns the peers that were online in the last status.
    pub fn live_peers(&self) -> Vec<NodeName> {
        self.evidence(|it| it.live_peers.clone())
    }

    /// Verifies for a voluntary move to this node.
    pub async fn verify_afresh(&self, progress: impl Fn(String)) -> Result<(), RouteMoveError> {
        if self.evidence(|it| it.target.has_stayed_behind()) {
            return Ok(());
        }
        self.begin_move(&progress).await?;
        let result = self.verify_permission().await;
        self.replan.send_replace(());
        let result = match result {
            Ok(()) => self.driver.await_claimable(progress).await,
            failure => failure,
        };
        result.map_err(|cause| RouteMoveError::Unverified {
            subject: self.subject.clone(),
            cause,
        })
    }

    /// Waits until the route points here, or its claims have stalled.
    pub async fn await_arrival(&self) -> Result<(), RouteMoveError> {
        if self.evidence(|it| it.target.has_stayed_behind()) {
            return Ok(());
        }
        let is_settled = || {
            let rules = &self.state.lock().rules;
            rules.is_here() || rules.has_stalled()
        };
        poll_until(ARRIVAL_TIMEOUT, ARRIVAL_POLL, is_settled).await;

        let state = self.state.lock();
        if state.rules.is_here() {
            return Ok(());
        }
        let fault = state.rules.fault().unwrap_or(RouteFault::Misdirected);
        let cause = self.evidence(|it| it.cause(fault).to_owned());
        Err(RouteMoveError::NotArrived {
            subject: self.subject.clone(),
            cause,
        })
    }

    /// Adds the route, and replaces the notes of ARP probes for its addresses.
    pub fn add_notes(&self, notes: &mut ClusterNotes) {
        notes.routes.push(RouteNote {
            subject: self.subject.clone(),
            provider: self.settings.provider.to_string(),
            ttl_s: self.settings.ttl.as_secs(),
        });
        if self.settings.records.is_empty() {
            let is_routed =
                |subject: &str| subject.parse().is_ok_and(|ip| self.addresses.contains(&ip));
            notes
                .not_verified
                .retain(|note| note.kind != UnverifiedKind::Address || !is_routed(&note.subject));
        }
        if let Some(delay) = self.state.lock().rules.budget_delay(now()) {
            let text = format!(
                "the route of {}, whose budget allows the next call in {} min",
                self.subject,
                delay.as_secs() / 60 + 1
            );
            notes.add(UnverifiedKind::Route, &text);
        }
        if !self.evidence(|it| it.is_reached) {
            notes.add(UnverifiedKind::Address, &self.subject);
        }
    }

    /// Creates a finding about this route.
    pub fn finding(&self, kind: FindingKind, text: String) -> Finding {
        Finding {
            group: Some(self.key.clone()),
            ..Finding::new(kind.of(&self.subject), text)
        }
    }

    /// Opens or resolves the finding of one kind.
    pub fn report(&self, kind: FindingKind, finding: Option<Finding>) {
        let about = kind.of(&self.subject);
        let _ = self.reports.send(TaskReport::finding(about, finding));
    }

    fn publish(&self, state: &RouteProgress) {
        self.observer.lock().judge_route(self.group, &state.rules);
    }

    /// Reads or updates the observer's evidence about this route.
    pub fn evidence<T>(&self, work: impl FnOnce(&mut RouteEvidence) -> T) -> T {
        work(self.observer.lock().route(self.group))
    }

    fn log(&self, level: LogLevel, text: String) {
        let _ = self.reports.send(TaskReport::Log { level, text });
    }
}
