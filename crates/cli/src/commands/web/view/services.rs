//! The rows below a group: its services, its replica, volume and mirror, and its certificates.

use super::{ViewRow, ViewSeverity};
use crate::commands::status::{StatusReport, volume_durability, volume_space};
use systole_drivers::services::replica::verbs::VOLUME_FREE_PERCENT_MIN;
use systole_protocol::health::{readiness, replica_state};
use systole_protocol::incident::DAY_MS;
use systole_protocol::time::{LocalTimestamp, span};
use systole_protocol::{CertificateExpiry, Finding, FindingKind, ServiceState};
use systole_types::status::{GroupStatus, MirrorStatus, ReplicationStatus, VolumeStatus};

/// A certificate is highlighted this many days before it expires.
const EXPIRES_SOON_DAYS: u64 = 14;
/// A mirror that lags by this much is not up to date.
const MIRROR_LAG_MAX_MS: u64 = 60_000;

/// Returns the rows for a group's services and data.
pub fn of(group: &GroupStatus, report: &StatusReport, now_ms: u64) -> Vec<ViewRow> {
    let names = report.services.get(&group.key).into_iter().flatten();
    let mut rows: Vec<_> = names.map(|name| service(name, group, report)).collect();
    if let Some(replication) = &group.replica {
        rows.extend(replication.is_synchronous().then(|| replica(replication)));
        rows.extend(replication.volume.as_ref().map(volume));
        rows.extend(replication.mirror.as_ref().map(mirror));
    }
    let expiries = report
        .certificates
        .iter()
        .filter(|expiry| expiry.group == group.group);
    rows.extend(expiries.map(|expiry| certificate(expiry, now_ms)));
    rows
}

fn row(name: &str, tone: ViewSeverity, state: &str) -> ViewRow {
    ViewRow {
        name: name.to_owned(),
        tone,
        state: state.to_owned(),
        ..ViewRow::default()
    }
}

fn service(name: &str, group: &GroupStatus, report: &StatusReport) -> ViewRow {
    let Some(node) = group.serving(&report.status.node).next() else {
        return match group.elsewhere {
            _ if !group.starting.is_empty() => row(name, ViewSeverity::Degraded, "starting"),
            Some(_) => row(name, ViewSeverity::Unknown, "unknown"),
            None => row(name, ViewSeverity::Down, "not serving"),
        };
    };

    let mut local = report
        .node_findings
        .findings
        .iter()
        .filter_map(Finding::service);
    let found = local.find(|found| {
        *node == report.status.node && found.group == group.group && found.service == name
    });
    let reason = readiness::reported(group, node).and_then(|readiness| readiness.reason());
    let is_reported = [FindingKind::Service, FindingKind::ServerError]
        .iter()
        .any(|kind| {
            reason.is_some_and(|reason| reason.key == format!("{}:{name}", kind.short_name()))
        });
    match found.map(|found| &found.state) {
        Some(ServiceState::Starting { .. }) => row(name, ViewSeverity::Degraded, "starting"),
        Some(ServiceState::Stopping { .. }) => row(name, ViewSeverity::Degraded, "stopping"),
        Some(ServiceState::NotWatched) => row(name, ViewSeverity::Unknown, "not monitored"),
        Some(ServiceState::Failed { .. }) => row(name, ViewSeverity::Degraded, "failed"),
        None if !is_reported => row(name, ViewSeverity::Fine, "running"),
        Some(ServiceState::Degraded { .. }) | None => {
            row(name, ViewSeverity::Degraded, "unhealthy")
        }
    }
}

fn replica(replication: &ReplicationStatus) -> ViewRow {
    match replication.behind_bytes {
        _ if replication.complete => row("Replica", ViewSeverity::Fine, "in sync"),
        Some(bytes @ 1..) => row(
            "Replica",
            ViewSeverity::Degraded,
            &format!("{} kB behind", bytes.div_ceil(1000)),
        ),
        _ => row(
            "Replica",
            ViewSeverity::Degraded,
            replica_state(replication),
        ),
    }
}

fn volume(volume: &VolumeStatus) -> ViewRow {
    let tone = match volume.space {
        Some(space) if space.free_bytes < space.size_bytes / 100 * VOLUME_FREE_PERCENT_MIN => {
            ViewSeverity::Degraded
        }
        _ => ViewSeverity::Fine,
    };
    ViewRow {
        note: Some(volume_durability(volume)),
        ..row("Volume", tone, &volume_space(volume))
    }
}

fn mirror(mirror: &MirrorStatus) -> ViewRow {
    let tone = match mirror.lag_ms {
        Some(..MIRROR_LAG_MAX_MS) => ViewSeverity::Fine,
        Some(_) => ViewSeverity::Degraded,
        None => ViewSeverity::Unknown,
    };
    let lag = mirror.lag_ms.map_or_else(|| "unknown".to_owned(), span);
    ViewRow {
        note: Some(mirror.directories.join(", ")),
        ..row("Mirror", tone, &format!("lag {lag}"))
    }
}

fn certificate(expiry: &CertificateExpiry, now_ms: u64) -> ViewRow {
    let name = format!("Certificate of {}", expiry.service);
    let date = LocalTimestamp::at(expiry.at_ms).date();
    match expiry.at_ms.checked_sub(now_ms) {
        None => row(&name, ViewSeverity::Down, &format!("expired {date}")),
        Some(left_ms) if left_ms < EXPIRES_SOON_DAYS * DAY_MS => row(
            &name,
            ViewSeverity::Degraded,
            &format!("expires in {}", span(left_ms)),
        ),
        Some(_) => row(&name, ViewSeverity::Fine, &format!("until {date}")),
    }
}
