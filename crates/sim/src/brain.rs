//! A common interface to the real core and the model of Heartbeat.

use crate::old_peer::OldPeer;
use std::collections::BTreeSet;
use std::time::Duration;
use systole_core::{Cluster, Generation, GroupId, Identity, Input, Message, Moment, Output, Rule, Sequence, Settings};

/// The decision logic of a simulated node.
#[derive(Debug, Clone)]
pub enum Brain {
    /// The real core.
    Systole(Box<Cluster>),
    /// The model of Heartbeat.
    Old(Box<OldPeer>),
}

impl Brain {
    /// Starts a new incarnation: the Heartbeat model if `old`, otherwise the core.
    pub(crate) fn new(old: bool, settings: Settings, identity: Identity, now: Moment) -> Brain {
        if old {
            Brain::Old(Box::new(OldPeer::new(settings, identity, now)))
        } else {
            Brain::Systole(Box::new(Cluster::new(settings, identity, now)))
        }
    }

    pub(crate) fn handle(&mut self, now: Moment, input: Input) {
        match self {
            Brain::Systole(core) => core.handle(now, input),
            Brain::Old(old) => old.handle(now, input),
        }
    }

    pub(crate) fn poll(&mut self) -> Output {
        match self {
            Brain::Systole(core) => core.poll(),
            Brain::Old(old) => old.poll(),
        }
    }

    /// Returns the sequence number of the newest heartbeat, or `None` for a legacy node.
    pub(crate) fn newest_beat(&self) -> Option<Sequence> {
        match self {
            Brain::Systole(core) => Some(core.newest_beat()),
            Brain::Old(_) => None,
        }
    }

    /// Returns the messages that the hands process sends if the heart process dies. A legacy node has none.
    pub(crate) fn last_words(&self) -> Vec<Message> {
        match self {
            Brain::Systole(core) => core.last_words(),
            Brain::Old(_) => Vec::new(),
        }
    }

    /// Returns the current generation, or `None` for a legacy node.
    pub(crate) fn generation(&self) -> Option<Generation> {
        match self {
            Brain::Systole(core) => Some(core.generation()),
            Brain::Old(_) => None,
        }
    }

    /// Returns the groups whose addresses expire unless renewed. A legacy node's addresses never expire.
    pub(crate) fn entitled(&self) -> BTreeSet<GroupId> {
        match self {
            Brain::Systole(core) => core.entitled().collect(),
            Brain::Old(_) => BTreeSet::new(),
        }
    }

    pub(crate) fn rule(&self) -> Rule {
        match self {
            Brain::Systole(core) => core.rule(),
            Brain::Old(_) => Rule::Pair,
        }
    }

    /// Returns the moment from which address lifetimes count, given a heartbeat sent at `said`.
    pub(crate) fn lifetime_from(&self, said: Moment) -> Moment {
        match self {
            Brain::Systole(core) => core.lifetime_from(said),
            Brain::Old(_) => said,
        }
    }

    /// Returns the remaining time of maintenance.
    pub(crate) fn maintenance_left(&self) -> Duration {
        match self {
            Brain::Systole(core) => core.maintenance_left(),
            Brain::Old(_) => Duration::ZERO,
        }
    }

    /// Returns the groups whose addresses are kept for maintenance, and until when on the node's clock.
    pub(crate) fn stays(&self) -> Option<(Vec<GroupId>, Moment)> {
        match self {
            Brain::Systole(core) => {
                core.stays().map(|(groups, since, s)| (groups, since + Duration::from_secs(s.into())))
            }
            Brain::Old(_) => None,
        }
    }

    /// Returns the delay after which the daemon restarts itself, if it does.
    pub(crate) fn starts_anew_after(&self) -> Option<Duration> {
        match self {
            Brain::Systole(_) => None,
            Brain::Old(old) => old.starts_anew_after(),
        }
    }
}
