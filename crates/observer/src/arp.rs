//! Judges whether a network answers ARP from a cache, as EVPN switches and access points do even for a dead host.

use crate::Observer;
use std::collections::BTreeSet;
use systole_protocol::FindingKind;
use systole_types::ArpTest;

impl Observer {
    /// Counts a second for an interface. If a test is due, returns how many in a row have had no result.
    pub fn due_arp_test(&mut self, interface: &str) -> Option<u32> {
        let progress = self.arp.entry(interface.to_owned()).or_default();
        progress.wait_s = progress.wait_s.saturating_sub(1);
        (progress.wait_s == 0).then_some(progress.without_result)
    }

    /// Records a test. Returns its result for the core, if that is certain and new.
    pub fn record_arp_test(&mut self, interface: &str, result: Option<ArpTest>) -> Option<ArpTest> {
        let progress = self.arp.get_mut(interface)?;
        let news = progress.note(result)?;
        let finding = progress.finding();
        self.set_finding(FindingKind::ArpSuppression.of(interface), finding);
        Some(news)
    }

    /// Ends the tests and the findings of the interfaces that have no service address.
    pub fn set_arp_interfaces(&mut self, in_use: &BTreeSet<&String>) {
        for (interface, progress) in std::mem::take(&mut self.arp) {
            if in_use.contains(&interface) {
                self.arp.insert(interface, progress);
            } else {
                self.resolve_finding(&FindingKind::ArpSuppression.of(interface));
            }
        }
    }
}
