//! Fixtures for network tests: a node with its reports, and a host at the far end of a veth pair.
#![allow(clippy::unwrap_used)]

use super::ServiceNetwork;
use crate::reports::TaskReport;
use crate::testing::{block_until, ip};
use std::time::Duration;
use systole_config::address::AddressSpec;
use systole_lab::{Namespace, StopSignal};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Parses an address as written in haresources.
pub fn spec(word: &str) -> AddressSpec {
    AddressSpec::parse(&[word.to_owned()]).unwrap()
}

/// Creates a node whose service addresses are 10.9.0.50 to 10.9.0.99.
pub fn node(lifetime_s: Option<u32>) -> (ServiceNetwork, UnboundedReceiver<TaskReport>) {
    let (sender, reports) = unbounded_channel();
    (
        ServiceNetwork::new(
            (50..100).map(|n| [10, 9, 0, n].into()).collect(),
            lifetime_s,
            sender,
        ),
        reports,
    )
}

/// The lines of the log since the last call.
pub fn logged(reports: &mut UnboundedReceiver<TaskReport>) -> Vec<String> {
    let text = |report| {
        if let TaskReport::Log { text, .. } = report {
            Some(text)
        } else {
            None
        }
    };
    std::iter::from_fn(|| reports.try_recv().ok())
        .filter_map(text)
        .collect()
}

/// A host that owns the veth end `right`.
#[derive(Debug)]
pub struct FarHost(pub Namespace);

impl FarHost {
    /// Moves `right` into a new namespace and adds `addresses`, each with its prefix length.
    pub fn with(addresses: &[&str]) -> FarHost {
        let far = FarHost(Namespace::network(&StopSignal::new().unwrap()).unwrap());
        ip(&format!("link set right netns {}", far.0.pid()));
        far.run("ip link set lo up; ip link set right up");
        // The kernel silently drops frames until both ends of the veth pair are up.
        block_until("both ends are up", || {
            ip("-o link show left").contains("state UP")
                && far.run("ip -o link show right").contains("state UP")
        });
        addresses.iter().for_each(|address| far.add(address));
        far
    }

    /// Adds an address with its prefix length, and blocks until the kernel answers for it, which
    /// for IPv6 takes a moment.
    pub fn add(&self, address: &str) {
        self.run(&format!(
            "ip addr add {address} dev right {}",
            if address.contains(':') { "nodad" } else { "" }
        ));
        let local_route = format!("local {} ", address.split('/').next().unwrap());
        block_until("the address is in use", || {
            self.run("ip route show table all").contains(&local_route)
        });
    }

    /// Runs a shell command on the host and returns its output. Panics if it fails.
    pub fn run(&self, line: &str) -> String {
        let output = self.0.run(&["sh", "-c", line], Duration::from_secs(60));
        output.unwrap().ok(line).unwrap().out
    }
}
