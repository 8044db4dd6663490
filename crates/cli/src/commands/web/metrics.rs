//! Renders the current status as Prometheus metrics. See packaging/monitoring for the alert rules.

use crate::commands::status::StatusReport;
use std::fmt::{Display, Write as _};
use std::time::{SystemTime, UNIX_EPOCH};
use systole_protocol::health::Verdict;
use systole_protocol::health::availability::{GroupAvailability, availability};
use systole_protocol::{AddressConflict, GroupCounters};
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, NodeState, QuorumRule};

/// The content type of the Prometheus text format.
pub const TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Renders all metrics.
pub fn text(status_report: &StatusReport) -> String {
    let verdict = status_report.verdict();
    let mut page = MetricsWriter::default();
    page.gauge(
        "systole_build_info",
        "The version of this program, always 1",
        [(vec![("version", systole_protocol::VERSION)], 1)],
    );
    page.gauge(
        "systole_status",
        "The exit status of systole status: 0 fine, 1 degraded, 2 a group is down",
        [(vec![], verdict.exit())],
    );
    readiness(&mut page, &status_report.status, &verdict);
    groups(&mut page, status_report);
    durations(&mut page, &status_report.status);
    tallies(&mut page, status_report);
    peers(&mut page, status_report);
    let level = status_report
        .level
        .iter()
        .map(|level| (vec![], level.number));
    page.gauge(
        "systole_protection_level",
        "The protection level, from 0 (a network fault can cause a split brain) to 4 (no split brain, no lost \
         writes)",
        level,
    );
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs_f64();
    let end = status_report
        .status
        .maintenance
        .iter()
        .map(|maintenance| (vec![], (now + seconds(maintenance.left_ms)).round()));
    page.gauge(
        "systole_maintenance_end_timestamp_seconds",
        "The time when maintenance ends and failover resumes",
        end,
    );
    let address = |conflicting: &AddressConflict| {
        Some((
            conflicting.address?.to_string(),
            u8::from(!conflicting.unanswered),
        ))
    };
    let conflicts: Vec<(String, u8)> = status_report
        .node_findings
        .by_kind()
        .address_conflicts
        .iter()
        .filter_map(address)
        .collect();
    page.gauge(
        "systole_address_rival",
        "1 for each service address on this node that another machine also answers for",
        conflicts
            .iter()
            .map(|(address, there)| (vec![("address", address.as_str())], *there)),
    );
    findings(&mut page, status_report);
    fences(&mut page, status_report);
    safeguards(&mut page, status_report);
    page.text
}

fn readiness(page: &mut MetricsWriter, status: &ClusterStatus, verdict: &Verdict<'_>) {
    page.gauge(
        "systole_failover_ready",
        "1 while the next failover is expected to work",
        [(vec![], u8::from(verdict.failover.is_ready()))],
    );
    page.gauge(
        "systole_not_verified",
        "The number of things that the status lists as not verified",
        [(vec![], verdict.notes.not_verified.len())],
    );

    let mut nodes = Vec::new();
    for group in &status.groups {
        for entry in &group.readiness {
            let Some(readiness) = &entry.readiness else {
                continue;
            };
            nodes.push((
                vec![("group", group.key.as_str()), ("node", entry.node.as_str())],
                u8::from(readiness.is_ready()),
            ));
        }
    }
    page.gauge(
        "systole_node_ready",
        "1 while the checks of the node show that it could start the group",
        nodes,
    );
}

fn findings(page: &mut MetricsWriter, status_report: &StatusReport) {
    // Prometheus refuses two samples with the same labels.
    let mut all = std::collections::BTreeMap::<String, u8>::new();
    for finding in &status_report.node_findings.findings {
        *all.entry(finding.about.identifier()).or_default() |= u8::from(!finding.remark);
    }
    let all = all
        .iter()
        .map(|(about, weight)| (vec![("about", about.as_str())], *weight));
    page.gauge(
        "systole_finding",
        "A problem found on this node, named by the about label: 1 if it needs attention, 0 if it is informational",
        all,
    );
}

fn seconds_or_infinity(ms: Option<u64>) -> String {
    ms.map_or_else(|| "+Inf".to_owned(), |ms| seconds(ms).to_string())
}

fn fences(page: &mut MetricsWriter, status_report: &StatusReport) {
    let numbers: Vec<String> = status_report
        .fences
        .iter()
        .map(|one| one.number.to_string())
        .collect();
    let ages = status_report
        .fences
        .iter()
        .zip(&numbers)
        .map(|(one, number)| {
            let age = seconds_or_infinity(one.tested_ms);
            (
                vec![
                    ("node", one.node.as_str()),
                    ("number", number),
                    ("device", &one.device),
                ],
                age,
            )
        });
    page.gauge(
        "systole_fence_test_age_seconds",
        "Time since the last successful check of this fence device",
        ages,
    );
}

fn safeguards(page: &mut MetricsWriter, status_report: &StatusReport) {
    let all = status_report.status.safeguards.iter().map(|check| {
        (
            vec![
                ("kind", check.safeguard.as_str()),
                ("subject", check.subject.as_str()),
            ],
            u8::from(check.is_healthy()),
        )
    });
    page.gauge(
        "systole_safeguard_healthy",
        "1 if a component that failover depends on passed a recent check, otherwise 0. The kind label says \
         which: quorum, fence device, replica, service or standby",
        all,
    );
}

fn groups(page: &mut MetricsWriter, status_report: &StatusReport) {
    let groups = || {
        status_report
            .status
            .groups
            .iter()
            .map(|group| (vec![("group", group.key.as_str())], group))
    };
    page.gauge(
        "systole_group_held",
        "1 while this node runs the group",
        groups().map(|(labels, group)| (labels, u8::from(group.here == ClaimState::Running))),
    );
    let replicated =
        || groups().filter_map(|(labels, group)| Some((labels, group.replica.as_ref()?)));
    let lags = replicated().filter_map(|(labels, replica)| {
        Some((labels, seconds_or_infinity(replica.mirror.as_ref()?.lag_ms)))
    });
    page.gauge(
        "systole_mirror_lag_seconds",
        "How far the standby's copy of the files may be behind; +Inf if unknown",
        lags,
    );
    let spaces = || {
        replicated().filter_map(|(labels, replica)| Some((labels, replica.volume.as_ref()?.space?)))
    };
    page.gauge(
        "systole_volume_size_bytes",
        "The size of the group's volume, on the active node",
        spaces().map(|(labels, space)| (labels, space.size_bytes)),
    );
    page.gauge(
        "systole_volume_free_bytes",
        "The free space of the group's volume, on the active node",
        spaces().map(|(labels, space)| (labels, space.free_bytes)),
    );
    let replicas = replicated()
        .filter(|(_, replica)| replica.is_synchronous())
        .map(|(labels, replica)| (labels, u8::from(replica.complete)));
    page.gauge(
        "systole_group_copy_complete",
        "1 while the replica of the group has every committed write",
        replicas,
    );
    let key = |id| {
        status_report
            .status
            .groups
            .iter()
            .find(|group| group.group == id)
            .map(|group| group.key.as_str())
    };
    let blind = status_report.not_watched().filter_map(|one| {
        Some((
            vec![("group", key(one.group)?), ("service", &one.service)],
            1,
        ))
    });
    page.gauge(
        "systole_service_not_watched",
        "1 for each service that is not monitored",
        blind,
    );
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs_f64();
    page.gauge(
        "systole_group_changed_timestamp_seconds",
        "The time when the state of the group on this node last changed",
        groups().map(|(labels, group)| (labels, (now - seconds(group.since_ms)).round())),
    );
}

/// Adds the metrics that the alert rules use. Unlike states, durations can be compared across
/// scrapes at different times.
fn durations(page: &mut MetricsWriter, status: &ClusterStatus) {
    let nodes = status
        .nodes
        .iter()
        .filter(|node| node.state != NodeState::Ping);
    let mut names: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
    names.sort_unstable();
    let pair = names.join(" ");
    let me = vec![("pair", pair.as_str()), ("node", status.node.as_str())];
    page.gauge(
        "systole_node_info",
        "Info metric with the names of this node and of its cluster as labels; always 1",
        [(me, 1)],
    );
    let each = |ms: &dyn Fn(&GroupStatus) -> u64| -> Vec<_> {
        let groups = status.groups.iter();
        groups
            .map(|one| {
                (
                    vec![("pair", &*pair), ("group", &one.key), ("name", one.label())],
                    seconds(ms(one)),
                )
            })
            .collect()
    };
    let down = |group: &GroupStatus| match &group.period {
        Some(period) if period.on.is_none() => period.for_ms,
        // An older daemon only reports the age of the group's local state.
        None if availability(group, &status.node) == GroupAvailability::Down => group.since_ms,
        _ => 0,
    };
    page.gauge(
        "systole_group_down_seconds",
        "How long the group has been down, as seen from this node",
        each(&down),
    );
    let held = |group: &GroupStatus| {
        if group.here == ClaimState::Running {
            group.since_ms
        } else {
            0
        }
    };
    page.gauge(
        "systole_group_held_seconds",
        "How long this node has run the group without a break",
        each(&held),
    );
}

fn peers(page: &mut MetricsWriter, status_report: &StatusReport) {
    let nodes = status_report
        .status
        .nodes
        .iter()
        .filter(|node| !node.me && node.state != NodeState::Ping);
    let peers = || {
        nodes
            .clone()
            .map(|node| (vec![("node", node.name.as_str())], node))
    };
    page.gauge(
        "systole_node_heard",
        "1 while heartbeats from the peer arrive",
        peers().map(|(labels, node)| {
            (
                labels,
                u8::from(!matches!(node.state, NodeState::Dead | NodeState::Init)),
            )
        }),
    );
    let links = nodes
        .clone()
        .flat_map(|node| node.links.iter().map(move |link| (node, link)));
    page.gauge(
        "systole_link_up",
        "1 while heartbeats from the peer arrive on this link",
        links.map(|(node, link)| {
            (
                vec![("node", node.name.as_str()), ("link", &link.link.0)],
                u8::from(link.up),
            )
        }),
    );
    page.gauge(
        "systole_beat_gap_seconds",
        "The longest gap between heartbeats of the running peer in the last seven days",
        peers().filter_map(|(labels, node)| {
            Some((labels, seconds(node.silence.as_ref()?.worst_gap_ms)))
        }),
    );
    let counts = status_report
        .status
        .quorum
        .iter()
        .map(|quorum| (Vec::new(), u8::from(quorum.rule == QuorumRule::Majority)));
    page.gauge(
        "systole_third_voice_counts",
        "1 while failover is decided by majority vote (quorum), otherwise 0; absent without a witness or third \
         node",
        counts,
    );
    page.gauge(
        "systole_configuration_differs",
        "1 while the configuration of the peer differs from that of this node",
        peers().filter_map(|(labels, node)| Some((labels, u8::from(!node.same_configuration?)))),
    );
}

/// Adds the counters, which are reset when the machine boots.
fn tallies(page: &mut MetricsWriter, status_report: &StatusReport) {
    let key = |id| {
        status_report
            .status
            .groups
            .iter()
            .find(|group| group.group == id)
            .map(|group| group.key.as_str())
    };
    let known: Vec<(&str, &GroupCounters)> = status_report
        .decisions
        .iter()
        .filter_map(|of| Some((key(of.group)?, &of.tally)))
        .collect();
    page.kind(
        "systole_takeovers_total",
        "counter",
        "Takeovers of the group by this node, by reason",
    );
    for (group, counters) in &known {
        for (ground, count) in &counters.takeovers {
            page.line(
                "systole_takeovers_total",
                &[("group", group), ("ground", ground.label())],
                count,
            );
        }
    }
    page.kind(
        "systole_failures_total",
        "counter",
        "Start, stop and service failures of the group on this node",
    );
    for (group, counters) in &known {
        page.line(
            "systole_failures_total",
            &[("group", group)],
            counters.failures,
        );
    }
    let name = "systole_takeover_duration_seconds";
    page.kind(
        name,
        "histogram",
        "Time until a group ran on this node, counted from the failed node's last heartbeat in a failover, or \
         from the decision to start it in a switchover",
    );
    for (group, counters) in &known {
        let mut sum = 0;
        for (limit, count) in counters.took.buckets() {
            sum += count;
            let limit = limit.map_or_else(|| "+Inf".to_owned(), |ms| seconds(ms).to_string());
            page.line(
                &format!("{name}_bucket"),
                &[("group", group), ("le", &limit)],
                sum,
            );
        }
        page.line(
            &format!("{name}_sum"),
            &[("group", group)],
            seconds(counters.took.sum_ms),
        );
        page.line(&format!("{name}_count"), &[("group", group)], sum);
    }
}

#[allow(
    clippy::cast_precision_loss,
    reason = "times of a cluster in milliseconds are far below 2^52"
)]
fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

#[derive(Default)]
struct MetricsWriter {
    text: String,
}

impl MetricsWriter {
    fn kind(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.text, "# HELP {name} {help}.\n# TYPE {name} {kind}");
    }

    fn gauge<'a, V: Display>(
        &mut self,
        name: &str,
        help: &str,
        all: impl IntoIterator<Item = (Vec<(&'a str, &'a str)>, V)>,
    ) {
        self.kind(name, "gauge", help);
        for (labels, value) in all {
            self.line(name, &labels, value);
        }
    }

    fn line(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        let label = |(name, value): &(&str, &str)| {
            // Escape label values, because they include group names that users choose.
            let value = value
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n");
            format!("{name}=\"{value}\"")
        };
        let labels = labels.iter().map(label).collect::<Vec<_>>().join(",");
        let labels = if labels.is_empty() {
            labels
        } else {
            format!("{{{labels}}}")
        };
        let _ = writeln!(self.text, "{name}{labels} {value}");
    }
}
