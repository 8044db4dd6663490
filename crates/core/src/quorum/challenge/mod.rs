//! The challenge across nodes, which proves that both use the same witness store and that it keeps its writes.
//!
//! Each node writes a random value to the store, reads it back and announces it in its heartbeats. Its peer must find
//! the value there, and must fail to create the same name. The hands process makes the requests; see store_view.rs for leases.

pub(super) mod state;

use crate::cluster::Cluster;
use crate::peer::Peer;
use std::time::Duration;
use systole_types::api::network::{ChallengeResult, ChallengeStep, NetworkRequest, StoreFault};
use systole_types::api::output::Output;
use systole_types::time::Moment;
use systole_types::vote::{ChallengeResponse, StoreChallenge, ThirdVoter};

/// The minimum time for which a passed challenge stays valid after the next one is due.
const GRACE: Duration = Duration::from_secs(2);

impl Cluster {
    /// The polling interval and the challenge interval. `None` unless the witness is a store.
    fn challenge_periods(&self) -> Option<(Duration, Duration)> {
        match self.third_voter().filter(|_| self.is_extended())? {
            ThirdVoter::Store { look_every, challenge_every, .. } => Some((*look_every, *challenge_every)),
            ThirdVoter::Node | ThirdVoter::Daemon(_) => None,
        }
    }

    /// The challenge and the response for the next heartbeat.
    pub(super) fn challenge_fields(&self) -> (Option<StoreChallenge>, Option<ChallengeResponse>) {
        let challenges = &self.quorum.challenges;
        let understood = self.partner().is_some_and(|peer| self.is_extended_peer(peer));
        if understood { (challenges.posted.map(|(challenge, _)| challenge), challenges.response) } else { (None, None) }
    }

    /// Takes the peer's result for the newest challenge of this node.
    pub(super) fn read_response(&mut self) {
        let response = self.partner().and_then(|peer| self.vote_of(peer)?.response);
        let challenges = &mut self.quorum.challenges;
        let (Some(response), Some((challenge, open @ true))) = (response, &mut challenges.posted) else { return };
        if response.value == challenge.value {
            *open = false;
            if response.passed { challenges.pass(self.clock.now) } else { challenges.fail(StoreFault::NotShared) }
        }
    }

    /// Starts the step that is due. Requests are served one at a time, so none is started that could delay a failover.
    pub(super) fn request_challenge(&mut self) {
        let is_well = |peer: &&Peer| peer.is_alive() && peer.incarnation.proof.given && !self.is_missed(peer);
        let Some(peer) = self.partner().filter(is_well).filter(|_| self.quorum.witness.trouble.is_none()) else {
            return;
        };
        if let Some(step) = self.due_challenge(peer) {
            self.quorum.challenges.asked = Some((step, self.clock.now));
            self.outbox.push(Output::Question(NetworkRequest::Challenge { step }));
        }
    }

    fn due_challenge(&self, peer: &Peer) -> Option<ChallengeStep> {
        let (look_every, challenge_every) = self.challenge_periods()?;
        let challenges = &self.quorum.challenges;
        let is_due = |since: Option<Moment>, pause| since.is_none_or(|since| self.clock.due(since + pause));
        let is_new =
            |theirs: &StoreChallenge| challenges.response.is_none_or(|response| response.value != theirs.value);
        let theirs = self.vote_of(peer).and_then(|word| word.challenge).filter(is_new);
        if let Some(theirs) = theirs.filter(|_| is_due(challenges.unverified_at, self.retry_pause(look_every))) {
            return Some(ChallengeStep::Verify(theirs));
        }
        let pause = match challenges.own_passed {
            _ if challenges.error.is_some() => self.retry_pause(look_every),
            Some(_) if !challenges.has_fault() => challenge_every,
            _ => look_every,
        };
        is_due(challenges.posted_at, pause).then_some(ChallengeStep::Post)
    }

    pub(crate) fn on_challenge_result(&mut self, result: ChallengeResult) {
        let Some((step, asked_at)) = self.quorum.challenges.asked.take() else { return };
        let now = self.clock.now;
        let slow = self.slowness(asked_at);
        // A peer of an earlier version gives no response, so reading the value back is all that can be checked.
        let is_answered = self.partner().is_none_or(|peer| self.is_extended_peer(peer));
        let challenges = &mut self.quorum.challenges;
        let ChallengeStep::Verify(theirs) = step else {
            challenges.posted_at = Some(asked_at);
            challenges.error = slow;
            match result {
                ChallengeResult::Posted(challenge) => {
                    challenges.posted = Some((challenge, true));
                    if !is_answered {
                        challenges.pass(now);
                    }
                }
                ChallengeResult::Failed(fault) => challenges.fail(fault),
                ChallengeResult::Error(why) => challenges.error = Some(why),
                ChallengeResult::Verified | ChallengeResult::Superseded => {}
            }
            let contact = &mut self.quorum.witness;
            contact.failures = if challenges.error.is_some() { contact.failures.saturating_add(1) } else { 0 };
            return;
        };
        match result {
            ChallengeResult::Verified => {
                challenges.response = Some(ChallengeResponse { value: theirs.value, passed: true });
                challenges.peer_passed = Some(now);
                challenges.unverified_at = None;
            }
            ChallengeResult::Failed(fault) => {
                challenges.response = Some(ChallengeResponse { value: theirs.value, passed: false });
                challenges.fail(fault);
            }
            _ => challenges.unverified_at = Some(now),
        }
    }

    /// Has the store passed the challenge recently, in every direction that the peer allows? True for any other kind of witness.
    pub(super) fn is_store_verified(&self) -> bool {
        let Some((_, every)) = self.challenge_periods() else { return true };
        let challenges = &self.quorum.challenges;
        let lifetime = every + self.deadtime().max(GRACE);
        let is_fresh = |passed: Option<Moment>| passed.is_some_and(|at| self.clock.now.since(at) <= lifetime);
        let both_ways = self.partner().is_some_and(|peer| self.is_extended_peer(peer));
        is_fresh(challenges.own_passed) && (!both_ways || is_fresh(challenges.peer_passed))
    }
}
