//! A container, as the engine describes it.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

/// The labels that Compose gives a container.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ComposeLabels {
    #[serde(rename = "com.docker.compose.project")]
    pub project: String,
    #[serde(rename = "com.docker.compose.project.working_dir")]
    pub directory: PathBuf,
    #[serde(rename = "com.docker.compose.service")]
    pub service: String,
    #[serde(rename = "com.docker.compose.oneoff")]
    one_off: String,
    #[serde(rename = "com.docker.compose.config-hash")]
    pub config_hash: String,
    #[serde(flatten)]
    pub others: BTreeMap<String, String>,
}

/// The parts of `docker inspect` that Systole uses.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Container {
    pub id: String,
    /// Its name, with a leading slash.
    #[serde(default)]
    pub name: String,
    /// The ID of its image.
    pub image: String,
    pub state: ContainerState,
    pub config: ContainerConfig,
    pub host_config: HostConfig,
    pub mounts: Vec<Mount>,
    pub(super) network_settings: NetworkSettings,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NetworkSettings {
    networks: Option<BTreeMap<String, Endpoint>>,
}

#[derive(Debug, Deserialize)]
struct Endpoint {
    #[serde(rename = "NetworkID", default)]
    network_id: String,
}

/// The engine's view of a container's main process.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ContainerState {
    pub running: bool,
    pub paused: bool,
    pub exit_code: i64,
    /// Why the engine could not start the container, or nothing.
    #[serde(default)]
    pub error: String,
    pub started_at: String,
    pub health: Option<Health>,
}

/// The result of a container's own health check.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Health {
    pub status: String,
}

/// The settings of a container that do not depend on its host.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ContainerConfig {
    /// The name of its image.
    pub image: String,
    pub labels: ComposeLabels,
    pub env: Option<Vec<String>>,
    pub cmd: Option<Vec<String>>,
    #[serde(flatten)]
    pub others: BTreeMap<String, serde_json::Value>,
}

/// The settings of a container that concern its host.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostConfig {
    pub restart_policy: RestartPolicy,
    port_bindings: Option<BTreeMap<String, Option<Vec<PortBinding>>>>,
    #[serde(flatten)]
    pub others: BTreeMap<String, serde_json::Value>,
}

impl HostConfig {
    /// Returns the host's paths of `devices:`.
    pub fn devices(&self) -> impl Iterator<Item = PathBuf> {
        let devices = self
            .others
            .get("Devices")
            .and_then(serde_json::Value::as_array);
        devices
            .into_iter()
            .flatten()
            .filter_map(|it| Some(it["PathOnHost"].as_str()?.into()))
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PortBinding {
    host_ip: String,
    host_port: String,
}

/// When the engine starts a container by itself.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RestartPolicy {
    pub name: String,
    maximum_retry_count: u32,
}

/// A volume, bind mount or tmpfs in a container.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Mount {
    #[serde(rename = "Type")]
    pub kind: String,
    /// The name, if it is a volume.
    pub name: String,
    pub source: PathBuf,
    pub destination: PathBuf,
    #[serde(rename = "RW")]
    pub is_writable: bool,
}

impl RestartPolicy {
    /// Parses the value of `restart:`, such as `on-failure:3`.
    pub fn parse(text: &str) -> RestartPolicy {
        let (name, count) = text.split_once(':').unwrap_or((text, "0"));
        RestartPolicy {
            name: name.to_owned(),
            maximum_retry_count: count.parse().unwrap_or(0),
        }
    }

    /// Returns whether the engine ever restarts the container.
    pub fn restarts(&self) -> bool {
        !matches!(self.name.as_str(), "" | "no")
    }
}

impl Container {
    /// Returns the name of its project.
    pub fn project(&self) -> &str {
        &self.config.labels.project
    }

    /// Returns the name of its service.
    pub fn service(&self) -> &str {
        &self.config.labels.service
    }

    /// Returns whether `docker compose run` has created it.
    pub fn is_one_off(&self) -> bool {
        self.config.labels.one_off == "True"
    }

    /// Returns `starting`, `healthy` or `unhealthy`, if it has a health check.
    pub fn health(&self) -> Option<&str> {
        self.state
            .health
            .as_ref()
            .map(|health| health.status.as_str())
    }

    /// Returns the IDs of the networks that a start needs. The default bridge is found by its name.
    pub fn network_ids(&self) -> impl Iterator<Item = &str> {
        let networks = self.network_settings.networks.iter().flatten();
        networks
            .filter(|(name, endpoint)| *name != "bridge" && !endpoint.network_id.is_empty())
            .map(|(_, endpoint)| endpoint.network_id.as_str())
    }

    /// Returns the fixed TCP ports that it publishes.
    pub fn published(&self) -> impl Iterator<Item = SocketAddr> {
        self.bindings("/tcp")
    }

    /// Returns the fixed UDP ports that it publishes.
    pub fn published_udp(&self) -> impl Iterator<Item = SocketAddr> {
        self.bindings("/udp")
    }

    fn bindings(&self, protocol: &'static str) -> impl Iterator<Item = SocketAddr> {
        let ports = self.host_config.port_bindings.iter().flatten();
        ports
            .filter(move |(port, _)| port.ends_with(protocol))
            .flat_map(|(_, bindings)| bindings.iter().flatten())
            .filter_map(|binding| {
                let ip = binding
                    .host_ip
                    .parse()
                    .unwrap_or(Ipv4Addr::UNSPECIFIED.into());
                let port = binding.host_port.parse().ok().filter(|port| *port != 0)?;
                Some(SocketAddr::new(ip, port))
            })
    }
}

/// Recognises the ID of a container, or the name of an anonymous volume.
pub fn is_generated_id(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
