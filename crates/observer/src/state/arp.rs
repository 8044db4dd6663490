//! The tests for cached ARP replies on one interface.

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
    pub wait_s: u32,
    pub without_result: u32,
    /// A test fails if the active node has not seen the request.
    pub tests: Evidence,
    pub reported: Option<ArpTest>,
}

impl SuppressionProgress {
    pub(crate) fn finding(&self) -> Option<Finding> {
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
    pub(crate) fn note(&mut self, result: Option<ArpTest>) -> Option<ArpTest> {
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
