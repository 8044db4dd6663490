//! Optional lines in a scenario's timeline, which its story.txt requests with `show TOPIC` or
//! `ask NODE status`.

use crate::world::run_log::RunEvent;
use systole_types::readiness::node::GroupReadiness;
use systole_types::status::{GroupStatus, NodeStatus};
use systole_types::{ClusterResponse, ClusterStatus, Event, NodeName, UnknownLocation};

/// The arguments of `show`.
pub(super) const TOPICS: [&str; 7] = [
    "jobs",
    "links",
    "maintenance",
    "pings",
    "probes",
    "rules",
    "store",
];

/// Returns the optional lines for one entry of the run log.
pub(super) fn lines(what: &RunEvent, shown: &[String]) -> Vec<String> {
    let detail = match what {
        RunEvent::Answered {
            answer: ClusterResponse::Status(seen),
            ..
        } => return status(seen),
        RunEvent::Reported {
            event: reported, ..
        } => event(reported),
        RunEvent::Ordered { job, .. } => {
            let with = job
                .with
                .as_ref()
                .map(|node| format!(", with {node}"))
                .unwrap_or_default();
            let first = if job.addresses_first {
                ", addresses first"
            } else {
                ""
            };
            Some(("jobs", format!("job: {:?}{with}{first}", job.kind)))
        }
        _ => None,
    };
    detail
        .into_iter()
        .filter(|(topic, _)| shown.iter().any(|word| word == topic))
        .map(|(_, line)| line)
        .collect()
}

fn event(event: &Event) -> Option<(&'static str, String)> {
    Some(match event {
        Event::LinkDead { node, link } => ("links", format!("link {} to {node} is dead", link.0)),
        Event::LateBeat { node, .. } => ("links", format!("late heartbeat from {node}")),
        Event::Maintenance {
            step,
            elsewhere: false,
            ..
        } => ("maintenance", format!("maintenance: {step:?}")),
        Event::PingDead { node } => ("pings", format!("ping node {node} is dead")),
        Event::ArpProbe { wire, .. } => ("probes", format!("ARP probe: {wire:?}")),
        Event::StoreRolledBack { .. } => ("store", "the witness has lost writes".to_owned()),
        Event::Rule { rule, why } => ("rules", format!("quorum rule {rule:?}: {why}")),
        Event::QuorumLost { over: false } => {
            ("rules", "no quorum: removes its addresses".to_owned())
        }
        Event::QuorumLost { over: true } => (
            "rules",
            "has quorum again: restores its addresses".to_owned(),
        ),
        _ => return None,
    })
}

fn status(status: &ClusterStatus) -> Vec<String> {
    let peers = status.nodes.iter().filter(|node| !node.me).map(peer);
    let maintenance = status
        .maintenance
        .iter()
        .map(|it| format!("maintenance for {} s more", (it.left_ms + 500) / 1000));
    status
        .groups
        .iter()
        .map(group)
        .chain(peers)
        .chain(maintenance)
        .map(|line| format!("status: {line}"))
        .collect()
}

fn group(group: &GroupStatus) -> String {
    let names = |nodes: &[NodeName]| {
        nodes
            .iter()
            .map(NodeName::as_str)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut parts = vec![format!(
        "{} on [{}], here {:?} and {:?}",
        group.key,
        names(&group.active_nodes),
        group.here,
        group.fitness
    )];
    parts.extend(group.elsewhere.iter().map(|elsewhere| match elsewhere {
        UnknownLocation::Answers {
            by,
            serves: Some(true),
            ..
        } => format!("{by} answers and serves"),
        UnknownLocation::Answers { by, .. } => format!("{by} answers"),
        UnknownLocation::Unheard { nodes } => format!("perhaps on {}", names(nodes)),
    }));
    if let Some(warm) = &group.warm {
        parts.push(format!("{:?} here", warm.here));
        parts.extend(
            warm.others.iter().map(|(node, ready)| {
                format!("{node} is {}ready", if *ready { "" } else { "not " })
            }),
        );
    }
    parts.extend(
        group
            .follows
            .iter()
            .map(|follows| format!("leader {:?}", follows.lead)),
    );
    parts.extend(
        group
            .left_failed
            .iter()
            .map(|why| format!("left failed ({why})")),
    );
    if let Some(replica) = &group.replica
        && let Some(why) = &replica.frozen
    {
        parts.push(format!("commits wait ({why})"));
    }
    for entry in &group.readiness {
        if let Some(GroupReadiness::Warning(reason)) = &entry.readiness {
            parts.push(format!("{} warns ({})", entry.node, reason.text));
        }
    }
    format!("{}: {}", parts.join(", "), group.why)
}

fn peer(peer: &NodeStatus) -> String {
    let mut parts = vec![format!("{} is {:?}", peer.name, peer.state)];
    parts.extend(
        (peer.hears_us == Some(false)).then(|| "does not receive our heartbeats".to_owned()),
    );
    // Print only the name of each problem, because its fields contain ages that depend on timing.
    parts.extend(
        peer.problems
            .iter()
            .filter_map(|problem| format!("{problem:?}").split(' ').next().map(str::to_owned)),
    );
    parts.extend(
        peer.silence
            .iter()
            .map(|it| format!("dead after {} ms ({:?})", it.verdict_ms, it.verdict)),
    );
    parts.join(", ")
}
