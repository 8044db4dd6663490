//! Where the addresses of each group belong, and which addresses this node has of its own: looked at again whenever the kernel
//! says that interfaces or addresses have changed, and told to heart. Not here: how an address finds its place (place.rs).

use super::{AddressSpec, Addresses, place};
use crate::bridge::Level;
use crate::hands::agent::readiness;
use crate::hands::work::Report;
use crate::protocol::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;
use systole_core::GroupId;
use systole_sys::netlink::{AddressOn, Interface, KernelEvent, Watch};
use tokio::sync::mpsc::UnboundedSender;

/// What people are told of.
const ABOUT: &str = "the events of the kernel";
/// After a failed event socket.
const REOPEN: Duration = Duration::from_secs(1);

/// The interfaces that a group needs, or why one of its addresses has none.
type Placed = (Vec<String>, Option<String>);

/// What was told last.
#[derive(Debug)]
pub struct Places {
    addresses: Arc<Addresses>,
    groups: Vec<(GroupId, Vec<AddressSpec>)>,
    services: BTreeSet<IpAddr>,
    placed: BTreeMap<GroupId, Placed>,
    /// This node's own, by the name of the interface.
    own: BTreeMap<String, BTreeSet<(IpAddr, u8)>>,
    reports: UnboundedSender<Report>,
}

impl Places {
    /// After the first look.
    pub fn new(
        addresses: Arc<Addresses>,
        mut groups: Vec<(GroupId, Vec<AddressSpec>)>,
        reports: UnboundedSender<Report>,
    ) -> Places {
        groups.retain(|(_, specs)| !specs.is_empty());
        let services = groups.iter().flat_map(|(_, specs)| specs).map(|spec| spec.ip).collect();
        let (placed, own) = (BTreeMap::new(), BTreeMap::new());
        let mut places = Places { addresses, groups, services, placed, own, reports };
        places.look();
        places
    }

    /// For ever.
    pub async fn follow(mut self) {
        loop {
            if let Err(error) = self.watch().await {
                let text = format!("changes of interfaces are not noticed: {error}; trying again");
                let _ = self.reports.send(Report::Found(Finding::new(ABOUT, text)));
            }
            tokio::time::sleep(REOPEN).await;
        }
    }

    async fn watch(&mut self) -> io::Result<()> {
        let mut events = Watch::open()?;
        let readable = readiness::register(events.as_fd().try_clone_to_owned()?)?;
        let _ = self.reports.send(Report::Mended(ABOUT.to_owned()));
        loop {
            // At first what has changed before anybody listened.
            self.look();
            let mut changed = false;
            while !changed {
                readable.readable().await?.clear_ready();
                while let Some(event) = events.next()? {
                    changed |= self.concerns(&event);
                }
            }
        }
    }

    /// Service addresses come, go and are renewed with every beat, and change no place.
    fn concerns(&self, event: &KernelEvent) -> bool {
        match event {
            KernelEvent::AddressAdded(on) | KernelEvent::AddressGone(on) => !self.services.contains(&on.ip),
            KernelEvent::LinkChanged { .. } | KernelEvent::LinkGone { .. } | KernelEvent::Overrun => true,
            KernelEvent::RouteChanged => false,
        }
    }

    fn look(&mut self) {
        // Where the kernel cannot be asked the keeper says so.
        let Ok((interfaces, present)) = self.addresses.lock().table() else { return };
        for (group, specs) in &self.groups {
            let now = placed(specs, &interfaces, &present);
            if self.placed.get(group) == Some(&now) {
                continue;
            }
            let (names, lacks) = now.clone();
            if let Some(why) = &lacks {
                let text = format!("{why}; until there is one its group is not taken here");
                let _ = self.reports.send(Report::Note { level: Level::Warn, text });
            }
            let _ = self.reports.send(Report::Placed { group: *group, interfaces: names, lacks });
            self.placed.insert(*group, now);
        }
        let own = self.own_of(&interfaces, &present);
        for (name, _) in own.iter().filter(|(name, now)| self.own.get(*name) != Some(now)) {
            let _ = self.reports.send(Report::Readdressed(name.clone()));
        }
        self.own = own;
    }

    fn own_of(&self, interfaces: &[Interface], present: &[AddressOn]) -> BTreeMap<String, BTreeSet<(IpAddr, u8)>> {
        let of = |interface: &Interface| {
            let own = present.iter().filter(|on| on.index == interface.index && !self.services.contains(&on.ip));
            (interface.name.clone(), own.map(|on| (on.ip, on.prefix)).collect())
        };
        interfaces.iter().map(of).collect()
    }
}

/// An address needs the carrier of the interface on which it stands, whatever another one would offer; else of the one to which
/// it would go.
fn placed(specs: &[AddressSpec], interfaces: &[Interface], present: &[AddressOn]) -> Placed {
    let (mut names, mut lacks) = (Vec::new(), None);
    for spec in specs {
        let here = place::present(spec, interfaces, present).into_iter().next();
        match here.map_or_else(|| place::find(spec, interfaces, present), Ok) {
            Ok(found) => {
                let name = interfaces.iter().find(|i| i.index == found.index).map(|i| i.name.clone());
                names.extend(name.filter(|name| !names.contains(name)));
            }
            Err(why) => lacks = lacks.or(Some(why)),
        }
    }
    (names, lacks)
}

#[cfg(test)]
mod tests;
