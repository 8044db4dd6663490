//! The protection level of the files, by rule, in the forms that `rehearse` has for the level that it found.
//! Not here: the rule (systole-core), the level of a running daemon (protocol/level). Nothing here simulates.

use super::names::Names;
use super::{anywhere, json, table};
use crate::machine::{running, surroundings};
use crate::paths::Paths;
use crate::protocol::level::{Faults, ProtectionLevel};
use crate::text::clean;
use serde_json::Value;
use std::collections::BTreeSet;
use systole_config::{Configuration, Surroundings, level as text};
use systole_core::level::{Evidence, Safeguards, level};
use systole_core::{LinkName, NodeName};
use systole_sim::rehearse::{Level, Proposal};

const NO_LINK: &str = "the nodes cannot hear each other";

/// The level of a configuration with its reason and what would raise it, in some lines and an empty one. `idle`: links
/// that this machine cannot use as it is; they do not count.
pub fn for_people(configuration: &Configuration, idle: &BTreeSet<LinkName>) -> String {
    let safeguards = configuration.safeguards();
    let found = of(&safeguards, idle);
    let with_all_links = level(&safeguards, &Evidence::default()).map(|level| level.number());
    let once_fixed = with_all_links.filter(|&number| found.as_ref().is_none_or(|(level, _)| level.number < number));
    let mut text = match found {
        Some((level, raise)) => {
            // Repairing a link is better advice than adding one.
            let raise = raise.filter(|_| once_fixed.is_none());
            Names::of(&configuration.groups).put_in(&table::of_level(&level, raise.as_ref()))
        }
        None => format!("Protection level not derived: {NO_LINK}.\n"),
    };
    if !idle.is_empty() {
        let names: Vec<String> = idle.iter().map(|link| clean(&link.0, 200)).collect();
        let fixed = once_fixed.map(|number| format!(" Once that is fixed, the level is {number}.")).unwrap_or_default();
        text.push_str(&format!("Not counted, because no heartbeat can pass there: {}.{fixed}\n", names.join(", ")));
    }
    if safeguards.relies_on_fences() {
        text.push_str("This assumes that the fences pass their tests. `systole status` shows the level in force.\n");
    } else if safeguards.fences {
        text.push_str("The fences are not counted: they raise the level for shared disks only.\n");
    }
    text + "\n"
}

/// The same for programs; none without a link.
pub fn for_programs(configuration: &Configuration, idle: &BTreeSet<LinkName>) -> Option<Value> {
    of(&configuration.safeguards(), idle).map(|(level, raise)| json::level(&level, raise.as_ref()))
}

fn of(safeguards: &Safeguards, idle: &BTreeSet<LinkName>) -> Option<(Level, Option<Proposal>)> {
    let found = level(safeguards, &Evidence { failed_links: idle.iter().cloned().collect(), ..Evidence::default() })?;
    let number = found.number();
    let level = Level {
        number,
        lacks_witness: safeguards.nodes == 2 && !safeguards.quorum && number < 3,
        means: text::means(number),
        fault: text::fault(&found.limit, &safeguards.timing),
        because: text::because(&found.limit),
    };
    let proposal = found.raise.map(|raise| Proposal {
        line: raise.link.as_ref().map(text::line),
        expire: raise.expire,
        level: raise.level,
    });
    Some((level, proposal))
}

/// For a daemon of an earlier version on `node`, which does not tell its level, or not yet.
///
/// # Errors
/// Why there is none.
pub fn of_files(paths: &Paths, node: &NodeName, faults: Faults) -> Result<ProtectionLevel, String> {
    let (sources, around) = surroundings::gather(paths);
    let (sources, around) = anywhere(sources, around);
    let reading = systole_config::read(&sources, &Surroundings { uname: node.to_string(), ..around });
    let configuration = reading.configuration.ok_or("the files cannot be read (more: systole check)")?;
    if running::goes_by_these(paths) == Some(false) {
        return Err("the files are not those the daemon runs by".into());
    }
    ProtectionLevel::of(&configuration.safeguards(), faults).ok_or_else(|| NO_LINK.to_owned())
}
