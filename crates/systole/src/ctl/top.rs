//! `systole top`: the page of `status`, drawn again every second on the terminal.
//! Not here: what the page shows (status).

mod keys;

use super::client::{Client, Look};
use super::status;
use super::terminal;
use crate::exit;
use crate::paths::Paths;
use clap::Args;
use keys::Key;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use std::io::{IsTerminal, Write, stdin, stdout};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Hands gives up on heart after 2 s.
const WITHIN: Duration = Duration::from_secs(3);
/// Where a terminal does not say how large it is.
const USUAL: (usize, usize) = (80, 24);
/// A screen of its own, on which long lines are cut; and back to the one before.
const ENTER: &str = "\x1b[?1049h\x1b[?7l\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?7h\x1b[?1049l";

/// What `top` takes.
#[derive(Debug, Clone, Args)]
pub struct TopArgs {
    /// Seconds between two pictures
    #[arg(long, value_name = "SECONDS", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=3600))]
    every: u32,
    /// End after this many pictures [default: at the key q]
    #[arg(long, value_name = "TIMES", value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
}

/// `systole top`
pub fn run(arguments: &TopArgs, paths: &Paths) -> ExitCode {
    if !stdout().is_terminal() {
        eprintln!("systole: top draws on a terminal; for a file or a program: systole status, systole status --json");
        return ExitCode::from(exit::REFUSED);
    }
    let _screen = Screen::enter();
    let (mut drawn, mut first) = (0_u32, 0_usize);
    loop {
        let (text, next) = (picture(paths), Instant::now() + Duration::from_secs(arguments.every.into()));
        let mut room = draw(&text, &mut first);
        drawn = drawn.saturating_add(1);
        if arguments.count.is_some_and(|count| drawn >= count) {
            return ExitCode::SUCCESS;
        }
        while let Some(key) = next.checked_duration_since(Instant::now()).and_then(keys::next) {
            first = match key {
                Key::Quit => return ExitCode::SUCCESS,
                Key::Lines(by) => first.saturating_add_signed(by),
                Key::Pages(by) => first.saturating_add_signed(by * room.cast_signed()),
            };
            room = draw(&text, &mut first);
        }
    }
}

/// What is known now. A daemon that does not answer may be there again in the next moment.
fn picture(paths: &Paths) -> String {
    match Client::of(paths).within(WITHIN).ask(Look) {
        Ok(seen) => status::for_people(&seen, terminal::colour()),
        Err(why) => format!("systole: {why}\n"),
    }
}

/// Draws the verdict, and below it the other lines from `first` on, which is kept within the text. Gives how many of them fit.
fn draw(text: &str, first: &mut usize) -> usize {
    let (columns, rows) = terminal::size().unwrap_or(USUAL);
    let text = terminal::wrap(text, columns);
    let (others, room) = (text.lines().count().saturating_sub(1), rows.saturating_sub(2).max(1));
    *first = others.saturating_sub(room).min(*first);
    let mut out = String::from("\x1b[H");
    for line in text.lines().take(1).chain(text.lines().skip(1 + *first).take(room)) {
        // Erasing behind a full line would take its last letter.
        out.extend([line, if terminal::width(line) < columns { "\x1b[K" } else { "" }, "\r\n"]);
    }
    out += "\x1b[0m\x1b[J";
    if others > room {
        out += &format!("{}-{} of {others}: arrows scroll, q ends", *first + 1, *first + room);
    }
    let mut to = stdout().lock();
    // A terminal that is gone ends the next wait.
    let _ = to.write_all(out.as_bytes()).and_then(|()| to.flush());
    room
}

/// The terminal as it was before, given back when this is dropped.
struct Screen(Option<Termios>);

impl Screen {
    fn enter() -> Screen {
        let before = tcgetattr(stdin()).ok();
        if let Some(mut now) = before.clone() {
            // Keys are read one by one, Ctrl-C too: the screen has to be given back before the end.
            now.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG);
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
