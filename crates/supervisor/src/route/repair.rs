//! Decides whether the active node overwrites an address that somebody else has put into its DNS record.
//!
//! That may be the node's new public address, from a DynDNS client. Writing the old one back would then
//! take a working site down.

use std::time::Duration;
use systole_types::Moment;

/// What to do about an address in the record that is not in `public=`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairDecision {
    Overwrite,
    /// The witness may not have noticed yet that the node's address is dead.
    AwaitProbe,
    Leave,
}

/// The state for one period as the active node.
#[derive(Debug, Default)]
pub struct RecordRepair {
    has_arrived: bool,
    /// Since when the record has had the unknown address, without a failed probe.
    waiting_since: Option<Moment>,
}

impl RecordRepair {
    /// Records that the route points to this node.
    pub fn record_here(&mut self) {
        self.has_arrived = true;
        self.waiting_since = None;
    }

    /// `probe_time` is the time in which a dead address makes the probe fail.
    pub fn decide(
        &mut self,
        now: Moment,
        is_probe_failing: bool,
        probe_time: Duration,
    ) -> RepairDecision {
        // A failover must not wait, whatever the record has.
        if !self.has_arrived {
            return RepairDecision::Overwrite;
        }
        if is_probe_failing {
            self.waiting_since = None;
            return RepairDecision::Leave;
        }
        if now.since(*self.waiting_since.get_or_insert(now)) < probe_time {
            return RepairDecision::AwaitProbe;
        }
        RepairDecision::Overwrite
    }
}

#[cfg(test)]
#[test]
fn unknown_address_is_overwritten_only_by_a_failover_or_a_reachable_node() {
    use RepairDecision::{AwaitProbe, Leave, Overwrite};
    let probe_time = Duration::from_secs(20);
    let mut repair = RecordRepair::default();
    assert_eq!(
        repair.decide(Moment::default(), true, probe_time),
        Overwrite
    );

    repair.record_here();
    for (second, is_failing, expected) in [
        (0, false, AwaitProbe),
        (15, true, Leave),
        // A restart of the group discards the probe's results.
        (100, false, AwaitProbe),
        (120, false, Overwrite),
    ] {
        let now = Moment::from_ms(second * 1000);
        assert_eq!(repair.decide(now, is_failing, probe_time), expected);
    }
}
