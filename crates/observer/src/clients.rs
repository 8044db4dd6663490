//! Decides whether clients are served where the state of the services would mislead: a group may serve while
//! one of its members starts, and may run without serving. The active node judges, and tells its peers.

use crate::state::group::{CONFIRMATION, StartRequests};
use crate::{Observer, ObserverMessage};
use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::Duration;
use systole_protocol::time::ms;
use systole_protocol::web::Answer;
use systole_types::readiness::service::ROUND;
use systole_types::status::{ClientService, GroupStatus, NodeStatus, PeerProblem};
use systole_types::{
    ClaimState, ClusterStatus, Fitness, GroupId, Job, JobKind, Moment, NodeName, NodeState,
};

/// The pauses between requests, before and after that. A long start gets the longer one too.
const SHORT_PAUSE: Duration = Duration::from_millis(250);
const LONG_PAUSE: Duration = Duration::from_secs(1);
const LONG_START: Duration = Duration::from_secs(10);
/// A peer's word counts for this many rounds, and the end of it is repeated in as many.
const LIFETIME_ROUNDS: u32 = 3;
/// The groups that fit one datagram. For any others, the state of the services decides on all nodes.
const GROUPS_MAX: usize = 16;

/// What a look at a starting group has shown.
#[derive(Debug, Clone, Default)]
pub struct StartSample {
    /// Whether the addresses are up, and the services listen on all ports that they had before.
    pub is_listening: bool,
    /// Whether an open port proves that its service works. That of a database or of Docker's proxy does not.
    pub trusts_ports: bool,
    /// The answers of its web servers.
    pub answers: Vec<Answer>,
}

impl StartSample {
    pub(crate) fn shows_service(&self) -> bool {
        if self.answers.is_empty() {
            return self.is_listening && self.trusts_ports;
        }

        // A redirect or a refusal needs no application behind the server.
        let has_page = self
            .answers
            .iter()
            .any(|it| matches!(it, Answer::Status(200..300)));
        self.is_listening
            && has_page
            && self
                .answers
                .iter()
                .all(|it| matches!(it, Answer::Status(..500)))
    }
}

impl Observer {
    pub(crate) fn follow_job(&mut self, job: &Job, is_held: bool) {
        let Some(group) = self.groups.get_mut(&job.group) else {
            return;
        };
        match job.kind {
            JobKind::Inspect => {}
            // Only with a second service can one serve while another starts. An edit may also add an address.
            JobKind::Start if group.traits.service_count > usize::from(!group.state.is_edited) => {
                // Most first starts end sooner, and then need no request.
                let delay = if is_held {
                    Duration::ZERO
                } else {
                    CONFIRMATION
                };
                let due = self.now + delay;
                group.state.start.get_or_insert(StartRequests {
                    began: self.now,
                    due,
                    answered: None,
                });
            }
            _ => {
                if group.state.start.take().is_some() {
                    self.share_clients();
                }
            }
        }
    }

    /// Ends the requests to the groups that count as running. After a crash loop, that is later than the job's end.
    pub(crate) fn follow_starts(&mut self, status: &ClusterStatus) {
        for group in &status.groups {
            let is_starting =
                group.here == ClaimState::Starting || group.starting.contains(&status.node);
            if let Some(observed) = self.groups.get_mut(&group.group)
                && !is_starting
                && observed.state.job.is_none()
            {
                observed.state.start = None;
            }
        }
        self.share_clients();
    }

    /// Returns the time until the next look at a starting group, or `None` if it needs no more.
    pub fn start_sample_due(&self, group: GroupId) -> Option<Duration> {
        Some(
            self.groups
                .get(&group)?
                .state
                .start
                .as_ref()?
                .due
                .since(self.now),
        )
    }

    /// Records a look at a starting group, which has taken this long.
    pub fn record_start_sample(&mut self, group: GroupId, sample: &StartSample, took: Duration) {
        let Some(start) = self
            .groups
            .get_mut(&group)
            .and_then(|it| it.state.start.as_mut())
        else {
            return;
        };
        // The time that pages take to render is no outage.
        let at = Moment::default() + self.now.since(Moment::default() + took);
        let first = start.answered.map_or(at, |(first, _)| first);
        start.answered = sample.shows_service().then_some((first, at));

        let is_steady = start.served_since().is_some() || self.now.since(start.began) > LONG_START;
        start.due = self.now + if is_steady { LONG_PAUSE } else { SHORT_PAUSE };
        self.share_clients();
    }

    /// Returns what this node knows of the clients of its own groups.
    fn own_clients(&self) -> BTreeMap<GroupId, ClientService> {
        let mut is_unserved = BTreeMap::new();
        for address in self
            .addresses
            .values()
            .filter(|it| it.proven_ports().next().is_some())
        {
            *is_unserved.entry(address.group).or_insert(true) &= address.is_unserved();
        }

        let mut all = BTreeMap::new();
        for (id, group) in &self.groups {
            if all.len() == GROUPS_MAX {
                break;
            }
            if let Some(since) = group
                .state
                .start
                .as_ref()
                .and_then(StartRequests::served_since)
            {
                all.insert(
                    *id,
                    ClientService::Served {
                        for_ms: ms(self.now.since(since)),
                    },
                );
            } else if is_unserved.get(id) == Some(&true) {
                all.insert(*id, ClientService::Unserved);
            }
        }
        all
    }

    /// Tells the peers of any change at once.
    pub(crate) fn share_clients(&mut self) {
        let own = self.own_clients();
        let kinds = own
            .iter()
            .map(|(id, service)| (*id, discriminant(service)))
            .collect();
        if self.clients.sent != kinds {
            self.clients.sent = kinds;
            self.clients.repeats_left = LIFETIME_ROUNDS;
            self.repeat_clients();
        }
    }

    /// Repeats the last message, because any may be lost.
    pub(crate) fn repeat_clients(&mut self) {
        if self.clients.sent.is_empty() && self.clients.repeats_left == 0 {
            return;
        }

        self.clients.repeats_left = self.clients.repeats_left.saturating_sub(1);
        let message = ObserverMessage::Clients(Vec::from_iter(self.own_clients()));
        for peer in &self.facts.listeners {
            self.messages.push_back((peer.clone(), message.clone()));
        }
    }

    /// A peer whose daemon has just started has forgotten both what it said and what it was told.
    pub(crate) fn resynchronize_clients(&mut self, peer: &NodeName) {
        self.clients.received.remove(peer);
        let own = Vec::from_iter(self.own_clients());
        if !own.is_empty() {
            self.messages
                .push_back((peer.clone(), ObserverMessage::Clients(own)));
        }
    }

    /// Handles what a peer knows of the clients of its groups.
    pub fn receive_clients(&mut self, from: NodeName, all: Vec<(GroupId, ClientService)>) {
        self.clients
            .received
            .insert(from, (self.now, all.into_iter().collect()));
    }

    fn clients_on_peer(&self, peer: &NodeName, group: GroupId) -> Option<ClientService> {
        let (at, groups) = self.clients.received.get(peer)?;
        let age = self.now.since(*at);
        if age >= self.round_length().max(ROUND) * LIFETIME_ROUNDS {
            return None;
        }

        match *groups.get(&group)? {
            ClientService::Served { for_ms } => Some(ClientService::Served {
                for_ms: for_ms.saturating_add(ms(age)),
            }),
            other => Some(other),
        }
    }

    /// One address that answers shows that the group is served.
    fn unheard_clients(&self, group: &GroupStatus, me: &NodeName) -> Option<ClientService> {
        let addresses = self.addresses.values().filter(|it| it.group == group.group);
        let evidence = addresses.filter_map(|address| address.unheard_clients(group, me));
        evidence.max_by_key(|service| *service == ClientService::Elsewhere)
    }

    /// Adds the evidence to each group whose state says otherwise.
    pub(crate) fn add_clients(&self, status: &mut ClusterStatus) {
        let own = self.own_clients();
        let is_half_changed = self.is_changing() && status.nodes.iter().any(lacks_change);

        for group in &mut status.groups {
            let evidence = match &group.active_nodes[..] {
                [active] if *active == status.node => own.get(&group.group).copied(),
                [active] => self.clients_on_peer(active, group.group),
                [] if group.adopting.is_some() => Some(ClientService::Adopting),
                [] if is_half_changed
                    && group.fitness != Fitness::Failed
                    && group.blocked_on.is_empty() =>
                {
                    Some(ClientService::Changing)
                }
                [] if group.elsewhere.is_some() => self.unheard_clients(group, &status.node),
                _ => None,
            };
            let is_starting = !group.starting.is_empty();
            group.clients =
                evidence.filter(|it| matches!(it, ClientService::Served { .. }) == is_starting);
            if group.clients.is_some() {
                group.period.take_if(|period| period.on.is_none());
            }
        }
    }
}

/// Returns whether a live peer has other files, or a new daemon that has not reported on its groups yet.
fn lacks_change(peer: &NodeStatus) -> bool {
    let is_restarting = |problem| matches!(problem, &PeerProblem::Restarting { .. });
    matches!(peer.state, NodeState::Up | NodeState::Active)
        && (peer.same_configuration == Some(false) || peer.problems.iter().any(is_restarting))
}
