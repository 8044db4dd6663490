//! Simulated replication: a primary that commits writes continuously, a replica, and the verbs of their scripts. Each
//! commit checks D1, that no committed write is lost.

use crate::clock::{MS, SECOND};
use crate::network::Medium;
use crate::oracle::{Invariant, Violation};
use crate::world::{Happening, World};
use systole_core::replication::{DataState, LogPosition, ReplicaFacts};
use systole_core::right::{Fit, Role, Sight, Steer};
use systole_core::{Condition, GroupId, Input};

/// The data of one group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Data {
    /// The number of the newest committed write.
    pub(crate) confirmed: u64,
    halves: [Half; 2],
    /// Data loss is not the core's fault: an operator forced a takeover, an old state directory was restored, or each
    /// node had its own witness store.
    pub(crate) excused: bool,
    /// The nodes that have lost their state directory. Data loss is excused only if both have.
    pub(crate) forgot: [bool; 2],
    /// A primary lacked a committed write, whether excused or not.
    pub(crate) lost: bool,
}

impl Data {
    fn is_misled(&self) -> bool {
        self.excused || self.forgot == [true; 2]
    }
}

#[derive(Debug, Clone, Default)]
struct Half {
    /// The newest write up to which this node has the complete history.
    has: u64,
    /// This node has committed writes that the peer continued without.
    orphans: bool,
    alone: bool,
    follows: bool,
    /// This node has received writes since its last promotion.
    has_followed: bool,
    /// The core's latest instruction, and whether its verb has run.
    steer: Option<(Steer, bool)>,
    told: Option<Sight>,
}

impl World {
    pub(crate) fn with_copies(&self) -> Vec<usize> {
        (0..self.plan.groups().len()).filter(|group| self.plan.groups()[*group].copy.is_some()).collect()
    }

    /// Do both nodes have all committed writes, and will the next write go to both?
    fn is_complete(&self, group: usize) -> bool {
        let Data { confirmed, halves, .. } = &self.data[group];
        let whole = halves.iter().all(|half| half.has == *confirmed);
        whole && (0..2).any(|node| self.writes(node, group) && !halves[node].alone && halves[1 - node].follows)
    }

    /// Checks L2 for replicas: each is in sync. Allows time for a failback in progress.
    pub(crate) fn demand_complete(&mut self) -> Result<(), Violation> {
        for group in self.with_copies() {
            if !self.is_complete(group) {
                self.run(5 * SECOND)?;
            }
            if !self.is_complete(group) {
                self.oracle.break_rule(Invariant::L2, self.now, format!("the replica of group {group} is not in sync"));
            }
        }
        self.look()
    }

    /// Stops checking for data loss, because the core cannot prevent it from here on.
    pub(crate) fn excuse_data(&mut self) {
        self.data.iter_mut().for_each(|data| data.excused = true);
    }

    pub(crate) fn forget_rights(&mut self, node: usize) {
        self.data.iter_mut().filter_map(|data| data.forgot.get_mut(node)).for_each(|forgot| *forgot = true);
    }

    pub(crate) fn lose_log_tail(&mut self, node: usize) {
        for half in self.data.iter_mut().filter_map(|data| data.halves.get_mut(node)) {
            half.has = half.has.saturating_sub(10);
        }
    }

    /// Does a start that has failed wait for the peer to catch up? As in hands, it does so for a minute at most.
    pub(crate) fn keeps_primary(&self, node: usize, group: usize) -> bool {
        let resource = &self.nodes[node].resources[group];
        let steer = self.data[group].halves.get(node).and_then(|half| half.steer);
        let fails = resource.manners.start_fails > 0 && self.now < resource.held_since + 60 * SECOND;
        fails && steer.is_some_and(|(steer, _)| steer.keep_primary)
    }

    /// Is the node a primary? The replica is the group's first resource, so it is promoted while any part of the group
    /// runs.
    fn writes(&self, node: usize, group: usize) -> bool {
        self.nodes[node].resources[group].found != Condition::Stopped
    }

    pub(crate) fn steer(&mut self, node: usize, id: GroupId, steer: Steer) {
        let group = self.plan.groups().iter().position(|group| group.id == id);
        if self.nodes[node].hands_up
            && let Some(group) = group
        {
            self.data[group].halves[node].steer = Some((steer, false));
        }
    }

    /// Promotes a replica. Its commits wait for the peer until the core makes it standalone.
    pub(crate) fn promote(&mut self, node: usize, group: usize) {
        if self.plan.groups()[group].copy.is_some() && !self.writes(node, group) {
            let half = &mut self.data[group].halves[node];
            (half.alone, half.follows, half.has_followed) = (false, false, false);
            half.steer.iter_mut().for_each(|(_, done)| *done = false);
        }
    }

    /// Resets what the hands process knew about replicas. Without power, replication stops too.
    pub(crate) fn copies_forget(&mut self, node: usize, power: bool) {
        for group in self.with_copies() {
            let half = &mut self.data[group].halves[node];
            (half.steer, half.told, half.follows) = (None, None, half.follows && power);
        }
    }

    pub(crate) fn begin_copies(&mut self) {
        if !self.with_copies().is_empty() {
            self.push(self.now, Happening::Copies);
        }
    }

    pub(crate) fn tend_copies(&mut self) {
        let lan = self.links.iter().position(|(_, medium)| *medium == Medium::Lan);
        let runs = |node: usize| self.nodes[node].view.powered && self.nodes[node].frozen.is_none();
        let awake = [runs(0), runs(1)];
        let meet = awake == [true; 2] && lan.is_some_and(|link| self.kernels_meet(0, 1, link));
        for group in self.with_copies() {
            for node in (0..2).filter(|node| awake[*node]) {
                self.run_verbs(node, group, meet);
                self.confirm(node, group, meet);
            }
        }
        let pause = self.random.below(150) + 20;
        self.push(self.now + pause * MS, Happening::Copies);
    }

    fn streams(&self, writer: usize, group: usize, meet: bool) -> bool {
        let sound = self.nodes[writer].resources[group].down.is_none();
        meet && sound && self.writes(writer, group) && self.data[group].halves[1 - writer].follows
    }

    fn run_verbs(&mut self, node: usize, group: usize, meet: bool) {
        let (writes, source) = (self.writes(node, group), meet && self.writes(1 - node, group));
        let data = &mut self.data[group];
        if !self.nodes[node].hands_up {
            return;
        }
        let Some((steer, done)) = data.halves[node].steer else { return };
        // Rejoining discards commits if the primary lacks them and has committed nothing since.
        let drops = data.halves[node].has == data.confirmed && data.halves[1 - node].has != data.confirmed;
        let drops = (drops || data.halves[node].orphans) && !data.is_misled();
        let half = &mut data.halves[node];
        match steer.role {
            Role::Alone | Role::Both if writes && !done => half.alone = steer.role == Role::Alone,
            Role::Rejoin { aside } if !writes && !half.follows && source => {
                half.follows = true;
                // From here on there is one history.
                data.halves.iter_mut().for_each(|half| half.orphans = false);
                if drops && !aside {
                    let what = format!(
                        "{} discards committed writes of group {group} without keeping a backup",
                        self.nodes[node].name
                    );
                    self.oracle.break_rule(Invariant::D1, self.now, what);
                }
            }
            _ => {}
        }
        let writer = if writes { node } else { 1 - node };
        let halves = &self.data[group].halves;
        let fit = match self.streams(writer, group, meet) {
            _ if writes && self.nodes[node].resources[group].down.is_some() => Err("it does not run".to_owned()),
            true if !halves[writer].alone && halves[0].has == halves[1].has => Ok(Fit::Complete),
            true => Ok(Fit::Behind(0)),
            false => Ok(Fit::Unknown),
        };
        let mut facts = Box::<ReplicaFacts>::default();
        if self.plan.groups()[group].copy.is_some_and(|copy| copy.reports) {
            let at_rest = !writes && fit == Ok(Fit::Unknown);
            let position = at_rest.then_some(LogPosition { timeline: 1, offset: halves[node].has });
            facts.data = DataState { identity: Some(1), position, origin: false, follower: halves[node].has_followed };
        }
        let (half, sight) = (&mut self.data[group].halves[node], Sight { serial: steer.serial, writes, fit, facts });
        half.steer = Some((steer, true));
        if half.told.replace(sight.clone()).as_ref() != Some(&sight) {
            self.input(node, Input::Sighted { group: self.plan.groups()[group].id, sight });
        }
    }

    /// Commits a write if the node can, and checks D1: a primary that commits has all earlier committed writes.
    fn confirm(&mut self, node: usize, group: usize, meet: bool) {
        let (streams, sound) = (self.streams(node, group, meet), self.nodes[node].resources[group].down.is_none());
        let (writes, late) = (self.writes(node, group), self.random.chance(500));
        let risk = self.plan.groups()[group].copy.is_some_and(|copy| copy.risk);
        let data = &mut self.data[group];
        let alone = data.halves[node].alone;
        if !writes || !sound || !alone && !streams {
            return;
        }
        let lacks = data.halves[node].has != data.confirmed;
        data.halves[1 - node].orphans |= lacks && !data.halves[1 - node].follows;
        data.confirmed += 1;
        data.halves[node].has = data.confirmed;
        if streams && !(alone && late) {
            data.halves[1 - node].has = data.confirmed;
            data.halves[1 - node].has_followed = true;
        }
        data.lost |= lacks;
        data.excused |= lacks && self.witness.is_forked();
        if lacks && !data.is_misled() && !risk {
            let what = format!(
                "{} commits a write of group {group}, but lacks earlier committed writes",
                self.nodes[node].name
            );
            self.oracle.break_rule(Invariant::D1, self.now, what);
        }
    }
}
