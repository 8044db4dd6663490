//! The state of one resource group on this node.
//!
//! See placement.rs for where a group should run, and safety.rs for whether it may be started.

mod addresses;
mod carrier;
mod carrying;
mod conflict;
mod crashes;
mod failing;
mod failures;
mod lead;
mod leftovers;
pub(crate) mod placement;
mod probes;
mod probing;
mod reach;
pub(crate) mod reaching;
mod reason;
pub(crate) mod safety;
mod settling;
mod state;
mod steps;
mod suspension;
mod warm;
mod warming;

pub(crate) use failures::PAUSE_MAX;
pub(crate) use probes::Probes;
pub(crate) use reason::Move;
pub(crate) use state::{Ailing, Gift, Hold, Interruption, Leftover, State, Step, Uncabled, Warm};

use crate::beat::{Beat, Claim, ClaimState, Fitness};
use crate::copies::Replica;
use crate::decision::Decision;
use crate::job::{JobId, JobKind};
use crate::names::{NodeName, Sequence};
use crate::settings::GroupSettings;
use crate::time::Moment;
use crate::told::Told;
use crashes::Crashes;
use failures::Failures;
use lead::Following;
use reach::Reach;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) settings: GroupSettings,
    pub(crate) state: State,
    /// The move that an operator has requested and that is not complete yet.
    pub(crate) order: Option<Order>,
    pub(crate) epochs: Epochs,
    /// The group's failure history on this node.
    pub(crate) failures: Failures,
    /// The state of the group's warm services on this node.
    pub(crate) warm: Warm,
    /// The result of the leader check, if the group follows a leader.
    #[serde(default)]
    pub(crate) following: Following,
    /// The replication state, if the group's data is replicated between the nodes.
    #[serde(default)]
    pub(crate) copy: Option<Replica>,
    pub(crate) others: Others,
    /// The reason why a service address matches no interface of this node.
    pub(crate) lacks: Option<String>,
    pub(crate) job: Option<(JobId, JobKind)>,
    /// The ARP probes for the service addresses.
    pub(crate) wire: Probes,
    /// Tracks whether a peer reaches more ping nodes than this node.
    pub(crate) reach: Reach,
    pub(crate) account: Account,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    Here,
    To(NodeName),
}

/// The epochs that this node knows for a group. The epoch increases each time a node takes the group.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Epochs {
    /// This node's epoch while it runs the group; otherwise the highest one known.
    pub(crate) known: u64,
    /// The epoch in which this node last ran the group, or 0 if it never did.
    pub(crate) held: u64,
    /// The highest epoch that any peer has announced.
    pub(crate) heard: u64,
    /// The epoch in which this node last gave the group up. A peer's release with this or a lower epoch is stale, and
    /// does not allow a start.
    pub(crate) given: Option<u64>,
    /// The epoch in which this node stopped the group because it was cut off. The group returns here if no peer has
    /// started it since.
    #[serde(default)]
    pub(crate) interrupted: Option<u64>,
}

/// What this node has observed about the group on its peers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Others {
    /// The peers that crashed while running the group.
    pub(crate) crashes: Crashes,
    /// The peers that already knew the group's epoch when this daemon started, and so have been up for longer.
    pub(crate) elders: BTreeSet<NodeName>,
    /// The time since which the home node has been alive and able to run the group.
    pub(crate) home_fit_since: Option<Moment>,
    /// A failback was still pending when this node last stopped the group.
    #[serde(default)]
    pub(crate) owed_home: bool,
    /// The last peer that reported running the group, and its epoch.
    #[serde(default)]
    pub(crate) last_active: Option<(NodeName, u64)>,
    /// The time at which the active peer first reported that it was stopping the group.
    pub(crate) letting_go: Option<Moment>,
    /// Until this time, maintenance may keep the service addresses up on an unreachable peer, even without its daemon.
    #[serde(default)]
    pub(crate) stays: Moment,
}

/// The explanation of a group's state, for the log, `status` and `why`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Account {
    /// The time of the last state change. `why` gives its reason.
    pub(crate) since: Moment,
    pub(crate) why: String,
    /// The current reason why this node does not start the group.
    pub(crate) refusal: Option<String>,
    #[serde(default)]
    pub(crate) told: Told<String>,
    /// The timeline of the last start or stop on this node.
    pub(crate) decision: Decision,
}

impl Group {
    pub(crate) fn new(settings: GroupSettings, copy: Option<Replica>, now: Moment) -> Self {
        let why = "not yet checked which of the group's resources run on this node".to_owned();
        Group {
            settings,
            state: State::Unlooked,
            order: None,
            epochs: Epochs::default(),
            failures: Failures::default(),
            warm: Warm::default(),
            following: Following::default(),
            copy,
            others: Others::default(),
            lacks: None,
            job: None,
            wire: Probes::default(),
            reach: Reach::default(),
            account: Account { since: now, why, refusal: None, told: Told::default(), decision: Decision::at(now) },
        }
    }

    /// Returns the group's state on this node, as announced in heartbeats.
    pub(crate) fn here(&self) -> ClaimState {
        self.state.claim()
    }

    /// Records the epoch in a peer's heartbeat. The highest is kept, because heartbeats can arrive out of order.
    pub(crate) fn hear_epoch(&mut self, beat: &Beat) {
        let heard = beat.claim(self.settings.id).map_or(0, |claim| claim.epoch);
        self.epochs.heard = self.epochs.heard.max(heard);
    }

    /// Returns whether the group is known to be stopped on this node.
    pub(crate) fn is_free(&self) -> bool {
        matches!(self.state, State::Idle(_) | State::Want { .. })
    }

    pub(crate) fn is_stopping(&self) -> bool {
        matches!(self.state, State::Stopping { .. } | State::Blocked)
    }

    pub(crate) fn hold(&self) -> Option<&Hold> {
        if let State::Held(hold) = &self.state { Some(hold) } else { None }
    }

    pub(crate) fn hold_mut(&mut self) -> Option<&mut Hold> {
        if let State::Held(hold) = &mut self.state { Some(hold) } else { None }
    }

    /// Returns whether the services run on this node with their addresses removed.
    pub(crate) fn is_suspended(&self) -> bool {
        self.hold().is_some_and(|hold| hold.suspension.is_some())
    }

    pub(crate) fn leftover(&self) -> Option<Leftover> {
        if let State::Found(leftover) = self.state { Some(leftover) } else { None }
    }

    /// Returns whether this node is entitled to the group's service addresses.
    pub(crate) fn has_addresses(&self) -> bool {
        matches!(self.state, State::Held(_) | State::Stopping { in_order: true, .. })
    }

    pub(crate) fn is_ordered_here(&self) -> bool {
        self.order == Some(Order::Here)
    }

    pub(crate) fn ordered_to(&self) -> Option<&NodeName> {
        if let Some(Order::To(node)) = &self.order { Some(node) } else { None }
    }

    /// Returns the sequence number of the first heartbeat that announced the current `Want` claim.
    pub(crate) fn wished_at(&self) -> Option<Sequence> {
        if let State::Want { said, .. } = self.state { said } else { None }
    }

    pub(crate) fn claim(&self, fitness: Fitness) -> Claim {
        let (state, to) = (self.here(), self.state.to().cloned());
        Claim { group: self.settings.id, state, epoch: self.epochs.known, fitness, to }
    }
}
