//! Tests how rejected frames are attributed to a peer by node name and source address.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use systole_wire::{DigestMethod, FieldValue, Frame, KeyRing, encode_net};

const PAUSE: u64 = 1_000;

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

fn ip(last: u8) -> IpAddr {
    IpAddr::from([192, 168, 1, last])
}

fn senders(others: &[&str]) -> PeerSources {
    let sender = |n: &&str| PeerSource {
        node: name(n),
        addresses: BTreeSet::new(),
        newest: BTreeMap::new(),
        passed_ns: [None; 2],
    };
    PeerSources { peers: others.iter().map(sender).collect(), interval_ns: PAUSE }
}

fn from(sender: &str) -> Vec<u8> {
    let mut frame = Frame::new();
    frame.push("t", FieldValue::Text(b"status")).unwrap();
    frame.push("src", FieldValue::Text(sender.as_bytes())).unwrap();
    encode_net(&frame, &KeyRing::new(1, [(1, DigestMethod::Sha1, b"other".to_vec())]).unwrap())
}

#[test]
fn rejected_frame_is_attributed_by_name_and_known_address() {
    let mut senders = senders(&["beta"]);
    senders.learn(&name("beta"), ip(2));
    senders.learn(&name("nobody"), ip(9));
    let refused =
        |placed| Some(RejectedFrame { node: name("beta"), why: RejectReason::Key, from_known_address: placed });
    assert_eq!(senders.attribute_datagram(&from("beta"), ip(2), RejectReason::Key, 1), refused(true));
    assert_eq!(senders.attribute_datagram(&from("beta"), ip(9), RejectReason::Key, 1), refused(false));
    for other in ["alpha", "beta2", "somebody-of-another-cluster"] {
        assert_eq!(senders.attribute_datagram(&from(other), ip(2), RejectReason::Key, 1), None, "{other}");
    }
}

#[test]
fn flood_is_rate_limited_without_hiding_the_known_address() {
    let mut senders = senders(&["beta"]);
    senders.learn(&name("beta"), ip(2));
    let mut passed = 0;
    for now in 0..10 * PAUSE {
        passed += usize::from(senders.attribute_datagram(&from("beta"), ip(9), RejectReason::Key, now).is_some());
    }
    assert_eq!(passed, 10);
    assert!(
        senders
            .attribute_datagram(&from("beta"), ip(2), RejectReason::Key, 10 * PAUSE - 1)
            .is_some_and(|r| r.from_known_address)
    );
}

#[test]
fn serial_frame_is_attributed_only_in_a_pair() {
    let refused = senders(&["beta"]).attribute_serial_frame(RejectReason::Version, 1);
    assert_eq!(
        refused,
        Some(RejectedFrame { node: name("beta"), why: RejectReason::Version, from_known_address: true })
    );
    assert_eq!(senders(&["beta", "gamma"]).attribute_serial_frame(RejectReason::Version, 1), None);
}

#[test]
fn no_more_addresses_are_kept_than_a_node_has() {
    let mut senders = senders(&["beta"]);
    (0..100).for_each(|last| senders.learn(&name("beta"), ip(last)));
    assert_eq!(senders.peers[0].addresses.len(), ADDRESSES_MAX);
}

#[test]
fn a_replayed_frame_teaches_no_address() {
    let frame = |sequence| Message {
        from: name("beta"),
        uuid: None,
        to: None,
        to_uuid: None,
        generation: Some(Generation(7)),
        sequence: Some(Sequence(sequence)),
        body: systole_types::MessageBody::Status {
            state: systole_types::NodeState::Active,
            deadtime_ms: None,
            flow_control: true,
            beat: None,
        },
    };
    let mut senders = senders(&["beta"]);
    senders.received(0, &frame(5), ip(2));
    senders.received(0, &frame(4), ip(66));
    senders.received(0, &frame(5), ip(66));
    senders.received(1, &frame(5), ip(3));
    assert_eq!(senders.of(None), [ip(2), ip(3)]);
}
