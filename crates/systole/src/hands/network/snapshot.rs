//! Interfaces and addresses of this machine at one moment: where an address is, and where it would go.
//! Not here: reading them (kernel.rs), changing anything.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use systole_config::address::AddressSpec;
use systole_sys::netlink::{Address, AddressOn, Interface};

#[derive(Debug, Default)]
pub struct Snapshot {
    pub interfaces: Vec<Interface>,
    /// On each interface, primary addresses come before their secondaries.
    pub addresses: Vec<AddressOn>,
    /// Positions in `addresses`. Without them a thousand addresses would cost a million comparisons.
    positions: BTreeSet<(IpAddr, usize)>,
}

/// Addresses of one family on one interface. One socket can ask for all of them.
#[derive(Debug, Clone)]
pub struct Segment {
    pub interface: Interface,
    /// The first of the addresses, and the length of its prefix.
    pub first: IpAddr,
    pub prefix: u8,
    pub ips: Vec<IpAddr>,
}

/// An IPv4 network on the interface of that number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subnet {
    pub index: u32,
    pub first: Ipv4Addr,
    pub prefix: u8,
}

pub fn v4(ip: IpAddr) -> Option<Ipv4Addr> {
    if let IpAddr::V4(ip) = ip { Some(ip) } else { None }
}

impl Snapshot {
    pub fn new(interfaces: Vec<Interface>, addresses: Vec<AddressOn>) -> Snapshot {
        Snapshot { positions: addresses.iter().map(|on| on.ip).zip(0..).collect(), interfaces, addresses }
    }

    pub fn interface(&self, index: u32) -> Option<&Interface> {
        self.interfaces.iter().find(|interface| interface.index == index)
    }

    pub fn with_ip(&self, ip: IpAddr) -> impl Iterator<Item = &AddressOn> {
        self.positions.range((ip, 0)..(ip, usize::MAX)).filter_map(|(_, at)| self.addresses.get(*at))
    }

    pub fn has_ip(&self, ip: IpAddr) -> bool {
        self.with_ip(ip).next().is_some()
    }

    /// Where a service address is present, whatever its label or prefix. That is usually nowhere or at one place.
    pub fn find(&self, spec: &AddressSpec) -> impl Iterator<Item = &AddressOn> {
        let is_named = |index, name: &String| self.interface(index).is_some_and(|interface| interface.name == *name);
        self.with_ip(spec.ip).filter(move |on| spec.interface.as_ref().is_none_or(|name| is_named(on.index, name)))
    }

    pub fn has(&self, spec: &AddressSpec) -> bool {
        self.find(spec).next().is_some()
    }

    pub fn find_all<'a>(&self, specs: impl IntoIterator<Item = &'a AddressSpec>) -> Vec<Address> {
        specs.into_iter().flat_map(|spec| self.find(spec)).map(AddressOn::address).collect()
    }

    /// Seconds until the kernel removes the first of them. `None` if one is missing, unusable or permanent.
    pub fn lasting_s(&self, specs: &[AddressSpec]) -> Option<u32> {
        let left = specs.iter().map(|spec| match self.find(spec).collect::<Vec<_>>()[..] {
            [only] if !only.tentative => only.valid_s,
            _ => None,
        });
        left.min().flatten()
    }

    /// The usable addresses of an interface that belong to the machine itself.
    pub fn own(&self, index: u32, is_service: impl Fn(&IpAddr) -> bool) -> impl Iterator<Item = &AddressOn> {
        self.addresses.iter().filter(move |on| on.index == index && !on.tentative && !is_service(&on.ip))
    }

    pub fn within(&self, Subnet { index, first, prefix }: Subnet) -> impl Iterator<Item = &AddressOn> {
        let alike = self.addresses.iter().filter(move |on| (on.index, on.prefix) == (index, prefix));
        alike.filter(move |on| on.network_contains(first.into()))
    }

    /// Where a service address would go. What is not written comes from the interface whose network contains it.
    pub fn place(&self, spec: &AddressSpec) -> Result<Address, String> {
        let ip = spec.ip;
        let named = spec.interface.as_ref().map(|name| {
            let found = self.interfaces.iter().find(|interface| interface.name == *name);
            found.map(|interface| interface.index).ok_or_else(|| format!("{ip}: there is no interface {name}"))
        });
        let (index, prefix) = match (named.transpose()?, spec.prefix) {
            (Some(index), Some(prefix)) => (index, prefix),
            (named, prefix) => {
                let fits = |on: &&AddressOn| named.is_none_or(|index| on.index == index) && on.network_contains(ip);
                let rank = |on: &&AddressOn| (on.prefix, self.interface(on.index).is_some_and(|i| i.up));
                let network = self.addresses.iter().filter(fits).max_by_key(rank).ok_or_else(|| match named {
                    Some(_) => format!("{ip}: its network is not known; write {ip}/24, say"),
                    None => format!("{ip}: no interface here is in its network; write {ip}/24/eth0, say"),
                })?;
                (network.index, prefix.unwrap_or(network.prefix))
            }
        };
        // As the agent IPaddr2 has it. Networks of one or two addresses have no broadcast address.
        let last = v4(ip).filter(|_| prefix <= 30).map(|ip| Ipv4Addr::from_bits(ip.to_bits() | (u32::MAX >> prefix)));
        let label = self.interface(index).filter(|_| ip.is_ipv4()).and_then(|interface| spec.label_on(&interface.name));
        Ok(Address { index, ip, prefix, label, broadcast: spec.broadcast.or(last) })
    }

    pub fn place_all(&self, specs: &[AddressSpec]) -> Result<Vec<Address>, String> {
        specs.iter().map(|spec| self.place(spec)).collect()
    }

    /// Sorts addresses by interface and family, and keeps their order within each.
    pub fn segments(&self, places: &[Address]) -> Result<Vec<Segment>, String> {
        let (mut segments, mut seen) = (BTreeMap::new(), BTreeSet::new());
        for &Address { index, ip, prefix, .. } in places.iter().filter(|place| seen.insert((place.index, place.ip))) {
            let interface = self.interface(index).ok_or_else(|| format!("the interface of {ip} is gone"))?;
            let new = || Segment { interface: interface.clone(), first: ip, prefix, ips: Vec::new() };
            segments.entry((index, ip.is_ipv6())).or_insert_with(new).ips.push(ip);
        }
        Ok(segments.into_values().collect())
    }
}
