//! Reads the seeds that once failed, which `make sim` runs whatever its range is.

use crate::kind::SeedKind;
use std::collections::BTreeSet;

const LIST: &str = include_str!("../regressions.txt");

/// Returns the seeds of this kind that once failed.
///
/// # Errors
/// The first word of the list that is neither a kind nor a seed.
pub fn regression_seeds(kind: &SeedKind) -> Result<BTreeSet<u64>, &'static str> {
    parse(LIST, kind)
}

fn parse<'a>(list: &'a str, kind: &SeedKind) -> Result<BTreeSet<u64>, &'a str> {
    let mut seeds = BTreeSet::new();
    for line in list.lines().filter(|line| !line.starts_with('#')) {
        let mut words = line.split_whitespace();
        let Some(name) = words.next() else {
            continue;
        };
        if SeedKind::named(name).ok_or(name)?.name != kind.name {
            continue;
        }
        for word in words {
            seeds.insert(word.parse().map_err(|_| word)?);
        }
    }
    Ok(seeds)
}

#[cfg(test)]
mod tests {
    use super::{parse, regression_seeds};
    use crate::kind::{KINDS, PLAIN};

    #[test]
    fn the_list_is_valid() {
        for kind in &KINDS {
            assert_eq!(regression_seeds(kind).err(), None);
        }
    }

    #[test]
    fn a_typing_error_drops_no_seed_silently() {
        let list = "# why\nplain 7 3\n\ndata 4\nplain 5\n";
        assert_eq!(parse(list, &PLAIN), Ok([3, 5, 7].into()));
        assert_eq!(parse("plian 7", &PLAIN), Err("plian"));
        assert_eq!(parse("plain 7, 3", &PLAIN), Err("7,"));
    }
}
