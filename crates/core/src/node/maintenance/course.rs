//! The course of a maintenance: a record comes into force, is told to the others, and ends; then what was left alone is looked at.
//! Not here: the record itself (maintenance.rs), switching it on and off (asking.rs).

use super::{DRIFT, LONGEST, Maintenance, NUMBER_MAX, SOON, Stage, Teller};
use crate::beat::{ClaimState, Pause};
use crate::cluster::Cluster;
use crate::group::Step;
use crate::job::JobKind;
use crate::names::{GroupId, NodeName, Sequence};
use crate::node::restart::lifetime_s;
use crate::node::speaking::GOODBYES;
use crate::node::{Course, progress};
use crate::output::{Event, MaintenanceStep, Output};
use crate::peer::Peer;
use crate::status::MaintenanceStatus;
use crate::time::{Moment, ms};
use crate::timing::EXPIRED_WITHIN;
use std::time::Duration;

impl Cluster {
    /// Is nothing of that group to be touched now?
    pub(crate) fn is_maintained(&self, group: GroupId) -> bool {
        self.maintenance.covers(group)
    }

    /// What this node's beat says of it; nothing once nobody can go by an earlier record any more.
    pub(crate) fn pause(&self) -> Option<Pause> {
        (self.maintenance.echo > self.clock.now).then(|| self.maintenance.pause(self.clock.now))
    }

    /// Are its addresses here, although heart has not renewed them for longer than a lifetime? The kernel takes them away a
    /// little before the end.
    pub(crate) fn outlasts_lapse(&self, group: GroupId) -> bool {
        let Maintenance { since, until, .. } = self.maintenance;
        let early = until.since(since) / 50 + EXPIRED_WITHIN + DRIFT;
        self.is_maintained(group) && self.clock.now + early < until
    }

    /// For how long it goes on.
    pub fn maintenance_left(&self) -> Duration {
        if self.maintenance.is_on() { self.maintenance.until.since(self.clock.now) } else { Duration::ZERO }
    }

    /// The groups here whose addresses stay until its end, whatever becomes of this process: for `lifetime_s` from that
    /// moment, so that they are gone before anybody else may take them.
    pub fn stays(&self) -> Option<(Vec<GroupId>, Moment, u32)> {
        let groups: Vec<GroupId> = self.entitled().filter(|group| self.is_maintained(*group)).collect();
        let left = self.maintenance.until.since(self.clock.now);
        (!groups.is_empty()).then(|| (groups, self.clock.now, lifetime_s(left)))
    }

    /// A new beat of a peer that hears us: its record may be later than ours.
    pub(crate) fn hear_pause(&mut self, from: &NodeName, number: Sequence) {
        let Some(peer) = self.peers.get(from).filter(|peer| peer.life.proof.given) else { return };
        let beat = peer.life.beat.as_ref().filter(|_| peer.life.beat_number == number);
        if let Some(pause) = beat.and_then(|beat| beat.maintenance.clone()) {
            self.weigh_pause(pause);
        }
    }

    /// A record from another node, or from the disk.
    pub(crate) fn weigh_pause(&mut self, pause: Pause) {
        let now = self.clock.now;
        let ours = &mut self.maintenance;
        if pause.number == ours.number {
            let theirs = now + Duration::from_millis(pause.left_ms.into());
            if ours.is_on() && theirs + DRIFT < ours.until {
                ours.until = theirs;
            } else if !ours.is_on() && now + DRIFT < theirs {
                // Its clock went back. It hears once more that this is over.
                ours.echo = ours.echo.max(theirs);
                self.voice.speak_now();
            }
            return;
        }
        let is_later = pause.number > ours.number || ours.echo <= now;
        if is_later && pause.number <= NUMBER_MAX && pause.left_ms.max(pause.echo_ms) > 0 {
            self.put_in_force(pause, Teller::Another);
        }
    }

    pub(super) fn put_in_force(&mut self, pause: Pause, teller: Teller) {
        let now = self.clock.now;
        let at = |left_ms: u32| now + Duration::from_millis(left_ms.into()).min(LONGEST);
        let Pause { number, left_ms, echo_ms, groups, why } = pause;
        let before = self.maintenance.clone();
        let stage = match at(left_ms).since(now) {
            Duration::ZERO => Stage::Over,
            left if left <= SOON => Stage::EndsSoon,
            _ => Stage::On,
        };
        let (until, echo) = (at(left_ms), at(left_ms.max(echo_ms)));
        self.maintenance = Maintenance { number, since: now, until, echo, groups, why, stage, known: false };
        self.voice.speak_now();
        let step = if self.maintenance.is_on() { MaintenanceStep::Begun } else { MaintenanceStep::Ended };
        if teller != Teller::Later && (self.maintenance.is_on() || before.is_on()) {
            self.tell_of_maintenance(step, teller == Teller::Another);
        }
        for group in &mut self.groups {
            // By the record before or by this one.
            let named = self.maintenance.groups.is_empty() || self.maintenance.groups.contains(&group.settings.id);
            let stays = if named { echo } else { Moment::default() };
            group.others.stays = group.others.stays.max(stays);
        }
        self.outbox.push(Output::RememberPause { pause: self.maintenance.pause(now) });
        self.look_after(&before);
    }

    /// Ends it when its time is over, and before a Heartbeat, which knows nothing of it.
    pub(crate) fn settle_maintenance(&mut self) {
        if !self.maintenance.is_on() {
            return self.forget_maintenance();
        }
        let until = self.maintenance.until;
        if self.peers.values().any(Peer::is_old) {
            self.end_maintenance();
        } else if self.clock.due(until) {
            let before = self.maintenance.clone();
            self.maintenance.stage = Stage::Over;
            // On disk its end is one of the wall clock, which may go back: the next start would begin it anew.
            self.outbox.push(Output::RememberPause { pause: self.maintenance.pause(self.clock.now) });
            self.tell_of_maintenance(MaintenanceStep::Ended, !self.is_first_of_living());
            self.look_after(&before);
        } else if self.maintenance.stage == Stage::On && self.clock.due(until - SOON) {
            self.maintenance.stage = Stage::EndsSoon;
            self.tell_of_maintenance(MaintenanceStep::EndsSoon, !self.is_first_of_living());
        }
    }

    /// Everybody knows that it is over: no address stays for it, and the next life of this node need not hear of it.
    fn forget_maintenance(&mut self) {
        let knows = |peer: &Peer| peer.is_alive() && peer.life.proof.given && self.stays_no_longer(peer);
        let echoes = self.maintenance.echo > self.clock.now && !self.maintenance.known;
        if echoes && self.peers.values().all(knows) {
            self.maintenance.known = true;
            let pause = Pause { echo_ms: 0, ..self.maintenance.pause(self.clock.now) };
            self.outbox.push(Output::RememberPause { pause });
        }
    }

    /// What was left alone is looked at: what runs stays, and the rest is started or taken as always.
    fn look_after(&mut self, before: &Maintenance) {
        for index in 0..self.groups.len() {
            let id = self.groups[index].settings.id;
            if !before.covers(id) || self.maintenance.covers(id) {
                continue;
            }
            let group = &mut self.groups[index];
            // It goes home no sooner than after any other change.
            group.others.home_fit_since = None;
            group.account.refusal = None;
            if group.here() == ClaimState::Running && group.job.is_none() && self.life.hands.up {
                self.carry_out(index, Step::job(JobKind::Inspect));
            }
        }
    }

    /// This node ends, and everything runs on for its next start.
    pub(crate) fn leave_for_maintenance(&mut self) {
        let left = self.maintenance.until.since(self.clock.now);
        progress::finish_all(self, "this node is shutting down");
        self.tell_of_maintenance(MaintenanceStep::Leaves, false);
        // What is not under maintenance was released, and others wait for that word; one may get lost.
        for _ in 0..GOODBYES {
            self.say_status();
        }
        self.remember_peers();
        self.outbox.push(Output::Restart { since: self.clock.now, lifetime_s: lifetime_s(left) });
        self.life.course = Course::Ended;
    }

    /// Several nodes see the same end; one of them tells people.
    fn is_first_of_living(&self) -> bool {
        self.peers.values().filter(|peer| peer.is_alive()).all(|peer| self.settings.me < peer.name)
    }

    pub(super) fn tell_of_maintenance(&mut self, step: MaintenanceStep, elsewhere: bool) {
        let left_ms = ms(self.maintenance.until.since(self.clock.now));
        let (groups, why) = (self.maintained_keys(), self.maintenance.why.clone());
        self.tell(Event::Maintenance { step, left_ms, groups, why, elsewhere });
    }

    /// Those that it names; none where it is for all.
    pub(super) fn maintained_keys(&self) -> Vec<String> {
        let named = |id: &GroupId| Some(self.groups[self.index_of(*id)?].settings.key.clone());
        self.maintenance.groups.iter().filter_map(named).collect()
    }

    /// For `status`.
    pub(crate) fn maintenance_status(&self) -> Option<MaintenanceStatus> {
        let maintenance = Some(&self.maintenance).filter(|maintenance| maintenance.is_on())?;
        let heeds = |peer: &Peer| peer.life.proof.given && self.goes_by_our_pause(peer);
        let unaware = self.peers.values().filter(|peer| peer.is_alive() && !heeds(peer));
        Some(MaintenanceStatus {
            left_ms: ms(maintenance.until.since(self.clock.now)),
            groups: self.maintained_keys(),
            why: maintenance.why.clone(),
            unaware: unaware.map(|peer| peer.name.clone()).collect(),
        })
    }

    pub(crate) fn maintenance_until(&self) -> Moment {
        self.maintenance.until
    }

    /// When it was heard last, had it the usual right to its addresses, and no longer one? It went by the record in force, or has
    /// spoken since that began and goes by none: earlier versions and Heartbeats know of no maintenance.
    pub(crate) fn stays_no_longer(&self, peer: &Peer) -> bool {
        let said = peer.life.beat.as_ref().and_then(|beat| beat.maintenance.as_ref());
        let spoke_since = peer.heard.last > Some(self.maintenance.since);
        self.goes_by_our_pause(peer) || spoke_since && said.is_none_or(|pause| pause.left_ms == 0)
    }

    /// Did that peer say last that it goes by the record that is in force here? A Heartbeat never does.
    pub(crate) fn goes_by_our_pause(&self, peer: &Peer) -> bool {
        let said = peer.life.beat.as_ref().and_then(|beat| beat.maintenance.as_ref());
        said.is_some_and(|pause| pause.number == self.maintenance.number)
    }
}
