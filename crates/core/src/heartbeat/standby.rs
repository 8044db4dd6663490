//! Both sides of Heartbeat's standby handshake: `me` offers groups, `other` accepts them, and `done` confirms the
//! release or start.

use super::{Halves, Old, PATIENCE};
use crate::clock::Clock;
use crate::doubling::doubled;
use crate::message::Body;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// Heartbeat's timeout for the resource scripts during a standby.
const SCRIPTS: Duration = Duration::from_secs(3600);
/// The deadline for accepting an offer. Heartbeat may read the answer a keepalive late, and cancels the offer after
/// [`PATIENCE`].
const ANSWER: Duration = Duration::from_secs(5);

/// The progress of a handover. `halves` is the set of groups being moved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Handover {
    #[default]
    None,
    /// The peer sent `me`. This node accepts as soon as it can run one of the groups.
    Offered { halves: Halves, at: Moment },
    /// This node sent `me` and waits for `other`.
    Asked { halves: Halves, at: Moment },
    /// The peer sent `other`, and this node is stopping the groups.
    Giving { halves: Halves },
    /// This node sent `done`, and the peer is starting the groups.
    Given { halves: Halves, at: Moment },
    /// This node accepted with `other`, and the peer is stopping the groups.
    Taking { halves: Halves, at: Moment },
    /// The peer sent `done`, and this node is starting the groups.
    Acquiring { halves: Halves },
}

impl Handover {
    /// Whether this node must report itself as unstable, because it is releasing groups.
    pub(super) fn unsettles(self) -> bool {
        matches!(self, Handover::Giving { .. })
    }

    fn deadline(self) -> Option<Moment> {
        match self {
            Handover::Asked { at, .. } | Handover::Offered { at, .. } => Some(at + PATIENCE),
            Handover::Given { at, .. } | Handover::Taking { at, .. } => Some(at + SCRIPTS),
            Handover::None | Handover::Giving { .. } | Handover::Acquiring { .. } => None,
        }
    }
}

/// Why a handover cannot begin now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    PeerInFlux,
    WeInFlux,
    UnderWay,
    PeerLeaving,
    PeerUnknown,
    LegacyFailback,
    StopFailed,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Refusal::PeerInFlux => "the peer's resources are still in transition; try again shortly",
            Refusal::WeInFlux => "this node is still joining the cluster; try again shortly",
            Refusal::UnderWay => "another switchover is in progress; try again when it has finished",
            Refusal::PeerLeaving => "the peer is shutting down",
            Refusal::PeerUnknown => "no heartbeat has been received from the peer yet",
            Refusal::LegacyFailback => {
                "`auto_failback legacy` does not support switchovers; set `auto_failback on` or `off` on both nodes"
            }
            Refusal::StopFailed => {
                "a service failed to stop on this node, and the Heartbeat peer would start a second instance; \
                 stop it by hand first"
            }
        })
    }
}

impl Old {
    /// Checks that a handover may begin.
    ///
    /// # Errors
    /// Fails if a handover is in progress or either node is not stable.
    pub(crate) fn guard(&self, clock: &Clock) -> Result<(), Refusal> {
        if self.handover == Handover::None { self.both_settled(clock) } else { Err(Refusal::UnderWay) }
    }

    fn both_settled(&self, clock: &Clock) -> Result<(), Refusal> {
        if self.leaving {
            Err(Refusal::PeerLeaving)
        } else if self.phase != super::Phase::Stable {
            Err(Refusal::WeInFlux)
        } else if !self.stable || self.is_healing(clock) {
            Err(Refusal::PeerInFlux)
        } else {
            Ok(())
        }
    }

    /// Starts a handover to the peer, and returns the `me` message to send.
    ///
    /// # Errors
    /// As [`Old::guard`].
    pub(crate) fn offer(&mut self, halves: Halves, clock: &Clock) -> Result<Body, Refusal> {
        self.guard(clock)?;
        self.handover = Handover::Asked { halves, at: clock.now };
        // Back off exponentially while offers go unanswered, from ten seconds to ten minutes.
        self.pause_until = Some(clock.now + doubled(PATIENCE, self.unanswered.saturating_add(1)));
        Ok(ask(halves.in_our_words(), "me"))
    }

    /// Records the peer's offer (`me`). Heartbeat offers only once and ignores requests until the offer times out, so
    /// it is kept here equally long.
    pub(crate) fn offered(&mut self, halves: Halves, now: Moment) {
        self.lent |= halves.ours && !self.right.ours;
        if matches!(self.handover, Handover::None | Handover::Offered { .. }) {
            self.handover = Handover::Offered { halves, at: now };
        }
    }

    /// Accepts the pending offer and returns the `other` message, unless it is too late or a node is not stable.
    pub(crate) fn accept(&mut self, clock: &Clock) -> Option<Body> {
        let Handover::Offered { halves, at } = self.handover else { return None };
        if clock.due(at + ANSWER) || self.both_settled(clock).is_err() {
            return None;
        }
        self.requested = None;
        self.handover = Handover::Taking { halves, at: clock.now };
        Some(ask(halves.in_their_words(), "other"))
    }

    /// Handles the peer's acceptance (`other`). Returns the groups to release.
    pub(crate) fn accepted(&mut self) -> Option<Halves> {
        let Handover::Asked { halves, .. } = self.handover else { return None };
        self.handover = Handover::Giving { halves };
        self.right = self.right.minus(halves);
        self.received = self.received.minus(halves);
        if halves.theirs {
            self.due = false;
        }
        Some(halves)
    }

    /// Cancels a handover and keeps the groups. The peer times out and continues unchanged.
    pub(crate) fn takes_back(&mut self, halves: Halves) {
        (self.handover, self.right) = (Handover::None, self.right.or(halves));
        self.lent &= !halves.ours;
    }

    /// Records that the offered groups have stopped here, and returns the `done` message to send.
    pub(crate) fn released(&mut self, now: Moment) -> Option<Body> {
        let Handover::Giving { halves } = self.handover else { return None };
        self.handover = Handover::Given { halves, at: now };
        Some(ask(halves.in_our_words(), "done"))
    }

    /// Handles `done` from the peer, which has finished either releasing or acquiring the groups.
    pub(crate) fn done(&mut self) -> Option<Step> {
        match self.handover {
            Handover::Taking { halves, .. } => {
                self.handover = Handover::Acquiring { halves };
                self.claimed = self.claimed.minus(halves);
                self.right = self.right.or(halves);
                self.received = self.received.or(halves);
                if halves.theirs {
                    self.due = false;
                }
                if halves.ours {
                    self.lent = false;
                }
                Some(Step::Acquire(halves))
            }
            Handover::Given { halves, .. } => {
                self.handover = Handover::None;
                self.claimed = self.claimed.or(halves);
                self.pause_until = None;
                self.unanswered = 0;
                Some(Step::Completed(halves))
            }
            _ => None,
        }
    }

    /// Records that the groups from the peer have started here, and returns the `done` message to send.
    pub(crate) fn acquired(&mut self) -> Option<Body> {
        let Handover::Acquiring { halves } = self.handover else { return None };
        self.handover = Handover::None;
        Some(ask(halves.in_their_words(), "done"))
    }

    /// Cancels a handover that has timed out. Returns its groups if it was our own unanswered offer.
    pub(crate) fn expired(&mut self, clock: &Clock) -> Option<Halves> {
        if self.handover.deadline().is_none_or(|at| !clock.due(at)) {
            return None;
        }
        let asked = match self.handover {
            Handover::Asked { halves, .. } => Some(halves),
            _ => None,
        };
        self.unanswered += u32::from(asked.is_some());
        self.handover = Handover::None;
        asked
    }
}

/// The next step after the peer has sent `done`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Acquire(Halves),
    Completed(Halves),
}

fn ask(hold: crate::message::Hold, info: &str) -> Body {
    Body::AskResources { hold, info: info.to_owned() }
}
