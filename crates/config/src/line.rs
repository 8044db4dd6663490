//! Serial lines that are too slow for the times of ha.cf: a beat takes as long as its bytes need.
//! Not here: speeds that no line has (ha_cf/media.rs).

use crate::configuration::Medium;
use crate::diagnostic::{Diagnostic, Page, Severity};
use crate::duration::show;
use crate::ha_cf::HaCf;
use std::time::Duration;
use systole_core::Timing;

/// A beat in its text form: about 300 bytes, each with a start and a stop bit.
const BEAT_BITS: u64 = 3000;

/// And about 17 more for each group.
const GROUP_BITS: u64 = 170;

/// How long such a line needs for one beat.
fn takes(baud: u32, groups: usize) -> Duration {
    let bits = BEAT_BITS + GROUP_BITS * u64::try_from(groups).unwrap_or_default();
    Duration::from_millis(bits * 1000 / u64::from(baud.max(1)))
}

/// Does this medium bring beats often enough that a single lost one is no dead node?
pub(crate) fn keeps_up(medium: &Medium, groups: usize, timing: &Timing) -> bool {
    let Medium::Serial { baud, .. } = medium else { return true };
    takes(*baud, groups) * 2 <= timing.deadtime()
}

/// Names the lines that do not: a pair that has nothing else left would call each other dead.
pub(crate) fn check(page: Page<'_>, file: &HaCf, groups: usize, timing: &Timing, found: &mut Vec<Diagnostic>) {
    for medium in file.media.iter().filter(|medium| !keeps_up(&medium.value, groups, timing)) {
        let Medium::Serial { tty, baud } = &medium.value else { continue };
        let (tty, deadtime) = (tty.display(), show(timing.deadtime()));
        let message = format!(
            "{tty} brings a beat every {} at {baud} baud: too slow for a deadtime of {deadtime}",
            show(takes(*baud, groups))
        );
        found.push(
            page.at(Severity::Warning, "line-too-slow", &medium.span, message)
                .label("once it is the only link left, each node takes the other one for dead")
                .note("if both ports can, write `baud 460800` before it; otherwise a longer deadtime or another link"),
        );
    }
}
