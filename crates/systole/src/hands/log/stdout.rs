//! Standard output, for a person (`--log human`), the journal, or a program (`--log json`).

use super::line::{Line, severity, word};
use super::outlet::Target;
use crate::bridge::Level;
use crate::time::Local;
use std::io::{self, Write};

/// Logs to standard output, formatting each line with `spell`.
#[derive(Debug)]
pub struct Stdout {
    /// Lines of level debug are written too.
    pub debug: bool,
    pub spell: fn(&Line) -> String,
}

impl Target for Stdout {
    fn name(&self) -> String {
        "standard output".into()
    }

    fn write(&mut self, line: &Line) -> io::Result<()> {
        if line.level == Level::Debug && !self.debug {
            return Ok(());
        }
        let mut out = io::stdout().lock();
        out.write_all((self.spell)(line).as_bytes())?;
        out.flush()
    }
}

/// Is standard output the journal's stream? systemd names its device and inode in `JOURNAL_STREAM`.
pub fn is_journal() -> bool {
    let Some(told) = std::env::var("JOURNAL_STREAM").ok() else { return false };
    rustix::fs::fstat(io::stdout()).is_ok_and(|stat| told == format!("{}:{}", stat.st_dev, stat.st_ino))
}

/// `<6>text`
pub fn journal(line: &Line) -> String {
    format!("<{}>{}\n", severity(line.level), line.text)
}

/// Formats a line as `17:32:54 text`. Warnings and errors also show their level.
pub fn human(line: &Line, colour: bool) -> String {
    let stamp = Local::at(line.at_ms).time();
    let text =
        if line.level >= Level::Warn { format!("{}: {}", word(line.level), line.text) } else { line.text.clone() };
    let code = match line.level {
        _ if !colour => return format!("{stamp}  {text}\n"),
        Level::Debug => "2",
        Level::Info | Level::Notice => "0",
        Level::Warn => "33",
        Level::Error | Level::Crit => "1;31",
    };
    format!("\x1b[2m{stamp}\x1b[0m  \x1b[{code}m{text}\x1b[0m\n")
}
