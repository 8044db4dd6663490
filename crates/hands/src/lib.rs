//! The hands process: runs the resources, writes the logs and serves the control socket, at normal
//! priority.
//!
//! The real-time heart process makes the decisions and starts this process for all work that may
//! block. They exchange JSON lines over a socket, called the bridge. This file contains start-up
//! and shutdown. `inbox` dispatches all input, and `outbox` writes to the bridge. `control` serves
//! the command line. `events`, `log`, `notify` and `hooks` report what happens. `checks` and
//! `readiness` detect problems, which `findings` collects. `persist` writes the state files. The
//! resource drivers are in `systole_drivers`.
#![forbid(unsafe_code)]

// Print macros that survive a closed pipe. Tests keep the standard ones, whose output the harness
// captures.
#[cfg(not(test))]
#[macro_use]
extern crate systole_host;

pub mod checks;
pub mod control;
pub mod findings;
pub mod hooks;
pub mod log;
mod persist;
pub mod web_unit;

pub mod events;
mod final_heartbeat;
mod inbox;
mod incidents;
mod kept;
pub mod lock;
pub mod notify;
mod outbox;
mod readiness;
mod routes;
mod shutdown;
mod switchover;
#[cfg(test)]
pub mod tests;

use anyhow::{Context, bail};
use checks::clocks;
use checks::config_changes;
use checks::host_names;
use checks::split_brain;
use checks::witness_host;
use control::compare;
use control::decisions;
use control::drill;
use control::keys;
use inbox::{Inbox, InboxEvent};
use persist::history;
use persist::maintenance;
use persist::peers;
use persist::periods;
use persist::record;
use persist::rule;
use persist::silences;
use std::collections::VecDeque;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::executor;
use systole_drivers::fence;
use systole_drivers::lines;
use systole_drivers::native;
use systole_drivers::network;
use systole_drivers::peer_messages;
use systole_drivers::requests;
use systole_drivers::witness_store;
use systole_drivers::work::{GroupExecutor, TaskReport};
use systole_protocol::bridge::{GroupRequest, LogLevel, StartupMessage, ToHands, ToHeart};
use systole_sys::spawn::bridge_from_stdin;
use systole_types::Input;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

/// The timeout of each flush at exit. It is longer in unit tests, which read the result from a busy
/// disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 2 });
/// How long an idle blocking thread lives. The check of the state directory uses it more often than
/// that.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(120);
/// The queue length for control requests: one for each connection of root and of read-only users.
const REQUEST_QUEUE_LENGTH: usize = 2 * control::CONNECTIONS;
/// The size limit of the start-up message. The configuration of a thousand groups exceeds 1 MiB.
const STARTUP_MESSAGE_MAX: usize = 8 << 20;

/// Runs the hands process. Standard input is the socket to the heart process.
pub fn main() -> ExitCode {
    // The process was started as /proc/self/exe, so `top` would show it as "exe".
    let _ = rustix::thread::set_name(c"systole-hands");
    // Drop the inherited protection from the OOM killer, so that services do not inherit it too.
    let _ = systole_sys::realtime::oom_score_adj(0);
    let result = bridge_from_stdin()
        .context("cannot connect to the daemon's main process")
        .and_then(|bridge| {
            bridge.set_nonblocking(true)?;
            // Start one blocking thread now and keep it alive. tokio panics if it has none and
            // cannot create one.
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .thread_keep_alive(THREAD_KEEP_ALIVE)
                .build()?;
            drop(runtime.spawn_blocking(|| {}));
            let result = runtime.block_on(async {
                let bridge = UnixStream::from_std(bridge)?;
                run(bridge, executor).await
            });
            // A hung disk must not prevent the exit.
            runtime.shutdown_timeout(FLUSH_TIMEOUT);
            result
        });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("systole hands: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Makes the executor, which runs the resources.
fn executor(
    startup: &StartupMessage,
    reports: mpsc::UnboundedSender<TaskReport>,
) -> executor::Executor {
    let options = executor::ExecutorOptions {
        run_dir: Some(startup.run_dir.clone()),
        state_dir: Some(startup.state_dir.clone()),
        instance_names: persist::instances::names_until_boot(&startup.run_dir),
        ..Default::default()
    };
    executor::Executor::with(&startup.configuration, reports, &options)
}

/// Collects the state that the control socket needs.
fn control_context(
    startup: &Arc<StartupMessage>,
    inbox: &Inbox,
    changes: Option<executor::reload::ChangeTracker>,
) -> control::ControlContext {
    control::ControlContext {
        changes,
        key_reloader: Some(Arc::clone(&inbox.key_reloader)),
        found: inbox.found.subscribe(),
        fences: inbox.fences.tested(),
        mirror_lags: inbox.mirror_lags.clone(),
        readiness: Some(inbox.readiness.clone()),
        apply: Some(Arc::clone(&inbox.apply)),
        peer_exchange: Some(Arc::clone(&inbox.peer_exchange)),
        recipients: Some(inbox.notifications.recipients()),
        incidents: Some(inbox.notifications.incidents()),
        decisions: Some(Arc::clone(&inbox.decisions)),
        safeguards: Some(Arc::new(startup.configuration.safeguards())),
        group_aliases: Arc::new(systole_config::group_aliases(&startup.configuration.groups)),
        services: Arc::new(systole_config::service_names(&startup.configuration.groups)),
        names: Arc::new(
            startup
                .configuration
                .groups
                .iter()
                .filter_map(|g| Some((g.key.clone(), g.name.clone()?)))
                .collect(),
        ),
        nodes: startup.configuration.core.nodes.as_slice().into(),
        page: Some(Arc::new(web_unit::StatusPageUnit::of(startup))),
    }
}

/// Runs the life cycle: read the configuration, take the lock, inspect the groups, execute jobs,
/// shut down.
async fn run<W: GroupExecutor + readiness::RunnerSource>(
    bridge: UnixStream,
    make_executor: impl FnOnce(&StartupMessage, mpsc::UnboundedSender<TaskReport>) -> W,
) -> anyhow::Result<()> {
    let (reader, writer) = bridge.into_split();
    let mut reader = BufReader::new(reader);
    let startup = Arc::new(read_startup_message(&mut reader).await?);
    let (reporter, reports) = mpsc::unbounded_channel();
    let mut group_executor = make_executor(&startup, reporter.clone());
    let _ports = final_heartbeat::hold_ports(&startup);
    let (mut inbox, request_sender, cached_status) = build_inbox(
        &startup,
        reader,
        writer,
        reports,
        &reporter,
        group_executor.runners(),
    )?;
    let log_waiting = || {
        let text = "Waiting for the previous daemon to finish stopping its resources.".into();
        let _ = reporter.send(TaskReport::Log {
            level: LogLevel::Warn,
            text,
        });
    };
    let lock_result = inbox
        .dispatch_during(lock::take(&startup.run_dir, log_waiting))
        .await;
    let (exit_event, _lock) = match lock_result {
        // The heart process exited before this process got the lock, so nothing was started here.
        // The previous hands process stops whatever still runs.
        Err(exit_event) => (exit_event, None),
        Ok(lock) => {
            let lock = lock.with_context(|| {
                format!("cannot create a lock file in {}", startup.run_dir.display())
            })?;
            inbox.identities.begin();
            periods::read(&startup.run_dir, &startup.configuration.groups)
                .into_iter()
                .for_each(|stored| inbox.send_to_heart(ToHeart::Periods(stored)));
            let shutdown = tokio::spawn(shutdown::hand_over(request_sender.clone()));
            tokio::spawn(drill::roll_back(
                startup.run_dir.clone(),
                request_sender.clone(),
                reporter.clone(),
            ));
            start_background_tasks(&startup, &inbox, &reporter);
            let probing = inbox.readiness.start(
                &startup.configuration,
                group_executor.runners(),
                request_sender.clone(),
            );
            let control = tokio::spawn(control::serve(
                startup.run_dir.clone(),
                request_sender,
                cached_status,
                reporter,
                control_context(&startup, &inbox, group_executor.change_tracker()),
            ));
            let exit_event = inspect_and_serve(&mut inbox, &mut group_executor).await;
            drop(probing);
            if matches!(exit_event, InboxEvent::HeartDied) {
                stop_after_heart_crash(&mut inbox, &mut group_executor, &startup).await;
            }
            control.abort();
            shutdown.abort();
            let _ = std::fs::remove_file(control::path(&startup.run_dir));
            let leaves_groups =
                matches!(exit_event, InboxEvent::End) && group_executor.spares_for().is_some();
            if leaves_groups && shutdown::is_under_way().await {
                stop_for_shutdown(&mut inbox, &mut group_executor).await;
            } else if leaves_groups {
                // Flush first: once the heart process exits, a new one may start and read the
                // state.
                inbox.flush_state().await;
                inbox.send_to_heart(ToHeart::Detached);
                while !matches!(inbox.next().await, InboxEvent::HeartDied) {}
                if let AdoptionOutcome::TimedOut { released } =
                    await_adoption(&mut inbox, &mut group_executor, &startup).await
                {
                    report_release(&mut inbox, released);
                }
            }
            (exit_event, Some(lock))
        }
    };
    if matches!(exit_event, InboxEvent::HeartDied) {
        inbox.log.line(
            LogLevel::Crit,
            "Exiting, because the daemon's main process has died. Check that systoled is started again.",
        );
    }
    inbox.notifications.close(FLUSH_TIMEOUT).await;
    tokio::join!(
        inbox.hooks.close(FLUSH_TIMEOUT),
        inbox.group_hooks.close(FLUSH_TIMEOUT)
    );
    inbox.flush_state().await;
    inbox.drain_reports();
    inbox.decisions.write();
    inbox.log.close(FLUSH_TIMEOUT);
    Ok(())
}

/// Starts the tasks that run until the process ends.
fn start_background_tasks(
    startup: &Arc<StartupMessage>,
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
    config_changes::begin(startup, reporter);
    tokio::spawn(checks::open_change::watch(
        startup.run_dir.clone(),
        reporter.clone(),
    ));
    if let Some(nodes) = systole_host::state::restart::take_peers(&startup.run_dir) {
        // The channel closes when the main loop exits.
        let _ = reporter.send(TaskReport::Input(Input::PeersRemembered { nodes }));
    }
    tokio::spawn(checks::keepalived::watch(
        startup.configuration.service_addresses(),
        reporter.clone(),
    ));
    host_names::start(startup);
}

/// Inspects every group, sends `Ready`, then executes requests until the heart process exits.
async fn inspect_and_serve<W: GroupExecutor>(
    inbox: &mut Inbox,
    group_executor: &mut W,
) -> InboxEvent {
    // Apply stored maintenance now, because the heart process may crash again before it sends
    // `Maintain`.
    let stored_maintenance = inbox.maintenance.read();
    if let Some(stored_maintenance) = stored_maintenance
        .as_ref()
        .filter(|stored_maintenance| stored_maintenance.left_ms > 0)
    {
        group_executor.spare(
            &stored_maintenance.groups,
            Duration::from_millis(stored_maintenance.left_ms.into()),
        );
        group_executor.carry_out(GroupRequest::SetMaintenance(stored_maintenance.clone()));
    }
    match inbox.dispatch_during(group_executor.inspect_all()).await {
        Ok(found) => {
            // Tell the heart process each group's interfaces before sending `Ready`, or it could
            // start a group that has no interface yet.
            inbox.drain_reports();
            inbox.kept.inspected(&found);
            inbox
                .gap_statistics
                .all()
                .into_iter()
                .for_each(|gaps| inbox.send_to_heart(ToHeart::Input(gaps)));
            if let Some(stored_maintenance) = stored_maintenance {
                inbox.send_to_heart(ToHeart::Input(Input::MaintenanceLoaded {
                    pause: stored_maintenance,
                }));
            }
            inbox.send_to_heart(ToHeart::Ready { found });
        }
        Err(exit_event) => return exit_event,
    }
    loop {
        let next = match inbox.deferred.pop_front() {
            Some(operation) => InboxEvent::GroupRequest(operation),
            None => inbox.next().await,
        };
        match next {
            InboxEvent::GroupRequest(operation) => {
                inbox.kept.handle(&operation);
                group_executor.carry_out(operation);
            }
            InboxEvent::End | InboxEvent::HeartDied => return next,
        }
    }
}

/// Stops all resources after a crash of the heart process, because no heartbeats tell the peers any
/// more that this node runs them.
async fn stop_after_heart_crash<W: GroupExecutor>(
    inbox: &mut Inbox,
    group_executor: &mut W,
    startup: &StartupMessage,
) {
    let died_at = tokio::time::Instant::now();
    // Heartbeat logs this exact line, and administrators search for it.
    inbox.log.line(
        LogLevel::Crit,
        "Emergency Shutdown: Master Control process died.",
    );
    inbox.log.line(
        LogLevel::Crit,
        "The daemon's main process exited unexpectedly; stopping all resources on this node.",
    );
    inbox.kept.clear();
    // Nothing can interrupt this stop: the socket to the heart process is closed, and signals are
    // only logged.
    let released = inbox
        .dispatch_during(group_executor.release_everything())
        .await;
    inbox.drain_reports();
    let released = match await_adoption(inbox, group_executor, startup).await {
        AdoptionOutcome::NotNeeded => released.is_ok_and(|all| all),
        AdoptionOutcome::Adopted => return,
        AdoptionOutcome::TimedOut { released } => released,
    };
    report_release(inbox, released);
    if !released {
        return;
    }
    let (messages, session) = std::mem::take(&mut inbox.crash_goodbye);
    // After `deadtime` the peers consider this node dead, and a goodbye would briefly revive it.
    if !messages.is_empty() && died_at.elapsed() < startup.configuration.core.timing.deadtime() {
        match final_heartbeat::send_goodbye(startup, messages, session).await {
            Ok(()) => inbox.log.line(LogLevel::Crit, "Notified the peers that all resources on this node are stopped."),
            Err(error) => inbox.log.line(
                LogLevel::Warn,
                &format!(
                    "Cannot notify the peers that all resources are stopped: {error:#}. They will notice the \
                     missing heartbeats instead."
                ),
            ),
        }
    }
}

/// Stops the groups that maintenance would keep running, because no daemon returns to a machine that
/// shuts down. systemd waits for the heart process, so the services can still stop in order.
async fn stop_for_shutdown<W: GroupExecutor>(inbox: &mut Inbox, group_executor: &mut W) {
    inbox.log.line(
        LogLevel::Notice,
        "The machine is shutting down, so its services are stopped despite the maintenance.",
    );
    inbox.kept.clear();
    group_executor.spare(&[], Duration::ZERO);
    // If the heart process stops waiting first, the shutdown itself ends what is left.
    let released = inbox
        .dispatch_during(group_executor.release_everything())
        .await;
    if released.is_ok_and(|all| all) {
        inbox.group_hooks.call_stop();
    }
}

fn report_release(inbox: &mut Inbox, released: bool) {
    inbox.group_hooks.call_stop();
    let text = if released {
        "All resources are stopped."
    } else {
        "Some resources may still be running on this node, so the peers were not asked to take over. Stop those \
         resources manually, then start systoled."
    };
    inbox.log.line(LogLevel::Crit, text);
}

/// The outcome of waiting for a new heart process to adopt the running groups.
enum AdoptionOutcome {
    /// No group had to be kept running.
    NotNeeded,
    /// A new heart process adopted the groups.
    Adopted,
    /// No heart process started in time.
    TimedOut { released: bool },
}

/// Keeps groups running for a new heart process: until maintenance ends, or during a planned
/// restart for as long as the peers wait. Then stops them, because a peer takes over and two nodes
/// must not write to one disk.
async fn await_adoption<W: GroupExecutor>(
    inbox: &mut Inbox,
    group_executor: &mut W,
    startup: &StartupMessage,
) -> AdoptionOutcome {
    let Some(remaining) = group_executor.spares_for() else {
        return AdoptionOutcome::NotNeeded;
    };
    let seconds = remaining.as_secs();
    let text = format!(
        "Services keep running without the daemon for up to {seconds} s, because of a restart or maintenance. If \
         systoled is not back by then, they will be stopped."
    );
    inbox.log.line(LogLevel::Notice, &text);
    let succeeded = maintenance::wait_for_new_heart(&startup.run_dir, inbox.heart_pid, remaining);
    if inbox
        .dispatch_during(succeeded)
        .await
        .is_ok_and(|succeeded| succeeded)
    {
        inbox.log.line(
            LogLevel::Notice,
            "A new systoled has started and adopted the running services.",
        );
        return AdoptionOutcome::Adopted;
    }
    group_executor.spare(&[], Duration::ZERO);
    let released = inbox
        .dispatch_during(group_executor.release_everything())
        .await
        .is_ok_and(|all| all);
    inbox.drain_reports();
    AdoptionOutcome::TimedOut { released }
}

/// Reads the start-up message.
async fn read_startup_message(
    reader: &mut BufReader<tokio::net::unix::OwnedReadHalf>,
) -> anyhow::Result<StartupMessage> {
    let line = lines::next(reader, &mut Vec::new(), STARTUP_MESSAGE_MAX)
        .await
        .context("cannot read from the daemon's main process")?;
    let Some(line) = line else {
        bail!("the daemon's main process exited before sending the configuration")
    };
    match serde_json::from_slice(&line).context(
        "cannot parse the start-up message; the daemon's main process may be a different version",
    )? {
        ToHands::Begin(startup) => Ok(*startup),
        other => bail!(
            "expected the start-up message from the daemon's main process, but received {other:?}"
        ),
    }
}

/// The signals that the hands process handles.
const SIGNALS: [(&str, SignalKind); 4] = [
    ("SIGTERM", SignalKind::terminate()),
    ("SIGINT", SignalKind::interrupt()),
    ("SIGHUP", SignalKind::hangup()),
    ("SIGQUIT", SignalKind::quit()),
];

/// Builds the inbox. Also returns the channels for the control socket, which opens only once the
/// lock is held.
fn build_inbox(
    startup: &StartupMessage,
    reader: BufReader<tokio::net::unix::OwnedReadHalf>,
    writer: tokio::net::unix::OwnedWriteHalf,
    reports: mpsc::UnboundedReceiver<TaskReport>,
    reporter: &mpsc::UnboundedSender<TaskReport>,
    runners: Vec<Arc<executor::GroupRunner>>,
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
        notify::Recipients::new(&startup.configuration, &native::mailto::Mailer::default());
    let key_reloader =
        keys::KeyReloader::new(startup.configuration.protection.clone(), to_heart.clone());
    let known = [
        startup.findings.clone(),
        checks::unreplicated::findings(&startup.configuration),
        checks::no_groups::findings(&startup.configuration),
    ]
    .concat();
    let open_findings = watch::Sender::new(findings::OpenFindings::of(
        known,
        startup.configuration.accepted.clone(),
    ));
    let peer_sender = peer_messages::PeerSender::of(&startup.configuration.core, to_heart.clone());
    let split_brains = split_brain::SplitBrains::open(
        startup,
        peer_sender.clone(),
        open_findings.clone(),
        reporter.clone(),
    );
    let readiness = readiness::Readiness::open(
        startup,
        peer_sender.clone(),
        open_findings.clone(),
        reporter.clone(),
    );
    let arp_suppression = network::ArpSuppression::new(
        &startup.configuration,
        peer_sender.clone(),
        reporter.clone(),
    );
    let channels = notify::NotifyChannels {
        request_sender: request_sender.clone(),
        found: open_findings.subscribe(),
        others: peer_sender,
        history: Arc::clone(&history),
        profiles: readiness.profiles.clone(),
        routes: readiness.routes.clone(),
        reports: reporter.clone(),
    };
    let inbox = Inbox {
        apply: control::apply::ApplyRelay::new(
            startup,
            Arc::clone(&key_reloader),
            to_heart.clone(),
        ),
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
        kept: kept::KeptFile::new(&startup.run_dir),
        periods: periods::start_writer(&startup.run_dir),
        quorum_files: rule::QuorumFiles::new(startup, reporter),
        overrides: persist::overrides::OverridesFile::new(&startup.state_dir, reporter.clone()),
        witness_store: witness_store::serve(&startup.configuration, reporter.clone()),
        witness_host: witness_host::WitnessHost::start(&startup.configuration, reporter.clone()),
        mirror_lags: checks::mirror_lag::MirrorLags::of(&startup.configuration.groups),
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
        split_brains,
        move_steps: switchover::MoveSteps::new(runners, readiness.clone(), reporter.clone()),
        readiness,
        peer_exchange: Arc::new(peer_exchange.with_reports(startup, Arc::clone(&key_reloader))),
        key_reloader,
        history,
        notifications: notify::Notifications::start(startup, recipients, channels),
        found: open_findings,
        decisions: decisions::DecisionLog::open(startup.run_dir.clone()),
        requests,
        signals: signals
            .collect::<std::io::Result<_>>()
            .context("cannot install signal handlers")?,
        crash_goodbye: Default::default(),
        crashed_peers: Default::default(),
        deferred: VecDeque::new(),
    };
    Ok((inbox, request_sender, cached_status))
}
