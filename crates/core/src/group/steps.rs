//! The state transitions of a group. See state.rs for the diagram.

use super::{Ailing, Gift, Group, Hold, Leftover, Move, Order, State, Step};
use crate::beat::ClaimState;
use crate::cause::GroupCause;
use crate::decision::Decision;
use crate::group::safety::SafeToTake;
use crate::job::{Condition, JobId, JobKind, Outcome};
use crate::names::NodeName;
use crate::output::GroupChange;
use crate::time::Moment;
use std::time::Duration;

/// The failure of a group that was found partly running during maintenance.
const IN_PART: &str = "some of its resources are not running";

impl Group {
    fn enter(&mut self, state: State, now: Moment, why: &str) {
        // A peer's release is valid for one start only. If it is received again, the peer may have taken the group
        // back.
        if matches!(self.state, State::Held(_)) && !matches!(state, State::Held(_) | State::Want { .. }) {
            self.epochs.given = Some(self.epochs.known);
        }
        self.state = state;
        (self.account.since, self.account.why) = (now, why.to_owned());
        self.account.refusal = None;
        match self.here() {
            ClaimState::Starting | ClaimState::Stopping => self.account.decision = Decision::at(now),
            ClaimState::Idle if !self.is_ordered_here() => self.order = None,
            _ => {}
        }
    }

    /// Takes the pending release out of the current state.
    fn gift(&mut self) -> Gift {
        match &mut self.state {
            State::Stopping { gift, .. } | State::Idle(gift) => std::mem::take(gift),
            _ => Gift::default(),
        }
    }

    /// Marks a running group as starting again on this node.
    fn restart(&mut self, now: Moment, why: &str) {
        let hold = self.hold_mut().map(std::mem::take).unwrap_or_default();
        self.enter(State::Held(Hold { up: false, ailing: None, ..hold }), now, why);
    }

    /// Enters `Want`, which asks the peers for their consent. Nothing is started yet.
    pub(crate) fn wish(&mut self, of: Option<NodeName>, now: Moment) {
        let said = self.wished_at();
        self.enter(State::Want { of, said }, now, "waiting for the other nodes to agree to a start on this node");
    }

    /// Withdraws the `Want` claim.
    pub(crate) fn withdraw(&mut self, now: Moment) {
        self.enter(State::Idle(Gift::default()), now, "this node is a standby");
    }

    /// Starts the group in a new epoch, consuming the proof.
    pub(crate) fn take(&mut self, proof: SafeToTake, highest_epoch: u64, hold: Hold, now: Moment) -> Step {
        debug_assert_eq!(proof.group(), self.settings.id);
        let (why, with) = (proof.why(), proof.giver().cloned());
        self.epochs.known = self.epochs.known.max(highest_epoch).saturating_add(1);
        self.epochs.held = self.epochs.known;
        self.others.elders.clear();
        self.order = self.order.take().filter(|order| *order != Order::Here);
        self.enter(State::Held(hold), now, &why);
        let cause = Some(GroupCause::Start(proof.cause()));
        Step { with, cause, ..Step::doing(JobKind::Start, GroupChange::Acquiring, why) }
    }

    /// Adopts a group that the previous daemon left running, consuming the proof. With `untouched` (maintenance),
    /// missing resources are not started.
    pub(crate) fn keep(
        &mut self,
        proof: SafeToTake,
        highest_epoch: u64,
        due_home: bool,
        untouched: bool,
        now: Moment,
    ) -> Step {
        debug_assert_eq!(proof.group(), self.settings.id);
        let why = format!("kept running during a daemon restart: {}", proof.why());
        // Adoption is not a new start, so the epoch is not incremented.
        self.epochs.known = self.epochs.known.max(highest_epoch);
        let in_part = self.leftover().is_some_and(|leftover| leftover.in_part);
        let (up, ailing) = (untouched || !in_part, (untouched && in_part).then(|| Ailing::new(IN_PART, now)));
        self.enter(State::Held(Hold { up, due_home, ailing, ..Hold::default() }), now, &why);
        if up { Step::told(GroupChange::Kept, why) } else { Step::doing(JobKind::Start, GroupChange::Kept, why) }
    }

    /// Stops the group. The target node of an earlier stop is kept.
    pub(crate) fn stop(&mut self, why: &str, now: Moment) -> Step {
        let (in_order, gift) = (self.has_addresses(), self.gift());
        self.enter(State::Stopping { gift, in_order }, now, why);
        Step::doing(self.stop_kind(), GroupChange::Releasing, why)
    }

    /// Undoes a start that the guard has vetoed: returns to `Want`, or to `Stopping` if a stop is in progress.
    pub(crate) fn hold_back(&mut self, why: &str, now: Moment) {
        let stopping = self.job.is_some_and(|(_, kind)| matches!(kind, JobKind::Stop | JobKind::Yield));
        self.epochs.known = self.epochs.known.saturating_sub(1);
        let stop = State::Stopping { gift: Gift::default(), in_order: false };
        self.enter(if stopping { stop } else { State::Want { of: None, said: None } }, now, why);
        self.account.refusal = Some(why.to_owned());
    }

    /// Revokes an obsolete release that was caused by carrier loss.
    pub(crate) fn withdraw_word(&mut self) {
        self.gift();
    }

    /// Stops the group and releases it to the node `to`.
    pub(crate) fn release(&mut self, reason: &Move, to: Option<NodeName>, now: Moment) -> Step {
        let why = reason.sentence(to.as_ref());
        let cause = Some(GroupCause::Stop { cause: reason.cause(), to: to.clone() });
        let with = if reason.is_planned() { to.clone() } else { None };
        self.epochs.given = Some(self.epochs.known);
        self.order = self.order.take().filter(|order| *order == Order::Here);
        // Name no target if the peer may already run the group: that release could contradict a later one in the same
        // epoch.
        let gift = Gift { to: to.filter(|_| !reason.is_loss()), uncabled: *reason == Move::NoCarrier };
        let in_order = self.has_addresses() && !reason.is_loss() && !self.is_suspended();
        let was_cut_off = matches!(reason, Move::NoCarrier | Move::Outvoted | Move::Interrupted);
        self.epochs.interrupted = was_cut_off.then_some(self.epochs.known);
        self.others.owed_home = self.hold().is_some_and(|hold| hold.due_home);
        self.enter(State::Stopping { gift, in_order }, now, &why);
        Step { with, cause, ..Step::doing(self.stop_kind(), GroupChange::Releasing, why) }
    }

    /// Handles a failed resource: restarts the group on this node, or releases it to `successor`.
    pub(crate) fn fail(&mut self, why: &str, successor: Option<NodeName>, now: Moment) -> Step {
        let retries = self.settings.retries;
        let (count, again) = self.failures.note(&retries, self.account.since, now);
        // The failed service may be a warm one. It must not count as ready if the group moves before the restart.
        self.warm.forget();
        let window = span(retries.within);
        if again {
            let why = format!("{why}; restart {count} of {} within {window}", retries.count);
            self.restart(now, &why);
            return Step::doing(JobKind::Start, GroupChange::Restarting, why);
        }
        let often = if count > 1 { format!(" ({count} failures on this node within {window})") } else { String::new() };
        let why = format!("{why}{often}");
        if successor.is_none() && self.failures.next_try() <= now {
            let why = format!("{why}; no other node can take over, so it is restarted on this node");
            self.restart(now, &why);
            return Step::doing(JobKind::Start, GroupChange::Restarting, why);
        }
        self.failures.give_up(&retries, &why, now);
        self.release(&Move::Failed(why), successor, now)
    }

    /// Gives the group up without a restart, because a start that seemed to succeed has not.
    pub(crate) fn fail_start_late(&mut self, why: &str, successor: NodeName, now: Moment) -> Step {
        self.warm.forget();
        self.failures.give_up(&self.settings.retries, why, now);
        self.release(&Move::Failed(why.to_owned()), Some(successor), now)
    }

    /// Records and reports a failure during maintenance. Recovery waits until the maintenance ends.
    pub(crate) fn leave_failed(&mut self, why: &str, now: Moment) -> Step {
        match &mut self.state {
            State::Held(hold) => hold.ailing = Some(Ailing::new(why, now)),
            State::Found(leftover) => leftover.in_part = true,
            _ => {}
        }
        // The failed service may be a warm one. It must not count as ready if the group is stopped later.
        self.warm.forget();
        let why = format!("{why}; not restarted during maintenance");
        self.account.why.clone_from(&why);
        Step::told(GroupChange::LeftFailed, why)
    }

    /// Lifts the ban that a failure has put on this node.
    pub(crate) fn try_again(&mut self, why: &str) -> Step {
        self.failures.failed = None;
        self.account.refusal = None;
        Step::told(GroupChange::Retried, why)
    }

    /// Clears all failures for `systole cleanup`, and returns their number.
    pub(crate) fn forget_failures(&mut self) -> usize {
        let failed = std::mem::take(&mut self.failures).failed.is_some();
        if failed && matches!(self.state, State::Idle(_)) {
            self.account.why = "the group's failure on this node was cleared".into();
        }
        usize::from(failed) + self.others.crashes.forget()
    }

    /// Tries a failed stop again.
    pub(crate) fn retry_stop(&mut self, why: &str, now: Moment) -> Step {
        Step { job: Some(JobKind::Stop), ..self.stop(why, now) }
    }

    /// Handles the result of an inspection, made when the hands process starts or because of maintenance. `untouched`
    /// means that maintenance is still on.
    pub(crate) fn found(&mut self, condition: Condition, untouched: bool, now: Moment) -> Step {
        let looked = self.job.take().is_some_and(|(_, kind)| kind == JobKind::Inspect);
        match (&self.state, condition) {
            // Without a valid address lifetime the group cannot be adopted. Stop it once the maintenance ends.
            (State::Unlooked | State::Found(_), Condition::Running | Condition::Partial) if untouched => {
                self.find(now, true);
                return Step::default();
            }
            (State::Held(_), _) => {
                let runs = matches!(condition, Condition::Running | Condition::Lasts { .. });
                let was_ailing = self.hold_mut().and_then(|hold| hold.ailing.take());
                if runs && was_ailing.is_some() {
                    self.account.why = "the group is running again; it was started outside Systole".into();
                }
                if untouched {
                    let still = was_ailing.map_or_else(|| IN_PART.to_owned(), |ailing| ailing.why);
                    if let Some(hold) = self.hold_mut() {
                        // Do not repeat an interrupted start during maintenance. The inspection at its end finds what
                        // is missing.
                        (hold.up, hold.ailing) = (true, (!runs).then(|| Ailing::new(&still, now)));
                    }
                    return Step::default();
                }
            }
            _ => {}
        }
        match (&self.state, condition) {
            (State::Unlooked | State::Found(_), Condition::Lasts { for_s } | Condition::LastsInPart { for_s }) => {
                self.find(now + Duration::from_secs(for_s.into()), matches!(condition, Condition::LastsInPart { .. }));
                return Step::default();
            }
            (State::Held(Hold { up: true, .. }), Condition::Running | Condition::Lasts { .. })
            | (State::Idle(_) | State::Want { .. }, Condition::Stopped) => return Step::default(),
            (State::Held(_), _) => {
                let when = if looked { "at the end of the maintenance" } else { "after the hands process restarted" };
                let why = &format!("some of its resources were not running {when}");
                self.restart(now, why);
                return Step::doing(JobKind::Start, GroupChange::Acquiring, why);
            }
            (_, Condition::Stopped) => {
                let gift = self.gift();
                self.enter(State::Idle(gift), now, "not running on this node");
                return Step::default();
            }
            _ => {}
        }
        let why = match self.state {
            State::Unlooked => "the group's resources were left over from before the daemon started".into(),
            // Resume the stop that the previous hands process began, and keep its reason.
            State::Found(_) | State::Stopping { .. } => std::mem::take(&mut self.account.why),
            State::Blocked => "retrying the failed stop after the daemon's worker process restarted".into(),
            _ => "found running on this standby after the daemon's worker process restarted".to_owned(),
        };
        self.stop(&why, now)
    }

    /// Marks the group as left running by the previous daemon, with addresses that expire at `until`.
    fn find(&mut self, until: Moment, in_part: bool) {
        let said = self.leftover().and_then(|before| before.said);
        self.state = State::Found(Leftover { until, said, in_part });
        self.account.why =
            "already running when the daemon started; checking whether another node has taken over".into();
    }

    /// Handles the end of a job. The result of a superseded job is ignored. For `untouched`, see [`Group::found`].
    pub(crate) fn done(
        &mut self,
        id: JobId,
        outcome: Outcome,
        successor: Option<NodeName>,
        untouched: bool,
        now: Moment,
    ) -> Step {
        let Some((_, kind)) = self.job.filter(|(ours, _)| *ours == id) else { return Step::default() };
        if let Outcome::Found(condition) = outcome
            && kind == JobKind::Inspect
        {
            return self.found(condition, untouched, now);
        }
        self.job = None;
        if self.settings.warm
            && let Some(step) = self.warm_job_done(kind, &outcome, now)
        {
            return step;
        }
        match (kind, outcome) {
            (_, Outcome::Stuck { why }) | (JobKind::Stop | JobKind::Yield, Outcome::Failed { why }) => {
                self.enter(State::Blocked, now, &why);
                Step::told(GroupChange::Blocked, why)
            }
            (JobKind::Start, Outcome::Done) => {
                let why = std::mem::take(&mut self.account.why);
                let hold = self.hold_mut().map(std::mem::take).unwrap_or_default();
                self.enter(State::Held(Hold { up: true, ..hold }), now, &why);
                Step::told(GroupChange::Acquired, why)
            }
            (JobKind::Start, Outcome::Failed { why }) => {
                self.failures.note(&self.settings.retries, self.account.since, now);
                self.failures.give_up(&self.settings.retries, &why, now);
                let gift = Gift { to: successor, uncabled: false };
                self.enter(State::Idle(gift), now, &format!("could not be started here: {why}"));
                Step::told(GroupChange::Failed, why)
            }
            (JobKind::Stop | JobKind::Yield, Outcome::Done) => {
                let why = std::mem::take(&mut self.account.why);
                let gift = self.gift();
                self.enter(State::Idle(gift), now, &why);
                Step::told(GroupChange::Released, why)
            }
            // The state of the resources is unknown, so stopping them is the only safe action.
            (JobKind::Start | JobKind::Stop | JobKind::Yield, Outcome::Cancelled | Outcome::Found(_)) => {
                self.stop("the group's state is unknown because a start or stop was cancelled", now)
            }
            (JobKind::Warm | JobKind::Cool | JobKind::Inspect | JobKind::Announce, _) => Step::default(),
        }
    }
}

/// Formats a duration in whole minutes or seconds.
pub(crate) fn span(of: Duration) -> String {
    match of.as_secs() {
        s if s >= 60 && s % 60 == 0 => format!("{} min", s / 60),
        s => format!("{s} s"),
    }
}
