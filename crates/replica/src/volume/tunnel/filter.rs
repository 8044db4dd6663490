//! The packet filter that keeps everybody but the peer's DRBD away from this node's.
//!
//! A disconnected DRBD takes any client for its peer, and lets it read and write every block. Linux
//! accepts packets for the tunnel's address on any interface, and from any local user. DRBD's own password
//! would not help against these users, because its tools pass it on a command line.

use crate::command::ExternalProgram;
use crate::error::Result;
use std::net::Ipv4Addr;

/// DRBD's port inside the tunnel. Only root can listen on it.
pub const DRBD_PORT: u16 = 694;
/// For how long a comparison of the disks lets DRBD connect.
const ADMISSION_SECONDS: u32 = 60;

/// Whether DRBD may make a new connection. An existing one is never affected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The kernel closes it after a while.
    Open,
    Closed,
}

/// Creates or replaces the table, in one transaction.
pub fn install(
    interface: &str,
    (own, peer): (Ipv4Addr, Ipv4Addr),
    admission: Admission,
) -> Result<()> {
    let admitted = match admission {
        Admission::Open => format!("elements = {{ {peer} timeout {ADMISSION_SECONDS}s }}"),
        Admission::Closed => String::new(),
    };
    let connects = format!("tcp dport {DRBD_PORT} tcp flags & (syn | ack) == syn");
    replace_table(
        interface,
        &format!(
            r#"table ip {interface} {{
            set admitted {{
                type ipv4_addr
                flags timeout
                {admitted}
            }}
            chain incoming {{
                type filter hook prerouting priority raw
                ip daddr {{ {own}, {peer} }} iifname != "{interface}" drop
                iifname "{interface}" {connects} ip saddr != @admitted drop
            }}
            chain outgoing {{
                type filter hook output priority raw
                oifname "{interface}" meta skuid != 0 drop
                oifname "{interface}" {connects} ip daddr != @admitted drop
            }}
        }}"#
        ),
    )
}

/// Whether the table exists. Reloading a firewall can flush it. The chains of version 0.6 have other names,
/// so each version replaces the other's table.
pub fn is_installed(interface: &str) -> bool {
    let list = ["list", "chain", "ip", interface, "outgoing"];
    let rules = ExternalProgram::privileged("nft").args(list).output();
    rules.is_ok_and(|text| text.contains("drop"))
}

/// Deletes the table, if it exists.
pub fn remove(interface: &str) -> Result<()> {
    replace_table(interface, "")
}

fn replace_table(name: &str, definition: &str) -> Result<()> {
    let text = format!("table ip {name}\ndelete table ip {name}\n{definition}\n");
    ExternalProgram::privileged("nft")
        .args(["--file", "-"])
        .input(text)
        .output()
        .map(drop)
}
