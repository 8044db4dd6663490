//! Fetches the inventory of each group from its active node, and reports how this standby differs
//! (decision 57). See `systole_drivers::probe::inventory` for the items.
//!
//! The standby asks, so each comparison is with a fresh inventory. A file that was removed on both nodes
//! is then never reported as missing.

mod findings;

pub use findings::subjects;

use super::parts::{Assembly, PART_PAUSE, split};
use super::{Readiness, TargetNotReady, firewall};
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
use systole_observer::moves::FETCH_TIMEOUT;
use systole_observer::schedule::CheckId;
use systole_protocol::bridge::LogLevel;
use systole_types::{GroupId, NodeName};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// An unanswered request is repeated after this time. It may be lost, or have come while a job was running.
const REPEAT_AFTER: Duration = Duration::from_secs(3);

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

/// Returns whether any service of the group has an inventory.
pub fn applies_to(runner: &GroupRunner) -> bool {
    runner
        .agents()
        .any(|(_, agent)| inventory::applies_to(agent))
}

impl Inventories {
    /// Takes over the runners of a configuration.
    pub fn configure(&self, runners: &[Arc<GroupRunner>]) {
        let mut groups = self.groups.lock();
        let mut before = std::mem::take(&mut *groups);
        for runner in runners {
            if !applies_to(runner) {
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
            .runners
            .lock()
            .values()
            .flat_map(|runner| runner.mount_points())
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
            observer.lock().record_own_inventory(id, &inventory);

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

    /// Compares this standby with the node `active`.
    pub(super) async fn compare_inventory(
        &self,
        id: CheckId,
        runner: &GroupRunner,
        active: &NodeName,
    ) {
        let dropped = self.check_firewall(runner, active).await;
        // Without a reply, the last result stands.
        let firewall_result = dropped.as_ref().map(|it| firewall::result(runner, it));
        if !applies_to(runner) {
            let results = Vec::from_iter(firewall_result);
            return self.observer().record_comparison(id, results);
        }

        let Some(inventory) = self.fetch_inventory(runner.id, || FETCH_TIMEOUT).await else {
            if self.observer().record_missing_inventory(id) {
                let everything =
                    format!("all files and packages of {} (not compared)", runner.label);
                self.share_differences(runner.id, active, &[everything]);
            }
            return;
        };

        self.stamp_files(runner.id).await;

        let compared = self
            .inventories
            .inspector
            .compare(inventory, inventory::TIMEOUT)
            .await;
        if let Some(setup) = findings::own_setup(&compared) {
            self.record_standby_setup(runner, setup);
        }
        self.log_private_differences(runner, &findings::private_differences(&compared));
        self.share_differences(
            runner.id,
            active,
            &findings::differences(dropped.as_ref(), &compared),
        );
        let mut results = findings::of_comparison(runner, active, &compared);
        let about = firewall::subject(runner);
        results.retain(|result| result.about != about);
        results.extend(firewall_result);
        self.observer().record_comparison(id, results);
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
    pub(super) async fn check_mounts(&self, runner: &GroupRunner) -> Vec<CheckResult> {
        let known = self.observer().peer_mounts(runner.id).cloned();
        let Some(mounts) = known else {
            return findings::all_passed(runner);
        };
        let inspector = &self.inventories.inspector;
        let compared = inspector
            .compare(mounts.inventory, inventory::TIMEOUT)
            .await;
        findings::of_comparison(runner, &mounts.peer, &compared)
    }

    /// Refuses a move to this node if the group would not find its data here.
    pub async fn check_mounts_afresh(&self, runner: &GroupRunner) -> Result<(), TargetNotReady> {
        self.fetch_inventory(runner.id, || self.observer().inventory_wait(runner.id))
            .await;
        let mut results = self.check_mounts(runner).await;
        results.retain(|result| result.outcome != CheckOutcome::Passed);
        self.refusal_by(runner, results)
    }

    /// Asks the peers for a new inventory, and waits for it. Only the active node sends one. The limit can change
    /// when a peer's facts arrive.
    async fn fetch_inventory(
        &self,
        id: GroupId,
        limit: impl Fn() -> Duration,
    ) -> Option<GroupInventory> {
        let mut arrivals = self
            .inventories
            .groups
            .lock()
            .get(&id)?
            .arrivals
            .subscribe();
        let began = Instant::now();
        while began.elapsed() < limit() {
            self.peers.send(&PeerMessage::InventoryWanted(id));
            if let Ok(arrival) = timeout(REPEAT_AFTER, arrivals.changed()).await {
                arrival.ok()?;
                return self.observer().peer_inventory(id).cloned();
            }
        }
        None
    }

    /// Tells the observer the state of the files that the group's checks have examined.
    pub(super) async fn stamp_files(&self, id: GroupId) {
        let Some(files) = self.observer().examined_files(id).cloned() else {
            return;
        };
        if let Some(stamps) = self.inventories.inspector.stamp(files).await {
            self.observer().record_stamps(id, stamps);
        }
    }
}
