//! Detects the terminal's colour support, encoding and size, and wraps text to fit.

use std::io::{IsTerminal, stdout};
use unicode_width::UnicodeWidthChar;

/// Returns true if standard output should use colour.
pub fn colour() -> bool {
    stdout().is_terminal()
        && std::env::var_os("NO_COLOR").is_none()
        && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Returns true if the locale uses UTF-8. Like `systemctl`, assumes so if no locale is set.
pub fn is_utf8() -> bool {
    let set = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(set);
    locale.is_none_or(|locale| locale.to_lowercase().replace('-', "").contains("utf8"))
}

/// Returns the columns and rows, or `None` for a pipe or a serial console of unknown size.
pub fn size() -> Option<(usize, usize)> {
    let size = rustix::termios::tcgetwinsize(stdout())
        .ok()
        .filter(|size| size.ws_col > 0)?;
    Some((size.ws_col.into(), size.ws_row.into()))
}

/// Wraps the text to the terminal's width. Piped output is not wrapped, so that `grep` sees whole
/// lines.
pub fn fit(text: &str) -> String {
    size().map_or_else(|| text.to_owned(), |(columns, _)| wrap(text, columns))
}

/// Returns each character with its display width, which is zero within colour sequences.
fn letters(text: &str) -> impl Iterator<Item = (char, usize)> {
    text.chars().scan(false, |in_colour, letter| {
        let hidden = *in_colour || letter == '\x1b';
        *in_colour = hidden && letter != 'm';
        Some((
            letter,
            if hidden {
                0
            } else {
                letter.width().unwrap_or(0)
            },
        ))
    })
}

/// Returns the display width of the text in columns.
pub fn width(text: &str) -> usize {
    letters(text).map(|(_, columns)| columns).sum()
}

/// Wraps long lines, preferably between cells (separated by two spaces) and otherwise between
/// words.
pub fn wrap(text: &str, columns: usize) -> String {
    let line = |line| {
        if width(line) <= columns {
            format!("{line}\n")
        } else {
            broken(line, columns) + "\n"
        }
    };
    text.lines().map(line).collect()
}

fn broken(line: &str, columns: usize) -> String {
    let indent = line.len() - line.trim_start().len();
    // Align continuation lines with the start of the last cell, if that leaves enough room.
    let last = line
        .rfind("  ")
        .map(|at| at + 2)
        .filter(|at| *at > indent && width(&line[..*at]) <= columns / 3);
    let (head, rest) = line.split_at(last.unwrap_or(indent));
    let hang = last.map_or(indent + 2, |_| width(head)).min(columns / 2);
    let mut out = head.to_owned();
    let mut used = width(head);
    let mut gap = "";
    let new_line = format!("\n{:hang$}", "");
    for cell in rest
        .split("  ")
        .map(str::trim)
        .filter(|cell| !cell.is_empty())
    {
        let whole = hang + width(cell) <= columns;
        for piece in cell.split(|letter| letter == ' ' && !whole) {
            let breaks = !gap.is_empty() && used + gap.len() + width(piece) > columns;
            out += if breaks { &new_line } else { gap };
            used = if breaks { hang } else { used + gap.len() };
            // Only a word that is longer than a line is cut.
            for (letter, takes) in letters(piece) {
                if used + takes > columns && takes > 0 {
                    out += &new_line;
                    used = hang;
                }
                out.push(letter);
                used += takes;
            }
            gap = " ";
        }
        gap = "  ";
    }
    out
}

#[cfg(test)]
#[test]
fn lines_break_between_cells_then_between_words() {
    for (line, wrapped) in [
        (
            "  shop     on alpha  at home",
            "  shop  on alpha\n    at home\n",
        ),
        (
            "  ! node beta is dead, or off",
            "  ! node beta is\n    dead, or off\n",
        ),
        (
            "3:12  beta takes the shop",
            "3:12  beta takes the\n      shop\n",
        ),
        (
            "\x1b[1;31m商店商店商店商店商店\x1b[0m x",
            "\x1b[1;31m商店商店商店商店商店\x1b[0m\n  x\n",
        ),
        (
            "IPaddr2::192.168.1.236/24",
            "IPaddr2::192.168.1.2\n  36/24\n",
        ),
    ] {
        assert_eq!(wrap(line, 20), wrapped);
        assert_eq!(
            wrap(line, 1).replace([' ', '\n'], ""),
            line.replace(' ', "")
        );
    }
}
