//! Makes untrusted text safe for a log, a terminal or a message.

use std::fmt::Write as _;

/// A name as it has to be typed behind a command. Names hold no quotes.
pub fn quoted(name: &str) -> String {
    let dashes = if name.starts_with('-') { "-- " } else { "" };
    if name.contains(' ') { format!("{dashes}'{name}'") } else { format!("{dashes}{name}") }
}

/// `shop (and mail, www and 22 more)`: it fits every sentence that was written for one name.
pub fn several<'a>(mut names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let first = names.next().unwrap_or_default();
    let next = names.by_ref().take(2).collect::<Vec<_>>().join(", ");
    match names.len() {
        _ if next.is_empty() => first.to_owned(),
        0 => format!("{first} (and {next})"),
        more => format!("{first} (and {next} and {more} more)"),
    }
}

/// A sentence in which each word is replaced by what `name` gives for it: keys of groups by their names.
pub fn renamed<'a>(text: &'a str, name: impl Fn(&'a str) -> &'a str) -> String {
    let ends = |c: char| c.is_whitespace() || ",;()".contains(c);
    let word = |piece: &'a str| {
        // A key has colons in it, and a sentence may end one.
        let word = piece.trim_end_matches(|c| ends(c) || ":.".contains(c));
        [name(word), &piece[word.len()..]]
    };
    text.split_inclusive(ends).flat_map(word).collect()
}

/// The text with control characters and those that turn the direction of writing made visible, at most `max`
/// bytes: what came from a wire or a script must not forge lines, move a cursor or fill a disk.
pub fn clean(text: &str, max: usize) -> String {
    const MORE: &str = "...";
    let mut out = String::with_capacity(text.len().min(max));
    // Where to cut if the text turns out too long: after the last character that leaves room for the dots.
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
