//! After a planned move the old owner drains: it serves its open connections at addresses that no interface has any more.
//! Not here: for how long (handover.rs), the packet filter (rules.rs).

use super::rules::{ANSWERS, Side};
use crate::hands::network::kernel::netlink;
use crate::hands::network::sockets::{Arrivals, PacketSocket};
use crate::hands::task::Task;
use std::collections::BTreeSet;
use std::net::IpAddr;
use systole_sys::probe::StandIn;

/// `arp_announce`: the kernel asks for neighbours from an address of the interface, not from that of the waiting packet. Otherwise
/// the client of each old connection would learn that the address is still here. IPv6 does so anyway.
const OWN_ADDRESS: u32 = 2;

/// To be called while the interfaces still have the addresses. The tasks answer neighbours for those of IPv6.
pub fn begin(sides: &[Side]) -> Result<Vec<Task>, String> {
    for side @ Side { interface, ips, .. } in sides {
        let routed = netlink(|netlink| {
            if !side.is_v6() {
                netlink.set_arp_announce(interface.index, OWN_ADDRESS)?;
            }
            ips.iter().try_for_each(|ip| netlink.add_local_route(*ip, interface.index))
        });
        routed.map_err(|why| format!("the kernel would not serve on without the address: {why}"))?;
    }
    sides.iter().filter(|side| side.is_v6()).map(stand_in).collect()
}

pub fn end(sides: &[Side]) {
    for Side { interface, ips, .. } in sides {
        // A route that cannot be removed has gone with its interface, or is swept away at the next start.
        ips.iter().for_each(|ip| drop(netlink(|netlink| netlink.remove_local_route(*ip, interface.index))));
    }
}

/// The kernel answers for an IPv6 address only while an interface has it. This answers until another machine claims it.
fn stand_in(side: &Side) -> Result<Task, String> {
    let v6 = |ip: &IpAddr| if let IpAddr::V6(ip) = ip { Some(*ip) } else { None };
    let mut ips: BTreeSet<_> = side.ips.iter().filter_map(v6).collect();
    let socket = PacketSocket::new(StandIn::on(&side.interface, &ips).map_err(|error| error.to_string())?);
    let end = tokio::time::Instant::now() + ANSWERS;
    Ok(Task::spawn(async move {
        let Ok(arrivals) = Arrivals::at(&*socket) else { return };
        while !ips.is_empty() && arrivals.next().await.is_ok() && tokio::time::Instant::now() < end {
            let _ = socket.answer(&mut ips);
        }
    }))
}
