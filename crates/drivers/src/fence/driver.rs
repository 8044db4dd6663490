//! The common interface of all fence devices: query, power off and power on. Every operation has a
//! timeout.

use super::FenceError;
use super::agent::FenceAgent;
use super::http::HttpFence;
use super::stonith::StonithPlugin;
use crate::http::budget::RequestBudget;
use crate::task::Locked;
use base64::{Engine, engine::general_purpose::STANDARD};
use sha2::{Digest, Sha256};
use std::fmt;
use std::time::Duration;
use systole_config::Configuration;
use systole_config::fence::{FenceDevice, FenceMethod};
use systole_types::NodeName;

/// The delay between off and on. A power supply could bridge a shorter gap and keep the node
/// running.
pub const POWER_CYCLE_DELAY: Duration = Duration::from_secs(5);
/// The pause between two status requests to a rate-limited API.
const API_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The message for a device that controls only other nodes.
pub const FOREIGN: &str = "the node is not in the device's host list";
/// The result of [`FenceDriver::on`] if the node was powered on.
pub const ON_AGAIN: &str = "is switched on again";

/// The power state that a device reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PowerState {
    On,
    Off,
    /// The device can reset the node, but cannot report its state.
    Unknown,
    /// The device controls only other nodes.
    Foreign,
}

impl PowerState {
    pub(super) fn is_off(self) -> Result<(), FenceError> {
        match self {
            PowerState::Off => Ok(()),
            PowerState::On => Err(FenceError::StillOn),
            PowerState::Unknown => Err(FenceError::NoPowerState),
            PowerState::Foreign => Err(FenceError::UnknownNode),
        }
    }
}

/// A fence device for one node.
#[derive(Debug, Clone)]
pub struct FenceDriver {
    node: NodeName,
    device: FenceDevice,
    /// Known after the first status request, because the URL may be in a file.
    budget: Locked<Option<RequestBudget>>,
}

/// A fence device whose secrets have been read, ready for one operation.
enum OpenedDevice {
    Http(Box<HttpFence>),
    Agent(FenceAgent),
    Stonith(StonithPlugin),
}

impl FenceDriver {
    /// Returns the devices of a node, in the order in which they are tried.
    pub fn all_of(configuration: &Configuration, node: &NodeName) -> Vec<FenceDriver> {
        let fences = configuration
            .fences
            .iter()
            .filter(|fence| fence.node == *node);
        fences
            .map(|fence| FenceDriver {
                node: node.clone(),
                device: fence.device.clone(),
                budget: Locked::default(),
            })
            .collect()
    }

    /// Returns a hash of the node's name and the device's identity. It changes whenever the device
    /// might control a different machine, and contains no secret.
    pub fn fingerprint(&self) -> String {
        STANDARD.encode(Sha256::digest(format!(
            "{}\n{}",
            self.node,
            self.device.identity()
        )))
    }

    /// The pause between two status requests, if ha.cf or a rate limit sets one.
    pub fn poll_interval(&self) -> Option<Duration> {
        self.device
            .every
            .or_else(|| self.limited_budget().map(|_| API_POLL_INTERVAL))
    }

    /// Waits until a rate-limited API may get a routine status request.
    pub(super) async fn routine_turn(&self) {
        let Some(budget) = self.limited_budget() else {
            return;
        };
        if self.device.every.is_none() {
            budget.routine_turn().await;
        }
        if let Some(pause) = budget.pause_left() {
            tokio::time::sleep(pause).await;
        }
    }

    fn limited_budget(&self) -> Option<RequestBudget> {
        self.budget.lock().clone().filter(RequestBudget::is_limited)
    }

    /// Returns true if the fence device `other` switches the same power outlet as this one.
    pub fn is_same_plug(&self, other: &FenceDevice) -> bool {
        self.device.is_same_plug(other)
    }

    /// Returns true for a dummy device that fences nothing.
    pub fn is_dummy(&self) -> bool {
        self.device.is_dummy()
    }

    /// Queries the power state without switching.
    ///
    /// # Errors
    /// Fails if the device cannot be reached or its response is unclear.
    pub async fn power_state(&self) -> Result<PowerState, FenceError> {
        self.within(async {
            match self.open().await? {
                OpenedDevice::Http(server) => {
                    *self.budget.lock() = Some(server.budget());
                    server.power_state().await
                }
                OpenedDevice::Agent(agent) => agent.power_state().await,
                OpenedDevice::Stonith(plugin) => plugin.power_state().await,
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
                OpenedDevice::Http(server) => server.off().await,
                OpenedDevice::Agent(agent) => agent.off().await,
                OpenedDevice::Stonith(plugin) => plugin.reset().await,
            }
        })
        .await
    }

    /// Powers the node on if the device can. Returns the outcome as a phrase that follows the
    /// node's name.
    ///
    /// # Errors
    /// Fails if the device does not confirm that the node is on.
    pub async fn on(&self) -> Result<&'static str, FenceError> {
        self.within(async {
            match self.open().await? {
                OpenedDevice::Http(server) => server.on().await,
                OpenedDevice::Agent(agent) => agent.on().await,
                OpenedDevice::Stonith(_) => Ok("reboots by itself after the reset"),
            }
        })
        .await
    }

    /// Applies the device's timeout. Dropping `work` kills the processes that it started.
    async fn within<T>(
        &self,
        work: impl Future<Output = Result<T, FenceError>>,
    ) -> Result<T, FenceError> {
        let deadline = self.device.deadline;
        tokio::time::timeout(deadline, work)
            .await
            .map_err(|_| FenceError::Timeout(deadline))?
    }

    /// Reads the device's secrets on a blocking thread, because the disk may hang.
    async fn open(&self) -> Result<OpenedDevice, FenceError> {
        let FenceDriver { node, device, .. } = self.clone();
        let open = move || {
            let program = device
                .program_paths()
                .into_iter()
                .find(|place| place.exists())
                .ok_or_else(|| FenceError::MissingProgram(device.not_installed_message()));

            Ok(match &device.method {
                FenceMethod::Http(http) => {
                    OpenedDevice::Http(HttpFence::new(http, device.deadline)?.into())
                }
                FenceMethod::Agent { options, .. } => {
                    OpenedDevice::Agent(FenceAgent::new(program?, &node, options)?)
                }
                FenceMethod::Stonith { kind, parameters } => {
                    OpenedDevice::Stonith(StonithPlugin::new(program?, node, kind, parameters)?)
                }
            })
        };
        tokio::task::spawn_blocking(open)
            .await
            .map_err(|_| FenceError::Interrupted)?
    }
}

impl fmt::Display for FenceDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.device.fmt(f)
    }
}
