//! Encodes, authenticates and decodes cluster messages, in Heartbeat's two plaintext formats and Systole's encrypted
//! one.
//!
//! The crate does no IO and reads no clock. Every decoder verifies the digest over the raw bytes before it parses them.
//! The parsers are our own because no library works in that order or reproduces Heartbeat's output byte for byte.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::arithmetic_side_effects))]

pub mod auth;
pub mod beat;
pub mod datagram;
pub mod frame;
pub mod keys;
pub mod message;
pub mod netstring;
pub mod reject;
pub mod remarks;
pub mod sealed;
pub mod serial;
pub mod session;
pub mod text;
pub mod verified;

pub use auth::Method;
pub use datagram::{bears_name, decode_datagram};
pub use frame::{FRAME_MAX, Field, FieldError, Frame, Value};
pub use keys::{Keys, KeysError};
pub use message::{EncodeError, Stamp};
pub use netstring::{decode_net, encode_both, encode_net, encode_net_bare};
pub use reject::Reject;
pub use serial::TextStream;
pub use session::{Heard, Session, Written};
pub use text::{decode_text, encode_text, text_weight};
pub use verified::{Form, Proof, Verified};
