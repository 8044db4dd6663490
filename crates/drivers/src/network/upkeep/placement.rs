//! Reports to the heart process which interfaces each group needs, and where the node's own
//! addresses have changed.

use crate::network::kernel;
use crate::network::reporter::NetworkReporter;
use crate::network::service_addresses::ServiceAddresses;
use crate::network::snapshot::NetworkSnapshot;
use crate::reports::TaskReport;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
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
    services: ServiceAddresses,
    reported: BTreeMap<GroupId, TaskReport>,
    /// The machine's own addresses with their prefixes, by the name of the interface.
    own: BTreeMap<String, BTreeSet<(IpAddr, u8)>>,
    reporter: NetworkReporter,
}

impl InterfaceTracker {
    /// Sends the first report immediately, so that it arrives before the hands process reports
    /// ready.
    pub fn new(
        groups: GroupAddresses,
        services: ServiceAddresses,
        reporter: NetworkReporter,
    ) -> InterfaceTracker {
        let mut placement = InterfaceTracker {
            groups: Vec::new(),
            services,
            reported: BTreeMap::new(),
            own: BTreeMap::new(),
            reporter,
        };
        placement.regroup(groups);
        placement
    }

    /// Follows other groups, and reports their interfaces at once.
    pub fn regroup(&mut self, mut groups: GroupAddresses) {
        // A group that has lost its last address must be reported as needing no interface.
        groups.retain(|(group, specs)| !specs.is_empty() || self.reported.contains_key(group));
        let remaining: BTreeSet<_> = groups.iter().map(|(group, _)| *group).collect();
        self.reported.retain(|group, _| remaining.contains(group));

        self.groups = groups;
        self.update();
    }

    /// Whether the event can change a group's interfaces. Adding or removing a service address
    /// cannot.
    pub fn depends_on(&self, event: &KernelEvent) -> bool {
        !matches!(event, KernelEvent::AddressAdded(on) | KernelEvent::AddressGone(on) if self.services.contains(&on.ip))
    }

    /// Reads the current state and reports what has changed.
    pub fn update(&mut self) {
        let Ok(snapshot) = kernel::snapshot() else {
            return;
        };
        for (group, specs) in &self.groups {
            let report = locate(*group, specs, &snapshot);
            if self.reported.insert(*group, report.clone()).as_ref() != Some(&report) {
                if let TaskReport::Placed {
                    lacks: Some(why), ..
                } = &report
                {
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
            let all = snapshot
                .addresses
                .iter()
                .filter(|on| on.index == interface.index);
            let own = all
                .filter(|on| !self.services.contains(&on.ip))
                .map(|on| (on.ip, on.prefix))
                .collect();
            if before.get(&interface.name) != Some(&own) {
                self.reporter
                    .send(TaskReport::Readdressed(interface.name.clone()));
            }
            self.own.insert(interface.name, own);
        }
    }
}

/// Reports a group's interfaces: those that have its addresses, or would get them.
fn locate(group: GroupId, specs: &[AddressSpec], snapshot: &NetworkSnapshot) -> TaskReport {
    let mut interfaces = Vec::new();
    let mut lacks = None;
    for spec in specs {
        match snapshot
            .find(spec)
            .next()
            .map_or_else(|| snapshot.locate(spec), |on| Ok(on.address()))
        {
            Ok(placement) => {
                let name = snapshot
                    .interface(placement.index)
                    .map(|interface| &interface.name);
                interfaces.extend(name.filter(|name| !interfaces.contains(*name)).cloned());
            }
            Err(why) => lacks = lacks.or_else(|| Some(why.to_string())),
        }
    }
    TaskReport::Placed {
        group,
        interfaces,
        lacks,
    }
}

#[cfg(test)]
mod tests {
    //! Tests of `placement`, with interfaces of a private network that come, go and are renamed.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::*;
    use crate::network::testing::{node, spec};
    use crate::testing::{in_private_network, ip, veth_pair};
    use tokio::sync::mpsc::UnboundedReceiver;

    /// Waits for the next report on a group: its interfaces, or the reason why one is missing.
    async fn next(
        reports: &mut UnboundedReceiver<TaskReport>,
        of: GroupId,
    ) -> Result<Vec<String>, String> {
        loop {
            match reports.recv().await.unwrap() {
                TaskReport::Placed {
                    group,
                    interfaces,
                    lacks: None,
                } if group == of => return Ok(interfaces),
                TaskReport::Placed {
                    group,
                    lacks: Some(why),
                    ..
                } if group == of => return Err(why),
                _ => {}
            }
        }
    }

    #[test]
    fn an_address_finds_its_place_whenever_that_comes_and_keeps_to_it() {
        in_private_network(|| async {
            veth_pair();
            let [late, vlan] = ["late", "vlan"].map(GroupId::of_key);
            let groups = vec![
                (late, vec![spec("10.8.0.50")]),
                (vlan, vec![spec("10.9.0.60/24/left.5")]),
            ];
            let (network, mut reports) = node(None);
            let _watchers = network.watch(groups, vec![], |_| None);
            assert!(
                next(&mut reports, late)
                    .await
                    .unwrap_err()
                    .contains("no interface is in this subnet")
            );
            assert!(
                next(&mut reports, vlan)
                    .await
                    .unwrap_err()
                    .contains("there is no interface left.5")
            );
            ip("link add left.5 type veth peer name other");
            assert_eq!(
                next(&mut reports, vlan).await,
                Ok(vec!["left.5".to_owned()])
            );
            ip("addr add 10.8.0.1/24 dev left");
            assert_eq!(next(&mut reports, late).await, Ok(vec!["left".to_owned()]));
            // A present address keeps its interface when a better match appears.
            network.take(&[spec("10.8.0.50")]).await.unwrap();
            ip("link set right up");
            ip("addr add 10.8.0.2/25 dev right");
            ip("link set left name lan0");
            assert_eq!(next(&mut reports, late).await, Ok(vec!["lan0".to_owned()]));
            ip("link del left.5");
            assert!(next(&mut reports, vlan).await.is_err());
        });
    }

    #[test]
    fn only_changes_of_this_nodes_own_addresses_are_told() {
        in_private_network(|| async {
            veth_pair();
            let (network, mut reports) = node(None);
            let specs = [spec("10.9.0.50")];
            let groups = vec![(GroupId::of_key("web"), specs.to_vec())];
            let _watchers = network.watch(groups, vec![], |_| None);
            let mut readdressed = async || {
                loop {
                    if let TaskReport::Readdressed(name) = reports.recv().await.unwrap() {
                        return name;
                    }
                }
            };
            // The first report lists every interface.
            let mut first = [
                readdressed().await,
                readdressed().await,
                readdressed().await,
            ];
            first.sort();
            assert_eq!(first, ["left", "lo", "right"]);
            network.take(&specs).await.unwrap();
            ip("addr add 10.7.0.1/24 dev right");
            assert_eq!(readdressed().await, "right");
        });
    }
}
