//! The frames that hands sends and hears: ARP, neighbour discovery, ICMP echo.
//! Not here: when they are sent, what an answer means.

pub mod announcers;
pub mod asker;
pub mod decoys;
pub mod pace;
pub mod ping;

/// A hardware address.
pub type Mac = [u8; 6];

pub fn spell(mac: Mac) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}
