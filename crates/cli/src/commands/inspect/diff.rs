//! `systole diff`: compares the configurations that the daemons of all nodes are running with.

use crate::commands::client::{ClientError, Compare, ControlClient};
use crate::commands::output;
use clap::Args;
use std::fmt::Write as _;
use std::process::ExitCode;
use systole_host::paths::Paths;
use systole_protocol::ConfigComparison;
use systole_protocol::NodeConfigLines;
use systole_protocol::exit;
use systole_protocol::text::clean;

/// Arguments of `systole diff`.
#[derive(Debug, Clone, Args)]
pub struct DiffArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs `systole diff`.
pub fn run(arguments: &DiffArgs, paths: &Paths) -> ExitCode {
    let compared = match ControlClient::of(paths).request(Compare) {
        Ok(compared) => compared,
        Err(error @ ClientError::NoDaemon { .. }) => return output::fail(exit::NO_DAEMON, error),
        Err(error) => return output::fail(exit::UNKNOWN, error),
    };
    let nodes = differences(&compared);
    let text = if arguments.json {
        json(&compared, &nodes)
    } else {
        page(&compared, &nodes)
    };
    output::print(&text, code(&nodes))
}

/// The differences between one peer and this node.
#[derive(Debug, PartialEq, Eq)]
struct NodeDiff<'a> {
    name: &'a str,
    /// The lines found only here and only on the peer, or the reason why the comparison failed.
    lines: Result<(Vec<&'a str>, Vec<&'a str>), &'a str>,
}

fn differences(compared: &ConfigComparison) -> Vec<NodeDiff<'_>> {
    let own = match compared.nodes.get(&compared.me) {
        Some(NodeConfigLines::Lines(lines)) => lines.as_slice(),
        _ => &[],
    };
    let others = compared
        .nodes
        .iter()
        .filter(|(node, _)| **node != compared.me);
    others
        .map(|(name, config)| NodeDiff {
            name: name.as_str(),
            lines: match config {
                NodeConfigLines::Lines(lines) => Ok((only(own, lines), only(lines, own))),
                NodeConfigLines::Unknown { why } => Err(why.as_str()),
            },
        })
        .collect()
}

/// Returns the lines of `these` that are not in `those`, in order.
fn only<'a>(these: &'a [String], those: &[String]) -> Vec<&'a str> {
    these
        .iter()
        .filter(|line| !those.contains(line))
        .map(String::as_str)
        .collect()
}

fn code(nodes: &[NodeDiff<'_>]) -> u8 {
    let of = |node: &NodeDiff<'_>| match &node.lines {
        Ok((ours, theirs)) if ours.is_empty() && theirs.is_empty() => 0,
        Ok(_) => exit::DIFFERENT,
        Err(_) => exit::UNKNOWN,
    };
    nodes.iter().map(of).max().unwrap_or(0)
}

fn page(compared: &ConfigComparison, nodes: &[NodeDiff<'_>]) -> String {
    let me = &compared.me;
    let mut text = String::new();
    for NodeDiff { name, lines } in nodes {
        let _ = match lines {
            Err(why) => writeln!(text, "{name}: cannot compare: {}", clean(why, 1000)),
            Ok((ours, theirs)) if ours.is_empty() && theirs.is_empty() => {
                writeln!(text, "{name}: same configuration as {me}")
            }
            Ok((ours, theirs)) => {
                let _ = writeln!(
                    text,
                    "{name}: differs from {me} (-: only on {me}, +: only on {name})"
                );
                let sides = ours
                    .iter()
                    .map(|line| ('-', line))
                    .chain(theirs.iter().map(|line| ('+', line)));
                for (sign, line) in sides {
                    let _ = writeln!(text, "  {sign} {}", clean(line, 4000));
                }
                writeln!(
                    text,
                    "  Make the configurations match, then run on the changed node: systole reload"
                )
            }
        };
    }
    text
}

fn json(compared: &ConfigComparison, nodes: &[NodeDiff<'_>]) -> String {
    let node = |node: &NodeDiff<'_>| match &node.lines {
        Ok((ours, theirs)) => {
            serde_json::json!({ "node": node.name, "only_here": ours, "only_there": theirs })
        }
        Err(why) => serde_json::json!({ "node": node.name, "unknown": why }),
    };
    let nodes: Vec<_> = nodes.iter().map(node).collect();
    format!(
        "{}\n",
        serde_json::json!({ "node": compared.me, "nodes": nodes })
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::collections::BTreeMap;
    use systole_types::NodeName;

    fn compared(beta: NodeConfigLines) -> ConfigComparison {
        let name = |name: &str| NodeName::new(name).unwrap();
        let own = ["ha.cf: deadtime 10", "haresources: 1: alpha a"]
            .map(str::to_owned)
            .to_vec();
        let nodes = BTreeMap::from([
            (name("alpha"), NodeConfigLines::Lines(own)),
            (name("beta"), beta),
        ]);
        ConfigComparison {
            me: name("alpha"),
            nodes,
        }
    }

    #[test]
    fn only_differences_are_shown_and_unreachable_peer_is_an_error() {
        let lines = |lines: &[&str]| {
            NodeConfigLines::Lines(lines.iter().map(|line| (*line).to_owned()).collect())
        };
        let same = compared(lines(&["ha.cf: deadtime 10", "haresources: 1: alpha a"]));
        assert_eq!(
            (
                code(&differences(&same)),
                page(&same, &differences(&same)).as_str()
            ),
            (0, "beta: same configuration as alpha\n")
        );
        let other = compared(lines(&[
            "ha.cf: deadtime 15",
            "haresources: 1: alpha a",
            "ha.cf: ping \u{1b}[2J",
        ]));
        let found = differences(&other);
        let text = page(&other, &differences(&other));
        assert_eq!(code(&found), 1);
        assert!(
            text.contains("\n  - ha.cf: deadtime 10\n  + ha.cf: deadtime 15\n  + ha.cf: ping "),
            "{text}"
        );
        assert!(
            !text.contains("haresources") && !text.contains('\u{1b}'),
            "{text}"
        );
        let value: serde_json::Value = serde_json::from_str(&json(&other, &found)).unwrap();
        assert_eq!(
            value["nodes"][0]["only_here"],
            serde_json::json!(["ha.cf: deadtime 10"])
        );
        let silent = compared(NodeConfigLines::Unknown {
            why: "beta does not answer".into(),
        });
        assert_eq!(code(&differences(&silent)), 2);
        assert!(
            page(&silent, &differences(&silent)).contains("cannot compare: beta does not answer")
        );
    }
}
