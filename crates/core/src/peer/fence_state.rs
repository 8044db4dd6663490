//! The progress of fencing one peer. See fencing.rs for when a peer is fenced.

use serde::{Deserialize, Serialize};
use systole_types::time::Moment;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct PeerFencing {
    /// The fencing attempt since the peer's last message.
    pub(super) attempt: FenceProgress,
    /// The fence request in progress: whether it powers the peer off, and whether the peer has sent
    /// a message since, which invalidates the result.
    pub(crate) pending: Option<(bool, bool)>,
    pub(crate) fenced_at: Option<Moment>,
    /// Whether the peer counts as off only because of a `takeover --now` that may yet be refused.
    #[serde(default)]
    is_provisional: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) enum FenceProgress {
    #[default]
    None,
    Wanted {
        since: Moment,
    },
    Failed {
        at: Moment,
        why: String,
    },
    /// The fence device or an operator has confirmed that the peer is off.
    Off,
}

impl PeerFencing {
    pub(crate) fn is_off(&self) -> bool {
        matches!(self.attempt, FenceProgress::Off)
    }

    pub(super) fn assume_off(&mut self) {
        self.is_provisional |= !self.is_off();
        self.attempt = FenceProgress::Off;
    }

    /// Lets the operator's confirmation stand until the peer is heard again.
    pub(crate) fn keep_assumption(&mut self) {
        self.is_provisional = false;
    }

    /// Forgets the confirmation of a refused command, so that a later failover fences the peer.
    pub(crate) fn drop_assumption(&mut self) {
        if std::mem::take(&mut self.is_provisional) {
            self.attempt = FenceProgress::None;
        }
    }

    pub(super) fn record_contact(&mut self) {
        self.is_provisional = false;
        self.attempt = FenceProgress::None;
        if let Some((_, heard)) = &mut self.pending {
            *heard = true;
        }
    }

    pub(crate) fn lose_hands(&mut self) {
        self.pending = None;
    }
}
