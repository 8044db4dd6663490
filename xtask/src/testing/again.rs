//! A test that failed beside many others: a fault of the product that shows under load, or a machine that was starved for longer than
//! any test can bear? It is run again, alone and under load. Whatever comes of that, it is named at the end, with its words.
//! Not here: running it.

use super::{Ended, Failure};
use anyhow::Result;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// How many times it has to pass alone, and again under load.
const TIMES: usize = 3;
/// Threads that only compute, for each processor.
const EACH: usize = 4;
/// Lines of a failure that are repeated at the end; what the daemons said follows them, and stands further up.
const LINES: usize = 12;
const LINE: usize = 300;

/// A test that failed at first.
#[derive(Debug, PartialEq, Eq)]
pub struct Found {
    program: String,
    failure: Failure,
    verdict: Verdict,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// It was not tried again: nothing that it does depends on how busy the machine is.
    Failed,
    FailedAlone,
    FailedLoaded,
    Passed,
}

impl Found {
    pub fn is_red(&self) -> bool {
        self.verdict != Verdict::Passed
    }
}

/// What is to be said of a program that has failed. `again` runs the named ones of its tests.
///
/// # Errors
/// It does not start.
pub fn judge(
    program: &str,
    is_real: bool,
    ended: Ended,
    again: impl Fn(&[String]) -> Result<Ended>,
) -> Result<Vec<Found>> {
    let found = |failure, verdict| Found { program: program.to_owned(), failure, verdict };
    if ended.failed.is_empty() {
        let failure = Failure { name: "the program itself".into(), words: "it ended before its tests had".into() };
        return Ok(vec![found(failure, Verdict::Failed)]);
    }
    if !is_real {
        return Ok(ended.failed.into_iter().map(|failure| found(failure, Verdict::Failed)).collect());
    }
    let (mut open, mut all) = (ended.failed, Vec::new());
    for turn in 0..2 * TIMES {
        if open.is_empty() {
            break;
        }
        let names: Vec<String> = open.iter().map(|failure| failure.name.clone()).collect();
        let loaded = turn % 2 == 1;
        println!("\nAgain, {}: {}", if loaded { "under load" } else { "alone" }, names.join(", "));
        let load = loaded.then(Load::begin);
        let ended = again(&names)?;
        drop(load);
        // One that ends without a word of its tests has passed none of them.
        let fails =
            |name: &str| !ended.passed && (ended.failed.is_empty() || ended.failed.iter().any(|f| f.name == name));
        let (failed, passed): (Vec<Failure>, _) = open.into_iter().partition(|failure| fails(&failure.name));
        let verdict = if loaded { Verdict::FailedLoaded } else { Verdict::FailedAlone };
        all.extend(failed.into_iter().map(|failure| found(failure, verdict)));
        open = passed;
    }
    all.extend(open.into_iter().map(|failure| found(failure, Verdict::Passed)));
    Ok(all)
}

/// The last lines of the run. `.ci/run` repeats them.
pub fn summary(found: &[Found]) -> String {
    let mut text = String::new();
    for Found { program, failure: Failure { name, words }, verdict } in found {
        let (word, then) = match verdict {
            Verdict::Failed => ("FAILED", String::new()),
            Verdict::FailedAlone => ("FAILED", ", and again alone".to_owned()),
            Verdict::FailedLoaded => ("FAILED", ", and again under load".to_owned()),
            Verdict::Passed => ("UNSTEADY", format!(", then passed {TIMES} times alone and {TIMES} times under load")),
        };
        text += &format!("\n{word} {program}: {name}: failed{then}. At first it said:\n");
        let spoken = words.split("\nstack backtrace:\n").next().unwrap_or_default();
        for line in spoken.lines().filter(|line| !line.trim().is_empty()).take(LINES) {
            text += &format!("  | {}\n", line.chars().take(LINE).collect::<String>());
        }
    }
    let red = found.iter().filter(|found| found.is_red()).count();
    if red > 0 {
        text += &format!("\nerror: {red} tests failed; one alone: cargo test TEST\n");
    }
    text
}

/// Takes the processors away from the tests, as others do on a busy machine.
pub struct Load(Arc<AtomicBool>);

impl Load {
    fn begin() -> Load {
        let goes_on = Arc::new(AtomicBool::new(true));
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        for _ in 0..processors * EACH {
            let goes_on = Arc::clone(&goes_on);
            std::thread::spawn(move || while goes_on.load(Ordering::Relaxed) {});
        }
        Load(goes_on)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    fn failure(name: &str) -> Failure {
        Failure {
            name: name.into(),
            words: format!("thread '{name}' panicked at a.rs:1:1:\nno page\nstack backtrace:\n   0: x"),
        }
    }

    fn ended(failed: &[&str]) -> Ended {
        Ended { passed: failed.is_empty(), failed: failed.iter().map(|name| failure(name)).collect() }
    }

    /// What is said of tests that fail at first, and then in these turns.
    fn judged(first: &[&str], turns: &[&[&str]]) -> (Vec<Found>, usize) {
        let turn = RefCell::new(0);
        let again = |names: &[String]| {
            let now = turns.get(*turn.borrow()).copied().unwrap_or_default();
            *turn.borrow_mut() += 1;
            assert!(now.iter().all(|name| names.iter().any(|n| n == name)), "{now:?} of {names:?}");
            Ok(ended(now))
        };
        let found = judge("crates/systole: daemons", true, ended(first), again).unwrap_or_default();
        let turns = *turn.borrow();
        (found, turns)
    }

    #[test]
    fn who_passes_again_and_again_is_named_all_the_same() {
        let (found, turns) = judged(&["a"], &[]);
        assert_eq!((turns, found.iter().any(Found::is_red)), (2 * TIMES, false));
        let text = summary(&found);
        let line = "UNSTEADY crates/systole: daemons: a: failed, then passed 3 times alone and 3 times under load. At first it said:\n";
        assert!(text.contains(line) && text.ends_with("  | thread 'a' panicked at a.rs:1:1:\n  | no page\n"), "{text}");
    }

    #[test]
    fn who_fails_again_is_red_and_keeps_nobody_else_from_passing() {
        let (found, turns) = judged(&["a", "b", "c"], &[&["a"], &["b"]]);
        let verdicts: Vec<_> = found.iter().map(|found| (found.failure.name.as_str(), found.verdict)).collect();
        let expected = [("a", Verdict::FailedAlone), ("b", Verdict::FailedLoaded), ("c", Verdict::Passed)];
        assert_eq!((verdicts.as_slice(), turns), (&expected[..], 2 * TIMES));
        assert!(summary(&found).ends_with("\nerror: 2 tests failed; one alone: cargo test TEST\n"));
        assert_eq!(judged(&["a"], &[&["a"]]).1, 1);
    }

    #[test]
    fn what_only_computes_is_not_tried_again_and_a_program_that_dies_is_no_success() {
        let never = |_: &[String]| anyhow::bail!("again");
        let found = judge("crates/core: core", false, ended(&["a"]), never).unwrap_or_default();
        assert!(found.len() == 1 && found[0].is_red());
        let died = || Ended { passed: false, failed: Vec::new() };
        let found = judge("crates/systole: daemons", true, died(), never).unwrap_or_default();
        assert!(found.len() == 1 && found[0].is_red());
        let found = judge("crates/systole: daemons", true, ended(&["a"]), |_| Ok(died())).unwrap_or_default();
        assert_eq!(found[0].verdict, Verdict::FailedAlone);
    }
}
