//! Reads each event source of the loop and turns its data into inputs for the core.

use super::{Heart, OWN_REQUEST};
use crate::hands::HandsInput;
use crate::interfaces;
use systole_host::links::ReceivedFrame;
use systole_host::links::senders::RejectedFrame;
use systole_protocol::bridge::{LogLevel, ToHeart};
use systole_sys::netlink::KernelEvent;
use systole_sys::notify::SystemdMessage;
use systole_sys::signals::Signal;
use systole_sys::wait;
use systole_types::{AddressPlacement, ClusterRequest, Input, LinkName, NetworkResponse};

/// Fewer reports are cheap enough one by one, which is how the simulator feeds them.
const BATCH_MIN: usize = 8;

impl Heart {
    /// Receives from these links. If `waited`, they were not polled, so frames are processed with
    /// their arrival times.
    pub(super) fn receive_links(&mut self, indexes: impl IntoIterator<Item = usize>, waited: bool) {
        let mut arrivals = Vec::new();
        let receive = |index| {
            self.link_set
                .receive(index, &mut self.session, &mut arrivals)
        };
        let changes = indexes.into_iter().filter_map(receive).collect();
        if waited {
            arrivals.sort_by_key(|arrival| arrival.at_ns);
        }
        for ReceivedFrame {
            link,
            from,
            at_ns,
            read,
        } in arrivals
        {
            if let Ok(Some(received)) = &read {
                self.check_for_duplicate(&received.message, from);
            }
            self.batching.received(
                read.as_ref()
                    .ok()
                    .map(|received| received.as_ref().is_some_and(|received| received.steady)),
                at_ns,
            );
            match read {
                Ok(None) => {}
                Ok(Some(received)) if self.relayed(&received.message, received.encrypted) => {}
                Ok(Some(received)) => {
                    self.handle_message(if waited { at_ns } else { u64::MAX }, link, received)
                }
                Err((reject, refused)) => {
                    if let Some(RejectedFrame {
                        node,
                        why,
                        from_known_address: placed,
                    }) = refused
                    {
                        self.feed(Input::Refused {
                            link: link.clone(),
                            node,
                            why,
                            placed,
                        });
                    }
                    if let Some(text) = self.rejects.note(&link, &reject, at_ns) {
                        self.hands.log(LogLevel::Warn, text);
                    }
                }
            }
        }
        self.report_link_changes(changes);
    }

    pub(super) fn receive_pings(&mut self) {
        for node in self.pings.receive(wait::monotonic_ns()) {
            self.feed(Input::Pinged { node });
        }
    }

    pub(super) fn receive_witness(&mut self) {
        let answers = self
            .witness
            .as_mut()
            .map(|channel| channel.receive(&mut self.session, wait::monotonic_ns()));
        for message in answers.into_iter().flatten() {
            if self.relayed_from_witness(&message) {
                continue;
            }
            self.feed(Input::Received {
                link: LinkName::from("witness".to_owned()),
                message,
            });
        }
    }

    pub(super) fn receive_hands(&mut self) {
        self.hands.write();
        match self.hands.receive() {
            HandsInput::Messages(messages) => {
                if !messages.is_empty() {
                    self.hang.message_received(wait::monotonic_ns());
                }
                self.handle_hands_messages(messages);
            }
            HandsInput::Gone => self.hands_gone(),
        }
    }

    pub(super) fn hands_gone(&mut self) {
        self.hands.gone(wait::monotonic_ns());
        if self.exit_deadline_ns.is_none() {
            self.feed(Input::HandsDown);
        }
    }

    /// Handles the exit of the hands process without waiting for end of file. A child that is stuck
    /// before exec on a hung disk may keep the bridge open for ever.
    fn hands_ended(&mut self) {
        self.receive_hands();
        if self.hands.fd().is_some() && self.exit_deadline_ns.is_none() {
            self.hands_gone();
        }
    }

    /// Handles the messages in order, and collects consecutive reports on groups.
    fn handle_hands_messages(&mut self, messages: Vec<ToHeart>) {
        let mut reports = Vec::new();
        for message in messages {
            match message {
                ToHeart::Input(input) if input.is_group_report() => reports.push(input),
                ToHeart::Placed {
                    group,
                    interfaces,
                    lacks,
                } => {
                    let carrier = |name: String| (name.clone(), self.interfaces.has_carrier(&name));
                    let interfaces = interfaces.into_iter().map(carrier).collect();
                    let placement = AddressPlacement { interfaces, lacks };
                    reports.push(Input::Placed { group, placement });
                }
                other => {
                    self.feed_reports(std::mem::take(&mut reports));
                    self.handle_hands_message(other);
                }
            }
        }
        self.feed_reports(reports);
    }

    fn feed_reports(&mut self, reports: Vec<Input>) {
        // These prove that the main loop of the hands process runs. A thousand of them may be queued
        // before the liveness response.
        let is_result = |input: &Input| {
            matches!(
                input,
                Input::JobDone { .. } | Input::Reply(NetworkResponse::Probed { .. })
            )
        };
        if reports.iter().any(is_result) {
            self.hang.answered();
        }

        if reports.len() >= BATCH_MIN {
            return self.feed(Input::Batch(reports));
        }
        for report in reports {
            self.feed(report);
        }
    }

    fn handle_hands_message(&mut self, message: ToHeart) {
        match message {
            ToHeart::Ready { found } => {
                self.address_renewal.renew();
                self.crash_goodbye.renew();
                self.resume_neighbour_probes();
                self.feed(Input::HandsUp { found });
                if !std::mem::replace(&mut self.ready, true)
                    && let Some(notifier) = &self.notifier
                {
                    let _ = notifier.send(&[
                        SystemdMessage::Ready,
                        SystemdMessage::Status("sending heartbeats"),
                    ]);
                }
            }
            ToHeart::Periods(periods) => self.status_tracker.restore(&self.core, periods),
            ToHeart::Detached => self.hands.detach(),
            ToHeart::Input(input) => self.feed(input),
            // `handle_hands_messages` has turned this into an input.
            ToHeart::Placed { .. } => {}
            ToHeart::Readdressed { interface } => self.link_set.device_readdressed(&interface),
            ToHeart::Lines { to, body } => self.relay_to_peer(to, body),
            ToHeart::ReadKeys => self.read_keys(),
            ToHeart::Reconfigure {
                configuration,
                edited,
            } => self.reconfigure(*configuration, edited),
            ToHeart::Alive => self.hang.answered(),
            ToHeart::RecordAgain { lost } => self.recorder.start_new_file(lost),
        }
    }

    pub(super) fn handle_signals(&mut self) {
        while let Some(signal) = self.signals.next() {
            match signal {
                Signal::Terminate | Signal::Interrupt => {
                    if let Some(notifier) = &self.notifier {
                        let _ = notifier.send(&[SystemdMessage::Stopping]);
                    }
                    self.feed(Input::Requested {
                        id: OWN_REQUEST,
                        request: ClusterRequest::Shutdown,
                    });
                }
                Signal::Child if self.hands.reap() => self.hands_ended(),
                Signal::Child => {}
                Signal::HangUp => {
                    self.hands.log(
                        LogLevel::Info,
                        "SIGHUP: reloading authkeys. To reload ha.cf and haresources, run: systole reload".into(),
                    );
                    self.read_keys();
                }
                _ => self.hands.log(
                    LogLevel::Info,
                    "SIGUSR1 and SIGUSR2 are ignored: set the debug level in ha.cf".into(),
                ),
            }
        }
    }

    pub(super) fn handle_kernel_events(&mut self) {
        loop {
            match self.watch.next() {
                Ok(Some(KernelEvent::LinkChanged {
                    index,
                    name,
                    carrier,
                    up,
                })) => {
                    let changes = self.interfaces.changed(index, name, carrier && up);
                    self.interfaces_changed(changes);
                }
                Ok(Some(KernelEvent::LinkGone { index, .. })) => {
                    let change = self.interfaces.gone(index);
                    self.interfaces_changed(change);
                }
                Ok(Some(KernelEvent::Overrun)) => self.list_interfaces(),
                Ok(Some(
                    KernelEvent::AddressAdded(_)
                    | KernelEvent::AddressGone(_)
                    | KernelEvent::RouteChanged,
                )) => {}
                Ok(None) => return,
                Err(e) => {
                    self.hands.log(
                        LogLevel::Error,
                        format!(
                            "cannot read interface events from the kernel: {e}. A lost carrier may go unnoticed. If \
                         this recurs, run: systole restart"
                        ),
                    );
                    return;
                }
            }
        }
    }

    /// Requests the state of all interfaces, at start-up and after lost events.
    pub(super) fn list_interfaces(&mut self) {
        if let Err(why) = self.interfaces.list(&self.wake_event) {
            self.hands.log(
                LogLevel::Error,
                format!(
                    "cannot list the interfaces: {why}. A lost carrier may go unnoticed. If this recurs, run: systole \
                 restart"
                ),
            );
        }
    }

    pub(super) fn collect_interface_list(&mut self) {
        self.wake_event.reset();
        match self.interfaces.listed(&self.wake_event) {
            Ok(changes) => self.interfaces_changed(changes),
            Err(why) => self.hands.log(
                LogLevel::Error,
                format!(
                    "cannot list the interfaces: {why}. A lost carrier may go unnoticed. If this recurs, run: systole \
                 restart"
                ),
            ),
        }
    }

    fn interfaces_changed(
        &mut self,
        changes: impl IntoIterator<Item = interfaces::InterfaceChange>,
    ) {
        for change in changes {
            match change {
                interfaces::InterfaceChange::Appeared(name) => self.link_set.device_appeared(&name),
                interfaces::InterfaceChange::Carrier(interface, carrier) => {
                    if carrier {
                        self.link_set.device_plugged(&interface);
                    }
                    self.feed(Input::CarrierChanged { interface, carrier });
                }
                interfaces::InterfaceChange::Gone(interface) => {
                    let changes = self.link_set.device_gone(&interface);
                    self.report_link_changes(changes);
                    self.feed(Input::CarrierChanged {
                        interface,
                        carrier: false,
                    });
                }
            }
        }
    }
}
