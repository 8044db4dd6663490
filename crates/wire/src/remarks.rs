//! The informational field `sy_info` of a heartbeat: `v=VERSION [k=KEY/MARK] [n=KEY/MARK]
//! [r=GROUP/AGE[+]]... [d=GROUP/AGE[+]]...`.
//!
//! - `k`, `n`: the number and fingerprint of the signing key, and of the new key during a rotation.
//! - `r`: the sender has run the group for AGE milliseconds.
//! - `d`: the group has been down for AGE milliseconds.
//! - `+`: AGE is a lower bound.
//!
//! Numbers and text are encoded as in `sy`. This is a separate field because older nodes ignore it,
//! whereas a new version of `sy` would make them ask for an upgrade. No decision depends on it, so
//! unknown items are skipped.

use crate::beat::{eight_digits, free_text, hex, push_free_text};
use crate::frame::{FieldValue, Frame};
use crate::verified::Verified;
use std::fmt::Write as _;
use systole_types::remarks::{ObserverRemarks, PERIODS_MAX};
use systole_types::status::{KeyId, KeyUse, UptimePeriod};
use systole_types::{GroupId, NodeName};

const FIELD: &str = "sy_info";

/// Adds the informational field to a heartbeat frame, unless the frame is full.
pub fn add(frame: &mut Frame, remarks: &ObserverRemarks) {
    let _ = frame.push(FIELD, FieldValue::Text(encode(remarks).as_bytes()));
}

/// Reads the informational field of a frame, if it has one.
pub fn read(frame: &Verified<Frame>) -> Option<ObserverRemarks> {
    let text = |name| match frame.get().get(name)? {
        FieldValue::Text(text) => std::str::from_utf8(text).ok(),
        FieldValue::Binary(_) => None,
    };
    decode(text(FIELD)?, &NodeName::new(text("src")?).ok()?)
}

fn encode(remarks: &ObserverRemarks) -> String {
    let mut out = String::from("v=");
    push_free_text(&mut out, &remarks.version);
    let keys = remarks
        .keys
        .iter()
        .flat_map(|keys| [('k', Some(keys.signs)), ('n', keys.next)]);
    for (item, KeyId { index, mark }) in keys.filter_map(|(item, key)| Some((item, key?))) {
        let _ = write!(out, " {item}={index:x}/{mark:08x}");
    }
    for (GroupId(group), UptimePeriod { on, for_ms, exact }) in &remarks.periods {
        let item = if on.is_some() { 'r' } else { 'd' };
        let longer = if *exact { "" } else { "+" };
        let _ = write!(out, " {item}={group:08x}/{for_ms:x}{longer}");
    }
    out
}

fn decode(text: &str, sender: &NodeName) -> Option<ObserverRemarks> {
    let period = |item: &str| {
        let (on, value) = match item.split_once('=')? {
            ("r", value) => (Some(sender.clone()), value),
            ("d", value) => (None, value),
            _ => return None,
        };
        let (group, age) = value.split_once('/')?;
        let (age, exact) = age
            .strip_suffix('+')
            .map_or((age, true), |age| (age, false));
        Some((
            GroupId(eight_digits(group)?),
            UptimePeriod {
                on,
                for_ms: hex(age)?,
                exact,
            },
        ))
    };
    let key = |prefix: &str| {
        let (index, mark) = text
            .split(' ')
            .find_map(|item| item.strip_prefix(prefix))?
            .split_once('/')?;
        Some(KeyId {
            index: hex(index)?.try_into().ok()?,
            mark: eight_digits(mark)?,
        })
    };
    let keys = key("k=").map(|signs| KeyUse {
        signs,
        next: key("n="),
    });
    let mut items = text.split(' ');
    let version = free_text(items.next()?.strip_prefix("v=")?)?;
    Some(ObserverRemarks {
        version,
        keys,
        periods: items.filter_map(period).take(PERIODS_MAX).collect(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn remarks_come_back_and_unknown_words_are_skipped() {
        let a = NodeName::new("a").unwrap();
        let runs = UptimePeriod {
            on: Some(a.clone()),
            for_ms: 7_200_000,
            exact: true,
        };
        let down = UptimePeriod {
            on: None,
            for_ms: 0,
            exact: false,
        };
        let keys = KeyUse {
            signs: KeyId { index: 1, mark: 7 },
            next: Some(KeyId {
                index: 12,
                mark: u32::MAX,
            }),
        };
        let remarks = ObserverRemarks {
            version: "0.2.0+7".into(),
            keys: Some(keys),
            periods: vec![(GroupId(1), runs), (GroupId(2), down)],
        };
        let text = "v=0.2.0%2b7 k=1/00000007 n=c/ffffffff r=00000001/6ddd00 d=00000002/0+";
        assert_eq!(encode(&remarks), text);
        assert_eq!(decode(&format!("{text} x=1 r=3/4 d= r"), &a), Some(remarks));
        assert_eq!(decode("v=%1b", &a), None, "no escape reaches a terminal");
        assert_eq!(
            decode(&format!("v=1{}", " d=00000002/0".repeat(99)), &a)
                .unwrap()
                .periods
                .len(),
            PERIODS_MAX
        );
    }
}
