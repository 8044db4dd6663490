//! Fence devices. One task per peer executes the core's fence requests, and polls the devices in
//! between.

mod agent;
pub mod driver;
mod error;
mod health;
mod http;
mod program;
pub(crate) mod secrets;
mod stonith;
mod test_results;
#[cfg(test)]
mod tests;
mod worker;

pub use error::FenceError;

use crate::reports::TaskReport;
use crate::requests::HeartRequest;
use crate::task::{Locked, Task};
use driver::FenceDriver;
use health::DeviceHealth;
use std::collections::BTreeMap;
use std::path::Path;
use systole_config::Configuration;
use systole_observer::findings::FindingOrigin;
use systole_protocol::{FenceDeviceStatus, Finding, FindingKind};
use systole_types::readiness::SafeguardCheck;
use systole_types::{Input, NetworkResponse, NodeName};
use test_results::FenceTestMonitor;
use tokio::sync::mpsc::{Sender, UnboundedSender, channel};
use worker::{FenceTiming, FenceWorker};

/// The queue length per peer. The core sends one request at a time, and another only after a
/// timeout.
const QUEUE_LENGTH: usize = 4;

/// The fence tasks for all peers.
#[derive(Debug)]
pub struct FenceManager {
    workers: BTreeMap<NodeName, (Sender<bool>, Task)>,
    tested: FenceHealth,
    reports: UnboundedSender<TaskReport>,
}

/// The health of all fence devices, for the status.
#[derive(Debug, Clone, Default)]
pub struct FenceHealth(Vec<Locked<DeviceHealth>>);

impl FenceHealth {
    /// Returns the status of each device in use.
    pub fn statuses(&self) -> Vec<FenceDeviceStatus> {
        self.0
            .iter()
            .filter_map(|evidence| evidence.lock().status())
            .collect()
    }

    /// Returns the readiness check of each device in use.
    pub fn checks(&self) -> Vec<SafeguardCheck> {
        self.0
            .iter()
            .filter_map(|evidence| evidence.lock().check())
            .collect()
    }
}

impl FenceManager {
    /// Starts the tasks, which poll their devices immediately. `heart_requests` is used to request
    /// the cluster status.
    pub fn start(
        configuration: &Configuration,
        state_dir: &Path,
        heart_requests: &Sender<HeartRequest>,
        reports: &UnboundedSender<TaskReport>,
    ) -> FenceManager {
        let mut findings = Vec::new();
        for line in &configuration.idle_fence_lines {
            let text = format!(
                "the fence device in line {line} of ha.cf names no node of this cluster, so it is never used. \
                 Run: systole check"
            );
            findings.push(Finding::new(FindingKind::FenceLine.of(line), text));
        }
        for node in &configuration.core.nodes {
            findings.extend(bmc_only_remark(configuration, node));
        }
        if !findings.is_empty() {
            let _ = reports.send(TaskReport::Findings(FindingOrigin::FenceSettings, findings));
        }

        FenceManager::with_timing(
            configuration,
            state_dir,
            heart_requests,
            reports,
            FenceTiming::of(&configuration.core.timing),
        )
    }

    fn with_timing(
        configuration: &Configuration,
        state_dir: &Path,
        heart_requests: &Sender<HeartRequest>,
        reports: &UnboundedSender<TaskReport>,
        timing: FenceTiming,
    ) -> FenceManager {
        let mut fences = FenceManager {
            workers: BTreeMap::new(),
            tested: FenceHealth::default(),
            reports: reports.clone(),
        };
        for node in configuration
            .core
            .nodes
            .iter()
            .filter(|node| **node != configuration.core.me)
        {
            let drivers = FenceDriver::all_of(configuration, node);
            if !drivers.is_empty() {
                let with_evidence = |(driver, number)| {
                    let evidence = Locked::new(DeviceHealth::new(node, number, &driver));
                    (driver, evidence)
                };
                let devices: Vec<_> = drivers.into_iter().zip(1..).map(with_evidence).collect();
                fences
                    .tested
                    .0
                    .extend(devices.iter().map(|(_, evidence)| evidence.clone()));
                let switch_tests = FenceTestMonitor::new(
                    configuration,
                    node,
                    &devices,
                    state_dir,
                    reports.clone(),
                );
                let worker = FenceWorker::new(
                    node,
                    devices,
                    heart_requests.clone(),
                    reports.clone(),
                    timing,
                );
                let (sender, requests) = channel(QUEUE_LENGTH);
                fences.workers.insert(
                    node.clone(),
                    (sender, Task::spawn(worker.serve(switch_tests, requests))),
                );
            }
        }
        fences
    }

    /// Fences the node if `power_off` is set, otherwise only checks whether it is off. Each request
    /// gets exactly one reply.
    pub fn request(&self, node: NodeName, power_off: bool) {
        let why = match self
            .workers
            .get(&node)
            .map(|(worker, _)| worker.try_send(power_off))
        {
            Some(Ok(())) => return,
            Some(Err(_)) => FenceError::Busy,
            None => FenceError::NoDevice,
        };
        let _ = self.reports.send(answer(node, Err(why)));
    }

    /// Returns a live view of the devices' health.
    pub fn tested(&self) -> FenceHealth {
        self.tested.clone()
    }
}

/// Returns a remark if a peer's only fence device is its BMC.
fn bmc_only_remark(configuration: &Configuration, node: &NodeName) -> Option<Finding> {
    let mut fences = configuration
        .fences
        .iter()
        .filter(|fence| fence.node == *node)
        .peekable();
    if *node == configuration.core.me
        || fences.peek().is_none()
        || !fences.all(|fence| fence.device.is_bmc())
    {
        return None;
    }
    let text = format!(
        "the only fence device of {node} is its BMC. If the node and its BMC lose power together, fencing fails, \
         and failover waits until you run `systole takeover --now`. To avoid that, add a second `#@ fence` line \
         for a switched power outlet"
    );
    Some(Finding {
        remark: true,
        ..Finding::new(FindingKind::Bmc.of(node), text)
    })
}

fn answer(node: NodeName, off: Result<(), FenceError>) -> TaskReport {
    let off = off.map_err(|error| error.to_string());
    TaskReport::Input(Input::Reply(NetworkResponse::Fenced { node, off }))
}
