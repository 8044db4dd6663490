//! The simulated hands process and its agents: jobs that take time, fail or hang, and the death of either daemon
//! process.

use crate::acting::{Kept, Right};
use crate::agents::{Resource, warm};
use crate::clock::{MS, SECOND};
use crate::world::{Happening, World};
use systole_core::{Condition, Generation, Input, Job, JobId, JobKind, Message, Outcome};

/// The limit at which a hung agent is killed.
const LIMIT_NS: u64 = 20 * SECOND;

impl World {
    pub(crate) fn begin_job(&mut self, index: usize, job: Job) {
        let Some(group) = self.nodes[index].settings.groups.iter().position(|g| g.id == job.group) else { return };
        self.judge_job(index, &job);
        let newest = Some((self.nodes[index].hands_life, job.id));
        if job.addresses_first && self.nodes[index].hands_up {
            let resource = &mut self.nodes[index].resources[group];
            resource.lose_address();
            if resource.newest == newest {
                // The stop that is under way goes on, and one that has just ended is not repeated.
                return;
            }
        }
        if job.kind == JobKind::Start {
            self.starts += 1;
            if !self.nodes[index].resources[group].holds {
                self.oracle.placed.remove(&group);
            }
            self.judge_start(index, group);
            self.judge_fenced(index, group);
            self.promote(index, group);
        }
        self.stops += u64::from(matches!(job.kind, JobKind::Stop | JobKind::Yield));
        if !self.nodes[index].hands_up {
            return;
        }
        if job.kind == JobKind::Announce {
            return self.input_later(index, job.id, group, MS);
        }
        if let Some((old, _)) = self.nodes[index].resources[group].job.take() {
            self.cancelled(index, group, old);
        }
        let resource = &self.nodes[index].resources[group];
        let manners = resource.manners;
        let moves = job.kind == JobKind::Yield || job.kind == JobKind::Start && resource.is_ready();
        let span = match (manners.hangs, manners.slow) {
            // Only the address moves, which needs no agent.
            _ if moves && self.is_warm(group) => self.duration(1, 3),
            (1.., _) => LIMIT_NS,
            (0, 1..) => self.duration(3000, 15_000),
            (0, 0) if let (JobKind::Start, Some(ms)) = (job.kind, self.plan.start_ms) => ms * MS,
            (0, 0) => self.duration(5, 400),
        };
        let now = self.now;
        let resource = &mut self.nodes[index].resources[group];
        (resource.job, resource.newest) = (Some((job.id, job.kind)), newest);
        resource.taken_away &= job.kind == JobKind::Inspect;
        resource.expired = None;
        if job.kind == JobKind::Start {
            resource.held_since = if resource.holds { resource.held_since } else { now };
            // From the first moment of a start the address may be there.
            (resource.holds, resource.right) = (true, None);
            if resource.found == Condition::Stopped {
                resource.found = Condition::Partial;
            }
        }
        self.input_later(index, job.id, group, span);
    }

    fn input_later(&mut self, node: usize, id: JobId, group: usize, span: u64) {
        let hands_life = self.nodes[node].hands_life;
        self.push(self.now + span, Happening::JobEnds { node, hands_life, group, id });
    }

    fn cancelled(&mut self, index: usize, group: usize, id: JobId) {
        let group = self.nodes[index].settings.groups[group].id;
        // The core is being polled, so it receives this afterwards, as it would over the bridge.
        let life = self.nodes[index].hands_life;
        self.late.push((index, life, Input::JobDone { id, group, outcome: Outcome::Cancelled }));
    }

    pub(crate) fn end_job(&mut self, index: usize, hands_life: u64, group: usize, id: JobId) {
        if self.nodes[index].resources[group].job == Some((id, JobKind::Start)) && self.keeps_primary(index, group) {
            return self.push(self.now + 50 * MS, Happening::JobEnds { node: index, hands_life, group, id });
        }
        let (is_warm, bound) = (self.is_warm(group), self.plan.bound);
        let node = &mut self.nodes[index];
        if node.hands_life != hands_life {
            return;
        }
        let resource = &mut node.resources[group];
        let dies = resource.manners.dies > 0 && self.random.chance(500);
        let outcome = match resource.job {
            Some((ours, _)) if ours == id && dies => {
                resource.job = None;
                Outcome::Cancelled
            }
            Some((ours, kind)) if ours == id => {
                resource.job = None;
                match kind {
                    JobKind::Start if is_warm && resource.is_ready() => warm::end_take(resource),
                    JobKind::Start => end_start(resource),
                    JobKind::Stop => end_stop(resource),
                    JobKind::Yield => warm::end_yield(resource),
                    JobKind::Warm => warm::end_warm(resource, bound),
                    JobKind::Cool => warm::end_cool(resource),
                    JobKind::Inspect => Outcome::Found(seen(resource)),
                    JobKind::Announce => Outcome::Done,
                }
            }
            // Announcements and cancelled jobs report no result.
            _ => return,
        };
        if outcome == Outcome::Found(Condition::Running) {
            self.notice(index, group);
        }
        if outcome == Outcome::Done {
            self.service_runs(index, group, id);
            // Monitoring resumes, and finds any service that died during the job.
            self.notice(index, group);
        }
        self.tell(|w| format!("{}: job on group {group} ends: {outcome:?}", w.nodes[index].name));
        let id_of = self.nodes[index].settings.groups[group].id;
        self.input(index, Input::JobDone { id, group: id_of, outcome });
    }

    /// Starts the hands process. It inspects all groups once its predecessor has finished.
    pub(crate) fn hands_begin(&mut self, index: usize) {
        let look = self.duration(10, 300);
        let node = &self.nodes[index];
        let (life, hands_life) = (node.life, node.hands_life);
        let at = node.releasing_until.unwrap_or(0).max(self.now) + look;
        self.push(at, Happening::HandsReady { node: index, life, hands_life });
    }

    pub(crate) fn hands_ready(&mut self, index: usize, life: u64, hands_life: u64) {
        let node = &mut self.nodes[index];
        if node.core.is_none() || (node.life, node.hands_life) != (life, hands_life) {
            return;
        }
        // After a freeze, the old process's release and the new one's start may be due in either order.
        self.released(index, hands_life);
        let node = &mut self.nodes[index];
        node.hands_up = true;
        // The new process does not know of addresses that its predecessor withheld.
        node.resources.iter_mut().filter(|resource| resource.withheld).for_each(Resource::lose_address);
        let clock_now = node.clock.shows(self.now).0;
        // The remaining lifetime of an address, in whole seconds as the kernel reports it.
        let left = |right: Right| u32::try_from(right.until.saturating_sub(clock_now) / SECOND).ok();
        let lasts = |r: &Resource| match (seen(r), r.right.and_then(left)) {
            (Condition::Running, Some(for_s @ 1..)) if r.holds => Condition::Lasts { for_s },
            (other, _) => other,
        };
        let found: Vec<_> = node.settings.groups.iter().zip(&node.resources).map(|(g, r)| (g.id, lasts(r))).collect();
        let watch = &mut self.oracle.watches[index];
        let until = |condition: &Condition| match condition {
            Condition::Lasts { for_s } => Some(clock_now + u64::from(*for_s) * SECOND),
            _ => None,
        };
        watch.leftovers = found.iter().filter_map(|(id, condition)| Some((*id, until(condition)?))).collect();
        self.trace_line(true, |w| format!("{}: hands is up, finds {found:?}", w.nodes[index].name));
        // Retry a write of the generation that failed at start-up.
        if let Some(generation) =
            self.nodes[index].generation_in_force().filter(|g| *g > self.nodes[index].disk.generation)
        {
            self.begin_keeping(index, Kept::Own(Generation(generation)));
        }
        self.tell_gaps(index);
        self.tell_arp_suppression(index);
        self.tell_pause(index);
        self.input(index, Input::HandsUp { found });
        self.pages_begin(index);
        self.watch_again(index);
    }

    /// Kills the hands process and its running agents. Services keep running.
    pub fn kill_hands(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.core.is_none() || !node.hands_up {
            return;
        }
        node.hands_up = false;
        node.hands_life += 1;
        node.releasing_until = None;
        node.keeping = 0;
        node.resources.iter_mut().for_each(|r| (r.job, r.told) = (None, None));
        self.copies_forget(index, true);
        self.tell(|w| format!("{}: hands is killed", w.nodes[index].name));
        self.input(index, Input::HandsDown);
        self.hands_begin(index);
    }

    /// Releases everything after the heart process has died: first the services, each within its timeout, then the
    /// addresses, unless they have expired by then.
    pub(crate) fn hands_release(&mut self, index: usize) {
        let mut longest = 0;
        for group in 0..self.nodes[index].resources.len() {
            let span = self.duration(5, 400);
            let lasts = self.plan.lifetime_s().is_some();
            let resource = &mut self.nodes[index].resources[group];
            (resource.holds, resource.taken_away) = (resource.holds && lasts, false);
            resource.job = None;
            if resource.found != Condition::Stopped {
                resource.found = Condition::Partial;
                longest = longest.max(if resource.manners.hangs > 0 { LIMIT_NS } else { span });
            }
        }
        let node = &mut self.nodes[index];
        let (at, hands_life) = (self.now + longest, node.hands_life);
        node.releasing_until = Some(at);
        self.push(at, Happening::Released { node: index, hands_life });
    }

    pub(crate) fn released(&mut self, index: usize, hands_life: u64) {
        let releasing = self.nodes[index].releasing_until.take().is_some();
        if releasing && self.nodes[index].hands_life == hands_life {
            for resource in &mut self.nodes[index].resources {
                resource.holds = false;
                if resource.manners.stop_fails == 0 && resource.manners.hangs == 0 {
                    (resource.found, resource.warm, resource.down) = (Condition::Stopped, false, None);
                }
            }
            self.nodes[index].refuses_from = Some(self.now);
            let (words, useful) = std::mem::take(&mut self.nodes[index].last_words);
            let node = &self.nodes[index];
            if node.core.is_none() && self.now < useful && node.resources.iter().all(|r| r.found == Condition::Stopped)
            {
                self.say_last_words(index, &words);
            }
        }
    }

    /// Sends the shutdown messages that the heart process prepared.
    fn say_last_words(&mut self, index: usize, words: &[Message]) {
        self.tell(|w| format!("{}: the hands process reports that everything is released", w.nodes[index].name));
        let forgot = self.oracle.is_forgetful(index);
        for message in words {
            self.oracle.said(index, message, None, self.now);
            self.send(index, message);
        }
        if forgot {
            // A new message from the old incarnation does not restore the lost state for the next one.
            self.oracle.forgets(index, self.now);
        }
    }
}

/// Returns the result of an inspection, which sees the address directly but relies on agents for services.
fn seen(resource: &Resource) -> Condition {
    if resource.down.is_some() && resource.told != resource.down && resource.manners.service_hangs > 0 && resource.holds
    {
        // A hung service looks as if it runs. An inspection includes the health check only for a service that has
        // already failed.
        return Condition::Running;
    }
    if resource.manners.status_lies > 0 && resource.found == Condition::Running {
        return Condition::Partial;
    }
    resource.found
}

fn end_start(resource: &mut Resource) -> Outcome {
    if resource.manners.start_fails == 0 && resource.manners.hangs == 0 {
        // The address is up in any case. The agent's report about the service is believed.
        resource.lied = resource.manners.start_lies > 0;
        (resource.down, resource.warm) = (None, !resource.lied);
        resource.found = if resource.lied { Condition::Partial } else { Condition::Running };
        return Outcome::Done;
    }
    match end_stop(resource) {
        Outcome::Done => Outcome::Failed { why: "apache2: exit code 1".into() },
        other => other,
    }
}

pub(crate) fn end_stop(resource: &mut Resource) -> Outcome {
    if resource.manners.stop_lies {
        return Outcome::Done;
    }
    if resource.manners.stop_fails > 0 || resource.manners.hangs > 0 {
        resource.found = Condition::Partial;
        return Outcome::Stuck { why: "apache2: failed to stop".into() };
    }
    (resource.holds, resource.found, resource.down) = (false, Condition::Stopped, None);
    (resource.warm, resource.withheld) = (false, false);
    Outcome::Done
}
