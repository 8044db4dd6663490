//! The members of a group in start order, each with its driver.

use super::ExecutorOptions;
use std::sync::Arc;
use systole_config::address::AddressSpec;
use systole_config::{Configuration, ResourceGroup};
use systole_drivers::process::environment::ScriptEnvironment;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::kinds::KindSettings;
use systole_drivers::services::kinds::mailto::MailTo;
use systole_drivers::services::kinds::systemd::SystemdBus;
use systole_drivers::services::replica::GroupReplicas;
use systole_supervisor::groups::{MemberDefinition, members};

/// The driver of a part of a group that is started and stopped in one step.
#[derive(Debug)]
pub enum GroupMember {
    /// Consecutive addresses in haresources, which are added in one netlink write.
    Addresses(Vec<AddressSpec>),
    Agent(Box<ServiceAgent>),
    Mail(MailTo),
    /// An invalid resource, which prevents the group from starting.
    Broken,
}

impl GroupMember {
    /// Whether the member also runs on the standby nodes.
    pub fn is_warm(&self) -> bool {
        matches!(self, GroupMember::Agent(agent) if agent.is_warm())
    }
}

/// Names a member's addresses for display. Several are shown as a count.
pub fn name_of_addresses(specs: &[AddressSpec]) -> String {
    match specs {
        [only] => only.ip.to_string(),
        several => format!("{} addresses", several.len()),
    }
}

/// Makes the driver of each member of a group.
pub fn of_group(
    group: &ResourceGroup,
    configuration: &Configuration,
    environment: &Arc<ScriptEnvironment>,
    bus: &SystemdBus,
    options: &ExecutorOptions,
    replicas: Option<&GroupReplicas>,
) -> Vec<GroupMember> {
    let me = configuration.core.me.as_str();
    let defaults = &configuration.service_defaults;
    let settings = configuration
        .core
        .groups
        .iter()
        .find(|settings| settings.id == group.id);
    let retries = settings
        .map(|settings| settings.retries)
        .unwrap_or_default();

    let mut drivers = Vec::new();
    for member in members(group) {
        drivers.push(match member {
            MemberDefinition::Addresses { specs, .. } => GroupMember::Addresses(specs),
            MemberDefinition::Service(resource) => {
                match ServiceAgent::new(resource, &group.key, environment, bus) {
                    Some(mut agent) => {
                        if let Some(replica) = replicas.and_then(|all| all.handle(&resource.word)) {
                            agent.attach_replica(replica, options.run_dir.as_deref());
                        }
                        let settings = KindSettings {
                            resource,
                            group,
                            retries,
                            instance_names: options.instance_names,
                        };
                        agent.configure(&settings, defaults, options.limits);
                        GroupMember::Agent(Box::new(agent))
                    }
                    None => GroupMember::Broken,
                }
            }
            MemberDefinition::Mail(resource) => {
                let name = group.name.as_ref().unwrap_or(&group.key);
                let mailer = options.mailer.clone();
                GroupMember::Mail(MailTo::new(&resource.arguments, name, me, mailer))
            }
            MemberDefinition::Broken { .. } => GroupMember::Broken,
        });
    }
    drivers
}
