//! Judges whether a network answers ARP from a cache, as EVPN switches and access points do even for a dead host.

use crate::Observer;
use std::collections::BTreeSet;
use systole_protocol::{Finding, FindingKind};
use systole_types::ArpTest;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::evidence::{Evidence, Thresholds};

/// Seconds between two tests of a network.
const PERIOD_S: u32 = 15;
/// After a start or a group move, up to this many tests for cached ARP replies run a second apart,
/// until one has a result.
const QUICK_TRIES: u32 = 5;
/// How many consecutive ARP requests the active node must miss before a cache is assumed. A full
/// queue may drop a single one.
const UNSEEN_IN_A_ROW: u32 = 2;

/// The progress of the tests for cached ARP replies on one interface.
#[derive(Debug, Clone, Default)]
pub(crate) struct SuppressionProgress {
    wait_s: u32,
    without_result: u32,
    /// A test fails if the active node has not seen the request.
    tests: Evidence,
    reported: Option<ArpTest>,
}

impl SuppressionProgress {
    fn finding(&self) -> Option<Finding> {
        let ArpTest {
            interface, node, ..
        } = self.reported.as_ref().filter(|test| test.cached)?;
        let about = FindingKind::ArpSuppression.of(interface);
        let text = format!(
            "the network on {interface} answers ARP for {node} from a cache (ARP suppression). ARP therefore \
             cannot show whether {node} is alive, and a failover waits for deadtime. For a faster failover, \
             disable ARP suppression on that network"
        );
        Some(Finding {
            remark: true,
            ..Finding::new(about, text)
        })
    }

    /// Schedules the next test. Returns the result if it is certain and new.
    fn note(&mut self, result: Option<ArpTest>) -> Option<ArpTest> {
        let Some(result) = result else {
            self.without_result = self.without_result.wrapping_add(1);
            self.wait_s = if self.without_result < QUICK_TRIES {
                1
            } else {
                PERIOD_S
            };
            return None;
        };
        self.without_result = 0;
        let seen = if result.cached { Err(()) } else { Ok(()) };
        let thresholds = Thresholds {
            fall: UNSEEN_IN_A_ROW,
            rise: 1,
        };
        let is_certain = self.tests.record(seen, thresholds) != SafeguardHealth::Unknown;
        self.wait_s = if is_certain { PERIOD_S } else { 1 };
        Some(result).filter(|result| {
            is_certain && self.reported.replace(result.clone()).as_ref() != Some(result)
        })
    }
}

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
