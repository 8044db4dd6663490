//! What the observer derives from the definition of a group.

use std::collections::BTreeSet;
use systole_config::service_options::MonitorInterval;
use systole_config::{ResourceGroup, ResourceKind, ServiceOptions};
use systole_types::GroupId;

/// What the observer keeps of a group's definition.
#[derive(Debug)]
pub(crate) struct ObservedGroup {
    pub fingerprint: GroupId,
    pub unchecked: UncheckedParts,
    words: BTreeSet<String>,
    has_services: bool,
}

impl ObservedGroup {
    pub(crate) fn of(group: &ResourceGroup, defaults: &ServiceOptions) -> ObservedGroup {
        ObservedGroup {
            fingerprint: fingerprint(group),
            unchecked: UncheckedParts::of(group, defaults),
            words: group.resources.iter().map(|it| it.word.clone()).collect(),
            has_services: has_services(group),
        }
    }

    /// A port may belong to a removed service, and must then not be expected to answer. Nor must one that was
    /// only assumed while the group had no services.
    pub(crate) fn keeps_ports_of(&self, earlier: &ObservedGroup) -> bool {
        earlier.words.is_subset(&self.words) && earlier.has_services == self.has_services
    }
}

/// The parts of a group that the periodic checks cannot verify.
#[derive(Debug, Default)]
pub(crate) struct UncheckedParts {
    pub cold_services: Vec<String>,
    pub unmonitored_services: Vec<String>,
    pub has_address: bool,
}

impl UncheckedParts {
    /// Classifies the group's resources.
    pub fn of(group: &ResourceGroup, defaults: &ServiceOptions) -> UncheckedParts {
        let mut parts = UncheckedParts::default();
        for resource in &group.resources {
            parts.has_address |= resource.kind == ResourceKind::Address;
            if matches!(
                resource.kind,
                ResourceKind::Address | ResourceKind::MailTo | ResourceKind::Route(_)
            ) {
                continue;
            }
            // Drop the arguments: they may be secret.
            let name = resource.word.split("::").next().unwrap_or_default();
            if resource.options.warm != Some(true) && resource.replica_script.is_none() {
                parts.cold_services.push(name.to_owned());
            }
            if resource.options.monitor.or(defaults.monitor) == Some(MonitorInterval::Off) {
                parts.unmonitored_services.push(name.to_owned());
            }
        }
        parts
    }
}

/// Hashes a group's resources. Stored ports are discarded when the hash changes, so that a service
/// removed from haresources is no longer probed.
pub(crate) fn fingerprint(group: &ResourceGroup) -> GroupId {
    GroupId::of_key(
        &group
            .resources
            .iter()
            .map(|resource| resource.word.as_str())
            .collect::<Vec<_>>()
            .join(" "),
    )
}

/// Returns whether the group has a resource that may listen on a port.
pub fn has_services(group: &ResourceGroup) -> bool {
    group.resources.iter().any(|resource| {
        !matches!(
            resource.kind,
            ResourceKind::Address | ResourceKind::MailTo | ResourceKind::Route(_)
        )
    })
}
