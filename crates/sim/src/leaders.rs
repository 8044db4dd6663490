//! The applications whose leader a group follows (`follow=`): which node leads, and what hands is told there.
//! Not here: what the cores make of it, and whether that was right (oracle/led.rs).

use crate::acting::count_cause;
use crate::clock::{MS, SECOND};
use crate::run::nanos;
use crate::world::{Happening, World};
use systole_core::{Input, Lead, NodeName};

/// Hands asks so often.
pub(crate) const PERIOD: u64 = SECOND;
/// Between the end of one leader and the beginning of the next, where somebody moves it.
const SWITCH: u64 = 500 * MS;

/// One application, a node each.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leader {
    node: Option<usize>,
    /// The number of active faults that prevent an election: the voters do not hear each other.
    none: u32,
    /// For each node, the number of active faults that silence the page there.
    mute: Vec<u32>,
    /// The number of the choice under way; an older one has been overtaken.
    choice: u64,
}

impl World {
    fn follows(&self, group: usize) -> bool {
        self.plan.groups().get(group).is_some_and(|group| group.follows)
    }

    /// Groups that follow a leader.
    pub(crate) fn following(&self) -> Vec<usize> {
        (0..self.plan.groups().len()).filter(|group| self.follows(*group)).collect()
    }

    /// Does the application lead there?
    pub(crate) fn leads(&self, index: usize, group: usize) -> bool {
        self.leaders[group].node == Some(index)
    }

    /// The extra time for which a group may stay unserved after its leader has died.
    pub(crate) fn led_late(&self) -> u64 {
        if self.following().is_empty() { 0 } else { self.election() + PERIOD }
    }

    /// The time that an application needs to see that its leader is gone.
    fn election(&self) -> u64 {
        nanos(self.plan.timing().deadtime()) / 4
    }

    /// Machines come and go: what has no leader gets one.
    pub(crate) fn leaders_change(&mut self) {
        for group in self.following() {
            let works = self.leaders[group].node.is_some_and(|node| self.may_lead(node, group));
            if !works {
                self.choose(group, None, self.election());
            }
        }
    }

    /// A leader that is cut from the network of its clients cannot renew its lease, so the application chooses another.
    fn may_lead(&self, index: usize, group: usize) -> bool {
        let interfaces = &self.plan.groups()[group].interfaces;
        let needed = |link: &usize| interfaces.iter().any(|name| **name == *self.links[*link].0.0);
        let reached = (0..self.links.len()).filter(needed).all(|link| self.is_reached(index, link));
        reached && self.nodes[index].view.powered && self.nodes[index].frozen.is_none()
    }

    /// After that time it leads there, or where it can; until then nowhere.
    fn choose(&mut self, group: usize, to: Option<usize>, after: u64) {
        let leader = &mut self.leaders[group];
        leader.node = None;
        leader.choice += 1;
        let choice = leader.choice;
        self.push(self.now + after, Happening::Leads { group, to, choice });
    }

    /// Somebody moves it, as by `patronictl switchover`.
    pub(crate) fn switch_over(&mut self, group: usize, to: usize) {
        if self.follows(group) && self.leaders[group].node.is_some_and(|node| node != to) && self.may_lead(to, group) {
            self.choose(group, Some(to), SWITCH);
        }
    }

    pub(crate) fn chosen(&mut self, group: usize, to: Option<usize>, choice: u64) {
        if self.leaders[group].choice != choice || self.leaders[group].none > 0 {
            return;
        }
        let preferred = self.plan.groups()[group].nodes.clone();
        let place = |name: &NodeName| self.nodes.iter().position(|node| node.name == *name);
        let mut able = to.into_iter().chain(preferred.iter().filter_map(place));
        let chosen = able.find(|node| self.may_lead(*node, group));
        drop(able);
        self.leaders[group].node = chosen;
        self.tell(|w| {
            let name = chosen.map_or("nobody", |node| w.nodes[node].name.as_str());
            format!("the application of group {group} is led by {name}")
        });
    }

    /// Nobody can be chosen, or somebody can again.
    pub(crate) fn leaderless(&mut self, group: usize, on: bool) {
        count_cause(&mut self.leaders[group].none, on);
        if on {
            self.leaders[group].node = None;
        } else if self.leaders[group].none == 0 && self.follows(group) {
            self.choose(group, None, self.election());
        }
    }

    /// Its page answers nothing there.
    pub(crate) fn mute(&mut self, index: usize, group: usize, on: bool) {
        let count = self.nodes.len();
        let mute = &mut self.leaders[group].mute;
        mute.resize(count, 0);
        count_cause(&mut mute[index], on);
    }

    /// All pages answer, and everything can have a leader.
    pub(crate) fn leaders_mend(&mut self) {
        for group in self.following() {
            (self.leaders[group].mute, self.leaders[group].none) = (Vec::new(), 0);
        }
        self.leaders_change();
    }

    /// A new hands asks at once, and then each second.
    pub(crate) fn pages_begin(&mut self, index: usize) {
        self.nodes[index].led.fill(None);
        if !self.following().is_empty() && !self.nodes[index].old {
            let hands_life = self.nodes[index].hands_life;
            self.push(self.now, Happening::Page { node: index, hands_life });
        }
    }

    fn page_says(&self, index: usize, group: usize) -> Lead {
        let mute = self.leaders[group].mute.get(index).is_some_and(|causes| *causes > 0);
        match self.leads(index, group) {
            _ if mute => Lead::Unclear,
            true => Lead::Here,
            false => Lead::NotHere,
        }
    }

    /// Does the core of that node know what its pages say?
    pub(crate) fn has_reported_leaders(&self, index: usize) -> bool {
        self.following().into_iter().all(|group| self.nodes[index].led[group] == Some(self.page_says(index, group)))
    }

    pub(crate) fn ask_pages(&mut self, index: usize, hands_life: u64) {
        if self.nodes[index].hands_life != hands_life || !self.nodes[index].hands_up {
            return;
        }
        self.push(self.now + PERIOD, Happening::Page { node: index, hands_life });
        for group in self.following() {
            let lead = self.page_says(index, group);
            if self.nodes[index].led[group].replace(lead) != Some(lead) {
                let id = self.plan.groups()[group].id;
                self.input(index, Input::Followed { group: id, lead, said: format!("its page says {lead:?}") });
            }
        }
    }
}
