//! Service addresses over netlink: many in one write, announced at once, put back when somebody removes them.
//! Here is the book of the held ones. Not here: kernel events (keeper.rs), how long they may stay (lifetime.rs) and what if
//! the kernel refuses that (fixed.rs), which interface and network (place.rs) as that changes (places.rs), what the network is
//! told (announcing.rs), who else has them (asking.rs), the routes that they need (routes.rs), how they move without a loss
//! (handover.rs), how many frames the network is spared (pace.rs).

mod announcing;
mod asking;
mod comparing;
mod fixed;
mod handover;
mod keeper;
mod lifetime;
mod listening;
mod mending;
mod outside;
mod pace;
mod place;
mod places;
mod rivals;
mod routes;
mod seen;
pub mod service;
mod sources;
mod taking;

pub use comparing::Compared;
pub use fixed::tell as tell_fixed;
pub use handover::{Handover, possible as can_hand_over};
pub use keeper::keep;
pub use lifetime::left_of;
pub use outside::verify;
pub use pace::Need;
pub use places::Places;
pub use rivals::watch;
pub use routes::follow as follow_routes;
pub use systole_config::address::AddressSpec;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use systole_sys::announce::Announcer;
use systole_sys::netlink::{Added, Address, Interface, Netlink, Tables};

thread_local! {
    /// Everything that asks and announces here does so in one thread.
    static PACE: RefCell<pace::Pace> = RefCell::default();
}

/// May a question leave that interface now, so that so many frames are left for others? Then it counts.
pub fn may_ask(index: u32, spared: usize, need: Need) -> bool {
    PACE.with_borrow_mut(|pace| pace.may(index, spared, need, Instant::now()))
}

/// Some addresses in the network of `ip` that nobody is known to have.
pub fn nobodys(ip: IpAddr, prefix: u8, avoid: &BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
    asking::decoys(ip, prefix, |ip| avoid.contains(ip), asking::random)
}

/// All service addresses of this node that are held now, and the sockets to change them.
#[derive(Debug)]
pub struct Addresses {
    inner: Mutex<Inner>,
    /// To the packet filter: one for this thread, and one for others, which may wait. Opened when they are needed, since that
    /// loads it into a kernel which has none, and never closed.
    tables: [Mutex<Option<Tables>>; 2],
}

#[derive(Debug, Default)]
struct Inner {
    netlink: Option<Netlink>,
    rights: lifetime::Rights,
    /// The last refusal of the kernel to keep one, so that it is told once.
    refused: Option<String>,
    /// One for each interface; closing such a socket waits for the kernel, so they stay open.
    announcers: BTreeMap<u32, Announcer>,
    held: BTreeMap<IpAddr, Held>,
    /// How often each was missing and was to be put back.
    repairs: BTreeMap<IpAddr, u64>,
    /// Held ones that stay for ever, because the kernel refused their lifetime.
    fixed: fixed::All,
    /// Held ones that a host outside does not answer.
    unanswered: BTreeMap<IpAddr, outside::Unanswered>,
    /// Removals of our own whose event has not come yet.
    removed: BTreeMap<IpAddr, u32>,
    /// Routes that scripts set from held ones.
    sources: sources::Sources,
    /// Of groups for which nobody has answered a moment ago, by their first address.
    vigils: BTreeMap<IpAddr, asking::Vigil>,
    /// Machines that answered, and not for everybody, when that was tried.
    honest: BTreeMap<[u8; 6], Instant>,
    /// Who wants some in this moment.
    wanted: Vec<taking::Wanted>,
    /// No others are taken before.
    rests_until: Option<tokio::time::Instant>,
    /// What was there a moment ago, until something is added or removed here.
    seen: Option<(Instant, Arc<place::Table>)>,
}

/// One address that must be there.
#[derive(Debug)]
struct Held {
    spec: AddressSpec,
    /// Where it stands; not known of one that was there before this program.
    place: Option<Address>,
    /// When somebody removed it lately.
    removals: Vec<Instant>,
    /// When the kernel last marked it as a duplicate.
    repaired: Option<Instant>,
    /// How often it was announced.
    announced: u32,
}

impl Held {
    fn new(spec: AddressSpec, place: Option<Address>) -> Held {
        Held { spec, place, removals: Vec::new(), repaired: None, announced: 0 }
    }
}

impl Addresses {
    /// With a lifetime in seconds the kernel takes the addresses away when [`Addresses::keep_on`] is not called in time.
    pub fn new(lifetime_s: Option<u32>) -> Arc<Addresses> {
        let rights = lifetime::Rights::new(lifetime_s);
        let inner = Mutex::new(Inner { rights, ..Inner::default() });
        Arc::new(Addresses { inner, tables: Default::default() })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic elsewhere leaves nothing half done here that the next write would not mend.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes them off, whatever label or network they have there. From now on they are not held.
    ///
    /// # Errors
    /// A sentence; the address may still be there.
    pub fn release(&self, specs: &[AddressSpec]) -> Result<(), String> {
        let mut inner = self.lock();
        let mut stood: Vec<Address> = Vec::new();
        for spec in specs {
            stood.extend(inner.held.remove(&spec.ip).and_then(|held| held.place));
            inner.rights.end(spec.ip);
            inner.fixed.forget(spec.ip);
        }
        // A start that was given up in this moment adds nothing any more.
        inner.wanted.retain(|wanted| !wanted.is_for(specs));
        inner.look_at_sourced(specs);
        let (interfaces, present) = inner.table()?;
        let there = |spec: &AddressSpec| place::present(spec, &interfaces, &present);
        let mut found: Vec<Address> = specs.iter().flat_map(there).collect();
        // An interface may have another name by now than when it was taken.
        let still = |place: &Address| present.iter().any(|on| (on.index, on.ip) == (place.index, place.ip));
        let known: Vec<(u32, IpAddr)> = found.iter().map(|place| (place.index, place.ip)).collect();
        found.extend(stood.into_iter().filter(|place| still(place) && !known.contains(&(place.index, place.ip))));
        inner.remove(&found)?;
        inner.put_back_sourced(&specs.iter().map(|spec| spec.ip).collect::<Vec<_>>());
        Ok(())
    }

    /// Which of them are there, in their order; asked of the kernel, not remembered.
    ///
    /// # Errors
    /// A sentence when the kernel cannot be asked.
    pub fn present(&self, specs: &[AddressSpec]) -> Result<Vec<bool>, String> {
        let seen = self.lock().seen()?;
        let (interfaces, present) = &*seen;
        Ok(specs.iter().map(|spec| !place::present(spec, interfaces, present).is_empty()).collect())
    }

    /// Those of them that are there; none where the kernel cannot be asked.
    pub fn there(&self, specs: &[AddressSpec]) -> Vec<AddressSpec> {
        let there = self.present(specs).unwrap_or_default();
        specs.iter().zip(there).filter(|(_, there)| *there).map(|(spec, _)| spec.clone()).collect()
    }

    /// How long the kernel will leave all of them here, in whole seconds; nothing where one is missing, or stays for ever.
    pub fn lasting_s(&self, specs: &[AddressSpec]) -> Option<u32> {
        let mut inner = self.lock();
        let (interfaces, present) = inner.table().ok()?;
        let left = specs.iter().map(|spec| place::lasting_s(spec, &interfaces, &present));
        left.collect::<Option<Vec<u32>>>()?.into_iter().min()
    }

    /// How long they may still be here when heart renews nothing any more.
    pub fn right_left(&self, specs: &[AddressSpec]) -> Duration {
        self.lock().rights.left(specs)
    }

    /// Opens ahead of time what taking them will need; what fails here fails again, and is told, when it is needed.
    pub fn prepare(&self, specs: &[AddressSpec]) {
        let mut inner = self.lock();
        let Ok((interfaces, present)) = inner.table() else { return };
        let places = specs.iter().filter_map(|spec| place::find(spec, &interfaces, &present).ok());
        for index in places.map(|place| place.index).collect::<BTreeSet<u32>>() {
            if let Some(interface) = interfaces.iter().find(|i| i.index == index) {
                let _ = inner.announcer(interface);
            }
        }
    }

    /// Holds what is there already (this program was restarted), without a word to the network. Whether it may stay is
    /// for heart to say: where addresses expire, none is put back or renewed before [`Addresses::keep_on`].
    pub fn adopt(&self, specs: &[AddressSpec]) {
        let mut inner = self.lock();
        for spec in specs.iter().filter(|spec| !inner.held.contains_key(&spec.ip)).cloned().collect::<Vec<_>>() {
            inner.rights.find(spec.ip);
            inner.held.insert(spec.ip, Held::new(spec, None));
        }
    }

    /// They may stay for a lifetime after `since_ns` of the monotonic clock; where they are held, the kernel hears it.
    ///
    /// # Errors
    /// A sentence; the address may go away by itself then.
    pub fn keep_on(&self, specs: &[AddressSpec], since_ns: u64) -> Result<(), String> {
        let mut inner = self.lock();
        inner.rights.grant(specs, since_ns);
        let refused = inner.refresh(specs).err();
        let known = refused.is_none() || refused == inner.refused;
        inner.refused.clone_from(&refused);
        if known { Ok(()) } else { Err(refused.unwrap_or_default()) }
    }

    /// During maintenance they stay up to that moment; any others have their usual lifetime again. The kernel hears it with the
    /// next [`Addresses::keep_on`].
    pub fn stay(&self, specs: &[AddressSpec], until_ns: u64) {
        self.lock().rights.stay(specs.iter().map(|spec| spec.ip), until_ns);
    }

    /// A next life of this program is to find those that are held: they stay for so many seconds after `since_ns`, also where
    /// they would otherwise stay for ever, because nothing else would ever end them.
    ///
    /// # Errors
    /// A sentence; the address may go away earlier then, or never.
    pub fn leave(&self, specs: &[AddressSpec], since_ns: u64, lifetime_s: u32) -> Result<(), String> {
        let mut inner = self.lock();
        let held: Vec<AddressSpec> = specs.iter().filter(|spec| inner.held.contains_key(&spec.ip)).cloned().collect();
        let places = inner.places_of(&held)?;
        match lifetime::left_of(lifetime_s, since_ns, systole_sys::wait::monotonic_ns()) {
            // Zero would mean to remove it now.
            0 => Ok(()),
            seconds => inner.give(&places, seconds),
        }
    }
}

impl Inner {
    fn netlink(&mut self) -> Result<&mut Netlink, String> {
        if self.netlink.is_none() {
            self.netlink = Some(Netlink::open().map_err(|error| format!("cannot open netlink: {error}"))?);
        }
        self.netlink.as_mut().ok_or_else(|| "netlink is closed".to_owned())
    }

    fn add(&mut self, places: &[Address]) -> Result<(), String> {
        self.seen = None;
        let lifetime_s = self.rights.to_add_s(places.iter().map(|place| place.ip));
        let asked_s = lifetime_s.map(|seconds| self.fixed.asked_s(seconds));
        let results = self.netlink()?.add_addresses(places, asked_s);
        let mut before = Vec::new();
        for (address, result) in places.iter().zip(results) {
            let result = match result {
                Err(refusal) if lifetime_s.is_some() => self.add_fixed(address, refusal),
                taken => taken,
            };
            match result.map_err(|error| format!("cannot add {}/{}: {error}", address.ip, address.prefix))? {
                Added::New => {}
                Added::Already => before.push(address.clone()),
            }
        }
        // One that was there already has another lifetime, or none.
        if let Some(seconds) = lifetime_s.filter(|_| !before.is_empty()) {
            self.renew(&before, seconds)?;
        }
        Ok(())
    }

    fn remove(&mut self, places: &[Address]) -> Result<(), String> {
        self.seen = None;
        for (address, result) in places.iter().zip(self.netlink()?.remove_addresses(places)) {
            result.map_err(|error| format!("cannot remove {}: {error}", address.ip))?;
            *self.removed.entry(address.ip).or_default() += 1;
        }
        Ok(())
    }

    /// Off and on again: nothing else ends the kernel's search for duplicates, or takes its verdict back.
    fn add_anew(&mut self, places: &[Address], interfaces: &[Interface]) -> Result<(), String> {
        self.remove(places)?;
        self.add(places)?;
        self.announce(places, interfaces)
    }

    /// Gives those of them that are held what is left of their time.
    fn refresh(&mut self, specs: &[AddressSpec]) -> Result<(), String> {
        // One that another program fights over is left alone for a while; a refresh would bring it back.
        let kept = |spec: &&AddressSpec| self.held.get(&spec.ip).is_some_and(|held| !mending::is_fought_over(held));
        let adopted = |spec: &&AddressSpec| self.held.get(&spec.ip).is_some_and(|held| held.place.is_none());
        // Where nothing expires, only what another life of this program left may have an end.
        let may_end = |spec: &&AddressSpec| !self.rights.last_for_ever() || adopted(spec);
        // Some have longer than others during a maintenance.
        let mut ends: BTreeMap<u32, Vec<AddressSpec>> = BTreeMap::new();
        for spec in specs.iter().filter(kept).filter(may_end) {
            if let Some(seconds) = self.rights.to_renew_s(std::slice::from_ref(spec)) {
                ends.entry(seconds).or_default().push(spec.clone());
            }
        }
        let mut renewed = Ok(());
        for (seconds, held) in ends {
            let now = self.places_of(&held).and_then(|places| self.renew(&places, seconds));
            renewed = renewed.and(now);
        }
        renewed
    }

    /// Where the held ones stand; of one that was there before this program that is looked up once.
    fn places_of(&mut self, held: &[AddressSpec]) -> Result<Vec<Address>, String> {
        if held.iter().any(|spec| self.held.get(&spec.ip).is_some_and(|held| held.place.is_none())) {
            let (interfaces, present) = self.table()?;
            for spec in held {
                let place = place::find(spec, &interfaces, &present).ok();
                if let Some(held) = self.held.get_mut(&spec.ip).filter(|held| held.place.is_none()) {
                    held.place = place;
                }
            }
        }
        Ok(held.iter().filter_map(|s| self.held.get(&s.ip)?.place.clone()).collect())
    }

    fn give(&mut self, places: &[Address], seconds: u32) -> Result<(), String> {
        let results = self.netlink()?.refresh_addresses(places, seconds);
        for (address, result) in places.iter().zip(results) {
            result.map_err(|error| format!("cannot keep {} beyond its lifetime: {error}", address.ip))?;
        }
        Ok(())
    }

    fn put_back(&mut self, spec: &AddressSpec) -> Result<(), String> {
        let (interfaces, present) = self.table()?;
        let place = place::find(spec, &interfaces, &present)?;
        self.add(std::slice::from_ref(&place))?;
        if let Some(held) = self.held.get_mut(&spec.ip) {
            // An interface that came back is another one for the kernel, whatever its name.
            held.place = Some(place.clone());
        }
        self.announce(&[place], &interfaces)
    }
}

#[cfg(test)]
mod tests;
