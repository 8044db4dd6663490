//! Events of several nodes in one order: an event comes after everything that its node had heard by then. Only between events of
//! nodes that did not hear each other the clocks decide, less what they differ by today.
//! Not here: the page.

use crate::protocol::{Entry, StoryOf};
use std::collections::BTreeMap;
use systole_core::NodeName;

/// One line of the page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line<'a> {
    pub node: &'a NodeName,
    pub entry: &'a Entry,
    /// When it happened by this node's clock.
    pub ours_ms: u64,
    /// Its place goes by what was heard, not by clocks.
    pub sure: bool,
}

/// What is left of one node's story.
struct Rest<'a> {
    node: &'a NodeName,
    entries: &'a [Entry],
    ahead_ms: i64,
}

/// All of them.
pub fn of(stories: &BTreeMap<NodeName, StoryOf>) -> Vec<Line<'_>> {
    let mut rests: Vec<Rest<'_>> = Vec::new();
    for (node, story) in stories {
        if let StoryOf::Told { ahead_ms, entries } = story {
            rests.push(Rest { node, entries, ahead_ms: *ahead_ms });
        }
    }
    let mut lines = Vec::new();
    loop {
        let free: Vec<usize> = (0..rests.len()).filter(|at| is_free(&rests, *at)).collect();
        let clock = |at: &usize| {
            let rest = rests.get(*at)?;
            Some(i64::try_from(rest.entries.first()?.at_ms).unwrap_or(i64::MAX).saturating_sub(rest.ahead_ms))
        };
        // Books that contradict each other, as of a node that was set up anew, are read by their clocks too.
        let open = || (0..rests.len()).filter(|at| rests.get(*at).is_some_and(|rest| !rest.entries.is_empty()));
        let Some(next) = free.iter().copied().min_by_key(clock).or_else(|| open().min_by_key(clock)) else {
            return lines;
        };
        let Some(rest) = rests.get_mut(next) else { return lines };
        let Some((entry, after)) = rest.entries.split_first() else { return lines };
        rest.entries = after;
        let ours_ms = entry.at_ms.saturating_sub_signed(rest.ahead_ms);
        lines.push(Line { node: rest.node, entry, ours_ms, sure: free.len() == 1 });
    }
}

/// Everything that its node had heard of by then has its place.
fn is_free(rests: &[Rest<'_>], at: usize) -> bool {
    let Some(head) = rests.get(at).and_then(|rest| rest.entries.first()) else { return false };
    let heard_of = |rest: &Rest<'_>| {
        let known = head.heard.get(rest.node).copied().unwrap_or_default();
        rest.entries.first().is_none_or(|first| first.number > known)
    };
    rests.iter().enumerate().all(|(other, rest)| other == at || heard_of(rest))
}
