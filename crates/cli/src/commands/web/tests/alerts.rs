//! Tests the packaged alert rules with promtool, on the metrics of simulated failures.

use super::{report_of, samples};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use systole_types::status::UptimePeriod;
use systole_types::{ClaimState, NodeName};

/// All times in this file are in seconds.
const END: u64 = 480;
const STEP: u64 = 5;

/// The timeline of one pair. All pairs have the same service address.
#[derive(Clone, Copy)]
struct AlertTimeline {
    /// The first node is active before `until`, and the second one starting at `from`.
    until: u64,
    from: u64,
    /// When each node stops answering Prometheus.
    silent: [u64; 2],
}

/// Returns the metrics that one simulated node reports at the time `now`.
fn scrape(timeline: AlertTimeline, pair: usize, node: usize, now: u64) -> String {
    let mut status = samples::status();
    let names = ["a", "b"].map(|name| NodeName::new(&format!("{name}{pair}")).unwrap());
    for (at, one) in status.nodes.iter_mut().enumerate() {
        one.name = names[at].clone();
        one.me = at == node;
    }
    status.node = names[node].clone();
    let serves = [now < timeline.until, now >= timeline.from];
    let active_node = [node, 1 - node].into_iter().find(|at| serves[*at]);
    let group = &mut status.groups[0];
    let since = active_node.map_or(timeline.until, |at| [0, timeline.from][at]);
    group.active_nodes = active_node.iter().map(|at| names[*at].clone()).collect();
    group.here = if serves[node] {
        ClaimState::Running
    } else {
        ClaimState::Idle
    };
    // Add 900 ms, because the daemon answers after Prometheus has taken the sample's timestamp.
    group.since_ms = (now - since) * 1000 + 900;
    group.period = Some(UptimePeriod {
        on: group.active_nodes.first().cloned(),
        for_ms: group.since_ms,
        exact: true,
    });
    crate::commands::web::metrics::text(&report_of(status))
}

/// Returns the Prometheus time series of one pair of nodes. The second node is scraped `offset`
/// seconds after the first.
fn series(timeline: AlertTimeline, pair: usize, interval: u64, offset: u64) -> Vec<Value> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (node, first) in [(0, 0), (1, offset)] {
        for (step, now) in (0..END / STEP)
            .map(|step| step * STEP)
            .enumerate()
            .filter(|(_, now)| now % interval == first)
        {
            let answers = now < timeline.silent[node];
            let text = scrape(timeline, pair, node, now);
            let wanted = |line: &&str| {
                [
                    "systole_group_down",
                    "systole_group_held",
                    "systole_node_info",
                ]
                .iter()
                .any(|name| line.starts_with(name))
            };
            let samples = text
                .lines()
                .filter(wanted)
                .map(|line| line.rsplit_once(' ').unwrap());
            let samples =
                samples.map(|(name, value)| (name, if answers { value } else { "stale" }));
            for (name, value) in samples.chain([("up{}", if answers { "1" } else { "0" })]) {
                let values = all
                    .entry(name.replacen('{', &format!("{{instance=\"{pair}.{node}\","), 1))
                    .or_default();
                values.resize(step, "_".into());
                values.push(value.into());
            }
        }
    }
    all.into_iter()
        .map(|(name, values)| json!({ "series": name, "values": values.join(" ") }))
        .collect()
}

/// Builds a test that runs each timeline at every scrape interval and phase, next to a healthy
/// pair. Only `alerts` may fire; each has its name, its count per pair, and its delay after the
/// latest fault.
fn test(
    name: &str,
    histories: &[fn(u64) -> AlertTimeline],
    alerts: &[(&str, usize, u64)],
) -> Value {
    let mut input = series(
        AlertTimeline {
            until: END,
            from: END,
            silent: [END; 2],
        },
        0,
        15,
        5,
    );
    let mut pairs = 0;
    for interval in [15, 30, 60] {
        let moments = || (0..interval / STEP).map(|step| step * STEP);
        for (offset, moment) in moments()
            .step_by(2)
            .flat_map(|offset| moments().map(move |moment| (offset, moment)))
        {
            for timeline in histories {
                pairs += 1;
                input.extend(series(timeline(60 + moment), pairs, interval, offset));
            }
        }
    }
    let count = |of: String, at: u64, value: usize| {
        let expr = format!("count({of}) or vector(0)");
        json!({ "expr": expr, "eval_time": format!("{at}s"), "exp_samples": [{ "labels": "{}", "value": value }] })
    };
    let firing = |(alert, each, after): &(&str, usize, u64)| {
        count(
            format!("ALERTS{{alertstate='firing',alertname='{alert}'}}"),
            120 + after,
            each * pairs,
        )
    };
    let ever = alerts.iter().map(|(_, each, _)| each * pairs).sum();
    let ever = count(
        "last_over_time(ALERTS{alertstate='firing'}[1h])".into(),
        END,
        ever,
    );
    let tests: Vec<Value> = alerts.iter().map(firing).chain([ever]).collect();
    json!({ "name": name, "interval": format!("{STEP}s"), "input_series": input, "promql_expr_test": tests })
}

#[test]
fn alerts_fire_for_outages_and_split_brains_and_never_for_moves() {
    const WELL: AlertTimeline = AlertTimeline {
        until: END,
        from: END,
        silent: [END; 2],
    };
    systole_lab::require_program("promtool");
    let unscraped = |nodes| ("SystoleNotScraped", nodes, 360);
    let tests = [
        test(
            "moves",
            &[
                |at| AlertTimeline {
                    until: at,
                    from: at,
                    ..WELL
                },
                |at| AlertTimeline {
                    until: at,
                    from: at + 12,
                    ..WELL
                },
            ],
            &[],
        ),
        test(
            "a takeover",
            &[|at| AlertTimeline {
                until: at,
                from: at + 3,
                silent: [at, END],
            }],
            &[unscraped(1)],
        ),
        test(
            "the page of the owner is down",
            &[|at| AlertTimeline {
                silent: [at, END],
                ..WELL
            }],
            &[unscraped(1)],
        ),
        test(
            "an outage",
            &[|at| AlertTimeline { until: at, ..WELL }],
            &[("SystoleNobodyServes", 1, 75)],
        ),
        test(
            "a split brain",
            &[|at| AlertTimeline { from: at, ..WELL }],
            &[("SystoleTwoServe", 1, 60)],
        ),
        test(
            "both are off",
            &[|at| AlertTimeline {
                silent: [at; 2],
                ..WELL
            }],
            &[("SystoleNoFigures", 1, 120), unscraped(2)],
        ),
    ];
    let rules = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../packaging/monitoring/systole.rules.yml"
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        json!({ "rule_files": [rules], "evaluation_interval": "15s", "tests": tests }).to_string(),
    )
    .unwrap();
    let judged = std::process::Command::new("promtool")
        .args(["test", "rules"])
        .arg(file.path())
        .output();
    let judged = judged.unwrap();
    assert!(
        judged.status.success(),
        "{}",
        String::from_utf8_lossy(&[judged.stdout, judged.stderr].concat())
    );
}
