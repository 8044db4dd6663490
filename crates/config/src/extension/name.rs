//! `#@ name=shop`, `#@ name=Büro Süd`, `#@ name="Web shop"`: what people call a group.
//! Not here: which group a word means (called.rs).

use super::table::{self, Place};
use crate::diagnostic::{Diagnostic, Page, Severity};
use crate::words::Word;
use std::iter::Peekable;

pub(super) const WORD: &str = "name=";
const LETTERS_MAX: usize = 64;

/// Reads the name that begins in `first`. It ends at its closing quote, or else before the next `#@` word. After `#@?` (`maybe`)
/// any word may be one of a later version, so blanks need quotes there.
pub(super) fn read<'w>(
    page: Page<'_>,
    first: &Word,
    rest: &mut Peekable<impl Iterator<Item = &'w Word>>,
    maybe: bool,
    found: &mut Vec<Diagnostic>,
) -> Option<String> {
    let (mut name, mut span) = (first.text.strip_prefix(WORD)?.to_owned(), first.span.clone());
    let quote = name.chars().next().filter(|letter| matches!(letter, '"' | '\''));
    let unquoted = |name: &str| Some(name.strip_prefix(quote?)?.strip_suffix(quote?)?.to_owned());
    let is_part = |word: &str| !maybe && !word.contains(['=', ':']) && table::find(Place::Group, word).is_none();
    while let Some(word) =
        rest.next_if(|word| if quote.is_some() { unquoted(&name).is_none() } else { is_part(&word.text) })
    {
        name.extend([" ", &word.text]);
        span.end = word.span.end;
    }
    let closed = unquoted(&name);
    let name = closed.as_ref().unwrap_or(&name).trim();
    // Some editors write an accent as a mark of its own.
    let allowed =
        |letter: &char| letter.is_alphanumeric() || matches!(letter, ' ' | '.' | '_' | '-' | '\u{300}'..='\u{36f}');
    let message = match name.chars().find(|letter| !allowed(letter)) {
        _ if quote.is_some() && closed.is_none() => "the name lacks its closing quote".to_owned(),
        Some('?') => "the name holds `?`, or the file is not saved as UTF-8".to_owned(),
        Some(letter) => format!("a name cannot hold `{letter}`"),
        None if name.is_empty() => "`name=` gives no name".to_owned(),
        None if name.chars().count() > LETTERS_MAX => "the name is too long".to_owned(),
        None => return Some(name.to_owned()),
    };
    let diagnostic = page.at(Severity::Error, "bad-group-name", &span, message);
    found.push(diagnostic.label(format!("letters, digits, blanks, `.`, `_` and `-`, at most {LETTERS_MAX}")));
    None
}
