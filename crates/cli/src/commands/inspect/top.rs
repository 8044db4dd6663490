//! `systole top`: shows the detailed status full-screen and refreshes it periodically.

mod keys;

use crate::commands::client::{ControlClient, StatusQuery};
use crate::commands::status;
use crate::commands::terminal;
use clap::Args;
use keys::KeyAction;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use std::io::{IsTerminal, Write, stdin, stdout};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use systole_host::paths::Paths;
use systole_protocol::exit;

/// The timeout of a status query. It exceeds the 2 s for which the daemon itself waits for its
/// heart process to supply the status.
const WITHIN: Duration = Duration::from_secs(3);
/// The size assumed for a terminal that does not report one.
const DEFAULT_SIZE: (usize, usize) = (80, 24);
/// Escape sequences that enter and leave the alternate screen, with line wrapping and the cursor
/// turned off.
const ENTER: &str = "\x1b[?1049h\x1b[?7l\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?7h\x1b[?1049l";

/// Arguments of `systole top`.
#[derive(Debug, Clone, Args)]
pub struct TopArgs {
    /// The refresh interval
    #[arg(long, value_name = "SECONDS", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=3600))]
    every: u32,
    /// Exit after this many refreshes [default: when q is pressed]
    #[arg(long, value_name = "TIMES", value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
}

impl TopArgs {
    /// The defaults, for `systole status --watch`.
    pub const EVERY_SECOND: TopArgs = TopArgs {
        every: 1,
        count: None,
    };
}

/// Runs `systole top`.
pub fn run(arguments: &TopArgs, paths: &Paths) -> ExitCode {
    if !stdout().is_terminal() {
        eprintln!(
            "systole: top needs a terminal; in a script, use systole status or systole status --json"
        );
        return ExitCode::from(exit::REFUSED);
    }
    let _screen = Screen::enter();
    let mut drawn = 0_u32;
    let mut first = 0_usize;
    loop {
        let text = status_text(paths);
        let next = Instant::now() + Duration::from_secs(arguments.every.into());
        let mut room = draw(&text, &mut first);
        drawn = drawn.saturating_add(1);
        if arguments.count.is_some_and(|count| drawn >= count) {
            return ExitCode::SUCCESS;
        }
        while let Some(key) = next
            .checked_duration_since(Instant::now())
            .and_then(keys::next)
        {
            first = match key {
                KeyAction::Quit => return ExitCode::SUCCESS,
                KeyAction::Lines(by) => first.saturating_add_signed(by),
                KeyAction::Pages(by) => first.saturating_add_signed(by * room.cast_signed()),
            };
            room = draw(&text, &mut first);
        }
    }
}

/// Returns the current status, or the error. An error does not end `top`, because the daemon may
/// come back.
fn status_text(paths: &Paths) -> String {
    match ControlClient::of(paths).within(WITHIN).request(StatusQuery) {
        Ok(status_report) => status::render_for_top(&status_report, terminal::colour()),
        Err(why) => format!("systole: {why}\n"),
    }
}

/// Draws the first line (the cluster's health) and, below it, the remaining lines from the scroll
/// position `first`, which is clamped. Returns how many of the remaining lines fit.
fn draw(text: &str, first: &mut usize) -> usize {
    let (columns, rows) = terminal::size().unwrap_or(DEFAULT_SIZE);
    let text = terminal::wrap(text, columns);
    let others = text.lines().count().saturating_sub(1);
    let room = rows.saturating_sub(2).max(1);
    *first = others.saturating_sub(room).min(*first);
    let mut out = String::from("\x1b[H");
    for line in text
        .lines()
        .take(1)
        .chain(text.lines().skip(1 + *first).take(room))
    {
        // Erasing to the end of a full line would delete its last character.
        out.extend([
            line,
            if terminal::width(line) < columns {
                "\x1b[K"
            } else {
                ""
            },
            "\r\n",
        ]);
    }
    out += "\x1b[0m\x1b[J";
    if others > room {
        out += &format!(
            "{}-{} of {others}: arrows scroll, q quits",
            *first + 1,
            *first + room
        );
    }
    let mut to = stdout().lock();
    // If the terminal is gone, the next read of a key ends the program.
    let _ = to.write_all(out.as_bytes()).and_then(|()| to.flush());
    room
}

/// Restores the terminal's previous state on drop.
struct Screen(Option<Termios>);

impl Screen {
    fn enter() -> Screen {
        let before = tcgetattr(stdin()).ok();
        if let Some(mut now) = before.clone() {
            // Read keys unbuffered, including Ctrl-C, so that the terminal is restored before exit.
            now.local_modes
                .remove(LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG);
            let _ = tcsetattr(stdin(), OptionalActions::Now, &now);
        }
        print!("{ENTER}");
        Screen(before)
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        print!("{LEAVE}");
        let _ = stdout().flush();
        if let Some(before) = &self.0 {
            let _ = tcsetattr(stdin(), OptionalActions::Now, before);
        }
    }
}
