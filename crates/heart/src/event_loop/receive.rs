//! Reads each event source of the loop and turns its data into inputs for the core.

use super::{Heart, OWN_ASK};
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

impl Heart {
    /// Receives from these links. If `waited`, they were not polled, so frames are processed with their arrival times.
    pub(super) fn receive_links(&mut self, media: impl IntoIterator<Item = usize>, waited: bool) {
        let mut arrivals = Vec::new();
        let receive = |index| self.media.receive(index, &mut self.session, &mut arrivals);
        let changes = media.into_iter().filter_map(receive).collect();
        if waited {
            arrivals.sort_by_key(|arrival| arrival.at_ns);
        }
        for ReceivedFrame { link, from, at_ns, read } in arrivals {
            if let Ok(Some(heard)) = &read {
                self.check_for_duplicate(&heard.message, from);
            }
            self.batching
                .received(read.as_ref().ok().map(|heard| heard.as_ref().is_some_and(|heard| heard.steady)), at_ns);
            match read {
                Ok(None) => {}
                Ok(Some(heard)) if self.relayed(&heard.message) => {}
                Ok(Some(heard)) => self.handle_message(if waited { at_ns } else { u64::MAX }, link, heard),
                Err((reject, refused)) => {
                    if let Some(RejectedFrame { node, why, placed }) = refused {
                        self.feed(Input::Refused { link: link.clone(), node, why, placed });
                    }
                    if let Some(text) = self.rejects.note(&link, &reject, at_ns) {
                        self.hands.log(LogLevel::Warn, text);
                    }
                }
            }
        }
        self.media_changed(changes);
    }

    pub(super) fn receive_pings(&mut self) {
        for node in self.pings.receive(wait::monotonic_ns()) {
            self.feed(Input::Pinged { node });
        }
    }

    pub(super) fn receive_witness(&mut self) {
        let answers = self.witness.as_mut().map(|way| way.receive(&mut self.session, wait::monotonic_ns()));
        for message in answers.into_iter().flatten() {
            self.feed(Input::Received { link: LinkName::from("witness".to_owned()), message });
        }
    }

    pub(super) fn receive_hands(&mut self) {
        self.hands.write();
        match self.hands.receive() {
            HandsInput::Lines(lines) => {
                if !lines.is_empty() {
                    self.hang.spoke(wait::monotonic_ns());
                }
                lines.into_iter().for_each(|line| self.handle_hands_message(line));
            }
            HandsInput::Gone => self.hands_gone(),
        }
    }

    pub(super) fn hands_gone(&mut self) {
        self.hands.gone(wait::monotonic_ns());
        if self.farewell_ns.is_none() {
            self.feed(Input::HandsDown);
        }
    }

    /// Handles the exit of the hands process without waiting for end of file. A child that is stuck before exec on a
    /// hung disk may keep the bridge open for ever.
    fn hands_ended(&mut self) {
        self.receive_hands();
        if self.hands.fd().is_some() && self.farewell_ns.is_none() {
            self.hands_gone();
        }
    }

    fn handle_hands_message(&mut self, line: ToHeart) {
        match line {
            ToHeart::Ready { found } => {
                self.keeping.renew();
                self.last_words.renew();
                self.resume_neighbour_probes();
                self.feed(Input::HandsUp { found });
                if !std::mem::replace(&mut self.ready, true)
                    && let Some(notifier) = &self.notifier
                {
                    let _ = notifier.send(&[SystemdMessage::Ready, SystemdMessage::Status("sending heartbeats")]);
                }
            }
            ToHeart::Periods(periods) => self.observer.restore(&self.core, periods),
            ToHeart::Stays => self.hands.detach(),
            ToHeart::Input(input) => {
                // These messages prove that the main loop of the hands process runs. A thousand of them may be queued
                // before the liveness response.
                if matches!(input, Input::JobDone { .. } | Input::Reply(NetworkResponse::Probed { .. })) {
                    self.hang.answered();
                }
                self.feed(input);
            }
            ToHeart::Placed { group, interfaces, lacks } => {
                let carrier = |name: String| (name.clone(), self.links.has_carrier(&name));
                let interfaces = interfaces.into_iter().map(carrier).collect();
                self.feed(Input::Placed { group, place: AddressPlacement { interfaces, lacks } });
            }
            ToHeart::Readdressed { interface } => self.media.device_readdressed(&interface),
            ToHeart::Lines { to, body } => self.relay_to_peer(to, body),
            ToHeart::ReadKeys => self.read_keys(),
            ToHeart::Here => self.hang.answered(),
            ToHeart::RecordAgain { lost } => self.recorder.again(lost),
        }
    }

    pub(super) fn handle_signals(&mut self) {
        while let Some(signal) = self.signals.next() {
            match signal {
                Signal::Terminate | Signal::Interrupt => {
                    if let Some(notifier) = &self.notifier {
                        let _ = notifier.send(&[SystemdMessage::Stopping]);
                    }
                    self.feed(Input::Requested { id: OWN_ASK, ask: ClusterRequest::Shutdown });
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
                _ => self
                    .hands
                    .log(LogLevel::Info, "SIGUSR1 and SIGUSR2 are ignored: set the debug level in ha.cf".into()),
            }
        }
    }

    pub(super) fn handle_kernel_events(&mut self) {
        loop {
            match self.watch.next() {
                Ok(Some(KernelEvent::LinkChanged { index, name, carrier, up })) => {
                    let changes = self.links.changed(index, name, carrier && up);
                    self.links_changed(changes);
                }
                Ok(Some(KernelEvent::LinkGone { index, .. })) => {
                    let change = self.links.gone(index);
                    self.links_changed(change);
                }
                Ok(Some(KernelEvent::Overrun)) => self.list_links(),
                Ok(Some(KernelEvent::AddressAdded(_) | KernelEvent::AddressGone(_) | KernelEvent::RouteChanged)) => {}
                Ok(None) => return,
                Err(e) => {
                    self.hands.log(LogLevel::Error, format!("cannot read interface events from the kernel: {e}"));
                    return;
                }
            }
        }
    }

    /// Requests the state of all interfaces, at start-up and after lost events.
    pub(super) fn list_links(&mut self) {
        if let Err(why) = self.links.list(&self.bell) {
            self.hands.log(LogLevel::Error, format!("cannot list the interfaces: {why}"));
        }
    }

    pub(super) fn collect_interface_list(&mut self) {
        self.bell.reset();
        match self.links.listed(&self.bell) {
            Ok(changes) => self.links_changed(changes),
            Err(why) => self.hands.log(LogLevel::Error, format!("cannot list the interfaces: {why}")),
        }
    }

    fn links_changed(&mut self, changes: impl IntoIterator<Item = interfaces::InterfaceChange>) {
        for change in changes {
            match change {
                interfaces::InterfaceChange::Appeared(name) => self.media.device_appeared(&name),
                interfaces::InterfaceChange::Carrier(interface, carrier) => {
                    if carrier {
                        self.media.device_plugged(&interface);
                    }
                    self.feed(Input::CarrierChanged { interface, carrier });
                }
                interfaces::InterfaceChange::Gone(interface) => {
                    let changes = self.media.device_gone(&interface);
                    self.media_changed(changes);
                    self.feed(Input::CarrierChanged { interface, carrier: false });
                }
            }
        }
    }
}
