//! The names of `#@ name=` in what the simulator tells, which knows groups by key and address alone.
//! Not here: names of faults. They keep the key, as `plan` takes them back word for word.

use super::anywhere;
use crate::machine::surroundings;
use crate::paths::Paths;
use crate::text::renamed;
use std::collections::BTreeMap;
use systole_config::{Group, Surroundings};
use systole_sim::Plan;

#[derive(Debug, Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    pub fn of(groups: &[Group]) -> Names {
        let words = |group: &Group| {
            let name = group.name.clone()?;
            let address = group.resources.first()?.address().map(|address| address.ip.to_string());
            Some(address.into_iter().chain([group.key.clone()]).map(move |word| (word, name.clone())))
        };
        Names(groups.iter().filter_map(words).flatten().collect())
    }

    /// Those of the configuration from which that plan was made.
    pub fn read(paths: &Paths, plan: &Plan) -> Names {
        let (sources, around) = surroundings::gather(paths);
        let (sources, around) = anywhere(sources, around);
        let around = Surroundings { uname: plan.name(0).to_string(), ..around };
        systole_config::read(&sources, &around).configuration.map(|read| Names::of(&read.groups)).unwrap_or_default()
    }

    pub fn put_in(&self, text: &str) -> String {
        renamed(text, |word| self.0.get(word).map_or(word, String::as_str))
    }
}
