//! Extracts the inputs of the protection level from a configuration. See [`systole_types::level`]
//! for the rule that computes the level.

mod summary;
mod text;

use crate::checks::serial_speed::keeps_up;
use crate::configuration::{Configuration, LinkConfig, Resource, ResourceGroup};
use crate::groups::storage;
use crate::service_options::StopFail;
use systole_types::level::{GroupSafeguards, Safeguards, StorageKind};
use systole_types::{ArpProbeMode, GroupSettings, LinkName};

pub use summary::{LevelProposal, LevelSummary};
pub use text::{because, fault, line, means};

impl Configuration {
    /// The parts of this configuration that decide its protection level.
    pub fn safeguards(&self) -> Safeguards {
        let core = &self.core;
        let mut links: Vec<LinkName> = Vec::new();
        for link in self.links.iter().map(LinkConfig::link) {
            if !links.contains(&link) {
                links.push(link);
            }
        }
        let slow = self
            .links
            .iter()
            .filter(|link_config| !keeps_up(link_config, core.groups.len(), &core.timing));
        Safeguards {
            nodes: core.nodes.len(),
            timing: core.timing,
            links,
            slow_links: slow.map(LinkConfig::link).collect(),
            expire: self.expire,
            quorum: core.quorum.is_some(),
            fences: core.nodes.len() > 1
                && core.nodes.iter().all(|node| core.fenced.contains(node)),
            groups: core
                .groups
                .iter()
                .zip(&self.groups)
                .map(|(core, group)| self.of_group(core, group))
                .collect(),
        }
    }

    fn of_group(&self, settings: &GroupSettings, group: &ResourceGroup) -> GroupSafeguards {
        let ignores_failed_stop = |resource: &Resource| {
            resource
                .options
                .stop_fail
                .or(self.service_defaults.stop_fail)
                == Some(StopFail::Ignore)
        };
        GroupSafeguards {
            label: settings.label().to_owned(),
            nodes: settings.nodes.clone(),
            interfaces: self
                .interfaces_of(settings, group)
                .into_iter()
                .map(LinkName::from)
                .collect(),
            probed: settings.probe == ArpProbeMode::On,
            needs_grant: settings.replica.is_some(),
            mirrored: group.resources.iter().any(|resource| resource.is_mirror),
            storage: match storage::of(&self.data_map(group), settings.replica) {
                StorageKind::SharedDisk if group.resources.iter().any(ignores_failed_stop) => {
                    StorageKind::UnsafeSharedDisk
                }
                storage => storage,
            },
        }
    }

    /// Returns the interfaces of a group's addresses. If they are unknown, assumes the first
    /// network link in ha.cf.
    pub fn interfaces_of(&self, settings: &GroupSettings, group: &ResourceGroup) -> Vec<String> {
        if settings.interfaces.is_empty()
            && group
                .resources
                .iter()
                .any(|resource| resource.address().is_some())
        {
            return self
                .links
                .iter()
                .find_map(LinkConfig::device)
                .map(str::to_owned)
                .into_iter()
                .collect();
        }
        settings.interfaces.clone()
    }
}
