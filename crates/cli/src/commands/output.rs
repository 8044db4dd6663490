//! Writes the result or the error of a command.

use std::io::{ErrorKind, Write as _};
use std::process::ExitCode;

/// The exit status when the output cannot be written, so that an empty file is not mistaken for
/// success.
const UNWRITTEN: u8 = 74;

/// Writes the text to standard output and returns `code`. A closed pipe (`| head`) is not an error.
pub fn print(text: &str, code: u8) -> ExitCode {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            eprintln!("systole: cannot write the output: {error}");
            ExitCode::from(UNWRITTEN)
        }
        _ => ExitCode::from(code),
    }
}

/// Prints the error and its causes to standard error, and returns `code`.
pub fn fail(code: u8, why: impl std::fmt::Display) -> ExitCode {
    eprintln!("systole: {why:#}");
    ExitCode::from(code)
}
