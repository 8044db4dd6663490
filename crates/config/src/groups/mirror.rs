//! Validates a group's mirror: directories that the standby copies asynchronously from the active
//! node.

use super::GroupBuilder;
use super::replica::span_of;
use crate::configuration::{Resource, ResourceKind};
use crate::diagnostic::Severity;
use crate::haresources::GroupEntry;
use std::path::{Component, Path};

const EXAMPLE: &str = "for example: mirror::/var/www::/etc/letsencrypt";

impl GroupBuilder<'_> {
    /// Checks what haresources alone can show. The mirror's script checks the directories
    /// themselves.
    pub(super) fn check_mirror(&mut self, entry: &GroupEntry, resources: &[Resource]) {
        let stray_option = |resource: &Resource| {
            let mut names = resource.options.of_mirror().map(|(name, ..)| name);
            names.find(|name| *name != "numeric-ids" || !resource.is_volume())
        };
        if let Some((other, option)) = resources
            .iter()
            .filter(|resource| !resource.is_mirror)
            .find_map(|resource| Some((resource, stray_option(resource)?)))
        {
            let message = format!(
                "`{option}=` applies only to a mirror, and `{}` is not one",
                other.word
            );
            self.reject_mirror(
                entry,
                other,
                message,
                "write the setting after `#@ mirror:`, or remove it",
            );
        }
        let mut mirrors = resources.iter().filter(|resource| resource.is_mirror);
        let Some(mirror) = mirrors.next() else { return };
        if let Some(second) = mirrors.next() {
            let message =
                "a group can have only one mirror; list all its directories in that one".to_owned();
            self.reject_mirror(entry, second, message, EXAMPLE);
        }
        // A group with a mirror fails over without the fencing that a shared disk needs. And a
        // replica script of protocol 1 has no way to tell the peer that the mirror is not ready.
        let is_unsupported = |resource: &&Resource| {
            !resource.is_shareable() && !resource.is_volume()
                || resource.is_synchronous_replica() && !self.speaks_protocol_2(resource)
        };
        if let Some(storage) = resources.iter().find(is_unsupported) {
            let message = format!("a mirror cannot be in the same group as `{}`", storage.word);
            self.reject_mirror(
                entry,
                mirror,
                message,
                "keep the files on the group's disk, or in another group",
            );
        }
        self.check_directories(entry, mirror);
        self.check_position(entry, resources, mirror);
    }

    fn check_directories(&mut self, entry: &GroupEntry, mirror: &Resource) {
        let is_plain = |path: &Path| {
            path.is_absolute() && !path.components().any(|part| part == Component::ParentDir)
        };
        if mirror.arguments.is_empty() || !mirror.arguments.iter().map(Path::new).all(is_plain) {
            let message =
                "a mirror needs one or more directories, as absolute paths without `..`".to_owned();
            return self.reject_mirror(entry, mirror, message, EXAMPLE);
        }
        let others = self
            .groups
            .groups
            .iter()
            .flat_map(|group| &group.resources)
            .filter(|other| other.is_mirror);
        let mut known: Vec<&Path> = others
            .flat_map(|other| &other.arguments)
            .map(Path::new)
            .collect();
        for directory in mirror.arguments.iter().map(Path::new) {
            if let Some(other) = known
                .iter()
                .find(|other| other.starts_with(directory) || directory.starts_with(other))
            {
                let message = format!(
                    "the mirrored directories {} and {} overlap",
                    other.display(),
                    directory.display()
                );
                return self.reject_mirror(
                    entry,
                    mirror,
                    message,
                    "remove one of them; subdirectories are included",
                );
            }
            known.push(directory);
        }
    }

    /// Warns if files can still be written after the mirror's final pass, which is part of its
    /// stop.
    fn check_position(&mut self, entry: &GroupEntry, resources: &[Resource], mirror: &Resource) {
        // A warm service is never stopped, so only the removal of the address keeps clients from
        // it.
        let has_warm = resources
            .iter()
            .any(|resource| resource.options.warm == Some(true));
        let may_write = |resource: &&Resource| match resource.kind {
            ResourceKind::Address => has_warm,
            ResourceKind::MailTo | ResourceKind::Route(_) => false,
            _ => resource.replica_script.is_none() && !resource.is_disk(),
        };
        let Some(earlier) = resources
            .iter()
            .take_while(|resource| !resource.is_mirror)
            .find(may_write)
        else {
            return;
        };
        let message = format!(
            "a switchover can miss files, because `{}` stops only after the last copy",
            earlier.word
        );
        let warning = self.source.at(
            Severity::Warning,
            "mirror-order",
            &span_of(entry, mirror),
            message,
        );
        self.found
            .push(warning.label("move the mirror to the left of the address and the services"));
    }

    fn reject_mirror(
        &mut self,
        entry: &GroupEntry,
        resource: &Resource,
        message: String,
        label: &str,
    ) {
        self.found.push(
            self.source
                .at(
                    Severity::Error,
                    "bad-mirror",
                    &span_of(entry, resource),
                    message,
                )
                .label(label),
        );
    }
}
