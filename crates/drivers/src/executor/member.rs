//! The members of a group in start order, each with its driver.

use super::ExecutorOptions;
use crate::agent::ServiceAgent;
use crate::agent::environment::ScriptEnvironment;
use crate::agent::systemd::SystemdBus;
use crate::native::mailto::MailTo;
use crate::replica::GroupReplicas;
use std::sync::Arc;
use systole_config::address::{AddressError, AddressSpec};
use systole_config::{Configuration, ResourceGroup, ResourceKind};
use systole_types::NodeName;

/// A part of a group that is started and stopped in one step.
#[derive(Debug)]
pub enum GroupMember {
    /// Consecutive addresses in haresources, which are added in one netlink write.
    Addresses {
        name: Vec<String>,
        specs: Vec<AddressSpec>,
    },
    Agent(Box<ServiceAgent>),
    Mail(MailTo),
    /// An invalid address, which prevents the group from starting.
    Broken {
        word: String,
        why: AddressError,
    },
}

impl GroupMember {
    /// Whether the member also runs on the standby nodes.
    pub fn is_warm(&self) -> bool {
        matches!(self, GroupMember::Agent(agent) if agent.is_warm())
    }

    /// Whether a standard (OCF) defines the meaning of the member's status.
    pub fn is_exact(&self) -> bool {
        matches!(self, GroupMember::Agent(agent) if agent.status_is_exact())
    }

    /// Returns a short name for display. Several addresses are shown as a count.
    pub fn short_name(&self) -> String {
        match self {
            GroupMember::Addresses { specs, .. } if specs.len() > 1 => {
                format!("{} addresses", specs.len())
            }
            GroupMember::Addresses { specs, .. } => {
                specs.iter().map(|spec| spec.ip.to_string()).collect()
            }
            _ => self.name(),
        }
    }

    /// Returns the member as written in haresources, with its passwords hidden.
    pub fn name(&self) -> String {
        match self {
            GroupMember::Addresses { name: words, .. } => words.join(" "),
            GroupMember::Agent(agent) => agent.label.clone(),
            GroupMember::Mail(_) => "MailTo".to_owned(),
            GroupMember::Broken { word, .. } => word.clone(),
        }
    }
}

/// Returns the group without the routes that `on=` keeps for other nodes.
pub fn on_this_node(group: &ResourceGroup, me: &NodeName) -> ResourceGroup {
    let mut group = group.clone();
    group.resources.retain(
        |resource| !matches!(&resource.kind, ResourceKind::Route(route) if !route.is_on(me)),
    );
    group
}

/// Makes a member of each resource of a group.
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

    let mut members = Vec::new();
    for resource in &group.resources {
        let member = match ServiceAgent::new(resource, &group.key, environment, bus) {
            Some(mut agent) => {
                if let Some(replica) = replicas.and_then(|all| all.handle(&resource.word)) {
                    agent.attach_replica(replica, options.run_dir.as_deref());
                }
                agent.configure_project(resource, group);
                agent.name_instance(&group.key, options.instance_names);
                let agent = agent.configured(defaults, retries, options.limits);
                GroupMember::Agent(Box::new(agent))
            }
            None if matches!(resource.kind, ResourceKind::MailTo) => {
                let name = group.name.as_ref().unwrap_or(&group.key);
                let mailer = options.mailer.clone();
                GroupMember::Mail(MailTo::new(&resource.arguments, name, me, mailer))
            }
            None => address(&resource.word, &resource.arguments),
        };
        push_merging_addresses(&mut members, member);
    }
    members
}

fn push_merging_addresses(members: &mut Vec<GroupMember>, mut member: GroupMember) {
    if let Some(GroupMember::Addresses { name, specs }) = members.last_mut()
        && let GroupMember::Addresses {
            name: more_names,
            specs: more_specs,
        } = &mut member
    {
        name.append(more_names);
        specs.append(more_specs);
        return;
    }
    members.push(member);
}

fn address(word: &str, arguments: &[String]) -> GroupMember {
    let word = word.to_owned();
    match AddressSpec::parse(arguments) {
        Ok(spec) => GroupMember::Addresses {
            name: vec![word],
            specs: vec![spec],
        },
        Err(why) => GroupMember::Broken { word, why },
    }
}
