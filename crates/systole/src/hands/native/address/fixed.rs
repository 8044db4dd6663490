//! Addresses whose lifetime the kernel refuses: they are held without one, which is told and shown until it is taken again.
//! Not here: how long a lifetime is (lifetime.rs), what is left of the protection level then (ctl).

use crate::protocol::Fixed;

use super::{Addresses, Inner};
use crate::bridge::Level;
use crate::hands::work::Report;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::slice::from_ref;
use std::sync::Arc;
use systole_sys::netlink::{Added, Address};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

/// The kernel's word for an address that stays.
const FOR_EVER: u32 = u32::MAX;

/// All of them now.
#[derive(Debug, Default)]
pub(super) struct All {
    all: watch::Sender<BTreeMap<IpAddr, Fixed>>,
    /// Asks for what the kernel refuses.
    #[cfg(test)]
    refused: bool,
}

impl All {
    /// Its lifetime was taken, or it is given up.
    pub fn forget(&self, ip: IpAddr) {
        self.all.send_if_modified(|all| all.remove(&ip).is_some());
    }

    fn has(&self, ip: IpAddr) -> bool {
        self.all.borrow().contains_key(&ip)
    }

    /// The lifetime that the kernel is asked for. Linux refuses none but zero, so a test that needs a refusal asks for that.
    pub fn asked_s(&self, seconds: u32) -> u32 {
        #[cfg(test)]
        if self.refused {
            return 0;
        }
        seconds
    }
}

/// The kernel does not want this, now or later. After anything else the lifetime that is left lasts until the next try.
fn is_refusal(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported)
}

/// Tells log and `status` of each change, for ever.
pub async fn tell(addresses: Arc<Addresses>, reports: UnboundedSender<Report>) {
    let mut changes = addresses.lock().fixed.all.subscribe();
    let mut told = BTreeMap::new();
    loop {
        let now = changes.borrow_and_update().clone();
        for (ip, fixed) in now.iter().filter(|(ip, _)| !told.contains_key(*ip)) {
            let (on, why) = (&fixed.interface, &fixed.why);
            let text = format!(
                "The kernel refuses a lifetime for {ip} on {on} ({why}), so it is held without one: it stays there if this \
                 daemon hangs or is killed"
            );
            let _ = reports.send(Report::Note { level: Level::Warn, text });
        }
        if now != told {
            let _ = reports.send(Report::Fixed(now.values().cloned().collect()));
            told = now;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

impl Inner {
    /// The kernel refused to add it with a lifetime; a service without its address would be worse than one that stays.
    pub(super) fn add_fixed(&mut self, address: &Address, refusal: io::Error) -> io::Result<Added> {
        if !is_refusal(&refusal) {
            return Err(refusal);
        }
        match self.netlink().map_err(io::Error::other)?.add_addresses(from_ref(address), None).pop() {
            Some(Ok(Added::New)) => {
                self.fix(address, &refusal);
                Ok(Added::New)
            }
            // It may have a lifetime, whoever gave it; renewing finds out.
            Some(Ok(Added::Already)) => Ok(Added::Already),
            // It was not for the lifetime.
            _ => Err(refusal),
        }
    }

    /// Gives them so many seconds from now on. One that the kernel refuses them to stays for ever, or it would be gone at the
    /// end of those that it has.
    pub(super) fn renew(&mut self, places: &[Address], seconds: u32) -> Result<(), String> {
        let (asked_s, mut renewed) = (self.fixed.asked_s(seconds), Ok(()));
        for (address, result) in places.iter().zip(self.netlink()?.refresh_addresses(places, asked_s)) {
            match result {
                Ok(()) => self.fixed.forget(address.ip),
                Err(_) if self.fixed.has(address.ip) => {}
                Err(refusal) => {
                    let again = is_refusal(&refusal)
                        .then(|| self.netlink().ok()?.refresh_addresses(from_ref(address), FOR_EVER).pop())
                        .flatten();
                    if matches!(again, Some(Ok(()))) {
                        self.fix(address, &refusal);
                    } else {
                        let why = format!("cannot keep {} beyond its lifetime: {refusal}", address.ip);
                        renewed = renewed.and(Err(why));
                    }
                }
            }
        }
        renewed
    }

    fn fix(&mut self, address: &Address, refusal: &io::Error) {
        let interfaces = self.table().map(|(interfaces, _)| interfaces).unwrap_or_default();
        let name = interfaces.into_iter().find(|interface| interface.index == address.index).map(|found| found.name);
        let interface = name.unwrap_or_else(|| format!("interface {}", address.index));
        let fixed = Fixed { address: address.ip, interface, why: refusal.to_string() };
        self.fixed.all.send_modify(|all| drop(all.insert(address.ip, fixed)));
    }
}

#[cfg(test)]
mod tests;
