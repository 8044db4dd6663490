//! `systole rehearse`: every single fault and every pair of them on the files of this cluster, simulated, and the
//! protection level that follows. Here and below alone the program uses the simulator; so
//! `systole replay` lives here, too.
//! Not here: simulating (systole-sim), the table (table), one situation (situation), the level for others (level).

mod json;
pub mod level;
mod names;
mod progress;
pub mod replay;
pub mod situation;
mod table;
#[cfg(test)]
mod tests;

use super::output;
use crate::ctl::check::render;
use crate::machine::surroundings;
use crate::paths::Paths;
use clap::{Args, ValueEnum};
use names::Names;
use progress::Progress;
use std::process::ExitCode;
use std::time::Instant;
use systole_config::{Severity, SourceFile, Sources, Surroundings};
use systole_sim::Plan;
use systole_sim::rehearse::{Level, Pair, Proposal, Row, Stage, proposal};

/// Files that make no cluster; as in `check`.
const ERRORS: u8 = 2;

#[derive(Debug, Args)]
pub struct RehearseArgs {
    /// Show every pair of faults, not only the worst ten
    #[arg(long)]
    pairs: bool,
    /// Rehearse only faults whose name contains this, and no pairs
    #[arg(long, value_name = "WORD", conflicts_with = "pairs")]
    fault: Option<String>,
    /// How the result is written
    #[arg(long, value_enum, default_value = "human")]
    format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A table and sentences
    Human,
    /// One JSON object
    Json,
}

/// Everything that was found out, for the two ways to show it.
struct Rehearsal {
    stage: Stage,
    names: Names,
    rows: Vec<Row>,
    /// Absent when only some faults were asked for.
    whole: Option<Whole>,
    seconds: f64,
}

/// What only follows from all faults together.
struct Whole {
    pairs: Vec<Pair>,
    level: Level,
    proposal: Option<Proposal>,
}

/// `systole rehearse`
pub fn run(arguments: &RehearseArgs, paths: &Paths) -> ExitCode {
    let stage = match stage(paths, arguments.fault.as_deref().unwrap_or_default()) {
        Ok(stage) => stage,
        Err(why) => return fail("rehearse", &why),
    };
    let names = Names::read(paths, stage.plan());
    let rehearsal = Rehearsal { names, ..rehearse(stage, arguments.fault.as_deref(), &Progress::on_stderr()) };
    if rehearsal.rows.is_empty() {
        let word = arguments.fault.as_deref().unwrap_or_default();
        return fail("rehearse", &format!("no fault has {word} in its name; `systole plan` lists them all\n"));
    }
    let text = match arguments.format {
        Format::Human => table::page(&rehearsal, arguments.pairs),
        Format::Json => json::text(&rehearsal, arguments.pairs),
    };
    show(&text)
}

fn rehearse(stage: Stage, word: Option<&str>, progress: &Progress) -> Rehearsal {
    let (begun, jobs) = (Instant::now(), jobs());
    let asked = stage.catalogue().into_iter().filter(|incident| word.is_none_or(|word| incident.name.contains(word)));
    let rows = stage.singles(asked.collect(), jobs, progress.counted("single faults"));
    let whole = word.is_none().then(|| {
        let level = Level::of(stage.plan(), &rows);
        // A cluster that would not serve with one medium more is none to propose.
        let proposal = {
            let _phase = progress.phase("what would raise the level");
            proposal(stage.plan(), &level, jobs).ok().flatten()
        };
        Whole { pairs: stage.pairs(&rows, jobs, progress.counted("pairs of faults")), level, proposal }
    });
    Rehearsal { stage, names: Names::default(), rows, whole, seconds: begun.elapsed().as_secs_f64() }
}

/// The cluster of the files, started and quiet; otherwise why there is none, ready to be shown. Of many groups those that
/// `words` name are there themselves.
fn stage(paths: &Paths, words: &str) -> Result<Stage, String> {
    Stage::of_kinds(plan(paths)?, words).map_err(|why| format!("{why}\n"))
}

/// The cluster of `ha.cf` and `haresources`. What these files say of hardware is not compared with this machine: they
/// may be those of other machines. The keys do not matter here and need not be readable.
fn plan(paths: &Paths) -> Result<Plan, String> {
    let (sources, around) = surroundings::gather(paths);
    plan_of(sources, around)
}

fn plan_of(sources: Sources, around: Surroundings) -> Result<Plan, String> {
    let (sources, around) = anywhere(sources, around);
    Plan::from_sources(&sources, &around).map_err(|refused| {
        let errors = refused.diagnostics.iter().filter(|d| d.severity == Severity::Error);
        errors.map(|error| render(error) + "\n\n").collect()
    })
}

/// The same without what only this machine knows.
fn anywhere(sources: Sources, around: Surroundings) -> (Sources, Surroundings) {
    let text = b"auth 1\n1 sha1 keys-play-no-part-here\n".to_vec().into();
    let keys = SourceFile { path: "authkeys".into(), text, mode: 0o600, uid: around.my_uid };
    let sources = Sources { authkeys: Ok(keys), ..sources };
    let unknown = Surroundings::default();
    // In which network an address is decides what a cut cable means, here as in `check`.
    let interfaces = around.hiding(|_| true);
    let Surroundings { catalogue, my_uid, uname, .. } = around;
    (sources, Surroundings { catalogue, my_uid, uname, interfaces, ..unknown })
}

fn fail(command: &str, why: &str) -> ExitCode {
    eprint!("systole {command}: {why}");
    ExitCode::from(ERRORS)
}

fn show(text: &str) -> ExitCode {
    output::tell(text, 0)
}

/// One thread for each processor.
fn jobs() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}
