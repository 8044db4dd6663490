//! What a proof says to the one who uses it. Not here: making one (safety.rs).

use super::{Because, Ground, SafeToTake};
use crate::names::{GroupId, NodeName};

impl SafeToTake {
    /// The node that released it to this one, if that is the ground.
    pub(crate) fn releaser(&self) -> Option<&NodeName> {
        match &self.ground {
            Ground::Released { by, .. } => Some(by),
            _ => None,
        }
    }
    /// The same, if what it gave was sound there.
    pub(crate) fn giver(&self) -> Option<&NodeName> {
        let sound = matches!(self.ground, Ground::Released { because, .. } if because.is_planned());
        self.releaser().filter(|_| sound)
    }
    /// Its giver was asked for it by a person: nothing is amiss there.
    pub(crate) fn is_by_hand(&self) -> bool {
        matches!(self.ground, Ground::Released { because: Because::Planned, .. })
    }
    /// Its giver found that this node reaches more.
    pub(crate) fn is_for_reach(&self) -> bool {
        matches!(self.ground, Ground::Released { because: Because::Unreached | Because::CutOff, .. })
    }
    pub(crate) fn group(&self) -> GroupId {
        self.group
    }
    /// For the decision record.
    pub(crate) fn why(&self) -> String {
        self.seconded
            .as_ref()
            .map_or_else(|| self.ground.to_string(), |voice| format!("{}; {voice} agrees", self.ground))
    }
    /// The node without which it would not be safe, whatever became of that one.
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
    /// The node whose silence it rests on.
    pub(crate) fn silent(&self) -> Option<&NodeName> {
        match &self.ground {
            Ground::TwoNodeRule { silent, .. } | Ground::PowerCut { dead: silent, .. } => Some(silent),
            _ => None,
        }
    }
}
