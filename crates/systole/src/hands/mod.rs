//! hands: the ordinary process beside heart. It runs the resources, writes the logs, answers people.
//! Here is the order of its life; not how a resource is run (executor) nor what comes in (inbox).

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

/// How long the end may wait for a disk, each time. Unit tests read what was written, on a disk that other tests keep busy.
const PATIENCE: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 2 });
/// A thread that has nothing to do; the state directory is looked at more often.
const THREAD_STAYS: Duration = Duration::from_secs(120);
/// Questions that wait for the main loop.
const REQUESTS: usize = 64;
/// The first line of the bridge holds the whole configuration: a thousand groups with their services are more than a MiB.
const BEGIN_MAX: usize = 8 << 20;

/// Runs hands on the bridge that heart put on standard input.
pub fn main() -> ExitCode {
    // Heart's protection against the out-of-memory killer is not for us, nor for the services that inherit from us.
    let _ = systole_sys::realtime::oom_score_adj(0);
    let ended = bridge_from_stdin().context("cannot connect to the heart process").and_then(|bridge| {
        bridge.set_nonblocking(true)?;
        // One thread for work that blocks is there from the beginning, and used at least each half minute: where none can be made,
        // because the machine has no room for more, tokio would panic without any.
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().thread_keep_alive(THREAD_STAYS).build()?;
        drop(runtime.spawn_blocking(|| {}));
        let ended = runtime.block_on(async {
            let bridge = UnixStream::from_std(bridge)?;
            live(bridge, executor).await
        });
        // A disk that hangs must not keep a process whose work is done.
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

/// What the control socket tells beside heart's answers.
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

/// One life: begin, wait for the lock, look, work, end.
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
        // Nothing was begun here yet: whatever still runs belongs to the older hands, which releases it.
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
                // Once heart is gone another one may start here and read it.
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

/// Says `Ready` after a look at every group, then works until heart ends.
async fn look_and_work<W: Work>(inbox: &mut Inbox, work: &mut W) -> Next {
    // Heart may die again before it can say so.
    let pause = inbox.pauses.read();
    if let Some(pause) = pause.as_ref().filter(|pause| pause.left_ms > 0) {
        work.spare(&pause.groups, Duration::from_millis(pause.left_ms.into()));
    }
    match inbox.beside(work.inspect_all()).await {
        Ok(found) => {
            // Where addresses belong, too: without that heart would have a group started that has no place yet.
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

/// Heart is gone and refreshes nothing any more: nothing of ours may go on running.
async fn release<W: Work>(inbox: &mut Inbox, work: &mut W, begin: &Begin) {
    let died = tokio::time::Instant::now();
    // Heartbeat's line, which people search for.
    inbox.log.say(Level::Crit, "Emergency Shutdown: Master Control process died.");
    inbox.log.say(Level::Crit, "The heart process exited unexpectedly; stopping all resources on this node.");
    // With heart gone nothing can interrupt this: the bridge is closed and signals are only noted.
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
    // Later than that they have their verdict, and would only see this node come back to leave.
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

/// What became of that which runs on for the next heart.
enum Stay {
    /// There is none.
    Needless,
    /// The next heart has it.
    Succeeded,
    /// None came before the end.
    Over { released: bool },
}

/// Without heart, what is under maintenance runs on for the next one, up to the end of that, and after a planned restart everything,
/// for as long as the others wait. Longer it must not: another node takes it then, and two would write to one disk.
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

/// The first line of the bridge.
async fn begin(reading: &mut BufReader<tokio::net::unix::OwnedReadHalf>) -> anyhow::Result<Begin> {
    let line = lines::next(reading, &mut Vec::new(), BEGIN_MAX).await.context("cannot read from the heart process")?;
    let Some(line) = line else { bail!("the heart process exited before sending the configuration") };
    match serde_json::from_slice(&line)
        .context("cannot parse the start-up message; the heart process may be a different version")?
    {
        ToHands::Begin(begin) => Ok(*begin),
        other => bail!("expected the start-up message from the heart process, but received {other:?}"),
    }
}

/// The signals that the hands process handles.
const SIGNALS: [(&str, SignalKind); 4] = [
    ("SIGTERM", SignalKind::terminate()),
    ("SIGINT", SignalKind::interrupt()),
    ("SIGHUP", SignalKind::hangup()),
    ("SIGQUIT", SignalKind::quit()),
];

/// Opens everything that comes in; what belongs to the control socket is handed back until the lock is ours.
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
    // Handlers, not "ignore": what is ignored here would be ignored by every script and service started from here.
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
