//! The parts of `docker compose config` that Systole uses.

use super::container::RestartPolicy;
use super::digest::{SERVICES_MAX, hash};
use super::error::{ComposeError, Result};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A project, as its files define it.
#[derive(Debug, Default, Deserialize)]
pub struct ProjectModel {
    pub name: String,
    pub services: BTreeMap<String, ServiceModel>,
    #[serde(default)]
    pub volumes: BTreeMap<String, VolumeModel>,
    #[serde(default)]
    networks: BTreeMap<String, NetworkModel>,
    /// The hash of the whole definition.
    #[serde(skip)]
    pub revision: u32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct NetworkModel {
    name: String,
    /// Some versions of Compose write an object instead of `true`.
    external: serde_json::Value,
}

/// A named volume of a project.
#[derive(Debug, Deserialize)]
pub struct VolumeModel {
    pub name: String,
    #[serde(default)]
    driver_opts: BTreeMap<String, serde_json::Value>,
}

impl VolumeModel {
    /// Returns the directory of the host, if the volume is only a bind mount of it.
    fn bound_directory(&self) -> Option<&Path> {
        let option = |name| self.driver_opts.get(name)?.as_str();
        let flags: Vec<&str> = option("o")?.split(',').collect();
        let is_bind = flags.contains(&"bind") || flags.contains(&"rbind");
        (is_bind && !flags.contains(&"ro")).then_some(Path::new(option("device")?))
    }
}

/// One service of a project.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ServiceModel {
    image: Option<String>,
    restart: Option<String>,
    scale: Option<usize>,
    deploy: Deployment,
    depends_on: BTreeMap<String, Condition>,
    network_mode: Option<String>,
    ports: Vec<serde::de::IgnoredAny>,
    volumes: Vec<MountModel>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct MountModel {
    r#type: String,
    source: String,
    read_only: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Deployment {
    replicas: Option<usize>,
    restart_policy: Option<Condition>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Condition {
    condition: String,
}

impl ProjectModel {
    /// Parses Compose's JSON.
    pub fn parse(json: &str) -> Result<ProjectModel> {
        let mut model: ProjectModel = serde_json::from_str(json)?;
        model.revision = hash(json);
        model
            .services
            .retain(|_, service| service.scale.or(service.deploy.replicas) != Some(0));
        if model.services.len() > SERVICES_MAX {
            return Err(ComposeError::TooManyServices);
        }
        Ok(model)
    }

    /// Returns the name of a service's image. Compose names one that it builds after the service.
    pub fn image_of(&self, service: &str) -> String {
        let named = self
            .services
            .get(service)
            .and_then(|service| service.image.clone());
        named.unwrap_or_else(|| format!("{}-{service}", self.name))
    }

    /// Returns each path of the host that a service mounts for writing, with the service's name.
    pub fn writable_binds(&self) -> Vec<(&str, PathBuf)> {
        let mut binds = Vec::new();
        for (name, service) in &self.services {
            for mount in service.volumes.iter().filter(|mount| !mount.read_only) {
                let path = match mount.r#type.as_str() {
                    "bind" => Some(Path::new(&mount.source)),
                    _ => self
                        .volumes
                        .get(&mount.source)
                        .and_then(VolumeModel::bound_directory),
                };
                binds.extend(path.map(|path| (name.as_str(), path.to_owned())));
            }
        }
        binds
    }

    /// Returns the names of the networks that Compose does not create.
    pub fn external_networks(&self) -> impl Iterator<Item = &str> {
        let is_external =
            |network: &&NetworkModel| network.external == true || network.external.is_object();
        self.networks
            .values()
            .filter(is_external)
            .map(|network| network.name.as_str())
    }

    /// Returns whether another service waits for this one to finish.
    pub fn is_awaited(&self, service: &str) -> bool {
        self.services
            .values()
            .filter_map(|other| other.depends_on.get(service))
            .any(|dependency| dependency.condition == "service_completed_successfully")
    }
}

impl ServiceModel {
    /// Returns the policy that Compose gives the service's containers.
    pub fn restart_policy(&self) -> RestartPolicy {
        let deployed = self
            .deploy
            .restart_policy
            .as_ref()
            .map(|policy| policy.condition.as_str());
        RestartPolicy::parse(match deployed.or(self.restart.as_deref()) {
            None | Some("" | "none") => "no",
            Some("any") => "always",
            Some(other) => other,
        })
    }

    /// Returns whether the service publishes a port.
    pub fn has_clients(&self) -> bool {
        !self.ports.is_empty()
    }

    /// Returns whether the service can listen on the machine's own addresses without publishing a port.
    pub fn uses_host_network(&self) -> bool {
        self.network_mode.as_deref() == Some("host")
    }

    /// Returns whether even an exit with status 0 is a fault.
    pub fn is_long_running(&self) -> bool {
        self.has_clients()
            || matches!(
                self.restart_policy().name.as_str(),
                "always" | "unless-stopped"
            )
    }
}
