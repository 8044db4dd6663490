//! What a piece of news is about: a limit counts for one subject, and of two nodes that both know of one only one tells.
//! Not here: who tells (turn.rs).

use crate::hands::news::Fact;
use systole_core::readiness::Safeguard;
use systole_core::{Event, GroupId, NodeName};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A group, by its key.
    Group(String),
    /// Something else between the nodes, in words that all of them would choose.
    Between(String),
    /// The witness, or the vote of a third node.
    Quorum,
    /// What this node alone knows.
    Here(String),
    /// The same of a group: its key, and what it is about.
    HereOf(String, String),
}

impl Subject {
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

    /// The same on all nodes that may tell of it; nothing where that is this one alone. `state`: how it is with it.
    pub fn digest(&self, state: &str) -> Option<u32> {
        match self {
            Subject::Group(text) | Subject::Between(text) => Some(GroupId::of_key(&format!("{state} {text}")).0),
            Subject::Quorum => Some(GroupId::of_key(&format!("{state} the quorum")).0),
            Subject::Here(_) | Subject::HereOf(..) => None,
        }
    }
}
