//! `cargo xtask limits`: generates the manual's page of timers and limits from the code's constants.
//!
//! The template is the page itself, with a placeholder for each value. `{core/peer/fencing FENCE_DELAY}`
//! names a constant in the module `peer/fencing` of the crate `core`. A constant that is no
//! `Duration` may have a unit as a third word: `bytes`, `ms` or `s`. Other pages quote those values.

pub mod quotation;
mod value;

use crate::tidy::SourceTree;
use anyhow::{Context, Result, bail};
use std::path::Path;
use std::process::ExitCode;

/// The path of the page, relative to the workspace root.
pub const PAGE: &str = "docs/limits.md";
/// The path of its template.
pub const TEMPLATE: &str = "xtask/limits-template";

/// Rewrites the page, and the values that other pages quote from it.
///
/// # Errors
/// A file cannot be read or written, a placeholder names no constant, or a quotation no row.
pub fn main(root: &Path) -> Result<ExitCode> {
    let read = |path: &str| {
        std::fs::read_to_string(root.join(path)).with_context(|| format!("cannot read {path}"))
    };
    let page = render(&read(TEMPLATE)?, read)?;
    std::fs::write(root.join(PAGE), &page).with_context(|| format!("cannot write {PAGE}"))?;

    for file in SourceTree::read(root)?.files {
        let path = file.path;
        if !quotation::is_manual_page(&path) {
            continue;
        }
        let text = quotation::update(&file.text, &page).with_context(|| path.clone())?;
        if text != file.text {
            std::fs::write(root.join(&path), text)
                .with_context(|| format!("cannot write {path}"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Replaces each placeholder by its value. `read` returns the text of a file of the workspace.
///
/// # Errors
/// A placeholder is malformed, or names no constant whose value can be computed.
pub fn render(template: &str, read: impl Fn(&str) -> Result<String>) -> Result<String> {
    let mut page = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once('{') {
        let (placeholder, after) = after.split_once('}').context("a `{` is not closed")?;
        let value = resolve(placeholder, &read).with_context(|| format!("{{{placeholder}}}"))?;
        page += before;
        page += &value;
        rest = after;
    }
    Ok(page + rest)
}

fn resolve(placeholder: &str, read: impl Fn(&str) -> Result<String>) -> Result<String> {
    let (place, name, unit) = match placeholder.split(' ').collect::<Vec<_>>()[..] {
        [place, name] => (place, name, None),
        [place, name, unit] => (place, name, Some(unit)),
        _ => bail!("expected CRATE/MODULE, the name of a constant, and perhaps a unit"),
    };
    let (package, module) = place.split_once('/').context("expected CRATE/MODULE")?;
    let file = read(&format!("crates/{package}/src/{module}.rs"))?;
    let code = file.split("\nmod tests {").next().unwrap_or_default();

    let declaration = format!("const {name}: ");
    let [_, definition] = code.split(&declaration).collect::<Vec<_>>()[..] else {
        bail!("the file must define exactly one constant of that name");
    };
    let statement = definition.split(';').next().unwrap_or_default();
    let (_, expression) = statement.split_once('=').context("it has no value")?;
    value::format(expression.trim(), unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(template: &str) -> Result<String> {
        render(template, |path| {
            assert_eq!(path, "crates/core/src/peer/fencing.rs");
            let code = "const DELAY: Duration = Duration::from_secs(5);\n\
                        const LONG_DELAY: u64 =\n    60;\nconst TWICE: u8 = 1;\nconst TWICE: u8 = 2;\n\
                        mod tests { const IN_TEST: u8 = 3; }";
            Ok(code.to_owned())
        })
    }

    #[test]
    fn placeholders_become_the_values_of_their_constants() -> Result<()> {
        let page = rendered("| {core/peer/fencing DELAY} | {core/peer/fencing LONG_DELAY s} |")?;
        assert_eq!(page, "| 5 s | 1 min |");
        Ok(())
    }

    #[test]
    fn placeholder_without_exactly_one_constant_is_an_error() {
        for template in [
            "{core/peer/fencing GONE}",
            "{core/peer/fencing TWICE}",
            "{core/peer/fencing IN_TEST}",
            "{core/peer/fencing DELAY",
            "{DELAY}",
        ] {
            assert!(rendered(template).is_err(), "{template}");
        }
    }
}
