//! What happens to the single services and addresses of a running group, apart from a crash.

use super::machine::ServiceTrouble;
use crate::world::SimWorld;
use std::collections::BTreeSet;
use systole_config::{Resource, ResourceKind};
use systole_supervisor::addresses::{GroupAudit, LossCause, LossResponse};
use systole_supervisor::groups::{AgentStatus, MemberRef};
use systole_types::Input;

/// The word in haresources of the one replicated service.
pub const DATABASE: &str = "mariadb-replica";

impl SimWorld {
    pub(super) fn has_hung_disk(&self, index: usize) -> bool {
        self.nodes[index].disk_faults.hangs > 0
    }

    /// Lets the monitors notice that the disk has begun or ceased to hang.
    pub(crate) fn disk_changed(&mut self, index: usize) {
        if self.has_haresources() {
            self.wake_waiting_tasks(index);
        }
    }

    /// Only the driver of a database notices a hung disk.
    pub(super) fn service_status(&self, index: usize, member: MemberRef) -> AgentStatus {
        let hands = &self.nodes[index].hands;
        if !hands.runs(member) {
            return AgentStatus::Stopped;
        }
        if self.has_hung_disk(index) && hands.word_of(member) == DATABASE {
            return AgentStatus::Unknown("its disk hangs".to_owned());
        }
        AgentStatus::Running
    }

    /// Returns whether the node's database is a primary.
    pub fn runs_database(&self, index: usize) -> bool {
        self.nodes[index].hands.services.contains_key(DATABASE)
    }

    /// Restarts the primary as an administrator would. It comes up read-only.
    pub fn restart_database(&mut self, index: usize) {
        self.nodes[index]
            .hands
            .stopped_by_hand
            .insert(DATABASE.to_owned());
        self.excuse_crash(index, DATABASE);
        self.end_service(index, DATABASE, "is restarted by hand");
    }

    /// Gives one of the node's running resources a fault that suits its kind.
    pub fn trouble_any_resource(&mut self, index: usize) {
        let Some(haresources) = self.nodes[index].hands.in_use.clone() else {
            return;
        };
        let groups = haresources.groups().iter();
        let mut running: Vec<_> = groups.flat_map(|group| &group.resources).collect();
        running.retain(|resource| self.is_running(index, resource));
        let Some(resource) = running.get(self.random.index(running.len())) else {
            return;
        };

        let word = &resource.word;
        let is_mild = self.random.chance(500);
        match resource.kind {
            ResourceKind::Address => self.remove_address_by_hand(index, resource),
            ResourceKind::Compose if is_mild => {
                self.set_trouble(index, word, ServiceTrouble::WorkerCrashed)
            }
            ResourceKind::Systemd { .. } if is_mild => {
                self.nodes[index].hands.stopped_by_hand.insert(word.clone());
                self.excuse_crash(index, word);
                self.end_service(index, word, "is stopped by hand");
            }
            _ if resource.is_web_server() || resource.kind == ResourceKind::Compose => {
                self.excuse_crash(index, word);
                self.set_trouble(index, word, ServiceTrouble::Unresponsive);
            }
            // The next start of any service is killed, as by the OOM killer.
            _ => self.nodes[index].hands.kills_next_start = true,
        }
    }

    fn set_trouble(&mut self, index: usize, word: &str, trouble: ServiceTrouble) {
        self.log_resources(index, &format!("{word}: {trouble:?}"));
        if let Some(service) = self.nodes[index].hands.services.get_mut(word) {
            service.trouble = Some(trouble);
        }
        self.wake_waiting_tasks(index);
    }

    /// Removes an address as a network manager does. The kernel reports that at once, and an audit follows.
    fn remove_address_by_hand(&mut self, index: usize, resource: &Resource) {
        let Some(address) = resource.address() else {
            return;
        };
        let Some(slot) = self.slot_with(index, &address) else {
            return;
        };
        let (group, ip, now) = (self.plan.groups()[slot].id, address.ip, self.moment(index));
        self.log_resources(index, &format!("another program removes {ip}"));

        let node = &mut self.nodes[index];
        let upkeep = &mut node.hands.address_upkeep;
        let mut misplaced = BTreeSet::new();
        if upkeep.address_lost(ip, LossCause::Removed, true, now) != LossResponse::Restore {
            node.resources[slot].addresses.remove(&ip);
            misplaced.insert(ip);
        }
        let audit = GroupAudit {
            group,
            addresses: &[ip],
            misplaced: &misplaced,
            may_act: true,
        };
        let failure = upkeep.audit_active(audit, now);
        upkeep.end_audit();
        if let Some(failure) = failure {
            let why = failure.to_string();
            self.input(index, Input::ResourceFailed { group, why });
        }
    }
}
