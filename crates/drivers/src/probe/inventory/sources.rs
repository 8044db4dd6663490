//! What is known of a service and its cluster before the inventory is taken.

use super::mounts;
use crate::services::agent::ServiceAgent;
use crate::services::group::GroupServices;
use crate::services::kinds::compose::volumes::HostNeeds;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The limits of an inventory that depend on the cluster.
#[derive(Debug, Default)]
pub(super) struct CollectionScope {
    /// The mount points of disks that move with a group.
    pub moving_disks: Vec<PathBuf>,
    pub is_encrypted: bool,
}

/// What is known of a service before its processes are examined.
#[derive(Debug, Default)]
pub(super) struct ServiceSources {
    pub name: String,
    /// The names after which its files in /etc may be called.
    pub names: BTreeSet<String>,
    pub unit: Option<String>,
    pub containers: HostNeeds,
    /// Whether a script of the group, up to this service, may mount or create anything when it starts.
    pub follows_script: bool,
    pub gaps: Vec<String>,
}

impl ServiceSources {
    /// Describes the group's member at `index`. For a Compose project, this asks the engine.
    pub async fn of(
        group: &GroupServices<'_>,
        index: usize,
        agent: &ServiceAgent,
    ) -> ServiceSources {
        let mut earlier = group.agents().take_while(|(at, _)| *at <= index);
        let mut sources = ServiceSources {
            name: agent.public_name().to_owned(),
            unit: agent.unit().map(str::to_owned),
            follows_script: earlier.any(|(_, agent)| is_unknown_script(agent)),
            ..ServiceSources::default()
        };

        let Some(project) = agent.project() else {
            sources.names.insert(agent.program_name());
            return sources;
        };
        match project.host_needs().await {
            Ok(needs) => sources.containers = needs,
            Err(_) => sources.gaps.push("the mounts of its containers".to_owned()),
        }
        sources
    }
}

impl CollectionScope {
    /// Leaves out what the service's unit mounts or unmounts itself, which a standby rightly lacks.
    pub fn exclude_mounts_of(&mut self, sources: &mut ServiceSources) {
        let Some(unit) = &sources.unit else {
            return;
        };
        match mounts::of_unit(unit) {
            Ok(points) => self.moving_disks.extend(points),
            Err(_) => sources.gaps.push("the commands of its unit".to_owned()),
        }
    }
}

fn is_unknown_script(agent: &ServiceAgent) -> bool {
    agent.unit().is_none()
        && agent.project().is_none()
        && agent.web.is_none()
        && agent.replica.is_none()
}
