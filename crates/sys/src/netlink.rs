//! Addresses and interfaces of the kernel, asked and changed over a blocking rtnetlink socket, many requests a write.
//! Not here: telling the neighbours (`announce.rs`), events (`netlink/watch.rs`), which address belongs where.

mod address;
mod encode;
mod link;
mod neighbour;
mod renewals;
mod route;
mod socket;
mod sourced;
mod tables;
mod watch;
mod way;

pub use address::{Added, Address, AddressOn, FOREVER, Removed};
pub use link::Interface;
pub use sourced::Sourced;
pub use tables::Tables;
pub use watch::{KernelEvent, Watch, events};
pub use way::Way;

use rustix::io::Errno;
use socket::{Body, Socket, Step};
use std::collections::BTreeSet;
use std::io;

/// The acknowledgements of this many requests fit into the smallest usual receive buffer.
const BATCH: usize = 100;

/// A connection to the kernel's table of interfaces and addresses, in the network namespace of the opening thread.
/// Every call waits for the kernel's answer, which it gives at once.
#[derive(Debug)]
pub struct Netlink {
    socket: Socket,
    /// Interfaces that keep their secondary addresses when a primary one goes; see [`Netlink::remove_addresses`].
    promoting: BTreeSet<u32>,
}

impl Netlink {
    pub fn open() -> io::Result<Netlink> {
        Ok(Netlink { socket: Socket::open(0)?, promoting: BTreeSet::new() })
    }

    /// All interfaces, by index.
    pub fn interfaces(&mut self) -> io::Result<Vec<Interface>> {
        self.socket.dump(encode::GET_LINK, &encode::all_links(), encode::NEW_LINK, link::decode)
    }

    /// The interface called `name`; an error in words when there is none.
    pub fn interface(&mut self, name: &str) -> io::Result<Interface> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, format!("there is no interface {name}"));
        self.interfaces()?.into_iter().find(|i| i.name == name).ok_or_else(missing)
    }

    /// All addresses; on each interface the primary ones before their secondaries.
    pub fn addresses(&mut self) -> io::Result<Vec<AddressOn>> {
        self.socket.dump(encode::GET_ADDRESS, &encode::all_addresses(), encode::NEW_ADDRESS, address::decode)
    }

    /// Adds `addresses`, one result each, in their order. IPv6 addresses are usable at once: no duplicate address
    /// detection, since who adds one here knows that nobody else has it.
    ///
    /// With a lifetime in seconds (1 or more) the kernel itself takes a new one away when that is over, 0 to 1.0 s late,
    /// unless [`Netlink::refresh_addresses`] comes before.
    pub fn add_addresses(&mut self, addresses: &[Address], lifetime_s: Option<u32>) -> Vec<io::Result<Added>> {
        self.keep_secondaries(addresses);
        let six = addresses.iter().filter(|address| address.ip.is_ipv6());
        // Where that is refused the address may be good all the same, a moment later.
        let _ = self.change(six.map(|address| route::until_the_kernels(address.ip, address.index)).collect());
        let messages = addresses.iter().map(|address| encode::add(address, lifetime_s)).collect();
        self.change(messages).into_iter().map(address::added).collect()
    }

    /// Gives each of `addresses` `lifetime_s` seconds (1 or more) from now on; one result each, in their order. An
    /// address that is gone is added again, so the caller must still have the right to it.
    pub fn refresh_addresses(&mut self, addresses: &[Address], lifetime_s: u32) -> Vec<io::Result<()>> {
        let messages = addresses.iter().map(|address| encode::refresh(address, lifetime_s)).collect();
        self.change(messages).into_iter().map(|result| result.map_err(io::Error::from)).collect()
    }

    /// Removes `addresses`, one result each, in their order; label and broadcast do not matter.
    ///
    /// The kernel removes all secondary addresses of a network together with its primary one, unless the interface is
    /// told to promote one of them. Adding and removing here tell it so (`promote_secondaries`, over netlink and thus
    /// also under a read-only /proc/sys). Where the kernel refuses that, removal goes on all the same, as an address
    /// that stays is worse than one that must be put back.
    pub fn remove_addresses(&mut self, addresses: &[Address]) -> Vec<io::Result<Removed>> {
        self.keep_secondaries(addresses);
        // Last added first: each removal of a primary address would promote all the others once more.
        let messages = addresses.iter().rev().map(encode::remove).collect();
        let results = self.change(messages);
        results.into_iter().rev().map(address::removed).collect()
    }

    /// Which of its addresses an interface names when it asks for a neighbour (`arp_announce`, see the kernel's
    /// ip-sysctl.txt).
    pub fn set_arp_announce(&mut self, index: u32, to: u32) -> io::Result<()> {
        let setting = encode::ipv4_setting(index, encode::ARP_ANNOUNCE, to);
        self.change_one(setting).map_err(io::Error::from)
    }

    fn keep_secondaries(&mut self, addresses: &[Address]) {
        let wanted: BTreeSet<u32> = addresses.iter().filter(|a| a.ip.is_ipv4()).map(|a| a.index).collect();
        for index in &wanted - &self.promoting {
            if self.change_one(encode::ipv4_setting(index, encode::PROMOTE_SECONDARIES, 1)).is_ok() {
                self.promoting.insert(index);
            }
        }
    }

    /// Sends the messages, and gives the result of each.
    fn change(&mut self, messages: Vec<Body>) -> Vec<Result<(), Errno>> {
        messages.chunks(BATCH).flat_map(|batch| self.change_batch(batch)).collect()
    }

    fn change_one(&mut self, message: Body) -> Result<(), Errno> {
        self.change_batch(&[message]).into_iter().collect()
    }

    fn change_batch(&mut self, batch: &[Body]) -> Vec<Result<(), Errno>> {
        let first = match self.socket.send_all(batch) {
            Ok(first) => first,
            Err(e) => return vec![Err(e); batch.len()],
        };
        // The kernel takes them in their order and says which it refuses; what it says of the last one ends the batch.
        let (mut results, mut ended) = (vec![Ok(()); batch.len()], batch.is_empty());
        while !ended {
            let read = self.socket.read(|message| {
                if let Step::Ack(result) = message.step {
                    let at = message.sequence.wrapping_sub(first) as usize;
                    if let Some(slot) = results.get_mut(at) {
                        *slot = result;
                        ended |= at + 1 == batch.len();
                    }
                }
            });
            if let Err(e) = read {
                return results.into_iter().map(|result| result.and(Err(e))).collect();
            }
        }
        results
    }
}

#[cfg(test)]
mod tests;
