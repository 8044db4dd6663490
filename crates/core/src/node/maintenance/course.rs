//! The lifecycle of a maintenance: applying a record, sharing it with the peers, and inspecting the groups at its end.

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
    /// Returns whether the group is under maintenance.
    pub(crate) fn is_maintained(&self, group: GroupId) -> bool {
        self.maintenance.covers(group)
    }

    /// Returns the maintenance record for our heartbeat, or `None` once neither it nor an earlier one can be in force
    /// anywhere.
    pub(crate) fn pause(&self) -> Option<Pause> {
        (self.maintenance.echo > self.clock.now).then(|| self.maintenance.pause(self.clock.now))
    }

    /// Returns whether maintenance keeps the group's addresses up without renewal. They expire shortly before it ends.
    pub(crate) fn outlasts_lapse(&self, group: GroupId) -> bool {
        let Maintenance { since, until, .. } = self.maintenance;
        let early = until.since(since) / 50 + EXPIRED_WITHIN + DRIFT;
        self.is_maintained(group) && self.clock.now + early < until
    }

    /// Returns the remaining time of the maintenance, or zero if it is off.
    pub fn maintenance_left(&self) -> Duration {
        if self.maintenance.is_on() { self.maintenance.until.since(self.clock.now) } else { Duration::ZERO }
    }

    /// Returns the groups whose addresses stay up during maintenance even if this process dies, with a start time and a
    /// lifetime in seconds. The lifetime ends before a peer may take over.
    pub fn stays(&self) -> Option<(Vec<GroupId>, Moment, u32)> {
        let groups: Vec<GroupId> = self.entitled().filter(|group| self.is_maintained(*group)).collect();
        let left = self.maintenance.until.since(self.clock.now);
        (!groups.is_empty()).then(|| (groups, self.clock.now, lifetime_s(left)))
    }

    /// Processes the maintenance record in a peer's newest heartbeat, if that peer has acknowledged ours.
    pub(crate) fn hear_pause(&mut self, from: &NodeName, number: Sequence) {
        let Some(peer) = self.peers.get(from).filter(|peer| peer.life.proof.given) else { return };
        if peer.life.beat_number == number
            && let Some(pause) = peer.life.beat.as_ref().and_then(|beat| beat.maintenance.clone())
        {
            self.weigh_pause(pause);
        }
    }

    /// Merges a maintenance record from a peer or from disk into the local state.
    pub(crate) fn weigh_pause(&mut self, pause: Pause) {
        let now = self.clock.now;
        let ours = &mut self.maintenance;
        if pause.number == ours.number {
            let theirs = now + Duration::from_millis(pause.left_ms.into());
            if ours.is_on() && theirs + DRIFT < ours.until {
                ours.until = theirs;
            } else if !ours.is_on() && now + DRIFT < theirs {
                // The peer's clock has gone back. Repeat to it that this maintenance is over.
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
            // Peers may keep the addresses up under either the previous record or this one, so use the later end.
            let named = self.maintenance.groups.is_empty() || self.maintenance.groups.contains(&group.settings.id);
            let stays = if named { echo } else { Moment::default() };
            group.others.stays = group.others.stays.max(stays);
        }
        self.outbox.push(Output::RememberPause { pause: self.maintenance.pause(now) });
        self.look_after(&before);
    }

    /// Ends maintenance when its time is up, or when a legacy peer appears, which would ignore it.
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
            // Persist the end. The stored deadline uses the wall clock; if that went back, the next start would resume
            // the maintenance.
            self.outbox.push(Output::RememberPause { pause: self.maintenance.pause(self.clock.now) });
            self.tell_of_maintenance(MaintenanceStep::Ended, !self.is_first_of_living());
            self.look_after(&before);
        } else if self.maintenance.stage == Stage::On && self.clock.due(until - SOON) {
            self.maintenance.stage = Stage::EndsSoon;
            self.tell_of_maintenance(MaintenanceStep::EndsSoon, !self.is_first_of_living());
        }
    }

    /// Clears the persisted record once every peer has confirmed that maintenance is over.
    fn forget_maintenance(&mut self) {
        let knows = |peer: &Peer| peer.is_alive() && peer.life.proof.given && self.stays_no_longer(peer);
        let echoes = self.maintenance.echo > self.clock.now && !self.maintenance.known;
        if echoes && self.peers.values().all(knows) {
            self.maintenance.known = true;
            let pause = Pause { echo_ms: 0, ..self.maintenance.pause(self.clock.now) };
            self.outbox.push(Output::RememberPause { pause });
        }
    }

    /// Inspects the groups that have just left maintenance, so that missing resources are started.
    fn look_after(&mut self, before: &Maintenance) {
        for index in 0..self.groups.len() {
            let id = self.groups[index].settings.id;
            if !before.covers(id) || self.maintenance.covers(id) {
                continue;
            }
            let group = &mut self.groups[index];
            // Restart the failback delay, as after any other change.
            group.others.home_fit_since = None;
            group.account.refusal = None;
            if group.here() == ClaimState::Running && group.job.is_none() && self.life.hands.up {
                self.carry_out(index, Step::job(JobKind::Inspect));
            }
        }
    }

    /// Exits during maintenance, leaving the services running for the next daemon.
    pub(crate) fn leave_for_maintenance(&mut self) {
        let left = self.maintenance.until.since(self.clock.now);
        progress::finish_all(self, "this node is shutting down");
        self.tell_of_maintenance(MaintenanceStep::Leaves, false);
        // Peers wait for the release of the groups that are not under maintenance. Repeat it, as a heartbeat may be
        // lost.
        for _ in 0..GOODBYES {
            self.say_status();
        }
        self.remember_peers();
        self.outbox.push(Output::Restart { since: self.clock.now, lifetime_s: lifetime_s(left) });
        self.life.course = Course::Ended;
    }

    /// Returns whether this node has the lowest name among the live nodes. Only that node sends the notification.
    fn is_first_of_living(&self) -> bool {
        self.peers.values().filter(|peer| peer.is_alive()).all(|peer| self.settings.me < peer.name)
    }

    pub(super) fn tell_of_maintenance(&mut self, step: MaintenanceStep, elsewhere: bool) {
        let left_ms = ms(self.maintenance.until.since(self.clock.now));
        let (groups, why) = (self.maintained_keys(), self.maintenance.why.clone());
        self.tell(Event::Maintenance { step, left_ms, groups, why, elsewhere });
    }

    /// Returns the keys of the groups under maintenance. Empty means all groups.
    pub(super) fn maintained_keys(&self) -> Vec<String> {
        let named = |id: &GroupId| Some(self.groups[self.index_of(*id)?].settings.key.clone());
        self.maintenance.groups.iter().filter_map(named).collect()
    }

    /// Returns the state of the maintenance for `status`, or `None` if it is off.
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

    /// Returns whether the peer cannot be keeping addresses under an earlier maintenance record.
    ///
    /// That holds if it follows the current record, or has since sent a heartbeat without maintenance, as older
    /// versions and legacy peers do.
    pub(crate) fn stays_no_longer(&self, peer: &Peer) -> bool {
        let said = peer.life.beat.as_ref().and_then(|beat| beat.maintenance.as_ref());
        let spoke_since = peer.heard.last > Some(self.maintenance.since);
        self.goes_by_our_pause(peer) || spoke_since && said.is_none_or(|pause| pause.left_ms == 0)
    }

    /// Returns whether the peer's last heartbeat repeats our maintenance record. A legacy peer's never does.
    pub(crate) fn goes_by_our_pause(&self, peer: &Peer) -> bool {
        let said = peer.life.beat.as_ref().and_then(|beat| beat.maintenance.as_ref());
        said.is_some_and(|pause| pause.number == self.maintenance.number)
    }
}
