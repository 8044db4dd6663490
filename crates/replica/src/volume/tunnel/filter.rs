//! The packet filter that keeps everybody but the peer's DRBD away from this node's.
//!
//! A disconnected DRBD takes any client for its peer, and lets it read and write every block. Linux
//! accepts packets for the tunnel's address on any interface, and from any local user. DRBD's own password
//! would not help against these users, because its tools pass it on a command line.

use crate::command::ExternalProgram;
use crate::error::Result;
use std::net::Ipv4Addr;

/// Creates or replaces the table, in one transaction.
pub fn install(interface: &str, (own, peer): (Ipv4Addr, Ipv4Addr)) -> Result<()> {
    replace_table(
        interface,
        &format!(
            r#"table ip {interface} {{
            chain prerouting {{
                type filter hook prerouting priority raw
                ip daddr {{ {own}, {peer} }} iifname != "{interface}" drop
            }}
            chain output {{
                type filter hook output priority raw
                oifname "{interface}" meta skuid != 0 drop
            }}
        }}"#
        ),
    )
}

/// Whether the table exists. Reloading a firewall can flush it.
pub fn is_installed(interface: &str) -> bool {
    let list = ["list", "chain", "ip", interface, "output"];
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
