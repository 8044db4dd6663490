//! The single faults and planned actions that are rehearsed for a cluster, with their names and descriptions.

use crate::acting::pairs;
use crate::network::Medium;
use crate::plan::Plan;
use crate::script::{Act, Ailment, Misdeed, Step, Trouble, words};
use systole_core::{Ask, ThirdVoice, Which};

/// The time after which a machine is back from a short power cut.
const REBOOT_MS: u64 = 30_000;
/// The time that a service manager takes to restart the daemon.
const RESTART_MS: u64 = 3000;
/// The duration of packet loss.
const WEATHER_MS: u64 = 60_000;
/// The time from declaring a node dead until the cluster has reacted.
const ANSWERED_MS: u64 = 5000;
/// A long hang or freeze exceeds deadtime by this much.
const BEYOND_MS: u64 = 15_000;

/// The class of an incident, which decides its effect on the protection level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The failure of one cable, switch or link, or of one direction of a link.
    Path,
    /// A link failure while the active node's daemon is dead. Clients do not notice a dead daemon, so it may stay dead
    /// for days.
    Unwatched,
    /// Every other single fault that is modelled.
    Other,
    /// An operator's action.
    Planned,
    /// A partition on all links at once. Rehearsed only if there is a quorum, because nothing else can help.
    Split,
}

/// A single fault or planned action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incident {
    /// The name that users type: `unplug alpha eth0`.
    pub name: String,
    /// The description: `the cable of eth0 is unplugged on alpha`.
    pub what: String,
    /// The class for the protection level.
    pub kind: Kind,
    /// The actions, timed from the start of the incident.
    pub acts: Vec<Step>,
    /// The milliseconds after which the incident ends by itself. `None` if it lasts until it is repaired.
    pub lasts_ms: Option<u64>,
}

impl Incident {
    /// Is it a fault of an agent, which shows only when the group is started or stopped on that node?
    pub fn is_latent(&self) -> bool {
        self.acts.iter().all(|step| matches!(step.act, Act::Trouble { trouble: Trouble::Agent { .. }, .. }))
    }
}

/// Lists all incidents for a cluster. `owners` are the nodes that run a group while it is healthy.
pub fn catalogue(plan: &Plan, owners: &[usize]) -> Vec<Incident> {
    let mut list = List { plan, owners, all: Vec::new() };
    (0..plan.links.len()).for_each(|link| list.of_medium(link));
    (0..plan.count()).for_each(|node| list.of_machine(node));
    owners.iter().for_each(|node| (0..plan.links.len()).for_each(|link| list.unwatched(*node, link)));
    list.of_many();
    for group in 0..plan.groups().len() {
        (0..plan.count()).for_each(|node| list.of_agents(node, group));
    }
    (0..plan.count()).for_each(|node| list.planned(node));
    list.of_leaders();
    list.of_voices();
    list.all
}

struct List<'a> {
    plan: &'a Plan,
    owners: &'a [usize],
    all: Vec<Incident>,
}

impl List<'_> {
    fn name(&self, node: usize) -> &str {
        self.plan.name(node).as_str()
    }

    fn add(&mut self, kind: Kind, name: String, what: String, acts: Vec<Act>, lasts_ms: Option<u64>) {
        let acts = acts.into_iter().map(|act| Step { at_ms: 0, act }).collect();
        self.all.push(Incident { name, what, kind, acts, lasts_ms });
    }

    /// Adds an incident of one action, named by the script text of that action.
    fn one(&mut self, kind: Kind, act: Act, what: String, lasts_ms: Option<u64>) {
        let name = self::name(&[Step { at_ms: 0, act: act.clone() }], self.plan);
        self.add(kind, name, what, vec![act], lasts_ms);
    }

    fn of_medium(&mut self, link: usize) {
        let (medium, kind) = (self.plan.links[link].0.0.clone(), self.plan.links[link].1);
        let lan = kind == Medium::Lan;
        let what = if lan {
            format!("{medium} drops all traffic between the nodes while its link stays up")
        } else {
            format!("the serial cable on {medium} is unplugged")
        };
        self.one(Kind::Path, trouble(Trouble::Silent { link }), what, None);
        let nodes = 0..self.plan.count();
        if lan {
            let acts = nodes.clone().map(|node| trouble(Trouble::Carrier { node, link })).collect();
            let what = format!("the switch of {medium} fails and all nodes lose carrier");
            self.add(Kind::Path, format!("switch {medium}"), what, acts, None);
            for node in nodes.clone() {
                let what = format!("the cable of {medium} is unplugged on {}", self.name(node));
                self.one(Kind::Path, trouble(Trouble::Carrier { node, link }), what, None);
                let what = format!(
                    "the switch port of {} on {medium} drops all traffic while its link stays up",
                    self.name(node)
                );
                self.one(Kind::Path, trouble(Trouble::Port { node, link }), what, None);
            }
        }
        for node in nodes {
            let acts = self.others(node).map(|from| trouble(Trouble::OneWayOn { from, to: node, link })).collect();
            let what = format!("{} can send but not receive on {medium}", self.name(node));
            self.add(Kind::Path, format!("deaf {} on {medium}", self.name(node)), what, acts, None);
        }
    }

    fn of_machine(&mut self, node: usize) {
        let name = self.name(node).to_owned();
        let dead = u64::try_from(self.plan.timing().deadtime().as_millis()).unwrap_or(u64::MAX / 4);
        let (short, long) = (dead / 2, dead + BEYOND_MS);
        let other = Kind::Other;
        self.one(other, Act::PowerCut { node, back_ms: None }, format!("{name} loses power"), None);
        let what = format!("{name} loses power and boots again");
        self.one(other, Act::PowerCut { node, back_ms: Some(REBOOT_MS) }, what, Some(REBOOT_MS));
        for ms in [short, long] {
            let what = format!("the whole node {name} freezes (as during a VM snapshot or migration)");
            self.one(other, Act::Freeze { node, ms, told: false }, what, Some(ms));
        }
        for ms in [short, long] {
            let what = format!("the daemon on {name} hangs while the kernel and the services keep running");
            self.one(other, Act::Pause { node, ms }, what, Some(ms));
        }
        let what = format!("the heart process (which sends heartbeats) on {name} is killed and restarted");
        self.one(other, Act::KillHeart { node }, what, None);
        let what = format!("the hands process (which starts and stops services) on {name} is killed and restarted");
        self.one(other, Act::KillHands { node }, what, None);
        let what = format!("both daemon processes on {name} are killed and restarted");
        self.one(other, Act::KillBoth { node, back_ms: Some(RESTART_MS) }, what, Some(RESTART_MS));
        let what = format!("both daemon processes on {name} are killed and not restarted");
        self.one(other, Act::KillBoth { node, back_ms: None }, what, None);
        let acts = self.others(node).map(|from| trouble(Trouble::FilteredTo { from, to: node })).collect();
        let what = format!("a firewall drops the heartbeats to {name} on every link, but not ARP or client traffic");
        self.add(other, format!("deaf {name}"), what, acts, None);
    }

    /// Adds a link failure that occurs after the cluster has reacted to the death of both daemon processes.
    fn unwatched(&mut self, node: usize, link: usize) {
        let medium = match &self.plan.links[link] {
            (medium, Medium::Lan) => medium.0.clone(),
            _ => return,
        };
        let dead = u64::try_from(self.plan.timing().deadtime().as_millis()).unwrap_or(u64::MAX / 4);
        let at_ms = (dead + ANSWERED_MS).next_multiple_of(1000);
        let killed = Step { at_ms: 0, act: Act::KillBoth { node, back_ms: None } };
        let silent = Step { at_ms, act: trouble(Trouble::Silent { link }) };
        let words = |step: &Step| self::name(std::slice::from_ref(step), self.plan);
        let name = format!("{} and after {} {}", words(&killed), at_ms / 1000, words(&silent));
        let what = format!("{medium} drops all traffic after the daemon on {} was killed", self.name(node));
        let acts = vec![killed, silent];
        self.all.push(Incident { name, what, kind: Kind::Unwatched, acts, lasts_ms: None });
    }

    /// Adds leader changes for the groups that follow an application's leader.
    fn of_leaders(&mut self) {
        let follow = |group: &usize| self.plan.groups()[*group].follows;
        let groups: Vec<usize> = (0..self.plan.groups().len()).filter(follow).collect();
        for (group, node) in groups.into_iter().flat_map(|group| (0..self.plan.count()).map(move |node| (group, node)))
        {
            let what = format!(
                "the application that {} follows moves its leader to {}",
                self.plan.groups()[group].label(),
                self.name(node)
            );
            self.one(Kind::Planned, Act::Lead { node, group }, what, None);
        }
    }

    /// Adds every partition of the three quorum members, and the faults of a witness.
    fn of_voices(&mut self) {
        let Some(third) = self.plan.third() else { return };
        for (one, other) in pairs(self.plan.count()).filter(|(one, other)| one < other) {
            let what =
                format!("{} and {} cannot reach each other, but clients reach both", self.name(one), self.name(other));
            self.one(Kind::Split, trouble(Trouble::Pair { one, other }), what, None);
        }
        for node in 0..self.plan.count() {
            let what = format!("{} is cut off from both other quorum members, but clients reach it", self.name(node));
            self.one(Kind::Split, trouble(Trouble::Alone { node }), what, None);
        }
        let acts = (0..self.plan.count()).map(|node| trouble(Trouble::Alone { node })).collect();
        self.add(
            Kind::Split,
            "all apart".into(),
            "all three quorum members are cut off from each other".into(),
            acts,
            None,
        );
        if *third == ThirdVoice::Node {
            return;
        }
        self.one(Kind::Other, trouble(Trouble::Witness(Ailment::Down)), format!("{third} is down"), None);
        self.one(Kind::Other, Act::WitnessForgets, format!("{third} loses its state"), None);
        for node in 0..self.plan.count() {
            let what = format!("{} cannot reach {third}", self.name(node));
            self.one(Kind::Other, trouble(Trouble::Witness(Ailment::CutFrom { node })), what, None);
        }
    }

    /// Adds the faults that affect all links at once.
    fn of_many(&mut self) {
        self.one(Kind::Other, trouble(Trouble::Router), "the router stops responding".into(), None);
        // In a pair, filtering either node has the same effect.
        for node in 0..if self.plan.count() == 2 { 1 } else { self.plan.count() } {
            let what = if self.plan.count() == 2 {
                "heartbeats are dropped on all links, but clients reach both nodes".into()
            } else {
                format!("all heartbeats from and to {} are dropped, but clients reach it", self.name(node))
            };
            self.one(Kind::Other, trouble(Trouble::Filtered { node }), what, None);
        }
        for percent in [20, 30] {
            let act = Act::Trouble { trouble: Trouble::Loss { per_mille: percent * 10 }, ms: Some(WEATHER_MS) };
            self.one(Kind::Other, act, format!("{percent} % of all packets are lost for a minute"), Some(WEATHER_MS));
        }
    }

    fn of_agents(&mut self, node: usize, group: usize) {
        let name = self.name(node).to_owned();
        let label = self.plan.groups()[group].label().to_owned();
        let on = |misdeed| trouble(Trouble::Agent { misdeed, node, group });
        if !self.plan.groups()[group].nodes.contains(self.plan.name(node)) {
            return;
        }
        self.one(Kind::Other, on(Misdeed::StartFails), format!("{label} fails to start on {name}"), None);
        if self.owners.contains(&node) {
            self.one(Kind::Other, on(Misdeed::StopFails), format!("{label} fails to stop on {name}"), None);
            self.one(Kind::Other, on(Misdeed::Hangs), format!("the resource agents of {label} hang on {name}"), None);
        }
    }

    fn planned(&mut self, node: usize) {
        let name = self.name(node).to_owned();
        if self.owners.contains(&node) {
            let act = Act::Ask { node, ask: Ask::Standby { which: Which::All } };
            self.one(Kind::Planned, act, format!("an operator runs `systole standby` on {name}"), None);
        }
        let act = Act::Ask { node, ask: Ask::Shutdown };
        self.one(Kind::Planned, act, format!("the daemon on {name} is stopped cleanly and started again"), None);
    }

    fn others(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.plan.count()).filter(move |other| *other != node)
    }
}

fn trouble(trouble: Trouble) -> Act {
    Act::Trouble { trouble, ms: None }
}

/// Returns the script text of the actions, without their times.
pub(crate) fn name(acts: &[Step], plan: &Plan) -> String {
    let text = words(acts, plan);
    let names = text.lines().filter_map(|line| line.trim_start().split_once(' ')).map(|(_, words)| trim_zeros(words));
    names.collect::<Vec<_>>().join(" and ")
}

/// Shortens `for 25.000` to `for 25`, and `20.0%` to `20%`.
fn trim_zeros(words: &str) -> String {
    let shorter = |word: &str| {
        let (number, sign) = word.strip_suffix('%').map_or((word, ""), |number| (number, "%"));
        if number.parse::<f64>().is_ok() && number.contains('.') {
            format!("{}{sign}", number.trim_end_matches('0').trim_end_matches('.'))
        } else {
            word.to_owned()
        }
    };
    words.split(' ').map(shorter).collect::<Vec<_>>().join(" ")
}
