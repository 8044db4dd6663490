//! Renders the settings that must be identical on all nodes as lines of text, for `systole diff`.
//! Nodes of different versions compare these lines, so their format must not change.

use crate::configuration::Configuration;
use crate::duration;
use systole_types::{Failback, GroupId, Timing};

/// An argument whose name contains one of these is treated as a secret.
const SECRETS: [&str; 5] = ["pass", "secret", "token", "key", "credential"];

/// Returns one line for each setting that the configuration digest covers: nodes, timing, failback,
/// groups and ping nodes. Contains nothing from authkeys, and only an 8-bit hash of any argument
/// that looks like a password.
pub fn common_lines(configuration: &Configuration) -> Vec<String> {
    lines_with(configuration, configuration.core.timing)
}

/// Returns the lines that version 0.2 produces from the same files, if they differ. They match
/// [`common_lines`] by index.
pub fn former_common_lines(configuration: &Configuration) -> Option<Vec<String>> {
    Some(lines_with(configuration, configuration.core.former?.timing))
}

fn lines_with(configuration: &Configuration, timing: Timing) -> Vec<String> {
    let core = &configuration.core;
    let times = [
        ("keepalive", timing.keepalive()),
        ("warntime", timing.warntime()),
        ("deadtime", timing.deadtime()),
        ("initdead", timing.initdead()),
    ];
    let failback = match core.failback {
        Failback::On => "on",
        Failback::Off => "off",
        Failback::Legacy => "legacy",
    };
    let nodes: Vec<&str> = core.nodes.iter().map(|node| node.as_str()).collect();
    // List all node names on one line, so that a different node order shows as a difference.
    let mut lines = vec![format!("ha.cf: node {}", nodes.join(" "))];
    lines.extend(times.map(|(name, time)| format!("ha.cf: {name} {}", duration::show(time))));
    lines.push(format!("ha.cf: auto_failback {failback}"));
    let mut pings: Vec<&str> = configuration
        .pings
        .iter()
        .map(|ping| ping.name.as_str())
        .collect();
    pings.sort_unstable();
    lines.extend(pings.into_iter().map(|ping| format!("ha.cf: ping {ping}")));
    // Number the groups, because their order must also be the same on all nodes.
    for (group, number) in configuration.groups.iter().zip(1..) {
        lines.push(format!("haresources: {number}: {}", masked(&group.line)));
        let warm = group
            .resources
            .iter()
            .filter(|r| r.options.warm == Some(true));
        lines.extend(
            group
                .follow
                .iter()
                .map(|follow| format!("haresources: {number}: #@ follow={follow}")),
        );
        lines.extend(
            group
                .check_and_hook_settings()
                .chain(group.route.iter().map(ToString::to_string))
                .chain(group.data_settings())
                .map(|setting| format!("haresources: {number}: #@ {setting}")),
        );
        lines.extend(
            warm.map(|r| format!("haresources: {number}: #@ {}: warm=yes", masked(&r.word))),
        );
    }
    for (group, number) in core.groups.iter().zip(1..) {
        let priorities: Vec<String> = group.priorities.iter().map(u16::to_string).collect();
        if !priorities.is_empty() {
            lines.push(format!(
                "haresources: {number}: #@ priorities={}",
                priorities.join(",")
            ));
        }
    }
    lines
}

/// Replaces each argument that looks like a password with a short hash.
pub(super) fn masked(line: &str) -> String {
    let word = |word: &str| {
        word.split("::")
            .map(argument)
            .collect::<Vec<_>>()
            .join("::")
    };
    line.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

fn argument(argument: &str) -> String {
    match argument.split_once('=') {
        Some((name, value))
            if SECRETS
                .iter()
                .any(|word| name.to_ascii_lowercase().contains(word)) =>
        {
            // Eight bits detect most differences, but are too few to recover the password.
            format!("{name}=(hidden, {:02x})", GroupId::of_key(value).0 >> 24)
        }
        _ => argument.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_seems_to_be_a_password_is_hidden_and_still_compared() {
        let line = |secret: &str| {
            masked(&format!(
                "alpha ocf:x:db::user=me::db_Password={secret}::port=1 IPaddr::192.0.2.7"
            ))
        };
        assert!(!line("geheim").contains("geheim"), "{}", line("geheim"));
        assert_ne!(line("geheim"), line("anders"));
        assert_eq!(line("geheim"), line("geheim"));
        assert!(
            line("geheim").starts_with("alpha ocf:x:db::user=me::db_Password=(hidden, "),
            "{}",
            line("geheim")
        );
        assert!(line("geheim").ends_with(")::port=1 IPaddr::192.0.2.7"));
    }
}
