//! Reports resources that cannot be monitored, because they do not report their status.

use crate::configuration::{Resource, ResourceKind};
use crate::diagnostic::{Diagnostic, Page, Severity};
use crate::haresources::Entry;
use crate::surroundings::Catalogue;
use crate::watching::Monitor;

/// Adds a note for each such resource, unless it has an explicit `check=` or `monitor=off`.
pub(super) fn tell(
    page: Page<'_>,
    entry: &Entry,
    resources: &[Resource],
    catalogue: &Catalogue,
    found: &mut Vec<Diagnostic>,
) {
    for resource in resources {
        let chosen = resource.watching.check.is_some() || resource.watching.monitor == Some(Monitor::Off);
        let name = resource.word.split("::").next().unwrap_or_default();
        let (code, message, label) = match &resource.kind {
            ResourceKind::ResourceD { path } | ResourceKind::Lsb { path } if catalogue.deaf.contains(path) => (
                "script-without-status",
                format!("`{name}` is started and stopped, but not monitored"),
                format!("{} does not support the `status` action", path.display()),
            ),
            // The message is conditional, because the unit may start a daemon, which can be monitored.
            ResourceKind::Systemd { unit } if catalogue.is_empty(unit) => (
                "unit-without-process",
                format!(
                    "`{name}` is not monitored if it leaves no process running in its unit, as with `docker run \
                     -d`"
                ),
                format!("{unit} stays active without a process"),
            ),
            _ => continue,
        };
        let Some(word) = entry.words.iter().find(|word| word.value == resource.word).filter(|_| !chosen) else {
            continue;
        };
        let diagnostic = page.at(Severity::Note, code, &word.span, message);
        let help = format!("to monitor it, add below this line: #@ {name}: check=proc=NAME");
        found.push(diagnostic.label(label).note(help));
    }
}
