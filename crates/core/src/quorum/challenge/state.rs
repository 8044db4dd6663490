//! The state of the witness store challenges in both directions.

use serde::{Deserialize, Serialize};
use systole_types::api::network::{ChallengeStep, StoreFault};
use systole_types::time::Moment;
use systole_types::vote::{ChallengeResponse, StoreChallenge};

/// After a fault, this many challenges in a row must pass. A mount with a cache passes one whenever the cache expires.
const PASSES: u8 = 3;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(in crate::quorum) struct ChallengeState {
    /// The request in progress, and when it was sent.
    pub(in crate::quorum) pending: Option<(ChallengeStep, Moment)>,
    /// The newest challenge of this node, and whether its result is still open.
    pub(in crate::quorum) posted: Option<(StoreChallenge, bool)>,
    pub(in crate::quorum) posted_at: Option<Moment>,
    /// The result for the newest challenge of the peer.
    pub(in crate::quorum) response: Option<ChallengeResponse>,
    /// When a verification last ended without a result. The retry delay counts from here.
    pub(in crate::quorum) unverified_at: Option<Moment>,
    /// When a challenge of this node, and one of the peer, has last passed.
    pub(in crate::quorum) own_passed: Option<Moment>,
    pub(in crate::quorum) peer_passed: Option<Moment>,
    /// The last fault, and the number of challenges that must still pass.
    fault: Option<(StoreFault, u8)>,
    /// Why the last challenge could not be written in time.
    pub(in crate::quorum) error: Option<String>,
}

impl ChallengeState {
    /// Discards earlier results, after the store has lost its content.
    pub(in crate::quorum) fn discard_results(&mut self) {
        self.posted = None;
        self.posted_at = None;
        self.own_passed = None;
    }

    /// Explains to the operator why the store cannot act as a witness.
    pub(in crate::quorum) fn failure(&self) -> Option<String> {
        self.error.clone().or_else(|| self.fault.map(|(fault, _)| fault.to_string()))
    }

    pub(in crate::quorum) fn has_failed(&self) -> bool {
        self.error.is_some() || self.has_fault()
    }

    pub(in crate::quorum) fn has_fault(&self) -> bool {
        self.fault.is_some()
    }

    pub(in crate::quorum) fn fail(&mut self, fault: StoreFault) {
        self.fault = Some((fault, PASSES));
        self.own_passed = None;
    }

    pub(in crate::quorum) fn pass(&mut self, now: Moment) {
        self.own_passed = Some(now);
        self.fault = self.fault.filter(|(_, owed)| *owed > 1).map(|(fault, owed)| (fault, owed - 1));
    }
}
