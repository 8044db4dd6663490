//! Shows the phase and progress of a rehearsal on one line of a terminal. The line is cleared
//! afterwards.

use std::cell::Cell;
use std::fs::File;
use std::io::{IsTerminal, Write};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// The shortest time between two updates of the count.
const UPDATE_EVERY: Duration = Duration::from_millis(200);

/// The destination of progress lines. The default shows nothing.
#[derive(Default)]
pub(super) struct ProgressLine {
    terminal: Option<File>,
}

/// A phase that is shown until this value is dropped.
pub(super) struct ProgressPhase<'a>(&'a ProgressLine);

impl ProgressLine {
    pub(super) fn on_stderr() -> ProgressLine {
        ProgressLine::on(&std::io::stderr())
    }

    /// Shows nothing unless `output` is a terminal.
    pub(super) fn on(output: &impl AsFd) -> ProgressLine {
        let terminal = Some(output.as_fd()).filter(IsTerminal::is_terminal);
        ProgressLine {
            terminal: terminal
                .and_then(|fd| fd.try_clone_to_owned().ok())
                .map(File::from),
        }
    }

    pub(super) fn phase(&self, name: &str) -> ProgressPhase<'_> {
        self.show(&format!("{name} ..."));
        ProgressPhase(self)
    }

    /// Begins a phase, and returns a callback that takes the number of finished steps and the
    /// total.
    pub(super) fn counted(&self, name: &'static str) -> impl Fn(usize, usize) {
        let phase = self.phase(name);
        let updated = Cell::new(None::<Instant>);
        move |done, all| {
            if updated.get().is_none_or(|at| at.elapsed() >= UPDATE_EVERY) {
                updated.set(Some(Instant::now()));
                phase.show(&format!("{name}: {done} of {all}"));
            }
        }
    }

    fn show(&self, line: &str) {
        if let Some(mut terminal) = self.terminal.as_ref() {
            // A terminal that is gone is no reason to stop the rehearsal.
            drop(terminal.write_all(format!("\r\x1b[K{line}").as_bytes()));
        }
    }
}

impl ProgressPhase<'_> {
    /// Shows a progress line. This is a method so that a closure calling it captures the whole
    /// `ProgressPhase`, not just its field.
    fn show(&self, line: &str) {
        self.0.show(line);
    }
}

impl Drop for ProgressPhase<'_> {
    fn drop(&mut self) {
        self.show("");
    }
}
