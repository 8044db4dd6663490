//! Handles the free-text values of checks, of `expect=` and of lists of names, in which a comma or
//! quote may be intentional.

use crate::diagnostic::{Diagnostic, Severity, SourceText};
use crate::syntax::tokens::{SettingToken, name_and_value};
use crate::syntax::words::SourceWord;

/// The options that list names of files or volumes, which may contain any character.
pub(crate) const FREE_LISTS: [&str; 3] = ["exclude", "shared", "disposable"];

/// Returns the token's value. In free text, an ambiguous comma or quote is kept, with a warning.
pub(super) fn word(
    source: SourceText<'_>,
    token: &SettingToken,
    found: &mut Vec<Diagnostic>,
) -> SourceWord {
    let (message, fix) = match name_and_value(&token.word.text) {
        Some(("expect", value))
            if token.is_quoted() && !value.contains([' ', '\t', '"', '\'', ',']) =>
        {
            (
                "these quotes are part of the expected text, so the HTTP response must contain them",
                "remove the quotes. If they are intended, quote the whole value: expect='\"ok\"'",
            )
        }
        Some(("follow" | "needs" | "prefers" | "check" | "expect", _))
            if token.ends_in_comma() && !token.is_quoted() =>
        {
            (
                "the trailing comma is treated as part of this value",
                "remove the comma. If it is intended, put the value in quotes",
            )
        }
        _ => return token.word.clone(),
    };
    found.push(
        source
            .at(
                Severity::Warning,
                "literal-punctuation",
                &token.word.span,
                message,
            )
            .label(fix),
    );
    SourceWord {
        text: token.raw.clone(),
        ..token.word.clone()
    }
}

/// Warns of a list whose items have punctuation around them, and so match nothing. The items stay
/// as they are written, because a peer of a released version reads them so.
pub(super) fn list_warning(source: SourceText<'_>, word: &SourceWord) -> Option<Diagnostic> {
    let (name, list) = name_and_value(&word.text).filter(|(name, _)| FREE_LISTS.contains(name))?;
    let is_punctuation =
        |letter: char| letter.is_whitespace() || "\"'`“”„‘’‚«»{}[]".contains(letter);
    let items: Vec<&str> = list
        .split([',', ';'])
        .map(|item| item.trim_matches(is_punctuation))
        .filter(|item| !item.is_empty())
        .collect();
    let meant = items.join(",");
    if meant == list {
        return None;
    }

    let message = format!(
        "only commas separate the items of `{name}=`: these quotes, brackets, spaces or semicolons are treated as \
         part of the names"
    );
    let warning = source.at(
        Severity::Warning,
        "literal-punctuation",
        &word.span,
        message,
    );
    Some(warning.label(format!("write {}", list_setting(name, &meant))))
}

/// Spells a list option so that it is read as intended.
pub(crate) fn list_setting(name: &str, list: &str) -> String {
    if list.contains([' ', '\t']) {
        format!("{name}=\"{list}\"")
    } else {
        format!("{name}={list}")
    }
}

/// Builds the error for an invalid value, hiding arguments and any URL that contains credentials.
pub(super) fn bad_value(source: SourceText<'_>, word: &SourceWord, message: &str) -> Diagnostic {
    match name_and_value(&word.text) {
        Some((name, value)) if value.contains("://") && value.contains('@') => {
            let span = word.span.start..word.span.start;
            source.at_masked(
                Severity::Error,
                "bad-value",
                &span,
                format!("invalid URL in `{name}=`"),
            )
        }
        Some(("args", _)) => {
            let span = word.span.start..word.span.start;
            source.at_masked(Severity::Error, "bad-value", &span, "invalid `args=`")
        }
        _ => source.at(Severity::Error, "bad-value", &word.span, message),
    }
}
