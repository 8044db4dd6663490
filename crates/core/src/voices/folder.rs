//! Schedules requests to the witness store and evaluates the responses. See row.rs for how its numbered entries act as
//! votes.

use super::row::Purpose;
use crate::cluster::Cluster;
use crate::node::HURRY;
use crate::output::{Event, Output};
use crate::question::{Made, Question};
use crate::time::{Moment, ms};
use crate::vote::{Cause, Newest, Rule, ThirdVoice};
use std::time::Duration;

/// How long the peer gets to renew an ageing lease before the store is used, so that a healthy pair creates no entries.
const NODE_FIRST: Duration = Duration::from_millis(50);
/// The initial retry delay after a failed store request.
const AGAIN: Duration = Duration::from_secs(2);
/// The first request includes the login and the checks of a new store, so it may take this long.
const FIRST_WITHIN: Duration = Duration::from_secs(5);

impl Cluster {
    /// Sends the store request that is due. Only one is in progress at a time, so none pile up if the store hangs.
    pub(super) fn ask_folder(&mut self) {
        let Some(ThirdVoice::Folder { look_every, .. }) = self.third_voice() else { return };
        let (row, look_every) = (&self.voices.row, *look_every);
        if row.asked.is_some()
            || self.voices.challenges.asked.is_some()
            || !self.life.hands.up
            || self.clock.stalls.draining
        {
            return;
        }
        let cause = self.motion().map(|motion| motion.cause);
        let wanted = self.repair_first(self.folder_wanted(cause));
        let create = wanted.and_then(|purpose| row.next(purpose, cause == Some(Cause::Taken)));
        let create = if self.is_agreed_folder() { create } else { None };
        let troubled = self.voices.contact.trouble.is_some();
        let pause = match wanted {
            Some(_) if create.is_some() && !troubled => Duration::ZERO,
            Some(Purpose::Renew) => HURRY,
            Some(Purpose::Repair) => self.retry_pause(look_every),
            Some(_) => self.settings.timing.renewal(),
            // Poll sooner after an error. `Falling` means that the store may have failed for the peer.
            None if troubled || self.rule() == Rule::Falling => self.retry_pause(look_every),
            None => look_every,
        };
        if row.asked_at.is_none_or(|at| self.clock.due(at + pause)) {
            let purpose = wanted.filter(|_| create.is_some()).unwrap_or(Purpose::Look);
            (self.voices.row.asked, self.voices.row.asked_at) = (Some(purpose), Some(self.clock.now));
            self.voices.row.floor = self.voices.row.newest.filter(|_| self.is_extended()).map_or(0, |it| it.number);
            self.outbox.push(Output::Question(Question::Folder { create }));
        } else if wanted.is_none() {
            self.ask_challenge();
        }
    }

    /// The pause after a failed request. It doubles up to the regular period, because an object store bills failures too.
    pub(super) fn retry_pause(&self, look_every: Duration) -> Duration {
        let doublings = self.voices.contact.failures.saturating_sub(1).min(8);
        (AGAIN * (1 << doublings)).min(look_every)
    }

    /// Gives priority to repairing a store that was rolled back. Until then a failover is unsafe, since a restarted
    /// peer would compete for a lower number. An excluded node repairs only after the peer's lease has expired, because
    /// the repair hides the entry that excludes it.
    fn repair_first(&self, wanted: Option<Purpose>) -> Option<Purpose> {
        let row = &self.voices.row;
        if row.rolled_back.is_none() || wanted == Some(Purpose::Renew) && !row.barred {
            return wanted;
        }
        let may_repair = (!row.barred || self.is_row_quiet()) && !self.voices.challenges.has_fault();
        if may_repair { Some(Purpose::Repair) } else { wanted.map(|_| Purpose::Look) }
    }

    fn is_row_quiet(&self) -> bool {
        let row = &self.voices.row;
        self.clock.due(row.moved + self.deadtime()) && row.is_quiet(self.deadtime(), self.clock.now)
    }

    /// The store operation that is needed now. With `Look`, a standby checks whether the active node still renews its
    /// lease.
    fn folder_wanted(&self, cause: Option<Cause>) -> Option<Purpose> {
        let row = &self.voices.row;
        if self.rule() != Rule::Majority {
            return None;
        }
        let peer = self.partner()?;
        let takes = matches!(cause, Some(Cause::Sign | Cause::Silence)) && !self.is_seconded(peer);
        // No need to wait for deadtime: if the active node has created an entry unnoticed, creating ours fails.
        let unchanged = cause == Some(Cause::Sign) && !row.barred && Some(row.moved) <= peer.heard.last;
        if takes && (unchanged || row.won || cause == Some(Cause::Silence) && self.is_row_quiet()) {
            return Some(Purpose::Win);
        }
        let holds = self.groups.iter().any(|group| group.has_addresses() || group.leftover().is_some());
        if holds && self.voices.vouched && !self.voices.spared && self.is_barred_by_old_number() {
            return Some(if self.is_row_quiet() { Purpose::Win } else { Purpose::Look });
        }
        let node_first = if peer.is_alive() { NODE_FIRST } else { Duration::ZERO };
        if (holds || row.won) && (self.voices.doubt.is_some() || self.is_lease_old(node_first)) {
            return Some(Purpose::Renew);
        }
        takes.then_some(Purpose::Look)
    }

    pub(crate) fn heard_folder(&mut self, answer: Result<(Newest, Made), String>) {
        let (Some(purpose), Some(asked_at)) = (self.voices.row.asked.take(), self.voices.row.asked_at) else { return };
        let (trouble, before) = (answer.as_ref().err().cloned().or(self.slowness(asked_at)), self.voices.row.clone());
        let failures = self.voices.contact.failures;
        self.voices.contact.failures = match trouble {
            Some(_) if self.is_extended() => failures.saturating_add(1),
            None if self.voices.challenges.error.is_some() => failures,
            _ => 0,
        };
        self.voices.contact.trouble = trouble;
        let Ok((newest, made)) = answer else { return };
        self.voices.contact.answered = Some(asked_at);
        if self.voices.row.answered(purpose, newest, made, self.clock.now) && self.is_agreed_folder() {
            (self.voices.by_witness, self.voices.challenges.error) = (Some(asked_at), None);
        }
        let rolled_back = self.voices.row.rolled_back.filter(|_| before.rolled_back.is_none());
        if rolled_back.is_some() || before.newest.is_some_and(|before| before.mark != newest.mark) {
            self.voices.challenges.void();
        }
        if let Some(to) = rolled_back
            && !self.voices.challenges.has_fault()
        {
            self.tell(Event::StoreRolledBack { from: before.floor, to });
        }
        if purpose == Purpose::Repair {
            // Until the peer knows the new number, a failover would have to wait for deadtime.
            self.voice.speak_now();
        }
    }

    /// The timeout of the store request in progress.
    fn answer_within(&self) -> Duration {
        let is_first = self.voices.contact.answered.is_none() && self.is_extended();
        self.settings.timing.witness_within().max(if is_first { FIRST_WITHIN } else { Duration::ZERO })
    }

    /// An error message if the request sent at `asked_at` took too long to renew a lease.
    pub(super) fn slowness(&self, asked_at: Moment) -> Option<String> {
        let (took, within) = (self.clock.now.since(asked_at.max(self.awake_since())), self.answer_within());
        (took > within)
            .then(|| format!("the witness store took {} ms to respond; the limit is {} ms", ms(took), ms(within)))
    }

    /// Whether the store has the identity that both nodes agreed on. True while either identity is unknown.
    pub(super) fn is_agreed_folder(&self) -> bool {
        let both = self.voices.agreed.folder.zip(self.voices.row.newest);
        both.is_none_or(|(agreed, newest)| agreed == newest.mark)
    }

    /// The deadline of the store request in progress.
    pub(super) fn folder_overdue_at(&self) -> Option<Moment> {
        let challenged_at = self.voices.challenges.asked.map(|(_, at)| at);
        let asked_at = self.voices.row.asked.and(self.voices.row.asked_at).or(challenged_at)?;
        Some(asked_at.max(self.awake_since()) + self.answer_within())
    }
}
