//! `systole status` and `systole check` on a witness machine.

use crate::commands::output;
use serde_json::json;
use std::fmt::Write as _;
use std::process::ExitCode;
use systole_config::{Diagnostic, WitnessedCluster};
use systole_host::paths::Paths;
use systole_protocol::WitnessedPairStatus;
use systole_protocol::exit;
use systole_protocol::health::{self, quorum};
use systole_protocol::text::clean;
use systole_protocol::time::span;
use systole_types::status::WitnessedNode;
use systoled::witness::configs::PairConfigs;

/// A node counts as unreachable after this time, which exceeds any usual heartbeat interval.
const SILENT_MS: u64 = 10_000;

/// Prints the status. Exits with 1 if a configuration is invalid, or a node is unreachable or
/// excluded.
pub fn status(pairs: &[WitnessedPairStatus], json: bool) -> ExitCode {
    let fine = problem(pairs).is_none();
    let code = if fine { 0 } else { exit::DEGRADED };
    if json {
        return output::print(
            &format!(
                "{:#}\n",
                json!({ "verdict": health::json_verdict(code), "exit": code, "witnessing": pairs })
            ),
            code,
        );
    }
    let mut text = format!(
        "This machine is a witness: {}\n",
        if fine {
            "it sees every node"
        } else {
            "degraded"
        }
    );
    for WitnessedPairStatus {
        directory,
        nodes,
        trouble: problem,
        ..
    } in pairs
    {
        let _ = writeln!(text, "\n{}", directory.display());
        text.extend(problem.iter().map(|why| {
            format!(
                "  ! {}; for details, run: systole check\n",
                clean(why, 1000)
            )
        }));
        text.extend(nodes.iter().map(node));
    }
    output::print(&text, code)
}

/// Returns the first reason why this witness is degraded.
pub fn problem(pairs: &[WitnessedPairStatus]) -> Option<String> {
    if pairs.is_empty() {
        return Some("the witness serves no cluster".to_owned());
    }
    let is_missing =
        |node: &&WitnessedNode| node.out || node.last_beat_ms.is_none_or(|ms| ms >= SILENT_MS);
    pairs.iter().find_map(|pair| {
        let missing = pair.nodes.iter().find(is_missing);
        pair.trouble
            .clone()
            .or_else(|| Some(format!("the witness does not see {}", missing?.node)))
    })
}

fn node(
    WitnessedNode {
        node,
        last_beat_ms,
        rule,
        out,
    }: &WitnessedNode,
) -> String {
    let heard = match last_beat_ms.zip(*rule) {
        Some((ms, rule)) => format!("last heartbeat {} ago; quorum on that node: {}", span(ms), quorum::rule(rule)),
        None => "never seen. Check that the node has the same ha.cf and authkeys as this witness, and that the UDP \
             port is open here"
            .to_owned(),
    };
    format!(
        "  {node}  {}{heard}\n",
        if *out {
            "excluded from the quorum; "
        } else {
            ""
        }
    )
}

/// Checks the configuration of each cluster. Exits with 2 if there are errors.
pub fn check(paths: &Paths, json: bool, render: fn(&Diagnostic) -> String) -> ExitCode {
    let mut text = String::new();
    let mut errors = 0;
    let mut clusters = Vec::<WitnessedCluster>::new();
    for (directory, read) in PairConfigs::below(paths.config()).changes() {
        match read {
            Some(Ok(cluster)) if clusters.iter().any(|other| other.conflicts_with(&cluster)) => {
                errors += 1;
                let message = format!(
                    "{}: another cluster has the same key and node names, so this witness cannot tell the two \
                     apart. Give one of them a new key from: systole keygen",
                    directory.display()
                );
                let _ = writeln!(
                    text,
                    "{}",
                    if json {
                        json!({ "severity": "error", "message": message }).to_string()
                    } else {
                        message
                    }
                );
            }
            Some(Ok(cluster)) => clusters.push(cluster),
            Some(Err(found)) => {
                errors += found.len();
                text.extend(found.iter().map(|error| {
                    if json {
                        format!("{}\n", json!(error))
                    } else {
                        render(error) + "\n\n"
                    }
                }));
            }
            None => {}
        }
    }
    if json {
        let pairs: Vec<_> = clusters
            .iter()
            .map(|cluster| json!({ "name": cluster.name, "nodes": cluster.nodes, "port": cluster.port }))
            .collect();
        let _ = writeln!(
            text,
            "{}",
            json!({ "summary": { "errors": errors, "warnings": 0, "notes": 0, "witnessing": pairs } })
        );
    } else {
        for WitnessedCluster {
            name,
            nodes: [one, other],
            port,
            ..
        } in &clusters
        {
            let _ = writeln!(
                text,
                "This machine is {name}, the witness of {one} and {other}. It answers on UDP port {port}, and runs no service."
            );
        }
    }
    output::print(&text, if errors > 0 { 2 } else { 0 })
}
