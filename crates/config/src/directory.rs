//! The directory of the three files: who may change it, and whether another one holds files that nobody reads.
//! Not here: the files.

use crate::diagnostic::{Diagnostic, FileKind, Severity};
use crate::surroundings::Surroundings;
use std::path::Path;

pub(crate) fn check(authkeys: &Path, around: &Surroundings, found: &mut Vec<Diagnostic>) {
    let read = authkeys.parent().unwrap_or(authkeys);
    found.extend(around.unread.iter().map(|path| unread(path, read)));
    owned(authkeys, around, found);
}

/// A user who may write to the directory can replace these files.
fn owned(authkeys: &Path, around: &Surroundings, found: &mut Vec<Diagnostic>) {
    let (Some(facts), Some(path)) = (around.directory, authkeys.parent()) else { return };
    let mut report = |code, message: String, cure: String| {
        let diagnostic = Diagnostic::of_file(Severity::Warning, code, FileKind::Authkeys, authkeys, message);
        found.push(diagnostic.note(cure));
    };
    let shown = path.display();
    if facts.mode & 0o022 != 0 {
        let message = format!("others may put files of their own into {shown}; root runs what they name");
        report("directory-writable", message, format!("chmod go-w {shown}"));
    }
    if facts.uid != 0 && facts.uid != around.my_uid {
        let message = format!("{shown} belongs to user {}, who may replace the files in it", facts.uid);
        report("directory-owner", message, format!("chown root {shown}"));
    }
}

/// Two directories hold files of one name: somebody may be editing the wrong one.
fn unread(path: &Path, read: &Path) -> Diagnostic {
    let kind = match path.file_name().and_then(|name| name.to_str()) {
        Some("haresources") => FileKind::Haresources,
        Some("authkeys") => FileKind::Authkeys,
        _ => FileKind::HaCf,
    };
    let (read, other) = (read.display(), path.parent().unwrap_or(path).display());
    let message =
        format!("{} is not read: the files in force are those of {read}, which say something else", path.display());
    Diagnostic::of_file(Severity::Warning, "file-not-read", kind, path, message)
        .note(format!("move into {read} what is right, remove {other}, then: ln -s {read} {other}"))
}
