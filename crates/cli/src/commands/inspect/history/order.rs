//! Merges the events of several nodes in causal order: an event follows all events that its node
//! knew of at the time. Other events are ordered by timestamp, corrected for the current clock
//! difference.

use std::collections::BTreeMap;
use systole_protocol::{HistoryEntry, NodeHistory};
use systole_types::NodeName;

/// One event in the merged history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergedEvent<'a> {
    pub node: &'a NodeName,
    pub entry: &'a HistoryEntry,
    /// The time of the event by this node's clock.
    pub local_ms: u64,
    /// True if the position follows from causal order rather than from timestamps.
    pub order_known: bool,
}

/// The events of one node that have not been merged yet.
struct PendingEvents<'a> {
    node: &'a NodeName,
    entries: &'a [HistoryEntry],
    ahead_ms: i64,
}

/// Merges the histories of all nodes.
pub fn merge(histories: &BTreeMap<NodeName, NodeHistory>) -> Vec<MergedEvent<'_>> {
    let mut queues: Vec<PendingEvents<'_>> = Vec::new();
    for (node, history) in histories {
        if let NodeHistory::Received { ahead_ms, entries } = history {
            queues.push(PendingEvents {
                node,
                entries,
                ahead_ms: *ahead_ms,
            });
        }
    }
    let mut lines = Vec::new();
    loop {
        let free: Vec<usize> = (0..queues.len())
            .filter(|at| is_free(&queues, *at))
            .collect();
        let clock = |at: &usize| {
            let queue = queues.get(*at)?;
            Some(
                i64::try_from(queue.entries.first()?.at_ms)
                    .unwrap_or(i64::MAX)
                    .saturating_sub(queue.ahead_ms),
            )
        };
        // Fall back to timestamps if the histories contradict each other, as after a node was
        // reinstalled.
        let open = || {
            (0..queues.len()).filter(|at| {
                queues
                    .get(*at)
                    .is_some_and(|queue| !queue.entries.is_empty())
            })
        };
        let Some(next) = free
            .iter()
            .copied()
            .min_by_key(clock)
            .or_else(|| open().min_by_key(clock))
        else {
            return lines;
        };
        let Some(queue) = queues.get_mut(next) else {
            return lines;
        };
        let Some((entry, after)) = queue.entries.split_first() else {
            return lines;
        };
        queue.entries = after;
        let ours_ms = entry.at_ms.saturating_sub_signed(queue.ahead_ms);
        lines.push(MergedEvent {
            node: queue.node,
            entry,
            local_ms: ours_ms,
            order_known: free.len() == 1,
        });
    }
}

/// Returns true if all events that causally precede this node's next event have been merged.
fn is_free(queues: &[PendingEvents<'_>], at: usize) -> bool {
    let Some(head) = queues.get(at).and_then(|queue| queue.entries.first()) else {
        return false;
    };
    let heard_of = |queue: &PendingEvents<'_>| {
        let known = head.heard.get(queue.node).copied().unwrap_or_default();
        queue
            .entries
            .first()
            .is_none_or(|first| first.number > known)
    };
    queues
        .iter()
        .enumerate()
        .all(|(other, queue)| other == at || heard_of(queue))
}
