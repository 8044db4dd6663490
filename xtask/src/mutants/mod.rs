//! `cargo xtask mutants`: checks that the tests detect every deliberate bug in the catalogue. With `--rules`, the
//! simulator's invariants run first, which shows what they miss.

pub mod catalogue;
mod inject;
mod runner;

use anyhow::{Context, Result, bail};
use catalogue::{Mutant, MutantCheck};
use runner::{GUARD, MutantBudget, MutantRunner};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

/// The directory of the catalogue.
pub const DIRECTORY: &str = "xtask/mutants";
/// The name prefix of mutants that disable the core's guard. They are enabled only together with another mutant, to
/// check that the simulator detects it without the guard.
const SILENT_GUARD: &str = "silent-guard";
const ALL_SCENARIOS: MutantCheck = MutantCheck::Scenarios(String::new());
const ALL_TESTS: MutantCheck = MutantCheck::Tests(String::new());
const USAGE: &str = "usage: cargo xtask mutants [--rules] [--seeds N] [--seconds S] [--jobs J] [NAME...]";

/// Tries the mutants of those names, or all.
///
/// # Errors
/// The catalogue does not match the code, or a check cannot run. A surviving mutant gives a non-zero exit status
/// instead.
pub fn main(root: &Path, words: &[String]) -> Result<ExitCode> {
    let (budget, names) = options(words)?;
    let mutants = read(root)?;
    if let Some(unknown) = names.iter().find(|name| !mutants.iter().any(|m| m.name == **name)) {
        bail!("unknown mutant {unknown}");
    }
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    let copy = target.join("mutants");
    inject::make(root, &copy, &mutants)?;
    let chosen = |m: &Mutant| !m.name.starts_with(SILENT_GUARD) && (names.is_empty() || names.contains(&m.name));
    let rules = words.iter().any(|word| word == "--rules");
    let court = MutantRunner::build(&copy, budget, rules)?;
    for judge in [ALL_SCENARIOS, ALL_TESTS, MutantCheck::Tests("guard::".into())] {
        if let Some(finder) = court.ask(&judge, &[])? {
            bail!("{finder} fails even without a mutant; fix that first");
        }
    }
    let silent = mutants.iter().enumerate().filter(|(_, m)| m.name.starts_with(SILENT_GUARD));
    let silent: Vec<usize> = silent.map(|(index, _)| index + 1).collect();
    println!("| mutant | found by | seconds |\n| --- | --- | --- |");
    let mut tried = 0;
    let mut survived = Vec::new();
    for (number, mutant) in (1..).zip(&mutants).filter(|(_, m)| chosen(m)) {
        let begun = Instant::now();
        let found = if rules && matches!(mutant.judge, None | Some(MutantCheck::Seeds(_))) {
            by_rules(&court, number, &silent)?
        } else {
            by_any(&court, mutant, number)?
        };
        tried += 1;
        survived.extend(found.is_none().then_some(mutant.name.as_str()));
        let found = found.unwrap_or_else(|| format!("SURVIVED: {}", mutant.breaks));
        println!("| {} | {found} | {:.1} |", mutant.name, begun.elapsed().as_secs_f64());
    }
    println!("mutants: {tried} tried, {} survived {}", survived.len(), survived.join(" "));
    Ok(if survived.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the mutant's own check, then all others, cheapest first.
fn by_any(court: &MutantRunner, mutant: &Mutant, number: usize) -> Result<Option<String>> {
    if let Some(finder) = first(court, mutant.judge.as_slice(), number)? {
        return Ok(Some(finder));
    }
    let found = first(court, &[ALL_SCENARIOS, ALL_TESTS, MutantCheck::Seeds(0..court.budget.seeds)], number)?;
    Ok(found.map(|finder| {
        if mutant.judge.is_some() { format!("{finder}; NOT by the check in its `judge:` line") } else { finder }
    }))
}

/// Runs simulator seeds. If the core's guard detects the mutant, they run again with the guard disabled.
fn by_rules(court: &MutantRunner, number: usize, silent: &[usize]) -> Result<Option<String>> {
    let seeds = MutantCheck::Seeds(0..court.budget.seeds);
    let mut found = court.ask(&seeds, &[number])?;
    if found.as_ref().is_some_and(|finder| finder.ends_with(GUARD)) {
        found = court.ask(&seeds, &[silent, &[number]].concat())?;
    }
    if found.is_none() {
        found = first(court, &[ALL_SCENARIOS, ALL_TESTS], number)?
            .map(|finder| format!("{finder}; NOT by the simulator's invariants"));
    }
    Ok(found)
}

fn first(court: &MutantRunner, judges: &[MutantCheck], number: usize) -> Result<Option<String>> {
    judges.iter().find_map(|judge| court.ask(judge, &[number]).transpose()).transpose()
}

fn options(words: &[String]) -> Result<(MutantBudget, Vec<String>)> {
    let mut budget = MutantBudget { seeds: 20_000, seconds: 60, jobs: 2 };
    let mut names = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let place = match word.as_str() {
            "--rules" => continue,
            "--seeds" => &mut budget.seeds,
            "--seconds" => &mut budget.seconds,
            "--jobs" => &mut budget.jobs,
            _ if word.starts_with('-') => bail!("unknown option {word}\n{USAGE}"),
            _ => {
                names.push(word.clone());
                continue;
            }
        };
        *place = words.next().and_then(|w| w.parse().ok()).with_context(|| format!("{word} needs a number"))?;
    }
    Ok((budget, names))
}

/// The whole catalogue, in the order of its files.
fn read(root: &Path) -> Result<Vec<Mutant>> {
    let directory = root.join(DIRECTORY);
    let entries = std::fs::read_dir(&directory).with_context(|| format!("cannot list {DIRECTORY}"))?;
    let mut files: Vec<PathBuf> = entries.filter_map(|e| Some(e.ok()?.path())).collect();
    files.sort();
    let mut mutants: Vec<Mutant> = Vec::new();
    for file in files {
        let text = std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let more = catalogue::read(&text);
        let more = more.map_err(|(line, what)| anyhow::anyhow!("{}:{line}: {what}", file.display()))?;
        if let Some(twice) = more.iter().find(|m| mutants.iter().any(|other| other.name == m.name)) {
            bail!("duplicate mutant {}", twice.name);
        }
        mutants.extend(more);
    }
    Ok(mutants)
}
