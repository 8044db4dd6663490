//! Splits a line that contains several directives. Line breaks get lost when text is copied from a web page, or
//! appended with `echo >>` to a file without a final newline. Without splitting, the next directive would be read as a
//! value.

use crate::address::is_interface_name;
use crate::directives::{DIRECTIVES, Directive, Form, directive};
use crate::duration;
use crate::ha_cf::values::truth;
use crate::words::Word;
use std::net::IpAddr;

/// How a `node` line is read in which a name looks like a directive: `node alpha ping beta`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeLines {
    Split,
    Whole,
}

/// Splits a line into directives, each with its values.
pub(super) fn statements(mut line: Vec<Word>) -> Vec<Vec<Word>> {
    let mut all = Vec::new();
    while let Some((one, rest)) = cut(&line) {
        all.push(one);
        line = rest;
    }
    all.push(line);
    all
}

/// Splits off the first directive. Returns `None` if the line has only one.
fn cut(line: &[Word]) -> Option<(Vec<Word>, Vec<Word>)> {
    let first = directive(&line.first()?.text).filter(|first| first.form != Form::Line)?;
    (1..line.len()).find_map(|at| {
        let (before, word, behind) = (&line[..at], &line[at], &line[at + 1..]);
        if at > 1 && directive(&word.text).is_some_and(|second| begins(second, behind)) {
            return Some((before.to_vec(), line[at..].to_vec()));
        }
        // The last word of one line may have merged with the first of the next, as in `onnode`.
        let (head, name) = DIRECTIVES.iter().find_map(|second| {
            let head = word.text.strip_suffix(second.name).filter(|head| !head.is_empty() && word.clean)?;
            (is_value(first, head, second) && begins(second, behind)).then_some((head, second.name))
        })?;
        let cut = word.span.start + head.len();
        let head = Word { text: head.to_owned(), span: word.span.start..cut, clean: true };
        let name = Word { text: name.to_owned(), span: cut..word.span.end, clean: true };
        let (before, behind) = (before.iter().cloned(), behind.iter().cloned());
        Some((before.chain([head]).collect(), [name].into_iter().chain(behind).collect()))
    })
}

/// Returns whether `values` are plausible values for the directive `second`.
fn begins(second: &Directive, values: &[Word]) -> bool {
    let Some(value) = values.first().map(|word| word.text.as_str()) else { return false };
    // The value may in turn have merged with a third directive.
    let heads = DIRECTIVES.iter().filter_map(|third| value.strip_suffix(third.name)).filter(|head| !head.is_empty());
    std::iter::once(value).chain(heads).any(|value| fits(second, value, values))
}

fn fits(second: &Directive, value: &str, values: &[Word]) -> bool {
    let path = |word: &Word| word.text.starts_with('/');
    match second.form {
        Form::Nodes | Form::Pings => true,
        Form::Devices | Form::Ucast | Form::Ucast6 | Form::Mcast | Form::Mcast6 => is_interface_name(value),
        Form::Time => duration::parse(value).is_ok(),
        Form::Number(_) | Form::Port | Form::Baud => value.parse::<u32>().is_ok(),
        Form::Failback | Form::NiceFailback | Form::Boolean => {
            truth(value).is_some() || value.eq_ignore_ascii_case("legacy")
        }
        Form::Path | Form::Ttys => value.starts_with('/'),
        Form::Environment => value.contains('='),
        Form::Only(allowed) => allowed.contains(&value),
        Form::PingGroup => values.len() > 1,
        Form::Facility => value == "none" || value.starts_with("local") || value == "daemon",
        // Require a path, because directives such as `cluster` are also plausible host names.
        Form::Line => values.iter().take(2).any(path),
    }
}

/// Returns whether `head` is clearly a complete value of `first`, so that the suffix must be the directive `second`.
fn is_value(first: &Directive, head: &str, second: &Directive) -> bool {
    match first.form {
        Form::Time => duration::parse(head).is_ok(),
        Form::Number(_) | Form::Port | Form::Baud => head.parse::<u32>().is_ok(),
        Form::Failback | Form::NiceFailback | Form::Boolean => truth(head).is_some() || head == "legacy",
        Form::Devices => head.ends_with(|c: char| c.is_ascii_digit()),
        Form::Ucast | Form::Ucast6 | Form::Pings | Form::PingGroup => head.parse::<IpAddr>().is_ok(),
        // A host name cannot end in a separator, so `lb1-udp` is one name.
        Form::Nodes if head.ends_with(['-', '_', '.']) => false,
        // `mynode` is a plausible host name, but `betabcast` is not.
        Form::Nodes => matches!(second.form, Form::Devices | Form::Time | Form::Ttys | Form::Failback | Form::Ucast),
        _ => false,
    }
}
