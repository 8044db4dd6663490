//! The names of a service in messages and in the process list.

use super::ocf::InstanceNames;
use super::{AgentKind, ServiceAgent};

impl ServiceAgent {
    /// Returns the resource name without its arguments, which may be secret.
    pub fn public_name(&self) -> &str {
        self.resource.split("::").next().unwrap_or_default()
    }

    /// Sets the name by which an OCF agent knows this service.
    pub fn name_instance(&mut self, group: &str, names: InstanceNames) {
        if let AgentKind::Ocf(ocf) = &mut self.kind {
            ocf.name_instance(group, &self.resource, names);
        }
    }

    /// Returns the name of the systemd unit, if the service is one.
    pub fn unit(&self) -> Option<&str> {
        if let AgentKind::Systemd(unit) = &self.kind {
            Some(&unit.name)
        } else {
            None
        }
    }

    /// Returns the bare name of the unit, script or agent, such as `nginx`.
    pub fn program_name(&self) -> String {
        let name = self
            .unit()
            .or_else(|| self.public_name().rsplit([':', '/']).next());
        name.unwrap_or_default()
            .trim_end_matches(".service")
            .to_owned()
    }
}
