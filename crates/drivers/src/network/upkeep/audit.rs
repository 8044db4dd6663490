//! Compares the wanted and the present service addresses every second, and does what
//! [`systole_supervisor::addresses`] decides about the differences.

use super::placement::GroupAddresses;
use crate::network::addresses::HeldAddresses;
use crate::network::drift::{AddressDrift, DesiredPresence};
use crate::network::error::NetworkError;
use crate::network::kernel;
use crate::reports::TaskReport;
use crate::task::Locked;
use crate::tick;
use std::net::IpAddr;
use systole_config::address::AddressSpec;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::addresses::{AddressFailure, GroupAudit, StrayResponse};
use systole_types::{GroupId, Input};

/// What the supervisor knows of a group on this node.
#[derive(Debug, Clone, Copy)]
pub struct GroupStanding {
    /// Something of the group runs here.
    pub is_here: bool,
    pub may_act: bool,
}

struct AuditedGroup {
    id: GroupId,
    specs: Vec<AddressSpec>,
    ips: Vec<IpAddr>,
    /// Why a stray address could not be removed, so that it is logged once.
    refused: Option<NetworkError>,
}

/// Runs the audit until the task is dropped.
pub async fn each_second(
    addresses: Locked<HeldAddresses>,
    configured: GroupAddresses,
    standing: impl Fn(GroupId) -> Option<GroupStanding>,
) {
    let mut groups = Vec::new();
    for (id, specs) in configured {
        if !specs.is_empty() {
            groups.push(AuditedGroup {
                id,
                ips: specs.iter().map(|spec| spec.ip).collect(),
                specs,
                refused: None,
            });
        }
    }

    while !groups.is_empty() {
        tick::next().await;
        audit_all(&mut groups, &mut addresses.lock(), &standing);
    }
}

fn audit_all(
    groups: &mut [AuditedGroup],
    addresses: &mut HeldAddresses,
    standing: &impl Fn(GroupId) -> Option<GroupStanding>,
) {
    let Ok(snapshot) = kernel::recent() else {
        return;
    };
    let mut inspected = Vec::new();
    for group in groups {
        if let Some(standing) = standing(group.id) {
            inspected.push((group, standing));
        }
    }

    let mut wanted: Vec<_> = addresses.wanted().collect();
    for (group, _) in inspected.iter().filter(|(_, standing)| !standing.is_here) {
        wanted.extend(
            group
                .specs
                .iter()
                .map(|spec| (spec, DesiredPresence::Elsewhere)),
        );
    }
    let drift = AddressDrift::between(wanted.into_iter(), &snapshot);

    for (group, standing) in inspected {
        group.audit(standing, &drift, addresses);
    }
    addresses.supervisor.end_audit();
}

impl AuditedGroup {
    fn audit(
        &mut self,
        standing: GroupStanding,
        drift: &AddressDrift,
        addresses: &mut HeldAddresses,
    ) {
        let now = addresses.clock.now();
        let found = GroupAudit {
            group: self.id,
            addresses: &self.ips,
            misplaced: if standing.is_here {
                &drift.missing
            } else {
                &drift.stray
            },
            may_act: standing.may_act,
        };

        if standing.is_here {
            if let Some(failure) = addresses.supervisor.audit_active(found, now) {
                self.report(failure, addresses);
            }
            return;
        }

        for response in addresses.supervisor.audit_standby(found, now) {
            match response {
                StrayResponse::Remove(ip) => self.remove_stray(ip, addresses),
                StrayResponse::Tolerate(ip) => {
                    let text = format!(
                        "{ip} is on this node, although its group does not run here. Systole removes it when \
                         maintenance ends"
                    );
                    addresses.reporter.log(LogLevel::Warn, text);
                }
                StrayResponse::GiveUp(failure) => {
                    let text = format!(
                        "{failure}. Find and stop that program. Systole will not remove the address again for 10 min"
                    );
                    addresses.reporter.log(LogLevel::Error, text);
                    self.report(failure, addresses);
                }
            }
        }
    }

    fn remove_stray(&mut self, ip: IpAddr, addresses: &mut HeldAddresses) {
        let mut specs = self.specs.clone();
        specs.retain(|spec| spec.ip == ip);

        let refused = addresses.release(&specs).err();
        match &refused {
            None => {
                let text = format!(
                    "another program added {ip} to this node, although its group does not run here; removed it. If \
                     this recurs, look for the address in the node's network configuration"
                );
                addresses.reporter.log(LogLevel::Warn, text);
            }
            Some(why) if refused != self.refused => {
                addresses.reporter.log(LogLevel::Error, why.to_string());
            }
            Some(_) => {}
        }
        self.refused = refused;
    }

    fn report(&self, failure: AddressFailure, addresses: &HeldAddresses) {
        let failed = Input::ResourceFailed {
            group: self.id,
            why: failure.to_string(),
        };
        addresses.reporter.send(TaskReport::Input(failed));
    }
}
