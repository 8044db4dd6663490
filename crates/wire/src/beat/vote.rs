//! How a vote is spelled: `v=THIRD/NUMBER/FLAGS/MISSES/MOTION/OUT/SPARES/BACKS/MARK/NEWEST`. FLAGS has 1 for `reaches`, 2 for `asks` and 4 for `missed`;
//! MOTION is a letter for its cause and a seat. MOTION, OUT, SPARES, MARK and NEWEST are empty where there is none.
//! Not here: what a vote means (systole-core).

use super::{Parts, eight_digits, hex, letter, of_letter, push_digits, push_hex};
use systole_core::beat::BEAT_VERSION;
use systole_core::vote::{Cause, Motion, Newest, Seat, Vote};

const CAUSES: [(Cause, &str); 3] = [(Cause::Sign, "p"), (Cause::Silence, "s"), (Cause::Taken, "t")];

pub(super) fn push(out: &mut String, vote: &Vote) {
    let part = |out: &mut String, number: Option<u64>| {
        out.push('/');
        number.into_iter().for_each(|number| push_hex(out, number));
    };
    out.push_str(" v=");
    push_digits(out, vote.third.into(), 8);
    part(out, Some(vote.number));
    part(out, Some(u64::from(vote.reaches) | u64::from(vote.asks) << 1 | u64::from(vote.missed) << 2));
    part(out, Some(vote.misses.into()));
    out.push('/');
    if let Some(Motion { against, cause }) = vote.motion {
        out.push_str(letter(&CAUSES, cause));
        push_hex(out, against.0.into());
    }
    part(out, vote.out.map(|seat| seat.0.into()));
    part(out, vote.spares.map(|seat| seat.0.into()));
    part(out, Some(vote.backs_ms.into()));
    part(out, vote.folder.map(|newest| newest.mark.into()));
    part(out, vote.folder.map(|newest| newest.number));
}

pub(super) fn parse(value: &str, version: u16) -> Option<Vote> {
    let mut parts = Parts { rest: Some(value), mark: b'/' };
    let (third, number) = (eight_digits(parts.next()?)?, hex(parts.next()?)?);
    let flags = hex(parts.next()?).filter(|flags| *flags < 8 || version > BEAT_VERSION)?;
    let misses = small(parts.next()?)?;
    let motion = optional(parts.next()?, |text| {
        let (cause, seat) = text.split_at_checked(1)?;
        Some(Motion { against: Seat(small(seat)?), cause: of_letter(&CAUSES, cause)? })
    })?;
    let mut seat = || Some(optional(parts.next()?, small)?.map(Seat));
    let (out, spares) = (seat()?, seat()?);
    let backs_ms = small(parts.next()?)?;
    let folder = match (optional(parts.next()?, small)?, optional(parts.next()?, hex)?) {
        (Some(mark), Some(number)) => Some(Newest { mark, number }),
        (None, None) => None,
        _ => return None,
    };
    let [reaches, asks, missed] = [1, 2, 4].map(|flag| flags & flag != 0);
    let vote = Vote { third, number, reaches, asks, misses, missed, motion, out, spares, backs_ms, folder };
    (version > BEAT_VERSION || parts.next().is_none()).then_some(vote)
}

fn small<T: TryFrom<u64>>(text: &str) -> Option<T> {
    T::try_from(hex(text)?).ok()
}

/// Nothing for a part that is neither empty nor understood.
fn optional<T>(text: &str, read: impl Fn(&str) -> Option<T>) -> Option<Option<T>> {
    if text.is_empty() { Some(None) } else { read(text).map(Some) }
}
