//! The life of the simulated hands process: the jobs that it receives, its start, and the death of
//! either daemon process. See hands.rs for how it runs a job.

use crate::actions::PendingWrite;
use crate::clock::SECOND;
use crate::node::agents::SimResource;
use crate::node::hands::LIMIT_NS;
use crate::world::{ScheduledEvent, SimWorld};
use systole_types::{Generation, GroupCondition, Input, Job, JobId, JobKind, JobOutcome, Message};

impl SimWorld {
    pub(crate) fn begin_job(&mut self, index: usize, job: Job) {
        let Some(group) = self.nodes[index]
            .settings
            .groups
            .iter()
            .position(|g| g.id == job.group)
        else {
            return;
        };
        self.check_job(index, &job);
        let newest = Some((self.nodes[index].hands_incarnation, job.id));
        if job.addresses_first && self.nodes[index].hands_up {
            let resource = &mut self.nodes[index].resources[group];
            if resource.faults.overloaded == 0 {
                resource.lose_address();
            }
            if resource.newest == newest {
                // Ignore the repeated stop job: a stop in progress continues, and one that has just
                // ended is not run again.
                return;
            }
        }
        if job.kind == JobKind::Start {
            self.starts += 1;
            if !self.nodes[index].resources[group].holds {
                self.oracle.placed.remove(&group);
            }
            self.check_start(index, group);
            self.check_fenced(index, group);
            if !self.has_haresources() {
                self.promote(index, group);
            }
        }
        self.note_lost_start(index, group, job.kind);
        self.stops += u64::from(matches!(
            job.kind,
            JobKind::Stop | JobKind::Yield | JobKind::Withdraw
        ));
        // An announcement changes nothing, and the core does not wait for its result.
        if !self.nodes[index].hands_up || job.kind == JobKind::Announce {
            return;
        }
        if let Some((old, _)) = self.nodes[index].resources[group].job.take() {
            self.cancelled(index, group, old);
        }
        let resource = &mut self.nodes[index].resources[group];
        resource.job = Some((job.id, job.kind));
        resource.newest = newest;
        resource.moves.is_voluntary_stop = job.voluntary;
        resource.taken_away &= job.kind == JobKind::Inspect;
        resource.was_found_taken_away &= job.kind == JobKind::Inspect;
        resource.expired = None;
        self.observe_job(index, group, &job);
        self.supervise_job(index, group, job);
    }

    fn cancelled(&mut self, index: usize, group: usize, id: JobId) {
        let group = self.nodes[index].settings.groups[group].id;
        // The core's outputs are still being read, so deliver the cancellation afterwards, as the
        // real daemon would.
        let incarnation = self.nodes[index].hands_incarnation;
        self.deferred_inputs.push((
            index,
            incarnation,
            Input::JobDone {
                id,
                group,
                outcome: JobOutcome::Cancelled,
            },
        ));
    }

    /// Starts the node's hands process, which manages resources. It inspects all groups once the
    /// previous hands process has exited.
    pub(crate) fn hands_begin(&mut self, index: usize) {
        let inspection = self.duration(10, 300);
        let node = &self.nodes[index];
        let incarnation = node.incarnation;
        let hands_incarnation = node.hands_incarnation;
        let at = node.releasing_until.unwrap_or(0).max(self.now) + inspection;
        self.push(
            at,
            ScheduledEvent::HandsReady {
                node: index,
                life: incarnation,
                hands_life: hands_incarnation,
            },
        );
    }

    pub(crate) fn hands_ready(&mut self, index: usize, incarnation: u64, hands_incarnation: u64) {
        let node = &mut self.nodes[index];
        if node.core.is_none()
            || (node.incarnation, node.hands_incarnation) != (incarnation, hands_incarnation)
        {
            return;
        }
        // First let the previous hands process finish stopping its groups. After a freeze, that
        // event may be scheduled later than this start.
        self.released(index, hands_incarnation);
        let node = &mut self.nodes[index];
        node.hands_up = true;
        node.hands_up_at = self.now;
        // Addresses that the previous hands process removed temporarily stay removed, because the
        // new process does not know of them.
        node.resources
            .iter_mut()
            .filter(|resource| resource.addresses_disabled)
            .for_each(SimResource::lose_address);
        let clock_now = node.clock.shows(self.now).0;
        let found = self.start_supervisor(index);
        // The operator does not add an address back once the daemon has found its group stopped.
        for (group, resource) in self
            .plan
            .groups()
            .iter()
            .zip(&mut self.nodes[index].resources)
        {
            if resource.taken_away && found.contains(&(group.id, GroupCondition::Stopped)) {
                resource.taken_away = false;
                resource.was_found_taken_away = true;
                resource.found = GroupCondition::Stopped;
            }
        }
        let watch = &mut self.oracle.observations[index];
        let until = |condition: &GroupCondition| match condition {
            GroupCondition::Lasts { for_s }
            | GroupCondition::LastsInPart { for_s }
            | GroupCondition::Changed { for_s: Some(for_s) } => {
                Some(clock_now + u64::from(*for_s) * SECOND)
            }
            _ => None,
        };
        watch.leftovers = found
            .iter()
            .filter_map(|(id, condition)| Some((*id, until(condition)?)))
            .collect();
        self.trace_line(true, |w| {
            format!("{}: hands is up, finds {found:?}", w.nodes[index].name)
        });
        // If the generation (start counter) could not be saved at start-up, write it again.
        if let Some(generation) = self.nodes[index]
            .generation_in_force()
            .filter(|g| *g > self.nodes[index].disk.generation)
        {
            self.begin_write(index, PendingWrite::Own(Generation(generation)));
        }
        self.report_gaps(index);
        self.report_arp_suppression(index);
        self.restore_lost_peers(index);
        self.restore_maintenance(index);
        self.start_observer(index);
        self.input(index, Input::HandsUp { found });
        self.start_leader_checks(index);
        self.start_node_checks(index);
        self.report_readiness(index);
        self.wake_observers();
        if !self.has_haresources() {
            self.resume_monitoring(index);
        }
    }

    /// Kills the hands process and its running agents. Services keep running.
    pub fn kill_hands(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.core.is_none() || !node.hands_up {
            return;
        }
        node.hands_up = false;
        node.hands_incarnation += 1;
        node.releasing_until = None;
        node.pending_writes = 0;
        for resource in &mut node.resources {
            resource.job = None;
            resource.reported_failure = None;
        }
        self.cancel_all_tasks(index);
        self.reset_replicas(index, true);
        self.trace(|w| format!("{}: hands is killed", w.nodes[index].name));
        self.input(index, Input::HandsDown);
        self.hands_begin(index);
    }

    /// Stops all of a node's groups after its heart process has died: first the services, each
    /// within its timeout, then any addresses that have not expired.
    pub(crate) fn hands_release(&mut self, index: usize) {
        let mut longest = 0;
        for group in 0..self.nodes[index].resources.len() {
            let span = self.duration(5, 400);
            let lasts = self.plan.lifetime_s().is_some();
            let resource = &mut self.nodes[index].resources[group];
            resource.holds = resource.holds && lasts;
            resource.taken_away = false;
            resource.job = None;
            if resource.found != GroupCondition::Stopped {
                resource.found = GroupCondition::Partial;
                longest = longest.max(if resource.faults.hangs > 0 {
                    LIMIT_NS
                } else {
                    span
                });
            }
        }
        let node = &mut self.nodes[index];
        let at = self.now + longest;
        let hands_incarnation = node.hands_incarnation;
        node.releasing_until = Some(at);
        self.push(
            at,
            ScheduledEvent::Released {
                node: index,
                hands_life: hands_incarnation,
            },
        );
    }

    pub(crate) fn released(&mut self, index: usize, hands_incarnation: u64) {
        let releasing = self.nodes[index].releasing_until.take().is_some();
        if releasing && self.nodes[index].hands_incarnation == hands_incarnation {
            let has_released = self.release_all_groups(index);
            self.nodes[index].refuses_from = Some(self.now);
            let (messages, useful_until) = std::mem::take(&mut self.nodes[index].final_messages);
            let node = &self.nodes[index];
            if node.core.is_none() && self.now < useful_until && has_released {
                self.send_shutdown_messages(index, &messages);
            }
        }
    }

    /// Sends the shutdown messages that the heart process prepared.
    fn send_shutdown_messages(&mut self, index: usize, messages: &[Message]) {
        self.trace(|w| {
            format!(
                "{}: the hands process reports that everything is released",
                w.nodes[index].name
            )
        });
        let forgot = self.oracle.is_forgetful(index);
        for message in messages {
            self.oracle.note_sent(index, message, None, self.now);
            self.send(index, message);
        }
        if forgot {
            // Keep the node marked as having lost its state. The ended daemon's shutdown messages
            // do not restore that state for the next run.
            self.oracle.forgets(index, self.now);
        }
    }
}
