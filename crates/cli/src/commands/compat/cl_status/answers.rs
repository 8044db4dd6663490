//! Answers `cl_status` queries from the daemon's status.

use super::held::held;
use super::{BAD_PARAMETER, NO, OTHER, StatusSubcommand, ToolArguments, ToolOutput};
use systole_protocol::VERSION;
use systole_types::status::{LinkStatus, NodeStatus};
use systole_types::{ClusterStatus, LinkName, NodeName, NodeState};

/// Heartbeat's default node weight.
const WEIGHT: u32 = 100;

/// Answers one query.
pub fn answer(
    sub: StatusSubcommand,
    arguments: &ToolArguments,
    status: &ClusterStatus,
) -> ToolOutput {
    let status = &with_pings(status);
    match sub {
        StatusSubcommand::HbStatus => ToolOutput::out(0, hb_status(arguments, status)),
        StatusSubcommand::ListNodes => ToolOutput::out(0, list_nodes(arguments, status)),
        StatusSubcommand::RscStatus => {
            let held = held(status);
            ToolOutput::out(
                0,
                if arguments.sentence {
                    format!("This node is holding {held} resources.\n")
                } else {
                    line(held)
                },
            )
        }
        StatusSubcommand::NodeStatus
        | StatusSubcommand::NodeType
        | StatusSubcommand::NodeWeight
        | StatusSubcommand::NodeSite => of_node(sub, arguments, status),
        StatusSubcommand::ListHbLinks => list_links(arguments, status),
        StatusSubcommand::HbLinkStatus => link_status(arguments, status),
        StatusSubcommand::ClientStatus => client_status(arguments, status),
        StatusSubcommand::HbParameter => {
            ToolOutput::error(OTHER, "hbparameter is answered from ha.cf")
        }
    }
}

/// Adds the ping nodes as Heartbeat lists them: after the cluster nodes, each with one link of the
/// same name.
fn with_pings(status: &ClusterStatus) -> ClusterStatus {
    let mut all = status.clone();
    all.nodes.extend(status.pings.iter().map(|ping| NodeStatus {
        silence: None,
        version: None,
        keys: None,
        stopped: false,
        seen_by: None,
        drained: false,
        name: ping.name.clone(),
        me: false,
        state: if ping.alive {
            NodeState::Ping
        } else {
            NodeState::Dead
        },
        systole: None,
        hears_us: None,
        same_configuration: None,
        problems: Vec::new(),
        apart: None,
        last_beat_ms: ping.last_answer_ms,
        links: vec![LinkStatus {
            link: LinkName(ping.name.as_str().into()),
            up: ping.alive,
            last_beat_ms: ping.last_answer_ms,
        }],
    }));
    all
}

fn line(word: &str) -> String {
    format!("{word}\n")
}

fn hb_status(arguments: &ToolArguments, status: &ClusterStatus) -> String {
    if !arguments.verbose {
        return line("Heartbeat is running on this machine.");
    }
    let (version, manager) = if arguments.sentence {
        (
            "Heartbeat version",
            "Resources controlled by \"haresources\"",
        )
    } else {
        ("version:\t", "managed by:\t\"haresources\"")
    };
    let gap = if arguments.sentence { " " } else { "" };
    let all = ToolArguments {
        sentence: arguments.sentence,
        verbose: true,
        ..ToolArguments::default()
    };
    format!(
        "{version}{gap}systole {VERSION}\n{manager}\n{}",
        list_nodes(&all, status)
    )
}

/// Last node first, as Heartbeat lists them.
fn list_nodes(arguments: &ToolArguments, status: &ClusterStatus) -> String {
    let mut text = if arguments.sentence {
        line("The nodes are as follow:")
    } else {
        String::new()
    };
    let wanted = |node: &&NodeStatus| {
        arguments.normal == arguments.ping || arguments.ping == is_ping(node, status)
    };
    for node in status.nodes.iter().rev().filter(wanted) {
        if arguments.verbose {
            text.push_str(&format!(
                "\n{}\t{}\t(nodetype: {})\n",
                node.name,
                node.state.as_str(),
                kind(node, status)
            ));
            text.push_str(&links_text(arguments, &links(node, status)));
        } else {
            text.push_str(&line(node.name.as_str()));
        }
    }
    text
}

fn is_ping(node: &NodeStatus, status: &ClusterStatus) -> bool {
    status.pings.iter().any(|ping| ping.name == node.name)
}

fn kind(node: &NodeStatus, status: &ClusterStatus) -> &'static str {
    if is_ping(node, status) {
        "ping"
    } else {
        "normal"
    }
}

fn find<'s>(name: &str, status: &'s ClusterStatus) -> Option<&'s NodeStatus> {
    let name = NodeName::new(name).ok()?;
    status.nodes.iter().find(|node| node.name == name)
}

fn of_node(sub: StatusSubcommand, arguments: &ToolArguments, status: &ClusterStatus) -> ToolOutput {
    let Some(name) = arguments.rest.first() else {
        return ToolOutput::plain(BAD_PARAMETER, "Not enough parameters.");
    };
    let Some(node) = find(name, status) else {
        return ToolOutput::plain(BAD_PARAMETER, "Error. May be due to incorrect node name");
    };
    let (code, sentence, word) = match sub {
        StatusSubcommand::NodeType => (
            0,
            format!("The node {name}'s type: "),
            kind(node, status).to_owned(),
        ),
        StatusSubcommand::NodeWeight => (
            0,
            format!("The weight of the cluster node {name} is "),
            WEIGHT.to_string(),
        ),
        StatusSubcommand::NodeSite => (
            0,
            format!("The site of the cluster node {name} is "),
            String::new(),
        ),
        _ => {
            let healthy = matches!(
                node.state,
                NodeState::Active | NodeState::Up | NodeState::Ping
            );
            let sentence = format!("The cluster node {name} is ");
            (u8::from(!healthy), sentence, node.state.as_str().to_owned())
        }
    };
    ToolOutput::out(
        code,
        if arguments.sentence {
            line(&format!("{sentence}{word}"))
        } else {
            line(&word)
        },
    )
}

/// Returns the name and state of each link to a node, in reverse order as in Heartbeat. For the
/// local node, a link is up if it is open. Heartbeat instead reports whether it receives its own
/// heartbeats, and so calls a working serial link dead.
fn links(node: &NodeStatus, status: &ClusterStatus) -> Vec<(String, bool)> {
    if node.me {
        return status
            .media
            .iter()
            .rev()
            .map(|local_link| (local_link.link.to_string(), local_link.open))
            .collect();
    }
    node.links
        .iter()
        .rev()
        .map(|LinkStatus { link, up, .. }| (link.to_string(), *up))
        .collect()
}

fn up_word(up: bool) -> &'static str {
    if up { "up" } else { "dead" }
}

fn links_text(arguments: &ToolArguments, links: &[(String, bool)]) -> String {
    let mut text = if arguments.sentence {
        line("\tthis node has the following heartbeat links:")
    } else {
        String::new()
    };
    for (link, up) in links {
        text.push_str(&if arguments.verbose {
            format!("\t{link}\t{}\n", up_word(*up))
        } else {
            format!("\t{link}\n")
        });
    }
    text
}

fn list_links(arguments: &ToolArguments, status: &ClusterStatus) -> ToolOutput {
    let Some(name) = arguments.rest.first() else {
        return ToolOutput::plain(BAD_PARAMETER, "No enough parameter.");
    };
    match find(name, status) {
        Some(node) => ToolOutput::out(0, links_text(arguments, &links(node, status))),
        None => ToolOutput::error(
            OTHER,
            format!("Cannot start heartbeat link interface walk.\nREASON: no node {name}"),
        ),
    }
}

fn link_status(arguments: &ToolArguments, status: &ClusterStatus) -> ToolOutput {
    let [name, link, ..] = arguments.rest.as_slice() else {
        return ToolOutput::plain(BAD_PARAMETER, "No enough parameter.");
    };
    let links = find(name, status)
        .map(|node| links(node, status))
        .unwrap_or_default();
    let Some((_, up)) = links.iter().find(|(known, _)| known == link) else {
        let why =
            format!("Cannot get heartbeat link status\nREASON: no link {link} to a node {name}");
        return ToolOutput::error(OTHER, why);
    };
    let word = up_word(*up);
    let text = if arguments.sentence {
        format!("The node {name}'s heartbeat link {link} is {word}\n")
    } else {
        line(word)
    };
    ToolOutput::out(u8::from(!up), text)
}

/// Reports every client as offline: none can register, and the function of ipfail is built in.
fn client_status(arguments: &ToolArguments, status: &ClusterStatus) -> ToolOutput {
    let [name, client, ..] = arguments.rest.as_slice() else {
        return ToolOutput::plain(BAD_PARAMETER, "No enough parameter.");
    };
    let cannot = |why: String| {
        ToolOutput::error(
            OTHER,
            format!("Cannot get heartbeat client {client}'s status\nREASON: {why}"),
        )
    };
    match find(name, status) {
        None => cannot(format!("no node {name}")),
        Some(node)
            if node.systole == Some(false)
                && matches!(node.state, NodeState::Up | NodeState::Active) =>
        {
            cannot(format!("{name} runs Heartbeat; run this command there"))
        }
        Some(_) => ToolOutput::out(NO, "offline\n"),
    }
}
