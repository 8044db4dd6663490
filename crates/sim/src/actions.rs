//! Applies a script's actions, such as faults and operator commands, to the simulated cluster. See
//! script.rs for the list of actions.

mod address_expiry;
mod attack;
mod crash;
mod disk;
pub(crate) mod fence;
mod machine;
mod maintenance;
pub(crate) mod periodic;
pub(crate) mod replication;
mod revert;
pub(crate) mod witness;

use crate::clock::{MS, SECOND};
use crate::network::NetworkConditions;
use crate::node::agents::{AgentFaultCounts, SimResource};
use crate::node::moves::MoveFaultCounts;
use crate::oracle::Invariant;
use crate::script::{LastingFault, SimAction, SimAgentFault};
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::{GroupCondition, Input};

pub use address_expiry::SimAddressLifetime;
pub(crate) use disk::PendingWrite;
pub(crate) use revert::RecordedResponses;

impl SimWorld {
    /// Applies an action at the current time.
    pub fn act(&mut self, action: &SimAction) {
        if let Some(fault) = action.fault() {
            self.injected.count(fault);
            self.oracle
                .applied
                .count_if(Invariant::H1, self.oracle.spared.is_some());
        }
        match action {
            // A frozen node handles neither signals nor commands.
            SimAction::KillHeart { node }
            | SimAction::KillHands { node }
            | SimAction::KillBoth { node, .. }
            | SimAction::Command { node, .. }
                if self.nodes[*node].frozen.is_some() => {}
            SimAction::Boot { node } => self.boot(*node),
            SimAction::PowerCut { node, back_ms } => {
                self.power_cut(*node, back_ms.map(|ms| ms * MS))
            }
            SimAction::KillHeart { node } => self.kill_heart(*node),
            SimAction::KillHands { node } => self.kill_hands(*node),
            SimAction::Pause { node, ms } => self.stall(*node, ms * MS),
            SimAction::KillBoth { node, back_ms } => {
                self.kill_both(*node, back_ms.map(|ms| ms * MS))
            }
            SimAction::Command { node, request } => self.submit(*node, request.clone()),
            SimAction::Replay { to } => {
                self.check_repeats(*to);
                self.replay(*to, false);
            }
            SimAction::ReplayUndelivered { to } => self.replay(*to, true),
            SimAction::ReplayNewborn { to } => self.replay_during_restart(*to),
            SimAction::Forge {
                from,
                to,
                generation: incarnation,
            } => self.forge(*from, *to, *incarnation),
            SimAction::Keyless { from, to } => self.forge_keyless(*from, *to),
            SimAction::Malformed { to } => self.malform(*to),
            SimAction::ByHand { node, group } => self.take_away(*node, *group),
            SimAction::SyncFails { node } => self.nodes[*node].disk_faults.sync_fails += 1,
            SimAction::PauseAll { ms } => {
                (0..self.nodes.len()).for_each(|node| self.stall(node, ms * MS))
            }
            SimAction::Freeze {
                node,
                ms,
                noticed: told,
            } => self.freeze(*node, ms * MS, *told),
            SimAction::SaveState { node } => self.take_snapshot(*node),
            SimAction::Restore { node, parts } => self.restore(*node, *parts),
            SimAction::Harm { node, damage } => self.damage_state(*node, *damage),
            SimAction::Revert { node, back_ms } => self.revert_node(*node, back_ms * MS),
            SimAction::StepClock { node, seconds } => self.step_clock(*node, *seconds),
            SimAction::CommandToAll { request } => {
                (0..self.nodes.len()).for_each(|node| self.submit(node, request.clone()))
            }
            SimAction::Reload { node } => self.reload(*node),
            SimAction::ReloadWith { node, edit } => self.reload_with(*node, edit),
            SimAction::Fault { fault, ms } => {
                self.set_fault(*fault, true);
                if let Some(ms) = ms {
                    self.push(
                        self.now + ms * MS,
                        ScheduledEvent::FaultEnds {
                            trouble: *fault,
                            era: self.repair_count,
                        },
                    );
                }
            }
            SimAction::Lead { node, group } => self.switch_over(*group, *node),
            SimAction::WitnessForgets => self.witness_forgets(),
            SimAction::Repair => self.repair_all(),
        }
    }

    /// Starts or ends a lasting fault.
    pub(crate) fn set_fault(&mut self, trouble: LastingFault, on: bool) {
        self.trace(|_| format!("{trouble:?} {}", if on { "begins" } else { "ends" }));
        let count = self.nodes.len();
        let all = 0..self.links.len();
        self.set_witness_fault(trouble, on);
        match trouble {
            LastingFault::Bursts { .. }
            | LastingFault::Flapping { .. }
            | LastingFault::Starved { .. }
            | LastingFault::Flood { .. }
            | LastingFault::OutOfMemory { .. }
            | LastingFault::Clone { .. } => self.set_periodic_fault(trouble, on),
            LastingFault::Silent { link } => {
                for (from, to) in pairs(count) {
                    self.cut(from, to, link, on);
                }
            }
            LastingFault::Alone { node } => {
                for (from, to) in pairs_with(count, node) {
                    all.clone().for_each(|link| self.cut(from, to, link, on));
                }
            }
            LastingFault::OneWay { from, to } => all.for_each(|link| self.cut(from, to, link, on)),
            LastingFault::OneWayOn { from, to, link } => self.cut(from, to, link, on),
            LastingFault::Pair { one, other } => {
                for (from, to) in [(one, other), (other, one)] {
                    all.clone().for_each(|link| self.cut(from, to, link, on));
                }
            }
            LastingFault::Filtered { node } => {
                for (from, to) in pairs_with(count, node) {
                    all.clone().for_each(|link| self.filter(from, to, link, on));
                }
            }
            LastingFault::FilteredTo { from, to } => {
                all.for_each(|link| self.filter(from, to, link, on))
            }
            LastingFault::Carrier { node, link } => self.pull(node, link, on),
            LastingFault::Port { node, link } => self.shut_port(node, link, on),
            LastingFault::Witness(_) => {}
            LastingFault::Fence { node, fault } => self.break_fence(node, fault, on),
            LastingFault::Router => count_cause(&mut self.router_down, on),
            LastingFault::Leaderless { group } => self.leaderless(group, on),
            LastingFault::CheckFails { node, group, kind } => {
                self.set_check_fault(node, group, kind, on)
            }
            LastingFault::Mute { node, group } => self.mute(node, group, on),
            LastingFault::Unanswered { host, by } => self.set_ping_fault(host, by, on),
            LastingFault::WrongKey { node } => self.change_key(node, on),
            LastingFault::DiskFull { node } => {
                count_cause(&mut self.nodes[node].disk_faults.full, on)
            }
            LastingFault::DiskUnreadable { node } => {
                count_cause(&mut self.nodes[node].disk_faults.unreadable, on)
            }
            LastingFault::DiskHangs { node } => {
                count_cause(&mut self.nodes[node].disk_faults.hangs, on);
                self.disk_changed(node);
            }
            LastingFault::ForkFails { node } => self.fork_fails(node, on),
            LastingFault::Agent {
                misdeed: agent_fault,
                node,
                group,
            } => self.set_agent_fault(agent_fault, node, group, on),
            conditions => self.set_network_conditions(conditions, on),
        }
        if matches!(
            trouble,
            LastingFault::Carrier { .. } | LastingFault::Port { .. }
        ) {
            self.leaders_change();
        }
        self.wake_observers();
    }

    fn set_periodic_fault(&mut self, fault: LastingFault, on: bool) {
        if on {
            self.begin_periodic_fault(fault);
        } else {
            self.end_periodic_fault(fault);
        }
    }

    fn set_agent_fault(&mut self, agent_fault: SimAgentFault, node: usize, group: usize, on: bool) {
        let resource = &mut self.nodes[node].resources[group];
        count_cause(agent_fault_counter(resource, agent_fault), on);
        if agent_fault == SimAgentFault::PreflightFails {
            count_cause(&mut resource.faults.start_fails, on);
        }
        if on
            && matches!(
                agent_fault,
                SimAgentFault::ServiceDies | SimAgentFault::ServiceHangs
            )
        {
            self.service_fails(node, group);
        }
    }

    fn fork_fails(&mut self, node: usize, on: bool) {
        for resource in &mut self.nodes[node].resources {
            count_cause(&mut resource.faults.start_fails, on);
            count_cause(&mut resource.faults.stop_fails, on);
        }
    }

    fn set_network_conditions(&mut self, fault: LastingFault, on: bool) {
        let conditions = &mut self.conditions;
        let (what, value) = match fault {
            LastingFault::Loss { per_mille } => (&mut conditions.loss, per_mille),
            LastingFault::Duplicate { per_mille } => (&mut conditions.duplicate, per_mille),
            LastingFault::Corrupt { per_mille } => (&mut conditions.corrupt, per_mille),
            LastingFault::Noise { per_mille } => (&mut conditions.noise, per_mille),
            LastingFault::Delay { ms } => (&mut conditions.delay_ms, ms),
            LastingFault::Tail { per_mille } => (&mut conditions.tail, per_mille),
            LastingFault::Reorder { per_mille } => (&mut conditions.reorder, per_mille),
            _ => return,
        };
        *what = if on { value } else { 0 };
        self.conditions_changed_at = self.now;
        let lost = self.conditions.lost();
        if lost > 100 || self.links.len() == 1 && lost > 0 {
            self.lossy_at = Some(u64::MAX);
        } else if self.lossy_at.is_some() {
            self.lossy_at = Some(self.now);
        }
    }

    /// Unplugs a cable, or plugs it back in.
    fn pull(&mut self, node: usize, link: usize, on: bool) {
        let now = self.now;
        let pulled = &mut self.nodes[node].pulled[link];
        let before = *pulled > 0;
        *pulled = if on {
            *pulled + 1
        } else {
            pulled.saturating_sub(1)
        };
        let after = *pulled > 0;
        if self.nodes[node]
            .pulled
            .iter()
            .enumerate()
            .all(|(at, causes)| *causes > 0 || at == link && before)
        {
            self.nodes[node].unplugged_at = Some(now);
        }
        let mut others = (0..self.links.len()).filter(|other| *other != link);
        if before && !after && others.all(|other| self.lacks_carrier(node, other)) {
            self.nodes[node].environment.replugged_at = Some(now);
        }
        for (from, to) in pairs(self.nodes.len()).filter(|(from, to)| *from == node || *to == node)
        {
            let wire = self.wire(from, to, link);
            wire.cut_at = Some(now);
            wire.broken_at = Some(now);
        }
        if before != after {
            self.nodes[node].environment.cable_changed_at[link] = Some(now);
            let interface = self.links[link].0.0.clone();
            self.input(
                node,
                Input::CarrierChanged {
                    interface: interface.as_ref().to_owned(),
                    carrier: !after,
                },
            );
            self.nodes[node].environment.live[link] = None;
            self.report_cable_signals();
        }
    }

    /// Kills both daemon processes at once. Services keep running, unmonitored.
    pub fn kill_both(&mut self, index: usize, back_after: Option<u64>) {
        if self.nodes[index].core.is_none() {
            return;
        }
        self.trace(|w| format!("{}: heart and hands are killed", w.nodes[index].name));
        self.leave_lost_peers(index);
        self.stop_renewing(index);
        self.end_heart(index);
        self.nodes[index].refuses_from = Some(self.now);
        self.nodes[index]
            .resources
            .iter_mut()
            .for_each(|resource| resource.job = None);
        if let Some(span) = back_after {
            let incarnation = self.nodes[index].incarnation;
            self.push(
                self.now + span,
                ScheduledEvent::Boot {
                    node: index,
                    life: incarnation,
                },
            );
        }
    }

    /// Repairs all faults. Nodes that are down boot within a second.
    pub fn repair_all(&mut self) {
        self.trace(|_| "all faults are repaired".into());
        self.repair_count += 1;
        self.end_periodic_faults();
        self.repair_ping_nodes();
        self.router_down = 0;
        self.fence_faults.clear();
        self.witness.repair(self.now);
        self.conditions = NetworkConditions::default();
        self.lossy_at = self.lossy_at.map(|_| self.now);
        self.conditions_changed_at = self.now;
        for (from, to) in pairs(self.nodes.len()) {
            for link in 0..self.links.len() {
                while self.wire(from, to, link).cut > 0 {
                    self.cut(from, to, link, false);
                }
                while self.wire(from, to, link).filtered > 0 {
                    self.filter(from, to, link, false);
                }
            }
        }
        for node in 0..self.nodes.len() {
            for link in 0..self.links.len() {
                while self.nodes[node].environment.blocked_ports[link] > 0 {
                    self.shut_port(node, link, false);
                }
                while self.nodes[node].pulled[link] > 0 {
                    self.pull(node, link, false);
                }
            }
            let last_beat = self.oracle.observations[node].beat.as_ref();
            let is_leaving = last_beat.is_some_and(|beat| beat.leaving);
            for (group, resource) in self
                .plan
                .groups()
                .iter()
                .zip(&mut self.nodes[node].resources)
            {
                resource.faults = AgentFaultCounts::default();
                resource.moves.faults = MoveFaultCounts::default();
                // An agent that faked a start may fake its status too, so an operator starts that
                // service by hand.
                resource.holds |= std::mem::take(&mut resource.taken_away);
                let belongs_here = resource.holds
                    || group.warm && !is_leaving
                    || resource.found != GroupCondition::Stopped;
                if std::mem::take(&mut resource.lied) && belongs_here {
                    resource.start_by_hand();
                }
            }
            self.repair_disk_and_key(node);
            let now = self.now;
            let incarnation = self.nodes[node].incarnation;
            self.nodes[node].paused_until = self.nodes[node]
                .paused_until
                .map(|until| until.min(now + 10 * MS));
            if self.nodes[node].core.is_none() {
                self.push(
                    now + SECOND,
                    ScheduledEvent::Boot {
                        node,
                        life: incarnation,
                    },
                );
            }
        }
        self.repair_leaders();
        self.repair_node_checks();
        self.wake_observers();
    }
}

pub(crate) fn count_cause(causes: &mut u32, on: bool) {
    *causes = if on {
        *causes + 1
    } else {
        causes.saturating_sub(1)
    };
}

/// Returns every ordered pair of different nodes that includes `node`.
fn pairs_with(count: usize, node: usize) -> impl Iterator<Item = (usize, usize)> {
    pairs(count).filter(move |(from, to)| *from == node || *to == node)
}

/// Every ordered pair of different nodes.
pub(crate) fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count).flat_map(move |from| {
        (0..count)
            .filter(move |to| *to != from)
            .map(move |to| (from, to))
    })
}

fn agent_fault_counter(resource: &mut SimResource, agent_fault: SimAgentFault) -> &mut u32 {
    let faults = &mut resource.faults;
    match agent_fault {
        SimAgentFault::StartFails => &mut faults.start_fails,
        SimAgentFault::StopFails => &mut faults.stop_fails,
        SimAgentFault::Hangs => &mut faults.hangs,
        SimAgentFault::Slow => &mut faults.slow,
        SimAgentFault::Overloaded => &mut faults.overloaded,
        SimAgentFault::StartLies => &mut faults.start_lies,
        SimAgentFault::StatusLies => &mut faults.status_lies,
        SimAgentFault::Dies => &mut faults.dies,
        SimAgentFault::ServiceDies => &mut faults.service_dies,
        SimAgentFault::ServiceHangs => &mut faults.service_hangs,
        SimAgentFault::DiskDetaches => &mut faults.disk_detaches,
        SimAgentFault::PortRefuses => &mut faults.port_refuses,
        SimAgentFault::Unreachable => &mut faults.unreachable,
        SimAgentFault::Stray => &mut faults.stray,
        SimAgentFault::PreflightFails => &mut faults.preflight_fails,
        SimAgentFault::PrepareFails => &mut resource.moves.faults.prepare_fails,
        SimAgentFault::PrepareSlow => &mut resource.moves.faults.prepare_slow,
        SimAgentFault::PrepareHangs => &mut resource.moves.faults.prepare_hangs,
        SimAgentFault::HandOverFails => &mut resource.moves.faults.hand_over_fails,
        SimAgentFault::VerifyHangs => &mut resource.moves.faults.verify_hangs,
        SimAgentFault::Firewalled => &mut resource.moves.faults.firewalled,
        SimAgentFault::AdmitsOnlyPeer => &mut resource.moves.faults.admits_only_peer,
        SimAgentFault::ProbesLost => &mut resource.moves.faults.probes.lost,
        SimAgentFault::WitnessProbesLost => &mut resource.moves.faults.witness_probes.lost,
        SimAgentFault::ProbesLate => &mut resource.moves.faults.probes.late,
        SimAgentFault::WitnessProbesLate => &mut resource.moves.faults.witness_probes.late,
        SimAgentFault::ProbesLie => &mut resource.moves.faults.probes.lie,
        SimAgentFault::WitnessProbesLie => &mut resource.moves.faults.witness_probes.lie,
    }
}
