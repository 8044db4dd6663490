//! Fetches the inventory of each group from its active node, and reports how this standby differs
//! (decision 57). See `systole_drivers::probe::inventory` for the items.
//!
//! The standby asks, so each comparison is with a fresh inventory. A file that was removed on both nodes
//! is then never reported as missing.

mod findings;
mod periodic;
mod started;

pub use findings::subjects;
pub use periodic::InventoryCheck;

use super::parts::{Assembly, PART_PAUSE, split};
use super::{Readiness, TargetNotReady};
use crate::peer_messages::{PeerMessage, TextPart};
use crate::runner::GroupRunner;
use started::StartedSetups;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::probe::inventory;
use systole_drivers::probe::inventory::{GroupInventory, Inspector, NodeSetup};
use systole_drivers::probe::outcome::{CheckOutcome, CheckResult};
use systole_drivers::reports::TaskReport;
use systole_drivers::task::{Locked, Task};
use systole_protocol::RunEvidence;
use systole_protocol::bridge::LogLevel;
use systole_protocol::health::notes::{ClusterNotes, UnverifiedKind};
use systole_protocol::health::readiness::is_standby;
use systole_protocol::text::clean;
use systole_types::readiness::SafeguardHealth;
use systole_types::{ClusterStatus, GroupId, NodeName, NodeState};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The most differences of one group that are named. They must fit a datagram.
pub const DIFFERENCES_MAX: usize = 6;
const DIFFERENCE_BYTES: usize = 115;
/// The time for the active node to take and send an inventory.
const FETCH_TIMEOUT: Duration = Duration::from_secs(25);
/// The time for which a switchover waits for a new inventory, before it uses the last one.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

/// The inventories of all groups. Clones share them.
#[derive(Debug, Clone)]
pub struct Inventories {
    inspector: Arc<Inspector>,
    groups: Locked<BTreeMap<GroupId, GroupExchange>>,
    started: Locked<StartedSetups>,
}

#[derive(Debug)]
struct GroupExchange {
    runner: Arc<GroupRunner>,
    /// Takes and sends this node's inventory, for each peer that has asked.
    sending: BTreeMap<NodeName, Task>,
    incoming: Assembly,
    /// The last inventory of a peer.
    received: watch::Sender<Option<(NodeName, GroupInventory)>>,
    /// What each standby has found different, with the active node of that time.
    differences: BTreeMap<NodeName, (NodeName, Vec<String>)>,
    /// The private files that differed in the last comparison.
    private_differences: Vec<String>,
}

impl Inventories {
    /// Begins without groups.
    pub fn open(state_dir: &Path, reports: UnboundedSender<TaskReport>) -> Inventories {
        Inventories {
            inspector: Arc::default(),
            groups: Locked::default(),
            started: Locked::new(StartedSetups::open(state_dir, reports)),
        }
    }

    /// Takes over the runners of a configuration. An edited group keeps the peer's last inventory: after a
    /// failover, nothing else shows that a mount is missing here.
    pub fn configure(&self, runners: &[Arc<GroupRunner>]) {
        let mut groups = self.groups.lock();
        let mut before = std::mem::take(&mut *groups);
        for runner in runners {
            let group = match before.remove(&runner.id) {
                Some(group) if Arc::ptr_eq(&group.runner, runner) => group,
                edited
                    if runner
                        .agents()
                        .any(|(_, agent)| inventory::applies_to(agent)) =>
                {
                    GroupExchange {
                        runner: Arc::clone(runner),
                        sending: BTreeMap::new(),
                        incoming: Assembly::default(),
                        received: edited.map(|group| group.received).unwrap_or_default(),
                        differences: BTreeMap::new(),
                        private_differences: Vec::new(),
                    }
                }
                _ => continue,
            };
            groups.insert(runner.id, group);
        }
        self.started.lock().retain(|id| groups.contains_key(&id));
    }

    /// Returns whether any service of the group has an inventory.
    pub fn has_group(&self, id: GroupId) -> bool {
        self.groups.lock().contains_key(&id)
    }

    /// Handles a part of a peer's inventory.
    pub fn receive(&self, from: NodeName, part: TextPart) {
        let mut groups = self.groups.lock();
        let Some(group) = groups.get_mut(&part.group) else {
            return;
        };
        let Some(inventory) = group.incoming.add::<GroupInventory>(part) else {
            return;
        };
        group.received.send_replace(Some((from, inventory)));
    }

    fn received(&self, id: GroupId) -> Option<(NodeName, GroupInventory)> {
        self.groups.lock().get(&id)?.received.borrow().clone()
    }

    /// Records the setup with which a group has just started here. A drill is over before this node could
    /// take an inventory of its own, so the items are those of the peer.
    pub fn record_start(&self, id: GroupId) {
        let Some((_, inventory)) = self.received(id) else {
            self.started.lock().record_run(id, None);
            return;
        };
        let (inspector, started) = (Arc::clone(&self.inspector), self.started.clone());
        tokio::spawn(async move {
            let files = inventory.without_backends();
            let compared = inspector.compare(files, inventory::TIMEOUT).await;
            started
                .lock()
                .record_run(id, findings::own_setup(&compared));
        });
    }

    /// Returns the groups for which this node has changed since they ran here.
    pub fn changed_since_start(&self) -> BTreeSet<GroupId> {
        self.started.lock().changed().clone()
    }

    /// Waits up to `within` for a pending write.
    pub fn close(&self, within: Duration) {
        self.started.lock().close(within);
    }

    /// Forgets what the peers have used, for one group or for all. `systole cleanup` thereby ends the report
    /// of a mount that the active node has given up.
    pub fn forget(&self, id: Option<GroupId>) {
        for (_, group) in self
            .groups
            .lock()
            .iter_mut()
            .filter(|(of, _)| id.is_none_or(|id| id == **of))
        {
            group.received.send_replace(None);
        }
    }

    /// Logs what the status may not name, whenever that changes.
    fn log_private_differences(&self, runner: &GroupRunner, files: Vec<String>) {
        let mut groups = self.groups.lock();
        let Some(group) = groups.get_mut(&runner.id) else {
            return;
        };
        if !files.is_empty() && files != group.private_differences {
            let text = format!(
                "These private files of {} are missing or different on this node: {}",
                runner.label,
                files.join(", ")
            );
            runner.log(LogLevel::Info, text);
        }
        group.private_differences = files;
    }

    fn set_differences(&self, id: GroupId, standby: NodeName, active: NodeName, items: &[String]) {
        let items = items.iter().take(DIFFERENCES_MAX + 1);
        let items = items.map(|item| clean(item, DIFFERENCE_BYTES)).collect();
        if let Some(group) = self.groups.lock().get_mut(&id) {
            group.differences.insert(standby, (active, items));
        }
    }
}

impl Readiness {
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
        let started = self.inventories.started.clone();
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
            started.lock().record_run(id, Some(setup));

            for part in split(id, &inventory).unwrap_or_default() {
                sleep(PART_PAUSE).await;
                peers.send_to(&peer, &PeerMessage::Inventory(part));
            }
        });
        group.sending.insert(to, sending);
    }

    /// Handles a standby's result for a group that runs here.
    pub fn receive_differences(&self, from: NodeName, id: GroupId, items: &[String]) {
        self.inventories
            .set_differences(id, from, self.me.clone(), items);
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
        self.inventories
            .log_private_differences(runner, findings::private_differences(&compared));
        self.share_differences(runner.id, active, &findings::differences(known, &compared));
        let results = findings::of_comparison(runner, active, &compared);
        Some(runner.standby().record_all(results, Some(&runner.key)))
    }

    fn record_standby_setup(&self, runner: &GroupRunner, setup: NodeSetup) {
        let started = &self.inventories.started;
        let Some(item) = started.lock().record_standby(runner.id, setup) else {
            return;
        };
        let served = &self.evidence.lock().served;
        if served.has(runner.id, &self.me, RunEvidence::Started) {
            let text = format!(
                "The start of {} on this node is not verified until the next drill, because of a change to {item}.",
                runner.label
            );
            runner.log(LogLevel::Info, text);
        }
    }

    fn share_differences(&self, id: GroupId, active: &NodeName, items: &[String]) {
        self.inventories
            .set_differences(id, self.me.clone(), active.clone(), items);
        self.peers
            .send_to(active, &PeerMessage::Differences(id, items.to_vec()));
    }

    /// Looks for the mounts of the last inventory that a peer has sent.
    async fn check_mounts(&self, runner: &GroupRunner) -> Vec<CheckResult> {
        let Some((peer, inventory)) = self.inventories.received(runner.id) else {
            return findings::all_passed(runner);
        };
        let mounts = inventory.mounts();
        if mounts.is_empty() {
            return findings::all_passed(runner);
        }
        let compared = self
            .inventories
            .inspector
            .compare(mounts, inventory::TIMEOUT)
            .await;
        findings::of_comparison(runner, &peer, &compared)
    }

    /// Refuses a move to this node if the group would not find its data here.
    pub async fn check_mounts_afresh(&self, runner: &GroupRunner) -> Result<(), TargetNotReady> {
        // A share may have been added or given up since the last comparison, and after a boot there was none.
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
        let mut received = self
            .inventories
            .groups
            .lock()
            .get(&id)?
            .received
            .subscribe();
        self.peers.send(&PeerMessage::InventoryWanted(id));
        timeout(limit, received.changed()).await.ok()?.ok()?;

        let (_, inventory) = received.borrow().clone()?;
        Some(inventory)
    }

    /// Names what differs on each standby, and the peers that cannot compare.
    pub(super) fn add_inventory_notes(&self, status: &ClusterStatus, notes: &mut ClusterNotes) {
        let is_online = |name: &NodeName| {
            let mut nodes = status.nodes.iter();
            nodes.any(|node| node.name == *name && (node.me || node.state == NodeState::Active))
        };
        if self.inventories.groups.lock().is_empty() {
            return;
        }
        for (peer, facts) in &self.evidence.lock().facts.received {
            if !facts.observes && is_online(peer) {
                notes.add(UnverifiedKind::Inventory, peer);
            }
        }

        let groups = self.inventories.groups.lock();
        for group in &status.groups {
            let differences = groups.get(&group.group).map(|it| &it.differences);
            for (standby, (active, items)) in differences.into_iter().flatten() {
                if is_standby(group, standby)
                    && is_online(standby)
                    && group.active_nodes.contains(active)
                {
                    for item in items {
                        notes.add(UnverifiedKind::Difference, format!("{item} on {standby}"));
                    }
                }
            }
        }
    }
}
