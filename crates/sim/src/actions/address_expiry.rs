//! Address expiry: the kernel removes the service addresses that a stalled or dead heart process no
//! longer renews.

use crate::clock::{MS, SECOND};
use crate::node::logic::NodeLogic;
use crate::oracle::Invariant;
use crate::run::nanos;
use crate::world::{KERNEL_LATE, ScheduledEvent, SimWorld};
use std::collections::BTreeSet;
use systole_types::{Message, MessageBody, Moment};

const USUAL_RESTART_NS: u64 = 3 * SECOND;

/// The remaining lifetime of an address that is not being renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SimAddressLifetime {
    /// The time of expiry, on the node's clock.
    pub(crate) until: u64,
    pub(crate) reason: LifetimeReason,
    /// The simulation time from which the lifetime counts.
    pub(crate) since: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LifetimeReason {
    /// The address was renewed with the last heartbeat.
    LastBeat,
    /// The lifetime was extended for a restart of the daemon.
    Restart,
    /// The lifetime was extended to the end of maintenance.
    Maintenance,
}

impl SimWorld {
    /// Pauses the node's heart process (heartbeats and decisions) for `span`. Its hands process
    /// (resources) keeps running.
    pub fn stall(&mut self, index: usize, span: u64) {
        let until = self.now + span;
        let node = &mut self.nodes[index];
        if node.runs() {
            node.paused_until = Some(until);
            node.away_at = Some(self.now);
            self.trace(|w| {
                format!(
                    "{}: the heart process stalls for {} ms",
                    w.nodes[index].name,
                    span / MS
                )
            });
            self.stop_renewing(index);
        }
    }

    /// Renews the addresses with a heartbeat once a quarter of their lifetime has passed, as the
    /// daemon does.
    pub(crate) fn renew_addresses(&mut self, index: usize, message: &Message) {
        if !matches!(message.body, MessageBody::Status { .. }) {
            return;
        }
        let lifetime = u64::from(self.plan.lifetime_s().unwrap_or(0)) * SECOND;
        let first = !self.resume_renewing(index).is_empty();
        let now = self.now;
        let node = &mut self.nodes[index];
        if first || now - node.renewed_at >= lifetime / 4 {
            node.renewed_at = now;
        }
    }

    /// Schedules the expiry of a node's service addresses when it stops renewing them. An address
    /// left by an earlier run of the daemon keeps its lifetime until the new run adopts it.
    pub(crate) fn stop_renewing(&mut self, index: usize) {
        let Some(seconds) = self.plan.lifetime_s() else {
            return;
        };
        let node = &self.nodes[index];
        let renewed_at = node.clock.shows(node.renewed_at);
        let until = node
            .core
            .as_ref()
            .map_or(renewed_at, |core| core.lifetime_from(renewed_at))
            .0
            + u64::from(seconds) * SECOND;
        self.oracle.addresses_expire_at = until;
        self.set_lifetime(
            index,
            SimAddressLifetime {
                until,
                reason: LifetimeReason::LastBeat,
                since: node.renewed_at,
            },
        );
    }

    /// Ends the daemon for a restart, leaving services running. The addresses last for `lifetime_s`
    /// from `since`, on the node's clock.
    pub(crate) fn restarts(&mut self, index: usize, since: Moment, lifetime_s: u32) {
        self.trace(|w| {
            format!(
                "{}: ends, and leaves its addresses for {lifetime_s} s",
                w.nodes[index].name
            )
        });
        self.set_lifetime(
            index,
            SimAddressLifetime {
                until: since.0 + u64::from(lifetime_s) * SECOND,
                reason: LifetimeReason::Restart,
                since: self.nodes[index].clock.reaches(since),
            },
        );
        self.end_heart(index);
        let node = &mut self.nodes[index];
        node.refuses_from = Some(self.now);
        node.resources
            .iter_mut()
            .for_each(|resource| resource.job = None);
        self.start_again(index, 5000);
    }

    /// Sets `lifetime` on the addresses that the node has been renewing, extended to the end of any
    /// maintenance.
    fn set_lifetime(&mut self, index: usize, lifetime: SimAddressLifetime) {
        let node = &mut self.nodes[index];
        let (maintained, stays) = node
            .core
            .as_ref()
            .and_then(NodeLogic::maintenance_addresses)
            .unwrap_or_default();
        for (group, resource) in node.renewed() {
            let stays = SimAddressLifetime {
                until: stays.0.max(lifetime.until),
                reason: LifetimeReason::Maintenance,
                ..lifetime
            };
            resource.lifetime = Some(if maintained.contains(&group) {
                stays
            } else {
                lifetime
            });
        }
        let ends: BTreeSet<u64> = node
            .resources
            .iter()
            .filter_map(|r| r.lifetime)
            .map(|lifetime| lifetime.until)
            .collect();
        for until in ends {
            let at = self.nodes[index].clock.reaches(Moment(until)) + KERNEL_LATE;
            self.push(
                at.max(self.now),
                ScheduledEvent::Expires { node: index, until },
            );
        }
    }

    /// Removes the addresses whose lifetime ends at `until` and was not renewed.
    pub(crate) fn expire(&mut self, index: usize, until: u64) {
        let node = &self.nodes[index];
        // The kernel's clock stops while the node is frozen.
        if let (Some((since, _)), Some(runs)) = (node.frozen, node.paused_until) {
            return self.push(
                runs + self.now.saturating_sub(since),
                ScheduledEvent::Expires { node: index, until },
            );
        }
        // An earlier freeze of the node stopped its clock, so the addresses may expire later than
        // scheduled.
        let due = node.clock.reaches(Moment(until)) + KERNEL_LATE;
        if due > self.now {
            return self.push(due, ScheduledEvent::Expires { node: index, until });
        }
        for group in 0..node.resources.len() {
            let resource = &mut self.nodes[index].resources[group];
            if resource.holds
                && resource
                    .lifetime
                    .is_some_and(|lifetime| lifetime.until == until)
            {
                resource.expire();
                self.oracle.note_lapse(index, group);
                self.trace(|w| {
                    format!(
                        "{}: the address of group {group} expires",
                        w.nodes[index].name
                    )
                });
            }
        }
    }

    /// Resumes renewal after a stall, and returns whether any address has expired meanwhile.
    pub(crate) fn has_lapsed(&mut self, index: usize) -> bool {
        let now = self.nodes[index].clock.shows(self.now).0;
        self.resume_renewing(index)
            .iter()
            .any(|lifetime| lifetime.until <= now)
    }

    /// Resumes renewing the node's addresses, and returns their pending expiries, which are now
    /// cancelled.
    fn resume_renewing(&mut self, index: usize) -> Vec<SimAddressLifetime> {
        let node = &mut self.nodes[index];
        // Fast path: this runs for every heartbeat, and there is rarely anything to do.
        if node
            .resources
            .iter()
            .all(|resource| resource.lifetime.is_none())
        {
            return Vec::new();
        }
        node.renewed()
            .filter_map(|(_, resource)| resource.lifetime.take())
            .collect()
    }

    /// Checks invariant S1 (no split brain) during a daemon restart: node `index` must not start a
    /// group that `other` left running until the group's addresses have expired there.
    pub(crate) fn check_left(&mut self, index: usize, other: usize, group: usize) {
        // A pair cannot tell a restarting peer that is cut off from one that has died (decision 22). With a
        // witness, a daemon that returns in time gives its groups up first.
        let settings = &self.nodes[index].settings;
        let is_unguarded = settings.quorum.is_none() || self.is_restart_overdue(other, group);
        if settings.is_pair() && is_unguarded && self.was_segment_broken(index, other) {
            return;
        }

        let me = &self.nodes[index];
        let there = &self.nodes[other];
        let left = |lifetime: SimAddressLifetime| lifetime.reason == LifetimeReason::Restart;
        if there.resources[group].holds
            && there.resources[group].lifetime.is_some_and(left)
            && !self.has_freeze_delayed_expiry(other, group)
        {
            let what = format!(
                "{} starts what {} left running for its restart",
                me.name, there.name
            );
            self.oracle.violate(Invariant::S1, self.now, what);
        }
    }

    /// Returns whether a restart has left the group without a daemon for too long, and no new one has had
    /// its time to give the group up.
    pub(crate) fn is_restart_overdue(&self, index: usize, group: usize) -> bool {
        let node = &self.nodes[index];
        let Some(lifetime) = node.resources[group].lifetime else {
            return false;
        };
        let deadtime = nanos(self.plan.timing().deadtime()).max(2 * SECOND);
        // The clocks may differ by two percent.
        let due_at = lifetime.since + USUAL_RESTART_NS - (USUAL_RESTART_NS + deadtime) / 50;
        let is_late = node.booted_at > due_at && self.now < node.booted_at + deadtime + SECOND;
        lifetime.reason == LifetimeReason::Restart && (node.core.is_none() || is_late)
    }

    /// Returns whether a freeze has stopped the node's clock while the group's address was waiting to
    /// expire. No peer can know of that delay.
    pub(crate) fn has_freeze_delayed_expiry(&self, index: usize, group: usize) -> bool {
        let lifetime = self.nodes[index].resources[group].lifetime;
        lifetime.is_some_and(|lifetime| self.was_frozen_since(index, lifetime.since))
    }

    /// Returns whether the service network between two nodes has failed to carry ARP probes at any
    /// time in the last deadtime.
    fn was_segment_broken(&mut self, index: usize, other: usize) -> bool {
        let since = self
            .now
            .saturating_sub(nanos(self.plan.timing().deadtime()));
        !self.hosts_connected(index, other, 0)
            || self.wire(index, other, 0).broken_at >= Some(since)
    }

    /// Ends the daemon after a clean shutdown.
    pub(crate) fn leaves(&mut self, index: usize) {
        self.trace(|w| format!("{}: shuts down cleanly", w.nodes[index].name));
        self.check_exit(index);
        let delay = self.nodes[index]
            .core
            .as_ref()
            .and_then(NodeLogic::restart_delay);
        self.end_heart(index);
        match delay {
            Some(span) => {
                let incarnation = self.nodes[index].incarnation;
                self.push(
                    self.now + nanos(span),
                    ScheduledEvent::Boot {
                        node: index,
                        life: incarnation,
                    },
                );
            }
            None => self.start_again(index, 20_000),
        }
    }
}
