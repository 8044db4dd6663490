//! Restores routes whose source is a service address, as set by scripts such as IPsrcaddr.
//!
//! The kernel removes these routes with the address. If the script was not stopped first, they are
//! restored without that source, or the node would lose its connectivity.

use crate::network::error::NetworkError;
use crate::network::kernel::{self, netlink};
use crate::network::reporter::NetworkReporter;
use crate::network::snapshot::v4;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use systole_config::address::AddressSpec;
use systole_host::state;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::addresses::Subnet;
use systole_sys::netlink::{AddOutcome, NextHop, SourceRoute};

/// The file in the run directory that lists the routes, because addresses may expire while no
/// daemon runs.
const FILE: &str = "routes";

/// The known routes whose source is a service address.
#[derive(Debug)]
pub struct SourceRoutes {
    known: Vec<SourceRoute>,
    run_dir: Option<PathBuf>,
    reporter: NetworkReporter,
}

impl SourceRoutes {
    /// Starts without routes. They are persisted only after `recover`.
    pub fn new(reporter: NetworkReporter) -> SourceRoutes {
        SourceRoutes {
            known: Vec::new(),
            run_dir: None,
            reporter,
        }
    }

    /// Loads the routes saved by the daemon's previous run, and restores those whose source address
    /// has disappeared.
    pub fn recover(&mut self, run_dir: &Path) -> systole_io::files::Result<()> {
        let messages: Vec<Vec<u8>> =
            state::load_runtime(self.run_dir.insert(run_dir.to_owned()), FILE)?.unwrap_or_default();
        self.known = messages
            .iter()
            .filter_map(|message| SourceRoute::decode(message))
            .collect();
        self.restore(&self.known.iter().map(|route| route.source.into()).collect());
        Ok(())
    }

    /// Records the routes that use these addresses as their source.
    pub fn learn(&mut self, specs: &[AddressSpec]) {
        let ips = specs.iter().map(|spec| spec.ip).collect();
        let Ok(mut found) = routes_from(&ips) else {
            return;
        };
        // A subnet route that exists only because of the address need not be restored.
        found.retain(|route| route.router.is_some() || other_source(route).is_some());
        self.save([self.split(&ips).1, found].concat());
    }

    /// Forgets routes that their scripts have removed. Call this before releasing the addresses.
    pub fn forget_removed(&mut self, ips: &BTreeSet<IpAddr>) {
        let (theirs, others) = self.split(ips);
        if !theirs.is_empty()
            && let Ok(found) = routes_from(ips)
        {
            self.save(
                theirs
                    .into_iter()
                    .filter(|route| found.contains(route))
                    .chain(others)
                    .collect(),
            );
        }
    }

    /// Restores the routes of those `ips` that are no longer present.
    pub fn restore(&mut self, ips: &BTreeSet<IpAddr>) {
        let (mut theirs, others) = self.split(ips);
        if !theirs.is_empty()
            && let Ok(snapshot) = kernel::snapshot()
        {
            // Restore subnet routes first, because gateway routes depend on them.
            theirs.sort_by_key(|route| route.router.is_some());
            theirs
                .extract_if(.., |route| !snapshot.has_ip(route.source.into()))
                .for_each(|lost| self.put_back(&lost));
            self.save([others, theirs].concat());
        }
    }

    fn put_back(&self, route: &SourceRoute) {
        let &SourceRoute {
            to,
            prefix,
            router,
            index,
            source,
            ..
        } = route;
        let instead = other_source(route);
        let to = if prefix == 0 {
            "default".to_owned()
        } else {
            format!("{to}/{prefix}")
        };
        let next_hop = router.map_or(NextHop::Neighbour { index }, |router| NextHop::Router {
            index,
            router: router.into(),
        });
        let spelt = kernel::format_route(&to, next_hop);
        let lost = format!("the route {spelt} was removed with its source address {source}");
        match netlink(|netlink| netlink.add_route_from(route, instead)) {
            Ok(AddOutcome::New) => self.reporter.log(
                LogLevel::Warn,
                format!("{lost}; restored it without that source address. No action is needed"),
            ),
            Ok(AddOutcome::Already) => {}
            Err(why) => {
                let text = format!(
                    "{lost} and cannot be restored ({why}). To add it yourself, run: ip route add {spelt}"
                );
                self.reporter.log(LogLevel::Error, text);
            }
        }
    }

    /// Splits the known routes into those whose source address is in `ips`, and the rest.
    fn split(&self, ips: &BTreeSet<IpAddr>) -> (Vec<SourceRoute>, Vec<SourceRoute>) {
        self.known
            .iter()
            .cloned()
            .partition(|route| ips.contains(&route.source.into()))
    }

    fn save(&mut self, known: Vec<SourceRoute>) {
        if known != self.known
            && let Some(run_dir) = &self.run_dir
            && let Err(error) = state::save_runtime(
                run_dir,
                FILE,
                &known.iter().map(SourceRoute::message).collect::<Vec<_>>(),
            )
        {
            let file = run_dir.join(FILE);
            let text = format!(
                "cannot write {}: {error}. Until that is fixed, routes set by resource scripts will not be \
                 restored after a crash",
                file.display()
            );
            self.reporter.log(LogLevel::Warn, text);
        }
        self.known = known;
    }
}

fn routes_from(ips: &BTreeSet<IpAddr>) -> Result<Vec<SourceRoute>, NetworkError> {
    netlink(|netlink| {
        netlink.sourced_routes(&ips.iter().copied().filter_map(v4).collect::<Vec<_>>())
    })
}

/// Returns another local address that can be the source of a subnet route.
fn other_source(route: &SourceRoute) -> Option<Ipv4Addr> {
    let subnet = route.router.is_none().then_some(Subnet {
        index: route.index,
        first: route.to,
        prefix: route.prefix,
    })?;
    kernel::snapshot()
        .ok()?
        .within(subnet)
        .filter_map(|on| v4(on.ip))
        .find(|ip| *ip != route.source)
}

#[cfg(test)]
mod tests {
    //! Tests of restoring routes after their source address is removed.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::*;
    use crate::network::ServiceNetwork;
    use crate::network::testing::{logged, node, spec};
    use crate::reports::TaskReport;
    use crate::testing::{in_private_network, ip, veth_pair};
    use tokio::sync::mpsc::UnboundedReceiver;

    const DEFAULT: &str = "default via 10.9.0.2 dev left";
    const NEIGHBOURS: &str = "10.9.0.0/24 dev left proto kernel scope link src 10.9.0.1";

    /// Simulates a daemon start, which recovers the routes that the previous run saved in
    /// `run_dir`.
    fn incarnation(run_dir: &Path) -> (ServiceNetwork, UnboundedReceiver<TaskReport>) {
        let (network, reports) = node(None);
        network
            .addresses
            .lock()
            .source_routes
            .recover(run_dir)
            .unwrap();
        (network, reports)
    }

    /// Changes the routes as Debian's IPsrcaddr does.
    fn script_starts() {
        ip("route replace 10.9.0.0/24 dev left proto kernel src 10.9.0.7");
        ip("route change default via 10.9.0.2 dev left src 10.9.0.7");
    }

    fn routes() -> Vec<String> {
        ip("route show")
            .lines()
            .map(|line| line.trim().to_owned())
            .collect()
    }

    #[test]
    fn routes_from_an_address_that_goes_without_its_script_are_back() {
        in_private_network(|| async {
            veth_pair();
            ip("route add default via 10.9.0.2");
            let run_dir = tempfile::tempdir().unwrap();
            let specs = [spec("10.9.0.7/24/left")];
            let (network, mut reports) = incarnation(run_dir.path());
            network.take(&specs).await.unwrap();
            script_starts();
            network.addresses.lock().source_routes.learn(&specs);
            network.release(&specs).unwrap();
            assert_eq!(routes(), [DEFAULT, NEIGHBOURS]);
            let lines = logged(&mut reports);
            assert!(
                lines.iter().any(|text| text.contains(
                    "default via 10.9.0.2 dev left was removed with its source address 10.9.0.7"
                )),
                "{lines:?}"
            );
            // The address disappears while no daemon is running.
            network.take(&specs).await.unwrap();
            script_starts();
            network.addresses.lock().source_routes.learn(&specs);
            drop(network);
            ip("addr del 10.9.0.7/24 dev left");
            assert_eq!(
                routes(),
                Vec::<String>::new(),
                "this is what the kernel does"
            );
            let (network, mut reports) = incarnation(run_dir.path());
            assert_eq!(routes(), [DEFAULT, NEIGHBOURS]);
            assert_eq!(logged(&mut reports).len(), 2);
            drop(network);
            assert_eq!(
                logged(&mut incarnation(run_dir.path()).1),
                Vec::<String>::new(),
                "it is told once"
            );
        });
    }

    #[test]
    fn route_removed_by_its_script_is_not_restored() {
        in_private_network(|| async {
            veth_pair();
            let run_dir = tempfile::tempdir().unwrap();
            let specs = [spec("10.9.0.7/24/left")];
            let (network, mut reports) = incarnation(run_dir.path());
            network.take(&specs).await.unwrap();
            ip("route add 172.16.0.0/16 via 10.9.0.2 src 10.9.0.7");
            network.addresses.lock().source_routes.learn(&specs);
            ip("route del 172.16.0.0/16");
            network.release(&specs).unwrap();
            assert_eq!(
                (routes(), logged(&mut reports)),
                (vec![NEIGHBOURS.to_owned()], vec![])
            );
            assert_eq!(
                logged(&mut incarnation(run_dir.path()).1),
                [""; 0],
                "nor does the next daemon put it back"
            );
        });
    }
}
