//! A description of a project's containers that fits in one datagram.

use std::collections::BTreeMap;
use std::fmt;
use systole_types::GroupId;

/// The most services in a digest.
pub const SERVICES_MAX: usize = 32;

/// What the active node runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProjectDigest {
    /// The hash of the project's directory.
    pub project: u32,
    /// Whether no container has a fault.
    pub(super) is_healthy: bool,
    /// The services, by the hashes of their names.
    pub(super) services: BTreeMap<u32, ServiceDigest>,
}

/// The same with more settings, and with hashes of images that do not depend on how the engine stores them.
/// Versions up to 0.5 neither send nor read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedProject {
    /// Changes whenever somebody applies another definition. Two nodes need not agree on it.
    pub(super) definition: u32,
    pub(super) digest: ProjectDigest,
}

/// The hashes of a container's image and of its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ServiceDigest {
    pub image: u32,
    pub settings: u32,
}

/// A hash that all versions share.
pub fn hash(text: &str) -> u32 {
    GroupId::of_key(text).0
}

impl ProjectDigest {
    /// Parses the displayed form.
    pub fn parse(text: &str) -> Option<ProjectDigest> {
        let numbers = text
            .split(' ')
            .map(|word| u32::from_str_radix(word, 16).ok());
        let numbers: Vec<u32> = numbers.collect::<Option<_>>()?;
        let ([project, is_healthy], rest) = numbers.split_first_chunk()?;
        let (services, []) = rest.as_chunks() else {
            return None;
        };

        let service =
            |&[name, image, settings]: &[u32; 3]| (name, ServiceDigest { image, settings });
        Some(ProjectDigest {
            project: *project,
            is_healthy: *is_healthy == 1,
            services: services.iter().map(service).collect(),
        })
    }
}

impl fmt::Display for ProjectDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x} {}", self.project, u8::from(self.is_healthy))?;
        // One service too many is enough to keep the standby from being ready.
        for (name, ServiceDigest { image, settings }) in self.services.iter().take(SERVICES_MAX + 1)
        {
            write!(f, " {name:x} {image:x} {settings:x}")?;
        }
        Ok(())
    }
}

impl AppliedProject {
    /// Parses the displayed form.
    pub fn parse(text: &str) -> Option<AppliedProject> {
        let (definition, digest) = text.split_once(' ')?;
        Some(AppliedProject {
            definition: u32::from_str_radix(definition, 16).ok()?,
            digest: ProjectDigest::parse(digest)?,
        })
    }
}

impl fmt::Display for AppliedProject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x} {}", self.definition, self.digest)
    }
}

#[cfg(test)]
#[test]
fn digest_survives_a_round_trip_and_damage_is_refused() {
    let text = "ffffffff 1 1 2 3 a b c";
    assert_eq!(
        ProjectDigest::parse(text)
            .map(|digest| digest.to_string())
            .as_deref(),
        Some(text)
    );
    for damaged in ["", "1", "1 1 2", "1 1 2 3 x", "100000000 1"] {
        assert_eq!(ProjectDigest::parse(damaged), None, "{damaged}");
    }
}
