//! Global transaction IDs, and the comparison of two servers' histories.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// By how much a primary raises its sequence number when it has lost its log.
pub const SEQUENCE_JUMP: u64 = 1 << 32;

/// The ID of a transaction. Sequence numbers grow within a domain, whichever server writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gtid {
    pub domain: u32,
    pub server: u32,
    pub sequence: u64,
}

/// The last sequence number for each pair of domain and server, as in `@@gtid_binlog_state`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GtidState(BTreeMap<(u32, u32), u64>);

impl GtidState {
    /// Records a transaction.
    pub fn add(&mut self, gtid: Gtid) {
        let last = self.0.entry((gtid.domain, gtid.server)).or_default();
        *last = gtid.sequence.max(*last);
    }

    /// Whether the transaction is part of this history.
    pub fn contains(&self, gtid: Gtid) -> bool {
        self.0
            .get(&(gtid.domain, gtid.server))
            .is_some_and(|last| *last >= gtid.sequence)
    }

    /// Returns the last sequence number of a domain, or 0.
    pub fn sequence(&self, domain: u32) -> u64 {
        self.0
            .range((domain, 0)..=(domain, u32::MAX))
            .map(|(_, sequence)| *sequence)
            .max()
            .unwrap_or(0)
    }

    /// Returns the last transaction of each server in each domain.
    pub fn all(&self) -> impl Iterator<Item = Gtid> {
        self.0.iter().map(|(&(domain, server), &sequence)| Gtid {
            domain,
            server,
            sequence,
        })
    }

    /// Returns the last transaction of each domain.
    pub fn ends(&self) -> impl Iterator<Item = Gtid> {
        self.all()
            .filter(|gtid| gtid.sequence == self.sequence(gtid.domain))
    }

    /// Whether this history equals or continues `other`.
    pub fn continues(&self, other: &GtidState) -> bool {
        other.ends().all(|gtid| self.contains(gtid))
    }
}

/// The form of `@@gtid_binlog_state`, in which each domain ends with its last transaction.
impl fmt::Display for GtidState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut all = Vec::from_iter(self.all());
        all.sort_by_key(|gtid| (gtid.domain, gtid.sequence));
        let mut separator = "";
        for gtid in all {
            write!(
                f,
                "{separator}{}-{}-{}",
                gtid.domain, gtid.server, gtid.sequence
            )?;
            separator = ",";
        }
        Ok(())
    }
}

impl FromStr for GtidState {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<GtidState, Self::Err> {
        let mut state = GtidState::default();
        for gtid in text.split_terminator(',') {
            let mut parts = gtid.trim().splitn(3, '-');
            let mut next = || parts.next().unwrap_or_default();
            state.add(Gtid {
                domain: next().parse()?,
                server: next().parse()?,
                sequence: next().parse()?,
            });
        }
        Ok(state)
    }
}

#[cfg(test)]
#[test]
fn a_longer_history_does_not_always_continue_a_shorter_one() -> Result<(), std::num::ParseIntError>
{
    for (primary, local, expected) in [
        ("7-1-5", "", true),
        ("7-1-5", "7-1-5", true),
        ("7-1-5,7-2-9", "7-1-4", true),
        ("7-1-5,7-2-9", "7-1-6", false),
        ("7-1-9", "7-2-3,7-1-8", true),
        ("7-1-9", "7-1-8,0-2-1", false),
        ("8-1-9", "7-1-8", false),
    ] {
        assert_eq!(
            primary.parse::<GtidState>()?.continues(&local.parse()?),
            expected,
            "{primary} and {local}"
        );
    }
    assert_eq!(
        "7-1-9,7-2-5".parse::<GtidState>()?.to_string(),
        "7-2-5,7-1-9"
    );
    assert!("7-1".parse::<GtidState>().is_err());
    Ok(())
}
