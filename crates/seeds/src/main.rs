//! The simulator's command line.
//!
//! `run` simulates one seed, `hunt` searches for a failing one, `check` judges one kind for
//! `make sim`, `shrink` minimises a failure, `scopes` searches small situations exhaustively, and
//! `figure` measures the simulator's speed.
#![forbid(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use systole_seeds::hunt::{
    HuntOptions, HuntResults, HuntUpdate, hunt, progress_line, running_seed,
};
use systole_seeds::kind::{PLAIN, SeedKind};
use systole_seeds::regressions::regression_seeds;
use systole_seeds::scope::{FailedCase, ScopeSituation, explore};

const USAGE: &str = "usage: systole-sim run --seed N [--verbose] [KIND]
       systole-sim hunt [--seeds N] [--from SEED] [--jobs J] [--seconds S] [--all] [KIND]
       systole-sim check [--seeds N] [--from SEED] [--jobs J] [KIND]
       systole-sim shrink --seed N
       systole-sim scopes [--stride N] [--jobs J]
       systole-sim figure
       systole-sim record SEED NODE DIR
       systole-sim replay FILE
KIND is one of --plain (the default), --harmless, --bystander, --moves, --host-probe, --data, --accidents, --ready, --outage, --changes and --observer";
/// The number of trace lines shown for a failed seed without `--verbose`.
const LAST_LINES: usize = 40;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args
        .iter()
        .map(String::as_str)
        .collect::<Vec<_>>()
        .as_slice()
    {
        ["replay", file] => {
            return systole_recording::main(file.as_ref(), env!("CARGO_PKG_VERSION"));
        }
        ["record", seed, node, dir] => {
            return systole_seeds::record::main(seed, node, dir.as_ref());
        }
        _ => {}
    }
    let Some((command, options)) = args.split_first() else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    let known: &[&str] = match command.as_str() {
        "run" | "shrink" => &["--seed"],
        "hunt" => &["--seeds", "--from", "--jobs", "--seconds"],
        "check" => &["--seeds", "--from", "--jobs"],
        "scopes" => &["--stride", "--jobs"],
        _ => &[],
    };
    let is_flag = |option: &&str| match (command.as_str(), *option) {
        ("run", "--verbose") | ("hunt", "--all") => true,
        ("run" | "hunt" | "check", _) => kind_of(option).is_some(),
        _ => false,
    };
    let flagged = |flag: &str| options.iter().any(|o| o == flag);
    let verbose = flagged("--verbose");
    let all = flagged("--all");
    let kind = options
        .iter()
        .find_map(|option| kind_of(option))
        .unwrap_or(&PLAIN);
    let options: Vec<&str> = options
        .iter()
        .map(String::as_str)
        .filter(|o| !is_flag(o))
        .collect();
    let values = match numbers(&options, known) {
        Ok(values) => values,
        Err(args) => {
            eprintln!("systole-sim: invalid option: {}\n{USAGE}", args.join(" "));
            return ExitCode::from(2);
        }
    };
    let value = |name: &str| values.get(name).copied();
    match (command.as_str(), value("--seed")) {
        ("run", Some(seed)) => print_report(&(kind.run)(seed, true), verbose),
        ("figure", _) => figure(),
        ("shrink", Some(seed)) => shorten(seed),
        ("hunt" | "check", _) => {
            let jobs = usize::try_from(value("--jobs").unwrap_or(1)).unwrap_or(1);
            let limit = value("--seconds").map(Duration::from_secs);
            let seeds = value("--seeds").unwrap_or(if limit.is_some() { u64::MAX } else { 1000 });
            let from = value("--from").unwrap_or(0);
            let options = HuntOptions {
                run: kind.run,
                range: from..from.saturating_add(seeds),
                extra: BTreeSet::new(),
                jobs,
                limit,
                all,
            };
            if command == "check" {
                return check(kind, options);
            }
            exit_code(search(kind, &options).failed.is_empty())
        }
        ("scopes", _) => {
            let number = |name: &str| {
                usize::try_from(value(name).unwrap_or(1))
                    .unwrap_or(1)
                    .max(1)
            };
            scopes(number("--stride"), number("--jobs"))
        }
        _ => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

fn kind_of(option: &str) -> Option<&'static SeedKind> {
    SeedKind::named(option.strip_prefix("--")?)
}

fn exit_code(has_passed: bool) -> ExitCode {
    if has_passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Parses options that take a number.
/// Returns the first invalid option and its value as the error.
fn numbers<'a>(
    options: &'a [&'a str],
    known: &[&str],
) -> Result<BTreeMap<&'a str, u64>, &'a [&'a str]> {
    let read = |pair: &[&'a str]| match pair {
        [name, value] if known.contains(name) => Some((*name, value.parse().ok()?)),
        _ => None,
    };
    options
        .chunks(2)
        .map(|pair| read(pair).ok_or(pair))
        .collect()
}

/// Prints the simulator's speed. It is measured in CPU time, so that other load matters little.
fn figure() -> ExitCode {
    for (what, serial) in [("two LANs", false), ("a LAN and a serial line", true)] {
        match systole_seeds::speed::quiet(serial) {
            Ok(times) => println!(
                "two quiet nodes, keepalive 200 ms, {what}: {times:.0} times real time on one core"
            ),
            Err(violation) => {
                println!("{violation}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

/// Runs the exhaustive search of every `ScopeSituation`, on `jobs` threads.
fn scopes(stride: usize, jobs: usize) -> ExitCode {
    let situations = ScopeSituation::all();
    let next = AtomicUsize::new(0);
    let failed = AtomicBool::new(false);
    let cases = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(situation) = situations.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let (count, broken) = match explore(*situation, stride) {
                        Ok(explored) => explored,
                        Err(violation) => {
                            println!("{situation:?} cannot be reached: {violation}");
                            failed.store(true, Ordering::Relaxed);
                            continue;
                        }
                    };
                    cases.fetch_add(count, Ordering::Relaxed);
                    eprintln!("{situation:?}: {count} cases");
                    if let Some(FailedCase { case, violation }) = broken {
                        failed.store(true, Ordering::Relaxed);
                        let story =
                            systole_seeds::scope::trace(*situation, case).unwrap_or_default();
                        println!("{}\n{situation:?}, {case}: {violation}", story.join("\n"));
                    }
                }
            });
        }
    });
    println!(
        "{} situations, {} cases",
        situations.len(),
        cases.into_inner()
    );
    exit_code(!failed.into_inner())
}

fn print_report(report: &systole_sim::RunReport, verbose: bool) -> ExitCode {
    let seed = report.seed;
    let skipped = if verbose {
        0
    } else {
        report.trace.len().saturating_sub(LAST_LINES)
    };
    if verbose || report.violation.is_some() {
        report
            .trace
            .iter()
            .skip(skipped)
            .for_each(|line| println!("{}", line.text));
    }
    println!("faults: {}", report.injected);
    println!("{}", report.totals);
    match &report.violation {
        Some(violation) => {
            println!("seed {seed}: {violation}");
            ExitCode::FAILURE
        }
        None => {
            println!(
                "seed {seed}: no invariant broken in {} s",
                report.simulated_ns / 1_000_000_000
            );
            ExitCode::SUCCESS
        }
    }
}

fn shorten(seed: u64) -> ExitCode {
    let Some(shrunk) =
        systole_seeds::shrink::shrink(&systole_seeds::generate::generate_script(seed))
    else {
        println!("seed {seed} breaks no invariant");
        return ExitCode::SUCCESS;
    };
    println!(
        "{}\nseed {seed}: {}",
        systole_seeds::shrink::render(&shrunk),
        shrunk.violation
    );
    ExitCode::FAILURE
}

/// Runs the seeds, and prints their failures and statistics.
fn search(kind: &SeedKind, options: &HuntOptions) -> HuntResults {
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print_panic(panic);
        if let Some(seed) = running_seed() {
            eprintln!("seed {seed}: the simulation panicked");
        }
    }));

    let results = hunt(options, |update| match update {
        HuntUpdate::Progress(results, taken) => eprintln!("{}", progress_line(results, taken)),
        HuntUpdate::Failed(seed, violation) => println!("seed {seed}: {violation}"),
    });
    println!("faults: {}", results.injected);
    println!("{}", results.totals);
    println!("{}", results.totals.excused);
    if let Some((seed, _)) = results.failed.first_key_value() {
        println!(
            "to see it: systole-sim run --{} --seed {seed} --verbose",
            kind.name
        );
        if kind.name == PLAIN.name {
            println!("to shorten it: systole-sim shrink --seed {seed}");
        }
    }
    results
}

/// Runs the whole range and the seeds that once failed. Fails if an invariant is violated, or if
/// one that the kind is meant to check never applied.
fn check(kind: &SeedKind, mut options: HuntOptions) -> ExitCode {
    let name = kind.name;
    options.all = true;
    options.extra = match regression_seeds(kind) {
        Ok(seeds) => seeds,
        Err(word) => {
            eprintln!("systole-sim: invalid word in regressions.txt: {word}");
            return ExitCode::from(2);
        }
    };
    println!(
        "{name}: {} seeds from {}, and {} that once failed",
        options.range.end - options.range.start,
        options.range.start,
        options.extra.len()
    );

    let results = search(kind, &options);
    // `.ci/run` repeats everything from `FAILED` to the empty line.
    if !results.failed.is_empty() {
        let seeds: Vec<String> = results.failed.keys().map(u64::to_string).collect();
        println!("FAILED {name} {}", seeds.join(" "));
    }
    let unapplied = kind.unapplied(&results.totals.applied);
    if !unapplied.is_empty() {
        println!("FAILED {name}: these invariants never applied: {unapplied:?}");
    }
    println!();
    exit_code(results.failed.is_empty() && unapplied.is_empty())
}
