//! Schedules requests to the witness store and evaluates the responses. See store_view.rs for how
//! its numbered entries act as votes.

use super::store_view::StoreIntent;
use crate::cluster::{OutputQueue, RuleContext};
use crate::node::{FAST_INTERVAL, HeartbeatSender};
use crate::quorum::QuorumState;
use crate::quorum::transitions::awake_since;
use std::time::Duration;
use systole_types::api::network::{EntryOrigin, NetworkRequest, NewStoreEntry};
use systole_types::api::output::{Event, Output};
use systole_types::settings::rules::Rules;
use systole_types::time::{Moment, ms};
use systole_types::vote::{ExclusionCause, QuorumRule, StoreHead, ThirdVoter};

/// How long the peer gets to renew our quorum lease before the witness store is asked, so a healthy
/// pair writes no leases.
const NODE_FIRST: Duration = Duration::from_millis(50);
/// The interval between reads while a signal of the peer is expected.
const SIGNAL_POLL: Duration = Duration::from_millis(400);
/// The initial retry delay after a failed store request.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The first request includes the login and the checks of a new store, so it may take this long.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

impl QuorumState {
    /// Sends the store request that is due. Only one is in progress at a time, so none pile up if
    /// the store hangs.
    pub(super) fn send_store_request(&mut self, cx: RuleContext<'_>, outbox: &mut OutputQueue) {
        let Some(ThirdVoter::Store {
            look_every: poll_interval,
            ..
        }) = cx.third_voter()
        else {
            return;
        };
        self.report_confirmed_rollback(outbox);

        let store = &self.store;
        let poll_interval = *poll_interval;
        if store.pending.is_some()
            || self.challenges.pending.is_some()
            || !cx.incarnation.hands.up
            || cx.clock.stalls.draining
        {
            return;
        }
        let cause = self.exclusion_request(cx).map(|exclusion| exclusion.cause);
        let needed = self.needed_store_operation(cx, cause);
        let for_signal = if needed.is_none_or(|intent| intent == StoreIntent::Read) {
            self.signal_operation(cx)
        } else {
            None
        };
        let wanted = self.repair_first(cx, for_signal.or(needed));
        let create =
            wanted.and_then(|purpose| store.next(purpose, cause == Some(ExclusionCause::Taken)));
        let create = if self.is_agreed_store() { create } else { None };
        let create = create.map(|entry| NewStoreEntry {
            signal: self.signal(),
            ..entry
        });
        let has_error = self.witness.error.is_some();
        let pause = match wanted {
            Some(_) if create.is_some() && !has_error => Duration::ZERO,
            // The group may run without its lease for days, and an object store bills every
            // request.
            Some(StoreIntent::Renew) if !self.kept_by_grant.is_empty() => {
                cx.keepalive().max(FAST_INTERVAL)
            }
            Some(StoreIntent::Renew) => FAST_INTERVAL,
            Some(StoreIntent::Repair) => self.retry_pause(poll_interval),
            Some(_) if for_signal.is_some() => SIGNAL_POLL,
            Some(_) => cx.settings.timing.renewal(),
            // Poll sooner after an error, or while the quorum is being switched off: the peer may
            // have lost the store.
            None if has_error || self.rule(cx.settings) == QuorumRule::Falling => {
                self.retry_pause(poll_interval)
            }
            None => poll_interval,
        };
        if store.requested_at.is_none_or(|at| cx.clock.due(at + pause)) {
            let purpose = match wanted {
                Some(intent) if create.is_some() => intent,
                _ => StoreIntent::Read,
            };
            self.store.pending = Some(purpose);
            self.store.requested_at = Some(cx.clock.now);
            self.store.floor = match self.store.newest {
                Some(head) if cx.uses_extended_votes() => head.number,
                _ => 0,
            };
            self.note_store_request(create);
            outbox.push(Output::Question(NetworkRequest::Store { create }));
        } else if wanted.is_none() {
            self.request_challenge(cx, outbox);
        }
    }

    /// Reports writes that are still missing once the store passes its challenge again. Until then,
    /// a restored backup cannot be told from a mount that serves cached data.
    fn report_confirmed_rollback(&mut self, outbox: &mut OutputQueue) {
        if !self.store.rollback_unreported || self.challenges.has_fault() {
            return;
        }

        self.store.rollback_unreported = false;
        if let Some(to) = self.store.rolled_back {
            let from = self.store.floor;
            outbox.emit(Event::StoreRolledBack { from, to });
        }
    }

    /// The pause after a failed request. It doubles up to the regular period, because an object
    /// store bills failures too.
    pub(super) fn retry_pause(&self, poll_interval: Duration) -> Duration {
        let doublings = self.witness.failures.saturating_sub(1).min(8);
        (RETRY_DELAY * (1 << doublings)).min(poll_interval)
    }

    /// Gives priority to repairing a witness store that has lost its newest numbered entries. Until
    /// then a failover is unsafe, since a restarted peer would compete for a lower number. A node
    /// that was voted out repairs only after the peer's lease has expired, because the repair hides
    /// the entry that excludes it.
    fn repair_first(
        &self,
        cx: RuleContext<'_>,
        wanted: Option<StoreIntent>,
    ) -> Option<StoreIntent> {
        let store = &self.store;
        if store.rolled_back.is_none() || wanted == Some(StoreIntent::Renew) && !store.excludes_us {
            return wanted;
        }
        let may_repair =
            (!store.excludes_us || self.is_store_quiet(cx)) && !self.challenges.has_fault();
        if may_repair {
            Some(StoreIntent::Repair)
        } else {
            wanted.map(|_| StoreIntent::Read)
        }
    }

    fn is_store_quiet(&self, cx: RuleContext<'_>) -> bool {
        let store = &self.store;
        cx.clock.due(store.changed_at + cx.deadtime())
            && store.is_quiet(cx.deadtime(), cx.clock.now)
    }

    /// The store operation that is needed now. With `Read`, a standby checks whether the active
    /// node still renews its lease.
    fn needed_store_operation(
        &self,
        cx: RuleContext<'_>,
        cause: Option<ExclusionCause>,
    ) -> Option<StoreIntent> {
        let store = &self.store;
        if self.rule(cx.settings) != QuorumRule::Majority {
            return None;
        }
        let peer = cx.partner()?;
        let takes = matches!(cause, Some(ExclusionCause::Sign | ExclusionCause::Silence))
            && !self.is_excluded_by_vote(cx, peer);
        // No need to wait for deadtime: if the active node has renewed its lease in the witness
        // store unnoticed, our attempt to create the same numbered entry fails.
        let unchanged = cause == Some(ExclusionCause::Sign)
            && !store.excludes_us
            && Some(store.changed_at) <= peer.contact.last;
        if takes
            && (unchanged
                || store.excludes_peer
                || cause == Some(ExclusionCause::Silence) && self.is_store_quiet(cx))
        {
            return Some(StoreIntent::Exclude);
        }
        let holds = cx
            .groups
            .iter()
            .any(|group| group.has_addresses() || group.leftover().is_some());
        // A node that yields keeps its lease until its services have stopped.
        let holds = holds
            || self.has_yielded() && cx.groups.iter().any(|group| group.claim_state().is_held());
        if holds && self.overridden && !self.spared && self.is_excluded_by_old_entry(cx) {
            return Some(if self.is_store_quiet(cx) {
                StoreIntent::Exclude
            } else {
                StoreIntent::Read
            });
        }
        let node_first = if peer.is_alive() {
            NODE_FIRST
        } else {
            Duration::ZERO
        };
        if (holds || store.excludes_peer)
            && (self.must_prove_contact(cx) || self.is_lease_old(cx, node_first))
        {
            return Some(StoreIntent::Renew);
        }
        (takes || self.abstains).then_some(StoreIntent::Read)
    }

    pub(crate) fn on_store_response(
        &mut self,
        cx: RuleContext<'_>,
        answer: Result<(StoreHead, EntryOrigin), String>,
        sender: &mut HeartbeatSender,
        outbox: &mut OutputQueue,
    ) {
        let (Some(intent), Some(requested_at)) =
            (self.store.pending.take(), self.store.requested_at)
        else {
            return;
        };
        let error = answer
            .as_ref()
            .err()
            .cloned()
            .or(self.slowness(cx, requested_at));
        let before = self.store.clone();
        let failures = self.witness.failures;
        self.witness.failures = match error {
            Some(_) if cx.uses_extended_votes() => failures.saturating_add(1),
            None if self.challenges.error.is_some() => failures,
            _ => 0,
        };
        self.witness.error = error;
        let Ok((newest, origin)) = answer else { return };
        self.witness.answered = Some(requested_at);
        if self
            .store
            .apply_response(intent, newest, origin, cx.clock.now)
            && self.is_agreed_store()
        {
            self.renewed_by_witness = Some(requested_at);
            self.challenges.error = None;
        }
        if before.newest != Some(newest) {
            self.note_store_entry(cx, origin);
        }
        let rolled_back = if before.rolled_back.is_none() {
            self.store.rolled_back
        } else {
            None
        };
        if rolled_back.is_some()
            || before
                .newest
                .is_some_and(|before| before.identity != newest.identity)
        {
            self.challenges.discard_results();
        }
        if rolled_back.is_some() {
            self.store.rollback_unreported =
                cx.settings.rules.include(Rules::NoHarm) && self.challenges.has_fault();
        }
        if let Some(to) = rolled_back
            && !self.challenges.has_fault()
        {
            outbox.emit(Event::StoreRolledBack {
                from: before.floor,
                to,
            });
        }
        if intent == StoreIntent::Repair {
            // Until the peer knows of the new store entry, a failover would have to wait for
            // deadtime.
            sender.send_now();
        }
    }

    /// The timeout of the store request in progress.
    fn store_timeout(&self, cx: RuleContext<'_>) -> Duration {
        let is_first = self.witness.answered.is_none() && cx.uses_extended_votes();
        cx.settings.timing.witness_timeout().max(if is_first {
            FIRST_REQUEST_TIMEOUT
        } else {
            Duration::ZERO
        })
    }

    /// An error message if the request sent at `requested_at` took too long to renew a lease.
    pub(super) fn slowness(&self, cx: RuleContext<'_>, requested_at: Moment) -> Option<String> {
        let took = cx.clock.now.since(requested_at.max(awake_since(cx)));
        let within = self.store_timeout(cx);
        (took > within).then(|| {
            format!(
                "the witness store took {} ms to respond; the limit is {} ms",
                ms(took),
                ms(within)
            )
        })
    }

    /// Whether the store has the identity that both nodes agreed on. True while either identity is
    /// unknown.
    pub(super) fn is_agreed_store(&self) -> bool {
        let both = self.agreed.store.zip(self.store.newest);
        both.is_none_or(|(agreed, newest)| agreed == newest.identity)
    }

    /// The deadline of the store request in progress.
    pub(super) fn store_deadline(&self, cx: RuleContext<'_>) -> Option<Moment> {
        let challenged_at = self.challenges.pending.map(|(_, at)| at);
        let requested_at = self
            .store
            .pending
            .and(self.store.requested_at)
            .or(challenged_at)?;
        Some(requested_at.max(awake_since(cx)) + self.store_timeout(cx))
    }
}
