//! Recognises a new service address that is an address of the node itself. A standby would delete
//! it, and a remote server would then need its console.

use crate::state::accepted;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use systole_config::diagnostic::codes;
use systole_config::{
    Configuration, Diagnostic, FileKind, InterfaceFact, LinkConfig, Severity, plain_text,
    service_addresses_in,
};

/// A new service address that an interface has already.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PresentAddress {
    pub ip: IpAddr,
    pub interface: String,
    /// The node would be unreachable on that interface without it. Any other address may have been
    /// added for the service, by hand or by another cluster manager.
    pub is_essential: bool,
}

impl PresentAddress {
    /// Describes the problem with an essential address.
    pub fn diagnostic(&self, configuration: &Configuration) -> Diagnostic {
        let message = format!(
            "{} is the address of {} itself, on {}, and the node will remove it as a standby",
            self.ip, configuration.core.me, self.interface
        );
        let path = configuration.directory.join("haresources");
        Diagnostic::of_file(
            Severity::Warning,
            codes::OWN_ADDRESS,
            FileKind::Haresources,
            &path,
            message,
        )
        .note("write a free address into haresources")
    }
}

/// Returns the service addresses that this node has, although its daemon has not run with them.
pub fn find(
    configuration: &Configuration,
    interfaces: &[InterfaceFact],
    state_dir: &Path,
) -> Vec<PresentAddress> {
    let previous = accepted::text(state_dir, "haresources").and_then(|text| plain_text(&text));
    let known = service_addresses_in(previous.unwrap_or_default().as_bytes());
    let services: BTreeSet<IpAddr> = configuration.service_addresses().into_iter().collect();

    let mut present = Vec::new();
    for interface in interfaces {
        let (moving, staying): (Vec<IpAddr>, Vec<IpAddr>) = interface
            .networks
            .iter()
            .map(|(ip, _)| *ip)
            .filter(|ip| !known.contains(ip) && !is_link_local(*ip))
            .partition(|ip| services.contains(ip));

        for ip in moving {
            // Before the first start, Heartbeat or keepalived may have an address on an interface
            // that has no other. Heartbeats over it show that the node needs one there.
            let is_used = !known.is_empty() || sends_heartbeats(configuration, &interface.name, ip);
            let has_other = staying.iter().any(|own| own.is_ipv4() == ip.is_ipv4());
            present.push(PresentAddress {
                ip,
                interface: interface.name.clone(),
                is_essential: interface.reaches_other_hosts && is_used && !has_other,
            });
        }
    }
    present
}

/// Returns a warning for each service address that the node cannot do without.
pub fn warnings(
    configuration: &Configuration,
    interfaces: &[InterfaceFact],
    state_dir: &Path,
) -> Vec<Diagnostic> {
    find(configuration, interfaces, state_dir)
        .iter()
        .filter(|address| address.is_essential)
        .map(|address| address.diagnostic(configuration))
        .collect()
}

/// Returns whether this is the kind of IPv6 address that every interface has.
pub fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

fn sends_heartbeats(configuration: &Configuration, interface: &str, ip: IpAddr) -> bool {
    let uses_family = |link: &&LinkConfig| match link {
        LinkConfig::Ucast6 { host, .. } => ip.is_ipv6() && !host.parse().is_ok_and(is_link_local),
        LinkConfig::Bcast { .. } | LinkConfig::Mcast { .. } | LinkConfig::Ucast { .. } => {
            ip.is_ipv4()
        }
        LinkConfig::Mcast6 { .. } | LinkConfig::Serial { .. } => false,
    };
    configuration
        .links
        .iter()
        .filter(uses_family)
        .any(|link| link.device() == Some(interface))
}
