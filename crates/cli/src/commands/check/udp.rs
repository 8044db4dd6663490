//! Names the UDP sockets that a running service has bound to all addresses. Its answers may leave from the
//! node's own address, and a client that asked the service address drops them.

use std::collections::{BTreeMap, BTreeSet};
use systole_config::{Configuration, Diagnostic, FileKind, ResourceKind, Severity};
use systole_drivers::services::ports::EPHEMERAL;
use systole_host::machine::listening;
use systole_host::machine::processes::{ProcessStat, system_units};
use systole_protocol::text::clean;

const CODE: &str = "udp-on-all-addresses";

/// Returns a note for each such port. It is no warning, because many servers choose the right address.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let haresources = configuration.directory.join("haresources");
    let mut notes = Vec::new();
    for (unit, port) in wildcard_ports(&units_with_address(configuration)) {
        let text = format!(
            "{unit} listens on UDP port {port} of all addresses, so it may answer from this node's own, which \
             clients drop. Bind it to the service address, or make it answer from the address that was asked \
             (Unbound: `interface-automatic: yes`, OpenVPN: `multihome`)"
        );
        notes.push(Diagnostic::of_file(
            Severity::Note,
            CODE,
            FileKind::Haresources,
            &haresources,
            clean(&text, 1000),
        ));
    }
    notes
}

fn units_with_address(configuration: &Configuration) -> BTreeSet<&str> {
    let mut units = BTreeSet::new();
    for group in &configuration.groups {
        if group
            .resources
            .iter()
            .all(|it| it.kind != ResourceKind::Address)
        {
            continue;
        }
        for resource in &group.resources {
            if let ResourceKind::Systemd { unit } = &resource.kind {
                units.insert(unit.as_str());
            }
        }
    }
    units
}

fn wildcard_ports(units: &BTreeSet<&str>) -> BTreeSet<(String, u16)> {
    let mut sockets = BTreeMap::new();
    for (at, inode) in listening::udp_listeners() {
        if at.ip().is_unspecified() && at.port() < EPHEMERAL {
            sockets.insert(format!("socket:[{inode}]"), at.port());
        }
    }

    let mut ports = BTreeSet::new();
    for process in ProcessStat::all() {
        // The process may have exited.
        let Ok(cgroup) = std::fs::read_to_string(format!("/proc/{}/cgroup", process.pid)) else {
            continue;
        };
        let Some(unit) = system_units(&cgroup)
            .into_iter()
            .find(|it| units.contains(it))
        else {
            continue;
        };
        for file in listening::open_files(process.pid) {
            ports.extend(sockets.get(&file).map(|port| (unit.to_owned(), *port)));
        }
    }
    ports
}
