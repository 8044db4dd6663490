//! Resource management in the model of Linux-HA Heartbeat. A node tracks only whether it runs its
//! own groups and the peer's, and hands groups over in three phases.

use super::HeartbeatModel;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use systole_types::api::output::GroupChange;
use systole_types::message::LegacyGroupSet;
use systole_types::{
    ClusterSettings, Event, GroupId, GroupSelection, Job, JobId, JobKind, MessageBody, Moment,
    NodeState, Output,
};

/// How long a node waits before it takes unclaimed resources, and for the response to its handover
/// offer (`me`).
const TIMEOUT: Duration = Duration::from_secs(10);

/// A selection of groups: the local ones, whose home is this node, and the foreign ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct OwnershipBits {
    local: bool,
    foreign: bool,
}

impl OwnershipBits {
    const NONE: OwnershipBits = OwnershipBits {
        local: false,
        foreign: false,
    };
    const LOCAL: OwnershipBits = OwnershipBits {
        local: true,
        foreign: false,
    };
    const FOREIGN: OwnershipBits = OwnershipBits {
        local: false,
        foreign: true,
    };
    const ALL: OwnershipBits = OwnershipBits {
        local: true,
        foreign: true,
    };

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

    /// Converts a group selection that the peer sent: the peer's local groups are foreign on this
    /// node, and vice versa.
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
        OwnershipBits {
            local: self.foreign,
            foreign: self.local,
        }
    }

    fn or(self, other: OwnershipBits) -> OwnershipBits {
        OwnershipBits {
            local: self.local || other.local,
            foreign: self.foreign || other.foreign,
        }
    }

    fn minus(self, other: OwnershipBits) -> OwnershipBits {
        OwnershipBits {
            local: self.local && !other.local,
            foreign: self.foreign && !other.foreign,
        }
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
    /// The node has offered these groups to the peer, with Heartbeat's `me` message.
    Asked {
        bits: OwnershipBits,
        at: Moment,
    },
    /// The node is releasing these groups, and sends Heartbeat's `done` message once its stop
    /// scripts have finished.
    Giving {
        bits: OwnershipBits,
    },
    /// The node has accepted the peer's offer of these groups, with Heartbeat's `other` message.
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
    may_request_failback: bool,
    jobs: BTreeMap<JobId, GroupId>,
    then: VecDeque<AfterScripts>,
    number: u64,
}

impl ModelResources {
    pub(super) fn new(settings: &ClusterSettings) -> ModelResources {
        let of = |g: &systole_types::GroupSettings| {
            (g.id, g.key.clone(), g.home() == Some(&settings.me))
        };
        ModelResources {
            groups: settings.groups.iter().map(of).collect(),
            held: OwnershipBits::NONE,
            claimed: OwnershipBits::NONE,
            other_stable: false,
            phase: ModelPhase::Init,
            standby: ModelStandby::Not,
            due: false,
            may_request_failback: false,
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
        self.resources.phase = ModelPhase::Starting;
        self.send(None, MessageBody::Starting);
    }

    /// Handles a resource message from the peer.
    pub(super) fn handle_resource_message(&mut self, body: &MessageBody) {
        match body {
            MessageBody::Starting => {
                self.resources.other_stable = false;
                self.report(None);
                self.received();
            }
            MessageBody::Resource {
                hold,
                full,
                stable,
                info,
            } => {
                let reported = OwnershipBits::of_theirs(*hold);
                self.resources.claimed = if *full || reported == OwnershipBits::NONE {
                    reported
                } else {
                    self.resources.claimed.or(reported)
                };
                self.received();
                let before = self.resources.other_stable;
                self.resources.other_stable =
                    stable.unwrap_or(before) && info.as_deref() != Some("shutdown");
                if self.resources.other_stable && !before {
                    self.resources.may_request_failback = true;
                    if self.resources.phase == ModelPhase::Stable {
                        self.report(None)
                    } else {
                        self.settle_down()
                    }
                }
            }
            MessageBody::AskResources { hold, info } => self.hand_over(*hold, info),
            // When the peer requests a takeover, offer it those groups. The peer's local groups are
            // foreign on this node.
            MessageBody::Takeover { hold } => self.give(OwnershipBits::of_theirs(*hold)),
            MessageBody::ShutDone => {
                self.out.push_back(Output::Report(Event::PeerLeft {
                    node: self.other.clone(),
                }));
                self.take_everything("the peer has shut down");
            }
            _ => {}
        }
    }

    /// Handles the timeouts of start-up and standby, and begins a failback that is due.
    pub(super) fn check_timers(&mut self) {
        if let ModelPhase::Received { since } = self.resources.phase
            && self.now.since(since) >= TIMEOUT
        {
            self.settle_down();
        }
        if let ModelStandby::Asked { at, .. } = self.resources.standby
            && self.now.since(at) >= TIMEOUT
        {
            self.resources.standby = ModelStandby::Not;
        }
        let due = self.fails_back() && self.resources.due && self.resources.may_request_failback;
        if due && self.resources.held.foreign && self.resources.is_settled() {
            self.resources.may_request_failback = false;
            self.give(OwnershipBits::FOREIGN);
        }
    }

    /// Takes over from a dead peer.
    pub(super) fn survive(&mut self) {
        let left = self.resources.held == OwnershipBits::ALL;
        let result = if left { "unneeded" } else { "n_stnth" };
        self.send(
            None,
            MessageBody::Stonith {
                node: self.other.to_string(),
                result: result.into(),
            },
        );
        if !left {
            self.take_everything("the peer is dead");
        }
    }

    /// Offers groups to the peer, unless a transition is in progress.
    pub(super) fn give(&mut self, bits: OwnershipBits) {
        if self.state == NodeState::Active && self.resources.is_settled() {
            self.resources.standby = ModelStandby::Asked { bits, at: self.now };
            self.send(
                None,
                MessageBody::AskResources {
                    hold: bits.hold(),
                    info: "me".into(),
                },
            );
        }
    }

    /// Announces the shutdown, then stops all groups.
    pub(super) fn release_all(&mut self) {
        self.resources.then.clear();
        let held = std::mem::replace(&mut self.resources.held, OwnershipBits::NONE);
        self.resources.standby = ModelStandby::Not;
        self.resources.phase = ModelPhase::Init;
        self.report(Some("shutdown"));
        self.run(JobKind::Stop, held, "shutting down");
    }

    /// Takes the steps that were waiting for the scripts to finish.
    pub(super) fn continue_after_scripts(&mut self) {
        while self.resources.is_quiet() {
            let Some(then) = self.resources.then.pop_front() else {
                return;
            };
            match then {
                AfterScripts::Report => self.report(Some("req_our_resources()")),
                AfterScripts::Released { bits } => {
                    self.send(
                        None,
                        MessageBody::AskResources {
                            hold: bits.hold(),
                            info: "done".into(),
                        },
                    );
                }
                AfterScripts::Acquired { bits } => {
                    let hold = bits.mirrored().hold();
                    self.send(
                        None,
                        MessageBody::AskResources {
                            hold,
                            info: "done".into(),
                        },
                    );
                    self.resources.standby = ModelStandby::Not;
                    self.report(None);
                }
            }
        }
    }

    fn hand_over(&mut self, hold: LegacyGroupSet, info: &str) {
        let theirs = OwnershipBits::of_theirs(hold);
        match (info, self.resources.standby) {
            ("me", _) if self.resources.is_settled() => {
                self.resources.standby = ModelStandby::Taking { bits: theirs };
                self.send(
                    None,
                    MessageBody::AskResources {
                        hold,
                        info: "other".into(),
                    },
                );
            }
            ("other", ModelStandby::Asked { bits, .. }) => {
                self.resources.standby = ModelStandby::Giving { bits };
                let held = self.resources.held;
                self.resources.held = held.minus(bits);
                self.resources.due &= !bits.foreign;
                let body = MessageBody::Resource {
                    hold: self.resources.held.hold(),
                    full: true,
                    stable: Some(false),
                    info: Some("standby".into()),
                };
                self.send(None, body);
                self.run(JobKind::Stop, held.minus(self.resources.held), "standby");
                self.resources
                    .then
                    .push_back(AfterScripts::Released { bits });
            }
            ("done", ModelStandby::Taking { bits }) => {
                let lacking = bits.minus(self.resources.held);
                self.resources.held = self.resources.held.or(bits);
                self.resources.claimed = self.resources.claimed.minus(bits);
                self.run(JobKind::Start, lacking, "the peer went to standby");
                self.resources
                    .then
                    .push_back(AfterScripts::Acquired { bits });
            }
            ("done", ModelStandby::Giving { .. }) => {
                self.resources.standby = ModelStandby::Not;
                self.report(None);
                self.report(None);
            }
            _ => {}
        }
    }

    fn received(&mut self) {
        if self.resources.phase == ModelPhase::Starting {
            self.resources.phase = ModelPhase::Received { since: self.now };
        }
    }

    /// Starts the local groups, unless the peer claims them.
    fn settle_down(&mut self) {
        self.resources.phase = ModelPhase::Stable;
        self.report(None);
        if !self.resources.claimed.local && !self.resources.held.local {
            self.resources.held.local = true;
            self.run(
                JobKind::Start,
                OwnershipBits::LOCAL,
                "this is its home node",
            );
            self.resources.then.push_back(AfterScripts::Report);
        }
    }

    fn take_everything(&mut self, why: &str) {
        let lacking = OwnershipBits::ALL.minus(self.resources.held);
        self.resources.held = OwnershipBits::ALL;
        self.resources.claimed = OwnershipBits::NONE;
        self.resources.other_stable = true;
        self.resources.phase = ModelPhase::Stable;
        self.resources.standby = ModelStandby::Not;
        self.resources.due = true;
        self.resources.may_request_failback = false;
        self.resources.then.clear();
        self.run(JobKind::Start, lacking, why);
        self.resources.then.push_back(AfterScripts::Report);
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
            hold: self.resources.held.hold(),
            full: true,
            stable: Some(self.resources.phase == ModelPhase::Stable),
            info: info.map(str::to_owned),
        };
        self.send(None, body);
    }

    fn run(&mut self, kind: JobKind, bits: OwnershipBits, why: &str) {
        let change = if kind == JobKind::Start {
            GroupChange::Acquiring
        } else {
            GroupChange::Releasing
        };
        for (group, key, own) in self.resources.groups.clone() {
            if !(if own { bits.local } else { bits.foreign }) {
                continue;
            }
            self.resources.number += 1;
            let id = JobId(self.resources.number);
            self.resources.jobs.insert(id, group);
            self.out.push_back(Output::Report(Event::Group {
                group,
                key,
                change,
                why: why.into(),
                cause: None,
            }));
            self.out.push_back(Output::Run(Job {
                id,
                group,
                kind,
                with: None,
                addresses_first: false,
                voluntary: false,
                restart: false,
                last_resort: false,
                may_promote: false,
            }));
        }
    }
}
