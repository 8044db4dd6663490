//! Access to the Compose project behind an agent.

use super::{AgentKind, ServiceAgent};
use crate::native::compose::ComposeProject;
use crate::native::compose::volumes::VolumePolicy;
use systole_config::{Resource, ResourceGroup};

impl ServiceAgent {
    /// Returns the Compose project, if the service is one.
    pub fn project(&self) -> Option<&ComposeProject> {
        match &self.kind {
            AgentKind::Compose(project) => Some(project),
            _ => None,
        }
    }

    /// Gives a Compose project its settings, and tells it how its group treats volumes.
    pub fn configure_project(&mut self, resource: &Resource, group: &ResourceGroup) {
        if let AgentKind::Compose(project) = &mut self.kind {
            project.policy = VolumePolicy::of(resource, group);
            project.restarts_unhealthy = resource.options.restart_unhealthy == Some(true);
        }
    }
}
