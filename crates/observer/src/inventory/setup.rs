//! The state of one node's software and configuration, for comparing that node with its own past.

use super::item::{GroupInventory, Item, ItemKey};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The state of each item on one node, by its name. It is `None` for an absent item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSetup(BTreeMap<String, Option<String>>);

impl NodeSetup {
    /// Returns the setup of the node that has taken this inventory.
    pub fn of_inventory(inventory: &GroupInventory) -> NodeSetup {
        let mut setup = NodeSetup::default();
        for Item(key, state, _) in inventory.services.iter().flat_map(|it| &it.items) {
            setup.record(key, Some(state.clone()));
        }
        setup
    }

    /// Leaves out data and logs, which change all the time, and mounts, which have a finding of their own.
    pub fn record(&mut self, key: &ItemKey, state: Option<String>) {
        if !matches!(
            key,
            ItemKey::Path(_) | ItemKey::Log(_) | ItemKey::Mount(_) | ItemKey::Space(_)
        ) {
            self.0.insert(key.to_string(), state);
        }
    }

    /// Adds the items of another service.
    pub fn extend(&mut self, other: &NodeSetup) {
        self.0.extend(other.0.clone());
    }

    /// Names an item that had another state in `earlier`. One that only one of them lists says nothing.
    pub fn change_since(&self, earlier: &NodeSetup) -> Option<&str> {
        for (name, state) in &self.0 {
            if earlier.0.get(name).is_some_and(|before| before != state) {
                return Some(name);
            }
        }
        None
    }
}

/// For each file, a number that changes when the file does.
pub type FileStamps = BTreeMap<PathBuf, u64>;
