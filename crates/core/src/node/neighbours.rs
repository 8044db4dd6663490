//! Finds the node that clients can still reach when heartbeats fail on a service network but pass
//! on another link.
//!
//! Both nodes probe the neighbours on that network, above all the router, and compare their
//! results. So a dead router or a sleeping client causes no move.

use crate::cluster::{Cluster, RuleContext};
use crate::group::ManagedGroup;
use crate::group::reachability::{OutsideHostKind, ReachComparison};
use crate::node::{HeartbeatSender, LocalNetwork};
use crate::peer::Peer;
use systole_types::api::network::{ExternalHost, NetworkRequest};
use systole_types::api::output::Output;
use systole_types::message::beat::{NeighbourReport, NeighbourResult};
use systole_types::names::LinkName;
use systole_types::settings::rules::Rules;
use systole_types::status::LinkPartition;

impl Cluster {
    /// Starts or stops the neighbour probes on each network where either node misses the other's
    /// heartbeats.
    pub(crate) fn update_neighbour_probes(&mut self) {
        let interfaces =
            if self.network.is_checking_connectivity() || self.quorum.probes_neighbours() {
                service_links(self.context())
                    .map(|link| link.0.as_ref().to_owned())
                    .collect()
            } else {
                self.network.doubtful_networks(self.context())
            };
        if interfaces != self.network.neighbours.interfaces {
            self.network
                .neighbours
                .hosts
                .retain(|interface| interfaces.contains(interface));
            self.network.neighbours.interfaces.clone_from(&interfaces);
            // Let the peer know immediately that it should start or stop probing too.
            self.sender.send_now();
            self.outbox
                .push(Output::Question(NetworkRequest::LookOutside { interfaces }));
        }

        // Probes that began for another purpose have results already, which the peer needs at once.
        let are_reported = self.settings.rules.include(Rules::LateEvidence)
            && self.network.reports_neighbours(self.context());
        if are_reported && !self.network.neighbours.are_reported {
            self.sender.send_now();
        }
        self.network.neighbours.are_reported = are_reported;
    }
}

impl LocalNetwork {
    /// Returns the interfaces on which to probe neighbours. There are none if ping nodes are
    /// configured, or with a legacy peer.
    fn doubtful_networks(&self, cx: RuleContext<'_>) -> Vec<String> {
        let alone = cx.settings.outside && cx.settings.pings.is_empty() && cx.incarnation.hands.up;
        let peer = cx
            .partner()
            .filter(|peer| alone && peer.incarnation.beat.is_some());
        let Some(peer) =
            peer.filter(|peer| peer.is_alive() && peer.restart.is_none() && !peer.is_leaving())
        else {
            return Vec::new();
        };
        let doubtful = |link: &&LinkName| {
            peer.misses_us() && self.works(link) || self.misses_on(cx, peer, link)
        };
        service_links(cx)
            .filter(doubtful)
            .map(|link| link.0.as_ref().to_owned())
            .collect()
    }

    /// Returns whether the peer's heartbeats are missing on `link` but arrive on another one.
    fn misses_on(&self, cx: RuleContext<'_>, peer: &Peer, link: &LinkName) -> bool {
        let late = cx.settings.timing.suspicion_timeout();
        let silent = |silence: &crate::peer::SilenceTimer| cx.clock.due(silence.reaches(late));
        self.works(link)
            && peer
                .links
                .states
                .get(link)
                .is_some_and(|link_state| silent(&link_state.silence))
            && !silent(&peer.contact.silence)
    }

    pub(crate) fn on_neighbour_results(
        &mut self,
        interface: String,
        hosts: Vec<ExternalHost>,
        sender: &mut HeartbeatSender,
    ) {
        if !self.neighbours.interfaces.contains(&interface) {
            return;
        }
        let answers = |hosts: &[ExternalHost]| {
            hosts
                .iter()
                .map(|host| (host.id, host.answers))
                .collect::<Vec<_>>()
        };
        let before = self
            .neighbours
            .hosts
            .insert(interface, hosts.clone())
            .unwrap_or_default();
        // Send changed results immediately: the peer's placement depends on them.
        if answers(&before) != answers(&hosts) {
            sender.send_now();
        }
    }

    /// Returns whether the running probes are for a comparison with the peer's results.
    fn compares_with_peer(&self, cx: RuleContext<'_>) -> bool {
        !self.is_checking_connectivity()
            && (!cx.settings.rules.include(Rules::NoHarm) || !self.doubtful_networks(cx).is_empty())
    }

    fn reports_neighbours(&self, cx: RuleContext<'_>) -> bool {
        !self.neighbours.interfaces.is_empty() && self.compares_with_peer(cx)
    }

    /// Returns the results of the neighbour probes for our heartbeat.
    pub(super) fn neighbour_report(&self, cx: RuleContext<'_>) -> Option<NeighbourReport> {
        if !self.reports_neighbours(cx) {
            return None;
        }
        let peer = cx.partner()?;
        let misses = cx
            .settings
            .links
            .iter()
            .any(|link| self.misses_on(cx, peer, link));
        let seen = self.neighbours.seen().map(|host| NeighbourResult {
            id: host.id,
            answers: host.answers,
        });
        Some(NeighbourReport {
            misses,
            seen: seen.collect(),
        })
    }

    /// Returns the network on which heartbeats fail, and which node reaches neighbours there, for
    /// `status`.
    pub(super) fn link_partition(&self, cx: RuleContext<'_>, peer: &Peer) -> Option<LinkPartition> {
        if !self.compares_with_peer(cx) {
            return None;
        }
        let missed = |link: &&LinkName| {
            self.neighbours
                .interfaces
                .iter()
                .any(|interface| **interface == *link.0)
        };
        let link = cx.settings.links.iter().find(missed)?.clone();
        let group = cx
            .groups
            .iter()
            .find(|group| group.settings.interfaces.iter().any(|i| **i == *link.0))?;
        let answered = self
            .compare_neighbours(peer, group)
            .map(|comparison| (comparison.ours > 0, comparison.theirs > 0));
        Some(LinkPartition { link, answered })
    }

    /// Returns whether this node reaches neighbours on the group's network and the peer does not.
    pub(super) fn is_peer_cut_off(&self, peer: &Peer, group: &ManagedGroup) -> bool {
        self.compare_neighbours(peer, group)
            .is_some_and(|comparison| comparison.ours > comparison.theirs)
    }

    /// Returns whether the peer reaches neighbours on the group's network and this node does not.
    pub(crate) fn is_local_node_cut_off(&self, peer: &Peer, group: &ManagedGroup) -> bool {
        self.compare_neighbours(peer, group)
            .is_some_and(|comparison| comparison.theirs > comparison.ours)
    }

    /// Compares both nodes' probe results on the group's networks. Returns `None` if they have no
    /// host in common.
    ///
    /// Other neighbours come and go, so they count only if no router answers either node.
    pub(crate) fn compare_neighbours(
        &self,
        peer: &Peer,
        group: &ManagedGroup,
    ) -> Option<ReachComparison> {
        if !peer.is_alive() {
            return None;
        }
        let theirs = &peer.incarnation.beat.as_ref()?.neighbours.as_ref()?.seen;

        let mut routers = None;
        let mut neighbours = None;
        for (interface, hosts) in self.neighbours.hosts.iter() {
            if !group.settings.interfaces.contains(interface) {
                continue;
            }

            for host in hosts {
                let Some(seen) = theirs.iter().find(|seen| seen.id == host.id) else {
                    continue;
                };
                let comparison = if host.router {
                    routers.get_or_insert(ReachComparison::unanswered(OutsideHostKind::Router))
                } else {
                    neighbours
                        .get_or_insert(ReachComparison::unanswered(OutsideHostKind::Neighbours))
                };
                comparison.ours |= u16::from(host.answers);
                comparison.theirs |= u16::from(seen.answers);
            }
        }

        // Other neighbours count only if no router answers either node.
        if routers.is_some_and(|routers| routers.ours + routers.theirs > 0) {
            return routers;
        }
        neighbours.or(routers)
    }
}

/// The links whose interface has a service address.
pub(crate) fn service_links(cx: RuleContext<'_>) -> impl Iterator<Item = &LinkName> {
    cx.settings.links.iter().filter(|link| {
        cx.groups.iter().any(|group| {
            group
                .settings
                .interfaces
                .iter()
                .any(|interface| **interface == *link.0)
        })
    })
}
