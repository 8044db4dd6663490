//! The Groups section of the detailed status. If there are many groups, those in the same state
//! share a row.

use super::table::{BOLD, DIM, GREEN, RED, TableCell, YELLOW, aligned, paint, plain};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use systole_protocol::Finding;
use systole_protocol::health::availability::runs_beyond_reach;
use systole_protocol::health::failover::promised_detection;
use systole_protocol::health::readiness::reported;
use systole_protocol::health::safeguards::is_unready_standby;
use systole_protocol::health::{detection, joined, replica_state, since};
use systole_protocol::text::clean;
use systole_protocol::time::span;
use systole_types::grant::GrantArbiter;
use systole_types::readiness::node::GroupReadiness;
use systole_types::replication::DetailKind;
use systole_types::status::{ClientService, GroupStatus, MirrorStatus, VolumeStatus};
use systole_types::{
    ClaimState, ClusterStatus, Fitness, LeaderState, NodeName, UnknownLocation, WarmState,
};

/// Up to this many groups have a row each.
const FEW: usize = 6;
/// Groups whose last changes are this close together may share a row, which shows the latest
/// change.
const TOGETHER_MS: u64 = 60_000;
/// If a replica reports the same progress step for this long, the status also shows how long the
/// step has lasted.
const STALLED_MS: u64 = 10_000;

/// One or more groups in the same state.
struct GroupRow<'a> {
    groups: Vec<&'a GroupStatus>,
    cells: [TableCell; 3],
    /// The lines shown below the row.
    notes: String,
}

/// Appends the Groups section. `now_ms` is the time at which the status was taken.
pub fn groups(
    out: &mut String,
    status: &ClusterStatus,
    services: &BTreeMap<String, Vec<String>>,
    findings: &[Finding],
    now_ms: u64,
    colour: bool,
) {
    let mut rows: Vec<GroupRow<'_>> = Vec::new();
    for group in &status.groups {
        let unready = is_unready_standby(group, findings);
        let cells = cells(group, status, unready);
        let mut notes = String::new();
        // The problem at the top of the status has the cause of a failure.
        let is_explained = unready || group.failure.is_some() && group.here == ClaimState::Idle;
        if !group.why.is_empty() && group.why != GroupStatus::FOUND_STOPPED && !is_explained {
            // The reason for a finished start or move, such as a dead peer, may no longer apply.
            let has_moved_away = group.here == ClaimState::Idle && !group.active_nodes.is_empty();
            let is_past = group.here == ClaimState::Running && group.left_failed.is_none()
                || has_moved_away && group.fitness == Fitness::Fit;
            let why = format!(
                "{}{}",
                if is_past { "last change: " } else { "" },
                clean(&group.why, 1000)
            );
            let _ = writeln!(notes, "    {}", paint(&why, DIM, colour));
        }
        if let Some(detection) = promised_detection(group, status, findings) {
            let _ = writeln!(
                notes,
                "    {}",
                paint(&detection::sentence(detection), DIM, colour)
            );
        }
        warm(&mut notes, group, status, colour);
        replica(&mut notes, group, colour);
        let alike = |row: &&mut GroupRow<'_>| {
            row.cells == cells
                && row.notes == notes
                && age(row.groups[0]).abs_diff(age(group)) < TOGETHER_MS
        };
        match rows.iter_mut().find(alike) {
            Some(row) if status.groups.len() > FEW => row.groups.push(group),
            _ => rows.push(GroupRow {
                groups: vec![group],
                cells,
                notes,
            }),
        }
    }
    rows.sort_by_key(|row| row.groups[0].serving(&status.node).next().is_some());
    if !rows.is_empty() {
        let _ = writeln!(out, "\n{}", paint("Groups", BOLD, colour));
    }
    let cells: Vec<_> = rows.iter().map(|row| row.all_cells(now_ms)).collect();
    for (line, row) in aligned(&cells, colour).zip(&rows) {
        *out += &line;
        if row.groups.len() > 1 {
            let names: Vec<String> = row
                .groups
                .iter()
                .map(|group| clean(group.label(), 200))
                .collect();
            let _ = writeln!(out, "    {}", names.join(", "));
        }
        let mut listed = BTreeSet::new();
        let names = row
            .groups
            .iter()
            .filter_map(|group| services.get(&group.key))
            .flatten();
        let names: Vec<String> = names
            .filter(|name| listed.insert(*name))
            .map(|name| clean(name, 200))
            .collect();
        if !names.is_empty() {
            let _ = writeln!(
                out,
                "    {} {}",
                paint("services:", DIM, colour),
                names.join(", ")
            );
        }
        *out += &row.notes;
    }
}

fn age(group: &GroupStatus) -> u64 {
    group.period.as_ref().map_or(0, |period| period.for_ms)
}

impl GroupRow<'_> {
    fn all_cells(&self, now_ms: u64) -> Vec<TableCell> {
        let name = match &self.groups[..] {
            [one] => one.label().to_owned(),
            many => format!("{} groups", many.len()),
        };
        let since = self
            .groups
            .iter()
            .min_by_key(|group| age(group))
            .and_then(|group| since(group, now_ms));
        let [active_node, home, here] = self.cells.clone();
        vec![
            plain(&name, BOLD),
            active_node,
            home,
            plain(&since.unwrap_or_default(), ""),
            here,
        ]
    }
}

/// Returns the cells for the group's active node, its home node, and its state on this node.
fn cells(group: &GroupStatus, status: &ClusterStatus, unready: bool) -> [TableCell; 3] {
    let serving: Vec<_> = group.serving(&status.node).collect();
    let active_node = match (serving.as_slice(), group.here) {
        (_, ClaimState::Blocked) => plain("BLOCKED here", RED),
        ([], _) if !group.blocked_on.is_empty() => plain(
            &format!("a stop failed on {}", joined(&group.blocked_on)),
            RED,
        ),
        ([], _) if group.clients == Some(ClientService::Changing) => plain("being changed", YELLOW),
        ([], _) if let Some(node) = &group.adopting => {
            plain(&format!("on {node}, being inspected"), YELLOW)
        }
        ([], _) if group.stopped => plain("stopped", YELLOW),
        ([], _) if group.left_failed.is_some() => plain("failed here", RED),
        ([], ClaimState::Running) if group.starting.is_empty() => {
            plain("here, without addresses", RED)
        }
        ([], _) if !group.active_nodes.is_empty() => plain(
            &format!("starting on {}", joined(&group.active_nodes)),
            YELLOW,
        ),
        ([], _) if let Some((node, _)) = runs_beyond_reach(group) => {
            plain(&format!("on {node}, unreachable"), YELLOW)
        }
        ([], _) if group.clients == Some(ClientService::Unknown) => {
            plain("on no reachable node", YELLOW)
        }
        ([], _)
            if group.clients == Some(ClientService::Elsewhere)
                || matches!(group.elsewhere, Some(UnknownLocation::Answers { .. })) =>
        {
            plain("on another machine", YELLOW)
        }
        ([], ClaimState::Want) => plain("not running yet", RED),
        ([], _) if group.elsewhere.is_some() => plain("on no reachable node", RED),
        ([], _) => plain("not running", RED),
        ([one], _) if group.clients == Some(ClientService::Unserved) => {
            plain(&format!("on {one}, not answering"), RED)
        }
        ([one], _) => plain(&format!("on {one}"), GREEN),
        (many, _) => plain(&format!("on {} AT ONCE", joined(many.iter().copied())), RED),
    };
    let home = match group.follows {
        Some(_) => "follows a leader".to_owned(),
        None if group.active_nodes.first() == Some(&group.home) => "on its home node".to_owned(),
        None => format!("home node {}", group.home),
    };
    let here = match group.here {
        ClaimState::Stopping => plain("stopping here", YELLOW),
        ClaimState::Blocked => plain("may still run here", RED),
        _ if group.stopped => plain("", ""),
        _ if group
            .follows
            .as_ref()
            .is_some_and(|follows| follows.lead == LeaderState::NotHere) =>
        {
            plain("not the leader", DIM)
        }
        _ if group
            .replica
            .as_ref()
            .is_some_and(|replication| replication.outdated.is_some()) =>
        {
            plain("replica stale here", YELLOW)
        }
        _ if group.replica.as_ref().is_some_and(|replication| {
            replication.blocked || !replication.complete || replication.trouble.is_some()
        }) && group.fitness != Fitness::Failed
            && !group.active_nodes.contains(&status.node) =>
        {
            plain("replica not ready here", YELLOW)
        }
        _ if unready => plain("not ready here", YELLOW),
        ClaimState::Idle
            if group.fitness == Fitness::Fit
                && reported(group, &status.node) == Some(&GroupReadiness::Pending) =>
        {
            plain("being checked here", YELLOW)
        }
        _ => fitness(group.fitness, group.active_nodes.contains(&status.node)),
    };
    [active_node, plain(&home, DIM), here]
}

/// Appends a line with each node's state of the group's warm services, which run on all nodes.
fn warm(out: &mut String, group: &GroupStatus, status: &ClusterStatus, colour: bool) {
    let Some(warm) = &group.warm else { return };
    let mine = group.here.runs();
    let here = match warm.here {
        _ if mine => ("active", GREEN),
        WarmState::Warm => ("ready", GREEN),
        WarmState::Warming => ("starting", YELLOW),
        WarmState::Unknown if status.maintenance.is_some() => {
            ("not checked during maintenance", DIM)
        }
        WarmState::Unknown => ("unknown", YELLOW),
        WarmState::Cooling => ("stopping", YELLOW),
        WarmState::Cold => ("not running", RED),
        WarmState::Stuck => ("failed to stop", RED),
    };
    let other = |(name, ready): &(NodeName, bool)| match ready {
        _ if group.active_nodes.contains(name) => (name.to_string(), "active", GREEN),
        true => (name.to_string(), "ready", GREEN),
        false => (name.to_string(), "not ready", RED),
    };
    let all = std::iter::once((status.node.to_string(), here.0, here.1))
        .chain(warm.others.iter().map(other));
    let words: Vec<String> = all
        .map(|(name, word, tone)| format!("{}: {}", clean(&name, 200), paint(word, tone, colour)))
        .collect();
    let _ = writeln!(
        out,
        "    {} {}",
        paint("warm services:", DIM, colour),
        words.join(", ")
    );
}

/// Describes a mirror's directories and lag.
pub fn mirror_state(mirror: &MirrorStatus) -> String {
    let lag = mirror.lag_ms.map_or_else(|| "unknown".to_owned(), span);
    format!("{} (lag {lag})", mirror.directories.join(", "))
}

/// Describes the free space of a volume, which only the active node knows.
pub fn volume_space(volume: &VolumeStatus) -> String {
    let size = |bytes: u64| match bytes >> 20 {
        megabytes @ ..10_240 => format!("{megabytes} MB"),
        megabytes => format!("{} GB", megabytes >> 10),
    };
    match volume.space {
        Some(space) => format!(
            "{} of {} free",
            size(space.free_bytes),
            size(space.size_bytes)
        ),
        None => "not mounted on this node".to_owned(),
    }
}

/// Says what a power cut can lose on a volume.
pub fn volume_durability(volume: &VolumeStatus) -> String {
    if volume.buffered.is_empty() {
        return "a power cut loses no write".to_owned();
    }
    format!(
        "a power cut loses only writes without fsync in {}",
        volume.buffered.join(", ")
    )
}

/// Describes a volume in one line.
pub fn volume_state(volume: &VolumeStatus) -> String {
    clean(
        &format!("{}; {}", volume_space(volume), volume_durability(volume)),
        700,
    )
}

/// Appends the state of the group's replica, volume and mirror.
fn replica(out: &mut String, group: &GroupStatus, colour: bool) {
    let Some(replication) = &group.replica else {
        return;
    };
    let sync_state = match (replication.complete, replication.behind_bytes) {
        (true, _) if !replication.is_synchronous() => paint("asynchronous", GREEN, colour),
        (true, _) => paint("in sync", GREEN, colour),
        (false, Some(bytes @ 1..)) => paint(
            &format!("{} kB behind", bytes.div_ceil(1000)),
            YELLOW,
            colour,
        ),
        (false, _) => paint(replica_state(replication), RED, colour),
    };
    let grant = match (&replication.right, replication.arbiter) {
        (Some(node), _) => format!("{node} may commit without its replica"),
        (None, GrantArbiter::Witness(_)) => {
            "committing without the replica requires the witness's approval".to_owned()
        }
        (None, GrantArbiter::Fence) => {
            "committing without the replica requires fencing the peer".to_owned()
        }
        (None, GrantArbiter::Silence) => "either node may commit without its replica".to_owned(),
        (None, GrantArbiter::Nobody) => "neither node may commit without its replica".to_owned(),
    };
    let problem = replication
        .trouble
        .as_ref()
        .map(|why| format!("; {}", clean(why, 700)))
        .unwrap_or_default();
    let _ = writeln!(
        out,
        "    {} {sync_state}; {grant} (write grant {}){problem}",
        paint("replica:", DIM, colour),
        replication.number
    );
    if let Some(volume) = &replication.volume {
        let _ = writeln!(
            out,
            "    {} {}",
            paint("volume:", DIM, colour),
            volume_state(volume)
        );
    }
    if let Some(mirror) = &replication.mirror {
        let _ = writeln!(
            out,
            "    {} {}",
            paint("mirror:", DIM, colour),
            clean(&mirror_state(mirror), 700)
        );
    }
    // Show only the replica's progress steps and notes here. Its blockers and risks are listed at
    // the top of the status.
    for detail in replication
        .details
        .iter()
        .filter(|detail| matches!(detail.kind, DetailKind::Step | DetailKind::Note))
    {
        let stalled = detail.unchanged_ms.filter(|ms| *ms >= STALLED_MS);
        let age = stalled
            .map(|ms| format!(" (for {})", span(ms)))
            .unwrap_or_default();
        let _ = writeln!(
            out,
            "      {}: {}{age}",
            detail.node,
            clean(&detail.text, 700)
        );
    }
}

/// Describes whether this node could run the group. The cell is empty on a healthy active node.
fn fitness(fitness: Fitness, mine: bool) -> TableCell {
    match fitness {
        Fitness::Fit if mine => plain("", ""),
        Fitness::Fit => plain("ready to run here", DIM),
        Fitness::NoCarrier => plain("no carrier here", YELLOW),
        Fitness::Failed => plain("failed here", RED),
        Fitness::Unable => plain("cannot run here", YELLOW),
    }
}
