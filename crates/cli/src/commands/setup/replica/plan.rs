//! Tests whether this node can have the configured volumes, before a command changes anything.

use super::{ConfiguredReplica, ReplicaError, all};
use crate::commands::client::{ClientError, ControlClient, StatusQuery};
use std::collections::BTreeMap;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::services::replica::verbs::{Verb, variable};
use systole_host::paths::Paths;
use systole_host::state::accepted;
use systole_io::process;
use systole_protocol::text::clean;

/// What each volume asks of a node, by its resource. Only the driver reads the texts.
pub type VolumeRequirements = BTreeMap<String, String>;

/// Tests the volumes on a node that prints an invitation, and returns their requirements.
pub fn describe(
    configuration: &Configuration,
    paths: &Paths,
) -> anyhow::Result<VolumeRequirements> {
    let mut requirements = VolumeRequirements::new();
    for volume in all(configuration).filter(|it| it.script.is_volume) {
        let text = volume.plan(&[volume.has_data(configuration, paths)?])?;
        requirements.insert(volume.script.resource, text);
    }
    Ok(requirements)
}

/// Tests the volumes on a joining node.
pub fn require(
    configuration: &Configuration,
    requirements: &VolumeRequirements,
) -> anyhow::Result<()> {
    for volume in all(configuration).filter(|it| it.script.is_volume) {
        let text = requirements.get(&volume.script.resource);
        volume.plan(
            text.map(|text| (variable::PEER_PLAN, text.as_str()))
                .as_slice(),
        )?;
    }
    Ok(())
}

impl ConfiguredReplica<'_> {
    /// Returns the variable that says whether the site's directories are on this node. They are where the
    /// group runs, or else on its home node.
    pub(super) fn has_data(
        &self,
        configuration: &Configuration,
        paths: &Paths,
    ) -> Result<(&'static str, &'static str), ReplicaError> {
        let groups = match ControlClient::of(paths).request(StatusQuery) {
            Ok(report) => report.status.groups,
            Err(ClientError::NoDaemon { .. }) => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        // A new volume may have become the first resource, which names the group.
        let is_member = |key: &str| self.group.resources.iter().any(|it| it.word == key);
        let has_run = accepted::text(&paths.state_dir, "ha.cf").is_some();
        let answer = match groups.iter().find(|group| is_member(&group.key)) {
            Some(group) if group.here.is_held() => "yes",
            Some(group) if !group.active_nodes.is_empty() => "no",
            _ if self.group.home != configuration.core.me => "no",
            _ if has_run => "assumed",
            _ => "yes",
        };
        Ok((variable::CURRENT, answer))
    }

    /// Runs the action `plan`. It has no timeout, because it measures the directories.
    pub(super) fn plan(&self, variables: &[(&str, &str)]) -> Result<String, ReplicaError> {
        let run = || {
            let mut command = self.command(Verb::Plan)?;
            Ok(process::run(
                command.envs(variables.iter().copied()),
                Duration::MAX,
            )?)
        };
        let output = run().map_err(|error| self.spawn_error(error))?;
        if !output.status.success() {
            return Err(ReplicaError::Unsuitable {
                word: self.script.resource.clone(),
                cause: clean(String::from_utf8_lossy(&output.stderr).trim(), 1000),
            });
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}
