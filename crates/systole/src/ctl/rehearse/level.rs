//! The protection level for `check` and `status`: derived from the files, never asserted.
//! Not here: deriving it (systole-sim).

use super::{jobs, json, plan_of, table};
use crate::machine::surroundings;
use crate::paths::Paths;
use crate::protocol::Fixed;
use crate::text::clean;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use systole_config::Configuration;
use systole_core::{LinkName, Status};
use systole_sim::Plan;
use systole_sim::rehearse::{Level, NeverServed, Proposal, Stage, proposal};

/// What can be said of the level of a running node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reached {
    Derived(Box<Derived>),
    /// The files are no longer those that the daemon runs by.
    Changed,
    /// They cannot be read, or make no cluster.
    Unknown,
    /// It is not derived yet, and the caller does not want to wait.
    Pending,
}

/// The level by the files, and what this moment makes of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Derived {
    pub level: u8,
    /// What it promises.
    pub means: String,
    /// Why it is not higher, and what would raise it.
    pub missing: String,
    /// The level that is left while some links do not work or some addresses do not expire; none while all is as it should be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub now: Option<Now>,
}

/// What is left, and without what.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Now {
    pub level: u8,
    pub means: String,
    /// Why what is left is not more. What would raise it is to mend what does not work.
    pub missing: String,
    /// Links that do not work.
    pub without: Vec<LinkName>,
    /// Addresses whose lifetime the kernel refused.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fixed: Vec<IpAddr>,
}

impl Reached {
    /// For programs: a level with its reason, where there is one.
    pub fn derived(&self) -> Option<&Derived> {
        if let Reached::Derived(derived) = self { Some(derived) } else { None }
    }

    /// Some lines for people: first what holds now.
    pub fn line(&self) -> String {
        let Derived { level, means, missing, now } = match self {
            Reached::Derived(derived) => derived.as_ref(),
            Reached::Changed => {
                return "Protection level not derived: the files are not those the daemon runs by".into();
            }
            Reached::Unknown => {
                return "Protection level not derived: the files cannot be read (more: systole check)".into();
            }
            Reached::Pending => {
                return "Protection level: being derived from the files; ask again later".into();
            }
        };
        let lack = |level: u8, missing: &str| format!("\n  missing for {}: {}", level + 1, clean(missing, 1000));
        let more = "(more: systole rehearse)";
        match now {
            Some(now) if now.level < *level => {
                let text = format!("Protection level {} of 4, as {}: {}", now.level, now.because(), now.means);
                let mended = format!("\n  once that is mended: {level}, {means} {more}");
                text + &lack(now.level, &now.missing) + &mended
            }
            // Another line of defence holds the number.
            Some(now) => {
                let worse = if missing.starts_with(&now.missing) {
                    ""
                } else {
                    &format!(", but {}", clean(&now.missing, 1000))
                };
                let text = format!("Protection level {level} of 4: {means}\n  still {level} while {}", now.because());
                text + worse + &lack(*level, missing) + " " + more
            }
            None => format!("Protection level {level} of 4: {means}{} {more}", lack(*level, missing)),
        }
    }
}

impl Derived {
    /// The level that holds in this moment.
    pub fn in_force(&self) -> u8 {
        self.now.as_ref().map_or(self.level, |now| now.level.min(self.level))
    }
}

impl Now {
    fn because(&self) -> String {
        let links: Vec<&str> = self.without.iter().map(|link| link.0.as_ref()).collect();
        let fixed: Vec<String> = self.fixed.iter().map(IpAddr::to_string).collect();
        let lame = (!links.is_empty()).then(|| format!("{} does not work", links.join(", ")));
        let stays = (!fixed.is_empty()).then(|| format!("{} does not expire", fixed.join(", ")));
        lame.into_iter().chain(stays).collect::<Vec<_>>().join(" and ")
    }
}

/// The level of a configuration with its reason and what would raise it, in some lines and an empty one. `idle`: links
/// that this machine cannot use as it is; they do not count.
pub fn for_people(configuration: &Configuration, idle: &BTreeSet<LinkName>) -> String {
    let names: Vec<String> = idle.iter().map(|link| clean(&link.0, 200)).collect();
    let without = match idle.len() {
        0 => String::new(),
        _ => format!("Not counted, as no beat can pass there now: {}.\n", names.join(", ")),
    };
    match of(configuration, idle) {
        Ok((level, raise)) => format!("{}{without}\n", table::of_level(&level, raise.as_ref())),
        Err(why) => format!("Protection level not derived: {why}.\n{without}\n"),
    }
}

/// The same for programs; none where the simulated cluster does not even serve.
pub fn for_programs(configuration: &Configuration, idle: &BTreeSet<LinkName>) -> Option<Value> {
    of(configuration, idle).ok().map(|(level, raise)| json::level(&level, raise.as_ref()))
}

fn of(configuration: &Configuration, idle: &BTreeSet<LinkName>) -> Result<(Level, Option<Proposal>), String> {
    let idle: Vec<LinkName> = idle.iter().cloned().collect();
    let plan = Plan::of(configuration).of_each_kind().without(&idle);
    if plan.links.is_empty() {
        return Err("the nodes cannot hear each other".to_owned());
    }
    derive(plan).map_err(|why| why.to_string())
}

fn derive(plan: Plan) -> Result<(Level, Option<Proposal>), NeverServed> {
    let level = Stage::set(plan.clone())?.level(jobs());
    // What would not even serve is none to propose.
    let raise = proposal(&plan, &level, jobs()).ok().flatten();
    Ok((level, raise))
}

/// The level of the files that a running node runs by, told by its status and by the files on the disk. `fixed`: its addresses
/// that do not expire though they should.
pub fn in_force(status: &Status, fixed: &[Fixed], paths: &Paths) -> Reached {
    reached(status, fixed, paths, remembered).unwrap_or_else(|why| why)
}

/// The same if it was derived before; otherwise [`Reached::Pending`], at once.
pub fn known(status: &Status, fixed: &[Fixed], paths: &Paths) -> Reached {
    let look = |file: &Path, plan: &Plan| among(&all(file), key(plan)).ok_or(Reached::Pending);
    reached(status, fixed, paths, look).unwrap_or_else(|why| why)
}

fn reached(
    status: &Status,
    fixed: &[Fixed],
    paths: &Paths,
    level: impl Fn(&Path, &Plan) -> Result<Remembered, Reached>,
) -> Result<Reached, Reached> {
    let (sources, around) = surroundings::gather(paths);
    let plan = plan_of(sources, around).map_err(|_| Reached::Unknown)?;
    if !same(status, &plan) {
        return Err(Reached::Changed);
    }
    let file = paths.run_dir.join("level");
    let found = level(&file, &plan)?;
    let without = idle(status, &plan);
    let mut left = plan.without(&without);
    left.expire &= fixed.is_empty();
    // With no link at all no level means anything, and status says that already.
    let whole = without.is_empty() && fixed.is_empty();
    let now = if whole || left.links.is_empty() { None } else { Some(level(&file, &left)) };
    let now = match now {
        Some(Err(Reached::Pending)) => return Err(Reached::Pending),
        now => now.and_then(Result::ok),
    };
    let fixed = fixed.iter().map(|fixed| fixed.address).collect();
    let now = now.map(|now| Now { level: now.level, means: now.means, missing: now.missing, without, fixed });
    let missing = found.missing + &found.raise;
    Ok(Reached::Derived(Box::new(Derived { level: found.level, means: found.means, missing, now })))
}

/// Links of the files that do not work: closed here, or silent towards a node that is heard on another one.
fn idle(status: &Status, plan: &Plan) -> Vec<LinkName> {
    let closed = |link: &LinkName| status.media.iter().any(|medium| medium.link == *link && !medium.open);
    let heard = status.nodes.iter().filter(|node| !node.me && node.links.iter().any(|link| link.up));
    let silent: Vec<&LinkName> =
        heard.flat_map(|node| &node.links).filter(|link| !link.up).map(|link| &link.link).collect();
    let links = plan.links.iter().map(|(link, _)| link);
    links.filter(|link| closed(link) || silent.contains(link)).cloned().collect()
}

/// Nodes, media and groups in force are those of the plan. The times are not compared: status does not tell them.
fn same(status: &Status, plan: &Plan) -> bool {
    let nodes = plan.settings.iter().all(|s| status.nodes.iter().any(|node| node.name == s.me));
    let media = plan.links.iter().all(|(link, _)| status.media.iter().any(|medium| medium.link == *link))
        && status.media.iter().all(|medium| plan.links.iter().any(|(link, _)| *link == medium.link));
    let groups = plan.groups().iter().map(|group| (&group.key, group.home()));
    let groups = groups.eq(status.groups.iter().map(|group| (&group.key, Some(&group.home))));
    nodes && status.nodes.iter().filter(|node| !is_ping(node.state)).count() == plan.count() && media && groups
}

fn is_ping(state: systole_core::NodeState) -> bool {
    state == systole_core::NodeState::Ping
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Remembered {
    /// Of the plan and of this version.
    key: u64,
    level: u8,
    means: String,
    missing: String,
    /// What would help, to be put behind that.
    raise: String,
}

/// That of the files, and of some states of their links.
const REMEMBERED_MAX: usize = 4;

/// A rehearsal takes a part of a second, with the fastest beats some, and `status` is asked often: the level is kept beside
/// the socket, where only root writes. Anybody else derives it anew.
fn remembered(file: &Path, plan: &Plan) -> Result<Remembered, Reached> {
    let (mut known, key) = (all(file), key(plan));
    if let Some(known) = among(&known, key) {
        return Ok(known);
    }
    let (level, raise) = derive(plan.of_each_kind()).map_err(|_| Reached::Unknown)?;
    let raise = raise.as_ref().map(would_help).unwrap_or_default();
    let found = Remembered { key, level: level.number, means: level.means.to_owned(), missing: level.because, raise };
    known.truncate(REMEMBERED_MAX - 1);
    known.insert(0, found.clone());
    // Not being able to keep it costs time, nothing else.
    drop(keep(file, &known));
    Ok(found)
}

fn key(plan: &Plan) -> u64 {
    let mut hasher = DefaultHasher::new();
    (crate::VERSION, format!("{plan:?}")).hash(&mut hasher);
    hasher.finish()
}

fn all(file: &Path) -> Vec<Remembered> {
    let known = fs::read(file).ok().and_then(|text| serde_json::from_slice(&text).ok());
    known.unwrap_or_default()
}

fn among(known: &[Remembered], key: u64) -> Option<Remembered> {
    known.iter().find(|known| known.key == key).cloned()
}

fn would_help(Proposal { line, expire, level }: &Proposal) -> String {
    let medium = line.as_ref().map(|line| format!("`{line}`"));
    let expire = expire.then(|| "`#@ expire on`".to_owned());
    let both: Vec<String> = expire.into_iter().chain(medium).collect();
    format!("; {} in ha.cf of all nodes gives {level}", both.join(" and "))
}

fn keep(file: &Path, remembered: &[Remembered]) -> std::io::Result<()> {
    let new = file.with_extension("new");
    fs::write(&new, serde_json::to_vec(remembered)?)?;
    fs::set_permissions(&new, fs::Permissions::from_mode(0o644))?;
    fs::rename(&new, file)
}
