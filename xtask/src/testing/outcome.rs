//! Counts tests as passed, failed or skipped, from the output of Rust's test harness.

use super::times::TestTime;
use std::fmt::Write;
use std::process::ExitStatus;

/// Begins the panic message of `systole_lab::skip`.
const SKIP_MARK: &str = "SKIPPED: ";
/// How many lines the summary repeats from the beginning and from the end of a failure's message.
/// Many messages are logs, which show the fault at their end.
const SUMMARY_HEAD: usize = 8;
const SUMMARY_TAIL: usize = 32;
const SUMMARY_WIDTH: usize = 300;

/// The results of some tests.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TestResults {
    pub passed: usize,
    /// The name of each test and its output.
    pub failed: Vec<(String, String)>,
    /// The name of each test and the reason.
    pub skipped: Vec<(String, String)>,
    pub times: Vec<TestTime>,
}

impl TestResults {
    /// Reads the output of a program that ran one test. A missing result counts as a failure.
    pub fn of_one_test(name: String, status: ExitStatus, output: &str) -> TestResults {
        let mut outcome = TestResults::default();
        if status.success() && passed_count(output) == Some(1) {
            outcome.passed = 1;
        } else {
            outcome.not_passed(name, output);
        }
        outcome
    }

    /// Records a test that panicked as skipped or failed. Only its first panic counts, so that a
    /// later skip cannot hide a failure.
    fn not_passed(&mut self, name: String, output: &str) {
        match from_first_panic(output)
            .nth(1)
            .and_then(|message| message.strip_prefix(SKIP_MARK))
        {
            Some(reason) => self.skipped.push((name, reason.to_owned())),
            None => self.fail(name, output.to_owned()),
        }
    }

    /// Records a failure.
    pub fn fail(&mut self, name: String, output: String) {
        self.failed.push((name, output));
    }

    /// Merges other results into these.
    pub fn add(&mut self, other: TestResults) {
        self.passed += other.passed;
        self.failed.extend(other.failed);
        self.skipped.extend(other.skipped);
        self.times.extend(other.times);
    }

    /// Returns whether no test has been recorded.
    pub fn is_empty(&self) -> bool {
        *self == TestResults::default()
    }

    /// Returns the summary that ends a test run. `.ci/run` repeats it, and fails if a line begins
    /// with `SKIPPED`.
    pub fn summary(&self, target: &str) -> String {
        let mut text = String::new();
        for (name, output) in &self.failed {
            let _ = writeln!(text, "\nFAILED {name}");
            for line in excerpt(output) {
                let _ = writeln!(
                    text,
                    "  | {}",
                    line.chars().take(SUMMARY_WIDTH).collect::<String>()
                );
            }
        }
        text.push('\n');
        // A viewer that shows only the end of a long log must still show where each test failed.
        for (name, output) in &self.failed {
            let _ = writeln!(text, "failed: {name}: {}", headline(output));
        }
        for (name, reason) in &self.skipped {
            let _ = writeln!(text, "SKIPPED {name}: {reason}");
        }
        format!("{text}{target}: {}\n", self.counts())
    }

    /// Returns how many tests passed, failed and were skipped, in words.
    pub fn counts(&self) -> String {
        format!(
            "{} passed, {} failed, {} skipped",
            self.passed,
            self.failed.len(),
            self.skipped.len()
        )
    }
}

/// Returns the lines of a failed test's output that the summary repeats.
fn excerpt(output: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = from_first_panic(output).collect();
    if lines.is_empty() {
        lines = output.lines().collect();
    }
    // The harness's own report follows the message.
    if let Some(report) = lines.iter().position(|line| *line == "failures:") {
        lines.truncate(report);
    }
    lines.retain(|line| !line.trim().is_empty());

    if lines.len() > SUMMARY_HEAD + SUMMARY_TAIL {
        lines.splice(SUMMARY_HEAD..lines.len() - SUMMARY_TAIL, ["[...]"]);
    }
    lines
}

/// Returns the place of a test's first panic, and the first line of its message.
fn headline(output: &str) -> String {
    let lines = excerpt(output);
    let start = lines[..lines.len().min(2)].join(" ");
    let (_, rest) = start.split_once(" panicked at ").unwrap_or(("", &start));
    rest.chars().take(SUMMARY_WIDTH).collect()
}

/// The number in the closing line `test result: ok. 12 passed; ...`.
fn passed_count(output: &str) -> Option<usize> {
    let (_, result) = output.rsplit_once("test result: ")?;
    result
        .split_once(" passed;")?
        .0
        .rsplit(' ')
        .next()?
        .parse()
        .ok()
}

/// Returns the output from the first `thread 'NAME' panicked at PLACE:` line onwards. The second
/// line is the panic message.
fn from_first_panic(output: &str) -> impl Iterator<Item = &str> {
    output
        .lines()
        .skip_while(|line| !(line.contains("thread '") && line.contains(" panicked at ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    fn exit(code: i32) -> ExitStatus {
        ExitStatus::from_raw(code << 8)
    }

    #[test]
    fn a_skipped_test_is_neither_passed_nor_failed_and_hides_no_failure() {
        let skip = "thread 'c' (8) panicked at c.rs:1:1:\nSKIPPED: etcd is not installed\n";
        let late_skip = format!("thread 'x' (9) panicked at d.rs:1:1:\nwrong\n{skip}");
        let mut outcome = TestResults::of_one_test("c".into(), exit(101), skip);
        outcome.add(TestResults::of_one_test("d".into(), exit(101), &late_skip));

        let summary = outcome.summary("test");
        assert!(
            summary
                .starts_with("\nFAILED d\n  | thread 'x' (9) panicked at d.rs:1:1:\n  | wrong\n"),
            "{summary}"
        );
        assert!(
            summary.ends_with(
                "\nfailed: d: d.rs:1:1: wrong\nSKIPPED c: etcd is not installed\n\
                 test: 0 passed, 1 failed, 1 skipped\n"
            ),
            "{summary}"
        );
    }

    #[test]
    fn the_summary_shows_both_ends_of_a_long_message() {
        let log: String = (1..=100).map(|number| format!("{number}\n")).collect();
        let output = format!("noise\nthread 't' panicked at t.rs:1:1:\n{log}\nfailures:\n    t\n");
        let lines = excerpt(&output);
        assert_eq!(lines[..2], ["thread 't' panicked at t.rs:1:1:", "1"]);
        assert_eq!(lines[7..10], ["7", "[...]", "69"]);
        assert_eq!(lines.last(), Some(&"100"));
    }

    #[test]
    fn a_test_passes_only_if_it_is_reported_and_its_program_exits_with_0() {
        let counts =
            |code, output| TestResults::of_one_test("t".into(), exit(code), output).counts();
        assert_eq!(
            counts(0, "test result: ok. 1 passed; 0 failed\n"),
            "1 passed, 0 failed, 0 skipped"
        );
        assert_eq!(
            counts(1, "test result: ok. 1 passed; 0 failed\n"),
            "0 passed, 1 failed, 0 skipped"
        );
        assert_eq!(
            counts(0, "test result: ok. 0 passed; 0 failed\n"),
            "0 passed, 1 failed, 0 skipped"
        );
        assert_eq!(
            counts(101, "thread 't' panicked at t.rs:1:1:\nno page\n"),
            "0 passed, 1 failed, 0 skipped"
        );
        assert_eq!(
            counts(101, "thread 't' panicked at t.rs:1:1:\nSKIPPED: no tool\n"),
            "0 passed, 0 failed, 1 skipped"
        );
    }
}
