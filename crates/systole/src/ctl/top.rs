//! `systole top`: the page of `status`, drawn again every second on the terminal.
//! Not here: what the page shows (status).

use super::client::{Client, Look};
use super::status;
use crate::exit;
use crate::paths::Paths;
use clap::Args;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use std::io::{IsTerminal, Read, Write, stdin, stdout};
use std::process::ExitCode;
use std::time::Duration;

/// Hands gives up on heart after 2 s.
const WITHIN: Duration = Duration::from_secs(3);
/// Where a terminal does not say how large it is.
const ROWS: usize = 24;
/// A screen of its own, on which long lines are cut; and back to the one before.
const ENTER: &str = "\x1b[?1049h\x1b[?7l\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?7h\x1b[?1049l";
/// Ctrl-C, Ctrl-D and escape.
const ENDS: [u8; 5] = [b'q', b'Q', 3, 4, 27];

/// What `top` takes.
#[derive(Debug, Clone, Args)]
pub struct TopArgs {
    /// Seconds between two pictures
    #[arg(long, value_name = "SECONDS", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=3600))]
    every: u32,
    /// End after so many pictures [default: at the key q]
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
    let mut drawn = 0_u32;
    loop {
        draw(&picture(paths));
        drawn = drawn.saturating_add(1);
        if arguments.count.is_some_and(|count| drawn >= count) || ended(arguments.every) {
            return ExitCode::SUCCESS;
        }
    }
}

/// What is known now. A daemon that does not answer may be there again in the next moment.
fn picture(paths: &Paths) -> String {
    match Client::of(paths).within(WITHIN).ask(Look) {
        Ok(seen) => status::for_people(&seen, status::colour()),
        Err(why) => format!("systole: {why}\n"),
    }
}

fn draw(text: &str) {
    let rows = tcgetwinsize(stdout()).map_or(ROWS, |size| usize::from(size.ws_row)).max(2);
    let mut out = String::from("\x1b[H");
    let lines: Vec<&str> = text.lines().collect();
    let shown = if lines.len() < rows { lines.len() } else { rows - 1 };
    for line in lines.iter().take(shown) {
        // The rest of a longer line of the picture before goes.
        out.extend([line, "\x1b[K\r\n"]);
    }
    out += "\x1b[J";
    if shown < lines.len() {
        out += &format!("... {} lines more: systole status", lines.len() - shown);
    }
    let mut to = stdout().lock();
    // A terminal that is gone ends the next wait.
    let _ = to.write_all(out.as_bytes()).and_then(|()| to.flush());
}

/// Waits for the next picture; true when somebody wants no more, or is gone.
fn ended(every: u32) -> bool {
    let input = stdin();
    let mut waiting = [PollFd::new(&input, PollFlags::IN)];
    let second = Timespec { tv_sec: every.into(), tv_nsec: 0 };
    match poll(&mut waiting, Some(&second)) {
        Ok(0) | Err(_) => false,
        Ok(_) => {
            let mut keys = [0; 16];
            let count = input.lock().read(&mut keys).unwrap_or(0);
            count == 0 || keys.iter().take(count).any(|key| ENDS.contains(key))
        }
    }
}

/// The terminal as it was before, given back when this is dropped.
struct Screen(Option<Termios>);

impl Screen {
    fn enter() -> Screen {
        let before = tcgetattr(stdin()).ok();
        if let Some(mut now) = before.clone() {
            // Keys are read one by one, Ctrl-C too: whoever ends gives the screen back first.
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
