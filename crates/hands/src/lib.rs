//! The hands process: runs the resources, writes the logs and serves the control socket, at normal priority.
//!
//! The real-time heart process makes the decisions and starts this process for all work that may block. They exchange
//! JSON lines over a socket, called the bridge. This file contains start-up and shutdown. `inbox` dispatches all input,
//! and `outbox` writes to the bridge. `control` serves the command line. `events`, `log`, `notify` and `hooks` report
//! what happens. `checks` and `readiness` detect problems, which `findings` collects. `persist` writes the state files.
//! The resource drivers are in `systole_drivers`.
#![forbid(unsafe_code)]

// Print macros that survive a closed pipe. Tests keep the standard ones, whose output the harness captures.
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
pub mod lock;
pub mod notify;
mod outbox;
mod readiness;
mod shutdown;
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
use systole_protocol::bridge::{LogLevel, StartupMessage, ToHands, ToHeart};
use systole_sys::spawn::bridge_from_stdin;
use systole_types::Input;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

/// The timeout of each flush at exit. It is longer in unit tests, which read the result from a busy disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 2 });
/// How long an idle blocking thread lives. The check of the state directory uses it more often than that.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(120);
/// The time after which the first inspections and checks have usually finished.
const STARTUP_PERIOD: Duration = Duration::from_secs(5);
/// The queue length for control requests.
const REQUESTS: usize = 64;
/// The size limit of the start-up message. The configuration of a thousand groups exceeds 1 MiB.
const BEGIN_MAX: usize = 8 << 20;

/// Runs the hands process. Standard input is the socket to the heart process.
pub fn main() -> ExitCode {
    // The process was started as /proc/self/exe, so `top` would show it as "exe".
    let _ = rustix::thread::set_name(c"systole-hands");
    // Drop the inherited protection from the OOM killer, so that services do not inherit it too.
    let _ = systole_sys::realtime::oom_score_adj(0);
    let ended = bridge_from_stdin().context("cannot connect to the heart process").and_then(|bridge| {
        bridge.set_nonblocking(true)?;
        // Start one blocking thread now and keep it alive. tokio panics if it has none and cannot create one.
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().thread_keep_alive(THREAD_KEEP_ALIVE).build()?;
        drop(runtime.spawn_blocking(|| {}));
        let ended = runtime.block_on(async {
            let bridge = UnixStream::from_std(bridge)?;
            run(bridge, executor).await
        });
        // A hung disk must not prevent the exit.
        runtime.shutdown_timeout(FLUSH_TIMEOUT);
        ended
    });
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("systole hands: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Makes the executor, which runs the resources.
fn executor(begin: &StartupMessage, reports: mpsc::UnboundedSender<TaskReport>) -> executor::Executor {
    let around = executor::ExecutorOptions { run_dir: Some(begin.run_dir.clone()), ..Default::default() };
    executor::Executor::with(&begin.configuration, reports, &around)
}

/// Collects the state that the control socket needs.
fn control_context(begin: &Arc<StartupMessage>, inbox: &Inbox) -> control::ControlContext {
    control::ControlContext {
        proves: Some(Arc::clone(&inbox.proves)),
        found: inbox.found.subscribe(),
        fences: inbox.fences.tested(),
        readiness: Some(inbox.readiness.clone()),
        comparing: Some(Arc::clone(&inbox.comparing)),
        ways: Some(inbox.notices.ways()),
        decisions: Some(Arc::clone(&inbox.decisions)),
        safeguards: Some(Arc::new(begin.configuration.safeguards())),
        called: Arc::new(systole_config::group_aliases(&begin.configuration.groups)),
        services: Arc::new(systole_config::service_names(&begin.configuration.groups)),
        names: Arc::new(
            begin.configuration.groups.iter().filter_map(|g| Some((g.key.clone(), g.name.clone()?))).collect(),
        ),
        nodes: begin.configuration.core.nodes.as_slice().into(),
        page: Some(Arc::new(web_unit::StatusPageUnit::of(begin))),
    }
}

/// Runs the life cycle: read the configuration, take the lock, inspect the groups, execute jobs, shut down.
async fn run<W: GroupExecutor + readiness::RunnerSource>(
    bridge: UnixStream,
    make: impl FnOnce(&StartupMessage, mpsc::UnboundedSender<TaskReport>) -> W,
) -> anyhow::Result<()> {
    let (reading, writing) = bridge.into_split();
    let mut reading = BufReader::new(reading);
    let begin = Arc::new(begin(&mut reading).await?);
    let (reporter, reports) = mpsc::unbounded_channel();
    let mut work = make(&begin, reporter.clone());
    let _ports = final_heartbeat::hold_ports(&begin);
    let (mut inbox, asker, known) = build_inbox(&begin, reading, writing, reports, &reporter)?;
    let waiting = || {
        let text = "Waiting for the previous daemon to finish stopping its resources.".into();
        let _ = reporter.send(TaskReport::Log { level: LogLevel::Warn, text });
    };
    let taken = inbox.dispatch_during(lock::take(&begin.run_dir, waiting)).await;
    let (ended, _lock) = match taken {
        // This process has started nothing. The previous one stops whatever still runs.
        Err(ended) => (ended, None),
        Ok(lock) => {
            let lock = lock.with_context(|| format!("cannot create a lock file in {}", begin.run_dir.display()))?;
            inbox.memory.begin();
            periods::read(&begin.run_dir).into_iter().for_each(|kept| inbox.send_to_heart(ToHeart::Periods(kept)));
            let shutdown = tokio::spawn(shutdown::hand_over(asker.clone()));
            tokio::spawn(drill::roll_back(begin.run_dir.clone(), asker.clone(), reporter.clone()));
            start_background_tasks(&begin, &inbox, &reporter);
            let probing = inbox.readiness.start(&begin.configuration, work.runners(), asker.clone());
            let control = tokio::spawn(control::serve(
                begin.run_dir.clone(),
                asker,
                known,
                reporter,
                control_context(&begin, &inbox),
            ));
            let ended = inspect_and_serve(&mut inbox, &mut work).await;
            drop(probing);
            if matches!(ended, InboxEvent::HeartDied) {
                release(&mut inbox, &mut work, &begin).await;
            }
            control.abort();
            shutdown.abort();
            let _ = std::fs::remove_file(control::path(&begin.run_dir));
            if matches!(ended, InboxEvent::End) && work.spares_for().is_some() {
                // Flush first: once the heart process exits, a new one may start and read the state.
                inbox.flush_state().await;
                inbox.send_to_heart(ToHeart::Stays);
                while !matches!(inbox.next().await, InboxEvent::HeartDied) {}
                if let AdoptionOutcome::Over { released } = await_adoption(&mut inbox, &mut work, &begin).await {
                    log_release(&mut inbox, released);
                }
            }
            (ended, Some(lock))
        }
    };
    if matches!(ended, InboxEvent::HeartDied) {
        inbox.log.line(LogLevel::Crit, "Exiting, because the daemon's main process has died.");
    }
    inbox.notices.close(FLUSH_TIMEOUT).await;
    inbox.hooks.close(FLUSH_TIMEOUT).await;
    inbox.flush_state().await;
    inbox.drain_reports();
    inbox.decisions.write();
    inbox.log.close(FLUSH_TIMEOUT);
    Ok(())
}

/// Starts the tasks that run until the process ends.
fn start_background_tasks(begin: &Arc<StartupMessage>, inbox: &Inbox, reporter: &mpsc::UnboundedSender<TaskReport>) {
    tokio::spawn(web_unit::serve(web_unit::StatusPageUnit::of(begin), reporter.clone()));
    tokio::spawn(clocks::watch(Arc::clone(&inbox.comparing), reporter.clone()));
    config_changes::begin(begin, reporter);
    host_names::start(begin);
    tokio::spawn(async {
        tokio::time::sleep(STARTUP_PERIOD).await;
        systole_sys::realtime::release_startup_code();
    });
}

/// Inspects every group, sends `Ready`, then executes requests until the heart process exits.
async fn inspect_and_serve<W: GroupExecutor>(inbox: &mut Inbox, work: &mut W) -> InboxEvent {
    // Apply stored maintenance now, because the heart process may crash again before it sends `Maintain`.
    let pause = inbox.pauses.read();
    if let Some(pause) = pause.as_ref().filter(|pause| pause.left_ms > 0) {
        work.spare(&pause.groups, Duration::from_millis(pause.left_ms.into()));
    }
    match inbox.dispatch_during(work.inspect_all()).await {
        Ok(found) => {
            // Send the address placements before `Ready`, or the core could start a group that has no interface yet.
            inbox.drain_reports();
            inbox.silences.all().into_iter().for_each(|known| inbox.send_to_heart(ToHeart::Input(known)));
            if let Some(pause) = pause {
                inbox.send_to_heart(ToHeart::Input(Input::MaintenanceLoaded { pause }));
            }
            inbox.send_to_heart(ToHeart::Ready { found });
        }
        Err(ended) => return ended,
    }
    loop {
        let next = match inbox.held.pop_front() {
            Some(operation) => InboxEvent::GroupRequest(operation),
            None => inbox.next().await,
        };
        match next {
            InboxEvent::GroupRequest(operation) => work.carry_out(operation),
            InboxEvent::End | InboxEvent::HeartDied => return next,
        }
    }
}

/// Stops all resources after a crash of the heart process, which no longer renews this node's claims.
async fn release<W: GroupExecutor>(inbox: &mut Inbox, work: &mut W, begin: &StartupMessage) {
    let died = tokio::time::Instant::now();
    // Heartbeat logs this exact line, and administrators search for it.
    inbox.log.line(LogLevel::Crit, "Emergency Shutdown: Master Control process died.");
    inbox.log.line(LogLevel::Crit, "The heart process exited unexpectedly; stopping all resources on this node.");
    // Nothing can interrupt this: the bridge is closed and signals are only logged.
    let released = inbox.dispatch_during(work.release_everything()).await;
    inbox.drain_reports();
    let released = match await_adoption(inbox, work, begin).await {
        AdoptionOutcome::Needless => released.is_ok_and(|all| all),
        AdoptionOutcome::Succeeded => return,
        AdoptionOutcome::Over { released } => released,
    };
    log_release(inbox, released);
    if !released {
        return;
    }
    let (messages, life) = std::mem::take(&mut inbox.last_words);
    // After `deadtime` the peers consider this node dead, and a goodbye would briefly revive it.
    if !messages.is_empty() && died.elapsed() < begin.configuration.core.timing.deadtime() {
        match final_heartbeat::send_goodbye(begin, messages, life).await {
            Ok(()) => inbox.log.line(LogLevel::Crit, "Notified the peers that all resources on this node are stopped."),
            Err(why) => inbox
                .log
                .line(LogLevel::Warn, &format!("Cannot notify the peers that all resources are stopped: {why:#}.")),
        }
    }
}

fn log_release(inbox: &mut Inbox, released: bool) {
    let text = if released {
        "All resources are stopped."
    } else {
        "Some resources may still be running on this node, so the peers were not asked to take over."
    };
    inbox.log.line(LogLevel::Crit, text);
}

/// The outcome of waiting for a new heart process to adopt the running groups.
enum AdoptionOutcome {
    /// No group had to be kept running.
    Needless,
    /// A new heart process adopted the groups.
    Succeeded,
    /// No heart process started in time.
    Over { released: bool },
}

/// Keeps groups running for a new heart process: until maintenance ends, or during a planned restart for as long as the
/// peers wait. Then stops them, because a peer takes over and two nodes must not write to one disk.
async fn await_adoption<W: GroupExecutor>(inbox: &mut Inbox, work: &mut W, begin: &StartupMessage) -> AdoptionOutcome {
    let Some(left) = work.spares_for() else { return AdoptionOutcome::Needless };
    let seconds = left.as_secs();
    let text = format!(
        "Services keep running without the daemon. They will be stopped unless systoled starts within {seconds} s."
    );
    inbox.log.line(LogLevel::Notice, &text);
    let succeeded = maintenance::wait_for_new_heart(&begin.run_dir, inbox.heart, left);
    if inbox.dispatch_during(succeeded).await.is_ok_and(|succeeded| succeeded) {
        inbox.log.line(LogLevel::Notice, "A new systoled has started and adopted the running services.");
        return AdoptionOutcome::Succeeded;
    }
    work.spare(&[], Duration::ZERO);
    let released = inbox.dispatch_during(work.release_everything()).await.is_ok_and(|all| all);
    inbox.drain_reports();
    AdoptionOutcome::Over { released }
}

/// Reads the start-up message.
async fn begin(reading: &mut BufReader<tokio::net::unix::OwnedReadHalf>) -> anyhow::Result<StartupMessage> {
    let line = lines::next(reading, &mut Vec::new(), BEGIN_MAX).await.context("cannot read from the heart process")?;
    let Some(line) = line else { bail!("the daemon's main process exited before sending the configuration") };
    match serde_json::from_slice(&line)
        .context("cannot parse the start-up message; the daemon's main process may be a different version")?
    {
        ToHands::Begin(begin) => Ok(*begin),
        other => bail!("expected the start-up message from the daemon's main process, but received {other:?}"),
    }
}

/// The signals that the hands process handles.
const SIGNALS: [(&str, SignalKind); 4] = [
    ("SIGTERM", SignalKind::terminate()),
    ("SIGINT", SignalKind::interrupt()),
    ("SIGHUP", SignalKind::hangup()),
    ("SIGQUIT", SignalKind::quit()),
];

/// Builds the inbox. Also returns the channels for the control socket, which opens only once the lock is held.
fn build_inbox(
    begin: &StartupMessage,
    reading: BufReader<tokio::net::unix::OwnedReadHalf>,
    writing: tokio::net::unix::OwnedWriteHalf,
    reports: mpsc::UnboundedReceiver<TaskReport>,
    reporter: &mpsc::UnboundedSender<TaskReport>,
) -> anyhow::Result<(Inbox, mpsc::Sender<requests::HeartRequest>, watch::Receiver<requests::CachedStatus>)> {
    let (to_heart, messages) = mpsc::unbounded_channel();
    tokio::spawn(outbox::write(writing, messages));
    let (asker, requests) = mpsc::channel(REQUESTS);
    let (publish, known) = watch::channel(None);
    // Install handlers instead of ignoring the signals, because child processes would inherit ignored ones.
    let signals = SIGNALS.into_iter().map(|(name, kind)| Ok((name, signal(kind)?)));
    let history = history::EventHistory::open(begin, to_heart.clone(), reporter.clone());
    let comparing = compare::PeerExchange::new(&begin.configuration, to_heart.clone(), Arc::clone(&history));
    let ways = notify::Recipients::new(&begin.configuration, &native::mailto::Mailer::default());
    let proves = keys::KeyReloader::new(begin.configuration.protection.clone(), to_heart.clone());
    let found = watch::Sender::new(findings::OpenFindings::of(begin.found.clone()));
    let others = peer_messages::PeerSender::of(&begin.configuration.core, to_heart.clone());
    let split_brains = split_brain::SplitBrains::open(begin, others.clone(), found.clone(), reporter.clone());
    let readiness = readiness::Readiness::open(begin, others.clone(), reporter.clone());
    let arp_suppression = network::ArpSuppression::new(&begin.configuration, others.clone(), reporter.clone());
    let reach =
        notify::NotifyChannels { asker: asker.clone(), found: found.subscribe(), others, reports: reporter.clone() };
    let inbox = Inbox {
        heart: std::os::unix::process::parent_id(),
        log: log::DaemonLog::open(begin),
        words: events::EventFormatter::new(&begin.configuration),
        asks: requests::PendingRequests::new(std::process::id(), publish),
        hooks: hooks::Hooks::start(&begin.configuration, reporter.clone()),
        memory: peers::IdentityPersister::new(begin, reporter.clone()),
        silences: silences::GapStatistics::new(begin, reporter.clone()),
        pauses: maintenance::MaintenanceFile::new(begin, reporter.clone()),
        periods: periods::keeping(&begin.run_dir),
        rule: rule::QuorumFiles::new(begin, reporter),
        folder: witness_store::serve(&begin.configuration, reporter.clone()),
        witness_host: witness_host::WitnessHost::start(&begin.configuration, reporter.clone()),
        fences: fence::FenceManager::start(&begin.configuration, &begin.state_dir, &asker, reporter),
        record: record::RecordingQueue::start(begin.record.clone(), reporter.clone()),
        bridge: Some(reading),
        unfinished: Vec::new(),
        neighbours: network::NeighbourMonitor::new(&begin.configuration, to_heart.clone()),
        to_heart,
        reports,
        arp_suppression,
        split_brains,
        readiness,
        proves,
        comparing: Arc::new(comparing),
        history,
        notices: notify::Notifications::start(ways, reach),
        found,
        decisions: decisions::DecisionLog::open(begin.run_dir.clone()),
        requests,
        signals: signals.collect::<std::io::Result<_>>().context("cannot install signal handlers")?,
        last_words: Default::default(),
        died: Default::default(),
        held: VecDeque::new(),
    };
    Ok((inbox, asker, known))
}
