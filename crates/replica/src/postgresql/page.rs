//! Compares two copies of a table's page, apart from the hints that each server sets by itself.
//!
//! The layout is that of PostgreSQL's `bufpage.h` and `htup_details.h`, unchanged since version 8.3.

use super::wal::Lsn;
use std::ops::RangeInclusive;

const HEADER: usize = 24;
/// The offset of `pd_lower`, which marks the end of the line pointers.
const LOWER: usize = 12;
const LP_NORMAL: u32 = 1;
/// The offsets of a tuple's `t_cid`, `t_infomask2` and `t_hoff`.
const COMMAND_ID: usize = 8;
const COLUMNS: usize = 18;
const DATA_OFFSET: usize = 22;
const COLUMNS_MASK: u16 = 0x7ff;

/// The result of comparing a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PageLikeness {
    Equal,
    /// One server may not have written a change yet. With `full_page_writes`, the replica has just
    /// received this page whole.
    Changing,
    Different,
}

/// The parts of a row version that replay reproduces exactly.
#[derive(Debug, PartialEq, Eq)]
struct Tuple<'a> {
    number: usize,
    /// The transactions that created and deleted it.
    transactions: &'a [u8],
    columns: u16,
    values: &'a [u8],
}

fn bytes<const N: usize>(data: &[u8], offset: usize) -> Option<[u8; N]> {
    data.get(offset..)?.first_chunk().copied()
}

fn last_change(page: &[u8]) -> Lsn {
    let half = |offset| u64::from(bytes(page, offset).map_or(0, u32::from_ne_bytes));
    Lsn(half(0) << 32 | half(4))
}

/// Returns `None` for a damaged page. One that has not been written yet has no tuples.
fn tuples(page: &[u8]) -> Option<Vec<Tuple<'_>>> {
    let mut tuples = Vec::new();
    if page.iter().all(|byte| *byte == 0) {
        return Some(tuples);
    }

    let lower = u16::from_ne_bytes(bytes(page, LOWER)?).into();
    for (number, pointer) in page.get(HEADER..lower)?.chunks(4).enumerate() {
        let pointer = u32::from_ne_bytes(bytes(pointer, 0)?);
        if pointer >> 15 & 3 != LP_NORMAL {
            continue;
        }
        let (low, high) = (pointer as usize & 0x7fff, pointer as usize >> 17);
        let (offset, length) = if cfg!(target_endian = "little") {
            (low, high)
        } else {
            (high, low)
        };

        let tuple = page.get(offset..offset + length)?;
        tuples.push(Tuple {
            number,
            transactions: tuple.get(..COMMAND_ID)?,
            columns: u16::from_ne_bytes(bytes(tuple, COLUMNS)?) & COLUMNS_MASK,
            values: tuple.get(DATA_OFFSET..)?,
        });
    }
    Some(tuples)
}

/// Compares the copies. `unwritten` is the WAL whose changes need not be on both disks yet.
pub fn compare(one: &[u8], other: &[u8], unwritten: &RangeInclusive<Lsn>) -> PageLikeness {
    if one == other || tuples(one).is_some_and(|rows| Some(rows) == tuples(other)) {
        return PageLikeness::Equal;
    }

    let (one, other) = (last_change(one), last_change(other));
    if one != other && unwritten.contains(&one.max(other)) {
        return PageLikeness::Changing;
    }
    PageLikeness::Different
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::PageLikeness::{Changing, Different, Equal};
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    const UNWRITTEN: RangeInclusive<Lsn> = Lsn(10)..=Lsn(20);
    const LSN: usize = 4;
    const TUPLE: usize = 32;
    const VALUE: usize = 60;

    fn page(changes: &[(usize, u8)]) -> [u8; 64] {
        let mut page = [0; 64];
        page[LOWER] = 28;
        page[HEADER..28].copy_from_slice(&(32 << 17 | LP_NORMAL << 15 | 32).to_ne_bytes());
        for (offset, byte) in changes {
            page[*offset] = *byte;
        }
        page
    }

    #[test]
    fn only_a_change_that_the_wal_does_not_explain_is_a_difference() {
        for (changes, expected) in [
            (
                &[(TUPLE + 21, 1), (TUPLE + COMMAND_ID, 1), (LSN, 5)][..],
                Equal,
            ),
            (&[(VALUE, 1)], Different),
            (&[(TUPLE + 4, 1)], Different),
            (&[(LOWER, 200)], Different),
            (&[(VALUE, 1), (LSN, 9)], Different),
            (&[(VALUE, 1), (LSN, 10)], Changing),
            (&[(VALUE, 1), (LSN, 21)], Different),
        ] {
            assert_eq!(
                compare(&page(&[]), &page(changes), &UNWRITTEN),
                expected,
                "{changes:?}"
            );
        }
        assert_eq!(compare(&page(&[]), &[], &UNWRITTEN), Different);
        assert_eq!(compare(&[0; 64], &[], &UNWRITTEN), Equal);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_damage_has_the_same_result_on_either_node(
            changes in prop::collection::vec((0..64_usize, any::<u8>()), 0..20),
            length in 0..=64_usize,
        ) {
            let (sound, damaged) = (&page(&[]), &page(&changes)[..length]);
            prop_assert_eq!(compare(sound, damaged, &UNWRITTEN), compare(damaged, sound, &UNWRITTEN));
        }
    }
}
