//! Fetches the inventory of each group from its active node, and reports how this standby differs
//! (decision 57). See `systole_drivers::probe::inventory` for the items.
//!
//! The standby asks, so each comparison is with a fresh inventory. A file that was removed on both nodes
//! is then never reported as missing.

mod findings;
mod periodic;

pub use findings::subjects;
pub use periodic::InventoryCheck;

use super::parts::{Assembly, PART_PAUSE, split};
use super::{Readiness, TargetNotReady};
use crate::peer_messages::{PeerMessage, TextPart};
use crate::runner::GroupRunner;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::probe::inventory;
use systole_drivers::probe::inventory::Inspector;
use systole_drivers::task::{Locked, Task};
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_observer::inventory::{GroupInventory, NodeSetup};
use systole_protocol::bridge::LogLevel;
use systole_types::readiness::SafeguardHealth;
use systole_types::{GroupId, NodeName};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The time for the active node to take and send an inventory.
const FETCH_TIMEOUT: Duration = Duration::from_secs(25);
/// The time for which a switchover waits for a new inventory, before it uses the last one.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

/// The transfers of all inventories. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Inventories {
    inspector: Arc<Inspector>,
    groups: Locked<BTreeMap<GroupId, GroupExchange>>,
}

#[derive(Debug)]
struct GroupExchange {
    runner: Arc<GroupRunner>,
    /// Takes and sends this node's inventory, for each peer that has asked.
    sending: BTreeMap<NodeName, Task>,
    incoming: Assembly,
    /// Changes whenever a peer's inventory is complete.
    arrivals: watch::Sender<()>,
}

impl Inventories {
    /// Takes over the runners of a configuration.
    pub fn configure(&self, runners: &[Arc<GroupRunner>]) {
        let mut groups = self.groups.lock();
        let mut before = std::mem::take(&mut *groups);
        for runner in runners {
            if !runner
                .agents()
                .any(|(_, agent)| inventory::applies_to(agent))
            {
                continue;
            }
            let group = match before.remove(&runner.id) {
                Some(group) if Arc::ptr_eq(&group.runner, runner) => group,
                edited => GroupExchange {
                    runner: Arc::clone(runner),
                    sending: BTreeMap::new(),
                    incoming: Assembly::default(),
                    arrivals: edited.map(|group| group.arrivals).unwrap_or_default(),
                },
            };
            groups.insert(runner.id, group);
        }
    }

    /// Returns whether any service of the group has an inventory.
    pub fn has_group(&self, id: GroupId) -> bool {
        self.groups.lock().contains_key(&id)
    }
}

impl Readiness {
    /// Handles a part of a peer's inventory.
    pub fn receive_inventory(&self, from: NodeName, part: TextPart) {
        let id = part.group;
        if let Some(group) = self.inventories.groups.lock().get_mut(&id)
            && let Some(inventory) = group.incoming.add(part)
        {
            self.observer().receive_inventory(from, id, inventory);
            group.arrivals.send_replace(());
        }
    }

    /// Records the setup with which a group has just started here. A drill is over before this node could
    /// take an inventory of its own, so the items are those of the peer.
    pub(super) fn record_start(&self, id: GroupId) {
        let received = self.observer().peer_inventory(id).cloned();
        let Some(inventory) = received else {
            return self.observer().record_active_setup(id, None);
        };
        let readiness = self.clone();
        tokio::spawn(async move {
            let inspector = &readiness.inventories.inspector;
            let compared = inspector
                .compare(inventory.without_backends(), inventory::TIMEOUT)
                .await;
            readiness
                .observer()
                .record_active_setup(id, findings::own_setup(&compared));
        });
    }

    /// Takes and sends the inventory of a group that runs here.
    pub fn serve_inventory(&self, to: NodeName, id: GroupId, is_encrypted: bool) {
        let disks = self
            .groups
            .lock()
            .values()
            .flat_map(|it| it.runner.mount_points())
            .collect();
        let mut groups = self.inventories.groups.lock();
        let Some(group) = groups.get_mut(&id) else {
            return;
        };
        if !group.runner.is_held() || group.sending.get(&to).is_some_and(Task::is_running) {
            return;
        }

        let runner = Arc::clone(&group.runner);
        let inspector = Arc::clone(&self.inventories.inspector);
        let observer = self.observer.clone();
        let (peers, peer) = (self.peers.clone(), to.clone());
        let sending = Task::spawn(async move {
            // The standby reports an inventory that does not arrive.
            let Ok(inventory) = inspector
                .collect(&runner.services(), disks, is_encrypted)
                .await
            else {
                return;
            };
            // Services that are stopping use too little.
            if !super::request::is_serving(&runner) {
                return;
            }
            let setup = NodeSetup::of_inventory(&inventory);
            observer.lock().record_active_setup(id, Some(setup));

            for part in split(id, &inventory).unwrap_or_default() {
                sleep(PART_PAUSE).await;
                peers.send_to(&peer, &PeerMessage::Inventory(part));
            }
        });
        group.sending.insert(to, sending);
    }

    /// Handles a standby's result for a group that runs here.
    pub fn receive_differences(&self, from: NodeName, id: GroupId, items: &[String]) {
        self.observer()
            .record_differences(id, from, self.me.clone(), items);
    }

    /// Compares this standby with the node `active`. The `known` differences are named first. Returns `None` if
    /// no inventory has arrived.
    async fn compare_inventory(
        &self,
        runner: &GroupRunner,
        active: &NodeName,
        known: Vec<String>,
    ) -> Option<SafeguardHealth> {
        let inventory = self.fetch_inventory(runner.id, FETCH_TIMEOUT).await?;

        let compared = self
            .inventories
            .inspector
            .compare(inventory, inventory::TIMEOUT)
            .await;
        if let Some(setup) = findings::own_setup(&compared) {
            self.record_standby_setup(runner, setup);
        }
        self.log_private_differences(runner, &findings::private_differences(&compared));
        self.share_differences(runner.id, active, &findings::differences(known, &compared));
        let results = findings::of_comparison(runner, active, &compared);
        self.record_mounts(runner, &results);
        Some(runner.standby().record_all(results, Some(&runner.key)))
    }

    /// Logs what the status may not name, whenever that changes.
    fn log_private_differences(&self, runner: &GroupRunner, files: &[String]) {
        if self.observer().record_private_differences(runner.id, files) {
            let text = format!(
                "These private files of {} are missing or different on this node: {}",
                runner.label,
                files.join(", ")
            );
            runner.log(LogLevel::Info, text);
        }
    }

    fn record_standby_setup(&self, runner: &GroupRunner, setup: NodeSetup) {
        if let Some(item) = self.observer().record_standby_setup(runner.id, setup) {
            let text = format!(
                "The start of {} on this node is not verified until the next drill, because of a change to {item}.",
                runner.label
            );
            runner.log(LogLevel::Info, text);
        }
    }

    fn share_differences(&self, id: GroupId, active: &NodeName, items: &[String]) {
        self.observer()
            .record_differences(id, self.me.clone(), active.clone(), items);
        self.peers
            .send_to(active, &PeerMessage::Differences(id, items.to_vec()));
    }

    /// Looks for the mounts of the last inventory that a peer has sent.
    async fn check_mounts(&self, runner: &GroupRunner) -> Vec<CheckResult> {
        let known = self.observer().peer_mounts(runner.id).cloned();
        let Some(mounts) = known else {
            return findings::all_passed(runner);
        };
        let inspector = &self.inventories.inspector;
        let compared = inspector
            .compare(mounts.inventory, inventory::TIMEOUT)
            .await;
        let results = findings::of_comparison(runner, &mounts.peer, &compared);
        self.record_mounts(runner, &results);
        results
    }

    fn record_mounts(&self, runner: &GroupRunner, results: &[CheckResult]) {
        self.observer()
            .record_mounts(runner.id, results, runner.is_held());
        self.save();
    }

    /// Reports a mount that the previous daemon has missed, unless it is there by now.
    pub(super) async fn recheck_missing_mounts(&self, runner: &GroupRunner) {
        let was_missing = self.observer().lacks_mount(runner.id);
        if was_missing && !findings::is_suspected(runner) {
            let results = self.check_mounts(runner).await;
            runner
                .standby()
                .record_confirmed(results, Some(&runner.key));
        }
    }

    /// Refuses a move to this node if the group would not find its data here.
    pub async fn check_mounts_afresh(&self, runner: &GroupRunner) -> Result<(), TargetNotReady> {
        // A share may have been added or given up since the last comparison, or there was none.
        self.fetch_inventory(runner.id, REFRESH_TIMEOUT).await;
        let mut results = self.check_mounts(runner).await;
        results.retain(|result| result.outcome != CheckOutcome::Passed);
        self.refusal(
            runner
                .standby()
                .record_confirmed(results, Some(&runner.key)),
        )
    }

    /// Asks the peers for a new inventory, and waits up to `limit` for it. Only the active node sends one.
    async fn fetch_inventory(&self, id: GroupId, limit: Duration) -> Option<GroupInventory> {
        if !self.peers.nodes.iter().any(|peer| self.observes(peer)) {
            return None;
        }
        let mut arrivals = self
            .inventories
            .groups
            .lock()
            .get(&id)?
            .arrivals
            .subscribe();
        self.peers.send(&PeerMessage::InventoryWanted(id));
        timeout(limit, arrivals.changed()).await.ok()?.ok()?;
        self.observer().peer_inventory(id).cloned()
    }
}
