//! Dispatches all input of the hands process: bridge messages, reports from tasks, control requests
//! and signals. See lifecycle.rs for the life cycle of the process.

mod peers;
pub mod reload;

use crate::checks::arp_suppression::ArpSuppression;
use crate::checks::data_figures::DataFigures;
use crate::checks::open_change;
use crate::checks::witness_host::WitnessHost;
use crate::control::compare::PeerExchange;
use crate::control::decisions::DecisionLog;
use crate::control::keys::KeyReloader;
use crate::control::reload::{Proposal, Reloader};
use crate::events::EventFormatter;
use crate::hooks::Hooks;
use crate::hooks::group::GroupHooks;
use crate::kept::KeptFile;
use crate::log::DaemonLog;
use crate::notify::Notifications;
use crate::observe::{Readiness, ReadinessTasks};
use crate::persist::history::EventHistory;
use crate::persist::lost_peers::LostPeers;
use crate::persist::maintained::MaintainedGroups;
use crate::persist::maintenance::MaintenanceFile;
use crate::persist::overrides::OverridesFile;
use crate::persist::peers::IdentityPersister;
use crate::persist::record::RecordingQueue;
use crate::persist::rule::QuorumFiles;
use crate::persist::silences::GapStatistics;
use crate::persist::writer::StateFileWriter;
use crate::shared_observer::SharedObserver;
use crate::switchover::MoveSteps;
use crate::timeouts::FLUSH_TIMEOUT;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use systole_config::Configuration;
use systole_drivers::fence::FenceManager;
use systole_drivers::network::NeighbourMonitor;
use systole_drivers::reports::TaskReport;
use systole_drivers::requests::{HeartRequest, PendingRequests};
use systole_drivers::{lines, witness_store};
use systole_host::state::peers::StoredPeer;
use systole_observer::incidents::ReportedEvent;
use systole_observer::{Observer, ObserverEvent};
use systole_protocol::bridge::{self, GroupRequest, LINE_MAX, LogLevel, ToHands, ToHeart};
use systole_protocol::text::clean;
use systole_sys::wait::wall_ms;
use systole_types::{ClusterRequest, Event, GroupId, Input, Message, NodeName};
use tokio::io::BufReader;
use tokio::net::unix::OwnedReadHalf;
use tokio::signal::unix::Signal;
use tokio::sync::mpsc::{Receiver, Sender, UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;

/// A goodbye within this time of a peer's crash report is attributed to that crash.
const CRASH_GOODBYE_WINDOW: Duration = Duration::from_secs(10);

/// An input that the caller must handle.
#[derive(Debug)]
pub enum InboxEvent {
    GroupRequest(GroupRequest),
    /// The core has accepted a reload.
    Configure(Box<Proposal>),
    /// The heart process is exiting cleanly.
    End,
    /// The heart process exited unexpectedly.
    HeartDied,
}

/// All sources of input, and the components that consume them.
#[derive(Debug)]
pub struct Inbox {
    /// The pid of the heart process.
    pub heart_pid: u32,
    /// The configuration in use, for the components that derive no state from it.
    pub configuration: watch::Sender<Arc<Configuration>>,
    pub log: DaemonLog,
    pub formatter: EventFormatter,
    pub pending_requests: PendingRequests,
    pub hooks: Hooks,
    pub group_hooks: GroupHooks,
    pub identities: IdentityPersister,
    pub gap_statistics: GapStatistics,
    pub maintenance: MaintenanceFile,
    pub maintained: MaintainedGroups,
    pub lost_peers: LostPeers,
    pub kept: KeptFile,
    pub periods: StateFileWriter,
    pub readiness: Readiness,
    /// `None` while this process takes no jobs.
    pub readiness_tasks: Option<ReadinessTasks>,
    pub move_steps: MoveSteps,
    pub record: RecordingQueue,
    pub quorum_files: QuorumFiles,
    pub overrides: OverridesFile,

    /// The request queue of the witness store.
    pub witness_store: Option<Sender<witness_store::StoreRequest>>,
    pub witness_host: WitnessHost,
    pub fences: FenceManager,
    pub data_figures: DataFigures,
    /// `None` once the heart process has exited.
    pub bridge: Option<BufReader<OwnedReadHalf>>,
    pub partial_line: Vec<u8>,
    pub to_heart: UnboundedSender<ToHeart>,
    pub reports: UnboundedReceiver<TaskReport>,
    pub observer: SharedObserver,
    pub run_dir: PathBuf,
    /// Exchanges configuration and history with the peers.
    pub peer_exchange: Arc<PeerExchange>,
    pub apply: Arc<crate::control::apply::ApplyRelay>,
    pub key_reloader: Arc<KeyReloader>,
    pub reloader: Arc<Reloader>,
    /// Discovers and probes the other machines on the heartbeat networks.
    pub neighbours: NeighbourMonitor,
    pub arp_suppression: ArpSuppression,
    pub history: Arc<EventHistory>,
    pub notifications: Notifications,
    /// The recent decisions about each group, for `systole why`.
    pub decisions: Arc<DecisionLog>,
    pub requests: Receiver<HeartRequest>,
    pub signals: Vec<(&'static str, Signal)>,
    /// The goodbye to send if the heart process crashes, and its session id.
    pub crash_goodbye: (Vec<Message>, u64),
    /// The peers that reported a crash of their heart process, and when.
    pub crashed_peers: BTreeMap<NodeName, Instant>,
    /// Requests that arrived before the process was ready for them.
    pub deferred: VecDeque<GroupRequest>,
}

impl Inbox {
    /// Dispatches input until there is some that the caller must handle. Cancel safe.
    pub async fn next(&mut self) -> InboxEvent {
        loop {
            let repeats_due_at = self
                .log
                .repeats_due_at()
                .map(tokio::time::Instant::from_std);
            tokio::select! {
                line = read(&mut self.bridge, &mut self.partial_line) => {
                    if let Some(next) = self.handle_line(line) {
                        return next;
                    }
                }
                Some(report) = self.reports.recv() => self.handle_report(report),
                Some(request) = self.requests.recv() => self.handle_request(request),
                name = signalled(&mut self.signals) => self.signal(name),
                () = sleep_until(repeats_due_at) => self.log.flush_repeats(std::time::Instant::now()),
            }
        }
    }

    /// Awaits `future` while dispatching input. Group requests that arrive meanwhile are deferred.
    ///
    /// # Errors
    /// Returns how the heart process exited, if it does so first.
    pub async fn dispatch_during<T>(
        &mut self,
        future: impl Future<Output = T>,
    ) -> Result<T, InboxEvent> {
        let mut future = std::pin::pin!(future);
        loop {
            tokio::select! {
                value = &mut future => return Ok(value),
                next = self.next() => match next {
                    InboxEvent::End | InboxEvent::HeartDied => return Err(next),
                    // The core accepts a reload only while this process takes jobs.
                    InboxEvent::Configure(_) => {}
                    InboxEvent::GroupRequest(operation) => self.deferred.push_back(operation),
                },
            }
        }
    }

    /// Flushes and closes the state files. Later changes are not persisted.
    pub async fn flush_state(&mut self) {
        self.identities.close(FLUSH_TIMEOUT).await;
        self.gap_statistics.close(FLUSH_TIMEOUT);
        self.maintenance.close(FLUSH_TIMEOUT);
        self.maintained.close(FLUSH_TIMEOUT);

        self.periods.close(FLUSH_TIMEOUT);
        self.notifications.flush();
        self.observer.close(FLUSH_TIMEOUT);
        self.history.close(FLUSH_TIMEOUT);
        self.record.close(FLUSH_TIMEOUT);
    }

    /// Handles all queued reports.
    pub fn drain_reports(&mut self) {
        while let Ok(report) = self.reports.try_recv() {
            self.handle_report(report);
        }
    }

    fn handle_line(&mut self, line: std::io::Result<Option<Vec<u8>>>) -> Option<InboxEvent> {
        let line = match line {
            Ok(Some(line)) => line,
            Ok(None) => return self.heart_died(),
            Err(error) => {
                self.log.line(
                    LogLevel::Error,
                    &format!("The connection to the daemon's main process failed, so it is treated as dead: {error}"),
                );
                return self.heart_died();
            }
        };
        if let Some(entry) = bridge::recorded(&line) {
            if let Some(lost) = self.record.take(entry) {
                self.send_to_heart(ToHeart::RecordAgain { lost });
            }
            return None;
        }
        match serde_json::from_slice::<ToHands>(&line) {
            Ok(message) => self.handle_message(message),
            Err(error) => {
                let text = clean(&String::from_utf8_lossy(&line), 200);
                self.log.line(
                    LogLevel::Error,
                    &format!(
                        "Cannot parse a message from the daemon's main process ({error}), so it is ignored. \
                         Please report this bug: {text}"
                    ),
                );
                None
            }
        }
    }

    fn handle_message(&mut self, message: ToHands) -> Option<InboxEvent> {
        match message {
            ToHands::GroupRequest(operation) => return Some(InboxEvent::GroupRequest(operation)),
            ToHands::MoveStep { group, task } => self.move_steps.replace(group, task),
            ToHands::CheckHost { node, addresses, span_ms } => {
                self.neighbours.examine(node, addresses, Duration::from_millis(span_ms));
            }
            ToHands::HostProbe { node, links, addresses } => self.start_host_probe(node, links, addresses),
            ToHands::WitnessLease { create } => self.send_to_store(witness_store::StoreRequest::Lease(create)),
            ToHands::Challenge { step } => self.send_to_store(witness_store::StoreRequest::Challenge(step)),
            ToHands::WriteGrant { group: copy, number } => {
                self.send_to_store(witness_store::StoreRequest::Grant { group: copy, number })
            }
            ToHands::Fence { node, power_off: shoot } => self.fences.request(node, shoot),
            ToHands::PersistOverrides(overrides) => self.overrides.save(overrides),
            ToHands::PersistRule(agreed) => self.quorum_files.save_rule(agreed),
            ToHands::PersistGrants(records) => self.quorum_files.save_grants(records),
            ToHands::ProbeNeighbours { interfaces, nodes } => self.neighbours.report_reachability(interfaces, nodes),
            ToHands::End => {
                // The next daemon may have other links or keys.
                self.lost_peers.withdraw();
                return Some(InboxEvent::End);
            }
            ToHands::CrashGoodbye { messages, session_id: session } => self.crash_goodbye = (messages, session),
            ToHands::Lines { from, body } => self.heard_from_peer(from, body),
            ToHands::Keys { read } => self.key_reloader.record_result(read),
            ToHands::Reconfigured(result) => {
                let accepted = self.reloader.decided(result)?;
                return Some(InboxEvent::Configure(Box::new(accepted)));
            }
            ToHands::LivenessCheck => self.send_to_heart(ToHeart::Alive),
            ToHands::Decided { group, decision } => self.decisions.decided(group, &decision),
            ToHands::Event { at_ms, event } => {
                self.decisions.record_event(at_ms, &event);
                self.publish_event(at_ms, &event);
            }
            ToHands::Log { level, text } => self.log.line(level, &text),
            ToHands::Resolved { about } => self.observe(|it| it.resolve_finding(&about)),
            ToHands::Digest(digest) => self.peer_exchange.answer_by(digest),
            ToHands::Found(finding) => self.observe(|it| it.open_finding(finding)),
            ToHands::Answer { id, answer } => {
                if !self.pending_requests.answered(id, answer) {
                    self.log.line(
                        LogLevel::Debug,
                        &format!("Ignored a response to unknown request {} from the daemon's main process.", id.0),
                    );
                }
            }
            ToHands::PersistGeneration { generation } => {
                self.log.line(LogLevel::Info, &format!("Heartbeat generation: {generation}"));
                self.identities.remember(generation);
            }
            ToHands::PersistPeer { node, generation: session, sequence: number, unstopped } => {
                self.identities.remember_peer(node, StoredPeer { generation: session, sequence: number, unstopped });
            }
            ToHands::PersistMaintenance { maintenance } => {
                self.maintenance.save(&maintenance);
                self.maintained.restrict_to(Some(&maintenance));
                return Some(InboxEvent::GroupRequest(GroupRequest::SetMaintenance(maintenance)));
            }
            ToHands::PersistPeriods(all) => self.periods.save(move || serde_json::to_string(&all).unwrap_or_default()),
            ToHands::PersistGaps { node, observed } => self.observed_gaps(node, observed),
            ToHands::Begin(_) => self.log.line(
                LogLevel::Error,
                "Ignored a duplicate start-up message from the daemon's main process. Please report this bug.",
            ),
        }
        None
    }

    fn start_host_probe(
        &mut self,
        node: systole_types::NodeName,
        links: Vec<systole_types::LinkName>,
        addresses: Vec<std::net::IpAddr>,
    ) {
        self.witness_host.peer_has(&addresses);
        self.neighbours.set_host_probe(node, links, addresses);
    }

    fn send_to_store(&self, operation: witness_store::StoreRequest) {
        if let Some(store) = &self.witness_store {
            let _ = store.try_send(operation);
        }
    }

    /// Passes an event to all its listeners.
    fn publish_event(&mut self, at_ms: u64, event: &Event) {
        self.log.event(at_ms, event);
        self.hooks.handle_event(event);
        self.lost_peers.handle_event(event);
        self.readiness.handle_event(at_ms, event);
        if let Event::Role { group, role, .. } = event {
            self.group_hooks.call(*group, *role);
        }

        let mut died = |node: &NodeName| {
            self.crashed_peers
                .remove(node)
                .is_some_and(|at| at.elapsed() < CRASH_GOODBYE_WINDOW)
        };
        match event {
            Event::PeerLeft { node } if died(node) => {
                self.record_and_notify(at_ms, ReportedEvent::Died(node.clone()))
            }
            _ => self.record_and_notify(at_ms, event.clone().into()),
        }
    }

    fn record_and_notify(&mut self, at_ms: u64, event: ReportedEvent) {
        self.history.record(at_ms, &event);
        let text = self.formatter.of(&event).unwrap_or_default();
        self.notifications.add_event(at_ms, &event, &text);
    }

    fn heart_died(&mut self) -> Option<InboxEvent> {
        self.lost_peers.stop_renewing();
        self.bridge = None;
        self.pending_requests
            .refuse_all("the daemon's main process died; stopping all resources on this node");
        Some(InboxEvent::HeartDied)
    }

    fn handle_report(&mut self, report: TaskReport) {
        match report {
            TaskReport::Input(input) => {
                if let systole_types::Input::JobDone { id, group, .. } = &input {
                    self.kept.job_done(*group);
                    self.observer.lock().job_done(*group, *id);
                }
                self.send_to_heart(ToHeart::Input(input));
            }
            TaskReport::Placed {
                group,
                interfaces,
                lacks,
            } => {
                self.send_to_heart(ToHeart::Placed {
                    group,
                    interfaces,
                    lacks,
                });
            }
            TaskReport::Readdressed(interface) => {
                self.send_to_heart(ToHeart::Readdressed { interface })
            }
            TaskReport::MirrorLag { group, lag } => self.data_figures.record_lag(group, lag),
            TaskReport::VolumeSpace { group, space } => {
                self.data_figures.record_space(group, space)
            }
            TaskReport::Reached { group, stage } => self.decisions.reached(group, stage),
            TaskReport::Log { level, text } => self.log.line(level, &text),
            TaskReport::Event(event) => self.publish_event(wall_ms(), &event),
            TaskReport::Listed(source, all) => self.observer.lock().list_details(source, all),
            TaskReport::Observed(event) => self.handle_observed(event),
            TaskReport::Interrupted(stop) => self.notifications.add_interruption(&stop),
            TaskReport::Monitored(group, report) => {
                self.observer.lock().record_monitoring(group, report)
            }
            TaskReport::ScheduledDrill(report) => self.notifications.add_drill(&report),
            TaskReport::Findings(origin, all) => self.observe(|it| it.report_findings(origin, all)),
        }
    }

    fn handle_observed(&mut self, event: ObserverEvent) {
        match event {
            ObserverEvent::Found(finding) => {
                let level = if finding.remark {
                    LogLevel::Warn
                } else {
                    LogLevel::Error
                };
                self.log.line(level, &finding.text);
                self.record_and_notify(wall_ms(), ReportedEvent::Found(finding));
            }
            ObserverEvent::Resolved(finding) => {
                self.log
                    .line(LogLevel::Info, &self.formatter.resolved(&finding));
                self.record_and_notify(wall_ms(), ReportedEvent::Resolved(finding));
            }
            ObserverEvent::OutageEnded(_) => self.notifications.wake(),
            ObserverEvent::FailoverReady(subject) => {
                let text = format!("Failover is ready again: {subject} works.");
                self.log.line(LogLevel::Info, &text);
            }
        }
    }

    /// Gives the observer an input. Its events are logged at once, so that they keep their place among the other lines.
    fn observe(&mut self, input: impl FnOnce(&mut Observer)) {
        let mut observer = self.observer.lock();
        input(&mut observer);
        let events: Vec<_> = std::iter::from_fn(|| observer.poll_event()).collect();
        drop(observer);

        for event in events {
            self.handle_observed(event);
        }
    }

    fn handle_request(&mut self, request: HeartRequest) {
        if request.request == ClusterRequest::Status {
            // No status may show a half of `systole apply` without knowing of it.
            self.handle_report(open_change::report(&self.run_dir));
        } else {
            let what = serde_json::to_string(&request.request).unwrap_or_default();
            self.log.line(
                LogLevel::Info,
                &format!("Request from {}: {what}", request.who),
            );
        }
        if let Some((id, ask)) = self.pending_requests.take(request) {
            if let ClusterRequest::Cleanup { group } = &ask {
                let group = group.as_deref().map(GroupId::of_key);
                for effect in self.readiness.clean_up(group) {
                    self.pending_requests.add_to_answer(id, effect);
                }
            }
            self.send_to_heart(ToHeart::Input(Input::Requested { id, request: ask }));
        }
        if self.bridge.is_none() {
            self.pending_requests
                .refuse_all("the daemon's main process died; stopping all resources on this node");
        }
    }

    /// Queues a message for the heart process. The queue needs no bound: there is at most one job
    /// per group, and `PendingRequests` limits the requests.
    pub fn send_to_heart(&self, message: ToHeart) {
        // Sending fails only if the heart process has died, which is detected when reading from its
        // socket.
        let _ = self.to_heart.send(message);
    }

    /// Logs and ignores a signal. Ctrl-C or `kill` may reach both processes, but the heart process
    /// controls the shutdown.
    fn signal(&mut self, name: &str) {
        let who = if self.bridge.is_some() {
            "send signals to the main process of systoled instead"
        } else {
            "resources are still being stopped"
        };
        self.log.line(
            LogLevel::Debug,
            &format!("The daemon's worker process ignored {name}; {who}."),
        );
    }
}

async fn read(
    bridge: &mut Option<BufReader<OwnedReadHalf>>,
    line: &mut Vec<u8>,
) -> std::io::Result<Option<Vec<u8>>> {
    match bridge {
        Some(bridge) => lines::next(bridge, line, LINE_MAX).await,
        None => std::future::pending().await,
    }
}

async fn signalled(signals: &mut [(&'static str, Signal)]) -> &'static str {
    std::future::poll_fn(|context| {
        for (name, signal) in signals.iter_mut() {
            if signal.poll_recv(context).is_ready() {
                return std::task::Poll::Ready(*name);
            }
        }
        std::task::Poll::Pending
    })
    .await
}

async fn sleep_until(moment: Option<tokio::time::Instant>) {
    match moment {
        Some(moment) => tokio::time::sleep_until(moment).await,
        None => std::future::pending().await,
    }
}
