//! Remembers which service ports this node's firewall has admitted at the node's own address.
//!
//! Only a change is a fault, because a rule may admit a port at the service address alone. The record
//! is saved, because firewall rules often take effect at a reboot.

use crate::Observer;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use systole_protocol::RunEvidence;
use systole_types::GroupId;
use systole_types::readiness::service::{ServiceResponse, ServiceResults};

/// The ports that have answered at this node's own address, such as `192.0.2.2:80`.
pub type AdmittedPorts = BTreeMap<String, PortAdmission>;

/// The last result for a port that has answered at least once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PortAdmission {
    Admitted,
    Dropped,
}

/// The service ports that a standby's firewall drops at the standby's own address.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DroppedPorts {
    /// They have answered before, so the firewall has changed.
    pub closed: Vec<String>,
    /// A rule may admit them only at the service address, where no client has reached this node yet.
    pub unproven: Vec<String>,
}

impl Observer {
    /// Records how this standby's own addresses have answered the active node.
    pub fn record_firewall(
        &mut self,
        group: GroupId,
        results: Vec<(IpAddr, ServiceResults)>,
    ) -> DroppedPorts {
        let mut dropped = DroppedPorts::default();
        if results.is_empty() || !self.groups.contains_key(&group) {
            return dropped;
        }

        let was_reached = self.has_run(group, &self.settings.me, RunEvidence::Reached);
        let earlier = self.saved.firewalls.remove(&group).unwrap_or_default();
        let mut ports = AdmittedPorts::new();
        for (ip, responses) in results {
            for (target, response) in responses {
                let name = target.at(ip);
                let admission = match (response, earlier.get(&name)) {
                    (ServiceResponse::Silent, Some(_)) => PortAdmission::Dropped,
                    (ServiceResponse::Silent, None) if !was_reached => {
                        dropped.unproven.push(name);
                        continue;
                    }
                    (ServiceResponse::Silent | ServiceResponse::Unsent, None) => continue,
                    (ServiceResponse::Unsent, Some(known)) => *known,
                    _ => PortAdmission::Admitted,
                };

                if admission == PortAdmission::Dropped {
                    dropped.closed.push(name.clone());
                }
                ports.insert(name, admission);
            }
        }
        self.saved.firewalls.insert(group, ports);
        dropped
    }

    /// Forgets the dropped ports, because clients have reached the group here nevertheless.
    pub(crate) fn excuse_dropped_ports(&mut self, group: GroupId) {
        if let Some(ports) = self.saved.firewalls.get_mut(&group) {
            ports.retain(|_, admission| *admission == PortAdmission::Admitted);
        }
    }
}
