//! Runs the planner on a model of a node: from every sound state, with every result of each step,
//! a failure of each read, and a crash after each change. Every run must end in a sound state, so
//! the result holds for any number of crashes.

use super::Database::{MariaDb, PostgreSql};
use super::*;
use crate::markers::DataMarker::*;
use crate::replace::{self, DataStore};

/// The truth about the data, which the planner cannot see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    /// Missing, half deleted, half rewound or half copied.
    Torn,
    Behind,
    FarBehind,
    /// The extra commits were all waiting for the replica.
    Waiting,
    /// Some extra commits were confirmed, but look as if they were waiting.
    Confirmed,
    /// Some extra commits were confirmed, and the server can tell.
    VisiblyConfirmed,
    /// Commits that were made alone, in a part of the log that cannot be compared.
    Hidden,
    Foreign,
}
use Content::*;

impl Content {
    fn is_unique(self) -> bool {
        matches!(self, Confirmed | VisiblyConfirmed | Hidden | Foreign)
    }
}

/// A crash, or an error that ends the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Fault;

#[derive(Debug, Clone)]
struct Node {
    state: LocalState,
    content: Content,
    /// The alternative to take at each choice, and how many there are. The first is no fault.
    choices: Vec<(usize, usize)>,
    chosen: usize,
    copies: u32,
    kept: u32,
}

impl Node {
    fn has(&self, marker: DataMarker) -> bool {
        self.state.markers.has(marker)
    }

    /// Whether the markers tell the truth.
    fn is_sound(&self) -> bool {
        let is_mariadb = self.state.database == MariaDb;
        if self.has(Incomplete) {
            return match self.content {
                _ if is_mariadb => true,
                content if self.has(Rewound) => content == Behind,
                content => !content.is_unique() || self.has(Preserved),
            };
        }

        let is_flagged = self.state.overridden
            || self.has(Origin)
            || self.has(DataMarker::Standalone)
            || self.has(Preserved);
        match self.content {
            Torn => false,
            Hidden => is_flagged,
            Confirmed => is_flagged || self.has(Replica) || is_mariadb && !self.has(Unconfirmed),
            _ => true,
        }
    }

    fn choose<T: Copy>(&mut self, alternatives: &[T]) -> T {
        if self.chosen == self.choices.len() {
            self.choices.push((0, alternatives.len()));
        }
        self.chosen += 1;
        alternatives[self.choices[self.chosen - 1].0]
    }

    /// Checks the state that a crash at this point would leave.
    fn may_crash(&self) -> Result<(), Fault> {
        assert!(self.is_sound(), "the markers are wrong: {self:?}");
        Ok(())
    }

    fn overwrite(&mut self, content: Content) -> Result<(), Fault> {
        assert!(!self.content.is_unique(), "commits are lost: {self:?}");
        self.content = content;
        self.may_crash()
    }

    fn execute(&mut self, step: Step) -> Result<Outcome<Fault>, Fault> {
        let is_mariadb = self.state.database == MariaDb;
        if let Some(failure) = self.choose(&[
            None,
            Some(Err(Fault)),
            Some(Ok(Outcome::StartFailed(Fault))),
            Some(Ok(Outcome::Broken(Fault))),
            Some(Ok(Outcome::Failed(Fault))),
        ]) {
            return failure;
        }

        Ok(match (step, self.content) {
            (Step::Compare, Behind) => Outcome::Compared(LogRelation::Prefix),
            (Step::Compare, FarBehind | Hidden) => Outcome::Compared(LogRelation::OutOfReach),
            (Step::Compare, Torn | Foreign) => Outcome::Compared(LogRelation::Unrelated),
            (Step::Compare, VisiblyConfirmed) if !is_mariadb => Outcome::ConfirmedCommits,
            (Step::Compare, _) => {
                let rewindable = is_mariadb || self.choose(&[true, false]);
                Outcome::Compared(LogRelation::Diverged { rewindable })
            }
            (Step::Rewind(_), VisiblyConfirmed) if is_mariadb => Outcome::ConfirmedCommits,
            (Step::Rewind(_), _) => self.rewind()?,
            (Step::Follow, _) => self.follow()?,
        })
    }

    fn rewind(&mut self) -> Result<Outcome<Fault>, Fault> {
        if self.state.database == PostgreSql {
            self.clear(Rewound)?;
            self.set(Incomplete)?;
            self.overwrite(Torn)?;
        }
        if self.choose(&[false, true]) {
            return Ok(Outcome::Unusable);
        }

        self.overwrite(Behind)?;
        self.set(Rewound)?;
        Ok(Outcome::Rewound)
    }

    fn follow(&mut self) -> Result<Outcome<Fault>, Fault> {
        assert_eq!(self.content, Behind, "{self:?}");
        self.set(Replica)?;
        self.clear(Origin)?;
        self.clear(DataMarker::Standalone)?;

        let purged = Outcome::Compared(LogRelation::OutOfReach);
        let outcome = self.choose(&[Outcome::Following, Outcome::Unusable, purged]);
        if outcome == Outcome::Following {
            self.clear(Incomplete)?;
        }
        Ok(outcome)
    }

    fn rebuild(&mut self, old_data: &OldData) -> Result<(), Fault> {
        if self.state.database == MariaDb {
            self.set(Incomplete)?;
        }
        replace::retire(self, old_data)?;
        self.overwrite(Behind)?;
        self.copies += 1;
        replace::complete(self)?;

        assert_eq!(self.state.markers, MarkerSet::default().with(Replica, true));
        Ok(())
    }

    fn rejoin(&mut self) -> Result<(), Fault> {
        let markers = MarkerSet::load(|marker| self.choose(&[Ok(self.has(marker)), Err(Fault)]))?;
        let state = LocalState {
            markers,
            ..self.state
        };

        match RejoinPlanner::run(state, |step| self.execute(step))? {
            Conclusion::Following => Ok(()),
            Conclusion::Rebuild(old_data) => self.rebuild(&old_data),
            Conclusion::ReplaceBroken(_) => {
                assert!(!state.replaced_recently || markers.has(RebuildRequested));
                self.rebuild(&OldData::Preserve)
            }
            Conclusion::KeepsDiverging => Err(Fault),
        }
    }
}

impl DataStore for Node {
    type Error = Fault;

    fn set(&mut self, marker: DataMarker) -> Result<(), Fault> {
        self.state.markers = self.state.markers.with(marker, true);
        self.may_crash()
    }

    fn clear(&mut self, marker: DataMarker) -> Result<(), Fault> {
        self.state.markers = self.state.markers.with(marker, false);
        self.may_crash()
    }

    fn delete(&mut self, _: &SafeToDiscard) -> Result<(), Fault> {
        self.overwrite(Torn)
    }

    fn move_aside(&mut self, _: bool) -> Result<(), Fault> {
        self.content = Torn;
        self.kept += 1;
        self.clear(Preserved)
    }
}

fn sound_nodes() -> impl Iterator<Item = Node> {
    let contents = [
        Torn,
        Behind,
        FarBehind,
        Waiting,
        Confirmed,
        VisiblyConfirmed,
        Hidden,
        Foreign,
    ];
    let nodes = (0..16_u32 << DataMarker::ALL.len()).flat_map(move |mut bits| {
        let mut flag = || {
            let is_set = bits & 1 == 1;
            bits >>= 1;
            is_set
        };
        let state = LocalState {
            database: if flag() { MariaDb } else { PostgreSql },
            overridden: flag(),
            replaced_recently: flag(),
            set_aside: if flag() { ASIDE_MAX } else { ASIDE_MAX - 1 },
            markers: DataMarker::ALL
                .into_iter()
                .fold(MarkerSet::default(), |set, marker| set.with(marker, flag())),
        };
        contents.map(|content| Node {
            state,
            content,
            choices: Vec::new(),
            chosen: 0,
            copies: 0,
            kept: 0,
        })
    });
    nodes.filter(Node::is_sound)
}

#[test]
fn no_fault_or_crash_loses_a_confirmed_commit() {
    for start in sound_nodes() {
        let mut choices = Vec::new();
        loop {
            let mut node = Node {
                choices,
                ..start.clone()
            };
            if node.rejoin().is_ok() {
                assert!(node.content == Behind && !node.has(Incomplete), "{node:?}");
            }

            choices = node.choices;
            while choices
                .pop_if(|(taken, count)| *taken + 1 == *count)
                .is_some()
            {}
            let Some((taken, _)) = choices.last_mut() else {
                break;
            };
            *taken += 1;
        }
    }
}

#[test]
fn interrupted_setup_leaves_the_previous_data_protected() {
    for mut node in sound_nodes() {
        assert_eq!(node.rebuild(&OldData::Replace), Ok(()));
        assert_eq!(node.kept, 1);
    }
}

#[test]
fn without_faults_a_node_rejoins_in_the_cheapest_way() {
    for start in sound_nodes() {
        let mut node = start.clone();
        let is_requested = start.has(RebuildRequested);
        let may_keep =
            start.state.database == PostgreSql || start.state.set_aside < ASIDE_MAX || is_requested;
        if node.rejoin().is_err() {
            assert!(!may_keep, "{start:?}");
            continue;
        }
        assert!(may_keep || node.kept == 0, "{start:?}");
        if start.has(Incomplete) || start.has(Preserved) {
            continue;
        }

        let could_be = |content| {
            Node {
                content,
                ..start.clone()
            }
            .is_sound()
        };
        let expected = match start.content {
            Behind => (u32::from(is_requested), 0),
            Waiting if !could_be(Confirmed) => (u32::from(is_requested), 0),
            FarBehind if !could_be(Hidden) => (1, 0),
            _ => (1, 1),
        };
        assert_eq!((node.copies, node.kept), expected, "{start:?}");
    }
}
