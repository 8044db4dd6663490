//! What a command has found out, written as a whole.
//! Not here: what it says.

use std::io::{ErrorKind, Write as _};
use std::process::ExitCode;

/// The answer could not be written: an empty file must not pass for good news.
const UNWRITTEN: u8 = 74;

/// Writes it to standard output. `code`: the exit status, from which a closed pipe (`| head`) takes nothing.
pub fn tell(text: &str, code: u8) -> ExitCode {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            eprintln!("systole: cannot write the answer: {error}");
            ExitCode::from(UNWRITTEN)
        }
        _ => ExitCode::from(code),
    }
}

/// Says on standard error why the command has failed.
pub fn fail(code: u8, why: impl std::fmt::Display) -> ExitCode {
    eprintln!("systole: {why}");
    ExitCode::from(code)
}
