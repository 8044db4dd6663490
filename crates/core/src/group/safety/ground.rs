//! The messages that explain why a start was safe.

use super::{Asked, Because, Ground};
use crate::command::Command::Reload;
use crate::input::Refusal;
use std::fmt;

impl fmt::Display for Ground {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ground::Free => f.write_str("no other node runs it"),
            Ground::NeverGone { unheard } => {
                write!(
                    f,
                    "its service address never expired, and no other host answers for it (no heartbeat from \
                     {unheard} yet)"
                )
            }
            Ground::Isolated { node } => {
                write!(f, "{node} runs no group and reaches neither another node nor a witness")
            }
            Ground::Left { node } => write!(f, "{node} has stopped its groups and shut down"),
            Ground::Released { by, because: Because::Planned } => write!(f, "released by {by} for a switchover"),
            Ground::Released { by, because: Because::Leaving } => write!(f, "released by {by}, which is shutting down"),
            Ground::Released { by, because: Because::NoCarrier } => {
                write!(f, "released by {by}, which has no carrier on the interface of the service address")
            }
            Ground::Released { by, because: Because::Unreached } => {
                write!(f, "released by {by}, which reaches fewer ping nodes")
            }
            Ground::Released { by, because: Because::CutOff } => {
                write!(f, "released by {by}, which reaches no neighbour on the service network")
            }
            Ground::Released { by, because: Because::Led } => {
                write!(f, "released by {by}, which is no longer the leader")
            }
            Ground::Released { by, because: Because::Failed } => write!(f, "it failed on {by}"),
            Ground::TwoNodeRule { silent, wire } => {
                write!(f, "{silent} is silent on all links")?;
                match wire {
                    Asked::Nothing => Ok(()),
                    Asked::Unheeded => {
                        f.write_str("; the service address still answers, which `#@ probe warn` ignores")
                    }
                    Asked::Silent => f.write_str(", and no host answers for the service address"),
                }
            }
            Ground::PowerCut { dead, cable } => {
                write!(f, "{dead} has lost power: the signal on {cable} dropped, and it answers no probe")
            }
            Ground::Unread { node, why } => {
                write!(f, "{node} {}, and no host answers for the service address", unread(*why))
            }
            Ground::Vouched { node, why } => {
                write!(f, "{node} {}, and an operator requested the takeover", unread(*why))
            }
        }
    }
}

/// Describes why a peer's heartbeats are rejected. The text follows the peer's name.
pub(super) fn unread(why: Refusal) -> &'static str {
    match why {
        Refusal::Key => "uses a different authentication key",
        Refusal::Version => "runs an incompatible version",
    }
}

pub(super) fn cure(why: Refusal) -> String {
    match why {
        Refusal::Key => {
            format!("make authkeys the same on both nodes, then run `{Reload}` on the node that you changed")
        }
        Refusal::Version => "install the same version on both nodes".into(),
    }
}
