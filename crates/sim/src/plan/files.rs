//! Builds the description of a cluster from configuration text, with the real parser.

use super::Plan;
use crate::network::Medium;
use std::fmt;
use systole_config::{Configuration, Diagnostic, Reading, Severity, SourceFile, Sources, Surroundings, read};
use systole_core::level::{Evidence, ceiling};
use systole_core::{LinkName, Settings};

/// A placeholder: the parser requires authkeys, but the simulated links have their own key.
const AUTHKEYS: &str = "auth 1\n1 sha1 a-key-that-protects-nothing\n";

/// An invalid configuration, with all its diagnostics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The parser's errors and warnings.
    pub diagnostics: Vec<Diagnostic>,
}

impl Plan {
    /// Parses ha.cf and haresources without any knowledge of the hosts. No interface, device or user is checked, and
    /// services are resolved as without systemd.
    ///
    /// # Errors
    /// The configuration has errors.
    pub fn from_files(ha_cf: &str, haresources: &str) -> Result<Plan, Refused> {
        let sources = Sources {
            ha_cf: Ok(source("ha.cf", ha_cf, 0o644)),
            haresources: Ok(source("haresources", haresources, 0o644)),
            authkeys: Ok(source("authkeys", AUTHKEYS, 0o600)),
        };
        Plan::from_sources(&sources, &Surroundings::default())
    }

    /// Parses the three configuration files with the given facts about this host, which need not be one of the nodes.
    ///
    /// # Errors
    /// The configuration has errors.
    pub fn from_sources(sources: &Sources, around: &Surroundings) -> Result<Plan, Refused> {
        let mut reading = read(sources, around);
        if let Some(name) = first_node(&reading) {
            reading = read(sources, &Surroundings { uname: name, nodeinfo: None, ..around.clone() });
        }
        let Reading { diagnostics, configuration, .. } = reading;
        let configuration = configuration.ok_or(Refused { diagnostics })?;
        Ok(Plan::of(&configuration))
    }

    /// Describes a cluster in which all nodes have this configuration.
    ///
    /// All ha.cf lines for one interface form one link, because they share its cable.
    pub fn of(configuration: &Configuration) -> Plan {
        let mut links: Vec<(LinkName, Medium)> = Vec::new();
        for medium in &configuration.media {
            let kind = match medium {
                systole_config::Medium::Serial { baud, .. } => Medium::Serial { baud: (*baud).into() },
                _ => Medium::Lan,
            };
            let name = medium.link();
            if !links.iter().any(|(known, _)| *known == name) {
                links.push((name, kind));
            }
        }
        let mut core =
            Settings { links: links.iter().map(|(name, _)| name.clone()).collect(), ..configuration.core.clone() };
        for (settings, group) in core.groups.iter_mut().zip(&configuration.groups) {
            settings.interfaces = configuration.interfaces_of(settings, group);
        }
        let settings = core.nodes.iter().map(|me| Settings { me: me.clone(), ..core.clone() });
        Plan {
            settings: settings.collect(),
            links,
            expire: configuration.expire,
            refuses: configuration.hears_refusals(),
            null_modem: true,
            direct: false,
            bound: false,
            neighbours: true,
            icmp: true,
            icmp_limit: None,
            arp_suppression: false,
            start_ms: None,
            dark_boards: false,
            ceiling: ceiling(&configuration.safeguards(), &Evidence::default()),
            clock_errors: vec![0; core.nodes.len()],
            worst_gap_ms: None,
        }
    }
}

/// Returns the node that the parser points at if this host is not among the nodes.
fn first_node(reading: &Reading) -> Option<String> {
    let missing = reading.diagnostics.iter().find(|d| d.code == "own-node-missing")?;
    let place = missing.place.as_ref()?;
    place.text.get(place.marked.clone()).map(str::to_owned)
}

fn source(name: &str, text: &str, mode: u32) -> SourceFile {
    SourceFile { path: name.into(), text: text.as_bytes().to_vec().into(), mode, uid: 0 }
}

/// Prints one error on each line, with its location and advice.
impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let errors = self.diagnostics.iter().filter(|d| d.severity == Severity::Error);
        for (number, error) in errors.enumerate() {
            if number > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{}", error.path.display())?;
            if let Some(place) = &error.place {
                write!(f, ":{}:{}", place.line, place.column)?;
            }
            write!(f, ": {}", error.message)?;
            for more in Some(&error.label).into_iter().chain(&error.notes).filter(|m| !m.is_empty()) {
                write!(f, "; {more}")?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for Refused {}

#[cfg(test)]
mod tests;
