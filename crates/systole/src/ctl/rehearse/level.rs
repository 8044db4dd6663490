//! The protection level for `check` and `status`: derived from the files, never asserted.
//! Not here: deriving it (systole-sim).

use super::names::Names;
use super::{jobs, json, plan_of, table};
use crate::ctl::output;
use crate::machine::{running, surroundings};
use crate::paths::Paths;
use crate::protocol::level::{Derived, Faults, Now, ProtectionLevel};
use crate::text::clean;
use crate::{exit, state};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::ExitCode;
use systole_config::Configuration;
use systole_core::LinkName;
use systole_sim::Plan;
use systole_sim::rehearse::{Level, NeverServed, Proposal, Stage, proposal};

/// Some lines for people: first what holds now.
fn line(Derived { level, means, missing, now }: &Derived) -> String {
    let lack = |level: u8, missing: &str| match level {
        4 => String::new(),
        _ => format!("\n  missing for {}: {}", level + 1, clean(missing, 1000)),
    };
    let more = "(more: systole rehearse)";
    match now {
        Some(now) if now.level < *level => {
            let text = format!("Protection level {} of 4, as {}: {}", now.level, now.faults.because(), now.means);
            let mended = format!("\n  once that is mended: {level}, {means} {more}");
            text + &lack(now.level, &now.missing) + &mended
        }
        // Another line of defence holds the number.
        Some(now) => {
            let worse =
                if missing.starts_with(&now.missing) { "" } else { &format!(", but {}", clean(&now.missing, 1000)) };
            let text =
                format!("Protection level {level} of 4: {means}\n  still {level} while {}", now.faults.because());
            text + worse + &lack(*level, missing) + " " + more
        }
        None => format!("Protection level {level} of 4: {means}{} {more}", lack(*level, missing)),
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
        Ok((level, raise)) => {
            format!("{}{without}\n", Names::of(&configuration.groups).put_in(&table::of_level(&level, raise.as_ref())))
        }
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

/// `systole level`, which hands starts: configuration and faults come on standard input, the level goes to standard output.
pub fn run(paths: &Paths) -> ExitCode {
    // It takes no processor time from the services, and a list of processes shows its name.
    let _ = (rustix::process::nice(10), rustix::thread::set_name(c"systole level"));
    let asked = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
    let Ok((configuration, faults)) = serde_json::from_slice::<(Configuration, Faults)>(asked.as_bytes()) else {
        return output::fail(exit::REFUSED, "only the daemon runs this; to see the level: systole status");
    };
    let level = in_force(&Plan::of(&configuration), faults, &paths.run_dir);
    output::tell(&serde_json::to_string(&level).unwrap_or_default(), 0)
}

/// For a daemon of an earlier version, which does not tell its level.
///
/// # Errors
/// Why there is none.
pub fn of_files(paths: &Paths, faults: Faults) -> Result<ProtectionLevel, String> {
    let (sources, around) = surroundings::gather(paths);
    let plan = plan_of(sources, around).map_err(|_| "the files cannot be read (more: systole check)")?;
    if running::goes_by_these(paths) == Some(false) {
        return Err("the files are not those the daemon runs by".into());
    }
    in_force(&plan, faults, &paths.run_dir)
}

fn in_force(plan: &Plan, faults: Faults, run_dir: &Path) -> Result<ProtectionLevel, String> {
    let whole = remembered(run_dir, plan)?;
    let mut left = plan.without(&faults.without);
    if faults.unwitnessed {
        left = left.unwitnessed();
    }
    left.fence_tested = !faults.fence_untested;
    left.expire &= faults.fixed.is_empty();
    // With no link at all no level means anything, and status says that already.
    let now = if faults == Faults::default() || left.links.is_empty() { None } else { remembered(run_dir, &left).ok() };
    let now = now.map(|now| Now { level: now.level, means: now.means, missing: now.missing, faults });
    let derived = Derived { level: whole.level, means: whole.means, missing: whole.missing + &whole.raise, now };
    Ok(ProtectionLevel { number: derived.in_force(), text: line(&derived), detail: Some(derived) })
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

/// A rehearsal can take seconds, and links come and go: results are kept in the run directory.
fn remembered(run_dir: &Path, plan: &Plan) -> Result<Remembered, String> {
    let (mut known, key) = (state::left::<Vec<Remembered>>(run_dir, "level").unwrap_or_default(), key(plan));
    if let Some(known) = known.iter().find(|known| known.key == key) {
        return Ok(known.clone());
    }
    let (level, raise) = derive(plan.of_each_kind()).map_err(|why| why.to_string())?;
    let raise = raise.as_ref().map(would_help).unwrap_or_default();
    let found = Remembered { key, level: level.number, means: level.means.to_owned(), missing: level.because, raise };
    known.truncate(REMEMBERED_MAX - 1);
    known.insert(0, found.clone());
    // Not being able to keep it costs time, nothing else.
    drop(state::leave(run_dir, "level", &known));
    Ok(found)
}

fn key(plan: &Plan) -> u64 {
    let mut hasher = DefaultHasher::new();
    (crate::VERSION, format!("{plan:?}")).hash(&mut hasher);
    hasher.finish()
}

fn would_help(Proposal { line, expire, level }: &Proposal) -> String {
    let medium = line.as_ref().map(|line| format!("`{line}`"));
    let expire = expire.then(|| "`#@ expire on`".to_owned());
    let both: Vec<String> = expire.into_iter().chain(medium).collect();
    format!("; {} in ha.cf of all nodes gives {level}", both.join(" and "))
}
