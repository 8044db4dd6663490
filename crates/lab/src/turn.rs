//! Turns for tests: machines of the lab wait more than they compute, so as many live side by side as the processors bear.
//! Not here: what is done with them.

use std::cell::Cell;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long the processors are watched before one more begins: what began before it has shown by then what it needs.
const WATCHED: Duration = Duration::from_millis(400);
/// Per cent of the processors' time that may be in use when one more begins.
const BUSY: u64 = 75;

/// The most tests on one processor, however little they compute.
const EACH: usize = 6;

/// The right to have machines, until it is dropped; nothing in it where its thread had one already.
#[derive(Debug)]
pub struct Turn(Option<Kind>);

/// What a test bears beside itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// As many others as the processors bear.
    Shared,
    /// No other test: it measures time or loads the machine.
    Alone,
}

/// How many have a turn, and how many wait for one, by kind.
#[derive(Debug, Default)]
struct Books {
    running: [usize; 2],
    waiting: [usize; 2],
}

static BOOKS: Mutex<Books> = Mutex::new(Books { running: [0; 2], waiting: [0; 2] });
static CHANGED: Condvar = Condvar::new();
/// One at a time looks at the load: all who look together would see the same idle processors.
static DOOR: Mutex<()> = Mutex::new(());

thread_local! {
    /// Turns that this thread has: a thread with one does not wait for another.
    static MINE: Cell<usize> = const { Cell::new(0) };
}

impl Turn {
    /// Waits until the processors have time for one more. As many as there are processors always have it, whatever else the
    /// machine does.
    pub fn take() -> Turn {
        Turn::of(Kind::Shared)
    }

    /// For a test that measures time or loads the machine. It waits until all others have ended.
    pub fn alone() -> Turn {
        Turn::of(Kind::Alone)
    }

    fn of(kind: Kind) -> Turn {
        if MINE.replace(MINE.get() + 1) > 0 {
            return Turn(None);
        }
        let mut books = books();
        books.waiting[kind as usize] += 1;
        while !books.let_in(kind) {
            books = CHANGED.wait(books).unwrap_or_else(PoisonError::into_inner);
        }
        drop(books);
        // Kept until this one is in the books.
        let _door = (kind == Kind::Shared).then(wait_for_processors);
        let mut books = self::books();
        books.waiting[kind as usize] -= 1;
        books.running[kind as usize] += 1;
        Turn(Some(kind))
    }
}

impl Books {
    fn let_in(&self, kind: Kind) -> bool {
        let shared = self.running[Kind::Shared as usize] + self.waiting[Kind::Shared as usize];
        self.running[Kind::Alone as usize] == 0 && (kind == Kind::Shared || shared == 0)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        MINE.set(MINE.get().saturating_sub(1));
        if let Some(kind) = self.0 {
            books().running[kind as usize] -= 1;
            CHANGED.notify_all();
        }
    }
}

fn books() -> MutexGuard<'static, Books> {
    BOOKS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn wait_for_processors() -> MutexGuard<'static, ()> {
    let door = DOOR.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        let running = books().running[Kind::Shared as usize];
        if running < processors() || busy_during(WATCHED) < BUSY && running < processors() * EACH {
            return door;
        }
    }
}

/// Per cent of the processors' time that was in use. What runs at a lower priority gives way, and does not count.
fn busy_during(time: Duration) -> u64 {
    let before = read_times();
    std::thread::sleep(time);
    let (before, after) = (before, read_times());
    let all = after.0.saturating_sub(before.0);
    // Two looks in the same tick tell nothing.
    (after.1.saturating_sub(before.1) * 100).checked_div(all).unwrap_or(100)
}

/// All time of all processors so far, and how much of it was in use.
fn read_times() -> (u64, u64) {
    let text = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    times(text.lines().next().unwrap_or_default())
}

/// Of the line `cpu user nice system idle iowait irq softirq steal`.
fn times(line: &str) -> (u64, u64) {
    let numbers: Vec<u64> = line.split_whitespace().skip(1).take(8).filter_map(|word| word.parse().ok()).collect();
    let free = [1, 3, 4].iter().filter_map(|place| numbers.get(*place)).sum::<u64>();
    let all = numbers.iter().sum::<u64>();
    (all, all - free)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn what_gives_way_is_not_in_use() {
        assert_eq!(times("cpu  100 20 30 400 50 6 7 8 9 10"), (621, 151));
        assert_eq!(times(""), (0, 0));
    }

    #[test]
    fn an_exclusive_turn_overlaps_no_other_and_every_test_gets_its_turn() {
        static INSIDE: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];
        let beside = || [Kind::Shared, Kind::Alone].map(|kind| INSIDE[kind as usize].load(Ordering::SeqCst));
        std::thread::scope(|scope| {
            for number in 0..16 {
                scope.spawn(move || {
                    let kind = [Kind::Shared, Kind::Alone][number % 2];
                    let _turn = Turn::of(kind);
                    // A test that has a turn gets a second one, even while another test waits to be alone.
                    let _second = Turn::take();
                    INSIDE[kind as usize].fetch_add(1, Ordering::SeqCst);
                    for _ in 0..5 {
                        let [shared, alone] = beside();
                        match kind {
                            Kind::Shared => assert_eq!(alone, 0),
                            Kind::Alone => assert_eq!((shared, alone), (0, 1)),
                        }
                        std::thread::sleep(Duration::from_millis(1));
                    }
                    INSIDE[kind as usize].fetch_sub(1, Ordering::SeqCst);
                });
            }
        });
    }
}
