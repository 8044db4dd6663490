//! An operator switches maintenance on or off. On: only when every living node has said the same, so that no machine takes over
//! what somebody works on. Off: at once here, and with the next beats everywhere.
//! Not here: the record, and what follows from it (maintenance.rs).

use super::{LONGEST, Maintenance, NUMBER_MAX, Teller};
use crate::beat::{ClaimState, NAMED_MAX, Pause, WHY_MAX};
use crate::cluster::Cluster;
use crate::command::Command::{EndMaintenance, ProlongMaintenance, ShowStatus};
use crate::group::{Group, safety};
use crate::input::{Answer, Ask, AskId};
use crate::names::{GroupId, NodeName};
use crate::node::asks::Halt;
use crate::node::orders;
use crate::output::{MaintenanceStep, Output};
use crate::peer::Dialect;
use crate::time::ms32;
use std::time::Duration;

/// Where nothing is said.
const USUAL: Duration = Duration::from_secs(3600);
const SHORTEST: Duration = Duration::from_secs(1);
/// Every living node has to have confirmed it by then: a beat there and one back, said ten times a second.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);
/// Two nodes that speak at once must not say the same number: the node has its place in the last digits.
const PLACES: u64 = 64;

/// No answer yet: it is under way.
pub(crate) fn begin(
    cluster: &mut Cluster,
    id: AskId,
    keys: &[String],
    for_ms: Option<u64>,
    why: String,
) -> Option<Answer> {
    match prepare(cluster, keys, for_ms, &why) {
        Err(why) => Some(Answer::Refused { why }),
        Ok((groups, span)) => {
            let before = cluster.maintenance.clone();
            let living = cluster.peers.values().filter(|p| p.is_alive()).map(|p| p.name.clone()).collect();
            let left_ms = ms32(span);
            cluster.say_pause(left_ms, groups, why, Teller::Later);
            let number = cluster.maintenance.number;
            cluster.asks.halt = Some(Halt { id, number, asked: cluster.clock.now, living, before });
            None
        }
    }
}

/// Which groups, and for how long.
fn prepare(
    cluster: &Cluster,
    keys: &[String],
    for_ms: Option<u64>,
    why: &str,
) -> Result<(Vec<GroupId>, Duration), String> {
    let span = for_ms.map_or(USUAL, Duration::from_millis);
    if span < SHORTEST || span > LONGEST {
        return Err(format!("a maintenance lasts a second to 24 h; it can be prolonged: {ProlongMaintenance}"));
    }
    if why.len() > WHY_MAX || why.chars().any(char::is_control) {
        return Err(format!("the reason is one line of {WHY_MAX} letters at most"));
    }
    if keys.len() > NAMED_MAX {
        return Err(format!("{NAMED_MAX} groups can be named; without any it is for all"));
    }
    let mut groups = Vec::new();
    for key in keys {
        match cluster.groups.iter().find(|group| group.settings.key == *key) {
            Some(group) if groups.contains(&group.settings.id) => {}
            Some(group) => groups.push(group.settings.id),
            None => return Err(orders::no_group(cluster, key)),
        }
    }
    // A person at work on the others counts on it.
    let forgets = |group: &Group| {
        let id = group.settings.id;
        cluster.is_maintained(id) && !groups.is_empty() && !groups.contains(&id)
    };
    if let Some(group) = cluster.groups.iter().find(|group| forgets(group)) {
        let key = &group.settings.key;
        return Err(format!("maintenance is on for {key} too; name it as well, or end that first: {EndMaintenance}"));
    }
    if cluster.asks.halt.is_some() {
        return Err("another such command is under way; try again in a moment".into());
    }
    cluster.keeps_from_maintenance(&groups, &cluster.maintenance).map_or(Ok((groups, span)), Err)
}

/// At once.
pub(crate) fn end(cluster: &mut Cluster) -> Answer {
    if !cluster.maintenance.is_on() {
        return Answer::Done { said: "there is no maintenance".into() };
    }
    cluster.end_maintenance();
    Answer::Done { said: "maintenance is over: every service is looked at, and what runs stays as it is".into() }
}

impl Cluster {
    /// Before its time.
    pub(super) fn end_maintenance(&mut self) {
        self.say_pause(0, self.maintenance.groups.clone(), String::new(), Teller::Here);
    }

    /// A record of this node's own.
    fn say_pause(&mut self, left_ms: u32, groups: Vec<GroupId>, why: String, teller: Teller) {
        let mut names: Vec<&NodeName> = self.settings.nodes.iter().collect();
        names.sort_unstable();
        let place = names.iter().position(|name| **name == self.settings.me).unwrap_or_default() as u64 % PLACES;
        // A daemon that was started anew does not know the numbers of what is over, and the others do: each life has later ones.
        let life = self.life.identity.generation.0.min(NUMBER_MAX / PLACES - 1);
        let number = (((self.maintenance.number / PLACES).max(life) + 1) * PLACES + place).min(NUMBER_MAX);
        let echo_ms = ms32(self.maintenance.echo.since(self.clock.now));
        self.put_in_force(Pause { number, left_ms, echo_ms, groups, why }, teller);
    }

    /// Something moves, or somebody would not heed it. `before`: what was in force then; whatever that left alone may wait to be
    /// looked at.
    fn keeps_from_maintenance(&self, groups: &[GroupId], before: &Maintenance) -> Option<String> {
        if self.life.is_leaving() {
            return Some("this node is shutting down".into());
        }
        if !self.life.hands.up {
            return Some("the process that runs the resources is not there; try again in a moment".into());
        }
        if self.asks.restart.is_some() {
            return Some("this node is being restarted; try again when it is back".into());
        }
        for peer in self.peers.values().filter(|peer| peer.is_alive()) {
            let name = &peer.name;
            if peer.life.dialect == Dialect::Heartbeat {
                return Some(format!(
                    "{name} is a Heartbeat, which knows no maintenance and would take over; stop it for the time, or put \
                     Systole there"
                ));
            }
            if peer.away.is_some() {
                return Some(format!("{name} is being restarted; try again when it is back"));
            }
        }
        let moves = |state| matches!(state, ClaimState::Want | ClaimState::Starting | ClaimState::Stopping);
        let named = |group: &Group| groups.is_empty() || groups.contains(&group.settings.id);
        let concerned = |group: &&Group| named(group) && !before.covers(group.settings.id);
        // A wish that nobody grants moves nothing.
        let vain = |index| matches!(safety::examine(self, index), Err(doubt) if !doubt.is_passing());
        for (index, group) in self.groups.iter().enumerate().filter(|(_, group)| concerned(group)) {
            let (id, key) = (group.settings.id, &group.settings.key);
            let waits = group.here() == ClaimState::Want && vain(index);
            let here = moves(group.here()) && !waits || group.job.is_some();
            if here || self.peers.values().any(|peer| peer.claim(id).is_some_and(|claim| moves(claim.state))) {
                return Some(format!("something is under way with {key}; see `{ShowStatus}`, and try again"));
            }
            if let Some(rival) = group.hold().and_then(|hold| hold.rival.as_ref()) {
                return Some(format!("{key} runs on {rival} too; see `{ShowStatus}`, and try again"));
            }
        }
        None
    }

    /// Answers when all have confirmed; puts back what was before when somebody does not, or when something moves after all.
    pub(crate) fn settle_halt(&mut self) {
        let Some(Halt { id, number, asked, living, before }) = self.asks.halt.clone() else { return };
        if self.maintenance.number != number {
            self.asks.halt = None;
            let why = format!("another command has changed the maintenance in the same moment; see `{ShowStatus}`");
            return self.outbox.push(Output::Answer { id, answer: Answer::Refused { why } });
        }
        let asked_ones = || self.peers.values().filter(|p| p.is_alive() || living.contains(&p.name));
        let missing =
            asked_ones().find(|peer| !peer.is_alive() || !peer.life.proof.given || !self.goes_by_our_pause(peer));
        let late = || {
            let name = &missing.filter(|_| self.clock.due(asked + CONFIRMED_WITHIN))?.name;
            Some(format!(
                "{name} did not say within {} s that it heeds the maintenance: it runs an earlier version, is busy, or does not \
                 hear this node, and would take over; nothing has changed",
                CONFIRMED_WITHIN.as_secs()
            ))
        };
        if let Some(why) = self.keeps_from_maintenance(&self.maintenance.groups, &before).or_else(late) {
            self.asks.halt = None;
            self.put_back(before);
            return self.outbox.push(Output::Answer { id, answer: Answer::Refused { why } });
        }
        if missing.is_none() && !self.clock.stalls.draining {
            self.asks.halt = None;
            let answer = Answer::Done { said: self.promise() };
            self.outbox.push(Output::Answer { id, answer });
            self.tell_of_maintenance(MaintenanceStep::Begun, false);
        }
    }

    fn put_back(&mut self, before: Maintenance) {
        let left_ms = ms32(before.until.since(self.clock.now));
        let left_ms = if before.is_on() { left_ms } else { 0 };
        let groups = if before.is_on() { before.groups } else { self.maintenance.groups.clone() };
        self.say_pause(left_ms, groups, before.why, Teller::Later);
    }

    /// What people have to know before they begin.
    fn promise(&self) -> String {
        let keys = self.maintained_keys();
        let what = if keys.is_empty() { "any group".to_owned() } else { keys.join(", ") };
        let gone: Vec<&str> = self.peers.values().filter(|p| !p.is_alive()).map(|p| p.name.as_str()).collect();
        let unheard = match gone.as_slice() {
            [] => String::new(),
            names => format!(" ({} is not there to hear it)", names.join(", ")),
        };
        format!(
            "nothing of {what} is restarted, moved or taken over for {}{unheard}: a machine that dies meanwhile is NOT taken over; \
             to end it before: {EndMaintenance}",
            span(self.maintenance.until.since(self.clock.now))
        )
    }

    /// Why an order to move something is refused now.
    pub(crate) fn refuses_to_move(&self, ask: &Ask) -> Option<Answer> {
        let which = match ask {
            Ask::Standby { which } | Ask::Takeover { which } => orders::matching(self, *which, |_, _| true),
            Ask::TakeoverNow | Ask::AcceptLoss => orders::matching(self, crate::Which::All, |_, _| true),
            Ask::Move { group, .. } => {
                (0..self.groups.len()).filter(|index| self.groups[*index].settings.key == *group).collect()
            }
            _ => return None,
        };
        let group = which.into_iter().map(|index| &self.groups[index]).find(|g| self.is_maintained(g.settings.id))?;
        let left = span(self.maintenance.until.since(self.clock.now));
        let why = format!(
            "maintenance is on for another {left}, so {} is left where it is; to end it: {EndMaintenance}",
            group.settings.key
        );
        Some(Answer::Refused { why })
    }
}

/// For people, rounded to what they say.
fn span(of: Duration) -> String {
    let s = of.as_millis().div_ceil(1000);
    match (s / 3600, s % 3600 / 60, s % 60) {
        (0, 0, s) => format!("{s} s"),
        (0, min, 0) => format!("{min} min"),
        (0, min, s) => format!("{min} min {s} s"),
        (h, 0, _) => format!("{h} h"),
        (h, min, _) => format!("{h} h {min} min"),
    }
}
