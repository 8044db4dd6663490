//! One version of haresources, for the simulations whose groups have several resources.

use super::ClusterPlan;
use super::files::{InvalidPlanFiles, sources_of};
use crate::node::hands::DATABASE;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use systole_config::{Configuration, HostFacts, Resource, ResourceGroup, read};
use systole_types::{ClusterSettings, Failback, GroupId, GroupSettings, NodeName};

/// A haresources that the real parser has accepted, with the `auto_failback` of ha.cf.
#[derive(Clone)]
pub struct SimHaresources {
    text: Arc<str>,
    configuration: Arc<Configuration>,
}

impl SimHaresources {
    /// Parses the text for a cluster of these nodes, which have a script or unit for each of its services.
    /// A pair with a database needs a witness.
    ///
    /// # Errors
    /// The text has errors.
    pub fn parse(
        nodes: &[NodeName],
        failback: Failback,
        text: &str,
    ) -> Result<SimHaresources, InvalidPlanFiles> {
        let names: Vec<_> = nodes.iter().map(NodeName::as_str).collect();
        let failback = if failback == Failback::Off {
            "off"
        } else {
            "on"
        };
        let mut ha_cf = format!(
            "bcast eth0\nauto_failback {failback}\nnode {}\n",
            names.join(" ")
        );
        let mut facts = HostFacts {
            uname: names.first().copied().unwrap_or_default().to_owned(),
            ..HostFacts::default()
        };
        for word in text.split_whitespace() {
            let catalogue = &mut facts.catalogue;
            let path = PathBuf::from(format!("/etc/ha.d/resource.d/{word}"));
            if word == DATABASE {
                ha_cf += "#@ witness wit\n";
                catalogue.replica_scripts.insert(path.clone());
                catalogue.reporting.insert(path.clone());
            }
            if word.ends_with(".service") {
                catalogue.systemd_runs = true;
                catalogue.units.insert(word.to_owned());
            } else if word == DATABASE || word.chars().all(|it| it.is_ascii_alphanumeric()) {
                catalogue.resource_d.insert(word.to_owned(), path);
            }
        }

        let parsed = read(&sources_of(&ha_cf, text), &facts);
        let diagnostics = parsed.diagnostics;
        let configuration = parsed
            .configuration
            .ok_or(InvalidPlanFiles { diagnostics })?;
        Ok(SimHaresources {
            text: text.into(),
            configuration: Arc::new(configuration),
        })
    }

    /// Returns the groups in the order of their lines.
    pub fn groups(&self) -> &[ResourceGroup] {
        &self.configuration.groups
    }

    /// Returns `None` if no line defines the group.
    pub fn group(&self, id: GroupId) -> Option<&ResourceGroup> {
        self.groups().iter().find(|group| group.id == id)
    }

    /// Returns the resources of a group, or none if no line defines it.
    pub(crate) fn resources(&self, id: GroupId) -> &[Resource] {
        self.group(id).map_or(&[], |group| &group.resources)
    }

    /// Only its groups, `auto_failback` and its digest count. The other settings are those of the plan.
    pub(crate) fn configuration(&self) -> &Configuration {
        &self.configuration
    }
}

impl ClusterPlan {
    /// Describes a cluster that begins with `haresources`, and may get any of the named `edits`.
    ///
    /// # Errors
    /// One of the texts has errors.
    pub fn with_edits(
        ha_cf: &str,
        haresources: &str,
        edits: &BTreeMap<String, String>,
    ) -> Result<ClusterPlan, InvalidPlanFiles> {
        let mut plan = ClusterPlan::from_files(ha_cf, "")?;
        let ClusterSettings {
            nodes, failback, ..
        } = plan.settings[0].clone();

        let first = SimHaresources::parse(&nodes, failback, haresources)?;
        plan.add_groups_of(&first);
        plan.haresources = Some(first);
        for (name, text) in edits {
            let edit = SimHaresources::parse(&nodes, failback, text)?;
            plan.add_groups_of(&edit);
            plan.edits.insert(name.clone(), edit);
        }
        Ok(plan)
    }

    /// Lets the cluster begin with `haresources`, whose groups it already lists.
    pub fn begin_with(&mut self, haresources: SimHaresources) {
        for group in self.settings.iter_mut().flat_map(|it| &mut it.groups) {
            let mut parsed = haresources.configuration.core.groups.iter();
            group.replica = parsed
                .find(|it| it.id == group.id)
                .and_then(|it| it.replica);
        }
        self.haresources = Some(haresources);
    }

    fn add_groups_of(&mut self, haresources: &SimHaresources) {
        for group in &haresources.configuration.core.groups {
            if self.groups().iter().any(|known| known.id == group.id) {
                continue;
            }
            for settings in &mut self.settings {
                // The checks of warm services treat a group as one resource. C4 covers these groups.
                settings.groups.push(GroupSettings {
                    warm: false,
                    ..group.clone()
                });
            }
        }
    }
}

impl PartialEq for SimHaresources {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
            && self.configuration.core.failback == other.configuration.core.failback
    }
}

impl fmt::Debug for SimHaresources {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failback = self.configuration.core.failback;
        write!(formatter, "{:?}, failback {failback:?}", self.text)
    }
}

/// Returns whether the resource also runs on the standby nodes.
pub(crate) fn is_warm(resource: &Resource) -> bool {
    resource.options.warm == Some(true)
}
