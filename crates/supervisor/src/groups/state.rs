//! What the supervisor knows of each group, member and resource.

use super::definition::{self, MemberDefinition};
use super::health::MemberHistory;
use super::lifecycle::MemberState;
use super::probation::Probation;
use systole_config::service_options::{MonitorInterval, StopFail};
use systole_config::{
    AddressSpec, Coupling, Resource, ResourceGroup, ResourceKind, ServiceOptions, redact_line,
};
use systole_types::Moment;

/// Identifies a group, or an outdated definition of one, within one supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupHandle(pub(super) usize);

impl GroupHandle {
    /// Refers to the member with this index in [`definition::members`].
    pub fn member(self, index: usize) -> MemberRef {
        MemberRef { group: self, index }
    }
}

/// Identifies a member of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberRef {
    pub group: GroupHandle,
    pub index: usize,
}

/// Identifies a service on this node. It is the same for all groups that name the service, however
/// they spell it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourceId(pub(super) usize);

/// What this daemon has done to a service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ResourceState {
    /// It was never started, or has been stopped. An earlier daemon may have left it running.
    #[default]
    NotStarted,
    /// Its start is running, has failed or was cancelled, so some of it may be up.
    StartAttempted,
    Started,
}

/// A service on this node.
#[derive(Debug, Clone, Default)]
pub(super) struct ResourceRecord {
    pub state: ResourceState,
    pub last_start: Option<Moment>,
    /// A procedure is starting or stopping the service, and others must wait.
    pub is_locked: bool,
    /// One group has stopped the healthy service although another needs it, and no start has followed.
    pub is_interrupted: bool,
    /// The members of the current groups that name the service.
    pub users: Vec<MemberRef>,
}

/// Whether a service's `status` has reported that it runs. A script's "stopped" proves nothing
/// before that, because its `status` may be missing or lag.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StatusEvidence {
    #[default]
    Never,
    /// Only before its last start or stop.
    EarlierRun,
    CurrentRun,
}

impl StatusEvidence {
    pub(super) fn end_run(&mut self) {
        if *self == StatusEvidence::CurrentRun {
            *self = StatusEvidence::EarlierRun;
        }
    }
}

/// Whether a service is a disk, which can stop only once nothing uses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Storage {
    None,
    Shareable,
    /// Only one node may use it at a time.
    Exclusive,
    /// An exclusive disk that is mounted over directories which exist on every node.
    Volume,
}

/// A group's view of one of its services.
#[derive(Debug, Clone)]
pub(super) struct Service {
    pub resource: ResourceId,
    /// As written in haresources. It may contain a password.
    pub word: String,
    pub storage: Storage,
    /// It also runs on the standby nodes.
    pub is_warm: bool,
    /// A standard (OCF) defines the meaning of its status.
    pub has_exact_status: bool,
    pub is_monitored: bool,
    /// It has a `check=`.
    pub has_check: bool,
    pub is_replicated: bool,
    pub role: ServiceRole,
    pub coupling: Coupling,
    pub is_unit: bool,
    pub ignores_failed_stops: bool,
    pub state: MemberState,
    pub evidence: StatusEvidence,
    pub history: MemberHistory,
}

/// What a service is to the clients of its group, as far as the configuration shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServiceRole {
    WebServer,
    Database,
    /// A Compose project, or a service with a health check. Without a web server, clients come for this.
    Application,
    Other,
}

impl ServiceRole {
    fn of(resource: &Resource) -> ServiceRole {
        if resource.is_web_server() {
            ServiceRole::WebServer
        } else if resource.is_replicated_database() {
            ServiceRole::Database
        } else if resource.kind == ResourceKind::Compose || resource.options.check.is_some() {
            ServiceRole::Application
        } else {
            ServiceRole::Other
        }
    }
}

impl Service {
    fn new(resource: &Resource, id: ResourceId, defaults: &ServiceOptions) -> Service {
        let options = &resource.options;
        let storage = if !resource.is_disk() {
            Storage::None
        } else if resource.is_volume() {
            Storage::Volume
        } else if resource.is_shareable() {
            Storage::Shareable
        } else {
            Storage::Exclusive
        };

        Service {
            resource: id,
            word: resource.word.clone(),
            storage,
            is_warm: options.warm == Some(true),
            has_exact_status: matches!(resource.kind, ResourceKind::Ocf { .. }),
            is_monitored: options.monitor.or(defaults.monitor) != Some(MonitorInterval::Off),
            has_check: options.check.is_some(),
            is_replicated: resource.replica_script.is_some(),
            role: ServiceRole::of(resource),
            coupling: resource.coupling(),
            is_unit: matches!(resource.kind, ResourceKind::Systemd { .. }),
            ignores_failed_stops: options.stop_fail.or(defaults.stop_fail)
                == Some(StopFail::Ignore),
            state: MemberState::default(),
            evidence: StatusEvidence::default(),
            history: MemberHistory::default(),
        }
    }
}

#[derive(Debug, Clone)]
pub(super) enum MemberKind {
    Addresses(Vec<AddressSpec>),
    Service(Service),
    Mail,
    /// An invalid address, with its fault.
    Broken(String),
}

#[derive(Debug, Clone)]
pub(super) struct Member {
    /// As written in haresources, with its passwords hidden.
    pub name: String,
    pub kind: MemberKind,
}

impl Member {
    /// Returns `None` for addresses and `MailTo`.
    pub fn service(&self) -> Option<&Service> {
        match &self.kind {
            MemberKind::Service(service) => Some(service),
            _ => None,
        }
    }

    /// Returns whether the member also runs on the standby nodes.
    pub fn is_warm(&self) -> bool {
        self.service().is_some_and(|service| service.is_warm)
    }
}

/// Whether a group is active on this node. Warm services do not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// The group has not been inspected yet.
    Unknown,
    /// The group is verified to be stopped.
    Absent,
    /// Its addresses were removed, and its services left running.
    Withdrawn,
    /// The group is running, has begun to start, or has failed to stop.
    Present,
}

/// The state of a group's warm services, which run on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WarmServices {
    Unknown,
    /// A job has started them or found them running, and none has been stopped since.
    Running,
    /// They are verified to be stopped.
    Stopped,
}

/// A start job whose failure no other node would make up for.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastResort {
    /// `None` while the job runs.
    pub ended: Option<Moment>,
    /// It restarts services of the active group for an edit.
    pub is_edit: bool,
}

/// Which members of a group are monitored and repaired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Supervision {
    Off,
    On,
    /// The core was told that this member has failed. Those that its restart does not touch stay supervised.
    AroundRestart(usize),
}

/// Why the supervisor knows a group.
#[derive(Debug, Clone)]
pub(super) enum Origin {
    Configured,
    /// It has the resources that an edit has removed from this group, or that the edit restarts.
    RemovedFrom(GroupHandle),
    /// An edit has removed the whole group.
    Removed {
        /// All its addresses, including those that other groups have taken over.
        addresses: Vec<AddressSpec>,
    },
    /// An edit has removed the whole group, which is known to run here.
    Stopping,
    /// A reload has replaced this definition. It stays only because a task that is being cancelled may
    /// still ask about it.
    Retired,
}

/// What remains of a group's definition from before an edit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Earlier {
    None,
    /// Its removed resources must stop before the current definition applies.
    Pending(GroupHandle),
    /// A standby is stopping its warm services, whose ports their successors may need.
    Cooling(GroupHandle),
}

#[derive(Debug, Clone)]
pub(super) struct Group {
    pub definition: ResourceGroup,
    /// The name in problem reports. Log lines use the key instead.
    pub label: String,
    pub origin: Origin,
    /// When this daemon took over the definition.
    pub defined_at: Moment,
    pub members: Vec<Member>,
    /// Those of all members.
    pub addresses: Vec<AddressSpec>,
    pub presence: Presence,
    pub warm: WarmServices,
    pub supervision: Supervision,
    /// Set by a start that no other node could have made instead.
    pub last_resort: Option<LastResort>,
    /// The services still belong to the service manager, until the group first starts or stops.
    pub is_unmanaged: bool,
    /// A service address was in use here before the setup. This counts only while the group is unmanaged.
    pub had_address: bool,
    pub earlier: Earlier,
    pub probation: Probation,
    /// The first failure of the whole group while its change was undecided.
    pub change_failure: Option<String>,
}

impl Group {
    /// Creates a group about which nothing is known. `identify` is called for each service in turn.
    pub fn new(
        definition: ResourceGroup,
        label: String,
        origin: Origin,
        defaults: &ServiceOptions,
        defined_at: Moment,
        mut identify: impl FnMut(&Resource) -> ResourceId,
    ) -> Group {
        let mut members = Vec::new();
        for member in definition::members(&definition) {
            let (name, kind) = match member {
                MemberDefinition::Addresses { words, specs } => {
                    (words.join(" "), MemberKind::Addresses(specs))
                }
                MemberDefinition::Service(resource) => {
                    let service = Service::new(resource, identify(resource), defaults);
                    (redact_line(&resource.word), MemberKind::Service(service))
                }
                MemberDefinition::Mail(_) => ("MailTo".to_owned(), MemberKind::Mail),
                MemberDefinition::Broken { word, why } => {
                    (word, MemberKind::Broken(why.to_string()))
                }
            };
            members.push(Member { name, kind });
        }

        Group {
            addresses: definition
                .resources
                .iter()
                .filter_map(Resource::address)
                .collect(),
            definition,
            label,
            origin,
            defined_at,
            members,
            presence: Presence::Unknown,
            warm: WarmServices::Unknown,
            supervision: Supervision::Off,
            last_resort: None,
            is_unmanaged: false,
            had_address: false,
            earlier: Earlier::None,
            probation: Probation::default(),
            change_failure: None,
        }
    }

    /// Iterates over the services with their member indexes.
    pub fn services(&self) -> impl DoubleEndedIterator<Item = (usize, &Service)> {
        let members = self.members.iter().enumerate();
        members.filter_map(|(index, member)| Some((index, member.service()?)))
    }

    /// Iterates over the services with their member indexes, in order to change them.
    pub fn services_mut(&mut self) -> impl Iterator<Item = (usize, &mut Service)> {
        let members = self.members.iter_mut().enumerate();
        members.filter_map(|(index, member)| match &mut member.kind {
            MemberKind::Service(service) => Some((index, service)),
            _ => None,
        })
    }

    /// Returns whether the group may be active here, as it may before its inspection.
    pub fn is_held(&self) -> bool {
        matches!(self.presence, Presence::Unknown | Presence::Present)
    }

    /// Returns whether services of the group are known to be here, with or without its addresses.
    pub fn is_known_here(&self) -> bool {
        matches!(self.presence, Presence::Present | Presence::Withdrawn)
    }

    /// Returns whether the core restarts one member while the others stay supervised.
    pub fn is_restarting_member(&self) -> bool {
        matches!(self.supervision, Supervision::AroundRestart(_))
    }

    /// Returns whether any service is configured to run on the standby nodes too.
    pub fn has_warm_services(&self) -> bool {
        self.members.iter().any(Member::is_warm)
    }

    /// Returns true unless the group has no warm services, or they are verified to be stopped.
    pub fn warm_services_may_run(&self) -> bool {
        self.has_warm_services() && self.warm != WarmServices::Stopped
    }

    /// Returns whether the member is a new service that may fail without its group.
    pub fn is_addition(&self, index: usize) -> bool {
        let service = self.members.get(index).and_then(Member::service);
        service.is_some_and(|service| self.probation.is_addition(&service.word))
    }

    /// Returns whether the member is a new service that has failed, or has not been started yet.
    pub fn is_left_out(&self, index: usize) -> bool {
        self.is_addition(index) && self.probation.lacks_additions()
    }
}
