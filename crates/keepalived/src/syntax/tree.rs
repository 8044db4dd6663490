//! The result of parsing.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The limit for all files together, including the text that parameters expand to.
pub const MAX_BYTES: usize = 1 << 20;
/// The limit for the number of files and `include` patterns.
pub const MAX_FILES: usize = 1000;
/// The limit for nested includes, blocks and parameters.
pub const MAX_DEPTH: usize = 16;

/// A line of a file, counted from 1.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    pub file: Arc<Path>,
    pub line: usize,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file.display(), self.line)
    }
}

/// A keyword with its values, and the block that follows it.
#[derive(Debug, Clone)]
pub struct Directive {
    pub location: Location,
    /// The source text, without comments and braces.
    pub text: String,
    pub words: Vec<String>,
    pub block: Option<Vec<Directive>>,
}

impl Directive {
    /// Returns the first word.
    pub fn keyword(&self) -> &str {
        self.words.first().map_or("", String::as_str)
    }

    /// Returns the words after the keyword.
    pub fn values(&self) -> &[String] {
        self.words.get(1..).unwrap_or_default()
    }

    /// Returns the first word after the keyword, or an empty string.
    pub fn value(&self) -> &str {
        self.values().first().map_or("", String::as_str)
    }

    /// Returns the directives in the block.
    pub fn children(&self) -> &[Directive] {
        self.block.as_deref().unwrap_or_default()
    }
}

/// A line that the parser has handled itself, or could not handle.
#[derive(Debug)]
pub enum Remark {
    Included { pattern: String, files: usize },
    UnreadableInclude(ReadError),
    Parameter { name: String },
    Condition { config_id: String },
    Repetition,
    Template,
    UnmatchedBrace,
    UnclosedBlock,
}

/// A keepalived.conf with the files that it includes.
#[derive(Debug, Default)]
pub struct Document {
    pub directives: Vec<Directive>,
    pub remarks: Vec<(Location, Remark)>,
}

/// The reason why a configuration cannot be read at all.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("cannot read {}: {error}", path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{} is not a text file; check the path, and the `include` patterns in keepalived.conf", .0.display())]
    NotText(PathBuf),
    #[error("{}: the configuration exceeds 1 MiB, counting included files and expanded parameters. Check that no \
         `include` pattern matches unrelated files", .0.display())]
    TooLarge(PathBuf),
    #[error("{0}: more than {MAX_FILES} files are included; use a narrower pattern")]
    TooManyFiles(Location),
    #[error(
        "{0}: nested more than {MAX_DEPTH} levels deep; does a file or parameter include itself, or is a `}}` missing?"
    )]
    TooDeep(Location),
}
