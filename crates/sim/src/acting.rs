//! Applies the actions of a script to the world. See script.rs for the list of actions.

mod anew;
mod attack;
pub(crate) mod copies;
mod disk;
pub(crate) mod fence;
mod machine;
mod maintenance;
pub(crate) mod rhythm;
mod rights;
pub(crate) mod witness;

use crate::agents::Manners;
use crate::clock::{MS, SECOND};
use crate::network::Weather;
use crate::script::{Act, Misdeed, Trouble};
use crate::world::{Happening, World};
use systole_core::{Condition, Input};

pub(crate) use anew::Answers;
pub(crate) use disk::Kept;
pub use rights::Right;

impl World {
    /// Applies an action at the current time.
    pub(crate) fn act(&mut self, act: &Act) {
        if let Some(fault) = act.fault() {
            self.injected.count(fault);
        }
        match act {
            // A frozen node handles neither signals nor commands.
            Act::KillHeart { node } | Act::KillHands { node } | Act::KillBoth { node, .. } | Act::Ask { node, .. }
                if self.nodes[*node].frozen.is_some() => {}
            Act::Boot { node } => self.boot(*node),
            Act::PowerCut { node, back_ms } => self.power_cut(*node, back_ms.map(|ms| ms * MS)),
            Act::KillHeart { node } => self.kill_heart(*node),
            Act::KillHands { node } => self.kill_hands(*node),
            Act::Pause { node, ms } => self.pause(*node, ms * MS),
            Act::KillBoth { node, back_ms } => self.kill_both(*node, back_ms.map(|ms| ms * MS)),
            Act::Ask { node, ask } => self.ask(*node, ask.clone()),
            Act::Replay { to } => {
                self.judge_repeats(*to);
                self.replay(*to, false);
            }
            Act::ReplayUnheard { to } => self.replay(*to, true),
            Act::ReplayNewborn { to } => self.replay_newborn(*to),
            Act::Forge { from, to, life } => self.forge(*from, *to, *life),
            Act::Keyless { from, to } => self.forge_keyless(*from, *to),
            Act::Malformed { to } => self.malform(*to),
            Act::ByHand { node, group } => self.take_away(*node, *group),
            Act::SyncFails { node } => self.nodes[*node].disk_manners.sync_fails += 1,
            Act::PauseAll { ms } => (0..self.nodes.len()).for_each(|node| self.pause(node, ms * MS)),
            Act::Freeze { node, ms, told } => self.freeze(*node, ms * MS, *told),
            Act::Harm { node, harm } => self.harm(*node, *harm),
            Act::Anew { node, back_ms } => self.begin_anew(*node, back_ms * MS),
            Act::StepClock { node, seconds } => self.step_clock(*node, *seconds),
            Act::AskAll { ask } => (0..self.nodes.len()).for_each(|node| self.ask(node, ask.clone())),
            Act::Reload { node } => self.reload(*node),
            Act::Trouble { trouble, ms } => {
                self.trouble(*trouble, true);
                if let Some(ms) = ms {
                    self.push(self.now + ms * MS, Happening::Ends { trouble: *trouble, era: self.era });
                }
            }
            Act::Lead { node, group } => self.switch_over(*group, *node),
            Act::WitnessForgets => self.witness_forgets(),
            Act::Mend => self.mend(),
        }
    }

    /// Starts or ends a lasting fault.
    pub(crate) fn trouble(&mut self, trouble: Trouble, on: bool) {
        self.tell(|_| format!("{trouble:?} {}", if on { "begins" } else { "ends" }));
        let count = self.nodes.len();
        let all = 0..self.links.len();
        self.trouble_witness(trouble, on);
        match trouble {
            Trouble::Bursts { .. }
            | Trouble::Flapping { .. }
            | Trouble::Starved { .. }
            | Trouble::Flood { .. }
            | Trouble::OutOfMemory { .. }
            | Trouble::Clone { .. } => self.switch_rhythm(trouble, on),
            Trouble::Silent { link } => {
                for (from, to) in pairs(count) {
                    self.cut(from, to, link, on);
                }
            }
            Trouble::Alone { node } => {
                for (from, to) in pairs_with(count, node) {
                    all.clone().for_each(|link| self.cut(from, to, link, on));
                }
            }
            Trouble::OneWay { from, to } => all.for_each(|link| self.cut(from, to, link, on)),
            Trouble::OneWayOn { from, to, link } => self.cut(from, to, link, on),
            Trouble::Pair { one, other } => {
                for (from, to) in [(one, other), (other, one)] {
                    all.clone().for_each(|link| self.cut(from, to, link, on));
                }
            }
            Trouble::Filtered { node } => {
                for (from, to) in pairs_with(count, node) {
                    all.clone().for_each(|link| self.filter(from, to, link, on));
                }
            }
            Trouble::FilteredTo { from, to } => all.for_each(|link| self.filter(from, to, link, on)),
            Trouble::Carrier { node, link } => self.pull(node, link, on),
            Trouble::Port { node, link } => self.shut_port(node, link, on),
            Trouble::Witness(_) => {}
            Trouble::Fence { node, fault } => self.break_fence(node, fault, on),
            Trouble::Router => count_cause(&mut self.router_down, on),
            Trouble::Leaderless { group } => self.leaderless(group, on),
            Trouble::Mute { node, group } => self.mute(node, group, on),
            Trouble::Unanswered { host, by } => self.unanswer(host, by, on),
            Trouble::WrongKey { node } => self.change_key(node, on),
            Trouble::DiskFull { node } => count_cause(&mut self.nodes[node].disk_manners.full, on),
            Trouble::DiskUnreadable { node } => count_cause(&mut self.nodes[node].disk_manners.unreadable, on),
            Trouble::DiskHangs { node } => count_cause(&mut self.nodes[node].disk_manners.hangs, on),
            Trouble::ForkFails { node } => self.fork_fails(node, on),
            Trouble::Agent { misdeed, node, group } => self.agent_errs(misdeed, node, group, on),
            weather => self.weather_turns(weather, on),
        }
        if matches!(trouble, Trouble::Carrier { .. } | Trouble::Port { .. }) {
            self.leaders_change();
        }
    }

    fn switch_rhythm(&mut self, trouble: Trouble, on: bool) {
        if on {
            self.rhythm_begins(trouble);
        } else {
            self.rhythm_ends(trouble);
        }
    }

    fn agent_errs(&mut self, misdeed: Misdeed, node: usize, group: usize, on: bool) {
        count_cause(misdeed_of(&mut self.nodes[node].resources[group].manners, misdeed), on);
        if on && matches!(misdeed, Misdeed::ServiceDies | Misdeed::ServiceHangs) {
            self.service_fails(node, group);
        }
    }

    fn fork_fails(&mut self, node: usize, on: bool) {
        for resource in &mut self.nodes[node].resources {
            count_cause(&mut resource.manners.start_fails, on);
            count_cause(&mut resource.manners.stop_fails, on);
        }
    }

    fn weather_turns(&mut self, trouble: Trouble, on: bool) {
        let weather = &mut self.weather;
        let (what, value) = match trouble {
            Trouble::Loss { per_mille } => (&mut weather.loss, per_mille),
            Trouble::Duplicate { per_mille } => (&mut weather.duplicate, per_mille),
            Trouble::Corrupt { per_mille } => (&mut weather.corrupt, per_mille),
            Trouble::Noise { per_mille } => (&mut weather.noise, per_mille),
            Trouble::Delay { ms } => (&mut weather.delay_ms, ms),
            Trouble::Tail { per_mille } => (&mut weather.tail, per_mille),
            Trouble::Reorder { per_mille } => (&mut weather.reorder, per_mille),
            _ => return,
        };
        *what = if on { value } else { 0 };
        self.weather_at = self.now;
        let lost = self.weather.lost();
        if lost > 100 || self.links.len() == 1 && lost > 0 {
            self.lossy_at = Some(u64::MAX);
        } else if self.lossy_at.is_some() {
            self.lossy_at = Some(self.now);
        }
    }

    /// Unplugs a cable, or plugs it back in.
    fn pull(&mut self, node: usize, link: usize, on: bool) {
        let now = self.now;
        let pulled = &mut self.nodes[node].pulled[link];
        let before = *pulled > 0;
        *pulled = if on { *pulled + 1 } else { pulled.saturating_sub(1) };
        let after = *pulled > 0;
        if self.nodes[node].pulled.iter().enumerate().all(|(at, causes)| *causes > 0 || at == link && before) {
            self.nodes[node].uncabled_at = Some(now);
        }
        for (from, to) in pairs(self.nodes.len()).filter(|(from, to)| *from == node || *to == node) {
            let wire = self.wire(from, to, link);
            (wire.cut_at, wire.broken_at) = (Some(now), Some(now));
        }
        if before != after {
            let interface = self.links[link].0.0.clone();
            self.input(node, Input::CarrierChanged { interface: interface.as_ref().to_owned(), carrier: !after });
            self.nodes[node].view.live[link] = None;
            self.cables_tell();
        }
    }

    /// Kills both daemon processes at once. Services keep running, unmonitored.
    pub fn kill_both(&mut self, index: usize, back_after: Option<u64>) {
        if self.nodes[index].core.is_none() {
            return;
        }
        self.tell(|w| format!("{}: heart and hands are killed", w.nodes[index].name));
        self.rights_run_out(index);
        self.end_heart(index);
        self.nodes[index].refuses_from = Some(self.now);
        self.nodes[index].resources.iter_mut().for_each(|resource| resource.job = None);
        if let Some(span) = back_after {
            let life = self.nodes[index].life;
            self.push(self.now + span, Happening::Boot { node: index, life });
        }
    }

    /// Repairs all faults. Nodes that are down boot within a second.
    pub(crate) fn mend(&mut self) {
        self.tell(|_| "all faults are repaired".into());
        self.era += 1;
        self.rhythms_end();
        self.hosts_mend();
        self.router_down = 0;
        self.fence_faults.clear();
        self.witness.mend(self.now);
        self.weather = Weather::default();
        self.lossy_at = self.lossy_at.map(|_| self.now);
        self.weather_at = self.now;
        for (from, to) in pairs(self.nodes.len()) {
            for link in 0..self.links.len() {
                while self.wire(from, to, link).cut > 0 {
                    self.cut(from, to, link, false);
                }
                while self.wire(from, to, link).filtered > 0 {
                    self.filter(from, to, link, false);
                }
            }
        }
        for node in 0..self.nodes.len() {
            for link in 0..self.links.len() {
                while self.nodes[node].view.shut[link] > 0 {
                    self.shut_port(node, link, false);
                }
                while self.nodes[node].pulled[link] > 0 {
                    self.pull(node, link, false);
                }
            }
            for resource in &mut self.nodes[node].resources {
                (resource.manners.start_fails, resource.manners.stop_fails) = (0, 0);
                (resource.manners.hangs, resource.manners.slow) = (0, 0);
                (resource.manners.start_lies, resource.manners.status_lies, resource.manners.dies) = (0, 0, 0);
                (resource.manners.service_dies, resource.manners.service_hangs) = (0, 0);
                (resource.manners.port_refuses, resource.manners.unreachable, resource.manners.stray) = (0, 0, 0);
                // An agent that faked a start may fake its status too, so an operator starts that service by hand.
                resource.holds |= std::mem::take(&mut resource.taken_away);
                if std::mem::take(&mut resource.lied) && resource.job.is_none() {
                    resource.warm = true;
                    resource.found = if resource.holds { Condition::Running } else { resource.found };
                }
            }
            self.mend_disk_and_key(node);
            let (now, life) = (self.now, self.nodes[node].life);
            self.nodes[node].paused_until = self.nodes[node].paused_until.map(|until| until.min(now + 10 * MS));
            if self.nodes[node].core.is_none() {
                self.push(now + SECOND, Happening::Boot { node, life });
            }
        }
        self.leaders_mend();
    }
}

pub(crate) fn count_cause(causes: &mut u32, on: bool) {
    *causes = if on { *causes + 1 } else { causes.saturating_sub(1) };
}

/// Returns every ordered pair of different nodes that includes `node`.
fn pairs_with(count: usize, node: usize) -> impl Iterator<Item = (usize, usize)> {
    pairs(count).filter(move |(from, to)| *from == node || *to == node)
}

/// Every ordered pair of different nodes.
pub(crate) fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count).flat_map(move |from| (0..count).filter(move |to| *to != from).map(move |to| (from, to)))
}

fn misdeed_of(manners: &mut Manners, misdeed: Misdeed) -> &mut u32 {
    match misdeed {
        Misdeed::StartFails => &mut manners.start_fails,
        Misdeed::StopFails => &mut manners.stop_fails,
        Misdeed::Hangs => &mut manners.hangs,
        Misdeed::Slow => &mut manners.slow,
        Misdeed::StartLies => &mut manners.start_lies,
        Misdeed::StatusLies => &mut manners.status_lies,
        Misdeed::Dies => &mut manners.dies,
        Misdeed::ServiceDies => &mut manners.service_dies,
        Misdeed::ServiceHangs => &mut manners.service_hangs,
        Misdeed::PortRefuses => &mut manners.port_refuses,
        Misdeed::Unreachable => &mut manners.unreachable,
        Misdeed::Stray => &mut manners.stray,
    }
}
