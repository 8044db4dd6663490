//! Finds another node whose clock is far off ours. No takeover depends on a wall clock, but sessions, certificates and timers of
//! a service jump with it. Not here: how the question travels (comparing).

use super::comparing::Comparing;
use super::work::Report;
use crate::protocol::{Finding, FindingKind};
use crate::time::span;
use std::sync::Arc;
use std::time::Duration;
use systole_core::NodeName;
use systole_sys::wait::wall_ms;
use tokio::sync::mpsc::UnboundedSender;

const MINUTE_MS: u64 = 60_000;
/// After a boot NTP needs a moment, and a clock that was set right should show soon.
const SOON: Duration = Duration::from_secs(60);
const LATER: Duration = Duration::from_secs(300);

/// Compares for as long as hands lives. Heartbeat and earlier versions do not answer, so nothing is said of them.
pub async fn watch(comparing: Arc<Comparing>, reports: UnboundedSender<Report>) {
    let mut pause = SOON;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, LATER)).await;
        for node in comparing.others() {
            let asked = wall_ms();
            let Some(theirs) = comparing.clock(node).await else { continue };
            let Some(report) = judge(node, asked, theirs, wall_ms()) else { continue };
            if matches!(report, Report::Found(_)) {
                pause = SOON;
            }
            let _ = reports.send(report);
        }
    }
}

/// A right clock shows a time between our question and its answer, however long either node stalled.
fn judge(node: &NodeName, asked: u64, theirs: u64, answered: u64) -> Option<Report> {
    let (off, way) = (theirs.saturating_sub(answered), "ahead of").max((asked.saturating_sub(theirs), "behind"));
    let about = FindingKind::Clock.of(node);
    match off.saturating_add(MINUTE_MS / 2) / MINUTE_MS {
        0..4 => Some(Report::Mended(about)),
        // Five minutes is the usual tolerance of Kerberos. A clock near that limit must not be told again and again.
        4 => None,
        minutes => {
            let text = format!(
                "the clock of {node} is {} {way} ours, so services would see a time jump on failover. Run on \
                 both nodes: timedatectl set-ntp true",
                span(minutes * MINUTE_MS)
            );
            Some(Report::Found(Finding::new(about, text)))
        }
    }
}

#[cfg(test)]
#[test]
#[allow(clippy::unwrap_used)]
fn an_hour_is_told_and_a_slow_answer_is_not() {
    let (beta, now, hour) = (NodeName::new("beta").unwrap(), 1_795_368_774_000, 60 * MINUTE_MS);
    for (theirs, answered, expected) in [
        (now + hour, now + 5, "the clock of beta is 1 h ahead of ours"),
        (now - hour, now + 5, "the clock of beta is 1 h behind ours"),
        (u64::MAX, now, "ahead of ours"),
        (now + 4 * MINUTE_MS, now, "None"),
        (now + hour, now + 2 * hour, "Mended"),
    ] {
        let said = format!("{:?}", judge(&beta, now, theirs, answered));
        assert!(said.contains(expected), "{said}");
    }
}
