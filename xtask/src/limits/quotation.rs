//! Keeps the values current that other pages quote from the page of timers and limits.
//!
//! A quotation is a link to that page whose title is a part of exactly one row, and whose text is the
//! value: `[10 s](limits.md#services "new service must stay up")`.

use anyhow::{Context, Result, bail};

/// The beginning of a quotation's target.
const TARGET: &str = "](limits.md#";

/// Returns whether the file is a page of the manual, and so may quote values.
pub fn is_manual_page(path: &str) -> bool {
    path.strip_prefix("docs/")
        .is_some_and(|name| name.ends_with(".md") && !name.contains('/'))
}

/// Gives each quotation in `text` the value that its row has in `limits`.
///
/// # Errors
/// A link to a section of the limits has no title, or its title does not name exactly one row.
pub fn update(text: &str, limits: &str) -> Result<String> {
    let mut updated = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(TARGET) {
        let (sentence, shown) = before.rsplit_once('[').context("a link has no text")?;
        let (target, after) = after.split_once(')').context("a link is not closed")?;
        let Some((_, title)) = target.split_once(' ') else {
            bail!("the link \"{shown}\" hides its value");
        };

        let value = value_of(title.trim_matches('"'), limits)?;
        updated += &format!("{sentence}[{value}{TARGET}{target})");
        rest = after;
    }
    Ok(updated + rest)
}

fn value_of<'a>(title: &str, limits: &'a str) -> Result<&'a str> {
    let mut values = Vec::new();
    for row in limits.lines() {
        if let ["", label, value, ""] = row.split('|').collect::<Vec<_>>()[..]
            && label.contains(title)
        {
            values.push(value.trim());
        }
    }
    match values[..] {
        [value] => Ok(value),
        _ => bail!("\"{title}\" is part of {} rows", values.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::update;

    const LIMITS: &str = "| A hook may run for | 1 min |\n| A check may run for | 5 s |\n";

    #[test]
    fn quotation_gets_the_value_of_its_row() -> anyhow::Result<()> {
        let page = |value: &str| {
            format!("A [hook](a.md) has [{value}](limits.md#b \"hook may\"); see [all](limits.md).")
        };
        assert_eq!(update(&page("30 s"), LIMITS)?, page("1 min"));
        Ok(())
    }

    #[test]
    fn link_that_names_no_single_row_is_an_error() {
        for page in [
            "[a while](limits.md#services)",
            "[5 s](limits.md#services \"may run\")",
            "[5 s](limits.md#services \"a probe\")",
        ] {
            assert!(update(page, LIMITS).is_err(), "{page}");
        }
    }
}
