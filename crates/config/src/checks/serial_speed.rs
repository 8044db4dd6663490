//! Detects serial links that are too slow for the configured deadtime.

use crate::configuration::LinkConfig;
use crate::diagnostic::{Diagnostic, Severity, SourceText};
use crate::duration::with_unit;
use crate::ha_cf::HaCf;
use std::time::Duration;
use systole_types::Timing;

/// The size of a text heartbeat: about 300 bytes, each with a start and a stop bit.
const BEAT_BITS: u64 = 3000;

/// Each group adds about 17 bytes to a heartbeat.
const GROUP_BITS: u64 = 170;

/// Returns the time to transmit one heartbeat.
fn transmit_time(baud: u32, groups: usize) -> Duration {
    let bits = BEAT_BITS + GROUP_BITS * u64::try_from(groups).unwrap_or_default();
    Duration::from_millis(bits * 1000 / u64::from(baud.max(1)))
}

/// Returns whether the link carries at least two heartbeats per deadtime, so that one may be lost.
pub(crate) fn keeps_up(link_config: &LinkConfig, groups: usize, timing: &Timing) -> bool {
    let LinkConfig::Serial { baud, .. } = link_config else {
        return true;
    };
    transmit_time(*baud, groups) * 2 <= timing.deadtime()
}

/// Returns whether a request and its reply, each behind a queued heartbeat, can renew a quorum lease in time.
pub fn serial_link_renews_lease(baud: u32, groups: usize, timing: &Timing) -> bool {
    timing.renewal() + transmit_time(baud, groups) * 4 <= timing.lease()
}

/// Warns about serial links that would not keep the cluster working if they alone remained.
pub(crate) fn check(
    source: SourceText<'_>,
    file: &HaCf,
    groups: usize,
    timing: &Timing,
    found: &mut Vec<Diagnostic>,
) {
    for link_config in &file.links {
        let LinkConfig::Serial { tty, baud } = &link_config.value else {
            continue;
        };
        let effect = if !keeps_up(&link_config.value, groups, timing) {
            "if the other links fail, each node declares the other dead"
        } else if file.witness.is_some() && !serial_link_renews_lease(*baud, groups, timing) {
            "if the other links fail, the active node can lose quorum and stop its groups"
        } else {
            continue;
        };

        let tty = tty.display();
        let deadtime = with_unit(timing.deadtime());
        let message = format!(
            "serial link {tty} is too slow for a deadtime of {deadtime}: one heartbeat takes {} at {baud} baud",
            with_unit(transmit_time(*baud, groups))
        );
        found.push(
            source
                .at(Severity::Warning, "line-too-slow", &link_config.span, message)
                .label(effect)
                .note(
                    "add `baud 460800` above this line if both ports support it. Otherwise increase deadtime or \
                     add a link",
                ),
        );
    }
}
