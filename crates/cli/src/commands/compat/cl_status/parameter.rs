//! `cl_status hbparameter`: prints a value exactly as it is written in ha.cf.

use super::{BAD_PARAMETER, NO, OTHER, ToolArguments, ToolOutput};
use crate::commands::compat::defaults::default_of;
use anyhow::Context;
use std::fs::File;
use std::io::Read;
use systole_config::directives::directive;
use systole_config::{FILE_MAX, plain_text, printable};
use systole_host::paths::Paths;

/// Reads ha.cf.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn file(paths: &Paths) -> anyhow::Result<String> {
    let path = paths.config().join("ha.cf");
    let mut text = Vec::new();
    let read = File::open(&path).and_then(|file| file.take(FILE_MAX as u64).read_to_end(&mut text));
    read.with_context(|| format!("cannot read {}", path.display()))?;
    let text = plain_text(&text).with_context(|| format!("{} is not text", path.display()))?;
    Ok(printable(text.replace("\r\n", "\n").as_bytes()))
}

/// Answers `hbparameter`.
pub fn answer(
    arguments: &ToolArguments,
    ha_cf: impl FnOnce() -> anyhow::Result<String>,
) -> ToolOutput {
    let Some(name) = &arguments.parameter else {
        return ToolOutput::error(BAD_PARAMETER, "parameter name required");
    };
    let text = match ha_cf() {
        Ok(text) => text,
        Err(why) => return ToolOutput::error(OTHER, format!("{why:#}")),
    };
    match value(&text, name) {
        Some(value) if arguments.sentence => {
            ToolOutput::out(0, format!("Heartbeat parameter {name}'s value: {value}\n"))
        }
        Some(value) => ToolOutput::out(0, format!("{value}\n")),
        None => ToolOutput::error(
            NO,
            format!(
                "Cannot get parameter {name}'s value\nREASON: ha.cf does not set it, and it has no default"
            ),
        ),
    }
}

/// Returns the last value on the last line with this directive. As in Heartbeat, cumulative
/// directives such as nodes and links have no value.
fn value(text: &str, name: &str) -> Option<String> {
    if directive(name)?.is_repeatable() {
        return None;
    }
    let mut values = text.lines().filter_map(|line| {
        let code = line.split('#').next()?;
        let mut arguments = code
            .split([' ', '\t', ',', '\r'])
            .filter(|word| !word.is_empty());
        (arguments.next()? == name)
            .then(|| arguments.next_back())
            .flatten()
    });
    values
        .next_back()
        .or_else(|| default_of(name))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_stands_as_it_was_written() {
        let text = "# keepalive 7\n\tkeepalive 500ms # fast\r\nhopfudge 3 4\ndeadtime 2\ndeadtime 4\nnode alpha beta\n";
        for (name, wanted) in [
            ("keepalive", Some("500ms")),
            ("hopfudge", Some("4")),
            ("deadtime", Some("4")),
            ("baud", Some("19200")),
            ("warntime", None),
            ("node", None),
            ("nothing", None),
        ] {
            assert_eq!(value(text, name).as_deref(), wanted, "{name}");
        }
    }
}
