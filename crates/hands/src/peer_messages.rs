//! Short unsolicited messages between the hands processes of the nodes. Losing one does little
//! harm, and earlier versions ignore unknown ones. See hands/src/control/compare.rs for requests
//! and responses.

use serde_json::from_str;
use std::net::IpAddr;
use std::time::Duration;
use systole_drivers::services::kinds::compose::digest::{AppliedProject, ProjectDigest};
use systole_protocol::bridge::ToHeart;
use systole_protocol::incident::IncidentRecord;
use systole_protocol::{
    NodeFacts, ProbeMessage, ProbeReply, ProbeRequest, RouteReport, ServedRecord,
};
use systole_types::status::ClientService;
use systole_types::{ClusterSettings, GroupId, MessageBody, NodeName};
use tokio::sync::mpsc::UnboundedSender;

/// The request number that marks `Lines` as unsolicited. No request uses it.
const UNSOLICITED: u64 = 0;
/// The pause before a message is repeated, as any may be lost.
const AGAIN: Duration = Duration::from_secs(1);

/// An unsolicited message to a peer's hands process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerMessage {
    /// The number of the newest entry in the history of the sender.
    Newest(u64),
    /// The digests of the topics for which the sender has delivered a notification.
    Notified(Vec<u32>),
    /// The sender has broadcast an ARP request, and asks whether it arrived.
    ArpRequested {
        number: u32,
        sender: IpAddr,
        target: IpAddr,
    },
    ArpSeen {
        number: u32,
        seen: bool,
    },
    /// The receiver's host paused for this many milliseconds and then recovered.
    Paused(u64),
    /// The sender's heart process crashed and all its resources are stopped. Its goodbye follows.
    Died,
    Facts(NodeFacts),
    /// Some of the sender's evidence of where groups have run.
    Served(Vec<ServedRecord>),
    /// Whether the clients of the groups on the sender are served, where their state would mislead.
    Clients(Vec<(GroupId, ClientService)>),
    /// A group that has just failed on the sender had not answered for this many milliseconds.
    Unanswered((GroupId, u64)),
    /// The state of the route of a group that the sender runs.
    Route(RouteReport),
    /// An incident whose end the sender reports.
    Incident(IncidentRecord),
    /// The sender and the receiver both ran `group` until `at_ms`, in milliseconds since 1970.
    SplitBrain {
        group: GroupId,
        at_ms: u64,
    },
    /// `systole cleanup` has cleared the reports of a split brain and of unreachable ports, for the
    /// given group or for all groups.
    Cleanup(Option<GroupId>),
    /// Messages of the standby's service probe: which ports to probe, and the results.
    Probe(Vec<ProbeMessage>),
    /// A part of the description of how a group answers on the sender.
    Profile(TextPart),
    /// The sender has received all parts of the profile with this number.
    ProfileReceived(u64),
    /// The containers of a Compose project that runs on the sender.
    Containers(ProjectDigest),
    /// The fuller description that precedes it.
    AppliedProject(AppliedProject),
    /// Asks a peer or the witness to probe an address of a group that runs on the sender.
    ProbeRequest(ProbeRequest),
    ProbeReply(ProbeReply),
    /// Asks the active node to probe the sender's own address `ip`, where only a firewall would be silent.
    FirewallRequest(ProbeRequest),
    /// Asks the active node for the inventory of a group.
    InventoryWanted(GroupId),
    /// A part of the inventory of a group that runs on the sender.
    Inventory(TextPart),
    /// What a standby has found different in the last inventory.
    Differences(GroupId, Vec<String>),
    /// The next move is part of a scheduled drill.
    ScheduledDrill,
}

/// Formats a message whose content is JSON.
fn with_json(word: &str, content: &impl serde::Serialize) -> String {
    format!(
        "{word} {}",
        serde_json::to_string(content).unwrap_or_default()
    )
}

/// A piece of the JSON text of a profile or an inventory, small enough for one datagram.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TextPart {
    pub group: GroupId,
    /// A random number that all parts of one text share.
    pub number: u64,
    pub part: u8,
    pub parts: u8,
    pub text: String,
}

impl PeerMessage {
    /// Encodes the message.
    pub fn body(&self) -> MessageBody {
        let text = match self {
            PeerMessage::Newest(number) => number.to_string(),
            PeerMessage::Notified(all) => all
                .iter()
                .fold("told".to_owned(), |text, one| format!("{text} {one:08x}")),
            PeerMessage::ArpRequested {
                number,
                sender,
                target,
            } => format!("arp-requested {number} {sender} {target}"),
            PeerMessage::ArpSeen { number, seen } => format!("arp-seen {number} {seen}"),
            PeerMessage::Paused(ms) => format!("paused {ms}"),
            PeerMessage::Facts(facts) => with_json("facts", facts),
            PeerMessage::Clients(all) => with_json("clients", all),
            PeerMessage::Unanswered(report) => with_json("unanswered", report),
            PeerMessage::Route(report) => with_json("route", report),
            PeerMessage::Served(all) => with_json("served", all),
            PeerMessage::Incident(record) => with_json("incident", record),
            PeerMessage::Containers(digest) => format!("containers {digest}"),
            PeerMessage::ProbeRequest(request) => with_json("probe-request", request),
            PeerMessage::FirewallRequest(request) => with_json("firewall-request", request),
            PeerMessage::ProbeReply(reply) => with_json("probe-reply", reply),
            PeerMessage::InventoryWanted(group) => with_json("inventory-wanted", group),
            PeerMessage::Inventory(part) => with_json("inventory", part),
            PeerMessage::Differences(group, items) => with_json("differences", &(group, items)),
            PeerMessage::AppliedProject(applied) => format!("applied-project {applied}"),
            PeerMessage::Died => "died".to_owned(),
            PeerMessage::ScheduledDrill => "scheduled-drill".to_owned(),
            PeerMessage::SplitBrain { group, at_ms } => format!("split-brain {} {at_ms}", group.0),
            PeerMessage::Cleanup(Some(group)) => format!("cleanup {}", group.0),
            PeerMessage::Cleanup(None) => "cleanup".to_owned(),
            PeerMessage::Profile(part) => with_json("profile", part),
            PeerMessage::ProfileReceived(number) => format!("profile-received {number}"),
            PeerMessage::Probe(all) => with_json("probe", all),
        };
        MessageBody::Lines {
            number: UNSOLICITED,
            part: 0,
            parts: 1,
            text,
        }
    }

    /// Parses a message. Returns `None` if it is unknown or not an unsolicited message.
    pub fn of(body: &MessageBody) -> Option<PeerMessage> {
        let MessageBody::Lines {
            number: UNSOLICITED,
            text,
            ..
        } = body
        else {
            return None;
        };
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        match word {
            "facts" => from_str(rest).ok().map(PeerMessage::Facts),
            "clients" => from_str(rest).ok().map(PeerMessage::Clients),
            "unanswered" => from_str(rest).ok().map(PeerMessage::Unanswered),
            "route" => from_str(rest).ok().map(PeerMessage::Route),
            "served" => from_str(rest).ok().map(PeerMessage::Served),
            "incident" => from_str(rest).ok().map(PeerMessage::Incident),
            "probe" => from_str(rest).ok().map(PeerMessage::Probe),
            "probe-request" => from_str(rest).ok().map(PeerMessage::ProbeRequest),
            "firewall-request" => from_str(rest).ok().map(PeerMessage::FirewallRequest),
            "probe-reply" => from_str(rest).ok().map(PeerMessage::ProbeReply),
            "profile" => from_str(rest).ok().map(PeerMessage::Profile),
            "inventory-wanted" => from_str(rest).ok().map(PeerMessage::InventoryWanted),
            "inventory" => from_str(rest).ok().map(PeerMessage::Inventory),
            "differences" => {
                let (group, items) = from_str(rest).ok()?;
                Some(PeerMessage::Differences(group, items))
            }
            "applied-project" => AppliedProject::parse(rest).map(PeerMessage::AppliedProject),
            "containers" => ProjectDigest::parse(rest).map(PeerMessage::Containers),
            "told" => {
                let all = rest.split(' ').map(|one| u32::from_str_radix(one, 16).ok());
                all.collect::<Option<_>>().map(PeerMessage::Notified)
            }
            _ => PeerMessage::of_words(text),
        }
    }

    fn of_words(text: &str) -> Option<PeerMessage> {
        Some(match text.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["arp-requested", number, addresses] => {
                let (sender, target) = addresses.split_once(' ')?;
                PeerMessage::ArpRequested {
                    number: number.parse().ok()?,
                    sender: sender.parse().ok()?,
                    target: target.parse().ok()?,
                }
            }
            ["arp-seen", number, seen] => PeerMessage::ArpSeen {
                number: number.parse().ok()?,
                seen: seen.parse().ok()?,
            },
            ["paused", ms] => PeerMessage::Paused(ms.parse().ok()?),
            ["profile-received", number] => PeerMessage::ProfileReceived(number.parse().ok()?),
            ["died"] => PeerMessage::Died,
            ["scheduled-drill"] => PeerMessage::ScheduledDrill,
            ["split-brain", group, at_ms] => PeerMessage::SplitBrain {
                group: GroupId(group.parse().ok()?),
                at_ms: at_ms.parse().ok()?,
            },
            ["cleanup", group] => PeerMessage::Cleanup(Some(GroupId(group.parse().ok()?))),
            ["cleanup"] => PeerMessage::Cleanup(None),
            _ => PeerMessage::Newest(text.parse().ok()?),
        })
    }
}

/// Sends messages to the hands processes of the peers.
#[derive(Debug, Clone)]
pub struct PeerSender {
    pub nodes: Vec<NodeName>,
    pub to_heart: UnboundedSender<ToHeart>,
}

impl PeerSender {
    /// Creates a sender for all configured peers.
    pub fn of(core: &ClusterSettings, to_heart: UnboundedSender<ToHeart>) -> PeerSender {
        PeerSender {
            nodes: core
                .nodes
                .iter()
                .filter(|node| **node != core.me)
                .cloned()
                .collect(),
            to_heart,
        }
    }

    /// Sends a message to every peer. Does nothing once the heart process has exited.
    pub fn send(&self, message: &PeerMessage) {
        for to in &self.nodes {
            self.send_to(to, message);
        }
    }

    /// Sends a message to one peer, or to the witness.
    pub fn send_to(&self, to: &NodeName, message: &PeerMessage) {
        let _ = self.to_heart.send(ToHeart::Lines {
            to: to.clone(),
            body: message.body(),
        });
    }

    /// Sends a message to every peer, and repeats it after a short delay.
    pub fn send_twice(&self, message: PeerMessage) {
        let others = self.clone();
        tokio::spawn(async move {
            others.send(&message);
            tokio::time::sleep(AGAIN).await;
            others.send(&message);
        });
    }
}

#[cfg(test)]
#[test]
fn messages_round_trip_and_unknown_ones_are_ignored() {
    use systole_types::readiness::service::ServiceTarget;

    for message in [
        PeerMessage::Newest(17),
        PeerMessage::Notified(vec![1, u32::MAX]),
        PeerMessage::ArpRequested {
            number: 3,
            sender: [192, 0, 2, 2].into(),
            target: [192, 0, 2, 80].into(),
        },
        PeerMessage::ArpSeen {
            number: 3,
            seen: false,
        },
        PeerMessage::Paused(1500),
        PeerMessage::Facts(NodeFacts {
            wants_reply: true,
            ..NodeFacts::default()
        }),
        PeerMessage::Profile(TextPart {
            group: GroupId(7),
            number: 1,
            part: 0,
            parts: 2,
            text: "{\"a b".into(),
        }),
        PeerMessage::ProfileReceived(u64::MAX),
        PeerMessage::Served(Vec::new()),
        PeerMessage::Clients(vec![(GroupId(7), ClientService::Served { for_ms: 1 })]),
        PeerMessage::Unanswered((GroupId(7), 20_000)),
        PeerMessage::Incident(IncidentRecord {
            began_ms: 1,
            ended_ms: Some(2),
            planned: true,
            summary: "a b".into(),
            outage: None,
        }),
        PeerMessage::Died,
        PeerMessage::ScheduledDrill,
        PeerMessage::InventoryWanted(GroupId(7)),
        PeerMessage::Differences(GroupId(7), vec!["/etc/a b".into()]),
        PeerMessage::SplitBrain {
            group: GroupId(7),
            at_ms: 1_795_368_774_000,
        },
        PeerMessage::Cleanup(None),
        PeerMessage::Probe(vec![ProbeMessage::Ports {
            ip: [10, 0, 0, 1].into(),
            public_of: None,
            run: u64::MAX,
            ports: [80, 443].into(),
            udp_ports: [53].into(),
            witnessed: [ServiceTarget::Port(80), ServiceTarget::DNS].into(),
        }]),
        PeerMessage::ProbeReply(ProbeReply {
            number: u64::MAX,
            results: Vec::new(),
        }),
        PeerMessage::Cleanup(Some(GroupId(7))),
    ] {
        assert_eq!(PeerMessage::of(&message.body()), Some(message));
    }
    let later = MessageBody::Lines {
        number: UNSOLICITED,
        part: 0,
        parts: 1,
        text: "a later word".into(),
    };
    assert_eq!(PeerMessage::of(&later), None);
}
