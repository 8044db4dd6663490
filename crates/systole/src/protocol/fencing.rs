//! What the tests of the devices that switch other nodes off have shown.
//! Not here: testing them (hands/fence).

use serde::{Deserialize, Serialize};
use systole_core::NodeName;

/// A test that is older proves nothing.
const DAY_MS: u64 = 24 * 3_600_000;

/// One device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fencing {
    /// The node that it switches off.
    pub node: NodeName,
    /// Its place among the devices of that node, from 1.
    pub number: usize,
    pub device: String,
    /// Age of the last good test; null where there was none since the start.
    pub tested_ms: Option<u64>,
    /// Why its tests fail; null while they do not.
    pub fails: Option<String>,
    /// It is made for trials, and switches nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pretends: bool,
    /// `systole fence test` has seen it switch the right machine off.
    #[serde(default)]
    pub switched: bool,
}

impl Fencing {
    /// Has each of their nodes a real device that has switched it off in a test, and still answers? No, where there is none at all.
    pub fn is_tested(all: &[Fencing]) -> bool {
        let good = |one: &&Fencing| {
            !one.pretends && one.switched && one.fails.is_none() && one.tested_ms.is_some_and(|age| age < DAY_MS)
        };
        !all.is_empty() && all.iter().all(|one| all.iter().filter(good).any(|good| good.node == one.node))
    }
}

#[cfg(test)]
#[test]
fn each_node_needs_one_real_device_that_has_switched_and_answers() {
    let of = |node: &str, tested_ms, pretends| {
        let node = NodeName::new(node).ok()?;
        Some(Fencing { node, number: 1, device: String::new(), tested_ms, fails: None, pretends, switched: true })
    };
    for (all, expected) in [
        (vec![], false),
        (vec![of("a", None, false), of("a", Some(DAY_MS - 1), false)], true),
        (vec![of("a", Some(DAY_MS), false)], false),
        (vec![of("a", Some(0), true)], false),
        (vec![of("a", Some(0), false).map(|one| Fencing { switched: false, ..one })], false),
        (vec![of("a", Some(0), false).map(|one| Fencing { fails: Some("401".into()), ..one })], false),
        (vec![of("a", Some(0), false), of("b", None, false)], false),
    ] {
        let all: Vec<Fencing> = all.into_iter().flatten().collect();
        assert_eq!(Fencing::is_tested(&all), expected, "{all:?}");
    }
}
