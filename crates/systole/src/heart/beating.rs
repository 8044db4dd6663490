//! The real-time event loop: wait, detect stalls, feed all input to the core, and execute its output.
//!
//! Nothing here may block, grow without bound, or fork (except to restart the hands process).

mod dozing;
mod duplicates;
mod errands;
mod hang;
mod keeping;
mod last_words;
mod listening;
mod observing;
mod rekeying;
mod relaying;
mod saying;
mod stalls;
mod waiting;

use super::hands::Hands;
use super::links::Links;
use super::load::Load;
use super::pings::Pings;
use super::recorder::{self, Recorder};
use super::rejects::Rejects;
use super::watchdog::Watchdog;
use crate::bridge::{Errand, Level, ToHands};
use crate::files::keys::OfNode;
use crate::media::background::{Background, Bell};
use crate::media::resolve::Fallback;
use crate::media::witness::{Place, Way};
use crate::media::{Change, Media};
use anyhow::Context;
use std::collections::BTreeMap;
use std::process::ExitCode;
use systole_config::Configuration;
use systole_core::observer::Observer;
use systole_core::{Answer, AskId, Cluster, Identity, Input, Moment, Output, Uuid};
use systole_sys::netlink::Watch;
use systole_sys::notify::{Notice, Notifier};
use systole_sys::signals::Signals;
use systole_sys::wait::{self, Timer};
use systole_wire::Session;
use waiting::Source;

/// The time after the goodbye for the hands process to exit and serial links to drain.
const FAREWELL_NS: u64 = 10_000_000_000;
/// The id of the heart process's own requests to the core. The hands process never uses it.
const OWN_ASK: AskId = AskId(u64::MAX);

/// The core and all state of the event loop.
pub struct Heart {
    core: Cluster,
    observer: Observer,
    /// The earliest time to send the groups' periods to the hands process again.
    periods_due_ns: u64,
    /// The display name of each group, by key.
    labels: BTreeMap<String, String>,
    configuration: Configuration,
    session: Session,
    /// A key reload in progress.
    new_keys: Option<Background<OfNode, anyhow::Error>>,
    media: Media,
    /// Whether frames wake this process.
    doze: dozing::Doze,
    pings: Pings,
    witness: Option<Way>,
    hands: Hands,
    signals: Signals,
    watch: Watch,
    links: Links,
    /// Signals that background work has finished.
    bell: Bell,
    timer: Timer,
    load: Load,
    rejects: Rejects,
    recorder: Recorder,
    notifier: Option<Notifier>,
    /// The interval of systemd watchdog pings, and when the next one is due.
    signs: Option<(u64, u64)>,
    /// Restarts the machine when the loop hangs.
    device: Option<Watchdog>,
    ready: bool,
    /// Link changes noticed while sending. The core gets them later in the same iteration.
    changes: Vec<Change>,
    /// The timestamp of the input being processed.
    moment_ns: u64,
    /// When the core next needs a tick.
    wake_ns: u64,
    /// The time for which the timer is armed, or 0 after it has fired.
    armed_ns: u64,
    /// A wake-up that is later than this counts as a stall.
    stall_ns: u64,
    /// The renewal state of the service addresses.
    keeping: keeping::Keeping,
    /// The goodbye that the hands process sends if this process crashes.
    last_words: last_words::LastWords,
    /// Detects a hung hands process.
    hang: hang::Hang,
    /// Rate-limits messages between the hands processes of the nodes.
    relay: relaying::Relay,
    duplicates: duplicates::Duplicates,
    /// The interfaces on which the hands process probes neighbours.
    looks_on: Vec<String>,
    /// The identity of this node in its messages.
    uuid: Uuid,
    /// The deadline for exiting, set once the goodbye has been sent.
    farewell_ns: Option<u64>,
    _lock: std::fs::File,
}

impl Heart {
    /// Creates the core and the descriptors of the loop.
    ///
    /// # Errors
    /// Fails if the kernel refuses an eventfd, a netlink socket or a timer.
    pub fn new(
        configuration: Configuration,
        session: Session,
        identity: Identity,
        hands: Hands,
        signals: Signals,
        lock: std::fs::File,
    ) -> anyhow::Result<Heart> {
        let now_ns = wait::monotonic_ns();
        let uuid = identity.uuid;
        let bell = Bell::new().context("cannot create an eventfd")?;
        let recorder = Recorder::new(hands.is_recording(), &configuration.core, &identity, Moment(now_ns));
        let core = Cluster::new(configuration.core.clone(), identity, Moment(now_ns));
        let mut observer = Observer::new(&core, crate::VERSION);
        observer.use_keys(session.keys().in_use());
        let fallback = Fallback::Stored(hands.state_dir().to_owned());
        Ok(Heart {
            recorder,
            observer,
            periods_due_ns: 0,
            labels: systole_config::labels(&configuration.groups),
            core,
            media: Media::new(&configuration, fallback.clone(), bell.clone()),
            doze: dozing::Doze::new(configuration.core.timing.keepalive()),
            pings: Pings::new(&configuration.pings, &fallback),
            witness: Place::of(&configuration).map(|place| Way::to(place, fallback)),
            session,
            new_keys: None,
            hands,
            signals,
            watch: Watch::links().context("cannot open a netlink socket")?,
            links: Links::default(),
            bell,
            timer: Timer::new().context("cannot create a timer")?,
            load: Load::open(),
            rejects: Rejects::default(),
            notifier: Notifier::from_environment().unwrap_or_default(),
            signs: Notifier::watchdog().map(|span| (u64::try_from(span.as_nanos() / 4).unwrap_or(u64::MAX), now_ns)),
            device: None,
            ready: false,
            changes: Vec::new(),
            moment_ns: now_ns,
            wake_ns: now_ns,
            armed_ns: 0,
            stall_ns: stalls::stall_ns(configuration.core.timing.deadtime()),
            keeping: keeping::Keeping::new(configuration.address_lifetime_s()),
            last_words: last_words::LastWords::default(),
            hang: hang::Hang::new(configuration.address_lifetime_s(), now_ns),
            relay: relaying::Relay::default(),
            duplicates: duplicates::Duplicates::new(&configuration.core),
            looks_on: Vec::new(),
            uuid,
            farewell_ns: None,
            _lock: lock,
            configuration,
        })
    }

    /// Runs the loop until shutdown.
    pub fn beat(&mut self) -> ExitCode {
        self.list_links();
        self.device = Watchdog::open(&self.configuration, &mut self.hands);
        loop {
            let now_ns = wait::monotonic_ns();
            let changes = self.media.open_due(now_ns);
            self.media_changed(changes);
            self.witness.iter_mut().for_each(|way| way.look_after(&self.bell, now_ns));
            if self.hands_due_ns().is_some_and(|at| at <= now_ns) {
                self.hands.start(now_ns);
            }
            if self.is_over(now_ns) {
                if let Some(device) = self.device.take() {
                    device.close();
                }
                return ExitCode::SUCCESS;
            }
            let ready = match self.wait(now_ns) {
                Ok(ready) => ready,
                Err(e) => {
                    // The loop cannot continue. The hands process stops all resources when this process exits.
                    eprintln!("systoled: cannot wait for events: {e}");
                    return ExitCode::FAILURE;
                }
            };
            self.turn(&ready);
        }
    }

    /// Returns when to restart the hands process. It is never restarted after the goodbye.
    fn hands_due_ns(&self) -> Option<u64> {
        if self.farewell_ns.is_none() { self.hands.start_again_at_ns() } else { None }
    }

    fn turn(&mut self, ready: &[Source]) {
        let now_ns = wait::monotonic_ns();
        // Ping the watchdog first: after a pause of the host, systemd may be about to kill this process as hung.
        self.give_sign(now_ns);
        let slept = self.has_slept(now_ns);
        if self.keeping.lapsed(now_ns) && self.core.entitled().next().is_some() {
            self.feed(Input::Lapsed);
        }
        for source in ready {
            match source {
                // Re-arming the timer clears its readiness, so it need not be read.
                Source::Timer => self.armed_ns = 0,
                Source::Signals => self.hear_signals(),
                Source::Kernel => self.hear_kernel(),
                // Newly opened links are collected before the next wait.
                Source::Background => {
                    self.hear_list();
                    self.hear_keys();
                }
                Source::Hands => self.hear_hands(),
                Source::Medium(index) => self.hear_media([*index], false),
                Source::Unwatched => {
                    self.hear_media(self.media.readable().map(|(index, _)| index).collect::<Vec<_>>(), true)
                }
                Source::Pings => self.hear_pings(),
                Source::Witness => self.hear_witness(),
            }
        }
        let changes = self.media.flush_all(now_ns);
        self.media_changed(changes);
        let changes = std::mem::take(&mut self.changes);
        self.media_changed(changes);
        for link in self.media.refused() {
            self.feed(Input::Unreachable { link });
        }
        self.hear_powers();
        // Every input also advances the core's clock, so a tick is needed only after a stall or when a timer is due.
        if slept || wait::monotonic_ns() >= self.wake_ns {
            self.feed(Input::Tick);
        }
        self.keep_addresses();
        self.leave_last_words();
        self.look_after_hands(now_ns);
        // Recording entries are buffered until here, so that they cost one write per iteration.
        self.hands.write();
        if let Some(device) = &mut self.device {
            device.turned(now_ns);
        }
    }

    fn give_sign(&mut self, now_ns: u64) {
        if let (Some(notifier), Some((every_ns, due_ns))) = (&self.notifier, &mut self.signs)
            && now_ns >= *due_ns
        {
            *due_ns = now_ns.saturating_add(*every_ns);
            // Nothing can be done here if systemd's queue is full.
            let _ = notifier.say(&[Notice::Watchdog]);
        }
    }

    /// Detects and reports a stall of this process, even within an iteration. The core gets the stall, then the queued
    /// input, then a tick, so that it never mistakes a local stall for a silent peer.
    fn has_slept(&mut self, now_ns: u64) -> bool {
        let late_ns = now_ns.saturating_sub(self.wake_ns);
        let slept = late_ns > self.stall_ns;
        if slept {
            self.hang.slept(now_ns);
            self.feed(Input::Stalled { for_ms: late_ns.div_ceil(1_000_000) });
        }
        slept
    }

    /// Feeds one input to the core and executes all resulting output.
    fn feed(&mut self, input: Input) {
        self.feed_at(u64::MAX, input);
    }

    /// Feeds an input that arrived at `at_ns`, and executes all resulting output.
    fn feed_at(&mut self, at_ns: u64, input: Input) {
        let told = matches!(input, Input::Stalled { .. });
        if !told && self.has_slept(wait::monotonic_ns()) && input == Input::Tick {
            // Skip the tick so that queued input comes first. The next iteration starts immediately.
            return;
        }
        let now = Moment(at_ns.min(wait::monotonic_ns()).max(self.moment_ns));
        self.moment_ns = now.0;
        // Stop recording after the goodbye: nothing more is decided, and the hands process writes no more.
        let recorder = if self.farewell_ns.is_none() { Some(&mut self.recorder) } else { None };
        let mut turn = recorder.and_then(|recorder| recorder.begin(&self.core, &mut self.hands, now, &input));
        let ended_before = self.farewell_ns.is_some();
        self.core.handle(now, input);
        self.observer.observe(&self.core);
        loop {
            let output = self.core.poll();
            recorder::keep(&mut turn, &output);
            match output {
                Output::SleepUntil(moment) => {
                    self.wake_ns = moment.0;
                    break;
                }
                output => self.carry_out(output),
            }
        }
        if let Some(turn) = turn {
            self.recorder.end(&mut self.hands, turn);
        }
        self.keep_periods();
        self.report_safeguards();
        if self.farewell_ns.is_some() && !ended_before {
            // `End` must follow the recording entry of this input.
            self.hands.say(&ToHands::End);
        }
        self.hands.send();
    }

    fn carry_out(&mut self, output: Output) {
        match output {
            Output::Say(message) => self.say(&message),
            Output::Do(job) => self.give_out(job),
            Output::Question(question) => self.ask_hands(question),
            Output::Tell(event) => self.report_event(event),
            Output::Answer { id: OWN_ASK, answer: Answer::Refused { why } } => self.hands.log(Level::Warn, why),
            Output::Answer { id: OWN_ASK, .. } => {}
            Output::Answer { id, answer } => self.answer(id, answer),
            Output::Remember { generation } => self.hands.say(&ToHands::Remember { generation: generation.0 }),
            Output::RememberPeer { node, generation, sequence, unstopped } => {
                self.hands.say(&ToHands::RememberPeer { node, generation, sequence, unstopped });
            }
            Output::RememberGaps { node, observed } => self.hands.say(&ToHands::RememberGaps { node, observed }),
            Output::RememberPause { pause } => {
                self.hands.say(&ToHands::RememberPause { pause });
                // Maintenance changes the lifetime of the addresses.
                self.keeping.renew();
            }
            Output::RememberRule { agreed } => self.hands.say(&ToHands::RememberRule(agreed)),
            Output::RememberRights { records } => self.hands.say(&ToHands::RememberRights(records)),
            Output::Steer { group, steer } => self.hands.say(&ToHands::Errand(Errand::Steer { group, steer })),
            Output::Withhold { groups } => self.withhold(groups),
            Output::Restart { since, lifetime_s } => {
                self.leave_addresses(since, lifetime_s);
                self.farewell_ns = Some(wait::monotonic_ns() + FAREWELL_NS);
            }
            Output::Exit => {
                self.farewell_ns = Some(wait::monotonic_ns() + FAREWELL_NS);
            }
            Output::SleepUntil(_) => {}
        }
    }

    fn look_after_hands(&mut self, now_ns: u64) {
        match self.hang.look(self.hands.child(), now_ns) {
            hang::Verdict::Wait => {}
            hang::Verdict::Ask => self.hands.say(&ToHands::Hello),
            hang::Verdict::Hangs { for_ns } => {
                self.hands.hangs(for_ns);
                // Do not wait for its exit: a process blocked on a dead disk survives SIGKILL.
                self.hands_gone();
            }
        }
    }

    fn media_changed(&mut self, changes: Vec<Change>) {
        for Change { link, open, why } in changes {
            self.feed(Input::LinkChanged { link, open, why });
        }
    }

    /// Returns true after the goodbye, once the hands process has exited and the links have drained, or on timeout.
    fn is_over(&mut self, now_ns: u64) -> bool {
        let Some(limit_ns) = self.farewell_ns else { return false };
        self.wake_ns = now_ns + 10_000_000;
        (self.hands.reap() && self.media.is_flushed()) || now_ns >= limit_ns
    }
}
