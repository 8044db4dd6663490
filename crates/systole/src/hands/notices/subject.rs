//! The topic of an event. Rate limits and deduplication between nodes work per topic.

use crate::hands::news::Fact;
use systole_core::readiness::Safeguard;
use systole_core::{Event, GroupId, NodeName};

/// The topic of an event.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A group, by its key.
    Group(String),
    /// Any other topic that several nodes see, with a key that is the same on all of them.
    Between(String),
    /// The witness, or the vote of a third node.
    Quorum,
    /// A topic that only this node sees.
    Here(String),
    /// A local finding about a group: the group's key and the finding's identifier.
    HereOf(String, String),
}

impl Subject {
    /// Returns the topic of an event on node `me`.
    pub fn of(fact: &Fact, me: &NodeName) -> Subject {
        let event = match fact {
            Fact::Event(event) => event,
            Fact::Died(node) => return Subject::Here(node.to_string()),
            Fact::Found(finding) | Fact::Mended(finding) => {
                let about = finding.about.identifier();
                return match &finding.group {
                    Some(key) => Subject::HereOf(key.clone(), about),
                    None => Subject::Here(about),
                };
            }
        };
        match event {
            Event::Group { key, .. }
            | Event::BothHold { key, .. }
            | Event::HeldDown { key, .. }
            | Event::Wire { key, .. } => Subject::Group(key.clone()),
            Event::LinkUp { node, link } | Event::LinkDead { node, link } => {
                let (one, other) = if me < node { (me, node) } else { (node, me) };
                Subject::Between(format!("{one} {other} {link}"))
            }
            Event::Rule { .. } => Subject::Quorum,
            Event::Safeguard { check } if check.safeguard == Safeguard::Quorum => Subject::Quorum,
            Event::Safeguard { check } => Subject::Here(check.subject.clone()),
            Event::PingDead { node } => Subject::Between(node.to_string()),
            Event::PeerState { node, .. }
            | Event::PeerDead { node, .. }
            | Event::PeerLeft { node }
            | Event::PeerReturned { node }
            | Event::PeerRestarting { node, .. }
            | Event::PeerRefused { node, .. }
            | Event::PeerDeaf { node, .. }
            | Event::ConfigurationDiffers { node } => Subject::Here(node.to_string()),
            Event::Carrier { interface, .. } => Subject::Here(interface.clone()),
            Event::MediumOpen { link } | Event::MediumFailed { link, .. } => Subject::Here(link.to_string()),
            Event::AlsoAnswers { address, .. } => Subject::Here(address.clone()),
            _ => Subject::Here(String::new()),
        }
    }

    /// Returns a digest of the topic and its `state` that is equal on all nodes and versions, or `None` for a local
    /// topic.
    pub fn digest(&self, state: &str) -> Option<u32> {
        match self {
            Subject::Group(text) | Subject::Between(text) => Some(GroupId::of_key(&format!("{state} {text}")).0),
            Subject::Quorum => Some(GroupId::of_key(&format!("{state} the quorum")).0),
            Subject::Here(_) | Subject::HereOf(..) => None,
        }
    }
}
