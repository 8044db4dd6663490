//! Keyboard input for `systole top`, with the key bindings of `less`.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::stdin;
use std::time::Duration;

const CTRL_C: u8 = 3;
const CTRL_D: u8 = 4;
const ESCAPE: u8 = 27;
/// How long to wait for the rest of an escape sequence, which a slow connection may delay.
const REST: Duration = Duration::from_millis(300);

/// The action bound to a key.
#[derive(Debug, PartialEq, Eq)]
pub enum KeyAction {
    Quit,
    /// Scroll down by this many lines; 0 for an unbound key.
    Lines(isize),
    Pages(isize),
}

/// Reads the next key, or returns `None` after the timeout.
pub fn next(timeout: Duration) -> Option<KeyAction> {
    Some(key(byte(timeout)?, std::iter::from_fn(|| byte(REST))))
}

/// Reads one byte. A closed terminal reads as Ctrl-D.
fn byte(timeout: Duration) -> Option<u8> {
    let input = stdin();
    let mut byte = [CTRL_D];
    let ready = poll(
        &mut [PollFd::new(&input, PollFlags::IN)],
        Some(&Timespec::try_from(timeout).ok()?),
    )
    .ok()?;
    (ready > 0).then(|| rustix::io::read(&input, &mut byte).map_or(CTRL_D, |_| byte[0]))
}

fn key(first: u8, mut rest: impl Iterator<Item = u8>) -> KeyAction {
    let mut sent = vec![first];
    if first == ESCAPE {
        sent.extend(
            rest.next()
                .map(|second| if second == b'O' { b'[' } else { second }),
        );
    }
    if sent == b"\x1b[" {
        for byte in rest {
            sent.push(byte);
            if !matches!(byte, b'0'..=b'9' | b';') {
                break;
            }
        }
    }
    match &sent[..] {
        [b'q' | b'Q' | CTRL_C | CTRL_D | ESCAPE] => KeyAction::Quit,
        b"k" | b"\x1b[A" => KeyAction::Lines(-1),
        b"j" | b"\x1b[B" => KeyAction::Lines(1),
        b"b" | b"\x1b[5~" => KeyAction::Pages(-1),
        b" " | b"\x1b[6~" => KeyAction::Pages(1),
        b"g" | b"\x1b[H" | b"\x1b[1~" => KeyAction::Lines(isize::MIN),
        b"G" | b"\x1b[F" | b"\x1b[4~" => KeyAction::Lines(isize::MAX),
        _ => KeyAction::Lines(0),
    }
}

#[cfg(test)]
#[test]
fn only_an_escape_that_stands_alone_ends() {
    // Down, up in application mode, page down, F2, Ctrl-left, escape.
    let mut typed = "\x1b[B\x1bOA\x1b[6~\x1bOQ\x1b[1;5D\x1b".bytes();
    let keys: Vec<KeyAction> =
        std::iter::from_fn(|| Some(key(typed.next()?, &mut typed))).collect();
    assert_eq!(
        keys,
        [
            KeyAction::Lines(1),
            KeyAction::Lines(-1),
            KeyAction::Pages(1),
            KeyAction::Lines(0),
            KeyAction::Lines(0),
            KeyAction::Quit
        ]
    );
}
