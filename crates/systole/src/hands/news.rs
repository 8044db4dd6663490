//! What has happened, in a sentence for people who know their services and not this program: for notices and the history.
//! Not here: the log, whose words people grep for (log/sentences).

#[cfg(test)]
mod tests;

use crate::protocol::Finding;
use crate::time::{seconds, span};
use std::collections::BTreeMap;
use systole_config::Configuration;
use systole_core::output::{GroupChange, MaintenanceStep};
use systole_core::{Event, NodeName, NodeState, Wire};

/// How much an event matters to somebody who is not looking.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// It explains others.
    Detail,
    /// Worth a notice.
    News,
    /// Something has to be done, or soon.
    Trouble,
}

/// What people can be told of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    Event(Event),
    /// The daemon of that node ended without a word, and the rest of it has released everything: it was not stopped by anybody.
    Died(NodeName),
    Found(Finding),
    Mended(Finding),
}

impl From<Event> for Fact {
    fn from(event: Event) -> Fact {
        Fact::Event(event)
    }
}

/// What sentences need to know besides the event.
#[derive(Debug, Clone)]
pub struct Words {
    pub me: NodeName,
    /// How people call a group, by its key.
    called: BTreeMap<String, String>,
}

impl Words {
    pub fn new(configuration: &Configuration) -> Words {
        let word = |group: &systole_config::Group| {
            let address =
                || group.resources.iter().find_map(|resource| resource.address()).map(|spec| spec.ip.to_string());
            group.name.clone().or_else(address).unwrap_or_else(|| group.key.clone())
        };
        let called = configuration.groups.iter().map(|group| (group.key.clone(), word(group)));
        Words { me: configuration.core.me.clone(), called: called.collect() }
    }

    /// Its name, else its first address, else its key.
    pub fn group<'a>(&'a self, key: &'a str) -> &'a str {
        self.called.get(key).map_or(key, String::as_str)
    }

    /// A sentence in which people's own words stand for the keys of groups.
    pub fn plain(&self, text: &str) -> String {
        let ends = |c: char| c.is_whitespace() || ",;()".contains(c);
        let word = |piece: &str| {
            // A key has colons in it, and a sentence may end one.
            let word = piece.trim_end_matches(|c| ends(c) || ":.".contains(c));
            self.group(word).to_owned() + piece.strip_prefix(word).unwrap_or_default()
        };
        text.split_inclusive(ends).map(word).collect()
    }

    /// Nothing for what tells people nothing.
    pub fn of(&self, fact: &Fact) -> Option<(Weight, String)> {
        let event = match fact {
            Fact::Event(event) => event,
            Fact::Died(node) => {
                return Some((Weight::News, format!("the daemon of {node} died; nothing runs there any more")));
            }
            Fact::Found(Finding { remark: true, text, .. }) => return Some((Weight::Detail, text.clone())),
            Fact::Found(finding) => return Some((Weight::Trouble, self.plain(&finding.text))),
            Fact::Mended(Finding { remark: true, about, .. }) => {
                return Some((Weight::Detail, format!("{about}: well again")));
            }
            Fact::Mended(finding) => {
                return Some((Weight::News, self.plain(&format!("{}: well again", finding.about))));
            }
        };
        self.of_event(event)
    }

    fn of_event(&self, event: &Event) -> Option<(Weight, String)> {
        use Weight::{Detail, News, Trouble};
        let me = &self.me;
        Some(match event {
            Event::Group { key, change, why, .. } => return Some(self.of_group(self.group(key), *change, why)),
            Event::BothHold { key, node, we_keep, .. } => {
                let ends = if *we_keep { node } else { me };
                (Trouble, format!("{} runs on {me} and on {node} at once; it ends on {ends}", self.group(key)))
            }
            Event::HeldDown { key, node, crashes, .. } => (
                News,
                format!("{} does not go back to {node} for now, which went down {crashes} times", self.group(key)),
            ),
            Event::Wire { key, wire: Wire::Answered { address, by, .. }, .. } => {
                (Detail, format!("the machine {by} answers for {address} of {}", self.group(key)))
            }
            Event::AlsoAnswers { address, by, over: false } => {
                (Trouble, format!("another machine, {by}, has {address} too, which is ours: take it off there"))
            }
            Event::AlsoAnswers { address, by, over: true } => (Detail, format!("{by} has {address} no more")),
            Event::LocalState { state: NodeState::Active } => (Detail, format!("{me} is ready")),
            Event::ShutdownBegun => (Detail, format!("{me} is being stopped")),
            Event::ShutdownIncomplete { left } => {
                let left: Vec<&str> = left.iter().map(|key| self.group(key)).collect();
                (
                    Trouble,
                    format!("{me} has ended, but {} could not be stopped there: stop it by hand", left.join(", ")),
                )
            }
            Event::RestartBegun { .. } => (Detail, format!("the daemon of {me} is started anew; its services run on")),
            Event::Maintenance { .. } => return self.of_maintenance(event),
            Event::HandsDown => {
                (Trouble, format!("the process that runs the services of {me} ended, and is started again"))
            }
            Event::Stalled { for_ms } => (Detail, format!("{me} did not run for {}", seconds(*for_ms))),
            Event::MediumFailed { link, why } => (Trouble, format!("{me} cannot use {link}: {why}")),
            Event::Carrier { interface, carrier: false } => {
                (Trouble, format!("{interface} of {me} has no carrier: cable, switch or other end"))
            }
            Event::Carrier { interface, carrier: true } => (Detail, format!("{interface} of {me} has a carrier again")),
            Event::AssertionFailed { what, .. } => {
                (Trouble, format!("a mistake in systole itself was noticed and held back: {what}"))
            }
            _ => return of_peer(event),
        })
    }

    fn of_maintenance(&self, event: &Event) -> Option<(Weight, String)> {
        let Event::Maintenance { step, left_ms, groups, why, elsewhere } = event else { return None };
        let groups: Vec<&str> = groups.iter().map(|key| self.group(key)).collect();
        let (of, left) = (
            if groups.is_empty() { "all services".to_owned() } else { groups.join(", ") },
            span(left_ms.next_multiple_of(1000)),
        );
        let why = if why.is_empty() { String::new() } else { format!(" ({why})") };
        let text = match step {
            MaintenanceStep::Begun => {
                format!("maintenance of {of} for {left}{why}: a machine that dies meanwhile is NOT taken over")
            }
            MaintenanceStep::EndsSoon => {
                format!("maintenance of {of} ends in {left}{why}; for more time: systole maintenance on --for 1h")
            }
            MaintenanceStep::Ended => format!("maintenance of {of} is over{why}: what does not run is started again"),
            MaintenanceStep::Leaves => {
                let me = &self.me;
                format!("{me} was stopped during maintenance; its services run on: start it again within {left}")
            }
        };
        Some((if *elsewhere { Weight::Detail } else { Weight::News }, text))
    }

    fn of_group(&self, name: &str, change: GroupChange, why: &str) -> (Weight, String) {
        use Weight::{Detail, News, Trouble};
        let me = &self.me;
        let (weight, text) = match change {
            GroupChange::Acquiring => (Detail, format!("{me} takes {name}")),
            // Why was said when it began.
            GroupChange::Acquired => return (News, format!("{name} runs on {me}")),
            GroupChange::Kept => (Detail, format!("{name} runs on as it was on {me}")),
            GroupChange::Releasing => (Detail, format!("{me} stops {name}")),
            GroupChange::Released => return (Detail, format!("{name} has ended on {me}")),
            GroupChange::Restarting => (News, format!("{name} failed on {me} and is started again")),
            GroupChange::Ready => (Detail, format!("{me} may take {name}")),
            GroupChange::LeftFailed => (Trouble, format!("{name} failed on {me}")),
            GroupChange::Retried => (Detail, format!("{name} may be tried again on {me}")),
            GroupChange::Unfit => (Trouble, format!("{me} could not take {name} now")),
            GroupChange::Failed => (Trouble, format!("{name} could not be started on {me}")),
            GroupChange::Blocked => {
                (Trouble, format!("{name} could not be stopped on {me}, so no machine may take it"))
            }
            GroupChange::Refused => (Trouble, format!("{me} may not take {name}")),
        };
        (weight, if why.is_empty() { text } else { format!("{text}: {why}") })
    }
}

fn of_peer(event: &Event) -> Option<(Weight, String)> {
    use Weight::{Detail, News, Trouble};
    Some(match event {
        Event::PeerDead { node, silent_ms } => {
            (News, format!("{node} is dead: nothing was heard of it for {}", seconds(*silent_ms)))
        }
        Event::PeerLeft { node } => (News, format!("{node} was stopped")),
        Event::PeerState { node, state: NodeState::Active } => (Detail, format!("{node} is ready")),
        Event::PeerReturned { node } => (News, format!("{node} is heard again, and had never ended")),
        Event::PeerRestarting { node, within_ms: Some(_) } => {
            (Detail, format!("the daemon of {node} is started anew; its services run on"))
        }
        Event::PingDead { node } => (Trouble, format!("{node}, a ping node, does not answer")),
        Event::LinkDead { node, link } => (Trouble, format!("{node} is not heard over {link}")),
        Event::LinkUp { node, link } => (Detail, format!("{node} is heard over {link}")),
        Event::PeerRefused { node, link, .. } => {
            (Trouble, format!("what {node} says on {link} cannot be believed: another key, or another version"))
        }
        Event::PeerDeaf { node, deaf: true } => {
            (Trouble, format!("{node} does not hear us: look at its firewall, and the other half of the cable"))
        }
        Event::PeerDeaf { node, deaf: false } => (Detail, format!("{node} hears us again")),
        Event::ConfigurationDiffers { node } => (Detail, format!("the files of {node} are not the same as ours")),
        _ => return None,
    })
}
