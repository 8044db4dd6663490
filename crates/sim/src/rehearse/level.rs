//! The protection level, derived from what the single faults did, and what would raise it.
//! Not here: showing it.

use super::catalogue::{Incident, Kind};
use super::telling::span;
use super::trial::{self, Row, Stands};
use super::{NeverServed, Stage, TWO_MASTERS_MS, spread};
use crate::network::Medium;
use crate::plan::Plan;
use std::sync::atomic::{AtomicBool, Ordering};
use systole_core::{GroupSettings, LinkName};

const SINGLE: &str = "no single fault that is modelled makes two owners";

/// How far the address is safe from two owners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Level {
    /// 0 to 4.
    pub number: u8,
    /// It is a pair without a third voice.
    pub lacks_witness: bool,
    /// What the number means.
    pub means: &'static str,
    /// The worst single fault that keeps the level from being higher, by its name.
    pub fault: Option<String>,
    /// Why it is not higher, in a sentence.
    pub because: String,
}

/// What raises the level, and the level that was found with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// To be added to ha.cf on all nodes, with the cable.
    pub line: Option<String>,
    /// Addresses are to expire, which they do not now.
    pub expire: bool,
    pub level: u8,
}

impl Level {
    /// What follows from single incidents on a plan.
    pub fn of(plan: &Plan, rows: &[Row]) -> Level {
        let worst = |kinds: &[Kind]| {
            let guilty = rows.iter().filter(|row| kinds.contains(&row.incident.kind) && row.two_masters());
            guilty.max_by_key(|row| row.doubled_ms())
        };
        let unguarded = unguarded(plan, rows);
        let (number, means, row) = if let Some(row) = worst(&[Kind::Path]) {
            (0, "a single network fault makes two owners", Some(row))
        } else if let Some(row) = worst(&[Kind::Unwatched]) {
            (0, "once a daemon has died, a network fault makes two owners", Some(row))
        } else if let Some(row) = worst(&[Kind::Other, Kind::Planned]) {
            (1, "no single fault of a path makes two owners", Some(row))
        } else if let row @ Some(_) = worst(&[Kind::Split]) {
            (2, SINGLE, row)
        } else if plan.third().is_none() && !plan.is_fenced() {
            (2, SINGLE, None)
        } else if unguarded.is_none() {
            (4, "no split makes two owners, and no confirmed write is lost", None)
        } else {
            (3, "no split makes two owners", None)
        };
        let lacks = match (number, plan.count()) {
            (4, _) => "there is none higher",
            (3, _) => unguarded.as_deref().unwrap_or_default(),
            (_, 2) => "it takes a third voice: with all links cut, both nodes serve",
            _ => "it takes a third voice, which only two or three nodes can have",
        };
        let because = row.map_or_else(|| lacks.to_owned(), |row| blame(plan, row));
        let lacks_witness = plan.count() == 2 && plan.third().is_none() && number < 3;
        Level { number, means, lacks_witness, fault: row.map(|row| row.incident.name.clone()), because }
    }
}

/// Why the data are not safe.
fn unguarded(plan: &Plan, rows: &[Row]) -> Option<String> {
    let lost = |row: &Row| row.runs.iter().find_map(|run| run.iter().position(|course| course.lost));
    let loses = rows.iter().find_map(|row| Some((row, lost(row)?)));
    let needs_fence = |group: &&GroupSettings| if group.copy.is_some() { plan.third().is_none() } else { group.once };
    let fenced = plan.is_fenced() && plan.fence_tested;
    if let Some((row, group)) = loses {
        Some(format!("when {}, {} loses confirmed writes", row.incident.what, plan.groups()[group].key))
    } else if let Some(group) = plan.groups().iter().find(|group| group.copy.is_some_and(|copy| copy.risk)) {
        Some(format!("{} may go on alone without a right", group.key))
    } else if plan.is_fenced() && !fenced && (plan.third().is_none() || plan.groups().iter().any(|g| needs_fence(&g))) {
        Some("a fence counts only if it was tested within a day".to_owned())
    } else if let Some(group) = plan.groups().iter().find(needs_fence).filter(|_| !fenced) {
        Some(format!("{} has data, and neither a copy of them nor a fence for each node", group.key))
    } else {
        (!plan.guards_data()).then(|| "data are safe only with synchronous copies or a fence".to_owned())
    }
}

/// Those that are played first: where one of them makes two owners, the others do not matter.
fn is_of_a_path(incident: &Incident) -> bool {
    matches!(incident.kind, Kind::Path | Kind::Unwatched)
}

fn blame(plan: &Plan, row: &Row) -> String {
    let longest = |group: &usize| row.of_group(*group).map(|course| course.doubled_ms).max();
    let group = (0..plan.groups().len()).max_by_key(longest).unwrap_or(0);
    let key = plan.groups().get(group).map_or("", |group| group.key.as_str());
    let who = if plan.count() == 2 { "both nodes hold" } else { "several nodes hold" };
    let held = row.of_group(group).any(|course| matches!(course.lasting, Stands::Doubled(_)));
    let long = if held { "until it is mended".to_owned() } else { format!("for {}", span(row.doubled_ms())) };
    format!("when {}, {who} {key} {long}", row.incident.what)
}

impl Stage {
    /// The level with its reason. Other faults are not played when a path is guilty already.
    pub fn level(&self, jobs: usize) -> Level {
        let (paths, others): (Vec<Incident>, Vec<Incident>) = self.catalogue().into_iter().partition(is_of_a_path);
        let mut rows = self.singles(paths, jobs, |_, _| {});
        if Level::of(self.plan(), &rows).number > 0 {
            rows.extend(self.singles(others, jobs, |_, _| {}));
        }
        Level::of(self.plan(), &rows)
    }

    /// The number alone, up to 3, as quickly as it can be had: nothing more is played once it is sure.
    pub fn level_number(&self, jobs: usize) -> u8 {
        let (paths, others): (Vec<Incident>, Vec<Incident>) = self.catalogue().into_iter().partition(is_of_a_path);
        let (splits, others): (Vec<Incident>, Vec<Incident>) = others.into_iter().partition(|i| i.kind == Kind::Split);
        if self.any_doubles(&paths, jobs) {
            0
        } else if self.any_doubles(&others, jobs) {
            1
        } else if splits.is_empty() || self.any_doubles(&splits, jobs) {
            2
        } else {
            3
        }
    }

    fn any_doubles(&self, incidents: &[Incident], jobs: usize) -> bool {
        let found = AtomicBool::new(false);
        let doubles = |n: usize| {
            let doubled = |die| self.play(&incidents[n], die).iter().any(|course| course.doubled_ms > TWO_MASTERS_MS);
            if (1..=trial::DICE).any(|die| !found.load(Ordering::Relaxed) && doubled(die)) {
                found.store(true, Ordering::Relaxed);
            }
        };
        spread(incidents.len(), jobs, doubles, |_, _| {});
        found.into_inner()
    }
}

/// What to change where a path decides, tried out: the least that helps. None where nothing of today's files would.
///
/// # Errors
/// As [`Stage::set`].
pub fn proposal(plan: &Plan, level: &Level, jobs: usize) -> Result<Option<Proposal>, NeverServed> {
    if level.number > 0 {
        return Ok(None);
    }
    let (line, link) = another_medium(plan);
    for (medium, expire) in [(false, true), (true, false), (true, true)] {
        if expire && plan.expire {
            continue;
        }
        let mut better = plan.clone();
        better.expire |= expire;
        if medium {
            better.settings.iter_mut().for_each(|settings| settings.links.push(link.0.clone()));
            better.links.push(link.clone());
        }
        let found = Stage::set(better)?.level_number(jobs);
        if found > level.number {
            return Ok(Some(Proposal { line: medium.then_some(line), expire, level: found }));
        }
    }
    Ok(None)
}

/// The line that makes it, and the link: a second network, which rented machines can have, too. It is called as the one that is there,
/// with the next number.
pub(super) fn another_medium(plan: &Plan) -> (String, (LinkName, Medium)) {
    let has = |name: &str| plan.links.iter().any(|(link, _)| &*link.0 == name);
    let last = plan.links.iter().rfind(|(_, medium)| *medium == Medium::Lan).map_or("", |(link, _)| &*link.0);
    let stem = last.trim_end_matches(|c: char| c.is_ascii_digit());
    let number = last.get(stem.len()..).and_then(|number| number.parse::<u32>().ok());
    let (stem, next) = number.map_or(("eth", 0), |number| (stem, number.saturating_add(1)));
    let free = (next..).map(|n| format!("{stem}{n}")).find(|name| !has(name)).unwrap_or_default();
    (format!("bcast {free}"), (LinkName(free.into()), Medium::Lan))
}
