//! Encodes the write grant state of a replica: `c=COPY/NUMBER/RIGHT/ASKS/COMPLETE`.
//!
//! RIGHT is `a` and the index of the node that has the grant. If neither has it, RIGHT names the arbiter: `n` for none,
//! `f` for a fence device, `s` for a timeout, or `w` and the identity of a witness.

use super::{Parts, eight_digits, flag, hex, letter, of_letter, push_digits, push_hex};
use systole_core::GroupId;
use systole_core::beat::BEAT_VERSION;
use systole_core::right::{Arbiter, Asking, CopyWord, Line, Right};
use systole_core::vote::Seat;

const ASKING: [(Asking, &str); 4] =
    [(Asking::Nobody, "n"), (Asking::AsTaker, "t"), (Asking::AsWriter, "w"), (Asking::Arbiter, "a")];
const RIGHTS: [(Right, &str); 5] = [
    (Right::Of(Seat(0)), "a0"),
    (Right::Of(Seat(1)), "a1"),
    (Right::Both(Arbiter::Nobody), "n"),
    (Right::Both(Arbiter::Fence), "f"),
    (Right::Both(Arbiter::Silence), "s"),
];

pub(super) fn push(out: &mut String, word: &CopyWord) {
    out.push_str(" c=");
    push_digits(out, word.copy.0.into(), 8);
    out.push('/');
    push_hex(out, word.line.number);
    if let Right::Both(Arbiter::Witness(mark)) = word.line.right {
        out.push_str("/w");
        push_digits(out, mark.into(), 8);
    } else {
        out.extend(["/", letter(&RIGHTS, word.line.right)]);
    }
    out.extend(["/", letter(&ASKING, word.asks), if word.complete { "/1" } else { "/0" }]);
}

pub(super) fn parse(value: &str, version: u16) -> Option<CopyWord> {
    let mut parts = Parts { rest: Some(value), mark: b'/' };
    let (copy, number, right) = (GroupId(eight_digits(parts.next()?)?), hex(parts.next()?)?, parts.next()?);
    let right = match right.strip_prefix('w') {
        Some(mark) => Right::Both(Arbiter::Witness(eight_digits(mark)?)),
        None => of_letter(&RIGHTS, right)?,
    };
    let (asks, complete) = (of_letter(&ASKING, parts.next()?)?, flag(parts.next()?)?);
    let word = CopyWord { copy, line: Line { number, right }, asks, complete };
    (version > BEAT_VERSION || parts.next().is_none()).then_some(word)
}
