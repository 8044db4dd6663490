//! Tests the headline and the safeguards of the status page.

use super::{report_of, samples};
use crate::commands::web::view::{self, ViewSeverity};
use systole_types::ClusterStatus;
use systole_types::readiness::{FencePoll, FenceTestResult, SafeguardCheck};
use systole_types::status::{GroupStatus, VolumeSpace, VolumeStatus};

#[test]
fn the_headline_names_what_stands_worst_among_fifty_groups() {
    type Change = fn(&mut ClusterStatus);
    let cases: [(Change, ViewSeverity, &str, &str); 6] = [
        (|_| {}, ViewSeverity::Fine, "50 groups run on alpha", "g0"),
        (
            |s| s.groups.truncate(1),
            ViewSeverity::Fine,
            "g0 runs on alpha",
            "g0",
        ),
        (
            |s| s.groups[49].active_nodes.clear(),
            ViewSeverity::Down,
            "g49 is down",
            "g49",
        ),
        // A group that is still starting counts as down.
        (
            |s| s.groups[7].starting.push(s.node.clone()),
            ViewSeverity::Down,
            "g7 is down",
            "g7",
        ),
        (
            |s| {
                s.groups[40..]
                    .iter_mut()
                    .for_each(|one| one.active_nodes.clear())
            },
            ViewSeverity::Down,
            "10 of 50 groups are down",
            "g40",
        ),
        (
            |s| s.groups[9].active_nodes.push(s.nodes[1].name.clone()),
            ViewSeverity::Down,
            "g9 is active on two nodes",
            "g9",
        ),
    ];
    for (change, tone, headline, first) in cases {
        let mut status = samples::status();
        status.groups = (0..50)
            .map(|at| GroupStatus {
                name: Some(format!("g{at}")),
                ..status.groups[0].clone()
            })
            .collect();
        change(&mut status);
        let view = view::of(&report_of(status), &Default::default());
        assert_eq!(
            (view.tone, &*view.headline, &*view.groups[0].name),
            (tone, headline, first)
        );
    }
}

#[test]
fn the_page_and_status_show_each_safeguard_with_its_result_and_age() {
    let mut status = samples::status();
    let test = FenceTestResult::Failed("beta stayed on".into());
    status.safeguards.push(SafeguardCheck::of_fence(
        "the fence of beta".into(),
        &status.nodes[1].name,
        &test,
        FencePoll::Answered { age_ms: 12_000 },
    ));
    let status_report = report_of(status);
    let row = &serde_json::json!(view::of(&status_report, &Default::default()))["safeguards"][0];
    assert_eq!(
        [&row["name"], &row["state"], &row["tone"]],
        ["the fence of beta", "failed", "degraded"]
    );
    assert!(
        row["note"]
            .to_string()
            .contains("last answer 12 s ago; the device failed its last test"),
        "{row}"
    );
    let text = crate::commands::status::render_for_top(&status_report, false);
    assert!(
        text.contains("Safeguards\n  the fence of beta  failed  last answer 12 s ago\n"),
        "{text}"
    );
}

#[test]
fn the_page_shows_roles_services_lags_and_certificates() {
    let mut status = samples::status();
    status.groups[0]
        .replica
        .insert(samples::stale_replica())
        .mirror = Some(systole_types::status::MirrorStatus {
        directories: vec!["/srv".into()],
        beside_replica: true,
        lag_ms: Some(1500),
    });
    let GroupStatus { key, group, .. } = status.groups[0].clone();
    let mut report = report_of(status);
    report.services.insert(key, vec!["nginx".into()]);
    report
        .certificates
        .push(systole_protocol::CertificateExpiry {
            group,
            service: "nginx".into(),
            at_ms: 0,
        });

    let view = serde_json::json!(view::of(&report, &Default::default()));
    assert_eq!(
        [0, 1].map(|at| &view["nodes"][at]["state"]),
        ["active", "standby"]
    );
    let parts = &view["groups"][0]["parts"];
    assert_eq!(
        [0, 1, 2].map(|at| &parts[at]["state"]),
        ["running", "2000 kB behind", "lag 1.5 s"]
    );
    assert_eq!(parts[3]["tone"], "down");
}

#[test]
fn status_page_and_metrics_show_the_space_of_a_volume() {
    let mut status = samples::status();
    status.groups[0]
        .replica
        .insert(samples::stale_replica())
        .volume = Some(VolumeStatus {
        sync: vec!["/var/www".into()],
        buffered: vec!["/var/lib/mysql".into()],
        space: Some(VolumeSpace {
            size_bytes: 20 << 30,
            free_bytes: 1 << 20,
        }),
    });
    let report = report_of(status);

    let page = serde_json::json!(view::of(&report, &Default::default())).to_string();
    for text in [
        page,
        crate::commands::status::render_for_top(&report, false),
    ] {
        assert!(text.contains("1 MB of 20 GB free"), "{text}");
        assert!(text.contains("without fsync in /var/lib/mysql"), "{text}");
    }
    let metrics = crate::commands::web::metrics::text(&report);
    let free = metrics
        .lines()
        .find(|line| line.starts_with("systole_volume_free_bytes{"));
    assert!(
        free.is_some_and(|line| line.ends_with(" 1048576")),
        "{metrics}"
    );
}
