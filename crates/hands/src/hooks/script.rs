//! Decides whether an `rc.d` script may run. It must be writable only by root, and must not move
//! resources.

use super::STATUS;
use crate::notify::SCRIPT;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;
use systole_io::executable::trusted;

/// The most bytes of a script that are inspected.
const SIZE: u64 = 256 * 1024;

/// The programs with which Heartbeat's scripts moved resources. Calling one would bypass the
/// daemon's safety checks.
const RESOURCE_PROGRAMS: [&str; 9] = [
    "mach_down",
    "req_resource",
    "ResourceManager",
    "hb_standby",
    "hb_takeover",
    "hb_addnode",
    "hb_delnode",
    "ha_clustermsg",
    "harc",
];

/// Whether a script may run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScriptVerdict {
    Run,
    /// The script does not exist.
    Absent,
    /// The reason, as a phrase that follows "is not run:".
    Refused(String),
}

/// Checks the permissions and content of a script.
pub fn judge(path: &Path) -> ScriptVerdict {
    match trusted(path) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => return ScriptVerdict::Absent,
        Err(error) => return ScriptVerdict::Refused(error.to_string()),
    }
    let mut text = Vec::new();
    match File::open(path).and_then(|file| file.take(SIZE).read_to_end(&mut text)) {
        Err(error) => ScriptVerdict::Refused(format!("it cannot be read: {error}")),
        Ok(_) => match find_resource_program(&String::from_utf8_lossy(&text)) {
            None => ScriptVerdict::Run,
            Some(word) => ScriptVerdict::Refused(format!(
                "it calls {word}, which would move resources without systoled knowing. Remove that call from \
                 the script"
            )),
        },
    }
}

/// Returns the first of Heartbeat's resource-moving programs that the script mentions outside its
/// comments.
fn find_resource_program(text: &str) -> Option<&'static str> {
    text.lines().find_map(|line| {
        let mut words = code(line).split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
        words.find_map(|word| RESOURCE_PROGRAMS.into_iter().find(|act| *act == word))
    })
}

/// The part of a line before its comment: a `#` at the start of a word.
fn code(line: &str) -> &str {
    let mut before = ' ';
    for (at, c) in line.char_indices() {
        if c == '#' && before.is_whitespace() {
            return line.get(..at).unwrap_or_default();
        }
        before = c;
    }
    line
}

/// Returns the sorted names of the executable scripts in `directory` that Systole never runs.
pub fn unused(directory: &Path) -> Vec<String> {
    use std::os::unix::fs::PermissionsExt;
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let runs = |entry: &std::fs::DirEntry| {
        std::fs::metadata(entry.path())
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    let names = entries
        .filter(runs)
        .filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names
        .filter(|name| name != STATUS && name != SCRIPT)
        .collect();
    names.sort();
    names
}

/// Explains why a script with this name is never run, as a phrase that follows "is not run:".
pub fn why_unused(name: &str) -> String {
    match name {
        "ip-request" | "ip-request-resp" | "hb_takeover" | "ask_resources" => {
            "Heartbeat used it to move resources, which systoled does itself".to_owned()
        }
        _ => format!("only rc.d/{STATUS} and rc.d/{SCRIPT} are supported"),
    }
}
