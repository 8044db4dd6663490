//! The observer's state, and the inputs that concern all of it.

use crate::address::{Outage, ServiceAddress};
use crate::group::ObservedGroup;
use crate::incidents::IncidentNames;
use crate::incidents::incident::IncidentTiming;
use crate::incidents::outage::ClientAnswer;
use crate::incidents::tracker::{DaemonStart, IncidentTracker};
use crate::inventory::Comparisons;
use crate::saved::{RunRecord, SavedEvidence, SavedIncidents};
use crate::state::arp::SuppressionProgress;
use crate::state::findings::OpenFindings;
use crate::state::peers::{ClientExchange, FactExchange};
use crate::state::route::RouteEvidence;
use crate::state::schedule::{CheckPeriods, CheckSchedule};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use systole_protocol::incident::{DAY_MS, IncidentLog};
use systole_protocol::{AddressKey, Finding, NodeFacts, ProbeMessage, ServedRecord};
use systole_types::status::ClientService;
use systole_types::{GroupId, Job, JobId, JobKind, Moment, NodeName};

/// The settings that no reload changes.
#[derive(Debug, Clone)]
pub struct ObserverSettings {
    pub me: NodeName,
    pub peers: Vec<NodeName>,
    pub keepalive: Duration,
    /// The length of a round of probes in a cluster with few groups.
    pub round: Duration,
    /// For this long after a start, a failed probe behind a route is not reported. The route has findings of
    /// its own while it follows the group.
    pub route_grace: Duration,
    pub periods: CheckPeriods,
}

/// How this daemon has begun.
#[derive(Debug, Clone)]
pub struct DaemonOrigin {
    /// The time since 1970.
    pub wall_ms: u64,
    pub start: DaemonStart,
    /// Keeps results that were meant for an earlier daemon from counting.
    pub random: u64,
    /// The keys of the groups whose first start ends no outage.
    pub new_groups: BTreeSet<String>,
    /// The problems that the start-up has found, and has logged.
    pub findings: Vec<Finding>,
    pub timing: IncidentTiming,
}

/// Something for the log, the history or the notifications.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObserverEvent {
    Found(Finding),
    Resolved(Finding),
    /// Probes succeed again. Nothing else shows that, so the incidents need a new status.
    OutageEnded(Outage),
    /// The named safeguard has recovered, and a failover is possible again.
    FailoverReady(String),
}

/// A message for the observer of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObserverMessage {
    Facts(NodeFacts),
    Served(Vec<ServedRecord>),
    Clients(Vec<(GroupId, ClientService)>),
    /// A group that has just failed on the sender had not answered for this many milliseconds.
    Unanswered(GroupId, u64),
}

/// The evidence of one node.
#[derive(Debug, Clone)]
pub struct Observer {
    pub(crate) settings: ObserverSettings,
    pub(crate) now: Moment,
    pub(crate) wall_ms: u64,
    /// The days since 1970.
    pub(crate) today: u64,
    /// The number of the current round of probes.
    pub(crate) round: u64,
    /// The number that identifies the newest run of a group in probe messages.
    pub(crate) last_run: u64,
    pub(crate) groups: BTreeMap<GroupId, ObservedGroup>,
    pub(crate) addresses: BTreeMap<AddressKey, ServiceAddress>,
    /// Has an entry for each group with an inventory.
    pub(crate) comparisons: BTreeMap<GroupId, Comparisons>,
    pub(crate) peer_facts: BTreeMap<NodeName, NodeFacts>,
    /// The records that have yet to be sent to the peers.
    pub(crate) unshared: BTreeSet<RunRecord>,
    pub(crate) facts: FactExchange,
    pub(crate) clients: ClientExchange,
    pub(crate) findings: OpenFindings,
    pub(crate) schedule: CheckSchedule,
    pub(crate) routes: BTreeMap<GroupId, RouteEvidence>,
    /// The tests for cached ARP replies, by interface.
    pub(crate) arp: BTreeMap<String, SuppressionProgress>,
    /// The time of the last split brain that a peer has reported for each group. Each report is sent twice, and
    /// the repeat must not undo a `systole cleanup`.
    pub(crate) reported_split_brains: BTreeMap<GroupId, u64>,
    /// The safeguard that has recovered since a failover was last possible.
    pub(crate) recovered: Option<String>,
    pub(crate) incidents: IncidentTracker,
    /// The state of the client's request to each interrupted group, by its key.
    pub(crate) answers: BTreeMap<String, ClientAnswer>,
    pub(crate) saved: SavedEvidence,
    pub(crate) events: VecDeque<ObserverEvent>,
    pub(crate) messages: VecDeque<(NodeName, ObserverMessage)>,
}

impl Observer {
    /// Starts without groups, and with the evidence of the previous daemon.
    pub fn new(settings: ObserverSettings, saved: SavedEvidence, origin: DaemonOrigin) -> Observer {
        let DaemonOrigin {
            wall_ms,
            start,
            random,
            new_groups,
            findings,
            timing,
        } = origin;
        let names = IncidentNames {
            me: settings.me.clone(),
            labels: BTreeMap::new(),
        };
        let (log, open) = match saved.incidents.clone() {
            Some(SavedIncidents { log, open }) => (log, open),
            None => (
                IncidentLog {
                    since_ms: wall_ms,
                    records: Vec::new(),
                },
                Vec::new(),
            ),
        };

        Observer {
            settings,
            now: Moment::default(),
            wall_ms,
            today: wall_ms / DAY_MS,
            round: 0,
            last_run: random,
            groups: BTreeMap::new(),
            addresses: BTreeMap::new(),
            comparisons: BTreeMap::new(),
            peer_facts: BTreeMap::new(),
            unshared: BTreeSet::new(),
            facts: FactExchange::default(),
            clients: ClientExchange::default(),
            findings: OpenFindings::new(findings, &saved.findings),
            schedule: CheckSchedule::default(),
            routes: BTreeMap::new(),
            arp: BTreeMap::new(),
            reported_split_brains: BTreeMap::new(),
            recovered: None,
            incidents: IncidentTracker::new(names, timing, wall_ms, log, open, start)
                .with_new_groups(new_groups),
            answers: BTreeMap::new(),
            saved,
            events: VecDeque::new(),
            messages: VecDeque::new(),
        }
    }

    /// Returns the next event, if there is one.
    pub fn poll_event(&mut self) -> Option<ObserverEvent> {
        self.events.pop_front()
    }

    /// Returns the next message to send, with its receiver.
    pub fn poll_message(&mut self) -> Option<(NodeName, ObserverMessage)> {
        self.messages.pop_front()
    }

    /// Records the beginning of a job of the supervisor. `is_held` says that the group was here before.
    pub fn job_begun(&mut self, job: &Job, is_held: bool) {
        // An announcement runs beside the group's job.
        if job.kind != JobKind::Announce
            && let Some(group) = self.groups.get_mut(&job.group)
        {
            group.state.job = Some(job.id);
            self.follow_job(job, is_held);
        }
    }

    /// Records the end of a job.
    pub fn job_done(&mut self, group: GroupId, job: JobId) {
        if let Some(group) = self.groups.get_mut(&group) {
            group.state.job.take_if(|running| *running == job);
        }
    }

    /// Handles `systole cleanup` on this node, for one group or for all. What is still wrong is found again.
    pub fn clean_up(&mut self, group: Option<GroupId>) {
        self.forget_inventories(group);
        self.resolve_inherited(group);
    }

    /// Sets the time of the following calls. `wall_ms` counts from 1970.
    pub fn set_time(&mut self, now: Moment, wall_ms: u64) {
        self.now = now;
        self.wall_ms = wall_ms;
        self.today = wall_ms / DAY_MS;
    }

    /// Returns the evidence for the next daemon, as of the last report.
    pub fn saved(&self) -> &SavedEvidence {
        &self.saved
    }

    /// Returns one address.
    pub fn address(&self, key: AddressKey) -> Option<&ServiceAddress> {
        self.addresses.get(&key)
    }

    /// Returns the addresses at which clients reach a group.
    pub fn addresses_of(&self, group: GroupId) -> impl Iterator<Item = &ServiceAddress> {
        self.addresses
            .values()
            .filter(move |address| address.group == group)
    }

    /// Handles a peer's list of ports, or its results.
    pub fn receive(&mut self, from: &NodeName, message: ProbeMessage) {
        if let Some(address) = self.addresses.get_mut(&message.address()) {
            address.receive(self.now, from, message);
        }
    }

    /// Returns whether a peer probes on request, and takes part in comparing inventories.
    pub fn observes(&self, peer: &NodeName) -> bool {
        self.peer_facts
            .get(peer)
            .is_some_and(|facts| facts.observes)
    }

    /// Stops probing the ports that a reload of the group's web server has closed.
    pub(crate) fn set_closed_ports(&mut self, group: GroupId, closed: &BTreeSet<u16>) {
        for address in self.addresses.values_mut().filter(|it| it.group == group) {
            address.set_closed_ports(closed.clone());
        }
    }

    /// Forgets the unreachable ports and addresses of one group, or of all, until they answer
    /// again. A cleanup of all groups usually has another purpose, so it skips addresses that have
    /// no working port. Returns whether anything was forgotten.
    pub fn forget_unreachable(&mut self, group: Option<GroupId>) -> bool {
        let mut forgotten = false;
        for address in self.addresses.values_mut() {
            let is_meant = match group {
                Some(group) => group == address.group,
                None => address.has_open_port(),
            };
            forgotten |= is_meant && address.forget_unreachable();
        }
        forgotten |= self.resolve_unprobed(group);
        self.report();
        forgotten
    }
}
