//! The history that a volume carries in its own data, and the comparison of two copies by it.
//!
//! DRBD's generations do not change while the nodes are connected, so a disk that is restored from a snapshot
//! passes for a current one. The mark of a period rises exactly during that time.

#[cfg(test)]
mod tests;

use std::fmt;

/// The most periods that a history keeps. Their text fits into one sector, which a disk writes atomically.
const PERIODS_MAX: usize = 16;
/// The most consecutive periods that are kept although the peer has not seen them. A service that keeps
/// restarting must not push out the last period that the peer knows.
const UNSHARED_MAX: usize = 3;
/// When the nodes lose contact, one write of the history can have reached only one disk.
const MARKS_IN_FLIGHT: u64 = 1;
const KEYWORD: &str = "history";

/// A node of the pair, in the order of their names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    First,
    Second,
}

/// Where a primary's writes go at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// The standby has every write, and gets each new one.
    Shared,
    Standalone,
}

/// A time in which one primary has written with one [`Reach`], and without a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Period {
    /// A random number.
    id: u64,
    writer: Writer,
    /// How often the history was written in this period with [`Reach::Shared`].
    mark: u32,
}

/// The last periods of a copy, oldest first. Each is the parent of the next.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History(Vec<Period>);

/// How this node's copy relates to its peer's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// Both have all that they ever shared, and at most one has gone on. An incremental resync is enough.
    Continuous,
    /// This copy is an ancestor of the peer's, but lacks writes that it once had. No bitmap lists those.
    RolledBack,
    PeerRolledBack,
    /// Each copy may have writes that the other lacks.
    Forked,
}

/// What one copy has beyond the last point that both have.
struct Surplus {
    marks: u64,
    has_periods: bool,
}

impl Surplus {
    fn new(marks_in_common_period: u32, later: &[Period]) -> Surplus {
        let later_marks: u64 = later.iter().map(|period| u64::from(period.mark)).sum();
        Surplus {
            marks: u64::from(marks_in_common_period) + later_marks,
            has_periods: !later.is_empty(),
        }
    }

    /// Whether the other copy must once have had some of it.
    fn was_shared(&self) -> bool {
        self.marks > MARKS_IN_FLIGHT
    }

    fn has_writes(&self) -> bool {
        self.has_periods || self.was_shared()
    }
}

impl History {
    /// Begins a period. A primary does that at each start, before any client writes.
    pub fn begin(&mut self, id: u64, writer: Writer, reach: Reach) {
        let unshared = self.0.iter().rev().take_while(|period| period.mark == 0);
        if unshared.count() >= UNSHARED_MAX {
            self.0.pop();
        }
        if self.0.len() >= PERIODS_MAX {
            self.0.remove(0);
        }
        let mark = u32::from(reach == Reach::Shared);
        self.0.push(Period { id, writer, mark });
    }

    /// Records that a primary is still writing. `id` is used if that begins a period.
    pub fn advance(&mut self, id: u64, writer: Writer, reach: Reach) {
        // An earlier version may have promoted this node.
        let own = self.0.last_mut().filter(|last| last.writer == writer);
        match (own, reach) {
            (Some(last), Reach::Shared) if last.mark > 0 => last.mark = last.mark.saturating_add(1),
            (Some(last), Reach::Standalone) if last.mark == 0 => {}
            _ => self.begin(id, writer, reach),
        }
    }

    /// Whether the newest writes came from the peer of `node`, so that `node` has confirmed them all.
    pub fn is_follower(&self, node: Writer) -> bool {
        self.0.last().is_some_and(|last| last.writer != node)
    }

    /// Compares this copy with the peer's. The peer reaches the mirrored result.
    pub fn compare(&self, peer: &History) -> Relation {
        let Some((ours, theirs)) = self.surpluses(peer) else {
            return self.compare_unrelated(peer);
        };
        let is_unproven = theirs.was_shared() && self.ends_standalone()
            || ours.was_shared() && peer.ends_standalone();
        if ours.has_writes() && theirs.has_writes() || is_unproven {
            Relation::Forked
        } else if theirs.was_shared() {
            Relation::RolledBack
        } else if ours.was_shared() {
            Relation::PeerRolledBack
        } else {
            Relation::Continuous
        }
    }

    /// No mark counts standalone writes. So a machine that is restored with its memory adds to such a period
    /// without a trace.
    fn ends_standalone(&self) -> bool {
        self.0.last().is_some_and(|last| last.mark == 0)
    }

    /// Returns `None` if the two have no period in common.
    fn surpluses(&self, peer: &History) -> Option<(Surplus, Surplus)> {
        for (here, ours) in self.0.iter().enumerate().rev() {
            if let Some(there) = peer.0.iter().position(|period| period.id == ours.id) {
                let theirs = peer.0[there];
                return Some((
                    Surplus::new(ours.mark.saturating_sub(theirs.mark), &self.0[here + 1..]),
                    Surplus::new(theirs.mark.saturating_sub(ours.mark), &peer.0[there + 1..]),
                ));
            }
        }
        None
    }

    /// Without a common period, neither copy is a proven ancestor. But a new or upgraded pair may not have
    /// shared its first period yet.
    fn compare_unrelated(&self, peer: &History) -> Relation {
        let (ours, theirs) = (Surplus::new(0, &self.0), Surplus::new(0, &peer.0));
        let is_first_period = !ours.has_periods || !theirs.has_periods;
        if is_first_period && !ours.was_shared() && !theirs.was_shared() {
            Relation::Continuous
        } else {
            Relation::Forked
        }
    }

    /// Reads a line as [`Display`](fmt::Display) writes it, with any padding.
    pub fn parse(line: &str) -> Option<History> {
        let mut words = line.split_whitespace();
        if words.next() != Some(KEYWORD) {
            return None;
        }
        let periods: Vec<Period> = words.map(Period::parse).collect::<Option<_>>()?;
        (periods.len() <= PERIODS_MAX).then_some(History(periods))
    }
}

impl Period {
    fn parse(word: &str) -> Option<Period> {
        let (id, rest) = word.split_once(':')?;
        let (writer, mark) = match rest.split_once(':')? {
            ("1", mark) => (Writer::First, mark),
            ("2", mark) => (Writer::Second, mark),
            _ => return None,
        };
        Some(Period {
            id: u64::from_str_radix(id, 16).ok()?,
            writer,
            mark: mark.parse().ok()?,
        })
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(KEYWORD)?;
        for Period { id, writer, mark } in &self.0 {
            let writer = match writer {
                Writer::First => 1,
                Writer::Second => 2,
            };
            write!(f, " {id:x}:{writer}:{mark}")?;
        }
        Ok(())
    }
}
