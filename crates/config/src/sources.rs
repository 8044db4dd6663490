//! The three files as they were found. Their text is wiped on drop, since one of them holds keys.
//! Not here: who reads them from disk (the program does).

use crate::diagnostic::{Diagnostic, FileKind, Severity};
use crate::{authkeys, text};
use std::fmt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// No file is longer: the largest real haresources has a thousand lines.
pub const FILE_MAX: usize = 1 << 18;

/// One file and what the system says about it.
#[derive(Clone, PartialEq, Eq)]
pub struct SourceFile {
    pub path: PathBuf,
    pub text: Zeroizing<Vec<u8>>,
    /// Permission bits (`st_mode & 0o7777`).
    pub mode: u32,
    pub uid: u32,
}

impl fmt::Debug for SourceFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SourceFile { path, text, mode, uid } = self;
        write!(f, "SourceFile({}, {} bytes, mode {mode:o}, uid {uid})", path.display(), text.len())
    }
}

/// A file that could not be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreadable {
    pub path: PathBuf,
    pub why: Why,
}

/// Why not.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Why {
    #[error("there is no such file")]
    Absent,
    #[error("permission denied")]
    Denied,
    #[error("it is a directory")]
    Directory,
    #[error("it is longer than {FILE_MAX} bytes")]
    TooLong,
    #[error("{0}")]
    Other(String),
}

/// All three.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sources {
    pub ha_cf: Result<SourceFile, Unreadable>,
    pub haresources: Result<SourceFile, Unreadable>,
    pub authkeys: Result<SourceFile, Unreadable>,
}

/// The file in its plain form; why there is none is told.
pub(crate) fn plain(
    source: &Result<SourceFile, Unreadable>,
    kind: FileKind,
    found: &mut Vec<Diagnostic>,
) -> Option<SourceFile> {
    let Unreadable { path, why } = match source {
        Ok(file) => return text::plain(file, kind, found),
        Err(unreadable) => unreadable,
    };
    let (code, what) = match why {
        Why::Absent => ("file-missing", "is missing"),
        _ => ("file-unreadable", "cannot be read"),
    };
    let message = format!("{} {what}: {why}", path.display());
    let diagnostic = Diagnostic::of_file(Severity::Error, code, kind, path, message);
    found.push(match (why, kind) {
        (Why::Absent, FileKind::HaCf) => {
            diagnostic.note("it names the nodes, the links and the times; the directory is chosen with --config-dir")
        }
        (Why::Absent, FileKind::Haresources) => diagnostic
            .note("it says which node runs what, the same on all nodes")
            .suggest("NODE IPaddr2::192.168.1.236/24/eth0:0 apache2"),
        (Why::Absent, FileKind::Authkeys) => diagnostic
            .note("it holds the key, the same on all nodes, and only root may read it (chmod 600)")
            .note(authkeys::MAKE_KEY)
            .suggest("auth 1\n1 sealed KEY"),
        (Why::Denied, _) => diagnostic.note("run this as root"),
        _ => diagnostic,
    });
    None
}

pub(crate) fn path_of(source: &Result<SourceFile, Unreadable>) -> &Path {
    match source {
        Ok(file) => &file.path,
        Err(unreadable) => &unreadable.path,
    }
}
