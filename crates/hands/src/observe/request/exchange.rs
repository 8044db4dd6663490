//! Sends profiles to the peers in parts, and assembles theirs. A profile is repeated, so losing a
//! part only delays it.

use crate::observe::parts::{Assembly, PART_PAUSE, split};
use crate::peer_messages::{PeerMessage, PeerSender, TextPart};
use crate::runner::GroupRunner;
use crate::shared_observer::SharedObserver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::probe::profile::{has_profile, with_agents};
use systole_drivers::task::{Locked, poll_until};
use systole_protocol::web::GroupProfile;
use systole_types::{GroupId, NodeName};
use tokio::sync::Mutex;
use tokio::time::sleep;

/// The attempts to deliver a profile before a move, and the time for each. Serial links carry no
/// profiles at all.
const ATTEMPTS: u32 = 8;
const ATTEMPT_TIME: Duration = Duration::from_millis(250);

/// The transfers of all profiles. Clones share them.
#[derive(Debug, Clone)]
pub struct ProfileExchange {
    groups: Locked<BTreeMap<GroupId, GroupExchange>>,
    observer: SharedObserver,
    peers: PeerSender,
    sending: Arc<Mutex<()>>,
}

#[derive(Debug)]
struct GroupExchange {
    runner: Arc<GroupRunner>,
    own: Vec<TextPart>,
    delivered_to: BTreeSet<NodeName>,
    incoming: Assembly,
}

impl GroupExchange {
    fn new(runner: Arc<GroupRunner>) -> GroupExchange {
        GroupExchange {
            runner,
            own: Vec::new(),
            delivered_to: BTreeSet::new(),
            incoming: Assembly::default(),
        }
    }
}

impl ProfileExchange {
    /// Creates an exchange without groups.
    pub fn new(observer: SharedObserver, peers: PeerSender) -> ProfileExchange {
        ProfileExchange {
            groups: Locked::default(),
            observer,
            peers,
            sending: Arc::default(),
        }
    }

    /// Takes over the groups of a configuration. The profiles of retired runners are dropped, because
    /// they name the services by their positions.
    pub(in crate::observe) fn configure(&self, runners: &[Arc<GroupRunner>]) {
        let mut groups = self.groups.lock();
        let mut before = std::mem::take(&mut *groups);
        for runner in runners {
            let group = match before.remove(&runner.id) {
                Some(group) if Arc::ptr_eq(&group.runner, runner) => group,
                _ if has_profile(&runner.services()) => GroupExchange::new(Arc::clone(runner)),
                _ => continue,
            };
            groups.insert(runner.id, group);
        }
    }

    pub(super) fn set_own(&self, id: GroupId, profile: &GroupProfile) {
        if let Some(group) = self.groups.lock().get_mut(&id) {
            group.own = split(id, profile).unwrap_or_default();
            group.delivered_to.clear();
        }
    }

    /// Sends this node's last profile of a group.
    pub(super) async fn send(&self, id: GroupId) {
        let _turn = self.sending.lock().await;
        let listeners = self.observer.lock().listeners().clone();
        let parts = self
            .groups
            .lock()
            .get(&id)
            .map(|group| group.own.clone())
            .unwrap_or_default();
        for node in &listeners {
            for part in &parts {
                sleep(PART_PAUSE).await;
                self.peers
                    .send_to(node, &PeerMessage::Profile(part.clone()));
            }
        }
    }

    /// Repeats the profile until every peer has it, but only briefly: without one, a move is merely
    /// not verified.
    pub(super) async fn send_until_received(&self, id: GroupId) {
        for _ in 0..ATTEMPTS {
            self.send(id).await;
            if poll_until(ATTEMPT_TIME, PART_PAUSE, || self.is_delivered(id)).await {
                return;
            }
        }
    }

    fn is_delivered(&self, id: GroupId) -> bool {
        let groups = self.groups.lock();
        let Some(group) = groups.get(&id) else {
            return true;
        };
        // A move has a target. If none is listed, it has only just joined.
        let observer = self.observer.lock();
        !observer.listeners().is_empty() && observer.listeners().is_subset(&group.delivered_to)
    }

    /// Records a peer's confirmation.
    pub fn delivered(&self, to: &NodeName, number: u64) {
        for group in self.groups.lock().values_mut() {
            if group.own.first().is_some_and(|part| part.number == number) {
                group.delivered_to.insert(to.clone());
            }
        }
    }

    /// Handles a part of a peer's profile.
    pub fn receive(&self, from: &NodeName, part: TextPart) {
        let (id, number) = (part.group, part.number);
        let mut groups = self.groups.lock();
        let Some(group) = groups.get_mut(&id) else {
            return;
        };
        let Some(profile) = group.incoming.add::<GroupProfile>(part) else {
            return;
        };

        for (service, agent) in with_agents(&profile, &group.runner.services()) {
            if let Some(server) = &agent.web {
                *server.on_peer.lock() = Some(service.clone());
            }
        }
        self.observer
            .lock()
            .receive_profile(from.clone(), id, number, profile);
        self.peers
            .send_to(from, &PeerMessage::ProfileReceived(number));
    }
}
