//! A common interface to the real core and the model of Heartbeat.

use crate::legacy_peer::HeartbeatModel;
use std::collections::BTreeSet;
use std::time::Duration;
use systole_core::Cluster;
use systole_types::{
    ClusterSettings, Generation, GroupId, Input, Message, Moment, NodeIdentity, Output, QuorumRule,
    Sequence,
};

/// The decision logic of a simulated node.
#[derive(Debug, Clone)]
pub enum NodeLogic {
    /// The real core.
    Systole(Box<Cluster>),
    /// The model of Heartbeat.
    Old(Box<HeartbeatModel>),
}

impl NodeLogic {
    /// Creates the decision logic for a starting daemon: the model of Linux-HA Heartbeat if `old`,
    /// otherwise Systole's core.
    pub(crate) fn new(
        old: bool,
        settings: ClusterSettings,
        identity: NodeIdentity,
        now: Moment,
    ) -> NodeLogic {
        if old {
            NodeLogic::Old(Box::new(HeartbeatModel::new(settings, identity, now)))
        } else {
            NodeLogic::Systole(Box::new(Cluster::new(settings, identity, now)))
        }
    }

    pub(crate) fn handle(&mut self, now: Moment, input: Input) {
        match self {
            NodeLogic::Systole(core) => core.handle(now, input),
            NodeLogic::Old(old) => old.handle(now, input),
        }
    }

    pub(crate) fn poll(&mut self) -> Output {
        match self {
            NodeLogic::Systole(core) => core.poll(),
            NodeLogic::Old(old) => old.poll(),
        }
    }

    /// Returns the sequence number of the newest heartbeat, or `None` for a legacy node.
    pub(crate) fn newest_beat(&self) -> Option<Sequence> {
        match self {
            NodeLogic::Systole(core) => Some(core.newest_beat()),
            NodeLogic::Old(_) => None,
        }
    }

    /// Returns the messages that the hands process sends if the heart process dies. A legacy node
    /// has none.
    pub(crate) fn final_messages(&self) -> Vec<Message> {
        match self {
            NodeLogic::Systole(core) => core.crash_notice(),
            NodeLogic::Old(_) => Vec::new(),
        }
    }

    /// Returns the daemon's generation (start counter), or `None` for a node that runs Linux-HA
    /// Heartbeat.
    pub(crate) fn generation(&self) -> Option<Generation> {
        match self {
            NodeLogic::Systole(core) => Some(core.generation()),
            NodeLogic::Old(_) => None,
        }
    }

    /// Returns the groups whose addresses expire unless renewed. A legacy node's addresses never
    /// expire.
    pub(crate) fn entitled(&self) -> BTreeSet<GroupId> {
        match self {
            NodeLogic::Systole(core) => core.entitled().collect(),
            NodeLogic::Old(_) => BTreeSet::new(),
        }
    }

    pub(crate) fn rule(&self) -> QuorumRule {
        match self {
            NodeLogic::Systole(core) => core.rule(),
            NodeLogic::Old(_) => QuorumRule::Pair,
        }
    }

    /// Returns the moment from which address lifetimes count, given the time at which a heartbeat
    /// was sent.
    pub(crate) fn lifetime_from(&self, sent_at: Moment) -> Moment {
        match self {
            NodeLogic::Systole(core) => core.lifetime_from(sent_at),
            NodeLogic::Old(_) => sent_at,
        }
    }

    /// Returns the remaining time of maintenance.
    pub(crate) fn maintenance_left(&self) -> Duration {
        match self {
            NodeLogic::Systole(core) => core.maintenance_left(),
            NodeLogic::Old(_) => Duration::ZERO,
        }
    }

    /// Returns the groups whose addresses are kept for maintenance, and until when on the node's
    /// clock.
    pub(crate) fn maintenance_addresses(&self) -> Option<(Vec<GroupId>, Moment)> {
        match self {
            NodeLogic::Systole(core) => core
                .maintenance_addresses()
                .map(|(groups, since, s)| (groups, since + Duration::from_secs(s.into()))),
            NodeLogic::Old(_) => None,
        }
    }

    /// Returns the delay after which the daemon restarts itself, if it does.
    pub(crate) fn restart_delay(&self) -> Option<Duration> {
        match self {
            NodeLogic::Systole(_) => None,
            NodeLogic::Old(old) => old.restart_delay(),
        }
    }
}
