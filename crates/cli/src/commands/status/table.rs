//! ANSI colours and aligned columns for the status.

use crate::commands::terminal::width;
use std::fmt::Write as _;
use systole_protocol::text::clean;

/// The ANSI code for a healthy state.
pub const GREEN: &str = "32";
/// The ANSI code for a warning.
pub const YELLOW: &str = "33";
/// The ANSI code for a failure: bold red.
pub const RED: &str = "1;31";
/// The ANSI code for emphasis.
pub const BOLD: &str = "1";
/// The ANSI code for secondary text.
pub const DIM: &str = "2";

/// A cell: its text and its colour, empty for none.
pub type TableCell = (String, &'static str);

/// Creates a cell, escaping control characters.
pub fn plain(text: &str, tone: &'static str) -> TableCell {
    (clean(text, 200), tone)
}

/// Appends a heading and aligned rows, or nothing if there are no rows.
pub fn table(out: &mut String, title: &str, rows: Vec<Vec<TableCell>>, colour: bool) {
    if !rows.is_empty() {
        let _ = writeln!(out, "\n{}", paint(title, BOLD, colour));
        out.extend(aligned(&rows, colour));
    }
}

/// Returns one line for each row, with the columns aligned.
pub fn aligned(rows: &[Vec<TableCell>], colour: bool) -> impl Iterator<Item = String> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widest = |n: usize| {
        rows.iter()
            .filter_map(|row| row.get(n))
            .map(|(text, _)| width(text))
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns).map(widest).collect();
    rows.iter().map(move |row| {
        let mut line = String::new();
        for ((text, tone), room) in row.iter().zip(&widths).filter(|(_, room)| **room > 0) {
            let _ = write!(
                line,
                "  {}{}",
                paint(text, tone, colour),
                " ".repeat(room - width(text))
            );
        }
        format!("{}\n", line.trim_end())
    })
}

/// Wraps the text in an ANSI style if `colour` is true.
pub fn paint(text: &str, tone: &str, colour: bool) -> String {
    if colour && !tone.is_empty() && !text.is_empty() {
        format!("\x1b[{tone}m{text}\x1b[0m")
    } else {
        text.to_owned()
    }
}
