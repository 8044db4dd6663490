//! Tests with the observers of a pair, in virtual time.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod checks;
mod clients;
mod findings;
mod firewall;
mod inventory;
mod pair;
mod probes;
mod queues;
mod random;
mod runs;
mod unheard;

use serde_json::json;
use systole_config::ResourceGroup;
use systole_types::{GroupId, NodeName};

const KEY: &str = "10.9.0.50/24/eth0";

fn group_id() -> GroupId {
    GroupId::of_key(KEY)
}

fn name(node: &str) -> NodeName {
    NodeName::new(node).unwrap()
}

/// Returns a group with one address and these services.
pub(crate) fn group(services: &[&str]) -> ResourceGroup {
    let mut resources = vec![json!({"word": KEY, "kind": "address", "arguments": [KEY]})];
    for unit in services {
        resources.push(json!({"word": unit, "kind": {"systemd": {"unit": unit}}, "arguments": []}));
    }
    let group =
        json!({"id": group_id(), "key": KEY, "home": "alpha", "line": "", "resources": resources});
    serde_json::from_value(group).unwrap()
}
