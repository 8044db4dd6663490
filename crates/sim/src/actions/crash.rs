//! Abrupt ends of a node or its daemon: power failures and kills.

use crate::clock::SECOND;
use crate::node::agents::SimResource;
use crate::node::logic::NodeLogic;
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::{Event, Input};

/// During a boot, the kernel is up this long before the daemon.
const KERNEL_FIRST: u64 = 2 * SECOND;
/// How long the note about lost peers outlasts a crash.
const LOST_PEERS_VALID: u64 = 10 * SECOND;

impl SimWorld {
    /// Follows the loss and the return of peers, as the hands process does.
    pub(crate) fn track_lost_peers(&mut self, index: usize, event: &Event) {
        let lost = &mut self.nodes[index].hands.lost_peers;
        if let Some(node) = event.lost_peer() {
            lost.insert(node.clone());
        } else if let Some(node) = event.heard_peer() {
            lost.remove(node);
        }
    }

    /// Leaves the lost peers of a crashing daemon for the next one.
    pub(crate) fn leave_lost_peers(&mut self, index: usize) {
        let hands = &mut self.nodes[index].hands;
        hands.lost_at_crash = Some((std::mem::take(&mut hands.lost_peers), self.now));
    }

    /// Reports them to the core when the hands process starts.
    pub(crate) fn restore_lost_peers(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if let Some((peers, crashed_at)) = node.hands.lost_at_crash.take()
            && !peers.is_empty()
            && node.booted_at < crashed_at + LOST_PEERS_VALID
        {
            let nodes = peers.into_iter().collect();
            self.input(index, Input::PeersRemembered { nodes });
        }
    }

    /// Discards the daemon's volatile state when the heart process ends.
    pub(crate) fn end_heart(&mut self, index: usize) {
        let node = &self.nodes[index];
        let late = node.pending_writes > 0 || node.generation_unsaved || !node.hands_up;
        if late
            && node
                .generation_in_force()
                .is_some_and(|g| g > node.disk.generation)
        {
            // The daemon ends before saving its generation (start counter), so tell the invariant
            // checker that the node lost state.
            self.oracle.forgets(index, self.now);
        }
        self.cancel_all_tasks(index);
        self.reset_replicas(index, true);
        let node = &mut self.nodes[index];
        node.pending_writes = 0;
        node.generation_unsaved = false;
        node.core = None;
        node.batch.clear();
        node.hands.lost_peers.clear();
        node.refuses_from = None;
        node.incarnation += 1;
        node.hands_incarnation += 1;
        node.hands_up = false;
        node.paused_until = None;
        if let Some((since, _)) = node.frozen.take() {
            node.freeze_ended_at = Some(self.now);
            node.clock.frozen_ns += node.clock.length_of(self.now - since);
        }
        node.waiting.clear();
        node.resources
            .iter_mut()
            .for_each(|resource| resource.reported_failure = None);
        node.away_at = Some(self.now);
    }

    /// Cuts the node's power. It boots after `back_after` nanoseconds, if given.
    pub fn power_cut(&mut self, index: usize, back_after: Option<u64>) {
        self.trace(|w| format!("{}: loses power", w.nodes[index].name));
        self.nodes[index].hands.lose_power();
        self.end_heart(index);
        self.reset_replicas(index, false);
        self.nodes[index].releasing_until = None;
        self.nodes[index].environment.powered = false;
        self.nodes[index]
            .resources
            .iter_mut()
            .for_each(SimResource::vanish);
        let incarnation = self.nodes[index].incarnation;
        self.report_cable_signals();
        self.leaders_change();
        if let Some(span) = back_after {
            self.nodes[index].refuses_from = Some(self.now + span - KERNEL_FIRST.min(span / 2));
            self.push(
                self.now + span,
                ScheduledEvent::Boot {
                    node: index,
                    life: incarnation,
                },
            );
        }
    }

    /// Kills the heart process. The hands process releases everything, and the service manager
    /// restarts the daemon.
    pub fn kill_heart(&mut self, index: usize) {
        if self.nodes[index].core.is_none() {
            return;
        }
        self.trace(|w| format!("{}: heart is killed", w.nodes[index].name));
        let node = &self.nodes[index];
        let messages = if node.hands_up {
            node.core
                .as_ref()
                .map(NodeLogic::final_messages)
                .unwrap_or_default()
        } else {
            Vec::new()
        };
        self.nodes[index].final_messages = (
            messages,
            self.now + crate::run::nanos(self.plan.timing().deadtime()),
        );
        self.leave_lost_peers(index);
        self.stop_renewing(index);
        let spared = self.is_spared(index);
        if !self.nodes[index].hands_up && self.nodes[index].releasing_until.is_none() {
            // The hands process is still inspecting, and so assumes that every group runs.
            self.create_supervisor(index);
        }
        self.end_heart(index);
        if spared {
            self.nodes[index]
                .resources
                .iter_mut()
                .for_each(|resource| resource.job = None);
        } else {
            self.hands_release(index);
        }
        self.start_again(index, 5000);
    }

    /// Schedules a restart within `longest_ms`, if a service manager is simulated.
    pub(crate) fn start_again(&mut self, index: usize, longest_ms: u64) {
        if self.restarts {
            let incarnation = self.nodes[index].incarnation;
            let pause = self.duration(500, longest_ms);
            self.push(
                self.now + pause,
                ScheduledEvent::Boot {
                    node: index,
                    life: incarnation,
                },
            );
        }
    }
}
