//! Resource management in the Heartbeat model: two ownership bits, and a handover in three phases.

use super::HeartbeatModel;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use systole_types::api::output::GroupChange;
use systole_types::message::LegacyGroupSet;
use systole_types::{
    ClusterSettings, Event, GroupId, GroupSelection, Job, JobId, JobKind, MessageBody, Moment, NodeState, Output,
};

/// The wait before unclaimed resources are taken, and the timeout for the response to `me`.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A selection of groups: the local ones, whose home is this node, and the foreign ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct OwnershipBits {
    local: bool,
    foreign: bool,
}

impl OwnershipBits {
    const NONE: OwnershipBits = OwnershipBits { local: false, foreign: false };
    const LOCAL: OwnershipBits = OwnershipBits { local: true, foreign: false };
    const FOREIGN: OwnershipBits = OwnershipBits { local: false, foreign: true };
    const ALL: OwnershipBits = OwnershipBits { local: true, foreign: true };

    pub(super) fn of(which: GroupSelection) -> OwnershipBits {
        match which {
            GroupSelection::All => OwnershipBits::ALL,
            GroupSelection::Local => OwnershipBits::LOCAL,
            GroupSelection::Foreign | GroupSelection::Failback => OwnershipBits::FOREIGN,
        }
    }

    pub(super) fn hold(self) -> LegacyGroupSet {
        match (self.local, self.foreign) {
            (false, false) => LegacyGroupSet::None,
            (true, false) => LegacyGroupSet::Local,
            (false, true) => LegacyGroupSet::Foreign,
            (true, true) => LegacyGroupSet::All,
        }
    }

    /// Converts from the peer's point of view.
    fn of_theirs(hold: LegacyGroupSet) -> OwnershipBits {
        match hold {
            LegacyGroupSet::None => OwnershipBits::NONE,
            LegacyGroupSet::Local => OwnershipBits::FOREIGN,
            LegacyGroupSet::Foreign => OwnershipBits::LOCAL,
            LegacyGroupSet::All => OwnershipBits::ALL,
        }
    }

    /// Converts to the peer's point of view.
    fn mirrored(self) -> OwnershipBits {
        OwnershipBits { local: self.foreign, foreign: self.local }
    }

    fn or(self, other: OwnershipBits) -> OwnershipBits {
        OwnershipBits { local: self.local || other.local, foreign: self.foreign || other.foreign }
    }

    fn minus(self, other: OwnershipBits) -> OwnershipBits {
        OwnershipBits { local: self.local && !other.local, foreign: self.foreign && !other.foreign }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ModelPhase {
    Init,
    Starting,
    Received { since: Moment },
    Stable,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ModelStandby {
    Not,
    /// The node has sent `me`, offering these groups.
    Asked {
        bits: OwnershipBits,
        at: Moment,
    },
    /// The node has sent `done`, or will when its scripts have finished.
    Giving {
        bits: OwnershipBits,
    },
    /// The node has sent `other`, accepting these groups.
    Taking {
        bits: OwnershipBits,
    },
}

/// The step to take when all scripts have finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AfterScripts {
    /// Report the groups that the node has started.
    Report,
    /// Confirm the release of these groups.
    Released { bits: OwnershipBits },
    /// Confirm the start of the groups that the peer handed over.
    Acquired { bits: OwnershipBits },
}

#[derive(Debug, Clone)]
pub(super) struct ModelResources {
    /// The id and key of each group, and whether it is local.
    groups: Vec<(GroupId, String, bool)>,
    held: OwnershipBits,
    claimed: OwnershipBits,
    other_stable: bool,
    phase: ModelPhase,
    standby: ModelStandby,
    due: bool,
    /// The peer has reported that it is stable, and failback has not been requested since.
    thinks_of_failback: bool,
    jobs: BTreeMap<JobId, GroupId>,
    then: VecDeque<AfterScripts>,
    number: u64,
}

impl ModelResources {
    pub(super) fn new(settings: &ClusterSettings) -> ModelResources {
        let of = |g: &systole_types::GroupSettings| (g.id, g.key.clone(), g.home() == Some(&settings.me));
        ModelResources {
            groups: settings.groups.iter().map(of).collect(),
            held: OwnershipBits::NONE,
            claimed: OwnershipBits::NONE,
            other_stable: false,
            phase: ModelPhase::Init,
            standby: ModelStandby::Not,
            due: false,
            thinks_of_failback: false,
            jobs: BTreeMap::new(),
            then: VecDeque::new(),
            number: 0,
        }
    }

    pub(super) fn done(&mut self, id: JobId) {
        self.jobs.remove(&id);
    }

    /// Have all scripts finished?
    pub(super) fn is_quiet(&self) -> bool {
        self.jobs.is_empty()
    }

    fn is_settled(&self) -> bool {
        self.standby == ModelStandby::Not
            && self.other_stable
            && self.phase == ModelPhase::Stable
            && self.then.is_empty()
    }
}

impl HeartbeatModel {
    /// Announces that the node has become active.
    pub(super) fn start(&mut self) {
        self.books.phase = ModelPhase::Starting;
        self.send(None, MessageBody::Starting);
    }

    /// Handles a resource message from the peer.
    pub(super) fn handle_resource_message(&mut self, body: &MessageBody) {
        match body {
            MessageBody::Starting => {
                self.books.other_stable = false;
                self.report(None);
                self.received();
            }
            MessageBody::Resource { hold, full, stable, info } => {
                let said = OwnershipBits::of_theirs(*hold);
                self.books.claimed =
                    if *full || said == OwnershipBits::NONE { said } else { self.books.claimed.or(said) };
                self.received();
                let before = self.books.other_stable;
                self.books.other_stable = stable.unwrap_or(before) && info.as_deref() != Some("shutdown");
                if self.books.other_stable && !before {
                    self.books.thinks_of_failback = true;
                    if self.books.phase == ModelPhase::Stable { self.report(None) } else { self.settle_down() }
                }
            }
            MessageBody::AskResources { hold, info } => self.hand_over(*hold, info),
            // A takeover by the peer is a standby of this node, with local and foreign swapped.
            MessageBody::Takeover { hold } => self.give(OwnershipBits::of_theirs(*hold)),
            MessageBody::ShutDone => {
                self.out.push_back(Output::Report(Event::PeerLeft { node: self.other.clone() }));
                self.take_everything("the peer has shut down");
            }
            _ => {}
        }
    }

    /// Handles the timeouts of start-up and standby, and begins a failback that is due.
    pub(super) fn check_timers(&mut self) {
        if let ModelPhase::Received { since } = self.books.phase
            && self.now.since(since) >= TIMEOUT
        {
            self.settle_down();
        }
        if let ModelStandby::Asked { at, .. } = self.books.standby
            && self.now.since(at) >= TIMEOUT
        {
            self.books.standby = ModelStandby::Not;
        }
        let due = self.fails_back() && self.books.due && self.books.thinks_of_failback;
        if due && self.books.held.foreign && self.books.is_settled() {
            self.books.thinks_of_failback = false;
            self.give(OwnershipBits::FOREIGN);
        }
    }

    /// Takes over from a dead peer.
    pub(super) fn survive(&mut self) {
        let left = self.books.held == OwnershipBits::ALL;
        let result = if left { "unneeded" } else { "n_stnth" };
        self.send(None, MessageBody::Stonith { node: self.other.to_string(), result: result.into() });
        if !left {
            self.take_everything("the peer is dead");
        }
    }

    /// Offers groups to the peer, unless a transition is in progress.
    pub(super) fn give(&mut self, bits: OwnershipBits) {
        if self.state == NodeState::Active && self.books.is_settled() {
            self.books.standby = ModelStandby::Asked { bits, at: self.now };
            self.send(None, MessageBody::AskResources { hold: bits.hold(), info: "me".into() });
        }
    }

    /// Announces the shutdown, then stops all groups.
    pub(super) fn release_all(&mut self) {
        self.books.then.clear();
        let held = std::mem::replace(&mut self.books.held, OwnershipBits::NONE);
        self.books.standby = ModelStandby::Not;
        self.books.phase = ModelPhase::Init;
        self.report(Some("shutdown"));
        self.run(JobKind::Stop, held, "shutting down");
    }

    /// Takes the steps that were waiting for the scripts to finish.
    pub(super) fn continue_after_scripts(&mut self) {
        while self.books.is_quiet() {
            let Some(then) = self.books.then.pop_front() else { return };
            match then {
                AfterScripts::Report => self.report(Some("req_our_resources()")),
                AfterScripts::Released { bits } => {
                    self.send(None, MessageBody::AskResources { hold: bits.hold(), info: "done".into() });
                }
                AfterScripts::Acquired { bits } => {
                    let hold = bits.mirrored().hold();
                    self.send(None, MessageBody::AskResources { hold, info: "done".into() });
                    self.books.standby = ModelStandby::Not;
                    self.report(None);
                }
            }
        }
    }

    fn hand_over(&mut self, hold: LegacyGroupSet, info: &str) {
        let theirs = OwnershipBits::of_theirs(hold);
        match (info, self.books.standby) {
            ("me", _) if self.books.is_settled() => {
                self.books.standby = ModelStandby::Taking { bits: theirs };
                self.send(None, MessageBody::AskResources { hold, info: "other".into() });
            }
            ("other", ModelStandby::Asked { bits, .. }) => {
                self.books.standby = ModelStandby::Giving { bits };
                let held = self.books.held;
                self.books.held = held.minus(bits);
                self.books.due &= !bits.foreign;
                let body = MessageBody::Resource {
                    hold: self.books.held.hold(),
                    full: true,
                    stable: Some(false),
                    info: Some("standby".into()),
                };
                self.send(None, body);
                self.run(JobKind::Stop, held.minus(self.books.held), "standby");
                self.books.then.push_back(AfterScripts::Released { bits });
            }
            ("done", ModelStandby::Taking { bits }) => {
                let lacking = bits.minus(self.books.held);
                self.books.held = self.books.held.or(bits);
                self.books.claimed = self.books.claimed.minus(bits);
                self.run(JobKind::Start, lacking, "the peer went to standby");
                self.books.then.push_back(AfterScripts::Acquired { bits });
            }
            ("done", ModelStandby::Giving { .. }) => {
                self.books.standby = ModelStandby::Not;
                self.report(None);
                self.report(None);
            }
            _ => {}
        }
    }

    fn received(&mut self) {
        if self.books.phase == ModelPhase::Starting {
            self.books.phase = ModelPhase::Received { since: self.now };
        }
    }

    /// Starts the local groups, unless the peer claims them.
    fn settle_down(&mut self) {
        self.books.phase = ModelPhase::Stable;
        self.report(None);
        if !self.books.claimed.local && !self.books.held.local {
            self.books.held.local = true;
            self.run(JobKind::Start, OwnershipBits::LOCAL, "this is its home node");
            self.books.then.push_back(AfterScripts::Report);
        }
    }

    fn take_everything(&mut self, why: &str) {
        let lacking = OwnershipBits::ALL.minus(self.books.held);
        self.books.held = OwnershipBits::ALL;
        self.books.claimed = OwnershipBits::NONE;
        self.books.other_stable = true;
        self.books.phase = ModelPhase::Stable;
        self.books.standby = ModelStandby::Not;
        self.books.due = true;
        self.books.thinks_of_failback = false;
        self.books.then.clear();
        self.run(JobKind::Start, lacking, why);
        self.books.then.push_back(AfterScripts::Report);
        let body = MessageBody::Resource {
            hold: LegacyGroupSet::Foreign,
            full: false,
            stable: None,
            info: Some("mach_down".into()),
        };
        self.send(None, body);
    }

    fn report(&mut self, info: Option<&str>) {
        let body = MessageBody::Resource {
            hold: self.books.held.hold(),
            full: true,
            stable: Some(self.books.phase == ModelPhase::Stable),
            info: info.map(str::to_owned),
        };
        self.send(None, body);
    }

    fn run(&mut self, kind: JobKind, bits: OwnershipBits, why: &str) {
        let change = if kind == JobKind::Start { GroupChange::Acquiring } else { GroupChange::Releasing };
        for (group, key, own) in self.books.groups.clone() {
            if !(if own { bits.local } else { bits.foreign }) {
                continue;
            }
            self.books.number += 1;
            let id = JobId(self.books.number);
            self.books.jobs.insert(id, group);
            self.out.push_back(Output::Report(Event::Group { group, key, change, why: why.into(), cause: None }));
            self.out.push_back(Output::Run(Job { id, group, kind, with: None, addresses_first: false }));
        }
    }
}
