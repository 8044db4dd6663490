//! The names and carriers of this machine's interfaces, from the kernel's events.
//! Not here: hearing the events, what follows from them.

use crate::media::background::{Background, Bell};
use std::collections::BTreeMap;
use std::io;
use systole_sys::netlink::{Interface, Netlink};

/// What an event changed, in the order in which it is to be told.
#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// No interface has that name any more.
    Gone(String),
    /// One has it that did not have it before.
    Come(String),
    Carrier(String, bool),
}

#[derive(Debug, Default)]
pub struct Links {
    /// Name and carrier by the kernel's number, which stays when the name changes.
    known: BTreeMap<u32, (String, bool)>,
    listing: Option<Background<Vec<Interface>, io::Error>>,
    /// An event came while they were listed: the list may be older than that.
    overtaken: bool,
}

impl Links {
    /// Has all of them listed: at the start, and when events were lost.
    ///
    /// # Errors
    /// There is no thread to be had.
    pub fn list(&mut self, bell: &Bell) -> io::Result<()> {
        let list = || Netlink::open().and_then(|mut netlink| netlink.interfaces());
        self.overtaken = false;
        self.listing = Some(Background::begin(Some(bell), list)?);
        Ok(())
    }

    /// What the list changed, once it is there.
    ///
    /// # Errors
    /// The kernel refuses it.
    pub fn listed(&mut self, bell: &Bell) -> io::Result<Vec<Change>> {
        let Some(listed) = self.listing.as_ref().and_then(Background::take) else { return Ok(Vec::new()) };
        self.listing = None;
        let listed = listed?;
        if self.overtaken {
            self.list(bell)?;
            return Ok(Vec::new());
        }
        let left = |index: &&u32| !listed.iter().any(|i| i.index == **index);
        let left: Vec<u32> = self.known.keys().filter(left).copied().collect();
        let mut changes: Vec<Change> = left.into_iter().flat_map(|index| self.gone(index)).collect();
        changes.extend(listed.into_iter().flat_map(|i| self.changed(i.index, i.name, i.carrier && i.up)));
        self.overtaken = false;
        Ok(changes)
    }

    pub fn changed(&mut self, index: u32, name: String, carrier: bool) -> Vec<Change> {
        self.overtaken = true;
        let before = self.known.insert(index, (name.clone(), carrier)).map(|(name, _)| name);
        let mut changes = Vec::new();
        if before.as_ref() != Some(&name) {
            changes.extend(before.map(Change::Gone));
            changes.push(Change::Come(name.clone()));
        }
        changes.push(Change::Carrier(name, carrier));
        changes
    }

    pub fn gone(&mut self, index: u32) -> Option<Change> {
        self.overtaken = true;
        self.known.remove(&index).map(|(name, _)| Change::Gone(name))
    }

    /// One that is not known yet is believed to have one.
    pub fn has_carrier(&self, name: &str) -> bool {
        self.known.values().find(|(known, _)| known == name).is_none_or(|(_, carrier)| *carrier)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_the_interface_that_has_it_now() {
        let mut links = Links::default();
        let (gone, come) = (|name: &str| Change::Gone(name.into()), |name: &str| Change::Come(name.into()));
        let carrier = |name: &str, is| Change::Carrier(name.into(), is);
        assert_eq!(links.changed(2, "eth0".into(), true), [come("eth0"), carrier("eth0", true)]);
        assert_eq!(links.changed(2, "eth0".into(), false), [carrier("eth0", false)]);
        assert!(!links.has_carrier("eth0") && links.has_carrier("eth1"));
        assert_eq!(links.changed(2, "lan0".into(), true), [gone("eth0"), come("lan0"), carrier("lan0", true)]);
        assert_eq!(links.changed(3, "eth0".into(), true), [come("eth0"), carrier("eth0", true)]);
        assert_eq!((links.gone(3), links.gone(3)), (Some(gone("eth0")), None));
    }
}
