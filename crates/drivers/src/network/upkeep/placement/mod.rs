//! Reports to the heart process which interfaces each group needs, and where the node's own addresses have changed.

use crate::network::kernel;
use crate::network::reporter::NetworkReporter;
use crate::network::snapshot::NetworkSnapshot;
use crate::work::TaskReport;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use systole_config::address::AddressSpec;
use systole_protocol::bridge::LogLevel;
use systole_sys::netlink::KernelEvent;
use systole_types::GroupId;

/// The service addresses of each group.
pub type GroupAddresses = Vec<(GroupId, Vec<AddressSpec>)>;

/// The last reported interfaces and local addresses.
#[derive(Debug)]
pub struct InterfaceTracker {
    groups: GroupAddresses,
    services: Arc<BTreeSet<IpAddr>>,
    reported: BTreeMap<GroupId, TaskReport>,
    /// The machine's own addresses with their prefixes, by the name of the interface.
    own: BTreeMap<String, BTreeSet<(IpAddr, u8)>>,
    reporter: NetworkReporter,
}

impl InterfaceTracker {
    /// Sends the first report immediately, so that it arrives before the hands process reports ready.
    pub fn new(groups: GroupAddresses, services: Arc<BTreeSet<IpAddr>>, reporter: NetworkReporter) -> InterfaceTracker {
        let mut placement =
            InterfaceTracker { groups, services, reported: BTreeMap::new(), own: BTreeMap::new(), reporter };
        placement.update();
        placement
    }

    /// Whether the event can change a group's interfaces. Adding or removing a service address cannot.
    pub fn depends_on(&self, event: &KernelEvent) -> bool {
        !matches!(event, KernelEvent::AddressAdded(on) | KernelEvent::AddressGone(on) if self.services.contains(&on.ip))
    }

    /// Reads the current state and reports what has changed.
    pub fn update(&mut self) {
        let Ok(snapshot) = kernel::snapshot() else { return };
        for (group, specs) in &self.groups {
            let report = place(*group, specs, &snapshot);
            if self.reported.insert(*group, report.clone()).as_ref() != Some(&report) {
                if let TaskReport::Placed { lacks: Some(why), .. } = &report {
                    self.reporter.log(
                        LogLevel::Warn,
                        format!("{why}. This node cannot run the group of this address until that is fixed"),
                    );
                }
                self.reporter.send(report);
            }
        }
        let before = std::mem::take(&mut self.own);
        for interface in snapshot.interfaces {
            let all = snapshot.addresses.iter().filter(|on| on.index == interface.index);
            let own = all.filter(|on| !self.services.contains(&on.ip)).map(|on| (on.ip, on.prefix)).collect();
            if before.get(&interface.name) != Some(&own) {
                self.reporter.send(TaskReport::Readdressed(interface.name.clone()));
            }
            self.own.insert(interface.name, own);
        }
    }
}

/// Reports a group's interfaces: those that have its addresses, or would get them.
fn place(group: GroupId, specs: &[AddressSpec], snapshot: &NetworkSnapshot) -> TaskReport {
    let mut interfaces = Vec::new();
    let mut lacks = None;
    for spec in specs {
        match snapshot.find(spec).next().map_or_else(|| snapshot.place(spec), |on| Ok(on.address())) {
            Ok(place) => {
                let name = snapshot.interface(place.index).map(|interface| &interface.name);
                interfaces.extend(name.filter(|name| !interfaces.contains(*name)).cloned());
            }
            Err(why) => lacks = lacks.or_else(|| Some(why.to_string())),
        }
    }
    TaskReport::Placed { group, interfaces, lacks }
}

#[cfg(test)]
mod tests;
