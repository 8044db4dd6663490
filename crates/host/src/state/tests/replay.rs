//! Tests the real core with a `peers` file after a power failure: it must accept new frames and
//! reject replays.

use super::{CaseCount, DiskModel, every_point, node, peers_at, run, starts_above, used_disk};
use std::collections::BTreeSet;
use systole_core::Cluster;
use systole_types::{
    Generation, Input, LinkName, Message, MessageBody, Moment, NodeIdentity, NodeState, Output,
    Sequence,
};

/// Returns true if a node with this identity accepts beta's frame as new.
fn accepts(identity: &NodeIdentity, generation_number: u64, number: u64) -> bool {
    let mut settings = systole_drivers::testing::configuration(Vec::new()).core;
    settings.nodes.push(node("beta"));
    settings.links.push(LinkName("eth0".into()));
    let mut core = Cluster::new(settings, identity.clone(), Moment::default());
    let body = MessageBody::Status {
        state: NodeState::Active,
        deadtime_ms: None,
        flow_control: false,
        beat: None,
    };
    let generation = Some(Generation(generation_number));
    let sequence = Some(Sequence(number));
    let message = Message {
        from: node("beta"),
        uuid: None,
        to: None,
        to_uuid: None,
        generation,
        sequence,
        body,
    };
    core.handle(
        Moment::default(),
        Input::Received {
            link: LinkName("eth0".into()),
            message,
        },
    );
    std::iter::from_fn(|| Some(core.poll()).filter(|output| !matches!(output, Output::SleepUntil(_))))
        .any(|output| matches!(output, Output::PersistPeer { sequence, .. } if sequence == Sequence(number)))
}

#[test]
fn new_frames_are_accepted_and_replays_rejected_after_a_power_failure() {
    let seen = std::cell::RefCell::new(BTreeSet::new());
    every_point(
        &used_disk(1234),
        &mut CaseCount::default(),
        |disk: &DiskModel| drop(run(disk, 2000, 5678)),
        |image, ended| {
            let identity = starts_above(image, 1000);
            if !seen.borrow_mut().insert((identity.known.clone(), ended)) {
                return;
            }
            assert!(
                accepts(&identity, 500, 5679),
                "the next frame: {:?}",
                identity.known
            );
            assert!(
                accepts(&identity, 501, 1),
                "beta's next incarnation: {:?}",
                identity.known
            );
            assert!(
                !accepts(&identity, 500, 1234),
                "a replay: {:?}",
                identity.known
            );
            assert!(
                !ended || !accepts(&identity, 500, 5678),
                "a replay: {:?}",
                identity.known
            );
            assert!(
                !accepts(&identity, 499, 9999),
                "a former incarnation: {:?}",
                identity.known
            );
        },
    );
    assert_eq!(
        seen.borrow().len(),
        3,
        "old, new, and new at the end: {:?}",
        peers_at(0)
    );
}
