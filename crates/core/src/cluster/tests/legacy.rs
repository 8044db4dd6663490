//! Tests of the resource protocol with a legacy peer, based on captured messages. Node `b` runs
//! Systole and node `a` runs Heartbeat; each is the home node of one group.

mod moves;
mod pings;

use super::numbering::fixture::{LegacyFixture, OURS, settings, status};
use super::world::{millis, name, secs};
use systole_types::message::LegacyGroupSet;
use systole_types::{
    ClaimState, Failback, Generation, GroupId, GroupSettings, Input, JobKind, JobOutcome,
    MessageBody, NodeState, Sequence,
};

const THEIRS: &str = "a-group";
const MINE: &str = "b-group";

fn report(hold: LegacyGroupSet, stable: bool) -> MessageBody {
    MessageBody::Resource {
        hold,
        full: true,
        stable: Some(stable),
        info: None,
    }
}

fn resource_request(hold: LegacyGroupSet, info: &str) -> MessageBody {
    MessageBody::AskResources {
        hold,
        info: info.into(),
    }
}

fn pair(failback: Failback) -> LegacyFixture {
    pair_with(failback, vec![])
}

fn pair_with(failback: Failback, pings: Vec<systole_types::NodeName>) -> LegacyFixture {
    let group = |key: &str, home: &str, other: &str| GroupSettings {
        id: GroupId::of_key(key),
        key: key.into(),
        label: None,
        nodes: vec![name(home), name(other)],
        interfaces: vec!["eth0".into()],
        probe: systole_types::ArpProbeMode::Off,
        retries: systole_types::RetryLimit::default(),
        has_data: false,
        warm: false,
        follows: false,
        has_checks: false,
        has_hook: false,
        has_route: false,
        stateless: false,
        preference_delay: None,
        priorities: Vec::new(),
        replica: None,
    };
    let groups = vec![group(THEIRS, "a", "b"), group(MINE, "b", "a")];
    let settings = systole_types::ClusterSettings {
        failback,
        groups,
        pings,
        ..settings()
    };
    LegacyFixture::of(
        settings,
        systole_types::NodeIdentity {
            uuid: OURS,
            generation: Generation(1004),
            sequence_seed: 0,
            known: vec![],
            unstopped: Default::default(),
            agreed: Default::default(),
            overrides: Default::default(),
            rights: Default::default(),
        },
    )
}

impl LegacyFixture {
    /// Lets the peer acknowledge our newest message, so that its messages are trusted.
    fn proves_itself(&mut self) {
        let newest = self.core.sender.last_sequence;
        self.peer_sends_unsequenced(MessageBody::Ack { sequence: newest });
    }

    /// Completes all pending jobs successfully, and returns them.
    fn work(&mut self) -> Vec<(JobKind, &'static str)> {
        let jobs = std::mem::take(&mut self.jobs);
        let done = jobs
            .iter()
            .map(|j| {
                (
                    j.kind,
                    if j.group == GroupId::of_key(MINE) {
                        MINE
                    } else {
                        THEIRS
                    },
                )
            })
            .collect();
        for job in jobs {
            self.input(Input::JobDone {
                id: job.id,
                group: job.group,
                outcome: JobOutcome::Done,
            });
        }
        done
    }

    /// Takes the resource protocol messages sent since the last call.
    fn resources(&mut self) -> Vec<MessageBody> {
        let sent = std::mem::take(&mut self.sent)
            .into_iter()
            .map(|(_, m)| m.body);
        let numbers = |b: &MessageBody| {
            matches!(
                b,
                MessageBody::Status { .. } | MessageBody::Ack { .. } | MessageBody::Rexmit { .. }
            )
        };
        sent.filter(|b| !numbers(b)).collect()
    }

    fn nothing_runs(&mut self) {
        let found = [THEIRS, MINE]
            .map(|key| (GroupId::of_key(key), systole_types::GroupCondition::Stopped));
        self.input(Input::HandsUp {
            found: found.into(),
        });
    }

    fn runs(&self, key: &str) -> bool {
        let group = self
            .core
            .groups
            .iter()
            .find(|g| g.settings.key == key)
            .unwrap();
        group.claim_state() == ClaimState::Running
    }

    /// Lets the peer join: it becomes active, acknowledges us and sends `starting`.
    fn meets(&mut self) {
        for state in [NodeState::Init, NodeState::Up, NodeState::Active] {
            self.peer_sends(status(state));
        }
        self.proves_itself();
        self.peer_sends(MessageBody::Starting);
    }

    /// Runs until each node serves its own group.
    fn settles(&mut self) {
        self.meets();
        self.peer_sends(report(LegacyGroupSet::None, false));
        self.work();
        self.peer_sends(report(LegacyGroupSet::Local, true));
        assert!(self.runs(MINE) && !self.runs(THEIRS));
        self.resources();
    }

    /// Lets the peer time out, so that this node runs both groups.
    fn dies(&mut self) {
        self.pass(secs(11));
        self.work();
        assert!(self.runs(MINE) && self.runs(THEIRS));
        self.resources();
    }

    /// Restarts the peer, and runs until both nodes are stable.
    fn returns(&mut self) {
        self.generation += 1;
        self.number = 0;
        self.meets();
        self.peer_sends(report(LegacyGroupSet::None, false));
        self.peer_sends(report(LegacyGroupSet::None, true));
    }
}

fn settled(failback: Failback) -> LegacyFixture {
    let mut b = pair(failback);
    b.settles();
    b
}

#[test]
fn started_together_each_takes_its_own_once() {
    let mut b = pair(Failback::On);
    b.meets();
    assert_eq!(
        b.resources(),
        [MessageBody::Starting, report(LegacyGroupSet::None, false)]
    );
    assert_eq!(b.work(), [], "it has not said yet what it holds");
    b.peer_sends(report(LegacyGroupSet::None, false));
    assert_eq!(b.resources(), [report(LegacyGroupSet::Local, true)]);
    assert_eq!(b.work(), [(JobKind::Start, MINE)]);
    b.peer_sends(report(LegacyGroupSet::Local, true));
    assert_eq!(b.resources(), [report(LegacyGroupSet::Local, true)]);
    b.pass_beating(60);
    assert_eq!((b.work(), b.resources()), (vec![], vec![]));
}

#[test]
fn nothing_is_taken_from_a_live_peer_that_does_not_answer() {
    let mut b = pair(Failback::On);
    for state in [NodeState::Init, NodeState::Up, NodeState::Active] {
        b.peer_sends(status(state));
    }
    b.proves_itself();
    b.resources();
    b.pass_beating(60);
    assert_eq!(b.work(), []);
    let asked = b
        .resources()
        .iter()
        .filter(|sent| **sent == MessageBody::Starting)
        .count();
    assert!((5..=6).contains(&asked), "{asked} times in a minute");
}

#[test]
fn peer_keeps_its_groups_until_it_releases_them() {
    let mut b = pair(Failback::On);
    b.meets();
    b.peer_sends(report(LegacyGroupSet::All, true));
    assert_eq!(
        b.resources().last(),
        Some(&report(LegacyGroupSet::None, true))
    );
    b.pass_beating(60);
    assert_eq!(
        (b.work(), b.resources()),
        (vec![], vec![MessageBody::Starting; 3]),
        "in case it overheard us"
    );
    b.peer_sends(report(LegacyGroupSet::All, true));
    assert_eq!(b.resources(), [report(LegacyGroupSet::None, true)]);
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "me"));
    assert_eq!(
        b.resources(),
        [resource_request(LegacyGroupSet::Foreign, "other")]
    );
    b.peer_sends(MessageBody::Resource {
        hold: LegacyGroupSet::Local,
        full: true,
        stable: Some(false),
        info: Some("standby".into()),
    });
    assert_eq!(b.work(), [], "it is still releasing");
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "done"));
    assert_eq!(b.work(), [(JobKind::Start, MINE)]);
    assert_eq!(
        b.resources(),
        [
            resource_request(LegacyGroupSet::Foreign, "done"),
            report(LegacyGroupSet::Local, true)
        ]
    );
}

/// A returning node reports `active` before it can start resources, and the legacy peer offers the
/// failback immediately.
#[test]
fn an_offer_that_comes_too_early_is_answered_when_something_can_run_here() {
    let mut b = pair(Failback::On);
    b.input(Input::HandsDown);
    b.meets();
    b.peer_sends(report(LegacyGroupSet::All, true));
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "me"));
    b.pass_beating(4);
    assert!(
        !b.resources()
            .contains(&resource_request(LegacyGroupSet::Foreign, "other")),
        "nothing can be started yet"
    );
    b.nothing_runs();
    assert_eq!(
        b.resources(),
        [resource_request(LegacyGroupSet::Foreign, "other")]
    );
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "done"));
    assert_eq!(b.work(), [(JobKind::Start, MINE)]);
}

#[test]
fn expired_offer_is_requested_again() {
    let mut b = pair(Failback::On);
    b.core.settings.timing =
        systole_types::Timing::new(secs(1), secs(4), secs(4), secs(20)).unwrap();
    b.input(Input::HandsDown);
    b.meets();
    b.peer_sends(report(LegacyGroupSet::All, true));
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "me"));
    b.pass_beating(5);
    b.nothing_runs();
    b.pass_beating(4);
    let sent = b.resources();
    let takeover = MessageBody::Takeover {
        hold: LegacyGroupSet::Local,
    };
    assert!(
        !sent.contains(&resource_request(LegacyGroupSet::Foreign, "other")),
        "it may have dropped its offer by then: {sent:?}"
    );
    assert!(!sent.contains(&takeover), "it would ignore that until then");
    b.pass_beating(2);
    assert_eq!(b.resources(), [takeover]);
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "me"));
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "done"));
    assert_eq!(b.work(), [(JobKind::Start, MINE)]);
}

#[test]
fn failover_takes_all_groups_and_failback_follows_the_setting() {
    for failback in [Failback::On, Failback::Off] {
        let mut b = settled(failback);
        b.dies();
        b.returns();
        let sent = b.resources();
        if failback == Failback::Off {
            assert_eq!(sent.last(), Some(&report(LegacyGroupSet::All, true)));
            b.pass_beating(60);
            assert_eq!((b.work(), b.resources()), (vec![], vec![]));
            continue;
        }
        assert_eq!(
            sent.last(),
            Some(&resource_request(LegacyGroupSet::Foreign, "me")),
            "{sent:?}"
        );
        assert_eq!(b.work(), [], "not before it can take");
        b.peer_sends(resource_request(LegacyGroupSet::Foreign, "other"));
        assert_eq!(b.work(), [(JobKind::Stop, THEIRS)]);
        let standby = MessageBody::Resource {
            hold: LegacyGroupSet::Local,
            full: true,
            stable: Some(false),
            info: Some("standby".into()),
        };
        assert_eq!(
            b.resources(),
            [standby, resource_request(LegacyGroupSet::Foreign, "done")]
        );
        b.peer_sends(resource_request(LegacyGroupSet::Foreign, "done"));
        assert_eq!(b.resources(), [report(LegacyGroupSet::Local, true)]);
        assert!(b.runs(MINE) && !b.runs(THEIRS));
    }
}

#[test]
fn peer_shutdown_moves_all_groups_at_once() {
    let mut b = settled(Failback::On);
    b.peer_sends(MessageBody::Resource {
        hold: LegacyGroupSet::None,
        full: true,
        stable: Some(false),
        info: Some("shutdown".into()),
    });
    assert_eq!(b.work(), [], "it is still releasing");
    b.peer_sends(MessageBody::ShutDone);
    assert_eq!(b.work(), [(JobKind::Start, THEIRS)]);
    // Heartbeat keeps sending for two seconds after its shutdown notice.
    b.peer_sends(status(NodeState::Active));
    b.pass_beating(2);
    assert_eq!(b.work(), []);
}

#[test]
fn shutdown_notice_follows_the_release_and_can_be_retransmitted() {
    let mut b = settled(Failback::On);
    b.dies();
    b.returns();
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "other"));
    b.work();
    b.peer_sends(resource_request(LegacyGroupSet::Foreign, "done"));
    b.resources();
    b.input(Input::Requested {
        id: systole_types::RequestId(1),
        request: systole_types::ClusterRequest::Shutdown,
    });
    let farewell = MessageBody::Resource {
        hold: LegacyGroupSet::None,
        full: true,
        stable: Some(false),
        info: Some("shutdown".into()),
    };
    assert_eq!(b.resources(), [farewell]);
    assert_eq!(b.work(), [(JobKind::Stop, MINE)]);
    assert_eq!(b.resources(), [MessageBody::ShutDone]);
    b.pass(millis(500));
    let number = b.core.sender.last_sequence.0;
    b.sent.clear();
    (number - 4..=number).for_each(|n| {
        b.peer_sends_unsequenced(MessageBody::Rexmit {
            first: Sequence(n),
            last: Sequence(n),
        })
    });
    assert!(
        b.sent.iter().any(|(_, m)| m.body == MessageBody::ShutDone),
        "{:?}",
        b.sent
    );
    assert!(!b.core.incarnation.has_ended());
    b.pass(secs(3));
    assert!(b.core.incarnation.has_ended());
}

/// The daemon exits only once the group has stopped, and the core must sleep meanwhile instead of
/// spinning.
#[test]
fn group_found_after_the_shutdown_notice_is_stopped_before_exit() {
    let mut b = settled(Failback::On);
    b.input(Input::Requested {
        id: systole_types::RequestId(1),
        request: systole_types::ClusterRequest::Shutdown,
    });
    b.work();
    assert!(b.resources().contains(&MessageBody::ShutDone));
    b.input(Input::HandsDown);
    b.input(Input::HandsUp {
        found: vec![(
            GroupId::of_key(MINE),
            systole_types::GroupCondition::Partial,
        )],
    });
    let later = b.core.clock.now + secs(5);
    // The first tick sends a liveness request to the late peer, and asks for an immediate second
    // tick.
    b.core.handle(later, Input::Tick);
    b.core.handle(later, Input::Tick);
    assert!(!b.core.incarnation.has_ended() && b.core.clock.alarm() > later);
    b.pass(secs(5));
    b.work();
    assert!(b.core.incarnation.has_ended());
}

#[test]
fn nothing_moves_while_the_peer_restarts_after_a_partition() {
    let mut b = settled(Failback::On);
    b.dies();
    // The partition heals. The peer runs all groups too, so it releases them and restarts itself.
    b.peer_sends(status(NodeState::Active));
    b.pass_beating(2);
    b.proves_itself();
    // The peer's report from during the partition arrives as a retransmission.
    b.peer_sends(report(LegacyGroupSet::All, true));
    assert_eq!(b.work(), []);
    b.peer_sends(MessageBody::Resource {
        hold: LegacyGroupSet::None,
        full: true,
        stable: Some(false),
        info: Some("shutdown".into()),
    });
    b.peer_sends(MessageBody::ShutDone);
    assert_eq!(b.work(), []);
    assert!(b.runs(MINE) && b.runs(THEIRS));
    b.returns();
    assert_eq!(
        b.resources().last(),
        Some(&resource_request(LegacyGroupSet::Foreign, "me"))
    );
}

/// Only this node noticed the partition. The peer releases nothing, so without a new report the
/// split brain would never end.
#[test]
fn peer_that_missed_the_partition_is_asked_for_its_groups() {
    let mut b = settled(Failback::Off);
    b.dies();
    b.peer_sends(status(NodeState::Active));
    b.proves_itself();
    b.pass_beating(25);
    assert!(b.resources().contains(&MessageBody::Starting));
    b.peer_sends(report(LegacyGroupSet::Local, true));
    assert_eq!(b.work(), [(JobKind::Stop, THEIRS)]);
}

#[test]
fn in_legacy_mode_a_peer_that_missed_the_partition_keeps_its_home_groups() {
    let mut b = pair(Failback::Legacy);
    b.meets();
    b.peer_sends(MessageBody::IpRequestReply {
        key: MINE.into(),
        we_own: false,
        ok: true,
    });
    b.work();
    b.dies();
    b.peer_sends(status(NodeState::Active));
    b.proves_itself();
    b.pass_beating(19);
    assert_eq!(b.work(), [], "it may be giving everything up");
    b.pass_beating(2);
    assert_eq!(b.work(), [(JobKind::Stop, THEIRS)]);
    assert_eq!(
        b.resources(),
        [MessageBody::IpRequestReply {
            key: THEIRS.into(),
            we_own: true,
            ok: true
        }]
    );
    b.pass_beating(60);
    assert_eq!((b.work(), b.runs(MINE)), (vec![], true));
}

#[test]
fn group_is_stopped_when_the_legacy_peer_takes_it() {
    let mut b = settled(Failback::Off);
    // The peer does not receive our heartbeats, and takes over.
    b.peer_sends(report(LegacyGroupSet::All, true));
    assert_eq!(b.work(), [(JobKind::Stop, MINE)]);
    assert_eq!(
        b.resources().last(),
        Some(&report(LegacyGroupSet::None, true))
    );
    b.pass_beating(30);
    assert_eq!(b.work(), []);
}
