//! Validates a group's volume: directories on a disk that DRBD replicates. Its driver checks the disk and
//! the directories themselves.

use super::GroupBuilder;
use super::replica::span_of;
use crate::configuration::{Resource, ResourceKind};
use crate::diagnostic::{Severity, too_many};
use crate::haresources::GroupEntry;
use crate::service_options::volume::directories;
use crate::syntax::words::SourceWord;
use std::path::Path;
use systole_types::NodeName;

const SCRIPT: &str = "volume";
const NAME_MAX: usize = 32;
/// Adding lists up takes cubic time, and a manifest could not hold many more directories.
const DIRECTORIES_MAX: usize = 200;

#[derive(Debug, thiserror::Error)]
enum VolumeFault {
    #[error("`device=`, `sync=`, `buffered=` and `port=` apply only to a volume")]
    NotAVolume,
    #[error("a volume needs a name of lower-case letters, digits and `-`")]
    Name,
    #[error("a volume needs a device and at least one directory")]
    Incomplete,
    #[error("`device=` names the node `{0}`, which is not in ha.cf")]
    UnknownNode(String),
    #[error("a group can have only one volume")]
    Second,
    #[error("repeated lists add up to at most {DIRECTORIES_MAX} directories")]
    TooMany,
    #[error("two volumes use port {0}")]
    SamePort(u16),
    #[error("{inner} is inside {outer}, which is on a volume already")]
    Overlap { inner: String, outer: String },
    #[error("`{0}` would run without the volume's data, because it starts first")]
    StartsEarlier(String),
    #[error("`{0}` would run without the volume's data, because it is warm")]
    Warm(String),
    #[error(
        "the standby needs the files of the Compose project {0}, so they cannot be on the volume"
    )]
    HoldsProject(String),
}

impl VolumeFault {
    fn fix(&self) -> &'static str {
        match self {
            Self::NotAVolume => "write the setting after `#@ volume:`, or remove it",
            Self::Name => "for example: volume::data",
            Self::Incomplete => "add a line such as: #@ volume: device=/dev/sdb sync=/var/www",
            Self::UnknownNode(_) => "use the name from the `node` line",
            Self::Second => "list all directories in the first one",
            Self::TooMany => "name their parent directories instead",
            Self::SamePort(_) => "give this one another, for example: #@ volume: port=7789",
            Self::Overlap { .. } => "remove one of them; subdirectories are included",
            Self::StartsEarlier(_) => "move the volume to the left of the services",
            Self::Warm(_) => "remove `warm=yes`",
            Self::HoldsProject(_) => {
                "mirror that directory, and list only its data directories here"
            }
        }
    }
}

impl Resource {
    /// Returns whether the resource is a volume that Systole has set up on DRBD.
    pub fn is_volume(&self) -> bool {
        self.is_synchronous_replica() && self.options.volume.device.is_some()
    }
}

impl GroupBuilder<'_> {
    pub(super) fn check_volume(
        &mut self,
        entry: &GroupEntry,
        resources: &[Resource],
        nodes: &[NodeName],
    ) {
        let shipped = self.facts.catalogue.shipped.get(SCRIPT);
        for (position, resource) in resources.iter().enumerate() {
            let is_shipped = shipped.is_some() && shipped == resource.replica_script.as_ref();
            if resource.options.volume.is_empty() && !is_shipped {
                continue;
            }

            let result = check_settings(resource, nodes)
                .and_then(|()| check_order(resources, position))
                .and_then(|()| self.check_conflicts(resource, resources));
            if let Err(fault) = result {
                let span = span_of(entry, resource);
                let message = fault.to_string();
                let error = self
                    .source
                    .at(Severity::Error, "bad-volume", &span, message);
                self.found.push(error.label(fault.fix()));
            }
        }
    }

    /// Adds the directories of a `sync=` or `buffered=` that a later one has replaced. One that does not fit is
    /// only a warning, because version 0.6 runs such a file.
    pub(super) fn add_volume_list(
        &mut self,
        group: &mut [Resource],
        position: usize,
        word: &SourceWord,
    ) {
        let Some((name @ ("sync" | "buffered"), value)) = word.text.split_once('=') else {
            return;
        };
        for directory in directories(value).into_iter().flatten().rev() {
            if too_many(self.source, self.found) {
                return;
            }
            match self.with_directory(&group[position], name, &directory, group) {
                Ok(volume) => group[position] = volume,
                Err(fault) => {
                    let message = format!("{directory} is left off the volume: {fault}");
                    let warning =
                        self.source
                            .at(Severity::Warning, "given-twice", &word.span, message);
                    self.found.push(warning.label(fault.fix()));
                }
            }
        }
    }

    fn with_directory(
        &self,
        volume: &Resource,
        list: &str,
        directory: &str,
        group: &[Resource],
    ) -> Result<Resource, VolumeFault> {
        let mut volume = volume.clone();
        let options = &mut volume.options.volume;
        if options
            .directories()
            .any(|outer| Path::new(directory).starts_with(outer))
        {
            return Ok(volume);
        }
        if options.directories().count() >= DIRECTORIES_MAX {
            return Err(VolumeFault::TooMany);
        }

        let list = match list {
            "sync" => &mut options.sync,
            _ => &mut options.buffered,
        };
        list.get_or_insert_default().insert(0, directory.to_owned());
        self.check_conflicts(&volume, group)?;
        Ok(volume)
    }

    fn check_conflicts(&self, volume: &Resource, group: &[Resource]) -> Result<(), VolumeFault> {
        let options = &volume.options.volume;
        let mut on_volumes: Vec<&String> = options.directories().collect();
        for other in self.groups.groups.iter().flat_map(|it| &it.resources) {
            if other.is_volume() && other.options.volume.port() == options.port() {
                return Err(VolumeFault::SamePort(options.port()));
            }
            on_volumes.extend(other.options.volume.directories());
        }

        let projects = group.iter().filter(|it| it.kind == ResourceKind::Compose);
        for directory in projects.flat_map(|project| &project.arguments) {
            if on_volumes
                .iter()
                .any(|outer| Path::new(directory).starts_with(outer))
            {
                return Err(VolumeFault::HoldsProject(directory.clone()));
            }
        }

        let mut all = on_volumes.clone();
        for mirror in group.iter().filter(|resource| resource.is_mirror) {
            all.extend(&mirror.arguments);
        }
        for (position, outer) in on_volumes.into_iter().enumerate() {
            for (other, inner) in all.iter().enumerate() {
                if other != position && Path::new(inner).starts_with(outer) {
                    return Err(VolumeFault::Overlap {
                        inner: inner.to_string(),
                        outer: outer.clone(),
                    });
                }
            }
        }
        Ok(())
    }
}

fn check_settings(volume: &Resource, nodes: &[NodeName]) -> Result<(), VolumeFault> {
    if !volume.is_synchronous_replica() || name_of(volume) != SCRIPT {
        return Err(VolumeFault::NotAVolume);
    }
    let is_plain = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '-');
    match &volume.arguments[..] {
        [name] if (1..=NAME_MAX).contains(&name.len()) && name.chars().all(is_plain) => {}
        _ => return Err(VolumeFault::Name),
    }

    let options = &volume.options.volume;
    let (Some(devices), Some(_)) = (&options.device, options.directories().next()) else {
        return Err(VolumeFault::Incomplete);
    };
    for (name, _) in devices.iter().filter_map(|device| device.split_once('=')) {
        if !nodes
            .iter()
            .any(|it| it.as_str().eq_ignore_ascii_case(name))
        {
            return Err(VolumeFault::UnknownNode(name.to_owned()));
        }
    }
    Ok(())
}

fn check_order(resources: &[Resource], volume: usize) -> Result<(), VolumeFault> {
    for (position, resource) in resources.iter().enumerate() {
        if position < volume && resource.is_volume() {
            return Err(VolumeFault::Second);
        }
        let needs_no_files = matches!(
            resource.kind,
            ResourceKind::Address | ResourceKind::MailTo | ResourceKind::Route(_)
        );
        if needs_no_files || resource.replica_script.is_some() || resource.is_disk() {
            continue;
        }
        if position < volume {
            return Err(VolumeFault::StartsEarlier(name_of(resource).to_owned()));
        }
        if resource.options.warm == Some(true) {
            return Err(VolumeFault::Warm(name_of(resource).to_owned()));
        }
    }
    Ok(())
}

fn name_of(resource: &Resource) -> &str {
    resource.word.split("::").next().unwrap_or_default()
}

/// Keeps the group's mirror out of the volume's directories, which may lie within its own.
pub(super) fn exclude_from_mirror(resources: &mut [Resource]) {
    let mut directories = Vec::new();
    for resource in resources.iter() {
        directories.extend(resource.options.volume.directories().cloned());
    }
    let Some(mirror) = resources.iter_mut().find(|resource| resource.is_mirror) else {
        return;
    };

    for directory in directories {
        let path = Path::new(&directory);
        if mirror.arguments.iter().any(|outer| path.starts_with(outer)) {
            mirror.options.exclude = Some(match mirror.options.exclude.take() {
                Some(patterns) => format!("{patterns},{directory}"),
                None => directory,
            });
        }
    }
}
