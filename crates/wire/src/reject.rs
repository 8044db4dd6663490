//! The reasons for rejecting received data, each with a stable identifier and a message. Messages never quote received
//! bytes.

use crate::frame::FieldError;
use systole_core::{NameError, Refusal};

/// Why a frame is rejected. A rejected frame does not count as a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Reject {
    #[error("the datagram or file is empty")]
    Empty,
    #[error("the frame is longer than 64 KiB")]
    TooLong,
    #[error("the data is not a heartbeat frame (no ### or >>> header); another program may be using this port")]
    NoStart,
    #[error(
        "unexpected bytes on the serial link; check the cable, the baud rate, and whether another program uses \
         the port"
    )]
    Garbage,
    #[error("the frame is truncated")]
    Cut,
    #[error("the frame is not signed")]
    NoSignature,
    #[error("the frame's signature is malformed: expected a key number and a digest")]
    BadSignature,
    #[error("the frame is signed with key number {0}, which this node's authkeys does not have")]
    UnknownKey(u8),
    #[error("the frame is signed with key number {0}; specify an authkeys file to verify it")]
    NoKey(u8),
    #[error(
        "the frame uses key number {0} (crc), which is weaker than this node's key; change `auth` on the \
         sender, or allow it temporarily with `#@ accept {0}` in authkeys"
    )]
    WeakKey(u8),
    #[error(
        "the frame (key number {0}) is not encrypted, but this node requires encryption; change `auth` on the \
         sender, or allow it temporarily with `#@ accept {0}` in authkeys"
    )]
    OpenKey(u8),
    #[error(
        "the digest does not match: key number {0} in authkeys differs between the nodes, or the frame was \
         corrupted"
    )]
    WrongDigest(u8),
    #[error("the frame has a valid signature but malformed fields")]
    Malformed,
    #[error("a field has a type that is neither text nor binary")]
    BadType,
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("the message lacks the field `{0}`")]
    Missing(&'static str),
    #[error("the message has an invalid value in field `{0}`")]
    BadValue(&'static str),
    #[error("the message has an invalid node name in field `{0}`: {1}")]
    BadNode(&'static str, NameError),
    #[error("the heartbeat's Systole extension (field `sy`) is malformed")]
    BadBeat,
}

impl Reject {
    /// A short, stable identifier for counters and JSON.
    pub fn reason(&self) -> &'static str {
        match self {
            Reject::Empty => "empty",
            Reject::TooLong => "too-long",
            Reject::NoStart => "no-start",
            Reject::Garbage => "garbage",
            Reject::Cut => "cut",
            Reject::NoSignature => "no-signature",
            Reject::BadSignature => "bad-signature",
            Reject::UnknownKey(_) => "unknown-key",
            Reject::NoKey(_) => "no-key",
            Reject::WeakKey(_) => "weak-key",
            Reject::OpenKey(_) => "open-key",
            Reject::WrongDigest(_) => "wrong-digest",
            Reject::Malformed => "malformed",
            Reject::BadType => "bad-type",
            Reject::Field(error) => error.reason(),
            Reject::Missing(_) => "missing-field",
            Reject::BadValue(_) => "bad-value",
            Reject::BadNode(..) => "bad-node",
            Reject::BadBeat => "bad-beat",
        }
    }

    /// Whether the rejection suggests a sender with another key or with another version. `None` if the data were not a
    /// complete frame.
    pub fn refusal(&self) -> Option<Refusal> {
        match self {
            Reject::Empty | Reject::TooLong | Reject::NoStart | Reject::Garbage | Reject::Cut | Reject::NoKey(_) => {
                None
            }
            Reject::NoSignature
            | Reject::BadSignature
            | Reject::UnknownKey(_)
            | Reject::WeakKey(_)
            | Reject::OpenKey(_)
            | Reject::WrongDigest(_) => Some(Refusal::Key),
            Reject::Malformed
            | Reject::BadType
            | Reject::Field(_)
            | Reject::Missing(_)
            | Reject::BadValue(_)
            | Reject::BadNode(..)
            | Reject::BadBeat => Some(Refusal::Version),
        }
    }

    /// Whether the frame was rejected before its sender was authenticated.
    pub fn is_unauthenticated(&self) -> bool {
        matches!(
            self,
            Reject::Empty
                | Reject::TooLong
                | Reject::NoStart
                | Reject::Garbage
                | Reject::Cut
                | Reject::NoSignature
                | Reject::BadSignature
                | Reject::UnknownKey(_)
                | Reject::NoKey(_)
                | Reject::WeakKey(_)
                | Reject::OpenKey(_)
                | Reject::WrongDigest(_)
        )
    }
}
