//! Makes untrusted text safe for a log, a terminal or a message.

pub use systole_types::util::text::clean;

/// Quotes a name for use as a shell argument. Names cannot contain quotes.
pub fn quoted(name: &str) -> String {
    let dashes = if name.starts_with('-') { "-- " } else { "" };
    if name.contains(' ') {
        format!("{dashes}'{name}'")
    } else {
        format!("{dashes}{name}")
    }
}

/// Formats names as `shop (and mail, www and 22 more)`, which fits any sentence written for a
/// single name.
pub fn several<'a>(mut names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let first = names.next().unwrap_or_default();
    let next = names.by_ref().take(2).collect::<Vec<_>>().join(", ");
    match names.len() {
        _ if next.is_empty() => first.to_owned(),
        0 => format!("{first} (and {next})"),
        more => format!("{first} (and {next} and {more} more)"),
    }
}

/// The shortest clause that can stand for a message, in bytes.
const CLAUSE_MIN: usize = 24;

/// Returns a message without its details and its advice.
pub fn first_clause(text: &str) -> &str {
    let ends = [": ", "; ", ". ", ", ", " ("]
        .into_iter()
        .flat_map(|end| text.match_indices(end));
    let end = ends.map(|(at, _)| at).filter(|at| *at >= CLAUSE_MIN).min();
    end.and_then(|end| text.get(..end)).unwrap_or(text)
}
