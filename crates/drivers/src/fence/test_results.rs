//! Follows the results of `systole fence test` for one node, and reports a fence that must not be
//! trusted without one. The command writes its results to a file, because it also works without a
//! daemon.

use super::driver::FenceDriver;
use super::health::DeviceHealth;
use crate::reports::TaskReport;
use crate::task::Locked;
use std::path::{Path, PathBuf};
use systole_config::{Configuration, NodeFence};
use systole_host::state::fences;
use systole_protocol::FindingKind;
use systole_types::NodeName;
use systole_types::level::StorageKind;
use tokio::sync::mpsc::UnboundedSender;

/// Monitors the test results for the devices of one peer.
#[derive(Debug)]
pub struct FenceTestMonitor {
    node: NodeName,
    state_dir: PathBuf,
    devices: Vec<MonitoredDevice>,
    /// The first group with a shared disk that the node may run.
    shared_disk: Option<String>,
    reports: UnboundedSender<TaskReport>,
}

#[derive(Debug)]
struct MonitoredDevice {
    fingerprint: String,
    health: Locked<DeviceHealth>,
    /// Another node whose fence line names the same plug.
    also_for: Option<NodeName>,
}

impl FenceTestMonitor {
    /// Creates the monitor without reading the results yet.
    pub fn new(
        configuration: &Configuration,
        node: &NodeName,
        devices: &[(FenceDriver, Locked<DeviceHealth>)],
        state_dir: &Path,
        reports: UnboundedSender<TaskReport>,
    ) -> FenceTestMonitor {
        let device = |(driver, health): &(FenceDriver, Locked<DeviceHealth>)| {
            let is_twin =
                |fence: &&NodeFence| fence.node != *node && driver.is_same_plug(&fence.device);
            let also_for = configuration
                .fences
                .iter()
                .find(is_twin)
                .map(|fence| fence.node.clone());
            MonitoredDevice {
                fingerprint: driver.fingerprint(),
                health: health.clone(),
                also_for,
            }
        };
        let mut groups = configuration
            .safeguards()
            .groups
            .into_iter()
            .filter(|group| group.nodes.contains(node));
        let shared = groups.find(|group| {
            matches!(
                group.storage,
                StorageKind::SharedDisk | StorageKind::UnsafeSharedDisk
            )
        });
        let shared_disk = shared.map(|group| group.label);
        let devices = devices.iter().map(device).collect();
        FenceTestMonitor {
            node: node.clone(),
            state_dir: state_dir.to_owned(),
            devices,
            shared_disk,
            reports,
        }
    }

    /// Reloads the results of `systole fence test` and updates the reported problems. While their
    /// file is unreadable, the previous results apply.
    pub async fn refresh(&self) {
        self.save_refusals().await;
        let state_dir = self.state_dir.clone();
        if let Ok(Some(results)) =
            tokio::task::spawn_blocking(move || fences::read(&state_dir)).await
        {
            for MonitoredDevice {
                fingerprint,
                health,
                ..
            } in &self.devices
            {
                let result = results.get(fingerprint).cloned().unwrap_or_default();
                let mut health = health.lock();
                let refusal = if health.refusal_unsaved {
                    health.refusal.clone()
                } else {
                    fences::refusal(&results, fingerprint)
                };
                if (&health.switch_test, &health.refusal) != (&result, &refusal) {
                    health.switch_test = result;
                    health.refusal = refusal;
                    let _ = self.reports.send(health.report());
                }
            }
        }
        let about = FindingKind::FenceTest.of(&self.node);
        let _ = self
            .reports
            .send(TaskReport::problem(about, self.missing_test()));
    }

    async fn save_refusals(&self) {
        for MonitoredDevice {
            fingerprint,
            health,
            ..
        } in &self.devices
        {
            if !std::mem::take(&mut health.lock().refusal_unsaved) {
                continue;
            }
            let state_dir = self.state_dir.clone();
            let fingerprint = fingerprint.clone();
            let why = health.lock().refusal.clone();
            let saved = tokio::task::spawn_blocking(move || {
                fences::record_refusal(&state_dir, &fingerprint, why)
            })
            .await;
            health.lock().refusal_unsaved |= !matches!(saved, Ok(Ok(())));
        }
    }

    /// Returns why `systole fence test` must be run, if it must. Identical fence lines for two
    /// nodes are accepted after a passed test, because one address may lead to a different device
    /// from each node.
    fn missing_test(&self) -> Option<String> {
        let node = &self.node;
        let is_unproven = |device: &MonitoredDevice| !device.health.lock().switch_test.is_passed();
        if let Some(other) = self
            .devices
            .iter()
            .filter(|it| is_unproven(it))
            .find_map(|it| it.also_for.as_ref())
        {
            return Some(format!(
                "the fence lines of {other} and {node} name the same plug, so one would power off the wrong node. \
                 Correct them in ha.cf. For details, run: systole check"
            ));
        }
        if !self.devices.iter().all(is_unproven) {
            return None;
        }
        let group = self.shared_disk.as_ref()?;
        Some(format!(
            "{group} has a shared disk, and no fence device of {node} has passed a test. When it is safe to \
             power {node} off, run on this node: systole fence test {node}"
        ))
    }
}
