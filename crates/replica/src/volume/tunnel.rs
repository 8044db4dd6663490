//! The WireGuard tunnel that carries DRBD, which does not encrypt. Its keys derive from the cluster's key.

mod choice;
mod filter;

use super::error::{Result, VolumeError};
use super::state::{RunFile, Volume, uptime};
use crate::command::ExternalProgram;
use crate::files;
use crate::protocol::{VerbEnvironment, source_address};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use choice::{TunnelChoice, TunnelFacts, TunnelSearch};
pub use filter::{Admission, DRBD_PORT};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

/// Leaves room for WireGuard's headers even in a provider's private network, whose MTU can be 1400.
const MTU: u16 = 1320;
const FILTER_CHECK_SECONDS: u64 = 5;

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct FilterCheckDue(u64);

impl RunFile for FilterCheckDue {
    const NAME: &str = "filter";
}

impl RunFile for TunnelSearch {
    const NAME: &str = "tunnel";
}

/// Returns the name of the network interface.
pub fn interface(port: u16) -> String {
    format!("systole{port}")
}

/// Whether the interface exists.
pub fn exists(port: u16) -> Result<bool> {
    Ok(files::exists(format!(
        "/sys/class/net/{}",
        interface(port)
    ))?)
}

/// Returns the addresses of this node and of its peer inside the tunnel.
pub fn addresses(volume: &Volume) -> (Ipv4Addr, Ipv4Addr) {
    let network = Ipv4Addr::new(169, 254, 0, 0).to_bits() + 4 * u32::from(volume.port());
    let (own, peer) = if volume.record.is_first {
        (1, 2)
    } else {
        (2, 1)
    };
    ((network + own).into(), (network + peer).into())
}

/// Returns the error for a peer that does not answer.
pub fn unreachable(volume: &Volume) -> VolumeError {
    let port = volume.port();
    VolumeError::Unreachable {
        port,
        interface: interface(port),
    }
}

/// Creates or repairs the interface. It carries nothing until it has its keys.
pub fn create_interface(volume: &Volume) -> Result<()> {
    let (own, peer) = addresses(volume);
    if source_address((peer, volume.port()).into()) == Some(own.into()) {
        return Ok(());
    }

    let name = interface(volume.port());
    set_admission(volume, Admission::Closed)?;
    let mut commands = Vec::new();
    if !exists(volume.port())? {
        volume.name.forget::<TunnelSearch>()?;
        commands.push(format!("link add {name} type wireguard"));
    }
    commands.extend([
        // Without the tunnel's own route, DRBD would send plain text to the default gateway.
        format!("route replace unreachable {peer} metric 9999"),
        format!("address replace {own}/32 dev {name} scope link"),
        format!("link set {name} mtu {MTU} up"),
        format!("route replace {peer} dev {name} src {own}"),
    ]);
    ip(&commands)
}

/// Allows or forbids a new connection of DRBD.
pub fn set_admission(volume: &Volume, admission: Admission) -> Result<()> {
    Ok(filter::install(
        &interface(volume.port()),
        addresses(volume),
        admission,
    )?)
}

/// Restores the packet filter if a firewall has flushed it.
pub fn protect(volume: &Volume) -> Result<()> {
    let now = uptime();
    if volume
        .name
        .recall()?
        .is_some_and(|FilterCheckDue(at)| now < at)
    {
        return Ok(());
    }
    let name = interface(volume.port());
    if !filter::is_installed(&name) {
        set_admission(volume, Admission::Closed)?;
    }
    volume
        .name
        .remember(&FilterCheckDue(now + FILTER_CHECK_SECONDS))
}

/// Deletes the interface with its keys.
pub fn remove(volume: &Volume) -> Result<()> {
    if exists(volume.port())? {
        filter::remove(&interface(volume.port()))?;
        let route = format!("unreachable {} metric 9999", addresses(volume).1);
        ip(&[
            format!("route replace {route}"),
            format!("route delete {route}"),
            format!("link delete {}", interface(volume.port())),
        ])?;
    }
    volume.name.forget::<TunnelSearch>()
}

fn ip(commands: &[String]) -> Result<()> {
    let program = ExternalProgram::privileged("ip").args(["-batch", "-"]);
    program.input(commands.join("\n") + "\n").output()?;
    Ok(())
}

/// Keeps the keys current, and looks for the peer while DRBD is not connected.
pub fn maintain(volume: &Volume, request: &VerbEnvironment, is_connected: bool) -> Result<()> {
    create_interface(volume)?;
    protect(volume)?;
    let before = volume.name.recall::<TunnelSearch>()?;
    if request.secret.is_empty() {
        return before.map(drop).ok_or(VolumeError::NoSecret);
    }

    let mut search = before
        .clone()
        .unwrap_or_else(|| TunnelSearch::new(&request.secret));
    search.advance(TunnelFacts {
        signing: &request.secret,
        others: &request.other_secrets,
        is_first: volume.record.is_first,
        is_connected,
        now: uptime(),
    });
    if before.as_ref() == Some(&search) {
        return Ok(());
    }
    if before.is_none_or(|before| before.choice != search.choice) {
        configure(volume, request, &search.choice)?;
    }
    volume.name.remember(&search)
}

/// Returns one of the peer's addresses. A name is resolved only if ha.cf has no address, because DNS may
/// be down.
pub fn endpoint(request: &VerbEnvironment, port: u16, turn: usize) -> Result<SocketAddr> {
    let mut numeric = request.clone();
    numeric
        .peer_hosts
        .retain(|host| host.parse::<IpAddr>().is_ok());
    let mut hosts: Vec<_> = numeric.remote_hosts().collect();
    if hosts.is_empty() {
        hosts.extend(request.remote_hosts());
    }

    let host = hosts.get(turn % hosts.len().max(1));
    let address = host.and_then(|host| (host.as_str(), port).to_socket_addrs().ok()?.next());
    address.ok_or_else(|| VolumeError::NoPeerAddress(request.peer.clone()))
}

/// The keys travel through pipes, because every user can read a command line.
fn configure(volume: &Volume, request: &VerbEnvironment, choice: &TunnelChoice) -> Result<()> {
    let port = volume.port();
    let (own, peer) = addresses(volume);
    let private = derive(&choice.identity, &own.to_string())?;
    let peer_private = derive(&choice.identity, &peer.to_string())?;
    let preshared = derive(&choice.preshared, &port.to_string())?;
    let wg = || ExternalProgram::privileged("wg");
    let public = wg().arg("pubkey").input(peer_private).output()?;
    let endpoint = endpoint(request, port, choice.address)?;

    let text = format!(
        "[Interface]\nPrivateKey={private}\nListenPort={port}\n\
         [Peer]\nPublicKey={public}\nPresharedKey={preshared}\nAllowedIPs={peer}/32\nEndpoint={endpoint}\n"
    );
    wg().args(["syncconf", &interface(port), "/dev/stdin"])
        .input(text)
        .output()?;
    Ok(())
}

fn derive(secret: &str, purpose: &str) -> Result<String> {
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).or(Err(VolumeError::NoSecret))?;
    let key = mac
        .chain_update("systole volume tunnel\0")
        .chain_update(purpose);
    let mut key = key.finalize().into_bytes();
    // The kernel clamps a Curve25519 key like this, and takes an unclamped one for a change.
    key[0] &= 248;
    key[31] = key[31] & 127 | 64;
    Ok(BASE64_STANDARD.encode(key))
}
