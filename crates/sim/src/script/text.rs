//! Parses and prints scripts, one action on each line: `12.300 pause ada for 14.8`.

use super::{Act, Ailment, FenceFault, Harm, Misdeed, ScriptError, Step, Trouble};
use crate::plan::Plan;
use std::fmt::Write as _;
use systole_core::{Ask, NodeName, Which};
use thiserror::Error;

/// The keywords of agent faults. Each takes a node and a group.
const MISDEEDS: [(Misdeed, &str); 12] = [
    (Misdeed::StartFails, "start-fails"),
    (Misdeed::StopFails, "stop-fails"),
    (Misdeed::Hangs, "hangs"),
    (Misdeed::Slow, "slow"),
    (Misdeed::StartLies, "start-lies"),
    (Misdeed::StatusLies, "status-lies"),
    (Misdeed::Dies, "agent-dies"),
    (Misdeed::ServiceDies, "service-dies"),
    (Misdeed::ServiceHangs, "service-hangs"),
    (Misdeed::PortRefuses, "port-refuses"),
    (Misdeed::Unreachable, "service-unreachable"),
    (Misdeed::Stray, "stray-service"),
];

/// The keyword that reverts a node to an earlier disk and clock.
const REVERT: &str = "anew";

const AILMENTS: [(Ailment, &str); 8] = [
    (Ailment::Down, "witness-down"),
    (Ailment::Mute, "witness-loses-answers"),
    (Ailment::Full, "witness-full"),
    (Ailment::Agreeable, "witness-agrees-twice"),
    (Ailment::Cached, "witness-cached"),
    (Ailment::Restored, "witness-restored"),
    (Ailment::LosesWrites, "witness-loses-writes"),
    (Ailment::Shared, "witness-shared"),
];

/// A parse error and its line.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("line {line}: {what}")]
pub struct Misread {
    /// The line number, counted from 1.
    pub line: usize,
    /// The problem with the line.
    pub what: ScriptError,
}

/// Prints actions in the form that `read` parses.
pub fn words(acts: &[Step], plan: &Plan) -> String {
    let mut text = String::new();
    for step in acts {
        let _ = writeln!(text, "{:>9} {}", seconds(step.at_ms), act_words(&step.act, plan));
    }
    text
}

/// Parses actions. Ignores empty lines and `#` comments. A time of `+3` means three seconds after the previous action.
///
/// # Errors
/// The first invalid line.
pub fn read(text: &str, plan: &Plan) -> Result<Vec<Step>, Misread> {
    let mut acts: Vec<Step> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let line = line.split_once('#').map_or(line, |(before, _)| before).trim();
        if line.is_empty() {
            continue;
        }
        let before = acts.last().map_or(0, |step| step.at_ms);
        let step = read_step(line, before, plan).map_err(|what| Misread { line: number + 1, what })?;
        acts.push(step);
    }
    Ok(acts)
}

fn act_words(act: &Act, plan: &Plan) -> String {
    let name = |node: usize| plan.name(node).as_str();
    match act {
        Act::Boot { node } => format!("boot {}", name(*node)),
        Act::PowerCut { node, back_ms } => format!("power-cut {}{}", name(*node), lasting(*back_ms)),
        Act::KillHeart { node } => format!("kill-heart {}", name(*node)),
        Act::KillHands { node } => format!("kill-hands {}", name(*node)),
        Act::Pause { node, ms } => format!("pause {}{}", name(*node), lasting(Some(*ms))),
        Act::KillBoth { node, back_ms } => format!("kill-both {}{}", name(*node), lasting(*back_ms)),
        Act::Ask { node, ask } => format!("ask {} {}", name(*node), ask_words(ask)),
        Act::Replay { to } => format!("replay {}", name(*to)),
        Act::ReplayUnheard { to } => format!("replay-unheard {}", name(*to)),
        Act::ReplayNewborn { to } => format!("replay-newborn {}", name(*to)),
        Act::Forge { from, to, life } => {
            format!("forge {} to {} {}", name(*from), name(*to), if *life { "life" } else { "number" })
        }
        Act::Keyless { from, to } => format!("forge {} to {} keyless", name(*from), name(*to)),
        Act::Malformed { to } => format!("malformed {}", name(*to)),
        Act::ByHand { node, group } => format!("by-hand {} {}", name(*node), plan.groups()[*group].key),
        Act::SyncFails { node } => format!("sync-fails {}", name(*node)),
        Act::PauseAll { ms } => format!("pause-all{}", lasting(Some(*ms))),
        Act::Freeze { node, ms, told } => {
            format!("{} {}{}", if *told { "suspend" } else { "freeze" }, name(*node), lasting(Some(*ms)))
        }
        Act::Harm { node, harm: Harm::Lost } => format!("lose-state {}", name(*node)),
        Act::Harm { node, harm: Harm::Torn } => format!("tear-state {}", name(*node)),
        Act::Harm { node, harm: Harm::LogTail } => format!("lose-log-tail {}", name(*node)),
        Act::Harm { node, harm: Harm::Old } => format!("restore-state {}", name(*node)),
        Act::Anew { node, back_ms } => format!("{REVERT} {}{}", name(*node), lasting(Some(*back_ms))),
        Act::StepClock { node, seconds } => format!("step-clock {} {seconds}", name(*node)),
        Act::AskAll { ask } => format!("ask-all {}", ask_words(ask)),
        Act::Reload { node } => format!("reload {}", name(*node)),
        Act::Trouble { trouble, ms } => format!("{}{}", trouble_words(trouble, plan), lasting(*ms)),
        Act::Lead { node, group } => format!("lead {} {}", name(*node), plan.groups()[*group].key),
        Act::WitnessForgets => "witness-forgets".into(),
        Act::Mend => "mend".into(),
    }
}

fn trouble_words(trouble: &Trouble, plan: &Plan) -> String {
    let name = |node: usize| plan.name(node).as_str();
    let link = |link: usize| plan.links[link].0.0.as_ref();
    let percent = |per_mille: u64| format!("{}.{}%", per_mille / 10, per_mille % 10);
    match *trouble {
        Trouble::Loss { per_mille } => format!("loss {}", percent(per_mille)),
        Trouble::Duplicate { per_mille } => format!("duplicate {}", percent(per_mille)),
        Trouble::Corrupt { per_mille } => format!("corrupt {}", percent(per_mille)),
        Trouble::Noise { per_mille } => format!("noise {}", percent(per_mille)),
        Trouble::Delay { ms } => format!("delay {}", seconds(ms)),
        Trouble::Silent { link: l } => format!("silent {}", link(l)),
        Trouble::Alone { node } => format!("isolate {}", name(node)),
        Trouble::Filtered { node } => format!("filter {}", name(node)),
        Trouble::FilteredTo { from, to } => format!("filter {} from {}", name(to), name(from)),
        Trouble::OneWay { from, to } => format!("deafen {} to {}", name(to), name(from)),
        Trouble::OneWayOn { from, to, link: l } => format!("deafen {} to {} on {}", name(to), name(from), link(l)),
        Trouble::Pair { one, other } => format!("part {} from {}", name(one), name(other)),
        Trouble::Carrier { node, link: l } => format!("unplug {} {}", name(node), link(l)),
        Trouble::Port { node, link: l } => format!("shut-port {} {}", name(node), link(l)),
        Trouble::Router => "router-down".into(),
        Trouble::Fence { node, fault: FenceFault::Down } => format!("fence-down {}", name(node)),
        Trouble::Fence { node, fault: FenceFault::WrongPlug } => format!("fence-wrong-plug {}", name(node)),
        Trouble::Witness(Ailment::CutFrom { node }) => format!("part {} from witness", name(node)),
        Trouble::Witness(Ailment::Slow { ms }) => format!("witness-slow {}", seconds(ms)),
        Trouble::Witness(ailment) => {
            AILMENTS.iter().filter(|(known, _)| *known == ailment).map(|(_, word)| *word).collect()
        }
        Trouble::Agent { misdeed, node, group } => {
            let misdeed = MISDEEDS.iter().find(|(known, _)| *known == misdeed).map_or("", |(_, word)| word);
            format!("{misdeed} {} {}", name(node), plan.groups()[group].key)
        }
        Trouble::Tail { per_mille } => format!("tail {}", percent(per_mille)),
        Trouble::Reorder { per_mille } => format!("reorder {}", percent(per_mille)),
        Trouble::Bursts { link: l } => format!("bursts {}", link(l)),
        Trouble::Flapping { node, link: l, ms } => format!("flap {} {} {}", name(node), link(l), seconds(ms)),
        Trouble::Unanswered { host, by: None } => format!("unanswered {}", plan.host(host)),
        Trouble::Unanswered { host, by: Some(node) } => format!("unanswered {} to {}", plan.host(host), name(node)),
        Trouble::Leaderless { group } => format!("leaderless {}", plan.groups()[group].key),
        Trouble::Mute { node, group } => format!("mute {} {}", name(node), plan.groups()[group].key),
        Trouble::Starved { node } => format!("starve {}", name(node)),
        Trouble::Flood { node } => format!("flood {}", name(node)),
        Trouble::Clone { node } => format!("clone {}", name(node)),
        Trouble::OutOfMemory { node } => format!("out-of-memory {}", name(node)),
        Trouble::ForkFails { node } => format!("fork-fails {}", name(node)),
        Trouble::DiskFull { node } => format!("disk-full {}", name(node)),
        Trouble::DiskUnreadable { node } => format!("disk-unreadable {}", name(node)),
        Trouble::DiskHangs { node } => format!("disk-hangs {}", name(node)),
        Trouble::WrongKey { node } => format!("wrong-key {}", name(node)),
    }
}

fn ask_words(ask: &Ask) -> String {
    let which = |which: &Which| match which {
        Which::All => "all",
        Which::Local => "local",
        Which::Foreign => "foreign",
        Which::Failback => "failback",
    };
    match ask {
        Ask::Status => "status".into(),
        Ask::Standby { which: w } => format!("standby {}", which(w)),
        Ask::TakeoverNow => "takeover now".into(),
        Ask::AcceptLoss => "takeover accept-loss".into(),
        Ask::Outdate { group } => format!("outdate {group}"),
        Ask::Takeover { which: w } => format!("takeover {}", which(w)),
        Ask::Move { group, node } => format!("move {group} {node}"),
        Ask::Cleanup { group: Some(group) } => format!("cleanup {group}"),
        Ask::Cleanup { group: None } => "cleanup".into(),
        Ask::Restart { within_ms: None } => "restart".into(),
        Ask::Restart { within_ms: Some(ms) } => format!("restart {}", seconds(*ms)),
        // The reason is omitted, because no script needs one.
        Ask::Maintain { groups, for_ms, .. } => {
            let span = for_ms.map_or_else(|| "on".into(), seconds);
            ["maintenance", &span].into_iter().chain(groups.iter().map(String::as_str)).collect::<Vec<_>>().join(" ")
        }
        Ask::EndMaintenance => "maintenance off".into(),
        Ask::Shutdown => "shutdown".into(),
    }
}

fn lasting(ms: Option<u64>) -> String {
    ms.map_or_else(String::new, |ms| format!(" for {}", seconds(ms)))
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1000, ms % 1000)
}

fn read_step(line: &str, before: u64, plan: &Plan) -> Result<Step, ScriptError> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (time, rest) = words.split_first().ok_or(ScriptError::Empty)?;
    let at_ms = match time.strip_prefix('+') {
        Some(more) => before + read_ms(more)?,
        None => read_ms(time)?,
    };
    if at_ms < before {
        return Err(ScriptError::TimeOutOfOrder((*time).into()));
    }
    let (rest, ms) = match rest {
        [rest @ .., "for", span] => (rest, Some(read_ms(span)?)),
        rest => (rest, None),
    };
    let act = read_act(rest, ms, plan)?;
    Ok(Step { at_ms, act })
}

fn read_act(words: &[&str], ms: Option<u64>, plan: &Plan) -> Result<Act, ScriptError> {
    let node = |name: &str| node_of(name, plan);
    let duration = || ms.ok_or_else(|| ScriptError::MissingDuration(words.join(" ")));
    Ok(match *words {
        [] => return Err(ScriptError::Empty),
        ["boot", name] => Act::Boot { node: node(name)? },
        ["power-cut", name] => Act::PowerCut { node: node(name)?, back_ms: ms },
        ["kill-heart", name] => Act::KillHeart { node: node(name)? },
        ["kill-hands", name] => Act::KillHands { node: node(name)? },
        ["pause", name] => Act::Pause { node: node(name)?, ms: duration()? },
        [REVERT, name] => Act::Anew { node: node(name)?, back_ms: duration()? },
        ["kill-both", name] => Act::KillBoth { node: node(name)?, back_ms: ms },
        ["ask", name, ref ask @ ..] => Act::Ask { node: node(name)?, ask: read_ask(ask)? },
        ["replay", name] => Act::Replay { to: node(name)? },
        ["replay-unheard", name] => Act::ReplayUnheard { to: node(name)? },
        ["replay-newborn", name] => Act::ReplayNewborn { to: node(name)? },
        ["forge", from, "to", to, "life"] => Act::Forge { from: node(from)?, to: node(to)?, life: true },
        ["forge", from, "to", to, "number"] => Act::Forge { from: node(from)?, to: node(to)?, life: false },
        ["forge", from, "to", to, "keyless"] => Act::Keyless { from: node(from)?, to: node(to)? },
        ["malformed", name] => Act::Malformed { to: node(name)? },
        ["by-hand", name, key] => Act::ByHand { node: node(name)?, group: group_of(key, plan)? },
        ["sync-fails", name] => Act::SyncFails { node: node(name)? },
        ["pause-all"] => Act::PauseAll { ms: duration()? },
        [word @ ("freeze" | "suspend"), name] => {
            let ms = duration()?;
            Act::Freeze { node: node(name)?, ms, told: word == "suspend" }
        }
        ["lose-state", name] => Act::Harm { node: node(name)?, harm: Harm::Lost },
        ["tear-state", name] => Act::Harm { node: node(name)?, harm: Harm::Torn },
        ["lose-log-tail", name] => Act::Harm { node: node(name)?, harm: Harm::LogTail },
        ["restore-state", name] => Act::Harm { node: node(name)?, harm: Harm::Old },
        ["step-clock", name, seconds] => {
            let seconds = seconds.parse().map_err(|_| ScriptError::ClockStep(seconds.into()))?;
            Act::StepClock { node: node(name)?, seconds }
        }
        ["ask-all", ref ask @ ..] => Act::AskAll { ask: read_ask(ask)? },
        ["reload", name] => Act::Reload { node: node(name)? },
        ["lead", name, key] => Act::Lead { node: node(name)?, group: group_of(key, plan)? },
        ["witness-forgets"] => Act::WitnessForgets,
        ["mend"] => Act::Mend,
        _ => Act::Trouble { trouble: read_trouble(words, plan)?, ms },
    })
}

fn read_trouble(words: &[&str], plan: &Plan) -> Result<Trouble, ScriptError> {
    let node = |name: &str| node_of(name, plan);
    let link = |name: &str| {
        let found = plan.links.iter().position(|(l, _)| &*l.0 == name);
        found.ok_or_else(|| ScriptError::UnknownLink(name.into()))
    };
    if let Some((ailment, _)) = AILMENTS.iter().find(|(_, known)| words == [*known]) {
        return Ok(Trouble::Witness(*ailment));
    }
    if let [word, name, key] = *words
        && let Some((misdeed, _)) = MISDEEDS.iter().find(|(_, known)| *known == word)
    {
        return Ok(Trouble::Agent { misdeed: *misdeed, node: node(name)?, group: group_of(key, plan)? });
    }
    Ok(match *words {
        ["loss", much] => Trouble::Loss { per_mille: read_per_mille(much)? },
        ["duplicate", much] => Trouble::Duplicate { per_mille: read_per_mille(much)? },
        ["corrupt", much] => Trouble::Corrupt { per_mille: read_per_mille(much)? },
        ["noise", much] => Trouble::Noise { per_mille: read_per_mille(much)? },
        ["delay", span] => Trouble::Delay { ms: read_ms(span)? },
        ["silent", name] => Trouble::Silent { link: link(name)? },
        ["isolate", name] => Trouble::Alone { node: node(name)? },
        ["filter", name] => Trouble::Filtered { node: node(name)? },
        ["filter", to, "from", from] => Trouble::FilteredTo { from: node(from)?, to: node(to)? },
        ["deafen", to, "to", from] => Trouble::OneWay { from: node(from)?, to: node(to)? },
        ["deafen", to, "to", from, "on", medium] => {
            Trouble::OneWayOn { from: node(from)?, to: node(to)?, link: link(medium)? }
        }
        ["part", name, "from", "witness"] => Trouble::Witness(Ailment::CutFrom { node: node(name)? }),
        ["witness-slow", span] => Trouble::Witness(Ailment::Slow { ms: read_ms(span)? }),
        ["part", one, "from", other] => Trouble::Pair { one: node(one)?, other: node(other)? },
        ["unplug", name, cable] => Trouble::Carrier { node: node(name)?, link: link(cable)? },
        ["shut-port", name, medium] => Trouble::Port { node: node(name)?, link: link(medium)? },
        ["router-down"] => Trouble::Router,
        ["fence-down", name] => Trouble::Fence { node: node(name)?, fault: FenceFault::Down },
        ["fence-wrong-plug", name] => Trouble::Fence { node: node(name)?, fault: FenceFault::WrongPlug },
        ["tail", much] => Trouble::Tail { per_mille: read_per_mille(much)? },
        ["reorder", much] => Trouble::Reorder { per_mille: read_per_mille(much)? },
        ["bursts", name] => Trouble::Bursts { link: link(name)? },
        ["flap", name, cable, period] => {
            Trouble::Flapping { node: node(name)?, link: link(cable)?, ms: read_ms(period)?.max(2) }
        }
        ["unanswered", host] => Trouble::Unanswered { host: host_of(host, plan)?, by: None },
        ["unanswered", host, "to", name] => Trouble::Unanswered { host: host_of(host, plan)?, by: Some(node(name)?) },
        ["leaderless", key] => Trouble::Leaderless { group: group_of(key, plan)? },
        ["mute", name, key] => Trouble::Mute { node: node(name)?, group: group_of(key, plan)? },
        ["starve", name] => Trouble::Starved { node: node(name)? },
        ["flood", name] => Trouble::Flood { node: node(name)? },
        ["clone", name] => Trouble::Clone { node: node(name)? },
        ["out-of-memory", name] => Trouble::OutOfMemory { node: node(name)? },
        ["fork-fails", name] => Trouble::ForkFails { node: node(name)? },
        ["disk-full", name] => Trouble::DiskFull { node: node(name)? },
        ["disk-unreadable", name] => Trouble::DiskUnreadable { node: node(name)? },
        ["disk-hangs", name] => Trouble::DiskHangs { node: node(name)? },
        ["wrong-key", name] => Trouble::WrongKey { node: node(name)? },
        _ => return Err(ScriptError::UnknownAction(words.join(" "))),
    })
}

fn group_of(key: &str, plan: &Plan) -> Result<usize, ScriptError> {
    let group = plan.groups().iter().position(|g| g.key == key);
    group.ok_or_else(|| ScriptError::UnknownGroup(key.into()))
}

fn node_of(name: &str, plan: &Plan) -> Result<usize, ScriptError> {
    let found = plan.settings.iter().position(|s| s.me.as_str() == name);
    found.ok_or_else(|| ScriptError::UnknownNode(name.into()))
}

fn host_of(name: &str, plan: &Plan) -> Result<usize, ScriptError> {
    let host = plan.hosts().iter().position(|h| h.as_str() == name);
    host.ok_or_else(|| ScriptError::UnknownPingNode(name.into()))
}

fn read_ask(words: &[&str]) -> Result<Ask, ScriptError> {
    let which = |word: &str| match word {
        "all" => Ok(Which::All),
        "local" => Ok(Which::Local),
        "foreign" => Ok(Which::Foreign),
        "failback" => Ok(Which::Failback),
        _ => Err(ScriptError::UnknownSelection(word.into())),
    };
    Ok(match *words {
        ["status"] => Ask::Status,
        ["standby", word] => Ask::Standby { which: which(word)? },
        ["takeover", "now"] => Ask::TakeoverNow,
        ["takeover", "accept-loss"] => Ask::AcceptLoss,
        ["outdate", group] => Ask::Outdate { group: (*group).to_owned() },
        ["takeover", word] => Ask::Takeover { which: which(word)? },
        ["move", key, name] => {
            let node = NodeName::new(name)?;
            Ask::Move { group: key.into(), node }
        }
        ["cleanup"] => Ask::Cleanup { group: None },
        ["cleanup", key] => Ask::Cleanup { group: Some(key.into()) },
        ["restart"] => Ask::Restart { within_ms: None },
        ["restart", span] => Ask::Restart { within_ms: Some(read_ms(span)?) },
        ["maintenance", "off"] => Ask::EndMaintenance,
        ["maintenance", span, ref groups @ ..] => {
            let for_ms = if span == "on" { None } else { Some(read_ms(span)?) };
            let groups = groups.iter().map(|key| (*key).to_owned()).collect();
            Ask::Maintain { groups, for_ms, why: String::new() }
        }
        ["shutdown"] => Ask::Shutdown,
        _ => return Err(ScriptError::UnknownCommand(words.join(" "))),
    })
}

/// Keeps sums of times far from an overflow of the clock, which counts nanoseconds.
const SECONDS_MAX: u64 = 1_000_000;

/// Parses seconds with at most three decimals.
fn read_ms(text: &str) -> Result<u64, ScriptError> {
    let wrong = || ScriptError::Time(text.into());
    let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
    if part.len() > 3 || part.is_empty() {
        return Err(wrong());
    }
    let (whole, part): (u64, u64) =
        (whole.parse().map_err(|_| wrong())?, format!("{part:0<3}").parse().map_err(|_| wrong())?);
    if whole >= SECONDS_MAX {
        return Err(ScriptError::TimeTooLong(text.into(), SECONDS_MAX));
    }
    Ok(whole * 1000 + part)
}

/// Parses a percentage with at most one decimal.
fn read_per_mille(text: &str) -> Result<u64, ScriptError> {
    let wrong = || ScriptError::Percentage(text.into());
    let number = text.strip_suffix('%').ok_or_else(wrong)?;
    let (whole, part) = number.split_once('.').unwrap_or((number, "0"));
    let (whole, part): (u64, u64) = (whole.parse().map_err(|_| wrong())?, part.parse().map_err(|_| wrong())?);
    if whole > 100 || part > 9 { Err(wrong()) } else { Ok(whole * 10 + part) }
}
