//! The real-time event loop: wait, detect stalls, feed all input to the core, and execute its
//! output.
//!
//! Nothing here may block, grow without bound, or fork (except to restart the hands process).

mod address_renewal;
mod batching;
mod crash_goodbye;
mod duplicates;
mod hang;
mod observing;
mod phase;
mod receive;
mod rekeying;
mod relaying;
mod reloading;
mod requests;
mod send;
mod stalls;
mod waiting;

use crate::hands::HandsProcess;
use crate::interfaces::InterfaceTracker;
use crate::load::LoadAverage;
use crate::pings::Pinger;
use crate::recorder::{self, Recorder};
use crate::rejects::Rejects;
use crate::watchdog::WatchdogFeeder;
use anyhow::Context;
use std::collections::BTreeMap;
use std::process::ExitCode;
use systole_config::Configuration;
use systole_core::Cluster;
use systole_core::status_tracker::StatusTracker;
use systole_host::config_files::keys::NodeKeys;
use systole_host::links::background::{BackgroundWork, WakeEvent};
use systole_host::links::resolve::ResolverFallback;
use systole_host::links::witness::{WitnessChannel, WitnessEndpoint};
use systole_host::links::{LinkSet, LinkStateChange};
use systole_protocol::bridge::{GroupRequest, LogLevel, ToHands};
use systole_sys::netlink::NetlinkWatch;
use systole_sys::notify::{SystemdMessage, SystemdNotifier};
use systole_sys::signals::SignalPipe;
use systole_sys::wait::{self, TimerFd};
use systole_types::{ClusterResponse, Input, Moment, NodeIdentity, Output, RequestId, Uuid};
use systole_wire::WireSession;
use waiting::EventSource;

/// At shutdown, the time allowed for the hands process to exit and for serial links to drain.
const EXIT_TIMEOUT_NS: u64 = 10_000_000_000;
/// The id of the heart process's own requests to the core. The hands process never uses it.
const OWN_REQUEST: RequestId = RequestId(u64::MAX);

/// The core and all state of the event loop.
pub struct Heart {
    core: Cluster,
    status_tracker: StatusTracker,
    /// The earliest time at which the groups' uptimes and downtimes may be saved again.
    periods_due_ns: u64,
    /// The display name of each group, by key.
    labels: BTreeMap<String, String>,
    configuration: Configuration,
    /// The configuration of a reload, until the core has responded.
    proposed: Option<Configuration>,
    session: WireSession,
    /// A key reload in progress.
    new_keys: Option<BackgroundWork<NodeKeys, anyhow::Error>>,
    link_set: LinkSet,
    /// Decides whether a received frame wakes this process or waits for the next timer.
    batching: batching::ReceiveBatching,
    phase: phase::PhaseAligner,
    pings: Pinger,
    witness: Option<WitnessChannel>,
    hands: HandsProcess,
    signals: SignalPipe,
    watch: NetlinkWatch,
    interfaces: InterfaceTracker,
    /// Signals that background work has finished.
    wake_event: WakeEvent,
    timer: TimerFd,
    load: LoadAverage,
    rejects: Rejects,
    recorder: Recorder,
    notifier: Option<SystemdNotifier>,
    /// The interval of systemd watchdog pings, and when the next one is due.
    systemd_watchdog: Option<(u64, u64)>,
    /// Restarts the machine when the loop hangs.
    watchdog: Option<WatchdogFeeder>,
    ready: bool,
    /// Link changes noticed while sending. The core gets them later in the same iteration.
    changes: Vec<LinkStateChange>,
    /// The timestamp of the input being processed.
    moment_ns: u64,
    /// When the core next needs a tick.
    wake_ns: u64,
    /// The time for which the timer is armed, or 0 after it has fired.
    armed_ns: u64,
    /// A wake-up that is later than this counts as a stall.
    stall_ns: u64,
    /// The renewal state of the service addresses.
    address_renewal: address_renewal::AddressRenewal,
    /// Tracks the notice that the hands process sends to the peers if this process crashes.
    crash_goodbye: crash_goodbye::GoodbyeTracker,
    /// Detects a hung hands process.
    hang: hang::HangDetector,
    /// Rate-limits messages between the hands processes of the nodes.
    relay: relaying::RelayLimiter,
    duplicates: duplicates::Duplicates,
    /// The interfaces on which the hands process probes neighbours.
    probed_interfaces: Vec<String>,
    /// The identity of this node in its messages.
    uuid: Uuid,
    /// The deadline for exiting, set once the core has finished shutting down.
    exit_deadline_ns: Option<u64>,
    _lock: std::fs::File,
}

impl Heart {
    /// Creates the core and the descriptors of the loop.
    ///
    /// # Errors
    /// Fails if the kernel refuses an eventfd, a netlink socket or a timer.
    pub fn new(
        configuration: Configuration,
        session: WireSession,
        identity: NodeIdentity,
        hands: HandsProcess,
        signals: SignalPipe,
        lock: std::fs::File,
    ) -> anyhow::Result<Heart> {
        let now_ns = wait::monotonic_ns();
        let uuid = identity.uuid;
        let wake_event = WakeEvent::new().context("cannot create an eventfd")?;
        let recorder = Recorder::new(
            hands.is_recording(),
            &configuration.core,
            &identity,
            Moment(now_ns),
        );
        let core = Cluster::new(configuration.core.clone(), identity, Moment(now_ns));
        let mut status_tracker = StatusTracker::new(&core, systole_protocol::VERSION);
        status_tracker.use_keys(session.keys().in_use());
        let fallback = ResolverFallback::Stored(hands.state_dir().to_owned());
        Ok(Heart {
            recorder,
            status_tracker,
            periods_due_ns: 0,
            labels: systole_config::labels(&configuration.groups),
            core,
            link_set: LinkSet::new(&configuration, fallback.clone(), wake_event.clone()),
            batching: batching::ReceiveBatching::new(configuration.core.timing.keepalive()),
            phase: phase::PhaseAligner::new(&configuration.core.timing),
            pings: Pinger::new(&configuration.pings, &fallback),
            witness: WitnessEndpoint::of(&configuration)
                .map(|endpoint| WitnessChannel::to(endpoint, fallback)),
            session,
            proposed: None,
            new_keys: None,
            hands,
            signals,
            watch: NetlinkWatch::links().context("cannot open a netlink socket")?,
            interfaces: InterfaceTracker::default(),
            wake_event,
            timer: TimerFd::new().context("cannot create a timer")?,
            load: LoadAverage::open(),
            rejects: Rejects::default(),
            notifier: SystemdNotifier::from_environment().unwrap_or_default(),
            systemd_watchdog: SystemdNotifier::watchdog().map(|span| {
                (
                    u64::try_from(span.as_nanos() / 4).unwrap_or(u64::MAX),
                    now_ns,
                )
            }),
            watchdog: None,
            ready: false,
            changes: Vec::new(),
            moment_ns: now_ns,
            wake_ns: now_ns,
            armed_ns: 0,
            stall_ns: stalls::stall_ns(configuration.core.timing.deadtime()),
            address_renewal: address_renewal::AddressRenewal::new(
                configuration.address_lifetime_s(),
            ),
            crash_goodbye: crash_goodbye::GoodbyeTracker::default(),
            hang: hang::HangDetector::new(configuration.address_lifetime_s(), now_ns),
            relay: relaying::RelayLimiter::default(),
            duplicates: duplicates::Duplicates::new(&configuration.core),
            probed_interfaces: Vec::new(),
            uuid,
            exit_deadline_ns: None,
            _lock: lock,
            configuration,
        })
    }

    /// Runs the loop until shutdown.
    pub fn run(&mut self) -> ExitCode {
        self.list_interfaces();
        self.watchdog = WatchdogFeeder::open(&self.configuration, &mut self.hands);
        loop {
            let now_ns = wait::monotonic_ns();
            let changes = self.link_set.open_due(now_ns);
            self.report_link_changes(changes);
            if let Some(witness) = &mut self.witness {
                witness.maintain(&self.wake_event, now_ns);
            }
            if self.hands_due_ns().is_some_and(|at| at <= now_ns) {
                self.hands.start(now_ns);
            }
            if self.can_exit(now_ns) {
                if let Some(watchdog) = self.watchdog.take() {
                    watchdog.close();
                }
                return ExitCode::SUCCESS;
            }
            let ready = match self.wait(now_ns) {
                Ok(ready) => ready,
                Err(e) => {
                    // The loop cannot continue. The hands process stops all resources when this
                    // process exits.
                    eprintln!("systoled: cannot wait for events: {e}");
                    return ExitCode::FAILURE;
                }
            };
            let previous_beat = self.core.newest_beat();
            self.run_iteration(&ready);
            if matches!(
                ready[..],
                [EventSource::BatchedLinks, EventSource::Timer, ..]
            ) && let Some(by) = self.phase.woke(self.core.newest_beat() != previous_beat)
            {
                self.feed(Input::AdvanceHeartbeats { by });
            }
        }
    }

    /// Returns when to restart the hands process. It is never restarted once the daemon is exiting.
    fn hands_due_ns(&self) -> Option<u64> {
        if self.exit_deadline_ns.is_none() {
            self.hands.start_again_at_ns()
        } else {
            None
        }
    }

    fn run_iteration(&mut self, ready: &[EventSource]) {
        let now_ns = wait::monotonic_ns();
        // Ping the watchdog first: after a pause of the host, systemd may be about to kill this
        // process as hung.
        self.ping_service_watchdog(now_ns);
        let stalled = self.detect_stall(now_ns);
        if self.address_renewal.has_expired(now_ns) && self.core.entitled().next().is_some() {
            self.feed(Input::AddressesExpired);
        }
        for source in ready {
            match source {
                // Re-arming the timer clears its readiness, so it need not be read.
                EventSource::Timer => self.armed_ns = 0,
                EventSource::Signals => self.handle_signals(),
                EventSource::Kernel => self.handle_kernel_events(),
                // Newly opened links are collected before the next wait.
                EventSource::Background => {
                    self.collect_interface_list();
                    self.collect_keys();
                }
                EventSource::Hands => self.receive_hands(),
                EventSource::Link(index) => self.receive_links([*index], false),
                EventSource::BatchedLinks => self.receive_links(
                    self.link_set
                        .readable()
                        .map(|(index, _)| index)
                        .collect::<Vec<_>>(),
                    true,
                ),
                EventSource::Pings => self.receive_pings(),
                EventSource::Witness => self.receive_witness(),
            }
        }
        let changes = self.link_set.flush_all(now_ns);
        self.report_link_changes(changes);
        let changes = std::mem::take(&mut self.changes);
        self.report_link_changes(changes);
        for link in self.link_set.refused() {
            self.feed(Input::Unreachable { link });
        }
        self.poll_serial_power();
        // Every input also advances the core's clock, so a tick is needed only after a stall or
        // when a timer is due.
        if stalled || wait::monotonic_ns() >= self.wake_ns {
            self.feed(Input::Tick);
        }
        self.renew_addresses();
        self.update_crash_goodbye();
        self.supervise_hands(now_ns);
        // Recording entries are buffered until here, so that they cost one write per iteration.
        self.hands.write();
        if let Some(watchdog) = &mut self.watchdog {
            watchdog.feed_if_due(now_ns);
        }
    }

    fn ping_service_watchdog(&mut self, now_ns: u64) {
        if let (Some(notifier), Some((every_ns, due_ns))) =
            (&self.notifier, &mut self.systemd_watchdog)
            && now_ns >= *due_ns
        {
            *due_ns = now_ns.saturating_add(*every_ns);
            // Nothing can be done here if systemd's queue is full.
            let _ = notifier.send(&[SystemdMessage::Watchdog]);
        }
    }

    /// Detects and reports a stall of this process, even within an iteration. The core gets the
    /// stall, then the queued input, then a tick, so that it never mistakes a local stall for a
    /// silent peer.
    fn detect_stall(&mut self, now_ns: u64) -> bool {
        let late_ns = now_ns.saturating_sub(self.wake_ns);
        let stalled = late_ns > self.stall_ns;
        if stalled {
            self.hang.stalled(now_ns);
            self.feed(Input::Stalled {
                for_ms: late_ns.div_ceil(1_000_000),
            });
        }
        stalled
    }

    /// Feeds one input to the core and executes all resulting output.
    fn feed(&mut self, input: Input) {
        self.feed_at(u64::MAX, input);
    }

    /// Feeds an input that arrived at `at_ns`, and executes all resulting output.
    fn feed_at(&mut self, at_ns: u64, input: Input) {
        let is_stall_report = matches!(input, Input::Stalled { .. });
        if !is_stall_report && self.detect_stall(wait::monotonic_ns()) && input == Input::Tick {
            // After a stall, skip the timer tick so that queued input comes first. The next
            // iteration starts immediately.
            return;
        }
        let now = Moment(at_ns.min(wait::monotonic_ns()).max(self.moment_ns));
        self.moment_ns = now.0;
        // Stop recording once the daemon is exiting: the core decides nothing more, and no further
        // entries are written.
        let recorder = if self.exit_deadline_ns.is_none() {
            Some(&mut self.recorder)
        } else {
            None
        };
        let mut turn =
            recorder.and_then(|recorder| recorder.begin(&self.core, &mut self.hands, now, &input));
        let ended_before = self.exit_deadline_ns.is_some();
        self.core.handle(now, input);
        self.status_tracker.observe(&self.core);
        loop {
            let output = self.core.poll();
            recorder::add_output(&mut turn, &output);
            match output {
                Output::SleepUntil(moment) => {
                    self.wake_ns = moment.0;
                    break;
                }
                output => self.execute(output),
            }
        }
        if let Some(turn) = turn {
            self.recorder.end(&mut self.hands, turn);
        }
        self.save_periods();
        self.report_safeguards();
        if self.exit_deadline_ns.is_some() && !ended_before {
            // Tell the hands process to exit only after it has been sent the recording entry for
            // this input.
            self.hands.queue(&ToHands::End);
        }
        self.hands.send();
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Send(message) => self.send_message(&message),
            Output::Run(job) => self.dispatch_job(job),
            Output::Question(request) => self.forward_request(request),
            Output::Report(event) => self.report_event(event),
            Output::Answer {
                id: OWN_REQUEST,
                answer: ClusterResponse::Refused { why },
            } => self.hands.log(LogLevel::Warn, why),
            Output::Answer {
                id: OWN_REQUEST, ..
            } => {}
            Output::Answer { id, answer } => self.answer(id, answer),
            Output::PersistGeneration { generation } => {
                self.hands.queue(&ToHands::PersistGeneration {
                    generation: generation.0,
                })
            }
            Output::PersistPeer {
                node,
                generation,
                sequence,
                unstopped,
            } => {
                self.hands.queue(&ToHands::PersistPeer {
                    node,
                    generation,
                    sequence,
                    unstopped,
                });
            }
            Output::PersistGaps { node, observed } => {
                self.hands.queue(&ToHands::PersistGaps { node, observed })
            }
            Output::PersistMaintenance { pause: maintenance } => {
                self.hands
                    .queue(&ToHands::PersistMaintenance { maintenance });
                // Maintenance changes the lifetime of the addresses.
                self.address_renewal.renew();
            }
            Output::PersistOverrides { overrides } => {
                self.hands.queue(&ToHands::PersistOverrides(overrides))
            }
            Output::PersistRule { agreed } => self.hands.queue(&ToHands::PersistRule(agreed)),
            Output::PersistGrants { records } => self.hands.queue(&ToHands::PersistGrants(records)),
            Output::Steer { group, steer } => self
                .hands
                .queue(&ToHands::GroupRequest(GroupRequest::Steer { group, steer })),
            Output::MoveStep { group, task } => {
                self.hands.queue(&ToHands::MoveStep { group, task })
            }
            Output::DisableAddresses { groups } => self.disable_addresses(groups),
            Output::Reconfigured { result } => self.reconfigured(result),
            Output::Restart { since, lifetime_s } => {
                self.hands
                    .queue(&ToHands::GroupRequest(GroupRequest::LeaveRejoins));
                self.leave_addresses(since, lifetime_s);
                self.exit_deadline_ns = Some(wait::monotonic_ns() + EXIT_TIMEOUT_NS);
            }
            Output::Exit => {
                self.exit_deadline_ns = Some(wait::monotonic_ns() + EXIT_TIMEOUT_NS);
            }
            Output::SleepUntil(_) => {}
        }
    }

    fn supervise_hands(&mut self, now_ns: u64) {
        match self.hang.poll(self.hands.child(), now_ns) {
            hang::LivenessAction::Wait => {}
            hang::LivenessAction::Check => self.hands.queue(&ToHands::LivenessCheck),
            hang::LivenessAction::Hangs { for_ns } => {
                self.hands.kill_hung(for_ns);
                // Do not wait for the killed hands process to exit: a process blocked on a dead
                // disk survives SIGKILL.
                self.hands_gone();
            }
        }
    }

    fn report_link_changes(&mut self, changes: Vec<LinkStateChange>) {
        for LinkStateChange { link, open, why } in changes {
            self.feed(Input::LinkChanged { link, open, why });
        }
    }

    /// Returns true at shutdown, once the hands process has exited and the links have drained, or
    /// on timeout.
    fn can_exit(&mut self, now_ns: u64) -> bool {
        let Some(limit_ns) = self.exit_deadline_ns else {
            return false;
        };
        self.wake_ns = now_ns + 10_000_000;
        (self.hands.reap() && self.link_set.is_flushed()) || now_ns >= limit_ns
    }
}
