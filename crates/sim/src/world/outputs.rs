//! Passes inputs to the cores and carries out their outputs.

use crate::actions::PendingWrite;
use crate::actions::witness::SimStoreOperation;
use crate::node::QueuedInput;
use crate::node::logic::NodeLogic;
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::{Event, Input, NetworkRequest, Output};

/// More outputs than this for one input indicate an endless loop.
const OUTPUTS_MAX: usize = 10_000;

/// Is the event only about single heartbeats, links or the start of the hands process?
fn is_routine(event: &Event) -> bool {
    matches!(
        event,
        Event::LinkUp { .. }
            | Event::LinkDead { .. }
            | Event::LateBeat { .. }
            | Event::MediumOpen { .. }
            | Event::PacketsLost { .. }
            | Event::PacketsComplete { .. }
            | Event::HandsUp
            | Event::Carrier { .. }
    )
}

impl SimWorld {
    /// Passes an input to a core, or adds it to the batch of reports.
    pub(crate) fn input(&mut self, index: usize, input: Input) {
        if let Input::JobDone { id, group, .. } = &input
            && let Some(observer) = self.observer(index)
        {
            observer.job_done(*group, *id);
        }
        if let Some(window) = self.batch_window
            && input.is_group_report()
        {
            self.nodes[index].batch.push(input);
            return self.push(self.now + window, ScheduledEvent::BatchDue { node: index });
        }
        // Frames and timers do not cross the bridge, so they may overtake the reports.
        if !matches!(input, Input::Received { .. } | Input::Tick) {
            self.deliver_batch(index);
        }
        self.deliver_input(index, input);
    }

    pub(super) fn deliver_batch(&mut self, index: usize) {
        if !self.nodes[index].batch.is_empty() {
            let reports = std::mem::take(&mut self.nodes[index].batch);
            self.deliver_input(index, Input::Batch(reports));
        }
    }

    /// Passes an input to a core, or queues it while the heart process is stalled.
    fn deliver_input(&mut self, index: usize, input: Input) {
        self.idle.note_input(&input, self.now);
        let node = &mut self.nodes[index];
        if node.paused_until.is_some() {
            node.waiting.push(QueuedInput::Input(input));
            return;
        }
        match &input {
            Input::Batch(reports) => reports.iter().for_each(|it| self.note_work(index, it)),
            input => self.note_work(index, input),
        }
        let node = &mut self.nodes[index];
        let Some(core) = node.core.as_mut() else {
            return;
        };
        if let Some(tape) = &mut self.recorder {
            tape.record_input(index, node.clock.shows(self.now), &input);
        }
        core.handle(node.clock.shows(self.now), input);
        if self.is_watched {
            self.track_status(index);
        }
        self.note_maintenance(index);
        self.drain(index);
    }

    /// Carries out the outputs of a core until it sleeps.
    pub(crate) fn drain(&mut self, index: usize) {
        for _ in 0..OUTPUTS_MAX {
            let node = &mut self.nodes[index];
            let Some(core) = node.core.as_mut() else {
                return;
            };
            let output = core.poll();
            if let Some(tape) = &mut self.recorder {
                tape.record_output(index, core, &output);
            }
            match output {
                Output::SleepUntil(at) => {
                    // Convert the core's wake-up time to simulation time only if it has changed. It
                    // stays the same after a duplicate frame.
                    if (node.wake_cache.0, node.wake_cache.1) != (at, node.clock.frozen_ns) {
                        node.wake_cache = (at, node.clock.frozen_ns, node.clock.reaches(at));
                    }
                    node.wake = node.wake_cache.2;
                    return;
                }
                output => self.carry_out(index, output),
            }
        }
        self.oracle.endless_loop(self.now, &self.nodes[index].name);
    }

    fn carry_out(&mut self, index: usize, output: Output) {
        self.note(index, &output);
        if self.idle.enabled {
            self.idle
                .note_output(&output, self.last_sent[index].as_ref(), self.now);
        }
        self.quiet &= matches!(output, Output::Send(_));
        match output {
            Output::Send(message) => {
                let newest = self.nodes[index]
                    .core
                    .as_ref()
                    .and_then(NodeLogic::newest_beat);
                self.renew_addresses(index, &message);
                if !self.rehearses {
                    self.oracle.note_sent(index, &message, newest, self.now);
                    self.check_claims(index, &message);
                }
                self.send(index, &message);
                self.send_to_witness(index, &message);
            }
            Output::Run(job) => self.begin_job(index, job),
            Output::Question(NetworkRequest::Probe { group, span_ms }) => {
                self.begin_probe(index, group, span_ms)
            }
            Output::Question(NetworkRequest::CheckHost { node, span_ms }) => {
                self.begin_host_check(index, &node, span_ms)
            }
            Output::Question(NetworkRequest::LookOutside { interfaces }) => {
                self.begin_neighbour_probes(index, interfaces)
            }
            Output::Question(NetworkRequest::HostProbe { node, links }) => {
                self.begin_host_probe(index, &node, &links)
            }
            Output::Question(NetworkRequest::Store { create }) => {
                self.request_store(index, SimStoreOperation::Lease(create))
            }
            Output::Question(NetworkRequest::Challenge { step }) => {
                self.request_store(index, SimStoreOperation::Challenge(step))
            }
            Output::Question(NetworkRequest::Grant {
                group: copy,
                number,
            }) => self.request_store(index, SimStoreOperation::Grant(copy, number)),
            Output::Question(NetworkRequest::Fence {
                node,
                power_off: shoot,
            }) => self.request_fence(index, &node, shoot),
            Output::MoveStep { group, task } => self.begin_move_step(index, group, task),
            Output::Steer { group, steer } => self.instruct_replica(index, group, steer),
            Output::PersistGrants { records } => {
                self.begin_write(index, PendingWrite::Grants(records))
            }
            Output::DisableAddresses { groups } => self.disable_addresses(index, &groups),
            Output::PersistOverrides { overrides } => {
                self.begin_write(index, PendingWrite::Overrides(overrides))
            }
            Output::PersistRule { agreed } => self.begin_write(index, PendingWrite::Rule(agreed)),
            Output::Report(Event::AssertionFailed { rule, what }) => {
                self.oracle
                    .asserted(rule, self.now, (index, &self.nodes[index].name), &what);
            }
            Output::Report(event) => {
                self.trace_line(is_routine(&event), |w| {
                    format!("{}: {event:?}", w.nodes[index].name)
                });
                self.track_lost_peers(index, &event);
                self.observe_event(index, &event);
                self.check_event(index, &event);
            }
            Output::Answer { id, answer } => self.check_answer(index, id, &answer),
            Output::Reconfigured { result } => self.conclude_reload(index, &result),
            Output::SleepUntil(_) => {}
            Output::PersistGaps { observed, .. } => {
                let known = &mut self.oracle.observations[index].probe_gap_ms;
                *known = observed.probe_gap_ms.max(*known);
            }
            Output::PersistMaintenance { pause } => self.persist_maintenance(index, pause),
            Output::PersistGeneration { generation } => {
                self.begin_write(index, PendingWrite::Own(generation))
            }
            Output::PersistPeer {
                node,
                generation,
                sequence,
                unstopped,
            } => {
                self.begin_write(
                    index,
                    PendingWrite::Peer(node, (generation, sequence, unstopped)),
                );
            }
            Output::Exit => self.leaves(index),
            Output::Restart { since, lifetime_s } => self.restarts(index, since, lifetime_s),
        }
    }
}
