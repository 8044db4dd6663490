//! Summarises a valid configuration: nodes, links, ping nodes, groups, and the driver of each
//! resource.

use std::path::Path;
use systole_config::data_map::DataLocation;
use systole_config::{Configuration, Resource, ResourceKind, duration};
use systole_drivers::network::{HandoverError, can_hand_over};
use systole_hands::hooks::STATUS;
use systole_hands::hooks::script::{self, ScriptVerdict};
use systole_protocol::health::detection;
use systole_types::status::{DetectionLimit, DetectionTime};
use systole_types::{ClusterSettings, GroupSettings};

/// Formats the summary as text.
pub fn human(configuration: &Configuration, uname: &str) -> String {
    let core = &configuration.core;
    let mut text = format!("Configuration in {}:\n", configuration.directory.display());
    for node in &core.nodes {
        let me = if *node == core.me {
            format!("  (this node, host name {uname})")
        } else {
            String::new()
        };
        text.push_str(&format!("  node    {node}{me}\n"));
    }
    let time = |name: &str, time| format!("{name} {}", duration::with_unit(time));
    let times = [
        time("keepalive", core.timing.keepalive()),
        time("warntime", core.timing.warntime()),
        time("deadtime", core.timing.deadtime()),
        time("initdead", core.timing.initdead()),
    ];
    text.push_str(&format!("  timing  {}\n", times.join(", ")));
    if let Some(profile) = configuration.profile {
        text.push_str(&format!(
            "  profile {}: {}\n",
            profile.name(),
            profile.requirements()
        ));
    }
    for local_link in &configuration.links {
        text.push_str(&format!("  link    {local_link}\n"));
    }
    if let Some(third) = &core.quorum {
        let lease = core.timing.lease().as_secs_f64();
        text.push_str(&format!(
            "  quorum  2 of 3 votes needed, with {} as the third vote; an active node without quorum stops \
             after {lease} s\n",
            third.voter
        ));
    }
    for fence in &configuration.fences {
        text.push_str(&format!(
            "  fence   {} is fenced by {}\n",
            fence.node, fence.device
        ));
    }
    for ping in &configuration.pings {
        let hosts = if ping.group {
            format!(": any of {}", ping.hosts.join(", "))
        } else {
            String::new()
        };
        let deadping = duration::with_unit(core.deadping);
        text.push_str(&format!(
            "  ping    {}{hosts}, dead after {deadping}\n",
            ping.name
        ));
    }
    if let Some(protection) = &configuration.protection {
        text.push_str(&format!("  keys    {}\n", protection.describe()));
        text.extend(
            protection
                .encryption_advice()
                .map(|lacks| format!("          {lacks}\n")),
        );
    }
    for (group, settings) in configuration.groups.iter().zip(&core.groups) {
        let name = group
            .name
            .as_ref()
            .map(|name| format!(" ({name})"))
            .unwrap_or_default();
        text.push_str(&format!(
            "  group   {}{name}, home node {}\n",
            group.key, group.home
        ));
        for resource in &group.resources {
            text.push_str(&format!(
                "          {:<40} {}\n",
                resource.word,
                of_kind(resource)
            ));
        }
        text.extend(configuration.data_map(group).iter().map(data_line));
        text.extend(failover_time(core, settings));
        text.extend(
            group
                .check_and_hook_settings()
                .chain(group.route.iter().map(ToString::to_string))
                .map(|setting| format!("          {setting}\n")),
        );
        if let Some(follow) = &group.follow {
            text.push_str(&format!(
                "          runs on the node where the check {follow} succeeds, even if that is not its \
                 preferred (home) node\n"
            ));
        }
        if group.resources.iter().any(|r| r.options.warm == Some(true)) {
            text.push_str(
                "          warm standby: services with warm=yes run on every node; only the other resources move\n",
            );
            text.push_str(&format!(
                "          switchovers {}\n",
                switchover_effect(core.nodes.len(), &group.resources)
            ));
        }
    }
    text.push_str(&hooks(&configuration.directory.join("rc.d")));
    text.push('\n');
    text
}

fn data_line(location: &DataLocation<'_>) -> String {
    let place = match &location.directory {
        Some(directory) => format!(" in {}", directory.display()),
        None => String::new(),
    };
    format!(
        "          data of {}{place}: {}\n",
        location.owner(),
        location.carrier
    )
}

/// Describes the group's failure detection time. `None` if the group has no automatic failover.
fn failover_time(core: &ClusterSettings, group: &GroupSettings) -> Option<String> {
    let detection = DetectionTime::configured(core, group);
    let condition = match detection.limit {
        DetectionLimit::HostProbe => {
            " at best; `systole status` on the standby shows the current value"
        }
        _ => "",
    };
    let fails_over = group.nodes.len() > 1 && (core.nodes.len() == 2 || core.quorum.is_some());
    fails_over.then(|| format!("          {}{condition}\n", detection::sentence(detection)))
}

/// Describes what a switchover does to open connections, for a group with services that run on all
/// nodes (`warm=yes`).
fn switchover_effect(nodes: usize, resources: &[Resource]) -> String {
    let moved = |r: &&Resource| !matches!(r.kind, ResourceKind::Address | ResourceKind::MailTo);
    let why = match resources
        .iter()
        .filter(moved)
        .find(|r| r.options.warm != Some(true))
    {
        Some(cold) => format!(
            "{} does not have warm=yes, which would keep it running on both nodes",
            cold.word
        ),
        None if nodes != 2 => "connection draining requires exactly two nodes".to_owned(),
        None => match can_hand_over() {
            Ok(()) => {
                return "keep client connections open, if the peer supports this too".to_owned();
            }
            Err(error @ HandoverError::NeedsRoot) => {
                return format!("may drop open connections: {error}");
            }
            Err(error) => error.to_string(),
        },
    };
    format!("drop open connections: {why}")
}

/// Lists the scripts in `rc.d`, and whether each one is run.
fn hooks(directory: &Path) -> String {
    let line = |name: &str, what: String| format!("  script  rc.d/{name}: {what}\n");
    let mut text = match script::judge(&directory.join(STATUS)) {
        ScriptVerdict::Absent => String::new(),
        ScriptVerdict::Run => line(STATUS, "runs when a peer's state changes".to_owned()),
        ScriptVerdict::Refused(why) => line(STATUS, format!("not run: {why}")),
    };
    for name in script::unused(directory) {
        let why = script::why_unused(&name);
        text.push_str(&line(&name, format!("not run: {why}")));
    }
    text
}

fn of_kind(resource: &Resource) -> String {
    match &resource.kind {
        ResourceKind::Address => "address, built in".to_owned(),
        ResourceKind::Route(_) => "kernel route or rule, built in".to_owned(),
        ResourceKind::Compose => "Compose project, built in".to_owned(),
        ResourceKind::Apache => "Apache, built in".to_owned(),
        ResourceKind::MailTo => "email notification, built in; never fails the group".to_owned(),
        ResourceKind::ResourceD { path } => format!("script {}", path.display()),
        ResourceKind::Lsb { path } => format!("init script {}", path.display()),
        ResourceKind::Ocf { provider, agent } => format!("OCF agent {provider}:{agent}"),
        ResourceKind::Systemd { unit } => format!("systemd unit {unit}"),
    }
}
