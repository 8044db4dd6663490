//! The common interface of all fence devices: query, power off and power on. Every operation has a timeout.

use super::FenceError;
use super::agent::Agent;
use super::http::Server;
use super::stonith::Plugin;
use base64::{Engine, engine::general_purpose::STANDARD};
use sha2::{Digest, Sha256};
use std::fmt;
use std::time::Duration;
use systole_config::Configuration;
use systole_config::fence::{Device, Way};
use systole_core::NodeName;

/// The delay between off and on. A power supply could bridge a shorter gap and keep the node running.
pub const REST: Duration = Duration::from_secs(5);
/// The message for a device that controls only other nodes.
pub const FOREIGN: &str = "the node is not in the device's host list";
/// The result of [`Switch::on`] if the node was powered on.
pub const ON_AGAIN: &str = "is switched on again";

/// The power state that a device reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    On,
    Off,
    /// The device can reset the node, but cannot report its state.
    Untold,
    /// The device controls only other nodes.
    Foreign,
}

impl Power {
    pub(super) fn is_off(self) -> Result<(), FenceError> {
        match self {
            Power::Off => Ok(()),
            Power::On => Err(FenceError::StillOn),
            Power::Untold => Err(FenceError::NoPowerState),
            Power::Foreign => Err(FenceError::UnknownNode),
        }
    }
}

/// A fence device for one node.
#[derive(Debug, Clone)]
pub struct Switch {
    node: NodeName,
    device: Device,
}

/// A device with its secrets, for one use.
enum Opened {
    Http(Server),
    Agent(Agent),
    Stonith(Plugin),
}

impl Switch {
    /// Returns the devices of a node, in the order in which they are tried.
    pub fn all_of(configuration: &Configuration, node: &NodeName) -> Vec<Switch> {
        let fences = configuration.fences.iter().filter(|fence| fence.node == *node);
        fences.map(|fence| Switch { node: node.clone(), device: fence.device.clone() }).collect()
    }

    /// Changes whenever the device might switch another machine, and holds no secret.
    pub fn fingerprint(&self) -> String {
        STANDARD.encode(Sha256::digest(format!("{}\n{}", self.node, self.device.identity())))
    }

    /// The pause between two status requests, if ha.cf sets one.
    pub fn every(&self) -> Option<Duration> {
        self.device.every
    }

    /// Returns true if `other` names the same plug.
    pub fn is_same_plug(&self, other: &Device) -> bool {
        self.device.is_same_plug(other)
    }

    /// Returns true for a dummy device that fences nothing.
    pub fn pretends(&self) -> bool {
        self.device.pretends()
    }

    /// Queries the power state without switching.
    ///
    /// # Errors
    /// Fails if the device cannot be reached or its response is unclear.
    pub async fn look(&self) -> Result<Power, FenceError> {
        self.within(async {
            match self.open().await? {
                Opened::Http(server) => server.look().await,
                Opened::Agent(agent) => agent.look().await,
                Opened::Stonith(plugin) => plugin.look().await,
            }
        })
        .await
    }

    /// Powers the node off.
    ///
    /// # Errors
    /// Fails unless the device confirms that the node is off. The node may be off nevertheless.
    pub async fn off(&self) -> Result<(), FenceError> {
        self.within(async {
            match self.open().await? {
                Opened::Http(server) => server.off().await,
                Opened::Agent(agent) => agent.off().await,
                Opened::Stonith(plugin) => plugin.reset().await,
            }
        })
        .await
    }

    /// Powers the node on if the device can. Returns the outcome as a phrase that follows the node's name.
    ///
    /// # Errors
    /// Fails if the device does not confirm that the node is on.
    pub async fn on(&self) -> Result<&'static str, FenceError> {
        self.within(async {
            match self.open().await? {
                Opened::Http(server) => server.on().await,
                Opened::Agent(agent) => agent.on().await,
                Opened::Stonith(_) => Ok("reboots by itself after the reset"),
            }
        })
        .await
    }

    /// Applies the device's timeout. Dropping `work` kills the processes that it started.
    async fn within<T>(&self, work: impl Future<Output = Result<T, FenceError>>) -> Result<T, FenceError> {
        let deadline = self.device.deadline;
        tokio::time::timeout(deadline, work).await.map_err(|_| FenceError::Timeout(deadline))?
    }

    /// Reads the device's secrets on a blocking thread, because the disk may hang.
    async fn open(&self) -> Result<Opened, FenceError> {
        let Switch { node, device } = self.clone();
        let open = move || {
            let program = device
                .places()
                .into_iter()
                .find(|place| place.exists())
                .ok_or_else(|| FenceError::MissingProgram(device.missing()))?;
            Ok(match &device.way {
                Way::Http(http) => Opened::Http(Server::new(http, device.deadline)?),
                Way::Agent { options, .. } => Opened::Agent(Agent::new(program, &node, options)?),
                Way::Stonith { kind, parameters } => Opened::Stonith(Plugin::new(program, node, kind, parameters)?),
            })
        };
        tokio::task::spawn_blocking(open).await.map_err(|_| FenceError::Interrupted)?
    }
}

impl fmt::Display for Switch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.device.fmt(f)
    }
}
