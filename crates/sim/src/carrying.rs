//! Passes inputs to the cores and carries out their outputs.

use crate::acting::Kept;
use crate::acting::witness::Wish;
use crate::brain::Brain;
use crate::node::Waiting;
use crate::world::World;
use systole_core::{Event, Input, Output, Question};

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

impl World {
    /// Passes an input to a core, or queues it while the heart process is stalled.
    pub(crate) fn input(&mut self, index: usize, input: Input) {
        self.idle.note_input(&input, self.now);
        let node = &mut self.nodes[index];
        if node.paused_until.is_some() {
            node.waiting.push(Waiting::Input(input));
            return;
        }
        self.note_work(index, &input);
        let node = &mut self.nodes[index];
        let Some(core) = node.core.as_mut() else { return };
        if let Some(tape) = &mut self.tape {
            tape.hears(index, node.clock.shows(self.now), &input);
        }
        core.handle(node.clock.shows(self.now), input);
        self.note_maintenance(index);
        self.drain(index);
    }

    /// Carries out the outputs of a core until it sleeps.
    pub(crate) fn drain(&mut self, index: usize) {
        for _ in 0..OUTPUTS_MAX {
            let node = &mut self.nodes[index];
            let Some(core) = node.core.as_mut() else { return };
            let output = core.poll();
            if let Some(tape) = &mut self.tape {
                tape.wants(index, core, &output);
            }
            match output {
                Output::SleepUntil(at) => {
                    // Convert the wake-up time only if it has changed, which it does not for a duplicate frame.
                    if (node.named.0, node.named.1) != (at, node.clock.stood) {
                        node.named = (at, node.clock.stood, node.clock.reaches(at));
                    }
                    node.wake = node.named.2;
                    return;
                }
                output => self.carry_out(index, output),
            }
        }
        self.oracle.never_silent(self.now, &self.nodes[index].name);
    }

    fn carry_out(&mut self, index: usize, output: Output) {
        self.note(index, &output);
        if self.idle.enabled {
            self.idle.note_output(&output, self.said_last[index].as_ref(), self.now);
        }
        self.quiet &= matches!(output, Output::Say(_));
        match output {
            Output::Say(message) => {
                let newest = self.nodes[index].core.as_ref().and_then(Brain::newest_beat);
                self.renew_rights(index, &message);
                if !self.rehearses {
                    self.oracle.said(index, &message, newest, self.now);
                    self.judge_words(index, &message);
                }
                self.send(index, &message);
                self.tell_witness(index, &message);
            }
            Output::Do(job) => self.begin_job(index, job),
            Output::Question(Question::Probe { group, span_ms }) => self.begin_probe(index, group, span_ms),
            Output::Question(Question::Examine { node, span_ms }) => self.begin_examination(index, &node, span_ms),
            Output::Question(Question::LookOutside { interfaces }) => self.begin_looking(index, interfaces),
            Output::Question(Question::Pulse { node, links }) => self.begin_pulse(index, &node, &links),
            Output::Question(Question::Folder { create }) => self.ask_folder(index, Wish::Row(create)),
            Output::Question(Question::Challenge { step }) => self.ask_folder(index, Wish::Challenge(step)),
            Output::Question(Question::Right { copy, number }) => self.ask_folder(index, Wish::Right(copy, number)),
            Output::Question(Question::Fence { node, shoot }) => self.ask_fence(index, &node, shoot),
            Output::Steer { group, steer } => self.steer(index, group, steer),
            Output::RememberRights { records } => self.begin_keeping(index, Kept::Rights(records)),
            Output::Withhold { groups } => self.withhold(index, &groups),
            Output::RememberRule { agreed } => self.begin_keeping(index, Kept::Rule(agreed)),
            Output::Tell(Event::AssertionFailed { rule, what }) => {
                self.oracle.asserted(rule, self.now, (index, &self.nodes[index].name), &what);
            }
            Output::Tell(event) => {
                self.trace_line(is_routine(&event), |w| format!("{}: {event:?}", w.nodes[index].name));
                self.judge_event(index, &event);
            }
            Output::Answer { id, answer } => self.judge_answer(index, id, &answer),
            Output::SleepUntil(_) => {}
            Output::RememberGaps { observed, .. } => {
                let known = &mut self.oracle.watches[index].pulse_gap_ms;
                *known = observed.pulse_ms.max(*known);
            }
            Output::RememberPause { pause } => self.keep_pause(index, pause),
            Output::Remember { generation } => self.begin_keeping(index, Kept::Own(generation)),
            Output::RememberPeer { node, generation, sequence, unstopped } => {
                self.begin_keeping(index, Kept::Peer(node, (generation, sequence, unstopped)));
            }
            Output::Exit => self.leaves(index),
            Output::Restart { since, lifetime_s } => self.restarts(index, since, lifetime_s),
        }
    }
}
