//! The hands process: runs the resources, writes the logs and serves the control socket, at normal priority.
//!
//! This file contains start-up and shutdown. See `executor` for resources and `inbox` for input.

pub mod agent;
pub mod asides;
pub mod control;
pub mod copy;
pub mod executor;
pub mod fence;
pub mod folder;
pub mod found;
pub mod hooks;
pub mod log;
pub mod native;
pub mod network;
pub mod page;

mod asks;
mod clocks;
pub mod comparing;
mod curl;
pub mod decisions;
pub mod drill;
mod edited;
mod following;
pub mod history;
mod host_names;
mod inbox;
mod keeping;
pub mod keys;
mod last_words;
pub mod lock;
mod memory;
pub mod news;
pub mod notices;
mod outbox;
mod pauses;
mod periods;
mod readiness;
mod record;
mod rule;
mod services;
mod shutdown;
mod silences;
mod split_brain;
mod task;
#[cfg(test)]
pub mod testing;
#[cfg(test)]
pub(crate) mod tests;
mod tick;
mod watching;
pub mod witness_host;
mod work;

use crate::bridge::{Begin, Level, ToHands, ToHeart};
use crate::protocol::lines;
use anyhow::{Context, bail};
use inbox::{Inbox, Next};
use std::collections::VecDeque;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use systole_core::Input;
use systole_sys::spawn::bridge_from_stdin;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use work::{Report, Work};

/// The timeout of each flush at exit. It is longer in unit tests, which read the result from a busy disk.
const PATIENCE: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 2 });
/// How long an idle blocking thread lives. The check of the state directory uses it more often than that.
const THREAD_STAYS: Duration = Duration::from_secs(120);
/// The queue length for control requests.
const REQUESTS: usize = 64;
/// The size limit of the start-up message. The configuration of a thousand groups exceeds 1 MiB.
const BEGIN_MAX: usize = 8 << 20;

/// Runs the hands process. Standard input is the socket to the heart process.
pub fn main() -> ExitCode {
    // Drop the inherited protection from the OOM killer, so that services do not inherit it too.
    let _ = systole_sys::realtime::oom_score_adj(0);
    let ended = bridge_from_stdin().context("cannot connect to the heart process").and_then(|bridge| {
        bridge.set_nonblocking(true)?;
        // Start one blocking thread now and keep it alive. tokio panics if it has none and cannot create one.
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().thread_keep_alive(THREAD_STAYS).build()?;
        drop(runtime.spawn_blocking(|| {}));
        let ended = runtime.block_on(async {
            let bridge = UnixStream::from_std(bridge)?;
            live(bridge, executor).await
        });
        // A hung disk must not prevent the exit.
        runtime.shutdown_timeout(PATIENCE);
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
fn executor(begin: &Begin, reports: mpsc::UnboundedSender<Report>) -> executor::Executor {
    let around = executor::Surroundings { run_dir: Some(begin.run_dir.clone()), ..Default::default() };
    executor::Executor::with(&begin.configuration, reports, &around)
}

/// Collects the state that the control socket needs.
fn beside(begin: &Arc<Begin>, inbox: &Inbox) -> control::Beside {
    control::Beside {
        proves: Some(Arc::clone(&inbox.proves)),
        found: inbox.found.subscribe(),
        fences: inbox.fences.tested(),
        readiness: Some(inbox.readiness.clone()),
        comparing: Some(Arc::clone(&inbox.comparing)),
        ways: Some(inbox.notices.ways()),
        decisions: Some(Arc::clone(&inbox.decisions)),
        safeguards: Some(Arc::new(begin.configuration.safeguards())),
        called: Arc::new(systole_config::called(&begin.configuration.groups)),
        services: Arc::new(systole_config::service_names(&begin.configuration.groups)),
        names: Arc::new(
            begin.configuration.groups.iter().filter_map(|g| Some((g.key.clone(), g.name.clone()?))).collect(),
        ),
        nodes: begin.configuration.core.nodes.as_slice().into(),
        page: Some(Arc::new(page::Serving::of(begin))),
    }
}

/// Runs the life cycle: read the configuration, take the lock, inspect the groups, execute jobs, shut down.
async fn live<W: Work + readiness::Groups>(
    bridge: UnixStream,
    make: impl FnOnce(&Begin, mpsc::UnboundedSender<Report>) -> W,
) -> anyhow::Result<()> {
    let (reading, writing) = bridge.into_split();
    let mut reading = BufReader::new(reading);
    let begin = Arc::new(begin(&mut reading).await?);
    let (reporter, reports) = mpsc::unbounded_channel();
    let mut work = make(&begin, reporter.clone());
    let _ports = last_words::hold_ports(&begin);
    let (mut inbox, asker, known) = sit_down(&begin, reading, writing, reports, &reporter)?;
    let waiting = || {
        let text = "Waiting for the previous daemon to finish stopping its resources.".into();
        let _ = reporter.send(Report::Note { level: Level::Warn, text });
    };
    let taken = inbox.beside(lock::take(&begin.run_dir, waiting)).await;
    let (ended, _lock) = match taken {
        // This process has started nothing. The previous one stops whatever still runs.
        Err(ended) => (ended, None),
        Ok(lock) => {
            let lock = lock.with_context(|| format!("cannot create a lock file in {}", begin.run_dir.display()))?;
            inbox.memory.begin();
            periods::read(&begin.run_dir).into_iter().for_each(|kept| inbox.tell_heart(ToHeart::Periods(kept)));
            let shutdown = tokio::spawn(shutdown::hand_over(asker.clone()));
            tokio::spawn(drill::put_right(begin.run_dir.clone(), asker.clone(), reporter.clone()));
            start_background_tasks(&begin, &inbox, &reporter);
            let probing = inbox.readiness.start(&begin.configuration, work.runners(), asker.clone());
            let control =
                tokio::spawn(control::serve(begin.run_dir.clone(), asker, known, reporter, beside(&begin, &inbox)));
            let ended = look_and_work(&mut inbox, &mut work).await;
            drop(probing);
            if matches!(ended, Next::HeartDied) {
                release(&mut inbox, &mut work, &begin).await;
            }
            control.abort();
            shutdown.abort();
            let _ = std::fs::remove_file(control::path(&begin.run_dir));
            if matches!(ended, Next::End) && work.spares_for().is_some() {
                // Flush first: once the heart process exits, a new one may start and read the state.
                inbox.write_down().await;
                inbox.tell_heart(ToHeart::Stays);
                while !matches!(inbox.next().await, Next::HeartDied) {}
                if let Stay::Over { released } = stay(&mut inbox, &mut work, &begin).await {
                    tell_released(&mut inbox, released);
                }
            }
            (ended, Some(lock))
        }
    };
    if matches!(ended, Next::HeartDied) {
        inbox.log.say(Level::Crit, "Exiting, because the daemon's main process has died.");
    }
    inbox.notices.close(PATIENCE).await;
    inbox.hooks.close(PATIENCE).await;
    inbox.write_down().await;
    inbox.empty_reports();
    inbox.decisions.write();
    inbox.log.close(PATIENCE);
    Ok(())
}

/// Starts the tasks that run until the process ends.
fn start_background_tasks(begin: &Arc<Begin>, inbox: &Inbox, reporter: &mpsc::UnboundedSender<Report>) {
    tokio::spawn(page::serve(page::Serving::of(begin), reporter.clone()));
    tokio::spawn(clocks::watch(Arc::clone(&inbox.comparing), reporter.clone()));
    edited::begin(begin, reporter);
    host_names::start(begin);
}

/// Inspects every group, sends `Ready`, then executes requests until the heart process exits.
async fn look_and_work<W: Work>(inbox: &mut Inbox, work: &mut W) -> Next {
    // Apply stored maintenance now, because the heart process may crash again before it sends `Maintain`.
    let pause = inbox.pauses.read();
    if let Some(pause) = pause.as_ref().filter(|pause| pause.left_ms > 0) {
        work.spare(&pause.groups, Duration::from_millis(pause.left_ms.into()));
    }
    match inbox.beside(work.inspect_all()).await {
        Ok(found) => {
            // Send the address placements before `Ready`, or the core could start a group that has no interface yet.
            inbox.empty_reports();
            inbox.silences.all().into_iter().for_each(|known| inbox.tell_heart(ToHeart::News(known)));
            pause.into_iter().for_each(|pause| inbox.tell_heart(ToHeart::News(Input::Paused { pause })));
            inbox.tell_heart(ToHeart::Ready { found });
        }
        Err(ended) => return ended,
    }
    loop {
        let next = match inbox.held.pop_front() {
            Some(errand) => Next::Errand(errand),
            None => inbox.next().await,
        };
        match next {
            Next::Errand(errand) => work.carry_out(errand),
            Next::End | Next::HeartDied => return next,
        }
    }
}

/// Stops all resources after a crash of the heart process, which no longer renews this node's claims.
async fn release<W: Work>(inbox: &mut Inbox, work: &mut W, begin: &Begin) {
    let died = tokio::time::Instant::now();
    // Heartbeat's line, which people search for.
    inbox.log.say(Level::Crit, "Emergency Shutdown: Master Control process died.");
    inbox.log.say(Level::Crit, "The heart process exited unexpectedly; stopping all resources on this node.");
    // Nothing can interrupt this: the bridge is closed and signals are only logged.
    let released = inbox.beside(work.release_everything()).await;
    inbox.empty_reports();
    let released = match stay(inbox, work, begin).await {
        Stay::Needless => released.is_ok_and(|all| all),
        Stay::Succeeded => return,
        Stay::Over { released } => released,
    };
    tell_released(inbox, released);
    if !released {
        return;
    }
    let (messages, life) = std::mem::take(&mut inbox.last_words);
    // After `deadtime` the peers consider this node dead, and a goodbye would briefly revive it.
    if !messages.is_empty() && died.elapsed() < begin.configuration.core.timing.deadtime() {
        match last_words::say(begin, messages, life).await {
            Ok(()) => inbox.log.say(Level::Crit, "Notified the peers that all resources on this node are stopped."),
            Err(why) => {
                inbox.log.say(Level::Warn, &format!("Cannot notify the peers that all resources are stopped: {why:#}."))
            }
        }
    }
}

fn tell_released(inbox: &mut Inbox, released: bool) {
    let text = if released {
        "All resources are stopped."
    } else {
        "Some resources may still be running on this node, so the peers were not asked to take over."
    };
    inbox.log.say(Level::Crit, text);
}

/// The outcome of waiting for a new heart process to adopt the running groups.
enum Stay {
    /// No group had to be kept running.
    Needless,
    /// A new heart process adopted the groups.
    Succeeded,
    /// No heart process started in time.
    Over { released: bool },
}

/// Keeps groups running for a new heart process: until maintenance ends, or during a planned restart for as long as the
/// peers wait. Then stops them, because a peer takes over and two nodes must not write to one disk.
async fn stay<W: Work>(inbox: &mut Inbox, work: &mut W, begin: &Begin) -> Stay {
    let Some(left) = work.spares_for() else { return Stay::Needless };
    let seconds = left.as_secs();
    let text = format!(
        "Services keep running without the daemon. They will be stopped unless systoled starts within {seconds} s."
    );
    inbox.log.say(Level::Notice, &text);
    let succeeded = pauses::succeeded(&begin.run_dir, inbox.heart, left);
    if inbox.beside(succeeded).await.is_ok_and(|succeeded| succeeded) {
        inbox.log.say(Level::Notice, "A new systoled has started and adopted the running services.");
        return Stay::Succeeded;
    }
    work.spare(&[], Duration::ZERO);
    let released = inbox.beside(work.release_everything()).await.is_ok_and(|all| all);
    inbox.empty_reports();
    Stay::Over { released }
}

/// Reads the start-up message.
async fn begin(reading: &mut BufReader<tokio::net::unix::OwnedReadHalf>) -> anyhow::Result<Begin> {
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
fn sit_down(
    begin: &Begin,
    reading: BufReader<tokio::net::unix::OwnedReadHalf>,
    writing: tokio::net::unix::OwnedWriteHalf,
    reports: mpsc::UnboundedReceiver<Report>,
    reporter: &mpsc::UnboundedSender<Report>,
) -> anyhow::Result<(Inbox, mpsc::Sender<asks::Request>, watch::Receiver<asks::Known>)> {
    let (to_heart, messages) = mpsc::unbounded_channel();
    tokio::spawn(outbox::write(writing, messages));
    let (asker, requests) = mpsc::channel(REQUESTS);
    let (publish, known) = watch::channel(None);
    // Install handlers instead of ignoring the signals, because child processes would inherit ignored ones.
    let signals = SIGNALS.into_iter().map(|(name, kind)| Ok((name, signal(kind)?)));
    let history = history::History::open(begin, to_heart.clone(), reporter.clone());
    let comparing = comparing::Comparing::new(&begin.configuration, to_heart.clone(), Arc::clone(&history));
    let ways = notices::Ways::new(&begin.configuration, &native::mailto::Mailer::default());
    let proves = keys::Proves::new(begin.configuration.protection.clone(), to_heart.clone());
    let found = watch::Sender::new(found::Picture::of(begin.found.clone()));
    let others = asides::Others::of(&begin.configuration.core, to_heart.clone());
    let split_brains = split_brain::SplitBrains::open(begin, others.clone(), found.clone(), reporter.clone());
    let readiness = readiness::Readiness::open(begin, others.clone(), reporter.clone());
    let arp_suppression = network::ArpSuppression::new(&begin.configuration, others.clone(), reporter.clone());
    let reach = notices::Reach { asker: asker.clone(), found: found.subscribe(), others, reports: reporter.clone() };
    let inbox = Inbox {
        heart: std::os::unix::process::parent_id(),
        log: log::Log::open(begin),
        words: news::Words::new(&begin.configuration),
        asks: asks::Asks::new(std::process::id(), publish),
        hooks: hooks::Hooks::start(&begin.configuration, reporter.clone()),
        memory: memory::Memory::new(begin, reporter.clone()),
        silences: silences::Silences::new(begin, reporter.clone()),
        pauses: pauses::Pauses::new(begin, reporter.clone()),
        periods: periods::keeping(&begin.run_dir),
        rule: rule::Rule::new(begin, reporter),
        folder: folder::serve(&begin.configuration, reporter.clone()),
        witness_host: witness_host::WitnessHost::start(&begin.configuration, reporter.clone()),
        fences: fence::Fences::start(&begin.configuration, &begin.state_dir, &asker, reporter),
        record: record::Record::start(begin.record.clone(), reporter.clone()),
        bridge: Some(reading),
        unfinished: Vec::new(),
        neighbours: network::Neighbours::new(&begin.configuration, to_heart.clone()),
        to_heart,
        reports,
        arp_suppression,
        split_brains,
        readiness,
        proves,
        comparing: Arc::new(comparing),
        history,
        notices: notices::Notices::start(ways, reach),
        found,
        decisions: decisions::Decisions::open(begin.run_dir.clone()),
        requests,
        signals: signals.collect::<std::io::Result<_>>().context("cannot install signal handlers")?,
        last_words: Default::default(),
        died: Default::default(),
        held: VecDeque::new(),
    };
    Ok((inbox, asker, known))
}
