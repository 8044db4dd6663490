//! What stands inside a sealed frame. Numbers are LEB128: seven bits a byte, the low ones first.
//! Not here: when a beat may be short, and what an echo proves (session/).
//!
//! | content | |
//! | --- | --- |
//! | whole | `2 * WORD`, the count of echoes, the echoes, the fields as netstrings |
//! | short | `2 * WORD + 1`, the number of the beat, a number for each node that is heard |

use crate::frame::{Frame, Value};
use crate::netstring::{parse_fields, put_fields};
use crate::reject::Reject;
use systole_core::Sequence;

/// The word of a message that no short beat will refer to.
pub(crate) const NO_WORD: u64 = 0;
/// The longest number has this many bytes.
const NUMBER_MAX: u32 = 10;

/// A word is all that a beat says except its numbers. Each new word of a life gets the next number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Content {
    /// Any message. `echoes` has the drawn life of each node that a beat says it hears, in that order.
    Whole { word: u64, echoes: Vec<u64>, frame: Frame },
    /// A beat that repeats a word.
    Short { word: u64, sequence: Sequence, heard: Vec<Sequence> },
}

impl Content {
    pub(crate) fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32);
        match self {
            Content::Whole { word, echoes, frame } => {
                [word << 1, echoes.len() as u64].iter().chain(echoes).for_each(|number| put(&mut out, *number));
                put_fields(&mut out, frame);
            }
            Content::Short { word, sequence, heard } => {
                put(&mut out, (word << 1) | 1);
                [sequence].into_iter().chain(heard).for_each(|number| put(&mut out, number.0));
            }
        }
        out
    }

    pub(super) fn read(mut bytes: &[u8]) -> Result<Content, Reject> {
        let (first, second) = (take(&mut bytes)?, take(&mut bytes)?);
        let word = first >> 1;
        if first & 1 == 0 {
            // A wrong count ends with the bytes.
            let echoes = (0..second).map(|_| take(&mut bytes)).collect::<Result<_, _>>()?;
            return Ok(Content::Whole { word, echoes, frame: parse_fields(bytes)? });
        }
        let heard = std::iter::from_fn(|| (!bytes.is_empty()).then(|| take(&mut bytes).map(Sequence)));
        Ok(Content::Short { word, sequence: Sequence(second), heard: heard.collect::<Result<_, _>>()? })
    }

    pub(super) fn into_fields(self) -> Result<Frame, Reject> {
        match self {
            Content::Whole { frame, .. } => Ok(frame),
            Content::Short { sequence, .. } => {
                let mut frame = Frame::new();
                frame.push("t", Value::Text(b"unchanged"))?;
                frame.push("seq", Value::Text(format!("{:x}", sequence.0).as_bytes()))?;
                Ok(frame)
            }
        }
    }
}

fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take(bytes: &mut &[u8]) -> Result<u64, Reject> {
    let mut number = 0_u128;
    for place in 0..NUMBER_MAX {
        let byte = bytes.split_off_first().ok_or(Reject::Malformed)?;
        number |= u128::from(byte & 0x7f) << place.saturating_mul(7);
        if byte & 0x80 == 0 {
            return number.try_into().map_err(|_| Reject::Malformed);
        }
    }
    Err(Reject::Malformed)
}
