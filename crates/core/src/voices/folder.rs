//! When a node asks its folder, and what the answer is worth.
//! Not here: the rule of the numbers (row.rs).

use super::row::Purpose;
use crate::cluster::Cluster;
use crate::node::HURRY;
use crate::output::Output;
use crate::question::{Made, Question};
use crate::time::{Moment, ms};
use crate::vote::{Cause, Newest, Rule, ThirdVoice};
use std::time::Duration;

/// The other node gets this long to renew a lease that has merely grown old, so that a healthy pair creates no numbers.
const NODE_FIRST: Duration = Duration::from_millis(50);
/// A folder that failed is looked at again this soon.
const AGAIN: Duration = Duration::from_secs(2);

impl Cluster {
    /// One question at a time, so that a folder that hangs piles nothing up.
    pub(super) fn ask_folder(&mut self) {
        let Some(ThirdVoice::Folder { look_every, .. }) = self.third_voice() else { return };
        let (row, look_every) = (&self.voices.row, *look_every);
        if row.asked.is_some() || !self.life.hands.up || self.clock.stalls.draining {
            return;
        }
        let cause = self.motion().map(|motion| motion.cause);
        let wanted = self.folder_wanted(cause);
        let create = wanted.and_then(|purpose| row.next(purpose, cause == Some(Cause::Taken)));
        let create = create.filter(|_| self.is_agreed_folder());
        let troubled = self.voices.contact.trouble.is_some();
        let pause = match wanted {
            Some(_) if create.is_some() && !troubled => Duration::ZERO,
            Some(Purpose::Renew) => HURRY,
            Some(_) => self.settings.timing.renewal(),
            // Or the other node has found it so.
            None if troubled || self.rule() == Rule::Falling => AGAIN.min(look_every),
            None => look_every,
        };
        if row.asked_at.is_none_or(|at| self.clock.due(at + pause)) {
            let purpose = wanted.filter(|_| create.is_some()).unwrap_or(Purpose::Look);
            (self.voices.row.asked, self.voices.row.asked_at) = (Some(purpose), Some(self.clock.now));
            self.outbox.push(Output::Question(Question::Folder { create }));
        }
    }

    /// Why the folder is needed now. `Look`: a taker watches whether the holder goes on creating numbers.
    fn folder_wanted(&self, cause: Option<Cause>) -> Option<Purpose> {
        let (row, now) = (&self.voices.row, self.clock.now);
        let peer = self.partner().filter(|_| self.rule() == Rule::Majority)?;
        let takes = matches!(cause, Some(Cause::Sign | Cause::Silence)) && !self.is_seconded(peer);
        // Each number of the holder would have refused one of ours, so none is missed.
        let unchanged = cause == Some(Cause::Sign) && !row.barred && Some(row.moved) <= peer.heard.last;
        let quiet = || self.clock.due(row.moved + self.deadtime()) && row.is_quiet(self.deadtime(), now);
        if takes && (unchanged || row.won || cause == Some(Cause::Silence) && quiet()) {
            return Some(Purpose::Win);
        }
        let holds = self.groups.iter().any(|group| group.has_addresses() || group.leftover().is_some());
        let node_first = if peer.is_alive() { NODE_FIRST } else { Duration::ZERO };
        if (holds || row.won) && (self.voices.doubt.is_some() || self.is_lease_old(node_first)) {
            return Some(Purpose::Renew);
        }
        takes.then_some(Purpose::Look)
    }

    pub(crate) fn heard_folder(&mut self, answer: Result<(Newest, Made), String>) {
        let (now, within) = (self.clock.now, self.settings.timing.witness_within());
        let (Some(purpose), Some(asked_at)) = (self.voices.row.asked.take(), self.voices.row.asked_at) else { return };
        let (newest, made) = match answer {
            Ok(found) => found,
            Err(why) => return self.voices.contact.trouble = Some(why),
        };
        if self.voices.row.answered(purpose, newest, made, now) && self.is_agreed_folder() {
            self.voices.by_witness = Some(asked_at);
        }
        let took = now.since(asked_at.max(self.awake_since()));
        let slow = || format!("it took {} ms to answer, and a lease leaves {} ms", ms(took), ms(within));
        self.voices.contact.answered = Some(asked_at);
        self.voices.contact.trouble = (took > within).then(slow);
    }

    /// Is it the folder that both nodes saw, as far as that is known?
    pub(super) fn is_agreed_folder(&self) -> bool {
        let both = self.voices.agreed.folder.zip(self.voices.row.newest);
        both.is_none_or(|(agreed, newest)| agreed == newest.mark)
    }

    /// When the question under way is overdue.
    pub(super) fn folder_overdue_at(&self) -> Option<Moment> {
        let asked_at = self.voices.row.asked.and(self.voices.row.asked_at)?;
        Some(asked_at.max(self.awake_since()) + self.settings.timing.witness_within())
    }
}
