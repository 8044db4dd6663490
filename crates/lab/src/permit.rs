//! Limits how many lab tests run at once. They mostly wait, so more are admitted as long as the
//! CPUs have capacity.
//!
//! Tests run in many processes, so a permit consists of file locks, which end with their process.

use crate::built::build_directory;
use std::cell::Cell;
use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long CPU load is sampled before admitting a test. By then the previous test's load is
/// visible.
const SAMPLE_TIME: Duration = Duration::from_millis(400);
/// The CPU usage, in per cent, below which another test is admitted.
const BUSY_PERCENT: u64 = 75;

/// The maximum number of tests per CPU, regardless of load.
const TESTS_PER_CPU: usize = 6;

/// A permit to run lab machines, released on drop. Empty if the thread already held one.
#[derive(Debug)]
pub struct TestPermit {
    _locks: Vec<File>,
}

/// Whether a test can run alongside others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PermitKind {
    /// The test may run alongside others.
    Shared,
    /// The test must run alone, because it measures time or loads the machine.
    Alone,
}

thread_local! {
    /// The number of permits that this thread holds. Nested requests do not wait.
    static HELD_BY_THREAD: Cell<usize> = const { Cell::new(0) };
}

impl TestPermit {
    /// Waits until the CPUs have capacity for another test. One test per CPU is always admitted,
    /// regardless of load.
    pub fn take() -> TestPermit {
        TestPermit::in_this_build(PermitKind::Shared)
    }

    /// Waits until no other test runs or waits, and returns an exclusive permit. For tests that
    /// measure time or load the machine.
    pub fn alone() -> TestPermit {
        TestPermit::in_this_build(PermitKind::Alone)
    }

    /// The locks are in the directory that all test programs of a build share.
    #[expect(clippy::expect_used, reason = "only tests take permits")]
    fn in_this_build(kind: PermitKind) -> TestPermit {
        TestPermit::of(kind, &build_directory()).expect("cannot lock a test permit")
    }

    fn of(kind: PermitKind, directory: &Path) -> io::Result<TestPermit> {
        if HELD_BY_THREAD.replace(HELD_BY_THREAD.get() + 1) > 0 {
            return Ok(TestPermit { _locks: Vec::new() });
        }

        let asked = Instant::now();
        let machine = lock_file(directory, "machine")?;
        let mut locks = Vec::new();
        match kind {
            PermitKind::Alone => machine.lock()?,
            PermitKind::Shared => {
                machine.lock_shared()?;
                locks.push(wait_for_slot(directory)?);
            }
        }
        locks.push(machine);

        // `cargo xtask test` subtracts this from the test's time.
        eprintln!(
            "waited for a test permit, in ms: {}",
            asked.elapsed().as_millis()
        );
        Ok(TestPermit { _locks: locks })
    }
}

impl Drop for TestPermit {
    fn drop(&mut self) {
        HELD_BY_THREAD.set(HELD_BY_THREAD.get().saturating_sub(1));
    }
}

fn lock_file(directory: &Path, name: &str) -> io::Result<File> {
    let path = directory.join(format!("permit-{name}.lock"));
    // A file that root has created can be locked without the right to write it.
    File::open(&path).or_else(|_| File::create(&path))
}

/// Returns a locked slot. Each running test holds one.
fn wait_for_slot(directory: &Path) -> io::Result<File> {
    // Tests that sampled the load at the same time would all see the same idle CPUs.
    let turn = lock_file(directory, "turn")?;
    turn.lock()?;

    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let slots = processors * TESTS_PER_CPU;
    let mut has_capacity = false;
    loop {
        let mut free = free_slots(directory, slots)?;
        let running = slots - free.len();
        if let Some(slot) = free.pop()
            && (running < processors || has_capacity)
        {
            return Ok(slot);
        }
        has_capacity = busy_during(SAMPLE_TIME) < BUSY_PERCENT;
    }
}

/// Locks and returns the slots that no test holds.
fn free_slots(directory: &Path, slots: usize) -> io::Result<Vec<File>> {
    let mut free = Vec::new();
    for number in 0..slots {
        let slot = lock_file(directory, &number.to_string())?;
        match slot.try_lock() {
            Ok(()) => free.push(slot),
            Err(TryLockError::WouldBlock) => {}
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Ok(free)
}

/// Samples CPU usage in per cent. Niced processes do not count, because they yield to tests.
fn busy_during(time: Duration) -> u64 {
    let before = read_times();
    std::thread::sleep(time);
    let after = read_times();
    let all = after.0.saturating_sub(before.0);
    // If the CPU time counters have not advanced, assume full load.
    (after.1.saturating_sub(before.1) * 100)
        .checked_div(all)
        .unwrap_or(100)
}

/// Returns the total and busy time of all CPUs.
fn read_times() -> (u64, u64) {
    let text = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    times(text.lines().next().unwrap_or_default())
}

/// Parses the line `cpu user nice system idle iowait irq softirq steal`.
fn times(line: &str) -> (u64, u64) {
    let numbers: Vec<u64> = line
        .split_whitespace()
        .skip(1)
        .take(8)
        .filter_map(|word| word.parse().ok())
        .collect();
    let free = [1, 3, 4]
        .iter()
        .filter_map(|column| numbers.get(*column))
        .sum::<u64>();
    let all = numbers.iter().sum::<u64>();
    (all, all - free)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn niced_and_idle_time_is_not_busy() {
        assert_eq!(times("cpu  100 20 30 400 50 6 7 8 9 10"), (621, 151));
        assert_eq!(times(""), (0, 0));
    }

    #[test]
    fn an_exclusive_permit_overlaps_no_other_and_no_test_starves() -> anyhow::Result<()> {
        let scratch = tempfile::tempdir()?;
        let directory = scratch.path();
        static INSIDE: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];
        let beside = || {
            [PermitKind::Shared, PermitKind::Alone]
                .map(|kind| INSIDE[kind as usize].load(Ordering::SeqCst))
        };
        std::thread::scope(|scope| {
            for number in 0..16 {
                scope.spawn(move || {
                    let kind = [PermitKind::Shared, PermitKind::Alone][number % 2];
                    let permit = TestPermit::of(kind, directory);
                    // A test that holds a permit gets a second one, even while another test waits
                    // to run alone.
                    let second = TestPermit::of(PermitKind::Shared, directory);
                    assert!(permit.is_ok() && second.is_ok());
                    INSIDE[kind as usize].fetch_add(1, Ordering::SeqCst);
                    for _ in 0..5 {
                        let [shared, alone] = beside();
                        match kind {
                            PermitKind::Shared => assert_eq!(alone, 0),
                            PermitKind::Alone => assert_eq!((shared, alone), (0, 1)),
                        }
                        std::thread::sleep(Duration::from_millis(1));
                    }
                    INSIDE[kind as usize].fetch_sub(1, Ordering::SeqCst);
                });
            }
        });
        Ok(())
    }
}
