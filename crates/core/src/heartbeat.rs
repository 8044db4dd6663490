//! What was agreed with a Heartbeat peer: its two-bit resource protocol as a state machine. Here is the book-keeping of
//! one peer. Not here: groups, jobs and clocks (protocol.rs asks and tells).

mod halves;
mod heard;
mod ipfail;
mod legacy;
pub(crate) mod operator;
mod protocol;
mod standby;

pub(crate) use halves::Halves;
#[cfg(test)]
use standby::Refusal;
pub(crate) use standby::{Handover, Step};

use crate::clock::Clock;
use crate::message::{Body, Hold};
use crate::names::{Generation, GroupId, Sequence};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long Heartbeat waits before it takes what nobody claims, and for the answer to a standby request (7.2).
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
/// How often a node that found its half held introduces itself again.
const INTRODUCTIONS: u8 = 3;

/// How far we have come in joining (8.2).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// Nothing said yet.
    #[default]
    Joining,
    /// `starting` is said; nobody told us yet what he holds.
    Starting { since: Moment },
    /// Somebody told.
    Received { since: Moment },
    /// Our own half is settled, by taking it or by finding it held.
    Stable,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Old {
    phase: Phase,
    /// What the peer says it holds.
    claimed: Halves,
    /// It says that its own half is settled.
    stable: bool,
    /// It gives everything up and goes.
    leaving: bool,
    handover: Handover,
    /// What we should hold, as agreed.
    right: Halves,
    /// The part of it that the peer released to us.
    received: Halves,
    /// The peer's half came to us because it was gone, so it goes back (8.2 e).
    due: bool,
    /// Our half went there because we could not run it, so we ask for it when we can.
    lent: bool,
    /// Since when every group of our own could run here; looked at only while it is lent.
    own_fit_since: Option<Moment>,
    /// Not again before: what was asked for in vain is not asked for at every moment.
    pause_until: Option<Moment>,
    /// Offers in a row that nobody answered.
    unanswered: u32,
    /// `hb_takeover` is said, and not answered yet.
    requested: Option<Moment>,
    /// How often we may still introduce ourselves anew while the peer keeps our half, and when next: it drops our
    /// `starting` when that comes in the middle of its takeover, and then never thinks of giving anything back.
    introduce: Option<(u8, Moment)>,
    /// Since when we are known to reach fewer ping nodes than the peer.
    poor_since: Option<Moment>,
    /// That we give everything up was said.
    farewell_said: bool,
    /// Legacy mode: where each group stands.
    single: BTreeMap<GroupId, Single>,
    was_gone: bool,
    healing_until: Option<Moment>,
    /// The life of the peer that all this is about.
    life: Option<Generation>,
    /// Number of the newest report; an older one that was sent again must not set it back.
    newest_report: Sequence,
}

/// One group in legacy mode (8.5), where nothing but single groups is ever asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Single {
    /// We asked for it and wait.
    Asked { at: Moment },
    /// It is ours.
    Granted,
    /// The peer wants it; once nothing runs here any more we say so.
    Wanted { we_own: bool },
}

impl Old {
    /// A peer that is there while we begin, or that changed its program while we hold `right`.
    pub(crate) fn joining(right: Halves) -> Old {
        let phase = if right.is_empty() { Phase::Joining } else { Phase::Stable };
        Old { phase, right, due: right.theirs, ..Old::default() }
    }

    /// The peer is dead or has left: everything is ours, and whatever was under way is over (8.3).
    pub(crate) fn gone(&mut self) {
        *self = Old { due: true, life: self.life, was_gone: true, ..Old::joining(Halves::ALL) };
    }

    /// The life that the peer lives now. In a new one that came without a death it holds nothing but what it has told
    /// of since. One that was dead to us and goes on in its old life was only out of reach: what we did not take meanwhile,
    /// because its address went on answering, it has still. `taken` are the halves that we have
    /// taken, or of which there is nothing.
    pub(crate) fn lives(&mut self, life: Option<Generation>, heal: Moment, taken: Halves) {
        if self.life.is_some() && self.life != life {
            *self = Old { due: self.due, lent: self.lent, ..Old::joining(self.right) };
        } else if self.was_gone && life.is_some() && self.life == life {
            self.healing_until = Some(heal);
            // One that had not missed us gives nothing up, and nobody has asked it what it holds.
            self.introduce = Some((INTRODUCTIONS, heal));
            self.right = self.right.and(taken);
            self.claimed = Halves::ALL.minus(taken);
        }
        self.was_gone = false;
        self.life = life;
    }

    /// After a split a Heartbeat gives everything up by itself and starts anew (9.7). What it says of the time of the
    /// split is no reason to do anything until then.
    pub(crate) fn is_healing(&self, clock: &Clock) -> bool {
        self.healing_until.is_some_and(|at| !clock.due(at))
    }

    /// Everything that keeps a standby from beginning (8.4, guards).
    pub(crate) fn is_settled(&self) -> bool {
        self.phase == Phase::Stable && self.stable && !self.leaving && self.handover == Handover::None
    }

    /// Once, when that time is over: it goes on in its old life, so it had not missed us.
    pub(crate) fn had_not_missed_us(&mut self, clock: &Clock) -> bool {
        self.healing_until.take_if(|at| clock.due(*at)).is_some()
    }

    /// A report of what we hold: `held` of our right is really there, or will be.
    pub(crate) fn report(&self, held: Halves, info: Option<&str>) -> Body {
        let stable = self.phase == Phase::Stable && !self.handover.unsettles() && info != Some("shutdown");
        Body::Resource { hold: held.in_our_words(), full: true, stable: Some(stable), info: info.map(str::to_owned) }
    }

    /// `resource` from the peer (8.1). True: it has become stable by it and wants to know how we stand.
    pub(crate) fn reported(&mut self, at: Sequence, report: &Report, now: Moment) -> bool {
        if at <= self.newest_report {
            return false;
        }
        self.newest_report = at;
        let said = Halves::as_they_say(report.hold);
        self.claimed = if report.full || said.is_empty() { said } else { self.claimed.or(said) };
        self.leaving |= report.leaving;
        if matches!(self.phase, Phase::Starting { .. }) {
            self.phase = Phase::Received { since: now };
        }
        let before = self.stable;
        self.stable = report.stable.unwrap_or(self.stable) && !self.leaving;
        self.stable && !before
    }

    /// Halves that the peer has just taken although we hold them and gave it no reason: it does not hear us and holds
    /// us for dead, so it will not let go; the node that took last has the clients.
    pub(crate) fn taken_from_us(&self, clock: &Clock) -> Halves {
        let under_way = !matches!(self.handover, Handover::None | Handover::Offered { .. });
        if !under_way && !self.is_healing(clock) { self.claimed.and(self.right) } else { Halves::NONE }
    }

    /// We take our half if the peer does not claim it (8.2 f), and are stable.
    pub(crate) fn settle_down(&mut self, now: Moment) {
        self.phase = Phase::Stable;
        if self.claimed.ours {
            self.introduce = Some((INTRODUCTIONS, now + PATIENCE));
        } else {
            self.right.ours = true;
        }
    }

    /// True when we should say `starting` once more. It makes the peer look at us again; whether it gives anything is
    /// its own affair, as always.
    pub(crate) fn introduces_itself(&mut self, clock: &Clock) -> bool {
        let Some((left, at)) = self.introduce else { return false };
        let known = self.leaving || self.stable && !self.claimed.ours;
        if known || self.handover != Handover::None || left == 0 {
            self.introduce = None;
            return false;
        }
        if !clock.due(at) {
            return false;
        }
        self.introduce = Some((left - 1, clock.now + PATIENCE));
        self.stable = false;
        true
    }
}

/// The fields of a `resource` message that count.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Report {
    pub(crate) hold: Hold,
    pub(crate) full: bool,
    pub(crate) stable: Option<bool>,
    /// `info=shutdown`.
    pub(crate) leaving: bool,
}

#[cfg(test)]
mod tests;
