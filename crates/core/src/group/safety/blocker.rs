//! The reasons why it is not safe to start a group, and their messages.

use super::evidence::{describe_rejection, rejection_advice};
use std::fmt;
use systole_types::api::command::SuggestedCommand::{Cleanup, Reload, Takeover, TakeoverNow};
use systole_types::api::input::RejectReason;
use systole_types::names::NodeName;

/// The advice shown when a peer known to be alive blocks a failover, which no command can override.
const FORCE: &str = "to force a failover, power off";

/// The reason why a group may not be started yet. `Display` gives the message for the log and
/// `status`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StartBlocker {
    /// The peer is starting, running or stopping the group.
    Held { by: NodeName },
    /// A stop failed on the peer, so resources may still be running there.
    Blocked { on: NodeName, alive: bool },
    /// The peer has not yet acknowledged this node's request to start the group.
    NotConfirmed { by: NodeName },
    /// The peer also wants the group, and has priority.
    WantedBy { by: NodeName },
    /// The peer has never sent a heartbeat, and initdead has not expired.
    NoHeartbeatYet { node: NodeName },
    /// The peer is a legacy Heartbeat, whose protocol is not sufficient for more than two nodes.
    LegacyPeer { node: NodeName },
    /// The legacy peer has not assigned the group to this node.
    NotAgreed { with: NodeName },
    /// This node stalled, and the peer may have taken the group in the meantime.
    NoHeartbeatSinceStall { of: NodeName },
    /// The peer seems to have lost power, but the group has data that two writers would corrupt, so
    /// it waits for deadtime.
    DataNeedsDeadtime { silent: NodeName },
    /// The peer is silent, but this node may be the isolated one.
    Isolated { silent: NodeName },
    /// The peer and all neighbours have been silent since this node regained its carrier.
    PortBlocked { silent: NodeName },
    /// Maintenance may have kept the addresses up on the silent peer. Deadtime counts from the end
    /// of the maintenance.
    JustMaintained { silent: NodeName },
    /// The silent peer missed the early end of a maintenance, and no ARP probe shows that its
    /// addresses are gone.
    MayHaveStayed { silent: NodeName },
    /// A link has just come back up, and the peer's heartbeats may still arrive on it.
    JustReconnected { silent: NodeName },
    /// The peer is silent, and more than two nodes need a quorum to fail over.
    NeedsLease { silent: NodeName },
    /// A request for a vote or a lease is in progress.
    AwaitingVote,
    /// The peer is silent here, but the witness or third node still sees it.
    SeenByVoter {
        silent: NodeName,
        voter: String,
        /// The peer may run a replicated group, and can get the write grant from that voter.
        may_write_alone: bool,
    },
    /// The peer's heartbeats arrive, but it does not receive ours, and no vote replaces its
    /// consent.
    OneWayLink { node: NodeName },
    /// The peer is silent and the third voter gives no vote, so this node may be the isolated one.
    NoVote { silent: NodeName, voter: String },
    /// The silent peer was the last of three nodes still running, and so may run groups without a
    /// quorum lease.
    LastNode { silent: NodeName, by: NodeName },
    /// The peer went silent while the cluster was switching its quorum on or off.
    BetweenRules { silent: NodeName },
    /// This node lacks permission to write the replicated data alone. `why` is `None` while it is
    /// being requested.
    NoWriteGrant { why: Option<String> },
    /// The silent peer has not been fenced. `why` is `None` while fencing is in progress.
    Unfenced {
        silent: NodeName,
        why: Option<String>,
    },
    /// The peer's heartbeats are rejected, so it may be running the group.
    Rejected { node: NodeName, why: RejectReason },
    /// ARP probes for the service addresses are in progress.
    AwaitingArpProbe,
    /// The peer may run the group under another name: a host answers for the address, or no probe
    /// is possible and the peer runs a group that is unknown here.
    OtherName {
        node: NodeName,
        answers: Option<(String, String)>,
    },
    /// The peer is silent, but a host answers for this service address.
    AddressAlive {
        silent: NodeName,
        unread: Option<RejectReason>,
        address: String,
        by: String,
        serves: Option<bool>,
    },
}

impl StartBlocker {
    /// Returns whether the obstacle normally clears by itself, so that it is not worth logging.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            StartBlocker::NotConfirmed { .. }
                | StartBlocker::WantedBy { .. }
                | StartBlocker::NoHeartbeatYet { .. }
                | StartBlocker::Held { .. }
                | StartBlocker::NotAgreed { .. }
                | StartBlocker::NoHeartbeatSinceStall { .. }
                | StartBlocker::AwaitingArpProbe
                | StartBlocker::AwaitingVote
                | StartBlocker::NoWriteGrant { why: None }
                | StartBlocker::Unfenced { why: None, .. }
                | StartBlocker::DataNeedsDeadtime { .. }
                | StartBlocker::JustReconnected { .. }
                | StartBlocker::JustMaintained { .. }
        )
    }
}

impl fmt::Display for StartBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StartBlocker::Held { by } => write!(f, "the group is active on {by}"),
            StartBlocker::Blocked { on, alive } => f.write_str(&unstopped(on, *alive)),
            StartBlocker::NotConfirmed { by } => write!(f, "{by} has not answered yet"),
            StartBlocker::WantedBy { by } => write!(f, "{by} also wants to start the group and has priority"),
            StartBlocker::NoHeartbeatYet { node } => {
                write!(f, "waiting for the first heartbeat from {node} until the start-up timeout (initdead) expires")
            }
            StartBlocker::LegacyPeer { node } => {
                write!(
                    f,
                    "{node} runs legacy Heartbeat, which supports only two-node clusters; replace it with Systole"
                )
            }
            StartBlocker::NotAgreed { with } => {
                write!(f, "{with} runs the group, or has not yet reported which groups it runs")
            }
            StartBlocker::NoHeartbeatSinceStall { of } => {
                write!(f, "this node stalled, and does not know yet whether {of} took over in the meantime")
            }
            StartBlocker::DataNeedsDeadtime { silent } => write!(
                f,
                "{silent} appears to have lost power, but the group has a disk or a database, so the failover \
                 waits for deadtime (the full heartbeat timeout)"
            ),
            StartBlocker::Isolated { silent } => write!(
                f,
                "{silent} is unreachable, but this node may be the isolated one: none of its links has been up \
                 for a full deadtime (heartbeat timeout). Check this node's cables"
            ),
            StartBlocker::PortBlocked { silent } => f.write_str(&port_blocked(silent)),
            StartBlocker::JustMaintained { silent } => write!(
                f,
                "{silent} is unreachable and may have kept the service address during maintenance; waiting one \
                 more deadtime (heartbeat timeout)"
            ),
            StartBlocker::MayHaveStayed { silent } => write!(
                f,
                "{silent} became unreachable during maintenance and may keep the service address until the \
                 maintenance was due to end. An ARP probe cannot rule that out. If you are sure that the group is \
                 stopped there, run: {Takeover}"
            ),
            StartBlocker::JustReconnected { silent } => {
                write!(f, "{silent} is unreachable, but a link has just come back up; waiting for its heartbeats")
            }
            StartBlocker::NeedsLease { silent } => f.write_str(&without_quorum(silent)),
            StartBlocker::AwaitingVote => f.write_str("waiting for a quorum vote"),
            StartBlocker::SeenByVoter { silent, voter, may_write_alone } => {
                f.write_str(&seen_by_voter(silent, voter, *may_write_alone))
            }
            StartBlocker::OneWayLink { node } => {
                write!(
                    f,
                    "{node} does not receive this node's heartbeats, so it cannot agree to a takeover; {FORCE} \
                     {node}"
                )
            }
            StartBlocker::NoVote { silent, voter } => {
                f.write_str(&missing_vote(silent, &format!("there is no quorum without a vote from {voter}")))
            }
            StartBlocker::LastNode { silent, by } => {
                write!(
                    f,
                    "{} (on {by})",
                    missing_vote(
                        silent,
                        "it was the last node in the cluster, so it may still run the group without quorum"
                    )
                )
            }
            StartBlocker::BetweenRules { silent } => f.write_str(&missing_vote(
                silent,
                "it may not know yet that quorum was switched on or off, so it may still run the group",
            )),
            StartBlocker::NoWriteGrant { why } => {
                f.write_str(why.as_deref().unwrap_or("waiting for permission to accept writes (the write grant)"))
            }
            StartBlocker::Unfenced { why: Some(why), .. } => f.write_str(why),
            StartBlocker::Unfenced { silent, .. } => write!(f, "{silent} is being fenced"),
            StartBlocker::Rejected { node, why } => f.write_str(&rejected_peer(node, *why)),
            StartBlocker::AwaitingArpProbe => f.write_str("probing whether another host has the service address"),
            StartBlocker::OtherName { node, answers } => f.write_str(&other_name(node, answers.as_ref())),
            StartBlocker::AddressAlive { silent, unread: why, address, by, serves } => {
                f.write_str(&unanswered(silent, *why, &format!("{by} still answers for {address}{}", alive(*serves))))
            }
        }
    }
}

fn unstopped(on: &NodeName, alive: bool) -> String {
    let vouch = if alive {
        ""
    } else {
        &format!("; if you are sure that the group is stopped there, run: {Takeover}")
    };
    format!(
        "the group failed to stop on {on} and may still run there. Fix it on {on}, then run `{Cleanup}`{vouch}"
    )
}

fn seen_by_voter(silent: &NodeName, voter: &str, may_write_alone: bool) -> String {
    let advice = if may_write_alone {
        format!("leave {silent} on, because it may have writes that this node lacks")
    } else {
        format!("{FORCE} {silent}")
    };
    format!(
        "{silent} is unreachable from this node, but {voter} still sees it: check the links between the nodes; {advice}"
    )
}

fn port_blocked(silent: &NodeName) -> String {
    format!(
        "neither {silent} nor any other host answered after the carrier came back, so the switch port may be \
         blocked (spanning tree). If you are sure that {silent} is powered off, run: {TakeoverNow}"
    )
}

fn without_quorum(silent: &NodeName) -> String {
    format!(
        "{silent} is unreachable, and a cluster of more than two nodes does not fail over without quorum; if \
         you are sure that {silent} is powered off, run: {TakeoverNow}"
    )
}

fn missing_vote(silent: &NodeName, why: &str) -> String {
    format!(
        "{silent} is unreachable, and {why}; if you are sure that {silent} is powered off, run: {TakeoverNow}"
    )
}

fn rejected_peer(node: &NodeName, why: RejectReason) -> String {
    format!(
        "{node} {} and may be running the group: {}. If you are sure that the group is stopped there, run: {Takeover}",
        describe_rejection(why),
        rejection_advice(why)
    )
}

fn other_name(node: &NodeName, answers: Option<&(String, String)>) -> String {
    let cure = format!(
        "make haresources the same on both nodes, then run `{Reload}` on the node that you changed"
    );
    match answers {
        Some((address, by)) => {
            format!(
                "{by} answers for {address}, and haresources of {node} has no group of this name. To fix this, {cure}"
            )
        }
        None => format!(
            "{node} runs a group that is not in this node's haresources and may be this group under another name. \
             To fix this, {cure}. If you are sure that this group is stopped there, run: {Takeover}"
        ),
    }
}

fn alive(serves: Option<bool>) -> &'static str {
    match serves {
        Some(true) => " (the service responds)",
        Some(false) => " (the service does not respond)",
        None => "",
    }
}

/// Builds the message for a silent peer whose service address still answers, as described by
/// `answers`.
fn unanswered(silent: &NodeName, why: Option<RejectReason>, answers: &str) -> String {
    match why {
        Some(why) => {
            format!(
                "{silent} {}, and {answers}; failover waits until the address is free. To fix this, {}",
                describe_rejection(why),
                rejection_advice(why)
            )
        }
        None => format!(
            "no heartbeats from {silent}, but {answers}; failover waits until the address is free. Check the \
             daemon on {silent}, and the links and firewalls between the nodes"
        ),
    }
}
