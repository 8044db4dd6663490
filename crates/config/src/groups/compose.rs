//! Validates `compose::DIRECTORY` and its options. The preflight check reads the project itself.

use super::GroupBuilder;
use super::replica::span_of;
use crate::configuration::{Resource, ResourceKind};
use crate::diagnostic::Severity;
use crate::haresources::GroupEntry;
use std::path::{Component, Path};

impl GroupBuilder<'_> {
    pub(super) fn check_projects(&mut self, entry: &GroupEntry, resources: &[Resource]) {
        for resource in resources {
            if let Some((message, label)) = problem(resource) {
                let error = self.source.at(
                    Severity::Error,
                    "bad-compose",
                    &span_of(entry, resource),
                    message,
                );
                self.found.push(error.label(label));
            }
        }
    }
}

/// Returns the message and the label of an error.
fn problem(resource: &Resource) -> Option<(&'static str, &'static str)> {
    let options = &resource.options;
    if resource.kind != ResourceKind::Compose {
        let has_setting = options.shared.is_some()
            || options.disposable.is_some()
            || options.restart_unhealthy.is_some();
        return has_setting.then_some((
            "`shared=`, `disposable=` and `restart-unhealthy=` apply only to a Compose project",
            "write the setting after `#@ compose:`, or remove it",
        ));
    }

    let is_plain = |path: &Path| {
        path.is_absolute() && path.components().all(|part| part != Component::ParentDir)
    };
    if !matches!(&resource.arguments[..], [directory] if is_plain(Path::new(directory))) {
        return Some((
            "`compose` needs the project's directory, as an absolute path without `..`",
            "for example: compose::/srv/shop",
        ));
    }
    (options.warm == Some(true)).then_some((
        "a Compose project runs on one node at a time, so it cannot be warm",
        "add `#@ compose: warm=no`",
    ))
}
