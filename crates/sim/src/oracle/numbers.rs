//! A sorted map from a node's newest thousand message numbers to values.

use std::cmp::Ordering;
use std::collections::VecDeque;
use systole_types::{Generation, Sequence};

/// The maximum number of entries in a `SequenceMap`.
const NUMBERS_MAX: usize = 1000;
/// The number of newest entries that are tried before a binary search.
const RECENT: usize = 8;

/// A map from message numbers to values. It is a sorted queue, because nearly all insertions and
/// look-ups are at the newest end.
#[derive(Debug, Clone)]
pub(crate) struct SequenceMap<T>(VecDeque<((Generation, Sequence), T)>);

impl<T> Default for SequenceMap<T> {
    fn default() -> Self {
        SequenceMap(VecDeque::new())
    }
}

impl<T> SequenceMap<T> {
    /// Returns the index of a number, or the index at which to insert it.
    fn search(&self, number: (Generation, Sequence)) -> Result<usize, usize> {
        for (index, (known, _)) in self.0.iter().enumerate().rev().take(RECENT) {
            match known.cmp(&number) {
                Ordering::Less => return Err(index + 1),
                Ordering::Equal => return Ok(index),
                Ordering::Greater => {}
            }
        }
        self.0.binary_search_by(|(known, _)| known.cmp(&number))
    }

    /// Inserts a number, unless it is present.
    pub(crate) fn note(&mut self, number: (Generation, Sequence), value: T) {
        let Err(index) = self.search(number) else {
            return;
        };
        self.0.insert(index, (number, value));
        if self.0.len() > NUMBERS_MAX {
            self.0.pop_front();
        }
    }

    /// Inserts a number, replacing any previous value.
    pub(crate) fn overwrite(&mut self, number: (Generation, Sequence), value: T) {
        if let Ok(index) = self.search(number) {
            self.0.remove(index);
        }
        self.note(number, value);
    }

    pub(crate) fn get(&self, number: (Generation, Sequence)) -> Option<&T> {
        self.search(number).ok().map(|index| &self.0[index].1)
    }

    /// Returns the oldest number.
    pub(crate) fn first(&self) -> Option<(Generation, Sequence)> {
        self.0.front().map(|(number, _)| *number)
    }

    /// Returns the stored message number that precedes `number`, if both belong to the same run of
    /// the daemon.
    pub(crate) fn before(&self, number: (Generation, Sequence)) -> Option<(Generation, Sequence)> {
        let index = self.search(number).unwrap_or_else(|index| index);
        let (before, _) = self.0.get(index.checked_sub(1)?)?;
        Some(*before).filter(|before| before.0 == number.0)
    }
}

#[cfg(test)]
mod tests {
    //! Tests of `SequenceMap`: ordering, capacity and out-of-order insertions.

    use super::*;

    fn number(generation: u64, number: u64) -> (Generation, Sequence) {
        (Generation(generation), Sequence(number))
    }

    #[test]
    fn late_ones_find_their_place_and_the_oldest_are_forgotten() {
        let mut numbers = SequenceMap::default();
        for n in [3, 5, 4, 5] {
            numbers.note(number(1, n), n * 10);
        }
        assert_eq!(numbers.get(number(1, 4)), Some(&40));
        assert_eq!(
            (numbers.first(), numbers.before(number(1, 5))),
            (Some(number(1, 3)), Some(number(1, 4)))
        );
        assert_eq!(
            (numbers.before(number(2, 0)), numbers.before(number(1, 9))),
            (None, Some(number(1, 5)))
        );
        numbers.overwrite(number(1, 4), 7);
        assert_eq!(
            (numbers.get(number(1, 4)), numbers.get(number(1, 6))),
            (Some(&7), None)
        );
        (0..NUMBERS_MAX as u64).for_each(|n| numbers.note(number(2, n), n));
        assert_eq!(
            (numbers.first(), numbers.get(number(1, 5))),
            (Some(number(2, 0)), None)
        );
    }
}
