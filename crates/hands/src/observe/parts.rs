//! Splits a profile or an inventory into datagrams, and assembles it again.

use crate::peer_messages::TextPart;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;
use systole_types::GroupId;

/// The characters in one part. With its quotes escaped, it still fits a datagram.
const PART_LENGTH: usize = 700;
/// The pause before each part, because the heart process drops messages that follow each other too
/// closely.
pub const PART_PAUSE: Duration = Duration::from_millis(15);

/// The parts of one text that have arrived so far.
#[derive(Debug, Default)]
pub struct Assembly {
    number: u64,
    parts: BTreeMap<u8, String>,
}

impl Assembly {
    /// Adds a part, and returns the whole if it is complete and can be read.
    pub fn add<T: DeserializeOwned>(&mut self, part: TextPart) -> Option<T> {
        if part.part >= part.parts || part.text.chars().count() > PART_LENGTH {
            return None;
        }
        if part.number != self.number {
            *self = Assembly {
                number: part.number,
                parts: BTreeMap::new(),
            };
        }

        self.parts.insert(part.part, part.text);
        if self.parts.len() < usize::from(part.parts) {
            return None;
        }
        let text: String = std::mem::take(&mut self.parts).into_values().collect();
        serde_json::from_str(&text).ok()
    }
}

/// Returns `None` if there would be too many parts.
pub fn split(group: GroupId, whole: &impl Serialize) -> Option<Vec<TextPart>> {
    let number = RandomState::new().hash_one(0_u8);
    let text: Vec<char> = serde_json::to_string(whole).ok()?.chars().collect();
    let parts = u8::try_from(text.len().div_ceil(PART_LENGTH)).ok()?;

    let mut all = Vec::new();
    for (part, text) in (0..parts).zip(text.chunks(PART_LENGTH)) {
        all.push(TextPart {
            group,
            number,
            part,
            parts,
            text: text.iter().collect(),
        });
    }
    Some(all)
}

#[cfg(test)]
#[test]
fn a_repeated_text_survives_loss_and_is_not_mixed_with_another() {
    let [old, new] =
        ["a", "é"].map(|letter| split(GroupId(1), &letter.repeat(1500)).unwrap_or_default());

    let mut assembly = Assembly::default();
    let beyond_the_end = TextPart {
        part: 3,
        ..new[0].clone()
    };
    for part in [&old[1], &new[2], &new[0], &new[0], &beyond_the_end] {
        assert_eq!(assembly.add::<String>(part.clone()), None);
    }
    assert_eq!(assembly.add(new[1].clone()), Some("é".repeat(1500)));
}
