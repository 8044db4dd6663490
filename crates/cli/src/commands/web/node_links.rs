//! Finds the URL of each node's status page. An open page offers these links when the node or
//! service address that it was loaded from is down.

use crate::commands::status::StatusReport;
use serde::Serialize;
use std::net::SocketAddr;
use systole_host::links::resolve::addresses;
use systole_types::NodeState;

/// A link to the status page of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodePageLink {
    pub name: String,
    pub url: String,
}

/// Returns the URLs, assuming that all nodes listen on the same `listen_addresses`. May block on
/// DNS.
pub fn find(listen_addresses: &[SocketAddr], status_report: &StatusReport) -> Vec<NodePageLink> {
    let nodes = status_report
        .status
        .nodes
        .iter()
        .filter(|node| node.state != NodeState::Ping);
    let names: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
    let moves = |listen_address: &SocketAddr| {
        status_report
            .group_aliases
            .contains_key(&listen_address.ip().to_string())
    };
    let listen_addresses: Vec<SocketAddr> = listen_addresses
        .iter()
        .copied()
        .filter(|listen_address| !moves(listen_address))
        .collect();
    let resolve = |name: &str, port| {
        addresses(name)
            .into_iter()
            .find(|ip| !ip.is_loopback())
            .map(|ip| SocketAddr::new(ip, port))
    };
    // Debian resolves the local host name to loopback. In that case, use the source address of the
    // route to a peer.
    let own = |port| source(names.iter().find_map(|name| resolve(name, port))?);
    let me = status_report.status.node.as_str();
    choose(&listen_addresses, &names, |name, port| {
        resolve(name, port).or_else(|| if name == me { own(port) } else { None })
    })
}

/// Returns the source address of the route to `to`, without sending anything.
fn source(to: SocketAddr) -> Option<SocketAddr> {
    let socket =
        std::net::UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(to).ok()?;
    Some((socket.local_addr().ok()?.ip(), to.port()).into())
}

fn choose(
    listen_addresses: &[SocketAddr],
    names: &[&str],
    resolve: impl Fn(&str, u16) -> Option<SocketAddr>,
) -> Vec<NodePageLink> {
    let other = |name: &str, at: String| NodePageLink {
        name: name.to_owned(),
        url: format!("http://{at}/"),
    };
    if let Some(port) = listen_addresses
        .iter()
        .find(|listen_address| listen_address.ip().is_unspecified())
        .map(SocketAddr::port)
    {
        // Prefer an address, because the name may exist only in the nodes' /etc/hosts.
        let at = |name| {
            resolve(name, port).map_or_else(|| format!("{name}:{port}"), |at| at.to_string())
        };
        return names.iter().map(|name| other(name, at(name))).collect();
    }
    let listed = |listen_address: &SocketAddr| {
        let name = names
            .iter()
            .find(|name| resolve(name, listen_address.port()) == Some(*listen_address));
        other(
            name.unwrap_or(&listen_address.ip().to_string().as_str()),
            listen_address.to_string(),
        )
    };
    listen_addresses
        .iter()
        .filter(|listen_address| !listen_address.ip().is_loopback())
        .map(listed)
        .collect()
}

#[cfg(test)]
#[test]
fn a_page_is_at_its_listed_address_or_at_its_name() {
    let urls = |listen_addresses: &str, resolved: &str| {
        let listen_addresses: Vec<SocketAddr> =
            listen_addresses.split(' ').flat_map(str::parse).collect();
        let all = choose(&listen_addresses, &["beta"], |_, _| resolved.parse().ok());
        all.into_iter().map(|other| other.url).collect::<String>()
    };
    assert_eq!(
        urls("192.0.2.2:81 127.0.0.1:80", ""),
        "http://192.0.2.2:81/"
    );
    assert_eq!(urls("0.0.0.0:80", "192.0.2.2:80"), "http://192.0.2.2:80/");
    assert_eq!(urls("[::]:80", ""), "http://beta:80/");
    assert_eq!(urls("127.0.0.1:80", "192.0.2.2:80"), "");
}
