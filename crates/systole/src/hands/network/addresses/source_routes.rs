//! Routes whose source is a held address, as scripts like IPsrcaddr set them. The kernel removes them with the address. If the
//! script was not stopped first, they are put back without that source, or this machine would reach nobody.
//! Not here: routes that another program removes (upkeep/routes.rs).

use crate::bridge::Level;
use crate::hands::network::kernel::{self, netlink};
use crate::hands::network::reporter::Reporter;
use crate::hands::network::snapshot::{Subnet, v4};
use crate::state;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use systole_config::address::AddressSpec;
use systole_sys::netlink::{Added, Sourced, Way};

/// In the run directory, for the next daemon. The addresses may expire while none runs.
const FILE: &str = "routes";

#[derive(Debug)]
pub struct SourceRoutes {
    known: Vec<Sourced>,
    run_dir: Option<PathBuf>,
    reporter: Reporter,
}

impl SourceRoutes {
    pub fn new(reporter: Reporter) -> SourceRoutes {
        SourceRoutes { known: Vec::new(), run_dir: None, reporter }
    }

    /// Reads what the last daemon wrote down, and puts back what has gone with its address since.
    pub fn recover(&mut self, run_dir: &Path) {
        let messages: Vec<Vec<u8>> = state::left(self.run_dir.insert(run_dir.to_owned()), FILE).unwrap_or_default();
        self.known = messages.iter().filter_map(|message| Sourced::decode(message)).collect();
        self.restore(&self.known.iter().map(|route| route.source.into()).collect());
    }

    /// A script runs on these addresses, and may have set routes.
    pub fn learn(&mut self, specs: &[AddressSpec]) {
        let ips = specs.iter().map(|spec| spec.ip).collect();
        let Ok(mut found) = routes_from(&ips) else { return };
        // A route that the kernel made with the address may go with it.
        found.retain(|route| route.router.is_some() || other_source(route).is_some());
        self.save([self.split(&ips).1, found].concat());
    }

    /// Before the addresses are released: forgets the routes that their scripts have removed in good order.
    pub fn forget_removed(&mut self, ips: &BTreeSet<IpAddr>) {
        let (theirs, others) = self.split(ips);
        if !theirs.is_empty()
            && let Ok(found) = routes_from(ips)
        {
            self.save(theirs.into_iter().filter(|route| found.contains(route)).chain(others).collect());
        }
    }

    /// Puts back what the kernel has removed with those of the addresses that are gone.
    pub fn restore(&mut self, ips: &BTreeSet<IpAddr>) {
        let (mut theirs, others) = self.split(ips);
        if !theirs.is_empty()
            && let Ok(snapshot) = kernel::snapshot()
        {
            // A route through a router needs the route to the neighbours.
            theirs.sort_by_key(|route| route.router.is_some());
            theirs.extract_if(.., |route| !snapshot.has_ip(route.source.into())).for_each(|lost| self.put_back(&lost));
            self.save([others, theirs].concat());
        }
    }

    fn put_back(&self, route: &Sourced) {
        let (&Sourced { to, prefix, router, index, source, .. }, instead) = (route, other_source(route));
        let to = if prefix == 0 { "default".to_owned() } else { format!("{to}/{prefix}") };
        let way = router.map_or(Way::Neighbour { index }, |router| Way::Router { index, router: router.into() });
        let spelt = kernel::spell_route(&to, way);
        let lost = format!("the route {spelt} went away with {source}, its source");
        match netlink(|netlink| netlink.add_route_from(route, instead)) {
            Ok(Added::New) => self.reporter.log(Level::Warn, format!("{lost}; it is put back without")),
            Ok(Added::Already) => {}
            Err(why) => {
                let text = format!("{lost}, and cannot be put back ({why}); do so by hand: ip route add {spelt}");
                self.reporter.log(Level::Error, text);
            }
        }
    }

    /// The known routes from these addresses, and all others.
    fn split(&self, ips: &BTreeSet<IpAddr>) -> (Vec<Sourced>, Vec<Sourced>) {
        self.known.iter().cloned().partition(|route| ips.contains(&route.source.into()))
    }

    fn save(&mut self, known: Vec<Sourced>) {
        if let Some(run_dir) = self.run_dir.as_ref().filter(|_| known != self.known)
            && let Err(error) = state::leave(run_dir, FILE, &known.iter().map(Sourced::message).collect::<Vec<_>>())
        {
            let file = run_dir.join(FILE);
            let text = format!("{}: {error}; routes that scripts set are not put back after a crash", file.display());
            self.reporter.log(Level::Warn, text);
        }
        self.known = known;
    }
}

fn routes_from(ips: &BTreeSet<IpAddr>) -> Result<Vec<Sourced>, String> {
    netlink(|netlink| netlink.sourced_routes(&ips.iter().copied().filter_map(v4).collect::<Vec<_>>()))
}

/// For a route to neighbours: another address of this machine in their network.
fn other_source(route: &Sourced) -> Option<Ipv4Addr> {
    let subnet =
        route.router.is_none().then_some(Subnet { index: route.index, first: route.to, prefix: route.prefix })?;
    kernel::snapshot().ok()?.within(subnet).filter_map(|on| v4(on.ip)).find(|ip| *ip != route.source)
}

#[cfg(test)]
mod tests;
