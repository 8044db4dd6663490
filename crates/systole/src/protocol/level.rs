//! The protection level of a running node, and the faults that lower it.
//! Not here: deriving it (ctl/rehearse/level), keeping it (hands/level).

use super::finding::Found;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use systole_core::{LinkName, Rule, Status};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtectionLevel {
    pub number: u8,
    /// The number with what it means, and what is missing for the next one.
    pub text: String,
    /// Earlier daemons do not tell it.
    pub detail: Option<Derived>,
}

/// The level by the files, and what this moment makes of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Now {
    pub level: u8,
    pub means: String,
    /// Why what is left is not more. What would raise it is to mend what does not work.
    pub missing: String,
    #[serde(flatten)]
    pub faults: Faults,
}

/// What does not work at this moment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Faults {
    /// Links that are closed here, or silent towards a node that is heard on another one.
    pub without: Vec<LinkName>,
    /// Addresses whose lifetime the kernel refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fixed: Vec<IpAddr>,
    /// The files name a third voice, and it does not count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unwitnessed: bool,
    /// A fence has not passed its test within a day.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fence_untested: bool,
}

impl Derived {
    /// The level that holds in this moment.
    pub fn in_force(&self) -> u8 {
        self.now.as_ref().map_or(self.level, |now| now.level.min(self.level))
    }
}

impl Faults {
    pub fn of(status: &Status, found: &Found) -> Faults {
        let heard = || status.nodes.iter().filter(|node| !node.me && node.links.iter().any(|link| link.up));
        let silent = |name| heard().flat_map(|node| &node.links).any(|link| !link.up && &link.link == name);
        let idle = status.media.iter().filter(|medium| !medium.open || silent(&medium.link));
        let fixed = found.by_kind().fixed.iter().map(|fixed| fixed.address).collect();
        let unwitnessed = status.voices.as_ref().is_some_and(|voices| voices.rule == Rule::Pair);
        Faults { without: idle.map(|medium| medium.link.clone()).collect(), fixed, unwitnessed, fence_untested: false }
    }

    pub fn because(&self) -> String {
        let links: Vec<&str> = self.without.iter().map(|link| link.0.as_ref()).collect();
        let fixed: Vec<String> = self.fixed.iter().map(IpAddr::to_string).collect();
        let lame = (!links.is_empty()).then(|| format!("{} does not work", links.join(", ")));
        let stays = (!fixed.is_empty()).then(|| format!("{} does not expire", fixed.join(", ")));
        let mute = self.unwitnessed.then(|| "the third voice does not count".to_owned());
        let untested = self.fence_untested.then(|| "a fence was not tested within a day".to_owned());
        lame.into_iter().chain(stays).chain(mute).chain(untested).collect::<Vec<_>>().join(" and ")
    }
}
