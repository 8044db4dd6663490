//! Finds the interface and subnet of a new service address, and chooses the heartbeat links.

use crate::commands::plan::network::{is_private, source_address};
use anyhow::{Context, Result, bail, ensure};
use std::fmt;
use std::net::IpAddr;
use systole_config::{AddressSpec, InterfaceFact};
use systole_drivers::network::kernel;
use systole_host::config_files::own_addresses::is_link_local;

/// A service address and its place on this machine. It is displayed as in haresources.
#[derive(Debug)]
pub struct ServiceAddress {
    ip: IpAddr,
    prefix: u8,
    interface: InterfaceFact,
    /// The operator has named the interface. Otherwise each node selects its own by subnet.
    is_pinned: bool,
}

impl fmt::Display for ServiceAddress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.ip, self.prefix)?;
        if self.is_pinned {
            write!(formatter, "/{}", self.interface.name)?;
        }
        Ok(())
    }
}

impl ServiceAddress {
    /// Parses `ADDRESS[/PREFIX[/INTERFACE]]`, and takes the missing parts from the subnet that
    /// contains the address.
    pub fn locate(text: &str, interfaces: &[InterfaceFact]) -> Result<ServiceAddress> {
        let spec = AddressSpec::parse(&[text.to_owned()])?;
        let ip = spec.ip;
        ensure!(
            spec.label.is_none() && spec.broadcast.is_none(),
            "write ADDRESS/PREFIX/INTERFACE; you can add a label or a broadcast address to haresources later"
        );
        if let Some(interface) = interface_with(ip, interfaces) {
            return ServiceAddress::in_use(&spec, interface);
        }
        let interface = choose_interface(&spec, interfaces)?.clone();
        let subnet = interface.subnet_of(ip);
        let Some(prefix) = spec.prefix.or(subnet.map(|(_, prefix)| prefix)) else {
            bail!(
                "{ip} is in no subnet of {0}; write {ip}/PREFIX/{0}",
                interface.name
            );
        };
        if let (IpAddr::V4(ip), ..=30) = (ip, prefix) {
            let host_mask = u32::MAX >> prefix;
            ensure!(
                (1..host_mask).contains(&(ip.to_bits() & host_mask)),
                "{ip} is the network or broadcast address of its subnet; choose another one"
            );
        }
        Ok(ServiceAddress {
            ip,
            prefix,
            interface,
            is_pinned: spec.interface.is_some(),
        })
    }

    /// Completes a bare address among the services, if it is in use here, or floats outside all subnets.
    /// Otherwise the peer might find no interface for it, or give it another prefix.
    pub fn further(
        resource: &str,
        has_route: bool,
        interfaces: &[InterfaceFact],
    ) -> Option<ServiceAddress> {
        let text = resource.strip_prefix("IPaddr2::").unwrap_or(resource);
        let spec = AddressSpec::parse(&[text.to_owned()]).ok()?;
        let ip = spec.ip;
        if interface_with(ip, interfaces).is_some() {
            return ServiceAddress::locate(text, interfaces).ok();
        }
        if !has_route || spec.interface.is_some() || interfaces.iter().any(|it| it.holds(ip)) {
            return None;
        }
        Some(ServiceAddress {
            ip,
            prefix: spec.prefix.unwrap_or(if ip.is_ipv4() { 32 } else { 128 }),
            interface: own_end(ip, interfaces).ok()?.0.clone(),
            is_pinned: true,
        })
    }

    /// Describes an address that this machine serves already, as it is.
    fn in_use(spec: &AddressSpec, interface: &InterfaceFact) -> Result<ServiceAddress> {
        let (ip, name) = (spec.ip, &interface.name);
        let mut networks = interface.networks.iter().copied().enumerate();
        let (position, (_, prefix)) = networks
            .find(|(_, (own, _))| *own == ip)
            .context("the address has vanished")?;
        let others = without(ip, interface);
        let has_other = others
            .networks
            .iter()
            .any(|(own, _)| own.is_ipv4() == ip.is_ipv4() && !is_link_local(*own));
        // Linux removes the later IPv4 addresses of a subnet together with the first.
        let mut earlier = interface.clone();
        earlier.networks.truncate(position);
        let is_primary = ip.is_ipv4() && prefix < 32 && !earlier.holds(ip);
        ensure!(
            has_other && !is_primary,
            "{ip} is in use on {name} as this machine's own address; the service needs a free address, or an \
             additional one"
        );
        ensure!(
            spec.prefix.is_none_or(|given| given == prefix)
                && spec.interface.as_ref().is_none_or(|given| given == name),
            "{ip} is in use on this machine as {ip}/{prefix}/{name}; write that, or only the address"
        );

        Ok(ServiceAddress {
            ip,
            prefix,
            interface: interface.clone(),
            is_pinned: spec.interface.is_some() || !others.holds(ip),
        })
    }

    /// Fails if another program, such as a DHCP client, renews the address.
    pub fn require_static(&self) -> Result<()> {
        let snapshot = kernel::snapshot()?;
        ensure!(
            snapshot.with_ip(self.ip).all(|it| it.valid_s.is_none()),
            "{} is in use on {}, and expires unless another program renews it; the service needs a free or a \
             static address",
            self.ip,
            self.interface.name
        );
        Ok(())
    }
}

fn choose_interface<'a>(
    spec: &AddressSpec,
    interfaces: &'a [InterfaceFact],
) -> Result<&'a InterfaceFact> {
    let ip = spec.ip;
    if let Some(name) = &spec.interface {
        let named = interfaces.iter().find(|interface| interface.name == *name);
        return named.with_context(|| {
            format!("this machine has no interface {name}; `ip address` lists them")
        });
    }
    let candidates: Vec<_> = interfaces
        .iter()
        .filter(|interface| interface.holds(ip))
        .collect();
    match candidates[..] {
        [only] => Ok(only),
        [] => bail!(
            "{ip} is in no subnet of this machine; if it is correct, write {ip}/PREFIX/INTERFACE"
        ),
        [first, second, ..] => {
            bail!(
                "{ip} is in a subnet of both {} and {}; write {ip}/PREFIX/INTERFACE",
                first.name,
                second.name
            )
        }
    }
}

/// Returns the interface as it is on a standby, which lacks the service address `ip`.
pub fn without(ip: IpAddr, interface: &InterfaceFact) -> InterfaceFact {
    let mut standby = interface.clone();
    standby.networks.retain(|(own, _)| *own != ip);
    standby
}

/// Returns the interface that has this address.
pub fn interface_with(ip: IpAddr, interfaces: &[InterfaceFact]) -> Option<&InterfaceFact> {
    interfaces
        .iter()
        .find(|interface| interface.networks.iter().any(|(own, _)| *own == ip))
}

/// Returns the link directives: unicast if the peers' addresses are known, or else broadcast in the
/// service's network. `public` has the addresses of this node in `public=`.
pub fn link_lines(
    service: Option<&ServiceAddress>,
    peers: &[IpAddr],
    public: &[IpAddr],
    interfaces: &[InterfaceFact],
) -> Result<Vec<String>> {
    if peers.is_empty() {
        let InterfaceFact {
            name,
            has_broadcast,
            networks,
            ..
        } = &service
            .context("give the peer's address with --peer-address")?
            .interface;
        ensure!(
            *has_broadcast
                && networks
                    .iter()
                    .any(|(own, prefix)| own.is_ipv4() && *prefix <= 30),
            "{name} cannot send IPv4 broadcasts; give the peer's address with --peer-address"
        );
        return Ok(vec![format!("bcast {name}")]);
    }
    let mut lines = Vec::new();
    for &peer in peers {
        ensure!(
            service.is_none_or(|service| peer != service.ip)
                && interface_with(peer, interfaces).is_none(),
            "--peer-address needs the peer's own address, but {peer} belongs to this machine or the service"
        );
        let (interface, source) = own_end(peer, interfaces)?;
        ensure!(
            service.is_none_or(|service| source != service.ip),
            "{source} is in use on {} as the address from which this machine reaches {peer}; the service needs \
             another one",
            interface.name
        );
        let source = address_for_peer(source, peer, interface, public);
        let directive = if peer.is_ipv4() { "ucast" } else { "ucast6" };
        // All nodes share the file, and each skips the line with its own address.
        lines.extend([source, peer].map(|ip| format!("{directive} {} {ip}", interface.name)));
    }
    lines.sort();
    lines.dedup();
    Ok(lines)
}

/// Returns the address at which the peer reaches this node. Behind NAT, that is not `source`.
pub fn address_for_peer(
    source: IpAddr,
    peer: IpAddr,
    interface: &InterfaceFact,
    public: &[IpAddr],
) -> IpAddr {
    if !is_private(source) || is_private(peer) || interface.holds(peer) {
        return source;
    }
    if let Some(outside) = public.iter().find(|ip| ip.is_ipv4() == peer.is_ipv4()) {
        return *outside;
    }
    eprintln!(
        "warning: {peer} is a public address, but this machine has the private address {source}. If it is behind \
         NAT, run `systole leave`, and repeat this command with the peer's private address, or with `public=` in \
         --route"
    );
    source
}

/// Returns the interface and the address by which this machine reaches `peer`.
pub fn own_end(peer: IpAddr, interfaces: &[InterfaceFact]) -> Result<(&InterfaceFact, IpAddr)> {
    let source =
        source_address(peer).with_context(|| format!("this machine has no route to {peer}"))?;
    stable_source(source, interfaces).with_context(|| format!("no interface leads to {peer}"))
}

/// Returns the interface of a source address. If the kernel has chosen an IPv6 privacy address, which
/// `interfaces` omits, also replaces it with the stable one in its subnet.
fn stable_source(source: IpAddr, interfaces: &[InterfaceFact]) -> Option<(&InterfaceFact, IpAddr)> {
    if let Some(interface) = interface_with(source, interfaces) {
        return Some((interface, source));
    }
    interfaces
        .iter()
        .find_map(|interface| Some((interface, interface.subnet_of(source)?.0)))
}
