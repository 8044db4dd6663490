//! Prints a shrunk script as the files of a scenario.

use super::ShrunkScript;
use std::fmt::Write as _;
use systole_sim::network::SimLinkKind;
use systole_sim::plan::ClusterPlan;
use systole_sim::script::{ScriptEnding, format_actions};
use systole_types::{Failback, ThirdVoter};

/// Renders `ha.cf`, `haresources` and `story.txt`. Scenarios have no service manager, so the story
/// may need extra `boot` lines.
pub fn paste(shrunk: &ShrunkScript) -> String {
    let plan = &shrunk.script.plan;
    let mut text =
        String::from("as a scenario (add a `boot` line for each daemon that must restart):\n");
    let _ = write!(
        text,
        "--- ha.cf\n{}--- haresources\n{}",
        ha_cf(plan),
        haresources(plan)
    );
    let _ = writeln!(
        text,
        "--- story.txt\n# Describe the fault and the expected behaviour: {}\n",
        shrunk.violation
    );
    let _ = writeln!(text, "dice {}", shrunk.script.seed);
    for (node, error) in plan
        .clock_errors
        .iter()
        .enumerate()
        .filter(|(_, error)| error.abs() >= 10_000)
    {
        let sign = if *error < 0 { '-' } else { '+' };
        let thousandths = error.abs() / 10_000;
        let _ = writeln!(
            text,
            "clock {} {sign}{}.{:03}%",
            plan.name(node),
            thousandths / 1000,
            thousandths % 1000
        );
    }
    text.push_str(&format_actions(&shrunk.script.actions, plan));
    match shrunk.script.ending {
        ScriptEnding::After { ms } => drop(writeln!(text, "end +{}", ms.div_ceil(1000))),
        ScriptEnding::Repaired => text.push_str("end repaired\n"),
    }
    text
}

fn ha_cf(plan: &ClusterPlan) -> String {
    let timing = plan.timing();
    let mut text = String::new();
    for (word, span) in [
        ("keepalive", timing.keepalive()),
        ("warntime", timing.warntime()),
        ("deadtime", timing.deadtime()),
        ("initdead", timing.initdead()),
    ] {
        let _ = writeln!(text, "{word} {}ms", span.as_millis());
    }
    for (link, link_kind) in &plan.links {
        match link_kind {
            SimLinkKind::Lan => drop(writeln!(text, "bcast {}", link.0)),
            SimLinkKind::Serial { baud } => drop(writeln!(text, "baud {baud}\nserial {}", link.0)),
        }
    }
    let failback = match plan.settings.first().map(|s| s.failback) {
        Some(Failback::On) => "on",
        Some(Failback::Legacy) => "legacy",
        _ => "off",
    };
    let names: Vec<&str> = plan.settings.iter().map(|s| s.me.as_str()).collect();
    let _ = writeln!(text, "auto_failback {failback}\nnode {}", names.join(" "));
    match plan.third_voter() {
        Some(ThirdVoter::Daemon(name)) => drop(writeln!(text, "#@ witness {name}")),
        Some(ThirdVoter::Store { name, .. }) => drop(writeln!(text, "#@ witness {name}")),
        Some(ThirdVoter::Node) | None => {}
    }
    if let Some(first) = plan.settings.first()
        && !plan.hosts().is_empty()
    {
        let hosts: Vec<&str> = plan
            .hosts()
            .iter()
            .map(systole_types::NodeName::as_str)
            .collect();
        let _ = writeln!(
            text,
            "ping {}\ndeadping {}ms",
            hosts.join(" "),
            first.deadping.as_millis()
        );
    }
    text
}

fn haresources(plan: &ClusterPlan) -> String {
    let mut text = String::new();
    for group in plan.groups() {
        let home = group.home().map_or("", |home| home.as_str());
        let _ = writeln!(text, "{home} {}", group.key);
        if group.follows {
            text.push_str("#@ follow=http://127.0.0.1:8008/primary\n");
        }
    }
    text
}
