//! Dispatches messages from the hands processes of the peers.

use super::Inbox;
use crate::peer_messages::{PeerMessage, PeerSender};
use std::time::Instant;
use systole_config::AuthMethod;
use systole_protocol::DrillReport;
use systole_protocol::apply::is_apply_message;
use systole_protocol::bridge::ToHeart;
use systole_types::{MessageBody, NodeName, ObservedGaps};

impl Inbox {
    pub(super) fn heard_from_peer(&mut self, from: NodeName, body: MessageBody) {
        match PeerMessage::of(&body) {
            Some(PeerMessage::ProbeReply(reply)) => self.readiness.receive_probe_reply(from, reply),
            _ if self.readiness.is_witness(&from) => {}
            Some(PeerMessage::ProbeRequest(request)) => {
                self.readiness.serve_probe_request(from, request)
            }
            Some(PeerMessage::FirewallRequest(request)) => {
                self.readiness.serve_firewall_request(from, request)
            }
            Some(PeerMessage::Notified(all)) => self.notifications.delivered_by_peer(&all),
            Some(PeerMessage::Facts(facts)) => self.readiness.receive_facts(from, facts),
            Some(PeerMessage::Clients(all)) => self.observer.lock().receive_clients(from, all),
            Some(PeerMessage::Unanswered((group, ms))) => {
                self.observer.lock().record_unanswered(group, ms)
            }
            Some(PeerMessage::Route(report)) => self.readiness.routes.receive(from, report),
            Some(PeerMessage::Served(records)) => self.readiness.receive_served(records),
            Some(PeerMessage::Incident(record)) => self.notifications.recorded_by_peer(record),
            Some(PeerMessage::Died) => drop(self.crashed_peers.insert(from, Instant::now())),
            Some(PeerMessage::SplitBrain { group, at_ms }) => {
                self.observer.lock().receive_split_brain(group, from, at_ms)
            }
            Some(PeerMessage::Cleanup(group)) => {
                self.observer.lock().forget_split_brains(group);
                self.observer.lock().forget_unreachable(group);
            }
            Some(PeerMessage::InventoryWanted(group)) => {
                let keys = self.key_reloader.protection();
                let is_encrypted = keys.is_some_and(|keys| keys.signs.method == AuthMethod::Sealed);
                self.readiness.serve_inventory(from, group, is_encrypted);
            }
            Some(PeerMessage::Inventory(part)) => self.readiness.receive_inventory(from, part),
            Some(PeerMessage::ScheduledDrill) => self.notifications.add_drill(&DrillReport::Moving),
            Some(PeerMessage::Differences(group, items)) => {
                self.readiness.receive_differences(from, group, &items)
            }
            Some(PeerMessage::AppliedProject(applied)) => {
                self.readiness.receive_applied_project(&applied)
            }
            Some(PeerMessage::Containers(digest)) => self.readiness.receive_containers(&digest),
            Some(PeerMessage::Probe(messages)) => self.readiness.receive(&from, messages),
            Some(PeerMessage::Profile(part)) => self.readiness.profiles.receive(&from, part),
            Some(PeerMessage::ProfileReceived(number)) => {
                self.readiness.profiles.delivered(&from, number)
            }
            Some(PeerMessage::ArpRequested {
                number,
                sender,
                target,
            }) => {
                self.arp_suppression.requested(from, number, sender, target);
            }
            Some(PeerMessage::ArpSeen { number, seen }) => {
                self.arp_suppression.reported(from, number, seen)
            }
            Some(PeerMessage::Paused(host_probe_ms)) => self.remember_gaps(
                from,
                ObservedGaps {
                    probe_gap_ms: host_probe_ms,
                    ..ObservedGaps::default()
                },
            ),
            None if is_apply_message(&body) => self.apply.receive(from, body),
            Some(PeerMessage::Newest(_)) | None => self.peer_exchange.receive(from, body),
        }
    }

    /// Records how long `node` was silent, and tells `node` if its host paused. Whatever pauses one
    /// machine, such as a nightly snapshot, usually pauses the other too, so both should expect
    /// such gaps.
    pub(super) fn observed_gaps(&mut self, node: NodeName, observed: ObservedGaps) {
        if observed.probe_gap_ms > 0 {
            let peer = PeerSender {
                nodes: vec![node.clone()],
                to_heart: self.to_heart.clone(),
            };
            peer.send_twice(PeerMessage::Paused(observed.probe_gap_ms));
        }
        self.remember_gaps(node, observed);
    }

    fn remember_gaps(&mut self, node: NodeName, observed: ObservedGaps) {
        if let Some(week) = self.gap_statistics.add(node, observed) {
            self.send_to_heart(ToHeart::Input(week));
        }
    }
}
