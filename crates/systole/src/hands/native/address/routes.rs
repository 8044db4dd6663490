//! Routes that this node had and has no more: to other networks (the default route), and to the neighbours of held addresses.
//! Somebody's `ip route flush` or a restart of the network takes them; then nobody is answered, although address and service
//! are fine. What the kernel made with an address is put back; a default route belongs to who set it, so a person is told.
//! Not here: whether the way works (heart's ping nodes, outside.rs).

mod table;

use crate::protocol::LostRoute;

use super::{Addresses, Inner};
use crate::bridge::Level;
use crate::hands::agent::readiness;
use crate::hands::tick;
use crate::hands::work::Report;
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};
use systole_sys::netlink::{Watch, Way};
use table::Network;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc::UnboundedSender;

/// Looked at so often without an event: an interface that goes takes its routes along silently. One route is put back no more
/// often than that.
const PERIOD: Duration = Duration::from_secs(1);
/// Who changes a route may take it away first; and a table that is filled costs no more than a look in so long.
const SETTLES: Duration = Duration::from_millis(100);
/// Nobody has this address (RFC 5737), so the way to it is the way to everybody. Nothing is sent there.
const FAR: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);

/// What was there at the last look.
#[derive(Debug, Default)]
struct Book {
    default: Option<Route>,
    networks: BTreeMap<Network, Route>,
}

#[derive(Debug)]
struct Route {
    way: Way,
    /// As it is written for `ip route add`.
    written: String,
    lost: Option<LostRoute>,
    put_back: Option<Instant>,
}

/// Compares for ever, at once after each event, and tells log and `status`.
pub async fn follow(addresses: Arc<Addresses>, reports: UnboundedSender<Report>) {
    let tell = |level, text| drop(reports.send(Report::Note { level, text }));
    let mut events = Events::open().map_err(|error| tell(Level::Warn, format!("no events of routes: {error}"))).ok();
    let (mut book, mut told) = (Book::default(), Vec::new());
    loop {
        let lost = book.compare(&addresses, &tell);
        if lost != told {
            let _ = reports.send(Report::Routes(lost.clone()));
            told = lost;
        }
        match &mut events {
            Some(events) => tokio::select! {
                () = events.some() => {}
                () = tick::next() => {}
            },
            None => tick::next().await,
        }
    }
}

struct Events {
    watch: Watch,
    readable: AsyncFd<OwnedFd>,
}

impl Events {
    fn open() -> io::Result<Events> {
        let watch = Watch::routes()?;
        let readable = readiness::register(watch.as_fd().try_clone_to_owned()?)?;
        Ok(Events { watch, readable })
    }

    /// Waits for the next ones and until they are over.
    async fn some(&mut self) {
        if let Ok(mut ready) = self.readable.readable().await {
            ready.clear_ready();
        }
        tokio::time::sleep(SETTLES).await;
        while let Ok(Some(_)) = self.watch.next() {}
    }
}

impl Book {
    /// Gives all that is lost now.
    fn compare(&mut self, addresses: &Addresses, tell: &impl Fn(Level, String)) -> Vec<LostRoute> {
        let mut inner = addresses.lock();
        self.look_far(&mut inner, tell);
        let networks = inner.networks();
        self.networks.retain(|network, _| networks.contains_key(network));
        for (network, ips) in &networks {
            self.look_near(&mut inner, *network, ips, tell);
        }
        self.default.iter().chain(self.networks.values()).filter_map(|route| route.lost.clone()).collect()
    }

    fn look_far(&mut self, inner: &mut Inner, tell: &impl Fn(Level, String)) {
        // Where the kernel cannot be asked the keeper says so.
        let Ok(way) = inner.netlink().map_err(io::Error::other).and_then(|netlink| netlink.way(None, FAR)) else {
            return;
        };
        match (way, &mut self.default) {
            (Some(way), Some(known)) if known.way == way && known.lost.is_none() => {}
            (Some(way), known) => {
                let route = Route::new(way, inner.written("default", way));
                if known.as_ref().is_some_and(|known| known.lost.is_some()) {
                    tell(Level::Info, format!("there is a default route again: {}", route.written));
                }
                *known = Some(route);
            }
            (None, Some(known)) if known.lost.is_none() => {
                let lost = LostRoute { route: known.written.clone(), address: None, why: None };
                tell(Level::Warn, lost.to_string());
                known.lost = Some(lost);
            }
            (None, _) => {}
        }
    }

    fn look_near(&mut self, inner: &mut Inner, network: Network, ips: &[Ipv4Addr], tell: &impl Fn(Level, String)) {
        let Some(ip) = ips.first() else { return };
        let near = match inner.way_to_neighbours(network, *ip) {
            Ok(Some(way @ Way::Neighbour { .. })) => Some(way),
            Ok(Some(Way::Here)) | Err(_) => return,
            Ok(_) => None,
        };
        let Some(way) = near else { return self.no_neighbours(inner, network, ips, tell) };
        match self.networks.get_mut(&network) {
            Some(known) if known.lost.is_none() => {}
            Some(known) => {
                tell(Level::Info, format!("there is a route to the neighbours of {ip} again: {}", known.written));
                known.lost = None;
            }
            None => {
                self.networks.insert(network, Route::new(way, inner.written(&network.to_string(), way)));
            }
        }
    }

    /// Puts the route back, or says once why that is not possible.
    fn no_neighbours(&mut self, inner: &mut Inner, network: Network, ips: &[Ipv4Addr], tell: &impl Fn(Level, String)) {
        let known = self.networks.get(&network);
        if known.is_some_and(|known| known.put_back.is_some_and(|at| at.elapsed() < PERIOD)) {
            return;
        }
        // None where the interface is down: its routes come back with it.
        let Some(source) = inner.source_in(network, ips[0]) else { return };
        // One that the kernel did not make, and that was never seen, is somebody's will.
        if source.routeless && known.is_none() {
            return;
        }
        let done = inner.put_back_route(network, &source);
        let lost = match &done {
            Ok(()) => None,
            // It was so before this program had the address.
            Err(_) if known.is_none() => return,
            Err(why) => Some(why.clone()),
        };
        let way = Way::Neighbour { index: network.index };
        let written = inner.written(&network.to_string(), way);
        let lost = lost.map(|why| LostRoute { route: written.clone(), address: Some(ips[0].into()), why: Some(why) });
        match &lost {
            None => {
                // Counted with removed addresses: who does it again and again makes the group fail here.
                ips.iter().for_each(|ip| *inner.repairs.entry((*ip).into()).or_default() += 1);
                let text =
                    format!("the route to the neighbours of {} ({written}) was removed by somebody else", ips[0]);
                tell(Level::Warn, format!("{text}; it is put back"));
            }
            Some(lost) if known.is_some_and(|known| known.lost.is_none()) => tell(Level::Error, lost.to_string()),
            Some(_) => {}
        }
        self.networks.insert(network, Route { way, written, lost, put_back: Some(Instant::now()) });
    }
}

impl Route {
    fn new(way: Way, written: String) -> Route {
        Route { way, written, lost: None, put_back: None }
    }
}

#[cfg(test)]
mod tests;
