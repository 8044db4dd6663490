//! Reports an option that a group's `#@ RESOURCE:` lines set twice.
//!
//! The last value is used, even for a list. Adding lists up would change what a file means during an
//! upgrade, and a mirror whose two ends disagree about `exclude=` deletes files. Only a volume's lists add
//! up (volume.rs), because a directory that is left out loses its data in a failover.

use crate::diagnostic::{Diagnostic, Severity, SourceText, too_many};
use crate::extension::ResourceOverrides;
use crate::extension::literal::{FREE_LISTS, list_setting};
use crate::haresources::GroupEntry;
use crate::service_options;
use crate::syntax::words::printable;
use std::collections::BTreeMap;
use systole_types::RetryLimit;

/// The options that one group has set so far.
pub(super) struct GivenOptions<'a> {
    /// The value for each position of a resource and name of an option.
    values: BTreeMap<(usize, &'a str), &'a str>,
    /// The restart limit, which belongs to the whole group wherever it is written.
    retries: Option<RetryLimit>,
}

impl<'a> GivenOptions<'a> {
    /// Begins with the settings of the group itself.
    pub fn of(entry: &GroupEntry) -> GivenOptions<'a> {
        GivenOptions {
            values: BTreeMap::new(),
            retries: entry.retries,
        }
    }

    /// Records a line for the resource at `position`, and warns of each value that it replaces.
    pub fn add(
        &mut self,
        source: SourceText<'_>,
        position: usize,
        line: &'a ResourceOverrides,
        found: &mut Vec<Diagnostic>,
    ) {
        for word in &line.words {
            let Some((name, value)) = word.text.split_once('=') else {
                continue;
            };
            let Some((owner, label)) = self.replace(position, name, value) else {
                continue;
            };
            if too_many(source, found) {
                return;
            }

            let message =
                format!("`{name}=` is set twice for this {owner}; the last value is used");
            // Besides its marker, the line has an `@` if it contains a URL with a password.
            let text = source.location(&word.span, printable).text;
            let shown = if text.matches('@').count() > 1 {
                &line.resource.span
            } else {
                &word.span
            };
            let warning = source.at_masked(Severity::Warning, "given-twice", shown, message);
            found.push(warning.label(label));
        }
    }

    /// Returns what the option belongs to, and the fix, if an earlier value is lost.
    fn replace(
        &mut self,
        position: usize,
        name: &'a str,
        value: &'a str,
    ) -> Option<(&'static str, String)> {
        const REMOVE: &str = "remove one of the two";
        if matches!(name, "sync" | "buffered") {
            return None;
        }
        if name == "retries" {
            let limit = service_options::retries(value).ok()?;
            let earlier = self.retries.replace(limit)?;
            return (earlier != limit).then(|| ("group", REMOVE.to_owned()));
        }

        let earlier = self.values.insert((position, name), value)?;
        if !FREE_LISTS.contains(&name) {
            return (earlier != value).then(|| ("resource", REMOVE.to_owned()));
        }

        let mut lost: Vec<&str> = earlier.split(',').collect();
        lost.retain(|item| value.split(',').all(|kept| kept != *item));
        if lost.is_empty() {
            return None;
        }
        let both = list_setting(name, &format!("{},{value}", lost.join(",")));
        Some(("resource", format!("to use both, write one list: {both}")))
    }
}
