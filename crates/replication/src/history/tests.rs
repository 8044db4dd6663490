//! Checks the comparison against an exhaustive model of two disks, their snapshots and DRBD's bitmap.

use super::*;

const WRITERS: [Writer; 2] = [Writer::First, Writer::Second];

#[derive(Debug, Clone, Default)]
struct Disk {
    history: History,
    /// A bit for each committed write.
    writes: u64,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Start(usize),
    /// Clients write for long enough that the history advances twice.
    Write,
    Disconnect,
    /// The primary fails while a mark has reached only this disk.
    CrashInMark(usize),
    Snapshot(usize),
    Restore,
    Rejoin,
}

const EVENTS: [Event; 10] = [
    Event::Start(0),
    Event::Start(1),
    Event::Write,
    Event::Disconnect,
    Event::CrashInMark(0),
    Event::CrashInMark(1),
    Event::Snapshot(0),
    Event::Snapshot(1),
    Event::Restore,
    Event::Rejoin,
];

#[derive(Debug, Clone, Default)]
struct Pair {
    disks: [Disk; 2],
    primary: Option<usize>,
    is_connected: bool,
    /// The writes that both disks had at their last contact. An incremental resync copies none of them.
    shared: u64,
    /// Which nodes have been the primary since that contact.
    ran_alone: [bool; 2],
    snapshot: Option<(usize, Disk)>,
    is_restored: bool,
    /// Serves as the ID of a new period or write.
    step: u64,
}

impl Pair {
    fn reach(&self) -> Reach {
        if self.is_connected {
            Reach::Shared
        } else {
            Reach::Standalone
        }
    }

    /// Returns `None` if the event cannot happen.
    fn after(mut self, event: Event) -> Option<Pair> {
        self.step += 1;
        let (id, reach) = (self.step, self.reach());
        match event {
            Event::Start(node) => {
                self.primary = Some(node);
                self.disks[node].history.begin(id, WRITERS[node], reach);
                self.replicate(node);
            }
            Event::Write => {
                let node = self.primary?;
                self.disks[node].writes |= 1 << id;
                self.disks[node].history.advance(id, WRITERS[node], reach);
                self.disks[node].history.advance(id, WRITERS[node], reach);
                self.replicate(node);
            }
            Event::Disconnect if self.is_connected => self.is_connected = false,
            Event::CrashInMark(disk) if self.is_connected => {
                let node = self.primary.take()?;
                self.disks[disk].history.advance(id, WRITERS[node], reach);
                self.is_connected = false;
            }
            Event::Snapshot(node) if self.snapshot.is_none() => {
                self.snapshot = Some((node, self.disks[node].clone()));
            }
            Event::Restore => {
                let (node, disk) = self.snapshot.take()?;
                self.disks[node] = disk;
                (self.is_connected, self.is_restored) = (false, true);
                // The primary keeps running, as after a snapshot with its memory.
            }
            Event::Rejoin if !self.is_connected => {
                // The primary is standalone during the resync, and notices its end.
                let node = self.primary?;
                let history = &mut self.disks[node].history;
                history.advance(!id, WRITERS[node], Reach::Standalone);
                history.advance(id, WRITERS[node], Reach::Shared);
                history.advance(id, WRITERS[node], Reach::Shared);
                self.is_connected = true;
                self.replicate(node);
            }
            _ => return None,
        }
        Some(self)
    }

    fn replicate(&mut self, from: usize) {
        if !self.is_connected {
            self.ran_alone[from] = true;
            return;
        }
        self.disks[1 - from] = self.disks[from].clone();
        self.shared = self.disks[from].writes;
        (self.ran_alone, self.is_restored) = ([false; 2], false);
    }

    fn check(&self) -> Relation {
        let [ours, theirs] = &self.disks;
        let has_all = |disk: &Disk, writes: u64| writes & !disk.writes == 0;
        let relation = ours.history.compare(&theirs.history);
        let (is_true, mirrored) = match relation {
            Relation::Continuous => {
                let differing = ours.writes ^ theirs.writes;
                let is_linear = has_all(ours, theirs.writes) || has_all(theirs, ours.writes);
                (is_linear && differing & self.shared == 0, relation)
            }
            Relation::RolledBack => (
                self.is_restored && has_all(theirs, ours.writes),
                Relation::PeerRolledBack,
            ),
            Relation::PeerRolledBack => (
                self.is_restored && has_all(ours, theirs.writes),
                Relation::RolledBack,
            ),
            Relation::Forked => (self.is_restored || self.ran_alone == [true; 2], relation),
        };
        assert!(is_true, "{relation:?}: {self:?}");
        assert_eq!(theirs.history.compare(&ours.history), mirrored, "{self:?}");
        relation
    }

    fn explore(&self, depth: u8, seen: &mut [bool; 4]) {
        seen[self.check() as usize] = true;
        if depth == 0 {
            return;
        }
        for event in EVENTS {
            if let Some(next) = self.clone().after(event) {
                next.explore(depth - 1, seen);
            }
        }
    }
}

#[test]
fn every_rollback_and_fork_is_found_and_no_crash_is_taken_for_one() {
    let new = Pair {
        is_connected: true,
        ..Pair::default()
    };
    let mut seen = [false; 4];
    new.explore(7, &mut seen);
    assert_eq!(seen, [true; 4]);
}

#[test]
fn a_standby_catches_up_after_any_number_of_restarts_of_the_primary() {
    let mut standby = History::default();
    for id in 0..100 {
        standby.begin(id, Writer::First, Reach::Shared);
    }
    let mut primary = standby.clone();
    for id in 100..200 {
        primary.begin(id, Writer::First, Reach::Standalone);
    }
    assert_eq!(standby.compare(&primary), Relation::Continuous);
    assert!(standby.is_follower(Writer::Second) && !primary.is_follower(Writer::First));
}

#[test]
fn a_copy_that_is_older_than_the_history_is_no_proven_ancestor() {
    let mut old = History::default();
    old.begin(0, Writer::First, Reach::Shared);
    let mut current = old.clone();
    for id in 1..100 {
        current.begin(id, Writer::First, Reach::Shared);
    }
    assert_eq!(old.compare(&current), Relation::Forked);
    assert_eq!(History::default().compare(&current), Relation::Forked);
}

#[test]
fn the_longest_history_fits_into_a_sector() {
    let period = Period {
        id: u64::MAX,
        writer: Writer::Second,
        mark: u32::MAX,
    };
    let longest = History(vec![period; PERIODS_MAX]);
    let line = longest.to_string();
    assert!(line.len() < 512);
    assert_eq!(History::parse(&format!("  {line}  ")), Some(longest));

    for damaged in ["", "history 1:1", "history 1:3:1", &format!("{line} 1:1:1")] {
        assert_eq!(History::parse(damaged), None, "{damaged}");
    }
}
