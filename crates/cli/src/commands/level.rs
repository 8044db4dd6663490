//! The protection level for `check` and `status`, in the formats of `rehearse`. It comes from
//! `systole_types::level`; nothing is simulated here.

pub mod format;
#[cfg(test)]
mod tests;

use anyhow::{Context, bail};
use serde_json::Value;
use std::collections::BTreeSet;
use systole_config::level::{LevelProposal, LevelSummary};
use systole_config::{ConfigSources, Configuration, HostFacts, SourceFile, level as text};
use systole_host::machine::{host_facts, running};
use systole_host::paths::Paths;
use systole_protocol::level::{LevelFaults, ProtectionLevel};
use systole_protocol::text::clean;
use systole_types::level::{SafeguardEvidence, Safeguards, level};
use systole_types::{LinkName, NodeName};

const NO_LINK: &str =
    "no link between the nodes can carry heartbeats; check the interfaces named in ha.cf";

/// Describes the protection level, its reason and how to raise it, followed by an empty line. The
/// `idle` links do not work on this node and are not counted.
pub fn render_text(configuration: &Configuration, idle: &BTreeSet<LinkName>) -> String {
    let safeguards = configuration.safeguards();
    let found = of(&safeguards, idle);
    let with_all_links =
        level(&safeguards, &SafeguardEvidence::default()).map(|level| level.number());
    let once_fixed = with_all_links.filter(|&number| {
        found
            .as_ref()
            .is_none_or(|(level, _)| level.number < number)
    });
    let mut text = match found {
        Some((level, raise)) => {
            // Repairing a link is better advice than adding one.
            let raise = if once_fixed.is_none() { raise } else { None };
            format::text(&level, raise.as_ref())
        }
        None => format!("Protection level unknown: {NO_LINK}.\n"),
    };
    if !idle.is_empty() {
        let names: Vec<String> = idle.iter().map(|link| clean(&link.0, 200)).collect();
        let fixed = once_fixed
            .map(|number| format!(" Once those links work, the protection level is {number}."))
            .unwrap_or_default();
        text.push_str(&format!(
            "The protection level ignores these links, because they cannot carry heartbeats: {}.{fixed}\n",
            names.join(", ")
        ));
    }
    if safeguards.relies_on_fences() {
        text.push_str(
            "This protection level assumes that the fence devices pass `systole fence test`. `systole status` \
             shows the current level.\n",
        );
    } else if safeguards.fences {
        text.push_str(
            "The fence devices do not raise this cluster's protection level, because it has no shared disk.\n",
        );
    }
    text + "\n"
}

/// Returns the protection level as JSON, or `None` if no link works.
pub fn render_json(configuration: &Configuration, idle: &BTreeSet<LinkName>) -> Option<Value> {
    of(&configuration.safeguards(), idle).map(|(level, raise)| format::json(&level, raise.as_ref()))
}

fn of(
    safeguards: &Safeguards,
    idle: &BTreeSet<LinkName>,
) -> Option<(LevelSummary, Option<LevelProposal>)> {
    let found = level(
        safeguards,
        &SafeguardEvidence {
            failed_links: idle.iter().cloned().collect(),
            ..SafeguardEvidence::default()
        },
    )?;
    let number = found.number();
    let level = LevelSummary {
        number,
        lacks_witness: safeguards.nodes == 2 && !safeguards.quorum && number < 3,
        means: text::means(number),
        fault: text::fault(&found.limit, &safeguards.timing),
        because: text::because(&found.limit),
    };
    let proposal = found.raise.map(|raise| LevelProposal {
        line: raise.link.as_ref().map(text::line),
        expire: raise.expire,
        level: raise.level,
    });
    Some((level, proposal))
}

/// Derives the protection level from the configuration files, for when the daemon on `node` has not
/// reported it yet or is too old to do so.
///
/// # Errors
/// The configuration is unreadable, differs from the daemon's, or has no working link.
pub fn from_files(
    paths: &Paths,
    node: &NodeName,
    faults: LevelFaults,
) -> anyhow::Result<ProtectionLevel> {
    let (sources, facts) = host_facts::gather(paths);
    let (sources, facts) = without_host_facts(sources, facts);
    let parsed = systole_config::read(
        &sources,
        &HostFacts {
            uname: node.to_string(),
            ..facts
        },
    );
    let configuration = parsed
        .configuration
        .context("the configuration cannot be read; run `systole check`")?;
    if running::uses_current_configuration(paths) == Some(false) {
        bail!(
            "the configuration has changed since the daemon started; to apply it, run `systole reload`"
        );
    }
    ProtectionLevel::of(&configuration.safeguards(), faults).context(NO_LINK)
}

/// Removes the keys and the host-specific facts, so that the configuration can be read on any host.
pub fn without_host_facts(sources: ConfigSources, facts: HostFacts) -> (ConfigSources, HostFacts) {
    let text = b"auth 1\n1 sha1 keys-play-no-part-here\n".to_vec().into();
    let keys = SourceFile {
        path: "authkeys".into(),
        text,
        mode: 0o600,
        uid: facts.my_uid,
    };
    let sources = ConfigSources {
        authkeys: Ok(keys),
        ..sources
    };
    let unknown = HostFacts::default();
    // Keep the networks: as in `check`, they decide which addresses a link failure affects.
    let interfaces = facts.hiding(|_| true);
    let HostFacts {
        catalogue,
        my_uid,
        uname,
        ..
    } = facts;
    (
        sources,
        HostFacts {
            catalogue,
            my_uid,
            uname,
            interfaces,
            ..unknown
        },
    )
}
