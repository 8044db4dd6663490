//! Detects clock skew between nodes. Failover does not depend on the wall clock, but the sessions,
//! certificates and timers of a service do.

use crate::control::compare::PeerExchange;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_protocol::FindingKind;
use systole_protocol::time::span;
use systole_sys::wait::wall_ms;
use systole_types::NodeName;
use tokio::sync::mpsc::UnboundedSender;

const MINUTE_MS: u64 = 60_000;
/// The delay before comparing clocks after start-up, when NTP needs a moment, and after skew was
/// found, so that a fix shows soon.
const SHORT_INTERVAL: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_secs(300);

/// Compares this node's clock with the peers' periodically. Peers that run Heartbeat or an earlier
/// Systole do not respond, which is not reported.
pub async fn watch(peer_exchange: Arc<PeerExchange>, reports: UnboundedSender<TaskReport>) {
    let mut pause = SHORT_INTERVAL;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, INTERVAL)).await;
        for node in peer_exchange.others() {
            let asked = wall_ms();
            let Some(theirs) = peer_exchange.clock(node).await else {
                continue;
            };
            let Some(report) = judge(node, asked, theirs, wall_ms()) else {
                continue;
            };
            if matches!(&report, TaskReport::Findings(_, all) if !all.is_empty()) {
                pause = SHORT_INTERVAL;
            }
            let _ = reports.send(report);
        }
    }
}

/// Checks a peer's clock for skew. A correct peer time (`theirs`) lies between our times of asking
/// and of receiving the answer, however long either node stalled.
fn judge(node: &NodeName, asked: u64, theirs: u64, answered: u64) -> Option<TaskReport> {
    let (skew_ms, direction) =
        (theirs.saturating_sub(answered), "ahead of").max((asked.saturating_sub(theirs), "behind"));
    let about = FindingKind::Clock.of(node);
    match skew_ms.saturating_add(MINUTE_MS / 2) / MINUTE_MS {
        0..4 => Some(TaskReport::problem(about, None)),
        // Kerberos usually tolerates five minutes. The hysteresis keeps a clock near that limit
        // from flapping.
        4 => None,
        minutes => {
            let text = format!(
                "the clock of {node} is {} {direction} ours, so services would see a time jump on failover. Run on \
                 both nodes: timedatectl set-ntp true",
                span(minutes * MINUTE_MS)
            );
            Some(TaskReport::problem(about, Some(text)))
        }
    }
}

#[cfg(test)]
#[test]
#[allow(clippy::unwrap_used)]
fn clock_skew_is_reported_but_a_slow_response_is_not() {
    let beta = NodeName::new("beta").unwrap();
    let now = 1_795_368_774_000;
    let hour = 60 * MINUTE_MS;
    for (theirs, answered, expected) in [
        (
            now + hour,
            now + 5,
            "the clock of beta is 1 h ahead of ours",
        ),
        (now - hour, now + 5, "the clock of beta is 1 h behind ours"),
        (u64::MAX, now, "ahead of ours"),
        (now + 4 * MINUTE_MS, now, "None"),
        (now + hour, now + 2 * hour, "resolved"),
    ] {
        let text = match judge(&beta, now, theirs, answered) {
            Some(TaskReport::Findings(_, all)) if all.is_empty() => "resolved".to_owned(),
            other => format!("{other:?}"),
        };
        assert!(text.contains(expected), "{text}");
    }
}
