//! The validated, fully typed configuration that the daemon runs with.

pub(crate) mod aliases;
pub(crate) mod changes;
mod identity;
pub(crate) mod reload;
pub(crate) mod secrets;
pub(crate) mod shared_settings;

use crate::AddressSpec;
use crate::authkeys::KeySummary;
use crate::route::RouteSpec;
use crate::service_options::hook::GroupHook;
use crate::service_options::node_check::NodeCheck;
use crate::service_options::{CheckSpec, ServiceOptions};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use systole_types::{ClusterSettings, GroupId, LinkName, NodeName};

/// The whole configuration except the keys. The heart process sends it to the hands process as
/// JSON, so that both use the same version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The settings for the decision core.
    pub core: ClusterSettings,
    /// The links in ha.cf order, matching `core.links` by index and name.
    #[serde(rename = "media")]
    pub links: Vec<LinkConfig>,
    /// Hosts outside the cluster that are pinged; the names equal `core.pings`.
    #[serde(default)]
    pub pings: Vec<PingNode>,
    /// The groups in the order of haresources; ids equal those of `core.groups`.
    pub groups: Vec<ResourceGroup>,
    pub logging: LoggingConfig,
    pub realtime: RealtimeConfig,
    /// `env NAME=VALUE` pairs and directive values, passed to scripts as `HA_NAME`.
    pub environment: Vec<(String, String)>,
    /// The directory the files came from (`HA_DIR`).
    pub directory: PathBuf,
    /// The path of the watchdog device, from the `watchdog` directive.
    pub watchdog: Option<PathBuf>,
    /// A summary of the keys. The secrets stay in the heart process.
    #[serde(default)]
    pub protection: Option<KeySummary>,
    /// `#@ profile`: the preset for timeouts that are not set explicitly.
    #[serde(default)]
    pub profile: Option<crate::profile::TimingProfile>,
    /// `#@ expire`: the kernel removes service addresses unless the heart process keeps refreshing
    /// them.
    #[serde(default = "yes")]
    pub expire: bool,
    /// `#@ apply allow`: peers may replace ha.cf and haresources.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_apply: bool,
    /// `#@ witness`. For a witness host, the port is always filled in.
    #[serde(default)]
    pub witness: Option<crate::extension::witness::WitnessConfig>,
    /// The fence devices that this node uses, in the order they are tried, and those that peers use
    /// to fence this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fences: Vec<crate::NodeFence>,
    /// The line numbers of fence devices in ha.cf that are unused because their node is unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub idle_fence_lines: Vec<usize>,
    /// `#@ web`: the listen addresses of the status page. Each node binds only its own addresses.
    #[serde(default)]
    pub web: Vec<SocketAddr>,
    /// `#@ notify`: the recipients of notifications.
    #[serde(default)]
    pub notify: Vec<crate::extension::notify::NotifyTarget>,
    /// `#@ accept`: the keys of the accepted findings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
    /// The default service options from ha.cf.
    #[serde(default)]
    #[serde(rename = "watching")]
    pub service_defaults: ServiceOptions,
    /// The host's part of [`Configuration::data_map`].
    #[serde(default, skip_serializing_if = "DatabaseDirectories::is_empty")]
    pub database_directories: DatabaseDirectories,
}

/// The data directories of the database servers on this host, by the name of their service or its instance.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseDirectories(pub BTreeMap<String, Vec<PathBuf>>);

impl DatabaseDirectories {
    /// Returns whether no directory is known.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn yes() -> bool {
    true
}

impl Configuration {
    /// Returns how long the kernel keeps a service address without a refresh. `None` means that
    /// addresses never expire, as with `#@ expire off`, or with a single node, where no address
    /// conflict is possible.
    pub fn address_lifetime_s(&self) -> Option<u32> {
        if self.expire && self.core.nodes.len() > 1 {
            self.core.timing.address_lifetime_s()
        } else {
            None
        }
    }

    /// Returns the service addresses of all groups.
    pub fn service_addresses(&self) -> Vec<IpAddr> {
        self.groups
            .iter()
            .flat_map(|group| &group.resources)
            .filter_map(Resource::address)
            .map(|spec| spec.ip)
            .collect()
    }

    /// Returns whether all network links are unicast. Only then does a host without a daemon answer
    /// on every link with ICMP "port unreachable"; broadcasts get no such answer.
    pub fn is_unicast_only(&self) -> bool {
        let unicast = |link_config: &LinkConfig| {
            matches!(
                link_config,
                LinkConfig::Ucast { .. } | LinkConfig::Ucast6 { .. }
            )
        };
        let mut networks = self
            .links
            .iter()
            .filter(|link_config| link_config.device().is_some())
            .peekable();
        networks.peek().is_some() && networks.all(unicast)
    }
}

/// The ping host name that resolves to the current default gateway. systemd uses the same name.
pub const GATEWAY: &str = "_gateway";

/// A ping node: `ping HOST`, named after its host, or `ping_group NAME HOST...`, which is up while
/// any host replies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PingNode {
    pub name: NodeName,
    /// Names or IPv4 addresses, resolved while the node runs.
    pub hosts: Vec<String>,
    /// Whether a `ping_group` line defines this ping node, rather than a `ping` line.
    pub group: bool,
}

/// A link that carries heartbeats.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LinkConfig {
    Bcast {
        device: String,
        port: u16,
    },
    Mcast {
        device: String,
        group: Ipv4Addr,
        port: u16,
        ttl: u8,
        loopback: bool,
    },
    Mcast6 {
        device: String,
        group: Ipv6Addr,
        port: u16,
        hops: u8,
        loopback: bool,
    },
    /// `host` is a name or an address, resolved when the link is opened.
    Ucast {
        device: String,
        host: String,
        port: u16,
    },
    Ucast6 {
        device: String,
        host: String,
        port: u16,
    },
    Serial {
        tty: PathBuf,
        baud: u32,
    },
}

impl LinkConfig {
    /// The name Heartbeat gives the link: the device, or the path of the tty.
    pub fn link(&self) -> LinkName {
        LinkName::from(match self {
            LinkConfig::Bcast { device, .. }
            | LinkConfig::Mcast { device, .. }
            | LinkConfig::Mcast6 { device, .. }
            | LinkConfig::Ucast { device, .. }
            | LinkConfig::Ucast6 { device, .. } => device.clone(),
            LinkConfig::Serial { tty, .. } => tty.display().to_string(),
        })
    }

    /// Returns the network interface, or `None` for a serial link.
    pub fn device(&self) -> Option<&str> {
        match self {
            LinkConfig::Serial { .. } => None,
            LinkConfig::Bcast { device, .. }
            | LinkConfig::Mcast { device, .. }
            | LinkConfig::Mcast6 { device, .. }
            | LinkConfig::Ucast { device, .. }
            | LinkConfig::Ucast6 { device, .. } => Some(device),
        }
    }
}

impl fmt::Display for LinkConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkConfig::Bcast { device, port } => write!(f, "broadcast on {device}, port {port}"),
            LinkConfig::Mcast {
                device,
                group,
                port,
                ..
            } => write!(f, "multicast on {device} to {group}, port {port}"),
            LinkConfig::Mcast6 {
                device,
                group,
                port,
                ..
            } => {
                write!(f, "multicast on {device} to {group}, port {port}")
            }
            LinkConfig::Ucast { device, host, port }
            | LinkConfig::Ucast6 { device, host, port } => {
                write!(f, "unicast on {device} to {host}, port {port}")
            }
            LinkConfig::Serial { tty, baud } => {
                write!(f, "serial link {} at {baud} baud", tty.display())
            }
        }
    }
}

/// A resource group, defined by one line of haresources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceGroup {
    pub id: GroupId,
    /// The first resource as written. It identifies the group, as in Heartbeat.
    pub key: String,
    /// The group's display name, set with a line such as `#@ name=shop`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    pub home: NodeName,
    /// The line as Heartbeat would log it, with single spaces between words.
    pub line: String,
    /// The resources in start order.
    pub resources: Vec<Resource>,
    /// `#@ route=`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<crate::client_route::ClientRoute>,
    /// `#@ follow=`: the check that tells each node whether its instance of an application, such as
    /// Patroni, is the leader. The group runs on that node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow: Option<CheckSpec>,
    /// `#@ needs=` and `#@ prefers=`, in the order of their lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<NodeCheck>,
    /// `#@ hook=` without options. See [`ResourceGroup::all_hooks`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook: Option<PathBuf>,
    /// The hooks that have options, in the order of their lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<GroupHook>,
}

impl ResourceGroup {
    /// Returns the `needs=`, `prefers=` and `hook=` settings in the form that nodes compare.
    pub fn check_and_hook_settings(&self) -> impl Iterator<Item = String> {
        let hooks = self.all_hooks().map(|hook| hook.to_string());
        self.checks.iter().map(NodeCheck::to_string).chain(hooks)
    }

    /// Returns the programs to call when the role of a node changes.
    pub fn all_hooks(&self) -> impl Iterator<Item = GroupHook> {
        let plain = self.hook.clone().map(GroupHook::new);
        plain.into_iter().chain(self.hooks.iter().cloned())
    }

    /// Returns the value of each `args=`.
    pub(crate) fn program_arguments(&self) -> impl Iterator<Item = &Vec<String>> {
        let checks = self.checks.iter().map(|check| &check.run);
        let hooks = self.hooks.iter().map(|hook| &hook.run);
        checks.chain(hooks).filter_map(|run| run.arguments.as_ref())
    }

    /// Returns the options that decide what a mirror or volume holds, in the form that nodes compare.
    pub(crate) fn data_settings(&self) -> Vec<String> {
        let mut settings = Vec::new();
        for Resource { options, .. } in &self.resources {
            if !options.volume.is_empty() {
                let all = options.of_replica();
                settings.extend(all.map(|(name, _, value)| format!("volume: {name}={value}")));
                continue;
            }
            if let Some(patterns) = &options.exclude {
                settings.push(format!("mirror: exclude={patterns}"));
            }
            if options.numeric_ids == Some(true) {
                settings.push("mirror: numeric-ids=yes".to_owned());
            }
        }
        settings
    }
}

/// A resource in a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// The name and arguments as written, without spaces: `IPaddr2::192.168.1.236/24/eth0:0`.
    pub word: String,
    /// The driver that the name resolved to.
    pub kind: ResourceKind,
    /// The arguments between `::`.
    pub arguments: Vec<String>,
    /// The options from `#@ RESOURCE: ...` lines.
    #[serde(default)]
    #[serde(rename = "watching")]
    pub options: ServiceOptions,
    /// For replicated data, the script that implements the replication actions `fit`, `alone`,
    /// `both` and `rejoin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "copy")]
    pub replica_script: Option<PathBuf>,
    /// The replica script copies files asynchronously, and implements `run` instead of those
    /// actions.
    #[serde(default, rename = "mirror", skip_serializing_if = "std::ops::Not::not")]
    pub is_mirror: bool,
}

impl Resource {
    /// Returns whether this is a database or disk whose commits wait for the peer.
    pub fn is_synchronous_replica(&self) -> bool {
        self.replica_script.is_some() && !self.is_mirror
    }

    /// Returns the parsed address if this is an address resource.
    pub fn address(&self) -> Option<AddressSpec> {
        (self.kind == ResourceKind::Address)
            .then(|| AddressSpec::parse(&self.arguments).ok())
            .flatten()
    }
}

/// The driver that runs a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceKind {
    /// An IP address, managed by the built-in driver: IPaddr, IPaddr2, IPv6addr, or a bare address.
    Address,
    /// Apache, managed by the built-in driver: the resource `apache`, or `apache2` on a host
    /// without systemd.
    Apache,
    /// A Docker Compose project, managed by the built-in driver.
    Compose,
    /// Built-in email notification; never fails a group.
    MailTo,
    /// A kernel route or routing rule: `IProute` or `IPrule`.
    Route(RouteSpec),
    /// Script in `resource.d`, called as `script ARG.. ACTION`.
    ResourceD { path: PathBuf },
    /// Init script, called as `script ACTION`.
    Lsb { path: PathBuf },
    /// OCF agent.
    Ocf { provider: String, agent: String },
    /// systemd unit.
    Systemd { unit: String },
}

/// The log destinations and debug level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggingConfig {
    /// The syslog facility from the `logfacility` directive, if there is one.
    pub facility: Option<String>,
    pub logfile: Option<PathBuf>,
    pub debugfile: Option<PathBuf>,
    /// `debug` level, 0 to 255.
    pub debug: u8,
}

/// The log destination selected by `--log`, in addition to those in ha.cf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogTarget {
    /// Plain text on the terminal.
    Human,
    /// To standard output, one JSON object a line.
    Json,
    /// Only the destinations in ha.cf.
    Syslog,
}

/// The scheduling settings of the heart process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RealtimeConfig {
    /// `realtime`: lock memory and run SCHED_FIFO.
    pub enabled: bool,
    /// The real-time scheduling priority, from the `rtprio` directive.
    pub priority: Option<u8>,
}
