//! Reads a pasted invitation from standard input.

use super::invitation::INPUT_MAX;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal, Read, stdin};

/// A paste with line breaks is complete after this pause.
const PASTE_PAUSE: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 300_000_000,
};
const CONTROL_D: u8 = 4;

/// Reads the text of an invitation from the terminal or a pipe.
pub fn read_invitation() -> io::Result<String> {
    let mut bytes = Vec::new();
    if stdin().is_terminal() {
        let original = tcgetattr(stdin())?;
        let mut unbuffered = original.clone();
        // In canonical mode, the kernel cuts a line off after 4,095 characters.
        unbuffered.local_modes -= LocalModes::ICANON;
        unbuffered.special_codes[SpecialCodeIndex::VMIN] = 1;
        tcsetattr(stdin(), OptionalActions::Now, &unbuffered)?;
        eprintln!("Paste the line from `systole init` or `systole invite`, and press Enter:");
        let result = read_paste(&mut bytes);
        // Discard unread input, so that no part of the key reaches the shell's history.
        tcsetattr(stdin(), OptionalActions::Flush, &original)?;
        result?;
    } else {
        stdin().take(INPUT_MAX as u64).read_to_end(&mut bytes)?;
    }
    // The line can also be found in a file that is not plain text, such as a saved web page.
    Ok(systole_config::plain_text(&bytes)
        .unwrap_or_else(|| String::from_utf8_lossy(&bytes).into_owned()))
}

fn read_paste(bytes: &mut Vec<u8>) -> io::Result<()> {
    let terminal = stdin();
    let mut buffer = [0_u8; 4096];
    while bytes.len() < INPUT_MAX {
        let length = rustix::io::read(&terminal, &mut buffer)?;
        bytes.extend(&buffer[..length]);
        if length == 0 || bytes.ends_with(&[CONTROL_D]) {
            break;
        }
        if bytes.ends_with(b"\n")
            && poll(
                &mut [PollFd::new(&terminal, PollFlags::IN)],
                Some(&PASTE_PAUSE),
            )? == 0
        {
            break;
        }
    }
    Ok(())
}
