//! Many groups, of which one speaks for each kind: what befalls it befalls all that have the same nodes and interfaces. A
//! thousand groups on a stage would take minutes for each fault.
//! Not here: playing anything.

use super::{NeverServed, Stage, Stands};
use crate::plan::Plan;
use std::collections::BTreeMap;
use systole_core::GroupSettings;

/// Up to this number of groups, every group is played.
const FEW: usize = 10;

/// The groups of the files, and which of those on the stage speaks for each.
#[derive(Debug, Clone, Default)]
pub(super) struct Cast {
    keys: Vec<String>,
    speaker: Vec<usize>,
}

impl Cast {
    /// Each for itself.
    pub(super) fn whole(plan: &Plan) -> Cast {
        let keys: Vec<String> = plan.groups().iter().map(|group| group.key.clone()).collect();
        Cast { speaker: (0..keys.len()).collect(), keys }
    }
}

impl Stage {
    /// As [`Stage::set`], with one group of each kind where there are many, and those that somebody's words name.
    ///
    /// # Errors
    /// As [`Stage::set`].
    pub fn of_kinds(plan: Plan, words: &str) -> Result<Stage, NeverServed> {
        if plan.groups().len() <= FEW {
            return Stage::set(plan);
        }
        let mut cast = Cast::whole(&plan);
        // A word that many of them have, as `eth0`, names none.
        let of_word = |word: &str| plan.groups().iter().filter(|group| group.key.contains(word)).collect::<Vec<_>>();
        let asked: Vec<&GroupSettings> =
            words.split_whitespace().map(of_word).filter(|groups| groups.len() <= FEW).flatten().collect();
        let mut kinds = BTreeMap::new();
        let mut shown = Vec::new();
        for (place, group) in plan.groups().iter().enumerate() {
            let named = asked.contains(&group).then_some(place);
            let kind = format!(
                "{named:?} {:?} {:?} {:?}",
                group.nodes,
                group.interfaces,
                (group.probe, group.retries, group.once, group.warm, group.follows, group.copy.map(|copy| copy.risk))
            );
            cast.speaker[place] = *kinds.entry(kind).or_insert_with(|| {
                shown.push(group.id);
                shown.len() - 1
            });
        }
        let mut small = plan.clone();
        small.settings.iter_mut().for_each(|settings| settings.groups.retain(|group| shown.contains(&group.id)));
        Ok(Stage { cast, ..Stage::set(small)? })
    }

    /// The groups of the files for which a group of the stage speaks, itself among them.
    pub fn keys_of(&self, group: usize) -> impl Iterator<Item = &str> {
        let all = self.cast.keys.iter().zip(&self.cast.speaker);
        all.filter(move |(_, speaker)| **speaker == group).map(|(key, _)| key.as_str())
    }

    /// All groups of the files with the one of the stage that speaks for each, in the order of the files.
    pub fn cast(&self) -> impl Iterator<Item = (&str, usize)> {
        self.cast.keys.iter().map(String::as_str).zip(self.cast.speaker.iter().copied())
    }

    /// Where a configured group runs while nothing is wrong; `None` for an unknown group.
    pub fn owner_of(&self, key: &str) -> Option<Stands> {
        self.cast().find(|(known, _)| *known == key).map(|(_, group)| self.owner(group))
    }

    /// These groups of the stage in words: their keys, and how many more there are for which they speak.
    pub fn names(&self, groups: &[usize]) -> String {
        let keys: Vec<&str> = groups.iter().flat_map(|group| self.keys_of(*group)).collect();
        match keys.split_at_checked(FEW) {
            Some((_, more)) if !more.is_empty() => {
                format!("{} and {} more like it", keys[0], keys.len() - 1)
            }
            _ => keys.join(", "),
        }
    }
}
