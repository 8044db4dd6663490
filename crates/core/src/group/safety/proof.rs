//! Accessors of `SafeToTake`.

use super::{ReleaseReason, SafeToTake, StartEvidence};
use systole_types::api::cause::StartCause;
use systole_types::names::{GroupId, NodeName};

impl SafeToTake {
    /// Returns the peer that released the group to this node, if a release is the evidence.
    pub(crate) fn releaser(&self) -> Option<&NodeName> {
        match &self.ground {
            StartEvidence::Released { by, .. } => Some(by),
            _ => None,
        }
    }
    /// Returns the peer that released the group in a switchover, while the group was healthy there.
    pub(crate) fn switchover_source(&self) -> Option<&NodeName> {
        let sound = matches!(self.ground, StartEvidence::Released { because, .. } if because.is_planned());
        if sound { self.releaser() } else { None }
    }
    /// Returns whether the releasing peer has no fault, which implies that the move was requested.
    pub(crate) fn is_requested(&self) -> bool {
        matches!(self.ground, StartEvidence::Released { because: ReleaseReason::Planned, .. })
    }
    /// Returns whether the peer released the group because this node reaches more outside hosts.
    pub(crate) fn is_for_reach(&self) -> bool {
        matches!(self.ground, StartEvidence::Released { because: ReleaseReason::Unreached | ReleaseReason::CutOff, .. })
    }
    pub(crate) fn group(&self) -> GroupId {
        self.group
    }
    pub(crate) fn cause(&self) -> StartCause {
        match self.ground {
            StartEvidence::Free | StartEvidence::NeverGone { .. } => StartCause::Unclaimed,
            StartEvidence::Left { .. } => StartCause::PeerLeft,
            StartEvidence::Released { because, .. } => match because {
                ReleaseReason::Planned => StartCause::Switchover,
                ReleaseReason::Leaving => StartCause::PeerShuttingDown,
                ReleaseReason::NoCarrier => StartCause::PeerNoCarrier,
                ReleaseReason::Failed => StartCause::FailedOnPeer,
                ReleaseReason::Unreached => StartCause::PeerFewerPings,
                ReleaseReason::CutOff => StartCause::PeerCutOff,
                ReleaseReason::Led => StartCause::PeerNotLeader,
            },
            StartEvidence::Isolated { .. } => StartCause::PeerIsolated,
            StartEvidence::TwoNodeRule { .. } => StartCause::PeerSilent,
            StartEvidence::PowerCut { .. } => StartCause::PowerFailure,
            StartEvidence::Unread { .. } => StartCause::PeerRejected,
            StartEvidence::Vouched { .. } => StartCause::Forced,
        }
    }
    /// Returns the reason for the start, as a message.
    pub(crate) fn why(&self) -> String {
        self.confirmed_by
            .as_ref()
            .map_or_else(|| self.ground.to_string(), |voter| format!("{}; confirmed by {voter}", self.ground))
    }
    /// Returns the peer that the evidence is about.
    pub(crate) fn from(&self) -> Option<&NodeName> {
        match &self.ground {
            StartEvidence::Free => None,
            StartEvidence::Left { node } | StartEvidence::Isolated { node } => Some(node),
            StartEvidence::Unread { node, .. } | StartEvidence::Vouched { node, .. } => Some(node),
            StartEvidence::Released { by, .. } => Some(by),
            StartEvidence::NeverGone { unheard } => Some(unheard),
            StartEvidence::TwoNodeRule { silent, .. } | StartEvidence::PowerCut { dead: silent, .. } => Some(silent),
        }
    }
    /// Returns the silent peer, if the start is a failover from it.
    pub(crate) fn silent(&self) -> Option<&NodeName> {
        match &self.ground {
            StartEvidence::TwoNodeRule { silent, .. } | StartEvidence::PowerCut { dead: silent, .. } => Some(silent),
            _ => None,
        }
    }
}
