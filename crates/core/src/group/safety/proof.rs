//! Accessors of `SafeToTake`.

use super::{Because, Ground, SafeToTake};
use crate::cause::StartCause;
use crate::names::{GroupId, NodeName};

impl SafeToTake {
    /// Returns the peer that released the group to this node, if a release is the evidence.
    pub(crate) fn releaser(&self) -> Option<&NodeName> {
        match &self.ground {
            Ground::Released { by, .. } => Some(by),
            _ => None,
        }
    }
    /// Returns the peer that released the group in a switchover, while the group was healthy there.
    pub(crate) fn giver(&self) -> Option<&NodeName> {
        let sound = matches!(self.ground, Ground::Released { because, .. } if because.is_planned());
        if sound { self.releaser() } else { None }
    }
    /// Returns whether the releasing peer has no fault, which implies that the move was requested.
    pub(crate) fn is_by_hand(&self) -> bool {
        matches!(self.ground, Ground::Released { because: Because::Planned, .. })
    }
    /// Returns whether the peer released the group because this node reaches more outside hosts.
    pub(crate) fn is_for_reach(&self) -> bool {
        matches!(self.ground, Ground::Released { because: Because::Unreached | Because::CutOff, .. })
    }
    pub(crate) fn group(&self) -> GroupId {
        self.group
    }
    pub(crate) fn cause(&self) -> StartCause {
        match self.ground {
            Ground::Free | Ground::NeverGone { .. } => StartCause::Unclaimed,
            Ground::Left { .. } => StartCause::PeerLeft,
            Ground::Released { because, .. } => match because {
                Because::Planned => StartCause::Switchover,
                Because::Leaving => StartCause::PeerShuttingDown,
                Because::NoCarrier => StartCause::PeerNoCarrier,
                Because::Failed => StartCause::FailedOnPeer,
                Because::Unreached => StartCause::PeerFewerPings,
                Because::CutOff => StartCause::PeerCutOff,
                Because::Led => StartCause::PeerNotLeader,
            },
            Ground::Isolated { .. } => StartCause::PeerIsolated,
            Ground::TwoNodeRule { .. } => StartCause::PeerSilent,
            Ground::PowerCut { .. } => StartCause::PowerFailure,
            Ground::Unread { .. } => StartCause::PeerRejected,
            Ground::Vouched { .. } => StartCause::Forced,
        }
    }
    /// Returns the reason for the start, as a message.
    pub(crate) fn why(&self) -> String {
        self.seconded
            .as_ref()
            .map_or_else(|| self.ground.to_string(), |voice| format!("{}; confirmed by {voice}", self.ground))
    }
    /// Returns the peer that the evidence is about.
    pub(crate) fn from(&self) -> Option<&NodeName> {
        match &self.ground {
            Ground::Free => None,
            Ground::Left { node } | Ground::Isolated { node } => Some(node),
            Ground::Unread { node, .. } | Ground::Vouched { node, .. } => Some(node),
            Ground::Released { by, .. } => Some(by),
            Ground::NeverGone { unheard } => Some(unheard),
            Ground::TwoNodeRule { silent, .. } | Ground::PowerCut { dead: silent, .. } => Some(silent),
        }
    }
    /// Returns the silent peer, if the start is a failover from it.
    pub(crate) fn silent(&self) -> Option<&NodeName> {
        match &self.ground {
            Ground::TwoNodeRule { silent, .. } | Ground::PowerCut { dead: silent, .. } => Some(silent),
            _ => None,
        }
    }
}
