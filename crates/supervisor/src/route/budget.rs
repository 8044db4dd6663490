//! Limits the calls that one node makes for one route, so that a failover finds the provider's quota
//! unused.
//!
//! This is a token bucket that is measured in time. A change of `every=` changes the price of a call,
//! but neither refills the bucket nor touches its reserve.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::Moment;

/// Unused calls accumulate for this long.
pub(super) const SAVINGS: Duration = Duration::from_secs(1800);
/// The calls beyond the savings, which only an attempt to take the route may use.
pub(super) const RESERVE: u32 = 12;
/// The target of a move verifies, reads, claims and reads again.
const MOVE_CALLS: u32 = 4;
/// An attempt to take the route is a read and a claim.
const ATTEMPT_CALLS: u32 = 2;
/// However rare the checks are, a failover must be repeated in reasonable time.
const LONGEST_SPACING: Duration = Duration::from_secs(150);

/// Returns the time in which a route with this interval between reads earns one call.
pub fn spacing_for(read_every: Duration) -> Duration {
    (read_every / 2).min(LONGEST_SPACING)
}

/// The reason for a call, which decides how much of the budget it may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallPurpose {
    /// Leaves the reserve, and the calls of one move.
    Check,
    /// The first call of a voluntary move, whose further calls must leave the reserve too.
    Move,
    /// Clients are sent to another node.
    Takeover,
}

/// The calls that have been made.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteBudget {
    /// The time by which all of them are earned.
    spent_until: Moment,
}

impl RouteBudget {
    /// Returns the earliest time for a call.
    pub(super) fn allows_at(self, purpose: CallPurpose, spacing: Duration) -> Moment {
        let credit = match purpose {
            CallPurpose::Check => SAVINGS.saturating_sub(spacing * (1 + MOVE_CALLS)),
            CallPurpose::Move => SAVINGS.saturating_sub(spacing * MOVE_CALLS),
            CallPurpose::Takeover => SAVINGS + spacing * (RESERVE - ATTEMPT_CALLS),
        };
        self.spent_until - credit
    }

    /// Charges one call.
    pub(super) fn spend(&mut self, now: Moment, spacing: Duration) {
        if spacing.is_zero() {
            return;
        }
        self.spent_until = self.spent_until.max(now) + spacing;
        self.limit_to_empty(now, spacing);
    }

    /// Forgives what exceeds the savings and the reserve, which bounds every wait.
    pub(super) fn limit_to_empty(&mut self, now: Moment, spacing: Duration) {
        self.spent_until = self.spent_until.min(now + SAVINGS + spacing * RESERVE);
    }
}
