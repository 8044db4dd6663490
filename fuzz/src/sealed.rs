//! Fuzzes encrypted frames. None may be accepted without the key, and a session must survive any authenticated content.
//! The input is a sequence of frames separated by `\xff\xff`; the first two bytes of each are its session ID and
//! sequence number.

use crate::frames::keys;
use crate::written_len;
use std::sync::LazyLock;
use systole_types::{Beat, Generation, Message, NodeName, NodeState, Sequence};
use systole_core::{Body, Hears};
use systole_wire::sealed::{Header, seal, sender};
use systole_wire::{Keys, Method, Session, Stamp};

static OURS: LazyLock<Keys> = LazyLock::new(|| keys(Method::Sealed, b"nobody knows this one"));
/// A small session ID, so that the fuzzer can guess it when echoing it back.
const SESSION_ID: u64 = 7;
/// The limit on the `Debug` size of four peer sessions with one heartbeat each.
const WRITTEN_MAX: usize = 1 << 20;

/// Fuzzes one sequence of frames.
pub fn sealed(data: &[u8]) {
    let nodes = ["alpha", "beta"].map(|name| NodeName::new(name).expect("a good name"));
    let mut session = Session::new(OURS.clone(), &nodes[1], &nodes, SESSION_ID);
    assert!(session.read_datagram(data).is_err(), "passed without the key");
    let mut rest = data;
    let mut hears = Vec::new();
    for said in 1.. {
        let end = rest.windows(2).position(|two| two == b"\xff\xff").unwrap_or(rest.len());
        let [life, number, content @ ..] = &rest[..end] else { break };
        rest = rest.get(end + 2..).unwrap_or_default();
        let header = Header { sender: sender(&nodes[0]), life: u64::from(*life), number: u64::from(*number) };
        match session.read_datagram(&seal(header, content, &OURS).expect("the key is a sealed one")) {
            Ok(Some(heard)) => {
                let Message { from, generation, sequence, .. } = heard.message;
                assert_eq!(sender(&from), header.sender, "the message names a different sender than its header");
                hears = Vec::from_iter(generation.zip(sequence).map(|(generation, sequence)| Hears {
                    node: from,
                    generation,
                    sequence,
                }));
            }
            Ok(None) => {}
            Err(reject) => assert!(!reject.is_unauthenticated(), "a valid tag was rejected: {reject}"),
        }
        let stamp = Stamp { sent_at_s: 1, load: String::new(), ttl: 3 };
        session.write(&beat(&nodes[1], said, &hears), &stamp, None, true).expect("the session can still send");
    }
    assert!(written_len(&session) <= WRITTEN_MAX, "the session exceeds its size limit");
}

fn beat(from: &NodeName, number: u64, hears: &[Hears]) -> Message {
    let beat = Some(Beat { version: 1, hears: hears.to_vec(), ..Beat::default() }.into());
    let body = Body::Status { state: NodeState::Active, deadtime_ms: None, flow_control: true, beat };
    let generation = Some(Generation(1));
    let sequence = Some(Sequence(number));
    Message { from: from.clone(), uuid: None, to: None, to_uuid: None, generation, sequence, body }
}
