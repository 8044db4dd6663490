//! Finds out how clients reach a new cluster, and completes the value of `--route`.

use super::network::{ServiceAddress, interface_with, own_end, without};
use crate::commands::plan::network::is_private;
use anyhow::{Context, Result, anyhow, ensure};
use std::net::IpAddr;
use systole_config::client_route::{ClientRoute, RouteProvider, is_dns_name};
use systole_config::{AddressSpec, InterfaceFact};
use systole_drivers::client_route::ascii_name;
use systole_types::NodeName;

/// The value of `--route` which confirms that no route is needed.
pub const ARP: &str = "arp";
/// The longest group name.
const NAME_MAX: usize = 64;

/// The values of `--route`, for a question or an error.
pub const CHOICES: &str = "
    rfc2136 server=HOST key=@/FILE   a DNS name, on your own name server
    cloudflare token=@/FILE          a DNS name, at Cloudflare
    hetzner token=@/FILE             a floating IP of Hetzner Cloud
    balancer                         a load balancer that polls /owner
    bgp session=NAME                 an address that BIRD announces
    cmd=/FILE                        a script for another provider
    arp                              both nodes share the address's network after all";

fn is_names(target: &str) -> bool {
    target.split(',').all(is_dns_name)
}

/// Returns DNS names in the spelling that name servers store, and any other target unchanged.
pub fn ascii_target(target: &str) -> String {
    if target.is_ascii() {
        return target.to_owned();
    }
    let names: Vec<String> = target.split(',').map(ascii_name).collect();
    names.join(",")
}

/// Returns why `target`, the name or address for clients, does not seem able to move by ARP.
pub fn reason_for_route(
    target: &str,
    peers: &[IpAddr],
    interfaces: &[InterfaceFact],
) -> Option<String> {
    if is_names(target) {
        return Some(format!("{target} is a DNS name"));
    }
    let ip = AddressSpec::parse(&[target.to_owned()]).ok()?.ip;
    // No route helps with this machine's own address, which is refused later.
    if interface_with(ip, interfaces).is_some()
        && ServiceAddress::locate(target, interfaces).is_err()
    {
        return None;
    }
    let interfaces: Vec<_> = interfaces.iter().map(|it| without(ip, it)).collect();
    let is_on_link = |ip: &IpAddr| interfaces.iter().any(|interface| interface.holds(*ip));
    if !is_on_link(&ip) {
        return Some(format!("{ip} is in no subnet of this machine"));
    }
    (!peers.is_empty() && !peers.iter().any(is_on_link))
        .then(|| "the peer is behind a router".to_owned())
}

/// Returns the checks that move a group away from a node that has lost a BGP session.
fn session_checks(route: &ClientRoute) -> Vec<String> {
    let RouteProvider::Bgp { sessions } = &route.provider else {
        return Vec::new();
    };
    // The parser allows only letters, digits and underscores in a session's name.
    let check = |session| {
        format!(
            "prefers=cmd=/bin/sh args=\"-c 'birdc show protocols {session} | grep -q Established'\" every=2s fall=2"
        )
    };
    sessions.iter().map(check).collect()
}

/// The arguments of a cluster with a route.
pub struct RoutedCluster<'a> {
    pub route: &'a str,
    /// The DNS names or the address that clients use.
    pub target: &'a str,
    pub home: &'a NodeName,
    pub peers: &'a [NodeName],
    pub peer_addresses: &'a [IpAddr],
    pub interfaces: &'a [InterfaceFact],
}

impl RoutedCluster<'_> {
    /// Returns the service address, if there is one. A bare one goes on the default route's interface.
    pub fn address(&self) -> Result<Option<ServiceAddress>> {
        if is_names(self.target) {
            return Ok(None);
        }
        let text = match self.target.parse::<IpAddr>() {
            Ok(ip) if interface_with(ip, self.interfaces).is_some() => ip.to_string(),
            Ok(ip) => format!(
                "{ip}/{}/{}",
                if ip.is_ipv4() { 32 } else { 128 },
                own_end(ip, self.interfaces)?.0.name
            ),
            Err(_) => self.target.to_owned(),
        };
        ServiceAddress::locate(&text, self.interfaces).map(Some)
    }

    /// Returns the group's settings, without `#@`.
    pub fn settings(&self) -> Result<Vec<String>> {
        let route = format!("route={}", self.route.trim().trim_start_matches("route="));
        let mut words: Vec<String> = route.split_whitespace().map(str::to_owned).collect();
        let has = |words: &[String], start| words.iter().any(|word| word.starts_with(start));

        if (has(&words, "route=rfc2136") || has(&words, "route=cloudflare"))
            && !has(&words, "record=")
        {
            ensure!(
                is_names(self.target),
                "this route moves a DNS name; give that name instead of {}",
                self.target
            );
            words.push(format!("record={}", self.target));
        }
        if has(&words, "record=") && !has(&words, "public=") {
            words.push(format!("public={}", self.public_addresses()?));
        }
        let parsed = ClientRoute::parse(words.iter().map(String::as_str))
            .map_err(|(_, error)| anyhow!("--route: {error}"))?;

        let name = self
            .target
            .split(',')
            .find(|name| is_dns_name(name) && name.len() <= NAME_MAX);
        Ok(name
            .map(|name| format!("name={name}"))
            .into_iter()
            .chain(session_checks(&parsed))
            .chain([words.join(" ")])
            .collect())
    }

    /// Returns the addresses that `--route` gives this node in `public=`.
    pub fn own_public_addresses(&self) -> Result<Vec<IpAddr>> {
        let settings = self.settings()?;
        let words = settings.last().context("there is no route")?;
        let route = ClientRoute::parse(words.split_whitespace())
            .map_err(|(_, error)| anyhow!("--route: {error}"))?;
        Ok(route.addresses_of(self.home))
    }

    /// Takes the addresses of the heartbeat links, unless they are private.
    fn public_addresses(&self) -> Result<String> {
        let unknown = || {
            format!(
                "cannot tell at which addresses clients reach the nodes; add to --route: public={}:ADDRESS,PEER:ADDRESS",
                self.home
            )
        };
        let peer = self
            .peers
            .first()
            .filter(|_| self.peers.len() == 1)
            .with_context(unknown)?;

        let mut entries = Vec::new();
        for address in self
            .peer_addresses
            .iter()
            .filter(|address| !is_private(**address))
        {
            let (_, own) = own_end(*address, self.interfaces)?;
            ensure!(!is_private(own), unknown());
            entries.push(format!("{}:{own},{peer}:{address}", self.home));
        }
        ensure!(!entries.is_empty(), unknown());
        Ok(entries.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bgp_gets_the_lines_of_the_tested_recipe() -> Result<()> {
        let cluster = RoutedCluster {
            route: "bgp session=upstream",
            target: "203.0.113.10",
            home: &NodeName::new("alpha")?,
            peers: &[],
            peer_addresses: &[],
            interfaces: &[],
        };
        let group = format!("apache2\n#@ {}\n```", cluster.settings()?.join("\n#@ "));
        let manual = include_str!(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/providers.md"
        ));
        assert!(manual.contains(&group), "{group}");
        Ok(())
    }
}
