//! Parses the mutant catalogue: text files in which each entry describes a deliberate bug and its
//! location.
//!
//! An entry consists of `key: value` lines. Blank lines separate entries, and `#` starts a comment:
//!
//! ```text
//! mutant: verdict-early
//! breaks: a peer is dead a keepalive before its dead time is over
//! file: crates/core/src/peer/receive.rs
//! at: if «silence >= limit» {
//! new: silence + timing.keepalive() >= limit
//! ```
//!
//! The text between « and » is one expression, or one statement with its semicolon, and `new`
//! replaces it. The text of `at` must occur exactly once in the file. White space and commas are
//! ignored, so that formatting does not matter.
//!
//! `judge: tests WORD`, `scenario WORD`, `seed NUMBER`, `data SEEDS`, `ready SEEDS`, `observer SEEDS` or `changes SEEDS`
//! names a check that is known to detect the mutant, and runs first. A mutant that violates no
//! simulator invariant needs `tests` or `scenario`.

use anyhow::{Result, bail};
use std::fmt;
use std::ops::Range;

/// A deliberate bug that is inserted into the code, to check that the tests detect it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mutant {
    pub name: String,
    /// A one-sentence description of the bug.
    pub breaks: String,
    /// Path below the workspace.
    pub file: String,
    /// The code to match, with the part to replace between « and ».
    pub at: String,
    pub new: String,
    pub judge: Option<MutantCheck>,
    /// The entry's first line number, starting at 1.
    pub line: usize,
}

/// A set of checks that may detect a mutant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MutantCheck {
    /// The unit tests of types, guard and core with this text in their names. `guard` also selects
    /// all tests of that crate.
    Tests(String),
    /// The scenarios with this word in their names.
    Scenarios(String),
    /// The simulator's invariants, on these seeds.
    Seeds(Range<u64>),
    /// The simulator's invariants, on this many clusters with replicas and fence devices.
    Data(u64),
    /// The simulator's invariants, on this many partly broken clusters.
    Ready(u64),
    /// The simulator's invariants, on this many restores and other accidents.
    Accidents(u64),
    /// The simulator's invariants, on this many series of configuration changes.
    Changes(u64),
    /// The observer's rules, on this many episodes.
    Observer(u64),
}

impl MutantCheck {
    fn read(text: &str) -> Option<MutantCheck> {
        match text.split_once(' ')? {
            ("tests", key) => Some(MutantCheck::Tests(key.to_owned())),
            ("scenario", key) => Some(MutantCheck::Scenarios(key.to_owned())),
            ("data", count) => count.parse().ok().map(MutantCheck::Data),
            ("ready", count) => count.parse().ok().map(MutantCheck::Ready),
            ("accidents", count) => count.parse().ok().map(MutantCheck::Accidents),
            ("changes", count) => count.parse().ok().map(MutantCheck::Changes),
            ("observer", count) => count.parse().ok().map(MutantCheck::Observer),
            ("seed", number) => number
                .parse()
                .ok()
                .map(|seed: u64| MutantCheck::Seeds(seed..seed.saturating_add(1))),
            _ => None,
        }
    }
}

/// A line number in the catalogue, and the error there.
pub type CatalogueErrorAt = (usize, CatalogueError);

/// A syntax error in the catalogue.
#[derive(Debug)]
pub enum CatalogueError {
    NotKeyValue,
    UnknownJudge,
    UnknownKey { key: String },
    DuplicateKey { key: String },
    MissingKey,
    DuplicateMutant { name: String },
}

impl fmt::Display for CatalogueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotKeyValue => f.write_str("expected `key: value`"),
            Self::UnknownJudge => f.write_str(
                "expected tests, scenario, seed, data, ready, changes or observer, followed by a value",
            ),
            Self::UnknownKey { key } => write!(
                f,
                "unknown key {key}; expected mutant, breaks, file, at, new or judge"
            ),
            Self::DuplicateKey { key } => write!(f, "duplicate key {key}"),
            Self::MissingKey => {
                f.write_str("an entry needs the keys mutant, breaks, file, at and new")
            }
            Self::DuplicateMutant { name } => write!(f, "duplicate mutant {name}"),
        }
    }
}

/// Reads one file of the catalogue.
///
/// # Errors
/// Returns the first syntax error.
pub fn read(text: &str) -> Result<Vec<Mutant>, CatalogueErrorAt> {
    let mut mutants = Vec::new();
    let mut current: Option<Mutant> = None;
    for (index, line) in text.lines().enumerate() {
        let number = index + 1;
        if line.trim().is_empty() {
            finish(current.take(), &mut mutants)?;
            continue;
        }
        if line.starts_with('#') {
            continue;
        }
        let Some((key, value)) = line.split_once(": ") else {
            return Err((number, CatalogueError::NotKeyValue));
        };
        let mutant = current.get_or_insert_with(|| Mutant {
            line: number,
            ..Mutant::default()
        });
        let field = match key {
            "mutant" => &mut mutant.name,
            "breaks" => &mut mutant.breaks,
            "file" => &mut mutant.file,
            "at" => &mut mutant.at,
            "new" => &mut mutant.new,
            "judge" => {
                let unknown = (number, CatalogueError::UnknownJudge);
                mutant.judge = Some(MutantCheck::read(value).ok_or(unknown)?);
                continue;
            }
            _ => {
                return Err((
                    number,
                    CatalogueError::UnknownKey {
                        key: key.to_owned(),
                    },
                ));
            }
        };
        if !field.is_empty() {
            return Err((
                number,
                CatalogueError::DuplicateKey {
                    key: key.to_owned(),
                },
            ));
        }
        value.clone_into(field);
    }
    finish(current, &mut mutants)?;
    Ok(mutants)
}

fn finish(mutant: Option<Mutant>, mutants: &mut Vec<Mutant>) -> Result<(), CatalogueErrorAt> {
    let Some(mutant) = mutant else { return Ok(()) };
    let fields = [
        &mutant.name,
        &mutant.breaks,
        &mutant.file,
        &mutant.at,
        &mutant.new,
    ];
    if fields.iter().any(|field| field.is_empty()) {
        return Err((mutant.line, CatalogueError::MissingKey));
    }
    if mutants
        .iter()
        .any(|other: &Mutant| other.name == mutant.name)
    {
        return Err((
            mutant.line,
            CatalogueError::DuplicateMutant { name: mutant.name },
        ));
    }
    mutants.push(mutant);
    Ok(())
}

/// Whether rustfmt may add or remove the character when it breaks a line.
fn is_layout(character: char) -> bool {
    character.is_ascii_whitespace() || character == ','
}

impl Mutant {
    /// Returns the byte range to replace in the text of the mutant's file.
    ///
    /// # Errors
    /// `at` marks no code, or does not match exactly once.
    pub fn locate(&self, text: &str) -> Result<Range<usize>> {
        let marked = self.at.split_once('«').and_then(|(before, rest)| {
            let (old, after) = rest.split_once('»')?;
            Some((before, old, after))
        });
        let Some((before, old, after)) = marked.filter(|(_, old, _)| !old.chars().all(is_layout))
        else {
            bail!("`at` marks nothing with « and »");
        };

        let offsets: Vec<usize> = (0..text.len())
            .filter(|&offset| !is_layout(text.as_bytes()[offset].into()))
            .collect();
        let code = text.replace(is_layout, "");
        let skipped = before.replace(is_layout, "").len();
        let length = old.replace(is_layout, "").len();
        let context = format!("{before}{old}{after}");
        let pattern = context.replace(is_layout, "");

        let mut found = code
            .match_indices(&pattern)
            .map(|(start, _)| start + skipped);
        match (found.next(), found.next()) {
            (Some(start), None) => Ok(offsets[start]..offsets[start + length - 1] + 1),
            (None, _) => bail!("{context:?} not found in {}", self.file),
            (Some(_), Some(_)) => bail!("{context:?} occurs more than once in {}", self.file),
        }
    }
}

#[cfg(test)]
mod tests {
    //! Tests for valid and invalid catalogue entries.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::{Mutant, MutantCheck, read};

    const ENTRY: &str =
        "mutant: early\nbreaks: it is early\nfile: a.rs\nat: if «a >= b» {\nnew: a > b\n";

    fn entry() -> Mutant {
        read(ENTRY).unwrap().remove(0)
    }

    #[test]
    fn entry_locates_the_marked_code() {
        let text = "fn f() { if a >= b { g() } }";
        assert_eq!(&text[entry().locate(text).unwrap()], "a >= b");
    }

    #[test]
    fn location_must_match_exactly_once() {
        assert!(
            entry()
                .locate("if a > b {")
                .unwrap_err()
                .to_string()
                .contains("not found")
        );
        assert!(
            entry()
                .locate("if a >= b {} if a >= b {}")
                .unwrap_err()
                .to_string()
                .contains("more than once")
        );
        let unmarked = Mutant {
            at: "if a >= b {".into(),
            ..entry()
        };
        assert!(
            unmarked
                .locate("if a >= b {")
                .unwrap_err()
                .to_string()
                .contains("marks nothing")
        );
    }

    #[test]
    fn a_judge_is_read_and_may_be_left_out() {
        let judged = format!(
            "# a remark\n{ENTRY}judge: tests old\n\n{}",
            ENTRY.replace("early", "late")
        );
        let mutants = read(&judged).unwrap();
        assert_eq!(
            (mutants.len(), &mutants[0].judge, &mutants[1].judge),
            (2, &Some(MutantCheck::Tests("old".into())), &None)
        );
        assert_eq!(MutantCheck::read("seed 7"), Some(MutantCheck::Seeds(7..8)));
        assert_eq!(read(&format!("{ENTRY}judge: nobody\n")).unwrap_err().0, 6);
    }

    #[test]
    fn syntax_errors_have_line_numbers() {
        assert_eq!(read(&ENTRY.replace("new: a > b\n", "")).unwrap_err().0, 1);
        assert_eq!(read(&format!("{ENTRY}new: c\n")).unwrap_err().0, 6);
        assert_eq!(read(&format!("{ENTRY}\n{ENTRY}")).unwrap_err().0, 7);
        assert_eq!(read("mutant early\n").unwrap_err().0, 1);
        assert_eq!(read("colour: red\n").unwrap_err().0, 1);
    }
}
