//! The members of a group in start order, each with its driver.

use super::Surroundings;
use crate::hands::agent::Agent;
use crate::hands::agent::environment::Environment;
use crate::hands::agent::systemd::Bus;
use crate::hands::copy::Copies;
use crate::hands::native::mailto::MailTo;
use std::sync::Arc;
use systole_config::address::{AddressError, AddressSpec};
use systole_config::{Configuration, Group, Resource, ResourceKind};

/// A part of a group that is started and stopped in one step.
#[derive(Debug)]
pub enum Member {
    /// Consecutive addresses in haresources, which are added in one netlink write.
    Addresses {
        words: Vec<String>,
        specs: Vec<AddressSpec>,
    },
    Agent(Box<Agent>),
    Mail(MailTo),
    /// An invalid address, which prevents the group from starting.
    Broken {
        word: String,
        why: AddressError,
    },
}

impl Member {
    /// Whether the member also runs on the standby nodes.
    pub fn is_warm(&self) -> bool {
        matches!(self, Member::Agent(agent) if agent.is_warm())
    }

    /// Whether a standard (OCF) defines the meaning of the member's status.
    pub fn is_exact(&self) -> bool {
        matches!(self, Member::Agent(agent) if agent.status_is_exact())
    }

    /// Returns a short name for display. Several addresses are shown as a count.
    pub fn short(&self) -> String {
        match self {
            Member::Addresses { specs, .. } if specs.len() > 1 => format!("{} addresses", specs.len()),
            Member::Addresses { specs, .. } => specs.iter().map(|spec| spec.ip.to_string()).collect(),
            _ => self.words(),
        }
    }

    /// Returns the member as written in haresources.
    pub fn words(&self) -> String {
        match self {
            Member::Addresses { words, .. } => words.join(" "),
            Member::Agent(agent) => agent.word.clone(),
            Member::Mail(_) => "MailTo".to_owned(),
            Member::Broken { word, .. } => word.clone(),
        }
    }
}

/// Makes the members of a group.
pub fn of_group(
    group: &Group,
    configuration: &Configuration,
    environment: &Arc<Environment>,
    bus: &Bus,
    around: &Surroundings,
    copies: Option<&Copies>,
) -> Vec<Member> {
    let (me, usual) = (configuration.core.me.as_str(), &configuration.watching);
    let settings = configuration.core.groups.iter().find(|settings| settings.id == group.id);
    let retries = settings.map(|settings| settings.retries).unwrap_or_default();
    let one = |resource: &Resource| match (&resource.kind, Agent::new(resource, &group.key, environment, bus)) {
        (_, Some(mut agent)) => {
            agent.copy = copies.and_then(|copies| copies.half(&resource.word));
            Member::Agent(Box::new(agent.configured(usual, retries, around.limits)))
        }
        (ResourceKind::MailTo, None) => {
            let name = group.name.as_ref().unwrap_or(&group.key);
            Member::Mail(MailTo::new(&resource.arguments, name, me, around.mailer.clone()))
        }
        (_, None) => address(&resource.word, &resource.arguments),
    };
    let mut members: Vec<Member> = Vec::new();
    for resource in &group.resources {
        match one(resource) {
            Member::Addresses { mut words, mut specs } => match members.last_mut() {
                Some(Member::Addresses { words: before, specs: known }) => {
                    before.append(&mut words);
                    known.append(&mut specs);
                }
                _ => members.push(Member::Addresses { words, specs }),
            },
            other => members.push(other),
        }
    }
    members
}

fn address(word: &str, arguments: &[String]) -> Member {
    let word = word.to_owned();
    match AddressSpec::parse(arguments) {
        Ok(spec) => Member::Addresses { words: vec![word], specs: vec![spec] },
        Err(why) => Member::Broken { word, why },
    }
}
