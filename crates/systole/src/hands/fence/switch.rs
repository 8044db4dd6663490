//! One device of any kind: ask it, switch off, switch on. Each has a deadline, and no error shows a secret.
//! Not here: the kinds (http.rs, agent.rs, stonith.rs), several devices (keeper.rs).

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

/// Between off and on. A power supply bridges a shorter gap, and the machine would run on.
pub const REST: Duration = Duration::from_secs(5);
pub const FOREIGN: &str = "the node is not in the device's host list";
/// What [`Switch::on`] says where it has switched.
pub const ON_AGAIN: &str = "is switched on again";

/// What a device says that answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    On,
    Off,
    /// It could reset the node, and has no word for its state.
    Untold,
    /// It is a device of other nodes.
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
    /// In the order in which they are tried.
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

    pub fn is_same_plug(&self, other: &Device) -> bool {
        self.device.is_same_plug(other)
    }

    pub fn pretends(&self) -> bool {
        self.device.pretends()
    }

    /// Switches nothing.
    ///
    /// # Errors
    /// A sentence for people, here as below.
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

    /// # Errors
    /// The device has not said that the node is off. It may be off all the same.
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

    /// Says what has become of the node, as the rest of a sentence.
    ///
    /// # Errors
    /// It should be on, and the device does not say so.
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

    /// Dropping the work kills what it has started.
    async fn within<T>(&self, work: impl Future<Output = Result<T, FenceError>>) -> Result<T, FenceError> {
        let deadline = self.device.deadline;
        tokio::time::timeout(deadline, work).await.map_err(|_| FenceError::Timeout(deadline))?
    }

    /// In a thread of its own, because the disk may not answer.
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
