//! Advances the simulated cluster from event to event, and measures outages and split brains.

use super::{Happening, World, name, secs};
use crate::cluster::Cluster;
use crate::{
    Body, ClaimState, Condition, Event, Input, Job, JobKind, Message, Moment, NodeName, Outcome, Outsider, Refusal,
    Reply, Wire,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

impl World {
    /// Returns a settled cluster in which a runs the group.
    pub fn settled(names: &[&str]) -> World {
        let mut world = World::new(names);
        world.settle(secs(30));
        world
    }

    /// Boots all nodes, and lets a serve for this long.
    pub fn settle(&mut self, span: Duration) {
        for node in self.nodes.keys().cloned().collect::<Vec<_>>() {
            self.boot(node.as_str());
        }
        self.until(secs(2), "a serves", |w| w.serves("a"));
        self.run(span);
    }

    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(next) = self.next_moment().filter(|at| *at <= end) {
            self.advance(next);
            self.happen();
        }
        self.advance(end);
    }

    /// Runs until the condition holds; fails after `limit`.
    pub fn until(&mut self, limit: Duration, what: &str, condition: impl Fn(&World) -> bool) -> Duration {
        let begin = self.now;
        let end = begin + limit;
        while !condition(self) {
            let next = self.next_moment().filter(|at| *at <= end);
            let Some(next) = next else { panic!("not within {limit:?}: {what}") };
            self.advance(next);
            self.happen();
        }
        self.now.since(begin)
    }

    fn next_moment(&self) -> Option<Moment> {
        let queued = self.queue.keys().next().map(|(at, _)| *at);
        let wakes = self.nodes.values().filter(|n| n.core.is_some()).map(|n| n.stopped_until.unwrap_or(n.wake));
        queued.into_iter().chain(wakes).min().map(|at| at.max(self.now))
    }

    fn advance(&mut self, to: Moment) {
        let span = to.since(self.now);
        match self.nodes.values().filter(|node| node.runs).count() {
            0 => self.nobody += span,
            1 => {}
            _ => self.both += span,
        }
        self.now = to;
    }

    fn happen(&mut self) {
        // Events that these events queue for the same instant are handled after all nodes have woken.
        let last = (self.now, self.count);
        while let Some(due) = self.queue.first_entry().filter(|next| *next.key() <= last) {
            match due.remove() {
                Happening::Arrive { to, generation, link, message } if self.nodes[&to].generation == generation => {
                    let wrong = |node: &NodeName| self.wrong_key.contains(node);
                    let input = if wrong(&to) == wrong(&message.from) {
                        Input::Heard { link, message }
                    } else {
                        Input::Refused { link, node: message.from, why: Refusal::Key, placed: self.placed }
                    };
                    self.give(&to, input);
                }
                Happening::Job { node, generation, job } if self.nodes[&node].generation == generation => {
                    self.finish(&node, &job);
                }
                Happening::Probed { node, generation, group } if self.nodes[&node].generation == generation => {
                    if let Some(wire) = self.answer_of_wire(&node) {
                        self.give(&node, Input::Reply(Reply::Probed { group, wire }));
                    }
                }
                Happening::Examined { by, node, pulse } => {
                    self.give(&by, Input::Reply(Reply::Examined { node, pulse }));
                }
                Happening::Looked { by } => self.look_around(by),
                _ => {}
            }
        }
        let names: Vec<NodeName> = self.nodes.keys().cloned().collect();
        for me in names {
            self.wake(&me);
        }
    }

    /// Delivers the probe results of a router and a neighbour on each interface, once a second.
    fn look_around(&mut self, by: NodeName) {
        let host = |id, router, silent: &BTreeSet<NodeName>| Outsider {
            id,
            address: format!("192.0.2.{id}"),
            router,
            answers: !silent.contains(&by),
        };
        let hosts = vec![host(1, true, &self.unrouted), host(2, false, &self.unseen)];
        let looks = self.nodes[&by].looks.clone();
        for interface in &looks {
            self.give(&by, Input::Reply(Reply::Outside { interface: interface.clone(), hosts: hosts.clone() }));
        }
        if !looks.is_empty() {
            self.push(self.now + secs(1), Happening::Looked { by });
        }
    }

    fn answer_of_wire(&self, asking: &NodeName) -> Option<Wire> {
        if self.renamed.is_empty() {
            return self.wire.clone();
        }
        let by =
            self.nodes.iter().find(|(name, other)| *name != asking && other.runs).map(|(name, _)| name.to_string());
        Some(by.map_or(Wire::Silent, |by| Wire::Answered { address: "192.0.2.36".into(), by, serves: None }))
    }

    fn wake(&mut self, me: &NodeName) {
        let now = self.now;
        let node = self.nodes.get_mut(me).unwrap();
        match node.stopped_until {
            Some(until) if now >= until => {
                node.stopped_until = None;
                let inbox = std::mem::take(&mut node.inbox);
                let for_ms = now.since(node.wake).as_millis() as u64;
                self.give(me, Input::Stalled { for_ms });
                for input in inbox {
                    self.give(me, input);
                }
                self.give(me, Input::Tick);
            }
            None if node.core.is_some() && node.wake <= now => self.give(me, Input::Tick),
            _ => {}
        }
    }

    fn finish(&mut self, me: &NodeName, job: &Job) {
        let node = self.nodes.get_mut(me).unwrap();
        if job.kind != JobKind::Announce && node.job != Some(job.id) {
            return;
        }
        let outcome = match job.kind {
            JobKind::Start | JobKind::Warm if node.broken => {
                node.runs = false;
                node.warm = false;
                Outcome::Failed { why: "apache2: exit code 1".into() }
            }
            JobKind::Start => {
                node.starts += 1;
                node.warm = true;
                Outcome::Done
            }
            JobKind::Stop | JobKind::Yield | JobKind::Cool if node.stuck => {
                Outcome::Stuck { why: "apache2: does not stop".into() }
            }
            JobKind::Stop | JobKind::Yield => {
                node.stops += 1;
                node.runs = false;
                node.warm &= job.kind == JobKind::Yield;
                Outcome::Done
            }
            JobKind::Warm => {
                node.warmed += 1;
                node.warm = true;
                Outcome::Done
            }
            JobKind::Cool => {
                node.warm = false;
                Outcome::Done
            }
            JobKind::Inspect => Outcome::Found(if node.runs { Condition::Running } else { Condition::Stopped }),
            JobKind::Announce => {
                self.announced += 1;
                Outcome::Done
            }
        };
        self.give(me, Input::JobDone { id: job.id, group: job.group, outcome });
    }
}

impl World {
    pub fn core(&self, text: &str) -> &Cluster {
        self.nodes[&name(text)].core.as_ref().unwrap()
    }

    pub fn node(&mut self, text: &str) -> &mut super::Node {
        self.nodes.get_mut(&name(text)).unwrap()
    }

    pub fn status(&mut self, text: &str) -> crate::Status {
        let id = self.ask(text, crate::Ask::Status);
        let Some(crate::Answer::Status(status)) = self.answer(text, id) else { panic!("no status") };
        (**status).clone()
    }

    pub fn holders(&self) -> Vec<&str> {
        self.nodes.iter().filter(|(_, n)| n.runs).map(|(k, _)| k.as_str()).collect()
    }

    pub fn here(&self, text: &str) -> ClaimState {
        self.nodes[&name(text)].core.as_ref().unwrap().groups[0].here()
    }

    pub fn serves(&self, text: &str) -> bool {
        self.nodes[&name(text)].core.is_some() && self.here(text) == ClaimState::Running && self.holders() == [text]
    }

    /// Returns the send times of a node's messages.
    pub fn said(&self, text: &str) -> Vec<Moment> {
        self.nodes[&name(text)].said.clone()
    }

    pub fn told(&self, text: &str, matches: impl Fn(&Event) -> bool) -> usize {
        self.nodes[&name(text)].events.iter().filter(|(_, e)| matches(e)).count()
    }
}

/// Rewrites a heartbeat as a version without planned restarts would send it. That version acknowledges messages of any
/// kind.
pub fn in_earlier_words(message: &Message, speaker: &Cluster) -> Message {
    let mut message = message.clone();
    if let Body::Status { beat: Some(beat), .. } = &mut message.body {
        let beat = Arc::make_mut(beat);
        (beat.version, beat.back_within_ms, beat.waits, beat.maintenance) = (1, None, Vec::new(), None);
        for hears in &mut beat.hears {
            hears.sequence = hears.sequence.max(speaker.peers[&hears.node].life.series.last());
        }
    }
    message
}
