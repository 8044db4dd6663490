//! Creates the components of the process from the start-up message, and connects them.

use crate::checks::arp_suppression::ArpSuppression;
use crate::checks::{
    clocks, config_changes, data_figures, etcd_history, host_names, keepalived, witness_host,
};
use crate::control::{self, compare, decisions, keys};
use crate::inbox::{self, Inbox};
use crate::persist::{
    history, instances, lost_peers, maintained, maintenance, overrides, peers, periods, record,
    rule, silences,
};
use crate::runner::{ChangeTracker, Executor, ExecutorOptions, GroupRunner};
use crate::shared_observer::SharedObserver;
use crate::{
    events, hooks, kept, log, notify, observe, outbox, peer_messages, switchover, web_unit,
};
use anyhow::Context;
use std::collections::VecDeque;
use std::sync::Arc;
use systole_drivers::reports::TaskReport;
use systole_drivers::services::kinds;
use systole_drivers::{fence, network, requests, witness_store};
use systole_protocol::bridge::StartupMessage;
use systole_types::Input;
use tokio::io::BufReader;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

/// The queue length for control requests: one for each connection of root and of read-only users.
const REQUEST_QUEUE_LENGTH: usize = 2 * control::CONNECTIONS;

/// The signals that the hands process handles.
const SIGNALS: [(&str, SignalKind); 4] = [
    ("SIGTERM", SignalKind::terminate()),
    ("SIGINT", SignalKind::interrupt()),
    ("SIGHUP", SignalKind::hangup()),
    ("SIGQUIT", SignalKind::quit()),
];

/// The parts of the executor that other components use.
pub trait RunnerSource {
    fn runners(&self) -> Vec<Arc<GroupRunner>>;
    fn change_tracker(&self) -> Option<ChangeTracker>;
}

impl RunnerSource for Executor {
    fn runners(&self) -> Vec<Arc<GroupRunner>> {
        self.groups.values().cloned().collect()
    }

    fn change_tracker(&self) -> Option<ChangeTracker> {
        Some(self.changes())
    }
}

/// Makes the executor, which runs the resources.
pub fn executor(startup: &StartupMessage, reports: mpsc::UnboundedSender<TaskReport>) -> Executor {
    let options = ExecutorOptions {
        run_dir: Some(startup.run_dir.clone()),
        state_dir: Some(startup.state_dir.clone()),
        instance_names: instances::names_until_boot(&startup.run_dir),
        ..Default::default()
    };
    Executor::with(&startup.configuration, reports, &options)
}

/// Collects the state that the control socket needs.
pub fn control_context(
    startup: &StartupMessage,
    inbox: &Inbox,
    changes: Option<ChangeTracker>,
) -> control::ControlContext {
    control::ControlContext {
        changes,
        reloader: Some(Arc::clone(&inbox.reloader)),
        key_reloader: Some(Arc::clone(&inbox.key_reloader)),
        observer: Some(inbox.observer.clone()),
        fences: inbox.fences.tested(),
        data_figures: inbox.data_figures.clone(),
        readiness: Some(inbox.readiness.clone()),
        apply: Some(Arc::clone(&inbox.apply)),
        peer_exchange: Some(Arc::clone(&inbox.peer_exchange)),
        recipients: Some(inbox.notifications.recipients()),
        incidents: Some(inbox.notifications.incidents()),
        decisions: Some(Arc::clone(&inbox.decisions)),
        configuration: Some(inbox.configuration.subscribe()),
        page: Some(Arc::new(web_unit::StatusPageUnit::of(startup))),
    }
}

/// Starts the tasks that run until the process ends.
pub fn start_background_tasks(
    startup: &StartupMessage,
    inbox: &Inbox,
    reporter: &mpsc::UnboundedSender<TaskReport>,
) {
    tokio::spawn(web_unit::serve(
        web_unit::StatusPageUnit::of(startup),
        reporter.clone(),
    ));
    tokio::spawn(clocks::watch(
        Arc::clone(&inbox.peer_exchange),
        reporter.clone(),
    ));
    tokio::spawn(config_changes::watch(
        inbox.reloader.paths.clone(),
        inbox.reloader.copies.clone(),
        reporter.clone(),
    ));
    let remembered = systole_host::state::restart::take_peers(&startup.run_dir);
    if let Some(nodes) = remembered.or_else(|| inbox.lost_peers.inherited.clone()) {
        // The channel closes when the main loop exits.
        let _ = reporter.send(TaskReport::Input(Input::PeersRemembered { nodes }));
    }
    tokio::spawn(keepalived::watch(
        inbox.configuration.subscribe(),
        reporter.clone(),
    ));
    host_names::start(startup);
    etcd_history::start(&startup.configuration, reporter.clone());
}

/// Builds the inbox. Also returns the channels for the control socket, which opens only once the
/// lock is held.
pub fn build_inbox(
    startup: &StartupMessage,
    reader: BufReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    reports: mpsc::UnboundedReceiver<TaskReport>,
    reporter: &mpsc::UnboundedSender<TaskReport>,
    runners: &[Arc<GroupRunner>],
) -> anyhow::Result<(
    Inbox,
    mpsc::Sender<requests::HeartRequest>,
    watch::Receiver<requests::CachedStatus>,
)> {
    let (to_heart, messages) = mpsc::unbounded_channel();
    tokio::spawn(outbox::write(writer, messages));
    let (request_sender, requests) = mpsc::channel(REQUEST_QUEUE_LENGTH);
    let (publish, cached_status) = watch::channel(None);
    // Install handlers instead of ignoring the signals, because child processes would inherit
    // ignored ones.
    let signals = SIGNALS
        .into_iter()
        .map(|(name, kind)| Ok((name, signal(kind)?)));
    let history = history::EventHistory::open(startup, to_heart.clone(), reporter.clone());
    let peer_exchange = compare::PeerExchange::new(
        &startup.configuration,
        to_heart.clone(),
        Arc::clone(&history),
    );
    let recipients =
        notify::Recipients::new(&startup.configuration, &kinds::mailto::Mailer::default());
    let key_reloader =
        keys::KeyReloader::new(startup.configuration.protection.clone(), to_heart.clone());
    let known = [
        startup.findings.clone(),
        inbox::reload::findings_of(&startup.configuration),
    ]
    .concat();

    let peer_sender = peer_messages::PeerSender::of(&startup.configuration.core, to_heart.clone());
    let observer = SharedObserver::open(startup, known, peer_sender.clone(), reporter.clone());
    let readiness = observe::Readiness::open(
        startup,
        runners,
        peer_sender.clone(),
        observer.clone(),
        reporter.clone(),
    );
    let arp_suppression = ArpSuppression::new(
        &startup.configuration,
        peer_sender.clone(),
        observer.clone(),
        reporter.clone(),
    );
    let channels = notify::NotifyChannels {
        request_sender: request_sender.clone(),
        observer: observer.clone(),
        others: peer_sender,
        history: Arc::clone(&history),

        routes: readiness.routes.clone(),
        reports: reporter.clone(),
    };
    let configuration = watch::Sender::new(Arc::new(startup.configuration.clone()));
    let reloader = control::reload::Reloader::new(
        startup,
        Arc::clone(&key_reloader),
        to_heart.clone(),
        reporter.clone(),
    );
    let inbox = Inbox {
        apply: control::apply::ApplyRelay::new(
            startup,
            configuration.subscribe(),
            reloader.copies.clone(),
            Arc::clone(&key_reloader),
            to_heart.clone(),
        ),
        reloader,
        configuration,
        heart_pid: std::os::unix::process::parent_id(),
        log: log::DaemonLog::open(startup),
        formatter: events::EventFormatter::new(&startup.configuration),
        pending_requests: requests::PendingRequests::new(std::process::id(), publish),
        hooks: hooks::Hooks::start(&startup.configuration, reporter.clone()),
        group_hooks: hooks::group::GroupHooks::start(
            &startup.configuration,
            &startup.run_dir,
            reporter,
        ),
        identities: peers::IdentityPersister::new(startup, reporter.clone()),
        gap_statistics: silences::GapStatistics::new(startup, reporter.clone()),
        maintenance: maintenance::MaintenanceFile::new(startup, reporter.clone()),
        maintained: maintained::MaintainedGroups::new(startup, reporter.clone()),
        lost_peers: lost_peers::LostPeers::open(&startup.run_dir),
        kept: kept::KeptFile::new(&startup.run_dir),
        periods: periods::start_writer(&startup.run_dir),
        quorum_files: rule::QuorumFiles::new(startup, reporter),
        overrides: overrides::OverridesFile::new(&startup.state_dir, reporter.clone()),
        witness_store: witness_store::serve(&startup.configuration, reporter.clone()),
        witness_host: witness_host::WitnessHost::start(&startup.configuration, reporter.clone()),
        data_figures: data_figures::DataFigures::of(&startup.configuration.groups),
        fences: fence::FenceManager::start(
            &startup.configuration,
            &startup.state_dir,
            &request_sender,
            reporter,
        ),
        record: record::RecordingQueue::start(startup.record.clone(), reporter.clone()),
        bridge: Some(reader),
        partial_line: Vec::new(),
        neighbours: network::NeighbourMonitor::new(&startup.configuration, to_heart.clone()),
        to_heart,
        reports,
        arp_suppression,
        move_steps: switchover::MoveSteps::new(runners, readiness.clone(), reporter.clone()),
        readiness,
        readiness_tasks: None,
        peer_exchange: Arc::new(peer_exchange.with_reports(startup, Arc::clone(&key_reloader))),
        key_reloader,
        history,
        notifications: notify::Notifications::start(startup, recipients, channels),
        observer,
        run_dir: startup.run_dir.clone(),
        decisions: decisions::DecisionLog::open(startup.run_dir.clone()),
        requests,
        signals: signals
            .collect::<std::io::Result<_>>()
            .context("cannot install signal handlers")?,
        crash_goodbye: Default::default(),
        crashed_peers: Default::default(),
        deferred: VecDeque::new(),
    };
    let subjects = inbox.subjects();
    inbox.observer.lock().set_subjects(subjects);
    Ok((inbox, request_sender, cached_status))
}
