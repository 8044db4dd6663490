//! The process through which the daemon uses a mounted witness directory. It answers the requests of
//! the script in `shell`, with the same operations in the same order. The script starts nine programs
//! for each test of the store, which costs more than all else that an idle node does.
//!
//! It is a process and no thread, because only a process can be killed when the mount hangs.

use super::shell::{DIRECTORY, NOT_ATOMIC, READY};
use super::{ALONE, KEPT, is_digits};
use crate::process::isolated_command;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::path::Path;
use std::process::ExitCode;
use systole_io::files::{self, FileError};
use tokio::process::Command;

/// The first argument that makes `systoled` run [`main`]. The second is the directory.
pub const ARGUMENT: &str = "witness-directory";
const MARK: &str = "mark.";
/// The file that has the content of an entry.
const CONTENT: &str = "by";

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("{0}; is it mounted?")]
    Unreachable(FileError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{NOT_ATOMIC}")]
    NotAtomic,
    #[error("the request to the witness directory is malformed")]
    Malformed,
}

/// The line `VERB NUMBER WORD [TEXT]`.
#[derive(Debug)]
struct DirectoryRequest<'a> {
    /// How the names of the sequence begin.
    prefix: String,
    creates: bool,
    number: &'a str,
    word: &'a str,
    text: &'a str,
}

/// Returns the command that starts the helper from this executable, even if its file was replaced.
pub(super) fn command(directory: &str) -> Command {
    let mut command = isolated_command("/proc/self/exe");
    command.arg0("systoled").args([ARGUMENT, directory]);
    command
}

/// Answers the requests on standard input until that ends.
pub fn main(directory: &Path) -> ExitCode {
    // The process was started as /proc/self/exe, so `top` would show it as "exe".
    let _ = rustix::thread::set_name(c"systole-store");
    match serve(directory) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn serve(directory: &Path) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(format!("{DIRECTORY}{}\n{READY}\n", directory.display()).as_bytes())?;

    for line in io::stdin().lock().lines() {
        let answer = answer(directory, &line?).unwrap_or_else(|error| error.to_string());
        // Between requests, the directory can be unmounted.
        std::env::set_current_dir("/")?;
        output.write_all(format!("{answer}\n.\n").as_bytes())?;
    }
    Ok(())
}

fn answer(directory: &Path, line: &str) -> Result<String, RequestError> {
    let request = DirectoryRequest::parse(line).ok_or(RequestError::Malformed)?;
    // The whole request then sees one file system, even if that is unmounted meanwhile.
    std::env::set_current_dir(directory)
        .map_err(|error| RequestError::Unreachable(FileError::new("enter", directory, error)))?;

    let result = if request.creates {
        request.create()
    } else {
        request.look()
    };
    // Old entries are removed after a failure too, because a full disk may need their space.
    let listing = request.list();
    result.and(listing)
}

impl DirectoryRequest<'_> {
    fn parse(line: &str) -> Option<DirectoryRequest<'_>> {
        let mut words = line.splitn(4, ' ');
        let (verb, number, word) = (words.next()?, words.next()?, words.next()?);
        let prefix = match verb.strip_prefix("right.") {
            Some(sequence) if is_digits(sequence) => format!("{verb}."),
            None if matches!(verb, "look" | "create") => String::new(),
            _ => return None,
        };
        (is_digits(number) && is_digits(word)).then_some(DirectoryRequest {
            prefix,
            creates: verb != "look",
            number,
            word,
            text: words.next().unwrap_or_default(),
        })
    }

    /// Creates the entry unless it exists.
    fn create(&self) -> Result<(), RequestError> {
        let entry = format!("{}{}", self.prefix, self.number);
        match create_directory(&entry) {
            Ok(()) => write_content(&entry, &format!("{} {}\n", self.word, self.text))?,
            Err(_) if Path::new(&entry).is_dir() => self.refresh_listing()?,
            Err(error) => return Err(error.into()),
        }

        if self.text.ends_with(ALONE) {
            let parts = [&format!("{entry}/{CONTENT}"), &entry, "."];
            // Not every file system can sync a directory.
            if parts.into_iter().try_for_each(files::sync).is_err() {
                rustix::fs::sync();
            }
        }
        Ok(())
    }

    /// Only a write makes sshfs forget its cached listing.
    fn refresh_listing(&self) -> Result<(), FileError> {
        let trial = format!("try.{}", self.word);
        // A full or read-only store can still be read. `look` reports it.
        if fs::create_dir(&trial).is_err() {
            return Ok(());
        }
        fs::remove_dir(&trial).map_err(|error| FileError::new("remove", &trial, error))
    }

    /// Tests that a name can be created only once, and gives a new store its ID.
    fn look(&self) -> Result<(), RequestError> {
        let trial = format!("try.{}", self.number);
        files::remove_tree(&trial)?;
        create_directory(&trial)?;
        let is_atomic = fs::create_dir(&trial).is_err();
        let written = write_content(&trial, &format!("{}\n", self.word));
        let removed = files::remove_tree(&trial);
        if !is_atomic {
            return Err(RequestError::NotAtomic);
        }
        written.and(removed)?;

        let names = sorted_names()?;
        let marks = numbers(&names, MARK);
        let is_directory = |mark| Path::new(&format!("{MARK}{mark}")).is_dir();
        if !marks.first().is_some_and(is_directory) {
            create_directory(&format!("{MARK}{}", self.word))?;
        }
        Ok(())
    }

    /// Removes the old entries, and returns `= MARK NEWEST CONTENT`. A dash stands for a missing name.
    fn list(&self) -> Result<String, RequestError> {
        let names = sorted_names()?;
        let marks = numbers(&names, MARK);
        let mark = marks.first().unwrap_or(&"-");

        let entries = numbers(&names, &self.prefix);
        for old in entries.iter().take(entries.len().saturating_sub(KEPT)) {
            // The peer may be removing it too, and the next request tries again.
            let _ = files::remove_tree(format!("{}{old}", self.prefix));
        }

        let Some(newest) = entries.last() else {
            return Ok(format!("= {MARK}{mark} -"));
        };
        let content = read_content(&format!("{}{newest}", self.prefix))?;
        Ok(format!("= {MARK}{mark} {newest} {content}"))
    }
}

fn create_directory(name: &str) -> Result<(), FileError> {
    fs::create_dir(name).map_err(|error| FileError::new("create", name, error))
}

fn write_content(entry: &str, content: &str) -> Result<(), FileError> {
    let path = Path::new(entry).join(CONTENT);
    fs::write(&path, content).map_err(|error| FileError::new("write", &path, error))
}

/// Returns the first line. An entry has none until its creator has written it, and the client counts
/// such an entry against this node.
fn read_content(entry: &str) -> Result<String, FileError> {
    let path = Path::new(entry).join(CONTENT);
    let mut line = Vec::new();
    match File::open(&path).and_then(|file| BufReader::new(file).read_until(b'\n', &mut line)) {
        Ok(_) => Ok(String::from_utf8_lossy(&line).trim().to_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(FileError::new("read", &path, error)),
    }
}

fn sorted_names() -> Result<Vec<String>, FileError> {
    let failed = |error| FileError::new("list", "the witness directory", error);
    let mut names = Vec::new();
    for entry in fs::read_dir(".").map_err(failed)? {
        names.extend(entry.map_err(failed)?.file_name().into_string());
    }
    names.sort_unstable();
    Ok(names)
}

/// Selects the names that consist of `prefix` and twelve digits, and returns those digits.
fn numbers<'a>(names: &'a [String], prefix: &str) -> Vec<&'a str> {
    let endings = names.iter().filter_map(|name| name.strip_prefix(prefix));
    endings.filter(|ending| is_digits(ending)).collect()
}
