//! Grounds in the words of the decision record. Not here: what they are and when they hold (safety.rs).

use super::{Asked, Because, Ground};
use crate::command::Command::Reload;
use crate::input::Refusal;
use std::fmt;

impl fmt::Display for Ground {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ground::Free => f.write_str("no other node holds it"),
            Ground::NeverGone { unheard } => {
                write!(f, "its address never expired, and no other machine answers for it ({unheard} is not heard yet)")
            }
            Ground::Isolated { node } => write!(f, "{node} holds nothing, and hears neither a node nor a witness"),
            Ground::Left { node } => write!(f, "{node} has released everything and left"),
            Ground::Released { by, because: Because::Planned } => write!(f, "released by {by}, a planned move"),
            Ground::Released { by, because: Because::Leaving } => write!(f, "released by {by}, which shuts down"),
            Ground::Released { by, because: Because::NoCarrier } => {
                write!(f, "released by {by}, which has no carrier on the interface of the address")
            }
            Ground::Released { by, because: Because::Unreached } => {
                write!(f, "released by {by}, which reaches fewer ping nodes")
            }
            Ground::Released { by, because: Because::CutOff } => {
                write!(f, "released by {by}, which no neighbour on its network answers")
            }
            Ground::Released { by, because: Because::Led } => {
                write!(f, "released by {by}, which does not lead any more")
            }
            Ground::Released { by, because: Because::Failed } => write!(f, "it failed on {by}"),
            Ground::TwoNodeRule { silent, wire } => {
                write!(f, "{silent} is silent on all links")?;
                match wire {
                    Asked::Nothing => Ok(()),
                    Asked::Unheeded => f.write_str(", and the address still answers (probe warn: taken all the same)"),
                    Asked::Silent => f.write_str(", and no machine answers for the address"),
                }
            }
            Ground::PowerCut { dead, cable } => {
                write!(f, "{dead} has no power: its end of {cable} went dead, and nothing of it answers")
            }
            Ground::Unread { node, why } => {
                write!(f, "{node} {}, and no machine answers for the address", unread(*why))
            }
            Ground::Vouched { node, why } => write!(f, "{node} {}, and an operator asked for it here", unread(*why)),
        }
    }
}

/// What it does, for a sentence that begins with its name.
pub(super) fn unread(why: Refusal) -> &'static str {
    match why {
        Refusal::Key => "speaks with another key than ours",
        Refusal::Version => "speaks another version than this one, which cannot be read here",
    }
}

pub(super) fn cure(why: Refusal) -> String {
    match why {
        Refusal::Key => format!("make authkeys the same on both nodes, then `{Reload}` where it was changed"),
        Refusal::Version => "install the same version on both nodes".into(),
    }
}
