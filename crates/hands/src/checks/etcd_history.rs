//! Detects an etcd that never compacts its history. Lease renewals would fill it, and it would then
//! refuse every write, those of other programs too.

use std::time::Duration;
use systole_config::{Configuration, StoreLocation, WitnessConfig};
use systole_drivers::reports::TaskReport;
use systole_drivers::witness_store::etcd::EtcdStore;
use systole_protocol::FindingKind;
use tokio::sync::mpsc::UnboundedSender;

const INTERVAL: Duration = Duration::from_secs(3600);
/// The longest history that passes. etcd's default quota of 2 GB holds a few times as many.
const REVISIONS_MAX: u64 = 1_000_000;

/// Starts the check, if the witness is an etcd.
pub(crate) fn start(configuration: &Configuration, reports: UnboundedSender<TaskReport>) {
    if let Some(WitnessConfig::Store(StoreLocation::Etcd(etcd))) = &configuration.witness {
        let store = EtcdStore::new(etcd, &configuration.directory);
        tokio::spawn(check(store, reports));
    }
}

async fn check(mut store: EtcdStore, reports: UnboundedSender<TaskReport>) {
    while !reports.is_closed() {
        // A witness that does not answer has a message of its own, and the last result stands.
        if let Ok(keeps_history) = store.keeps_history(REVISIONS_MAX).await {
            let _ = reports.send(report(keeps_history));
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn report(keeps_history: bool) -> TaskReport {
    let text = "etcd keeps more than a million revisions, and refuses all writes once it is full. Start its \
                members with --auto-compaction-retention=1h";
    TaskReport::remark(
        FindingKind::WitnessHistory,
        keeps_history.then(|| text.to_owned()),
    )
}
