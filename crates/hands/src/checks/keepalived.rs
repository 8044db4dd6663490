//! Reports a running keepalived that manages one of our service addresses.

use std::sync::Arc;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::reports::TaskReport;
use systole_host::machine::keepalived::{self, KeepalivedProblem};
use systole_host::timer::FixedTimer;
use systole_protocol::text::clean;
use systole_protocol::{Finding, FindingKind};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::timeout;

/// The time between searches, each of which lists all processes.
const INTERVAL: FixedTimer = FixedTimer::new("keepalived-search", Duration::from_secs(30));

/// Searches until the process exits, and at once after a reload.
pub(crate) async fn watch(
    mut configuration: watch::Receiver<Arc<Configuration>>,
    reports: UnboundedSender<TaskReport>,
) {
    let is_remark =
        |problem: &KeepalivedProblem| matches!(problem, KeepalivedProblem::Unreadable(_));
    loop {
        let addresses = configuration.borrow_and_update().service_addresses();
        let Ok(problems) =
            tokio::task::spawn_blocking(move || keepalived::problems(&addresses)).await
        else {
            return;
        };
        let finding = problems.into_iter().min_by_key(is_remark).map(|problem| {
            let text = format!(
                "another failover daemon on this node: {}",
                clean(&problem.to_string(), 700)
            );
            Finding {
                remark: is_remark(&problem),
                ..Finding::new(FindingKind::Keepalived, text)
            }
        });
        // The channel closes when the process exits.
        let _ = reports.send(TaskReport::finding(FindingKind::Keepalived, finding));
        if let Ok(Err(_)) = timeout(INTERVAL.get(), configuration.changed()).await {
            return;
        }
    }
}
