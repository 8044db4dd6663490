//! What the observer derives from the definition of a group.

use crate::address::AddressRoute;
use crate::state::group::{MoveBaseline, ProfileEvidence, StartRequests};
use std::collections::BTreeSet;
use std::time::Duration;
use systole_config::service_options::MonitorInterval;
use systole_config::{ResourceGroup, ResourceKind, ServiceOptions};
use systole_protocol::FindingKey;
use systole_types::readiness::node::GroupReadiness;
use systole_types::{GroupId, JobId, Moment};

/// What the observer keeps of a group's definition.
#[derive(Debug, Clone)]
pub(crate) struct ObservedGroup {
    pub key: String,
    pub label: String,
    pub traits: GroupTraits,
    pub state: GroupState,
    /// The readiness that the core has been told.
    pub reported: GroupReadiness,
    /// Whether this node runs the group.
    pub is_active: bool,
    /// What worked on the source of the move that brings the group here.
    pub baseline: Option<MoveBaseline>,
    /// Whether a start runs a service or a hook, which may open a port later.
    pub starts_programs: bool,
    pub fingerprint: GroupId,
    pub unchecked: UncheckedParts,
    words: BTreeSet<String>,
    has_services: bool,
}

/// What is known of one definition of a group. An edit discards it.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupState {
    /// The job that is running.
    pub job: Option<JobId>,
    /// Whether a reload has brought this definition.
    pub is_edited: bool,
    /// Whether somebody has stopped a service here, perhaps to upgrade it, since this node was a standby.
    pub was_stopped: bool,
    pub profile: ProfileEvidence,
    /// The requests to the group while it starts here.
    pub start: Option<StartRequests>,
    /// When the last trial of forwarding passed.
    pub forwarded_at: Option<Moment>,
}

impl ObservedGroup {
    pub(crate) fn of(
        group: &ResourceGroup,
        label: &str,
        defaults: &ServiceOptions,
        traits: GroupTraits,
    ) -> ObservedGroup {
        ObservedGroup {
            key: group.key.clone(),
            label: label.to_owned(),
            state: GroupState {
                is_edited: traits.is_edited,
                ..GroupState::default()
            },
            traits,
            // The core also begins with this value.
            reported: GroupReadiness::Pending,
            is_active: false,
            baseline: None,
            starts_programs: has_services(group) || group.all_hooks().next().is_some(),
            fingerprint: fingerprint(group),
            unchecked: UncheckedParts::of(group, defaults),
            words: group.resources.iter().map(|it| it.word.clone()).collect(),
            has_services: has_services(group),
        }
    }

    /// Takes over what is still true of the group's definition before a reload.
    pub(crate) fn continue_from(&mut self, earlier: &mut ObservedGroup) {
        self.reported = earlier.reported.clone();
        self.is_active = earlier.is_active;
        self.baseline = earlier.baseline.take();
        if !self.traits.is_edited {
            self.state = std::mem::take(&mut earlier.state);
        }
    }

    /// A port may belong to a removed service, and must then not be expected to answer. Nor must one that was
    /// only assumed while the group had no services.
    pub(crate) fn keeps_ports_of(&self, earlier: &ObservedGroup) -> bool {
        earlier.words.is_subset(&self.words) && earlier.has_services == self.has_services
    }
}

/// The parts of a group that the periodic checks cannot verify.
#[derive(Debug, Clone, Default)]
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
pub fn fingerprint(group: &ResourceGroup) -> GroupId {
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

/// What only the drivers know of a group.
#[derive(Debug, Clone, Default)]
pub struct GroupTraits {
    /// The group's `route=`, unless that has no public ports.
    pub route: Option<AddressRoute>,
    /// The time that the services have to open their ports.
    pub start_timeout: Duration,
    /// The names or addresses that clients use, if the group has a `route=` and may run here.
    pub route_subject: Option<String>,
    /// Whether that route is new, or has changed.
    pub is_route_edited: bool,
    /// Whether a switchover forwards the clients that have an old DNS answer.
    pub forwards: bool,
    /// The keys of the findings of its services' preflight checks, and of the standby's comparison.
    pub service_subjects: Vec<FindingKey>,
    pub inventory_subjects: Vec<FindingKey>,
    /// Without an inventory, the comparison covers only the firewall.
    pub has_inventory: bool,
    pub service_count: usize,
    pub is_warm: bool,
    /// The longest `monitor=` of its services.
    pub monitor_period: Duration,
    /// Whether it has a web server or a `check=`.
    pub has_profile: bool,
    /// Whether a hang of one of its services would show first in the queue of its sockets.
    pub watches_queues: bool,

    /// Whether this configuration has changed the group's definition.
    pub is_edited: bool,
}
