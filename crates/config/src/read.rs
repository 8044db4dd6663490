//! Parses and validates all three files together, and assembles the configuration if they have no
//! errors.

use crate::authkeys::{self, AuthKeys};
use crate::checks::profile;
use crate::checks::{
    directory, fencing, links, nodes, quorum, serial_speed, service_address, timing,
};
use crate::configuration::{Configuration, PingNode};
use crate::diagnostic::{Diagnostic, FileKind, Severity, SourceText, codes};
use crate::extension::mistyped;
use crate::extension::witness::WitnessConfig;
use crate::groups::replica::ReplicaGuards;
use crate::groups::{self, BuiltGroups};
use crate::ha_cf::{self, HaCf, NodeLines};
use crate::host_facts::HostFacts;
use crate::syntax::sources::{ConfigSources, SourceFile, path_of, plain};
use crate::syntax::{encoding, typography};
use crate::{fence, fix, haresources};

use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_types::{
    ArpProbeMode, ClusterSettings, Failback, FormerReading, GroupId, GroupSettings, NodeName,
    Rules, Timing,
};

/// The maximum number of nodes.
const NODES_MAX: usize = 16;

/// The result of parsing the configuration files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseResult {
    /// The diagnostics, sorted by file and position.
    pub diagnostics: Vec<Diagnostic>,
    /// Present exactly when no diagnostic is an error.
    pub configuration: Option<Configuration>,
    /// Present exactly when `configuration` is.
    pub authkeys: Option<AuthKeys>,
}

impl ParseResult {
    /// Counts the diagnostics of one severity.
    pub fn count(&self, severity: Severity) -> usize {
        self.diagnostics
            .iter()
            .filter(|d| d.severity == severity)
            .count()
    }
}

/// Reads authkeys alone, for tools that check captured frames. `None` when a diagnostic is an
/// error.
pub fn read_authkeys(file: &SourceFile, my_uid: u32) -> (Vec<Diagnostic>, Option<AuthKeys>) {
    let mut found = Vec::new();
    let keys = encoding::plain(file, FileKind::Authkeys, &mut found)
        .and_then(|file| authkeys::parse(&file, my_uid, &mut found));
    let is_valid = !found.iter().any(|d| d.severity == Severity::Error);
    (found, if is_valid { keys } else { None })
}

/// Parses all three files. The result depends only on the arguments.
pub fn read(sources: &ConfigSources, facts: &HostFacts) -> ParseResult {
    let split = read_with(sources, facts, NodeLines::Split);
    let is_cluster = split
        .configuration
        .as_ref()
        .is_some_and(|configuration| configuration.core.nodes.len() > 1);
    if is_cluster
        || !split
            .diagnostics
            .iter()
            .any(|found| found.code == ha_cf::LINE_END_MISSING)
    {
        return split;
    }
    // A word that looked like a directive after a lost line break may be a node name, so retry
    // without splitting.
    Some(read_with(sources, facts, NodeLines::Whole))
        .filter(|whole| whole.configuration.is_some())
        .unwrap_or(split)
}

fn read_with(sources: &ConfigSources, facts: &HostFacts, node_lines: NodeLines) -> ParseResult {
    let mut found = Vec::new();
    let ha_cf = plain(&sources.ha_cf, FileKind::HaCf, &mut found);
    let haresources = plain(&sources.haresources, FileKind::Haresources, &mut found);
    let authkeys = plain(&sources.authkeys, FileKind::Authkeys, &mut found);
    // Hide the service addresses that this node currently has, so that active node and standby get
    // the same result.
    let service_addresses = haresources
        .as_ref()
        .map(|file| haresources::addresses(&file.text))
        .unwrap_or_default();
    let facts = &HostFacts {
        interfaces: facts.hiding(|own| service_addresses.contains(&own)),
        ..facts.clone()
    };
    let main = ha_cf
        .as_ref()
        .map(|file| check_ha_cf(file, facts, node_lines, &mut found));
    let names = main.as_ref().map(|m| m.nodes.clone()).unwrap_or_default();
    let groups = haresources.as_ref().map(|file| {
        let source_text = SourceText {
            file: FileKind::Haresources,
            path: &file.path,
            text: &file.text,
        };
        writable(source_text, file, &mut found);
        let entries = haresources::parse(source_text, &names, &facts.catalogue, &mut found);
        let guards = main.as_ref().map(|main| ReplicaGuards {
            arbiter: main.file.witness.is_some() || !main.file.fences.is_empty(),
            witness: main.file.witness.is_some(),
            fence: !main.file.fences.is_empty(),
            dopd: main.file.dopd,
        });
        groups::build(
            source_text,
            &entries,
            &names,
            guards.unwrap_or_default(),
            facts,
            &mut found,
        )
    });
    if let (
        Some(source),
        Some(CheckedHaCf {
            file,
            timing: Some(timing),
            ..
        }),
    ) = (&ha_cf, &main)
    {
        let source_text = SourceText {
            file: FileKind::HaCf,
            path: &source.path,
            text: &source.text,
        };
        serial_speed::check(
            source_text,
            file,
            groups.as_ref().map_or(0, |groups| groups.core.len()),
            timing,
            &mut found,
        );
        links::check_names(source_text, file, facts, &mut found);
        found.extend(groups.iter().flat_map(|groups| {
            links::unwatched_interfaces(source_text, file, &groups.core, facts)
        }));
        service_address::check(source_text, file, &service_addresses, &mut found);
        if groups.as_ref().is_some_and(BuiltGroups::have_services) {
            nodes::check_host_name(source_text, &file.nodes, facts, &mut found);
        }
    }
    let keys = authkeys
        .as_ref()
        .and_then(|file| authkeys::parse(file, facts.my_uid, &mut found));
    directory::check(path_of(&sources.authkeys), facts, &mut found);
    check_host(path_of(&sources.ha_cf), facts, &mut found);
    let files = [
        (&ha_cf, FileKind::HaCf),
        (&haresources, FileKind::Haresources),
        (&authkeys, FileKind::Authkeys),
    ];
    for (file, kind) in files {
        if let Some(file) = file {
            typing_errors(file, kind, &mut found);
        }
    }
    fence::hide(&mut found);
    fix::keep_names_apart(&mut found);
    found.sort_by_key(|d| (d.file, d.location.as_ref().map_or(0, |p| p.span.start)));
    let is_valid = !found.iter().any(|d| d.severity == Severity::Error);
    let (configuration, authkeys) = match (main, groups, keys) {
        (Some(main), Some(groups), Some(keys)) if is_valid => {
            match assemble(main, groups, path_of(&sources.ha_cf)) {
                Some(configuration) => {
                    let protection = keys.protection();
                    let idle_fence_lines = fencing::idle_lines(&found);
                    (
                        Some(Configuration {
                            protection,
                            idle_fence_lines,
                            database_directories: facts.database_directories.clone(),
                            ..configuration
                        }),
                        Some(keys),
                    )
                }
                None => (None, None),
            }
        }
        _ => (None, None),
    };
    ParseResult {
        diagnostics: found,
        configuration,
        authkeys,
    }
}

/// Reports mistyped `#@` markers, and explains the errors that a word processor has caused.
fn typing_errors(file: &SourceFile, kind: FileKind, found: &mut Vec<Diagnostic>) {
    let source_text = SourceText {
        file: kind,
        path: &file.path,
        text: &file.text,
    };
    mistyped::check(source_text, found);
    if kind != FileKind::Authkeys {
        *found = found
            .drain(..)
            .map(|d| {
                if d.file == kind {
                    typography::explain(source_text, d)
                } else {
                    d
                }
            })
            .collect();
    }
}

/// The parsed ha.cf and the values derived from it.
struct CheckedHaCf {
    file: HaCf,
    nodes: Vec<NodeName>,
    me: Option<NodeName>,
    timing: Option<Timing>,
    deadping: Duration,
}

/// Reports problems of the host that are independent of the configuration.
fn check_host(ha_cf: &Path, facts: &HostFacts, found: &mut Vec<Diagnostic>) {
    let warning = |code, message: &str| {
        Diagnostic::of_file(Severity::Warning, code, FileKind::HaCf, ha_cf, message)
    };
    if facts.enabled_units.iter().any(|unit| unit == "heartbeat") {
        let message = "the legacy heartbeat service is enabled at boot; it would compete with Systole for the UDP port \
             and service addresses";
        found.push(
            warning(codes::HEARTBEAT_ENABLED, message).note("systemctl disable --now heartbeat"),
        );
    }
    if let Some(release) = &facts.old_kernel {
        let message = format!(
            "the system call pidfd_open is not available on this kernel ({release}), so the `apache` resource \
             cannot be monitored or stopped"
        );
        let note = "Systole needs Linux 5.3 or newer; in a container, allow that system call";
        found.push(warning("old-kernel", &message).note(note));
    }
}

fn check_ha_cf(
    source: &SourceFile,
    facts: &HostFacts,
    node_lines: NodeLines,
    found: &mut Vec<Diagnostic>,
) -> CheckedHaCf {
    let source_text = SourceText {
        file: FileKind::HaCf,
        path: &source.path,
        text: &source.text,
    };
    writable(source_text, source, found);
    let file = ha_cf::parse_with(source_text, facts, node_lines, found);
    let nodes: Vec<NodeName> = file.nodes.iter().map(|n| n.value.clone()).collect();
    let me = nodes::local_node(source_text, &file.nodes, facts, found);
    if let Some(extra) = file.nodes.get(NODES_MAX) {
        let message = format!("too many nodes; the limit is {NODES_MAX}");
        found.push(
            source_text
                .at(Severity::Error, "too-many-nodes", &extra.span, message)
                .label("remove this node and those after it"),
        );
    }
    if let [only] = &file.nodes[..] {
        let message = "the cluster has only one node, so failover is not possible";
        found.push(
            source_text
                .at(Severity::Warning, "one-node", &only.span, message)
                .label("add a second node"),
        );
    }
    if file.failback.is_none() {
        let message = "`auto_failback` is not set, so a group moves back to its home (preferred) node when that node \
             recovers (the default, `legacy`)";
        found.push(
            Diagnostic::of_file(
                Severity::Note,
                "no-failback",
                source_text.file,
                source_text.path,
                message,
            )
            .suggest("auto_failback on"),
        );
    }
    if file.links.is_empty() && !file.has_link_directive {
        found.push(no_link(source_text, facts));
    } else if file.links.is_empty() && !found.iter().any(|d| d.severity == Severity::Error) {
        let message = "ha.cf defines no heartbeat link that this node can use";
        let diagnostic = Diagnostic::of_file(
            Severity::Error,
            "no-medium",
            source_text.file,
            source_text.path,
            message,
        );
        found.push(diagnostic.note(
            "every `ucast` line has this node's own address; add one with the peer's address",
        ));
    }
    let timing = timing::check(source_text, &file, found);
    if let Some(timing) = &timing {
        profile::check(source_text, &file, timing, facts, found);
    }
    quorum::check(source_text, &file, timing.as_ref(), found);
    found.extend(quorum::check_host(source_text, &file, me.as_ref(), facts));
    fencing::check(source, &file.fences, (&nodes, me.as_ref()), facts, found);
    let deadping = timing
        .map(|timing| timing::deadping(source_text, &file, &timing, found))
        .unwrap_or_default();
    CheckedHaCf {
        file,
        nodes,
        me,
        timing,
        deadping,
    }
}

fn no_link(source_text: SourceText<'_>, facts: &HostFacts) -> Diagnostic {
    let message = "ha.cf defines no heartbeat link, so the nodes cannot communicate";
    let diagnostic = Diagnostic::of_file(Severity::Error, "no-medium", source_text.file, source_text.path, message)
        .note("add a bcast, mcast, mcast6, ucast, ucast6 or serial line; two independent links are recommended");
    let Some(device) = facts
        .interfaces
        .iter()
        .find(|i| i.reaches_other_hosts && i.has_broadcast)
        .map(|i| &i.name)
    else {
        let alone = "no interface on this node can currently broadcast to another host";
        let diagnostic = if facts.interfaces.is_empty() {
            diagnostic
        } else {
            diagnostic.note(alone)
        };
        return diagnostic.suggest("bcast eth0");
    };
    let end = source_text.text.len();
    let newline = if source_text.text.ends_with(b"\n") || end == 0 {
        ""
    } else {
        "\n"
    };
    let edits = vec![(end..end, format!("{newline}bcast {device}\n"))];
    source_text
        .fixed(
            diagnostic,
            edits,
            format!("heartbeats should be broadcast on {device}"),
        )
        .suggest(format!("bcast {device}"))
}

/// Warns if other users can write the file, because root runs the programs that it names.
fn writable(source_text: SourceText<'_>, file: &SourceFile, found: &mut Vec<Diagnostic>) {
    if file.mode & 0o022 != 0 {
        let message = format!(
            "{} is writable by other users, who could use it to run commands as root",
            file.path.display()
        );
        let diagnostic = Diagnostic::of_file(
            Severity::Warning,
            "writable-by-others",
            source_text.file,
            source_text.path,
            message,
        );
        found.push(diagnostic.note(format!("chmod go-w {}", file.path.display())));
    }
}

/// Applies the defaults from ha.cf to the groups.
fn apply_defaults(file: &HaCf, groups: &mut BuiltGroups) {
    groups
        .core
        .iter_mut()
        .filter(|g| g.probe == ArpProbeMode::On)
        .for_each(|g| g.probe = file.probe);
    let retries = file.services.retries.unwrap_or_default();
    let has_own_limit = |g: &GroupSettings| groups.retries.contains(&g.id);
    groups
        .core
        .iter_mut()
        .filter(|g| !has_own_limit(g))
        .for_each(|g| g.retries = retries);
}

fn assemble(head: CheckedHaCf, mut groups: BuiltGroups, path: &Path) -> Option<Configuration> {
    let CheckedHaCf {
        file,
        nodes,
        me,
        timing,
        deadping,
    } = head;
    apply_defaults(&file, &mut groups);
    let me = me?;
    let timing = timing?;
    let former = timing::former(&file, &timing);
    let failback = file.failback.unwrap_or(Failback::Legacy);
    let pings: Vec<PingNode> = file.pings.into_iter().map(|p| p.value).collect();
    let witness = file.witness.map(|witness| match witness.value {
        WitnessConfig::Machine { name, host, port } => WitnessConfig::Machine {
            name,
            host,
            port: port.or(Some(file.port)),
        },
        store @ WitnessConfig::Store(_) => store,
    });
    let third = quorum::of(witness.as_ref(), &nodes, &timing);
    let digest_with =
        |timing: &Timing| digest(&nodes, &groups, timing, failback, &pings, witness.as_ref());
    let former = former.map(|timing| FormerReading {
        timing,
        digest: digest_with(&timing),
    });
    let digest = digest_with(&timing);
    // `fastdead` may differ between nodes, so it is left out of the configuration digest that the
    // nodes compare.
    let timing = timing.with_fastdead(file.fastdead);
    let link_configs: Vec<_> = file.links.into_iter().map(|m| m.value).collect();
    let links = link_configs.iter().map(|m| m.link()).collect();
    let fences = fencing::of(&file.fences, &nodes, &me);
    let fenced = nodes
        .iter()
        .filter(|node| fences.iter().any(|fence| fence.node == **node))
        .cloned()
        .collect();
    let core = ClusterSettings {
        me,
        nodes,
        timing,
        failback,
        links,
        groups: groups.core,
        pings: pings.iter().map(|p| p.name.clone()).collect(),
        outside: file.outside,
        host_probe: true,
        rules: Rules::CURRENT,
        deadping,
        quorum: third,
        fenced,
        digest,
        former,
    };
    Some(Configuration {
        core,
        links: link_configs,
        pings,
        groups: groups.groups,
        logging: file.logging,
        realtime: file.realtime,
        environment: file.environment,
        directory: path
            .parent()
            .map_or_else(|| PathBuf::from("."), Path::to_owned),
        watchdog: file.watchdog,
        protection: None,
        profile: file.profile.map(|p| p.value),
        expire: file.expire,
        allow_apply: file.allow_apply,
        witness,
        fences,
        idle_fence_lines: Vec::new(),
        web: file.web,
        notify: file.notify,
        accepted: file.accepted,
        service_defaults: file.services.options,
        database_directories: Default::default(),
    })
}

/// Hashes the settings that must be identical on all nodes (FNV-1a). Excludes the local node name
/// and the links. Nodes of different versions compare the result, so the hashed text must not
/// change.
fn digest(
    nodes: &[NodeName],
    groups: &BuiltGroups,
    timing: &Timing,
    failback: Failback,
    pings: &[PingNode],
    witness: Option<&WitnessConfig>,
) -> u32 {
    let mut text = String::new();
    for node in nodes {
        text.push_str(&format!("node {node}\n"));
    }
    for group in &groups.groups {
        text.push_str(&format!("group {}\n", group.line));
    }
    for time in [
        timing.keepalive(),
        timing.warntime(),
        timing.deadtime(),
        timing.initdead(),
    ] {
        text.push_str(&format!("time {}\n", time.as_micros()));
    }
    text.push_str(match failback {
        Failback::On => "failback on",
        Failback::Off => "failback off",
        Failback::Legacy => "failback legacy",
    });
    // Optional features add text only when used, so that the digest matches that of versions
    // without them.
    for group in &groups.groups {
        for resource in group
            .resources
            .iter()
            .filter(|r| r.options.warm == Some(true))
        {
            text.push_str(&format!("\nwarm {} {}", group.key, resource.word));
        }
    }
    for resource in groups.groups.iter().flat_map(|group| &group.resources) {
        text.extend(
            resource
                .options
                .alone
                .map(|alone| format!("\nalone {} {alone}", resource.word)),
        );
    }
    for (group, follow) in groups
        .groups
        .iter()
        .filter_map(|group| Some((group, group.follow.as_ref()?)))
    {
        text.push_str(&format!("\nfollow {} {follow}", group.key));
    }
    for group in &groups.groups {
        text.extend(
            group
                .check_and_hook_settings()
                .chain(group.route.iter().map(ToString::to_string))
                .chain(group.data_settings())
                .chain(group.program_arguments().map(|words| words.join("\0")))
                .map(|setting| format!("\n{} {setting}", group.key)),
        );
    }
    for group in &groups.core {
        for priority in &group.priorities {
            text.push_str(&format!("\npriority {} {priority}", group.key));
        }
    }
    // Hash only the names of ping nodes. Their hosts may differ, because each node may have its own
    // router.
    let mut names: Vec<&NodeName> = pings.iter().map(|p| &p.name).collect();
    names.sort();
    for name in names {
        text.push_str(&format!("\nping {name}"));
    }
    text.extend(witness.map(|witness| format!("\n{}", witness.voter(timing.deadtime()))));
    for group in groups.core.iter().filter(|g| {
        g.home()
            .is_some_and(|home| g.nodes != groups::order::default_order(home, nodes))
    }) {
        text.extend(
            group
                .nodes
                .iter()
                .map(|node| format!("\nnodes {} {node}", group.key)),
        );
    }
    GroupId::of_key(&text).0
}
