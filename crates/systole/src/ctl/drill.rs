//! `systole drill`: on the living pair, is the alarm heard, and can the other node really serve? Each service goes there and back.
//! Not here: faults (plan and rehearse play those on the files), what an interrupted drill left (hands, drill.rs).

mod steps;

use super::client::{Client, Explain};
use super::status::Seen;
use crate::exit;
use crate::hands::drill::Book;
use crate::hands::notices;
use crate::paths::Paths;
use crate::protocol::meant;
use clap::Args;
use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use steps::{Drill, Step};
use systole_core::status::GroupStatus;
use systole_core::{ClaimState, NodeName, NodeState};

/// Whatever has moved so lately may move again.
const SETTLED_MS: u64 = 10_000;

/// What `drill` takes.
#[derive(Debug, Clone, Args)]
pub struct DrillArgs {
    /// The group: its name, its address, a service that only its line has; all when absent
    group: Option<String>,
    /// Only say what would be done
    #[arg(long)]
    dry_run: bool,
    /// Ask nothing: neither whether to begin, nor whether the test notice was seen
    #[arg(long, short)]
    yes: bool,
}

/// `systole drill`
pub fn run(arguments: &DrillArgs, paths: &Paths) -> ExitCode {
    match drill(arguments, paths) {
        Ok(code) => ExitCode::from(code),
        Err((code, why)) => {
            eprintln!("systole: {why}");
            ExitCode::from(code)
        }
    }
}

type Failure = (u8, String);

fn drill(arguments: &DrillArgs, paths: &Paths) -> Result<u8, Failure> {
    let refused = |why: String| (exit::REFUSED, format!("refused: {why}"));
    let mut seen = look(paths)?;
    if !rustix::process::geteuid().is_root() && !arguments.dry_run {
        return Err(refused("only root may move services (sudo)".to_owned()));
    }
    let mut drill = Drill::new(paths);
    // An earlier one that was killed has left something that nobody asked for: that is put right whatever follows.
    let mut book = None;
    if !arguments.dry_run {
        let opened = Book::open(&paths.run_dir).map_err(|error| refused(error.to_string()))?;
        let mut opened = opened.ok_or_else(|| refused("another drill is under way".to_owned()))?;
        if let Some(back) = opened.read() {
            let name = seen
                .status
                .groups
                .iter()
                .find(|group| group.key == back.group)
                .map_or(&*back.group, GroupStatus::label);
            println!("an earlier drill was interrupted: {name} goes back to {}", back.node);
            drill.go_back(&mut opened, &back, name).map_err(|why| (exit::REFUSED, why))?;
            seen = look(paths)?;
        }
        book = Some(opened);
    }
    let steps = plan(&seen, arguments.group.as_deref()).map_err(refused)?;
    println!("This is going to happen, and at the end everything is as it was:");
    println!("  - a test notice goes to everybody whom ha.cf names (#@ notify)");
    steps.iter().for_each(|step| println!("  - {step}"));
    let Some(mut book) = book else { return Ok(0) };
    if !arguments.yes && !agreed()? {
        println!("nothing was done");
        return Ok(exit::REFUSED);
    }
    let heard = drill.notices().is_some_and(|sent| sent == 0 || arguments.yes || was_seen());
    drill.begin().map_err(|error| refused(error.to_string()))?;
    let moved = steps.iter().try_for_each(|step| drill.there_and_back(&mut book, step));
    moved.map_err(|why| (exit::REFUSED, why))?;
    let after = look(paths)?;
    let (before, now) = (owners(&seen), owners(&after));
    if before != now {
        return Err((
            exit::REFUSED,
            "not everything is where it was before; look at: systole status, systole why".to_owned(),
        ));
    }
    println!("{}", if heard { "the drill was passed" } else { "the services passed; the notices did not" });
    Ok(if heard { 0 } else { exit::REFUSED })
}

fn look(paths: &Paths) -> Result<Seen, Failure> {
    Client::of(paths).ask(Explain { level: false }).map_err(|error| (exit::NO_DAEMON, error.to_string()))
}

fn owners(seen: &Seen) -> Vec<(String, Vec<NodeName>)> {
    seen.status.groups.iter().map(|group| (group.key.clone(), group.owners.clone())).collect()
}

/// One step for each group.
fn plan(seen: &Seen, wanted: Option<&str>) -> Result<Vec<Step>, String> {
    // Whether notices arrive is what it tries first, and no reason to leave the rest.
    let mut tried = seen.clone();
    tried.found.findings.retain(|finding| !finding.about.starts_with(notices::ABOUT));
    let troubles = tried.troubles();
    if let Some(trouble) = troubles.iter().find(|trouble| trouble.code > 0) {
        return Err(format!("the pair is not well, so nothing is tried on it: {}", trouble.text));
    }
    let status = &seen.status;
    let other = status.nodes.iter().filter(|node| !node.me && node.state == NodeState::Active);
    let other = match other.collect::<Vec<_>>()[..] {
        [one] if one.systole == Some(true) => &one.name,
        [one] => return Err(format!("{} runs a Heartbeat, which moves services by halves", one.name)),
        _ => return Err("a drill takes two nodes".to_owned()),
    };
    let keys: Vec<&str> = status.groups.iter().map(|group| group.key.as_str()).collect();
    let key = wanted.map(|word| meant(word, &keys, &seen.called));
    // What follows a leader moves with that alone.
    let tried = |group: &&GroupStatus| key.as_ref().map_or(group.follows.is_none(), |key| *key == group.key);
    let chosen: Vec<_> = status.groups.iter().filter(tried).collect();
    if chosen.is_empty() && key.is_none() {
        return Err("every group here follows a leader: switch that over, and they go with it".to_owned());
    }
    if chosen.is_empty() {
        let names: Vec<&str> = status.groups.iter().map(GroupStatus::label).collect();
        return Err(format!(
            "no group is called {:?}; the groups are {}",
            wanted.unwrap_or_default(),
            names.join(", ")
        ));
    }
    if let Some(group) = status.groups.iter().find(|group| {
        matches!(group.here, ClaimState::Starting | ClaimState::Stopping | ClaimState::Want)
            || group.since_ms < SETTLED_MS
    }) {
        return Err(format!("{} has just moved or is about to; try again in ten seconds", group.label()));
    }
    let step = |group: &&GroupStatus| {
        let home = group.owners.first().ok_or_else(|| format!("{} runs nowhere", group.label()))?.clone();
        let to = if home == status.node { other.clone() } else { status.node.clone() };
        Ok(Step { group: group.key.clone(), name: group.label().to_owned(), from: home, to })
    };
    chosen.iter().map(step).collect()
}

fn agreed() -> Result<bool, Failure> {
    if !std::io::stdin().is_terminal() {
        return Err((
            exit::REFUSED,
            "refused: nobody is there who could agree; for a script: systole drill --yes".to_owned(),
        ));
    }
    Ok(yes("Visitors wait twice for as long as a planned move takes. Begin?"))
}

/// A mailer or a chat service may accept a message and drop it later. Only the reader knows.
fn was_seen() -> bool {
    let seen = yes("Do you see the test notice in each of these places?");
    if !seen {
        println!(
            "for mail, look at the spam folder and the mail log; for a chat, name its format: #@ notify teams=https://..."
        );
    }
    seen
}

pub(super) fn yes(question: &str) -> bool {
    print!("{question} [y/N] ");
    let _ = std::io::stdout().flush();
    let mut answer = String::new();
    // An end of the input is a no.
    let _ = std::io::stdin().read_line(&mut answer);
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}
