//! Makes untrusted text safe for a log, a terminal or a message.

use std::fmt::Write as _;

/// Escapes control and bidirectional characters and truncates to `max` bytes, so that text from the
/// network or a script cannot forge lines, move the cursor or fill a disk.
pub fn clean(text: &str, max: usize) -> String {
    const MORE: &str = "...";
    let mut out = String::with_capacity(text.len().min(max));
    // Where to cut if the text turns out too long: after the last character that leaves room for
    // the dots.
    let mut cut = 0;
    for c in text.trim_end().chars() {
        match c {
            '\n' => out.push_str("\\n"),
            '\t' => out.push(' '),
            c if c.is_control()
                || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') =>
            {
                let _ = write!(out, "\\u{{{:x}}}", u32::from(c));
            }
            c => out.push(c),
        }
        if out.len() > max {
            out.truncate(cut);
            out.push_str(MORE);
            return out;
        }
        if out.len() + MORE.len() <= max {
            cut = out.len();
        }
    }
    out
}
