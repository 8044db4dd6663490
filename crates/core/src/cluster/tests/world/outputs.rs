//! Executes the outputs of a core in the simulated cluster.

use super::{Happening, World, millis, secs};
use crate::{Event, JobKind, NodeName, Output, Question};

impl World {
    pub(super) fn carry_out(&mut self, me: &NodeName, output: Output) {
        let now = self.now;
        match output {
            Output::Say(message) => {
                self.nodes.get_mut(me).unwrap().said.push(now);
                self.send(me, &message);
            }
            Output::Do(job) => {
                let generation = self.nodes[me].generation;
                let span = if job.kind == JobKind::Start { millis(30) } else { millis(20) };
                let node = self.nodes.get_mut(me).unwrap();
                // The group counts as running from the beginning of its start.
                node.runs |= job.kind == JobKind::Start;
                if job.kind != JobKind::Announce {
                    // A new job replaces the running one.
                    node.job = Some(job.id);
                    node.addresses_first = job.addresses_first;
                }
                self.push(now + span, Happening::Job { node: me.clone(), generation, job });
            }
            Output::Tell(Event::AssertionFailed { rule, what }) => panic!("{me}: {rule:?}: {what}"),
            Output::Tell(event) => self.nodes.get_mut(me).unwrap().events.push((now, event)),
            Output::Answer { id, answer } => self.nodes.get_mut(me).unwrap().answers.push((id, answer)),
            Output::RememberPause { pause } => self.nodes.get_mut(me).unwrap().paused = Some((now, pause)),
            Output::RememberRule { .. }
            | Output::RememberRights { .. }
            | Output::Steer { .. }
            | Output::Withhold { .. }
            | Output::Question(
                Question::Folder { .. } | Question::Challenge { .. } | Question::Right { .. } | Question::Fence { .. },
            ) => {
                panic!("{me}: this test cluster has no quorum")
            }
            Output::Remember { generation } => self.nodes.get_mut(me).unwrap().remembered = generation.0,
            Output::Exit => self.nodes.get_mut(me).unwrap().core = None,
            Output::Restart { since, lifetime_s } => {
                let node = self.nodes.get_mut(me).unwrap();
                (node.core, node.lasts) = (None, Some(lifetime_s));
                node.left_until = Some(since + secs(lifetime_s.into()));
            }
            Output::RememberGaps { node, observed } => {
                self.nodes.get_mut(me).unwrap().gaps.push((node, observed));
            }
            Output::RememberPeer { node, generation, sequence, unstopped } => {
                let disk = self.nodes.get_mut(me).unwrap();
                disk.unstopped.insert(node.clone(), unstopped);
                disk.peers.insert(node, (generation, sequence));
            }
            Output::Question(Question::Probe { group, span_ms }) => {
                self.probes += 1;
                let generation = self.nodes[me].generation;
                self.push(now + millis(span_ms), Happening::Probed { node: me.clone(), generation, group });
            }
            Output::Question(Question::Examine { node, span_ms }) => {
                let pulse = self.pulse;
                self.examinations += 1;
                self.push(now + millis(span_ms), Happening::Examined { by: me.clone(), node, pulse });
            }
            Output::Question(Question::LookOutside { interfaces }) => {
                let looks = &mut self.nodes.get_mut(me).unwrap().looks;
                let began = looks.is_empty() && !interfaces.is_empty();
                *looks = interfaces;
                if began {
                    self.push(now + secs(1), Happening::Looked { by: me.clone() });
                }
            }
            Output::Question(Question::Pulse { .. }) | Output::SleepUntil(_) => {}
        }
    }
}
