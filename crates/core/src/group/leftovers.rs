//! What the previous daemon left running here when it was killed, addresses and all: kept where nobody else can have taken
//! it meanwhile, given up where that is not known before the addresses expire (decisions/0017).
//! Not here: what makes it safe (safety.rs), looking what runs (hands).

use crate::beat::{ClaimState, Fitness};
use crate::cluster::Cluster;
use crate::group::placement;
use crate::group::safety::{self, Doubt, SafeToTake};
use crate::names::NodeName;
use crate::peer::{Dialect, Presence};

/// What becomes of it.
enum Fate {
    Keep(SafeToTake),
    /// Somebody has not been heard yet.
    Wait,
    GiveUp(String),
}

impl Cluster {
    /// One step of a group that is neither ours nor nobody's; true when there was one.
    pub(crate) fn settle_leftover(&mut self, index: usize) -> bool {
        if self.groups[index].leftover().is_none() || self.clock.stalls.draining || !self.life.hands.up {
            return false;
        }
        let now = self.clock.now;
        let step = match self.fate_of_leftover(index) {
            Fate::Wait => return false,
            Fate::Keep(proof) => {
                let due = placement::failback_due(&self.groups[index], self);
                let highest = self.highest_epoch(self.groups[index].settings.id);
                let untouched = self.is_maintained(self.groups[index].settings.id);
                self.groups[index].keep(proof, highest, due, untouched, now)
            }
            Fate::GiveUp(why) => self.groups[index].stop(&why, now),
        };
        self.carry_out(index, step);
        true
    }

    fn fate_of_leftover(&self, index: usize) -> Fate {
        let group = &self.groups[index];
        let Some(leftover) = group.leftover() else { return Fate::Wait };
        let id = group.settings.id;
        let holder = self.peers.values().find(|p| p.claim(id).is_some_and(|claim| claim.state.runs()));
        // Both may have served before, each for itself. A node that has not looked yet says that it is unable.
        let twin = self.peers.values().find(|p| {
            let found = p.claim(id).is_some_and(|c| c.state == ClaimState::Stopping && c.fitness == Fitness::Fit);
            found && p.life.proof.given && !p.life.lags && placement::goes_first(&group.settings, self, p)
        });
        if let Some(twin) = twin {
            return Fate::GiveUp(format!("left over from before this node joined, and {} has it as well", twin.name));
        }
        if self.is_maintained(id) && holder.is_none() {
            // Nobody takes it meanwhile, so there is no hurry.
            let proof = safety::examine_leftover(self, index, self.has_waited());
            return proof.ok().filter(|_| !self.clock.due(leftover.until)).map_or(Fate::Wait, Fate::Keep);
        }
        let left = |why: &str| Fate::GiveUp(format!("left over from before this node joined, and {why}"));
        match self.fitness(index) {
            Fitness::Fit if group.settings.rank(&self.settings.me).is_some() => {}
            Fitness::Fit => return left("it does not belong here"),
            Fitness::NoCarrier => return left("there is no carrier on the interface of its address"),
            Fitness::Failed | Fitness::Unable => return left("this node cannot run it now"),
        }
        // The old protocol has no word for it.
        if let Some(old) = self.peers.values().find(|p| p.life.dialect == Dialect::Heartbeat) {
            return left(&format!("{} is a Heartbeat, which has to be asked for it anew", old.name));
        }
        if let Some(holder) = holder {
            return left(&format!("{} has it by now", holder.name));
        }
        match safety::examine_leftover(self, index, self.has_waited()) {
            Ok(proof) if !self.clock.due(leftover.until) => Fate::Keep(proof),
            Ok(_) => left("its address has expired by now"),
            Err(doubt) if self.clock.due(leftover.until) => left(&why_unknown(&doubt)),
            Err(_) => Fate::Wait,
        }
    }

    /// By then every living node has sent a beat, unless it was lost.
    fn has_waited(&self) -> bool {
        self.clock.due(self.life.started + self.patience())
    }

    /// Is the wire asked for a group that is here already? While somebody is not heard, who may have it too.
    pub(crate) fn asks_for_leftover(&self, index: usize) -> bool {
        let left = self.groups.get(index).is_some_and(|g| g.here() == ClaimState::Stopping && g.leftover().is_some());
        left && self
            .peers
            .values()
            .any(|p| p.presence == Presence::NeverHeard || p.passes_over(self.groups[index].settings.id))
    }
}

fn why_unknown(doubt: &Doubt) -> String {
    let of = |node: &NodeName| format!("{node} did not say in time that it has not taken it");
    match doubt {
        Doubt::NotYetHeard { node } => format!("{node} is not heard, and may have taken it"),
        Doubt::NotConfirmed { by } | Doubt::WishedBy { by } | Doubt::Held { by } => of(by),
        other => other.to_string(),
    }
}
