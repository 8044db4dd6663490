//! The wall and processor time of each test, and the list of the slowest.

use super::timed;
use std::cmp::Reverse;
use std::fmt::Write;
use std::time::Duration;

/// Precedes the milliseconds for which `systole_lab::TestPermit` has kept a test waiting.
const WAIT_MARK: &str = "waited for a test permit, in ms: ";
/// How many tests each list of the slowest shows.
const SLOWEST: usize = 10;

/// What one test has cost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TestTime {
    pub name: String,
    /// Excludes the wait for other tests.
    pub wall: Duration,
    /// Includes all processes that the test started. `None` if the kernel does not count it.
    pub processor: Option<Duration>,
}

impl TestTime {
    /// Reads the times from the output of a test whose process ran for `elapsed`.
    pub fn of(name: String, elapsed: Duration, output: &str) -> TestTime {
        let waited = output.lines().filter_map(permit_wait).sum();
        TestTime {
            name,
            wall: elapsed.saturating_sub(waited),
            processor: output.lines().rev().find_map(timed::reported_in),
        }
    }

    /// Returns wall time, processor time and name, separated by tabs.
    fn row(&self) -> String {
        let processor = match self.processor {
            Some(time) => format!("{:.2}", time.as_secs_f64()),
            None => "-".to_owned(),
        };
        format!(
            "{:.2}\t{processor}\t{}\n",
            self.wall.as_secs_f64(),
            self.name
        )
    }
}

fn permit_wait(line: &str) -> Option<Duration> {
    let (_, milliseconds) = line.split_once(WAIT_MARK)?;
    Some(Duration::from_millis(milliseconds.parse().ok()?))
}

/// Returns a table of all tests, those with the most processor time first.
pub fn table(times: &[TestTime]) -> String {
    let mut sorted: Vec<&TestTime> = times.iter().collect();
    sorted.sort_by_key(|time| Reverse((time.processor, time.wall)));
    let mut text = "wall\tprocessor\ttest\n".to_owned();
    text.extend(sorted.iter().map(|time| time.row()));
    text
}

/// Returns the slowest tests by each measure, and the total processor time.
pub fn slowest(times: &[TestTime]) -> String {
    let mut sorted: Vec<&TestTime> = times.iter().collect();
    sorted.sort_by_key(|time| Reverse(time.wall));
    let mut text = "\nThe longest tests (wall and processor seconds):\n".to_owned();
    text.extend(sorted.iter().take(SLOWEST).map(|time| time.row()));

    let total: Option<Duration> = times.iter().map(|time| time.processor).sum();
    let Some(total) = total else {
        text.push_str("Processor times are missing: the kernel refuses perf_event_open.\n");
        return text;
    };
    sorted.sort_by_key(|time| Reverse(time.processor));
    let _ = writeln!(
        text,
        "\nThose with the most processor time, of {} s in all:",
        total.as_secs()
    );
    text.extend(sorted.iter().take(SLOWEST).map(|time| time.row()));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(name: &str, elapsed_s: u64, output: &str) -> TestTime {
        TestTime::of(name.to_owned(), Duration::from_secs(elapsed_s), output)
    }

    #[test]
    fn the_wait_for_other_tests_is_not_a_tests_own_time() {
        let output = "test a ... waited for a test permit, in ms: 7000\n\
            waited for a test permit, in ms: 500\n\nxtask: processor time in ns: 1250000000\n";
        assert_eq!(time("a", 10, output).row(), "2.50\t1.25\ta\n");
    }

    #[test]
    fn each_list_is_sorted_by_its_own_measure() {
        let times = [
            time("computes", 5, "xtask: processor time in ns: 4000000000"),
            time("waits", 60, "xtask: processor time in ns: 1000000000"),
        ];
        let computes = "5.00\t4.00\tcomputes\n";
        let waits = "60.00\t1.00\twaits\n";
        let text = slowest(&times);
        assert!(
            text.contains(&format!("seconds):\n{waits}{computes}")),
            "{text}"
        );
        assert!(
            text.contains(&format!("5 s in all:\n{computes}{waits}")),
            "{text}"
        );
        assert!(table(&times).ends_with(&format!("{computes}{waits}")));
    }

    #[test]
    fn a_missing_processor_time_is_not_shown_as_zero() {
        let text = slowest(&[time("a", 1, "")]);
        assert!(
            text.contains("1.00\t-\ta\nProcessor times are missing"),
            "{text}"
        );
    }
}
