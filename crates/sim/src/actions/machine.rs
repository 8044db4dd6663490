//! Actions on a whole node: freezes, damaged state files, clock steps, reloads and manual
//! interference.

use crate::clock::{MS, SECOND};
use crate::script::StateDamage;
use crate::world::SimWorld;
use systole_types::{ClusterRequest, Failback, GroupCondition, Input};

/// The correct wall-clock time at the start of a simulation, in Unix seconds.
const BEGINNING_S: u64 = 1_700_000_000;

impl SimWorld {
    /// Returns a node's wall-clock time in Unix seconds.
    pub(crate) fn wall_s(&self, index: usize) -> u64 {
        (BEGINNING_S + self.now / SECOND).saturating_add_signed(self.nodes[index].wall_error_s)
    }

    pub(crate) fn damage_state(&mut self, index: usize, damage: StateDamage) {
        self.trace(|w| {
            format!(
                "{}: persistent state is damaged: {damage:?}",
                w.nodes[index].name
            )
        });
        match damage {
            StateDamage::Lost => self.forget_grants(index),
            StateDamage::Old => {
                self.forget_grants(index);
                self.note_restore();
            }
            StateDamage::LogTail => self.lose_log_tail(index),
            StateDamage::Torn => {}
        }
        self.damage_files(index, damage);
    }

    /// Applies damage to the state directory, without excusing any loss of data.
    pub(crate) fn damage_files(&mut self, index: usize, damage: StateDamage) {
        self.oracle.forgets(index, self.now);
        if matches!(damage, StateDamage::Lost | StateDamage::Old) {
            self.witness.damaged_records.insert(index);
        }

        let peer_index = self.random.index(self.nodes.len());
        let node = &mut self.nodes[index];
        match damage {
            StateDamage::Lost => {
                node.disk.generation = 0;
                node.disk.peers.clear();
                node.disk.maintenance = None;
                node.disk.quorum_record = None;
                node.disk.grants.clear();
                // The node's UUID is stored in one of the lost files.
                node.disk.identity = node.disk.identity.wrapping_add(16);
            }
            StateDamage::Torn => match node.disk.peers.keys().nth(peer_index).cloned() {
                Some(peer) => drop(node.disk.peers.remove(&peer)),
                None => node.disk.generation = 0,
            },
            StateDamage::LogTail => {}
            StateDamage::Old => node.disk = node.backup.clone(),
        }
    }

    pub(crate) fn step_clock(&mut self, index: usize, seconds: i64) {
        self.trace(|w| {
            format!(
                "{}: its wall clock steps by {seconds} s",
                w.nodes[index].name
            )
        });
        self.oracle.forgets(index, self.now);
        let node = &mut self.nodes[index];
        node.wall_error_s = node.wall_error_s.saturating_add(seconds);
    }

    /// Freezes the node and its monotonic clock. Frames that arrive meanwhile are lost.
    pub fn freeze(&mut self, index: usize, span: u64, noticed: bool) {
        let now = self.now;
        let node = &mut self.nodes[index];
        if !node.runs() {
            return;
        }
        node.frozen = Some((now, noticed));
        node.paused_until = Some(now + span);
        node.away_at = Some(now);
        self.trace(|w| format!("{}: freezes for {} ms", w.nodes[index].name, span / MS));
        self.leaders_change();
    }

    /// Ends a freeze. The node notices it only if it was a suspend.
    pub(crate) fn thaw(&mut self, index: usize, since: u64, noticed: bool) {
        let now = self.now;
        let node = &mut self.nodes[index];
        let span = now - since;
        node.frozen = None;
        node.freeze_ended_at = Some(now);
        node.clock.frozen_ns += node.clock.length_of(span);
        node.wake += span;
        // Address lifetimes did not run down while the node was frozen, so move their last renewal
        // forward.
        node.renewed_at += span;
        node.releasing_until = node
            .releasing_until
            .map(|until| until.max(now.min(until + span)));
        self.leaders_change();
        if noticed && span / MS > 100 {
            self.input(index, Input::Stalled { for_ms: span / MS });
            // Overdue timers must not be reported as a second stall.
            let node = &mut self.nodes[index];
            node.wake = node.wake.max(now);
        } else {
            self.nodes[index].thawed_at = Some(now);
        }
    }

    /// Changes the node's configuration, and restarts its daemon to apply it.
    pub(crate) fn reload(&mut self, index: usize) {
        if self.nodes[index].core.is_none() || !self.nodes[index].hands_up {
            return;
        }
        let node = &mut self.nodes[index];
        let settings = node
            .next_settings
            .get_or_insert_with(|| node.settings.as_ref().clone());
        settings.failback = match settings.failback {
            Failback::On => Failback::Off,
            Failback::Off => Failback::On,
            other => other,
        };
        settings.digest ^= 1;
        self.submit(index, ClusterRequest::Shutdown);
    }

    /// Removes the address and stops a service without the daemon noticing. This is harsher than
    /// reality, where the hands process restores the address and reports the service.
    pub(crate) fn take_away(&mut self, index: usize, group: usize) {
        let resource = &mut self.nodes[index].resources[group];
        if resource.holds && resource.job.is_none() && resource.found == GroupCondition::Running {
            resource.holds = false;
            resource.found = GroupCondition::Partial;
            resource.runs = false;
            resource.lied = true;
            resource.taken_away = true;
            self.trace(|w| {
                format!(
                    "{}: an operator stops group {group} by hand",
                    w.nodes[index].name
                )
            });
        }
    }
}
