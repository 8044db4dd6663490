//! Scenarios: directories with a story, an optional configuration, and the expected timeline. See tests/scenarios.rs
//! for the comparison.

mod details;
mod files;
mod story;
pub(crate) mod telling;

use crate::chronicle::Chronicle;
use crate::oracle::Violation;
use crate::plan::Plan;
use crate::run::live;
use crate::script::Script;
use crate::world::World;
use std::fs;
use std::io;
use std::path::Path;
use thiserror::Error;

pub use files::files;
pub use story::{Already, Line, Story};

/// A parsed scenario.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// The cluster, with the story's settings applied.
    pub plan: Plan,
    /// The contents of story.txt.
    pub story: Story,
}

/// The result of running a scenario.
#[derive(Debug, Clone)]
pub struct Played {
    /// The text to compare with `expected.txt`.
    pub told: String,
    /// The first violation, which ended the run.
    pub violation: Option<Violation>,
    /// The structured log.
    pub chronicle: Chronicle,
    /// The world time at the end of the run, in nanoseconds.
    pub end: u64,
}

/// The reason why a scenario cannot be loaded.
#[derive(Debug, Error)]
pub enum Unplayable {
    /// A file cannot be read.
    #[error("cannot read {file}: {why}")]
    Unreadable { file: String, why: io::Error },
    /// A configuration has errors.
    #[error("the configuration of {node} is invalid:\n{why}")]
    Refused { node: String, why: crate::plan::Refused },
    /// A node's own configuration differs too much to be simulated.
    #[error("the configuration of {node} has other nodes, groups or links than the common one")]
    Unlike { node: String },
    /// story.txt has an invalid line.
    #[error("story.txt: {0}")]
    Misread(#[from] crate::script::Misread),
}

impl Scenario {
    /// Reads `story.txt` and the configuration. A node whose files differ has its own: `ha.cf.NODE`, `haresources.NODE`.
    ///
    /// # Errors
    /// A file is missing or invalid.
    pub fn read(dir: &Path) -> Result<Scenario, Unplayable> {
        let (ha_cf, haresources) = files(dir)?;
        let mut plan = Plan::from_files(&ha_cf, &haresources).map_err(|why| refused("all nodes", why))?;
        for index in 0..plan.count() {
            let name = plan.name(index).to_string();
            let own = |file: &str| {
                let own = format!("{file}.{name}");
                dir.join(&own).exists().then(|| text(dir, &own)).transpose()
            };
            let (own_ha_cf, own_haresources) = (own("ha.cf")?, own("haresources")?);
            if own_ha_cf.is_none() && own_haresources.is_none() {
                continue;
            }
            let ha_cf = own_ha_cf.as_ref().unwrap_or(&ha_cf);
            let haresources = own_haresources.as_ref().unwrap_or(&haresources);
            let other = Plan::from_files(ha_cf, haresources).map_err(|why| refused(&name, why))?;
            adopt(&mut plan, index, &other).ok_or(Unplayable::Unlike { node: name })?;
        }
        let story = Story::read(&text(dir, "story.txt")?, &mut plan)?;
        Ok(Scenario { plan, story })
    }

    /// Runs the scenario. Agents take fixed times, and no service manager restarts a daemon.
    pub fn play(&self) -> Played {
        let mut world = World::new(self.plan.clone(), self.story.dice, false);
        world.random.steady();
        world.restarts = false;
        world.chronicle = Some(Chronicle::default());
        for old in &self.story.old {
            world.nodes[*old].old = true;
        }
        for already in &self.story.already {
            already.put(&mut world);
        }
        let acts = self.story.acts.clone();
        let script = Script { dice: self.story.dice, plan: self.plan.clone(), acts, ending: self.story.ending };
        let violation = live(&mut world, &script).err();
        let chronicle = world.chronicle.take().unwrap_or_default();
        let told = telling::tell(self, &chronicle, world.now, violation.as_ref());
        Played { told, violation, chronicle, end: world.now }
    }
}

fn refused(node: &str, why: crate::plan::Refused) -> Unplayable {
    Unplayable::Refused { node: node.to_owned(), why }
}

fn text(dir: &Path, file: &str) -> Result<String, Unplayable> {
    let unreadable = |why| Unplayable::Unreadable { file: file.to_owned(), why };
    fs::read_to_string(dir.join(file)).map_err(unreadable)
}

/// Gives one node its settings from `other`. Fails if the nodes, groups or links differ, since the world has one list
/// of each.
fn adopt(plan: &mut Plan, index: usize, other: &Plan) -> Option<()> {
    let settings = other.settings.get(index)?.clone();
    let ours = plan.settings.get_mut(index)?;
    let ids = |s: &systole_core::Settings| s.groups.iter().map(|g| g.id).collect::<Vec<_>>();
    if settings.nodes != ours.nodes || ids(&settings) != ids(ours) || settings.links != ours.links {
        return None;
    }
    *ours = settings;
    Some(())
}

#[cfg(test)]
mod tests;
