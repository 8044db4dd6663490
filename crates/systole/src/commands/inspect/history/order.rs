//! Merges the events of several nodes in causal order: an event follows all events that its node knew of at the time.
//! Other events are ordered by timestamp, corrected for the current clock difference.

use std::collections::BTreeMap;
use systole_protocol::{HistoryEntry, NodeHistory};
use systole_types::NodeName;

/// One event in the merged history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergedEvent<'a> {
    pub node: &'a NodeName,
    pub entry: &'a HistoryEntry,
    /// The time of the event by this node's clock.
    pub ours_ms: u64,
    /// True if the position follows from causal order rather than from timestamps.
    pub sure: bool,
}

/// The events of one node that have not been merged yet.
struct PendingEvents<'a> {
    node: &'a NodeName,
    entries: &'a [HistoryEntry],
    ahead_ms: i64,
}

/// Merges the histories of all nodes.
pub fn merge(stories: &BTreeMap<NodeName, NodeHistory>) -> Vec<MergedEvent<'_>> {
    let mut rests: Vec<PendingEvents<'_>> = Vec::new();
    for (node, story) in stories {
        if let NodeHistory::Received { ahead_ms, entries } = story {
            rests.push(PendingEvents { node, entries, ahead_ms: *ahead_ms });
        }
    }
    let mut lines = Vec::new();
    loop {
        let free: Vec<usize> = (0..rests.len()).filter(|at| is_free(&rests, *at)).collect();
        let clock = |at: &usize| {
            let rest = rests.get(*at)?;
            Some(i64::try_from(rest.entries.first()?.at_ms).unwrap_or(i64::MAX).saturating_sub(rest.ahead_ms))
        };
        // Fall back to timestamps if the histories contradict each other, as after a node was reinstalled.
        let open = || (0..rests.len()).filter(|at| rests.get(*at).is_some_and(|rest| !rest.entries.is_empty()));
        let Some(next) = free.iter().copied().min_by_key(clock).or_else(|| open().min_by_key(clock)) else {
            return lines;
        };
        let Some(rest) = rests.get_mut(next) else { return lines };
        let Some((entry, after)) = rest.entries.split_first() else { return lines };
        rest.entries = after;
        let ours_ms = entry.at_ms.saturating_sub_signed(rest.ahead_ms);
        lines.push(MergedEvent { node: rest.node, entry, ours_ms, sure: free.len() == 1 });
    }
}

/// Returns true if all events that causally precede this node's next event have been merged.
fn is_free(rests: &[PendingEvents<'_>], at: usize) -> bool {
    let Some(head) = rests.get(at).and_then(|rest| rest.entries.first()) else { return false };
    let heard_of = |rest: &PendingEvents<'_>| {
        let known = head.heard.get(rest.node).copied().unwrap_or_default();
        rest.entries.first().is_none_or(|first| first.number > known)
    };
    rests.iter().enumerate().all(|(other, rest)| other == at || heard_of(rest))
}
