//! The bounded list of history entries. The same event for many groups becomes one entry, and a
//! failure loop keeps only its first and last round, so that neither evicts the root cause.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use systole_protocol::HistoryEntry;
use systole_protocol::text::{clean, several};
use systole_types::{Event, LinkName, NodeName};

/// The placeholder for the group name in a message.
pub const GROUP: &str = "\u{fffc}";
const KEPT: usize = 400;
/// The maximum length of a history entry's text, in bytes.
const TEXT: usize = 300;
/// If several groups have the same event within this time, they share one history entry.
const MERGE_WINDOW_MS: u64 = 5000;
/// An event whose text recurs within this time is counted as a repetition.
const REPEAT_WINDOW_MS: u64 = 60_000;

/// The entries of this node, and the newest known entry number of each peer.
#[derive(Debug, Default)]
pub struct HistoryEntries {
    pub entries: VecDeque<HistoryEntry>,
    pub heard: BTreeMap<NodeName, u64>,
    /// The entries that a new group event can still be merged into, oldest first: those added since
    /// the last event that concerned no group.
    open: Vec<MergeableEntry>,
    /// The links whose failure is recorded, so that their return is news.
    dead_links: BTreeSet<(NodeName, LinkName)>,
}

#[derive(Debug)]
struct MergeableEntry {
    number: u64,
    last_ms: u64,
    sentence: String,
    groups: GroupNames,
    times: u32,
}

/// The groups of one entry. A failover can add thousands, and each is looked up first.
#[derive(Debug, Default)]
struct GroupNames {
    in_order: Vec<String>,
    sorted: BTreeSet<String>,
}

impl GroupNames {
    fn contains(&self, group: &str) -> bool {
        self.sorted.contains(group)
    }

    fn is_empty(&self) -> bool {
        self.in_order.is_empty()
    }

    fn push(&mut self, group: String) {
        self.sorted.insert(group.clone());
        self.in_order.push(group);
    }

    fn remove(&mut self, group: &str) {
        self.sorted.remove(group);
        self.in_order.retain(|other| other != group);
    }

    fn summary(&self) -> String {
        several(self.in_order.iter().map(String::as_str))
    }
}

impl HistoryEntries {
    /// Parses the history file, skipping damaged lines.
    pub fn read(bytes: &[u8]) -> HistoryEntries {
        let entries: VecDeque<HistoryEntry> = bytes
            .split(|b| *b == b'\n')
            .filter_map(|l| serde_json::from_slice(l).ok())
            .collect();
        HistoryEntries {
            heard: entries
                .back()
                .map(|last| last.heard.clone())
                .unwrap_or_default(),
            entries,
            open: Vec::new(),
            dead_links: BTreeSet::new(),
        }
    }

    /// Serialises the entries as JSON lines.
    pub fn text(&self) -> String {
        let lines = self
            .entries
            .iter()
            .filter_map(|entry| serde_json::to_string(entry).ok());
        lines.map(|line| line + "\n").collect()
    }

    /// Returns the newest entry number, or 0.
    pub fn newest(&self) -> u64 {
        self.entries.back().map_or(0, |last| last.number)
    }

    /// Adds an event that concerns no group.
    pub fn note(&mut self, at_ms: u64, text: &str) {
        self.open.clear();
        self.push(at_ms, text);
    }

    /// Marks the newest entry, which is that of `event`, if an administrator would not mention it to a colleague.
    pub fn mark_routine(&mut self, event: &Event) {
        let is_routine = match event {
            Event::LinkDead { node, link } => {
                self.dead_links.insert((node.clone(), link.clone()));
                false
            }
            Event::LinkUp { node, link } => !self.dead_links.remove(&(node.clone(), link.clone())),
            // The peer records its own start and restart.
            Event::PeerState { .. } | Event::PeerRestarting { .. } => true,
            _ => false,
        };
        if is_routine && let Some(newest) = self.entries.back_mut() {
            newest.routine = true;
        }
    }

    /// Adds an event of a group. `sentence` contains [`GROUP`] in place of the name.
    pub fn note_of_group(&mut self, at_ms: u64, sentence: String, group: String) {
        let oldest = self.entries.front().map_or(0, |first| first.number);
        self.open.retain(|open| {
            open.number >= oldest
                && at_ms.abs_diff(open.last_ms) < REPEAT_WINDOW_MS
                && !open.groups.is_empty()
        });
        let before = self
            .open
            .iter()
            .rposition(|open| open.sentence == sentence && open.groups.contains(&group));
        let times = before.map_or(1, |at| self.open[at].times.saturating_add(1));
        // Merge only into an entry after this group's latest one, so that the group's events stay
        // in order.
        let mut later = self
            .open
            .iter()
            .enumerate()
            .rev()
            .take_while(|(_, open)| !open.groups.contains(&group));
        let alike = later.find(|(_, open)| {
            open.sentence == sentence
                && open.times == times
                && at_ms.abs_diff(open.last_ms) < MERGE_WINDOW_MS
        });
        let at = alike.map_or(self.open.len(), |(at, _)| at);
        if at == self.open.len() {
            self.push(at_ms, "");
            self.open.push(MergeableEntry {
                number: self.newest(),
                last_ms: at_ms,
                sentence,
                groups: GroupNames::default(),
                times,
            });
        }
        if let Some(before) = before
            && times > 2
        {
            self.open[before].groups.remove(&group);
            self.rewrite(before);
        }
        self.open[at].groups.push(group);
        self.open[at].last_ms = at_ms;
        self.rewrite(at);
    }

    fn rewrite(&mut self, open: usize) {
        let MergeableEntry {
            number,
            sentence,
            groups,
            times,
            ..
        } = &self.open[open];
        let Some(at) = self
            .entries
            .iter()
            .rposition(|entry| entry.number == *number)
        else {
            return;
        };
        if groups.is_empty() {
            self.entries.remove(at);
            return;
        }
        let text = clean(&sentence.replacen(GROUP, &groups.summary(), 1), TEXT);
        self.entries[at].text = if *times > 2 {
            format!("{text} ({times} times so far)")
        } else {
            text
        };
    }

    fn push(&mut self, at_ms: u64, text: &str) {
        // Number the entry at least by the Unix time. Even if a power failure lost entries, new
        // numbers then exceed those that the peers remember.
        let number = (self.newest() + 1).max(at_ms / 1000);
        self.entries.push_back(HistoryEntry {
            number,
            at_ms,
            text: clean(text, TEXT),
            heard: self.heard.clone(),
            routine: false,
        });
        if self.entries.len() > KEPT {
            self.entries.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_a_death(events: impl Iterator<Item = (u64, &'static str, u64)>) -> Vec<String> {
        let mut history = HistoryEntries::default();
        history.note(0, "a is dead");
        events.for_each(|(at_ms, what, group)| {
            history.note_of_group(at_ms, format!("{GROUP} {what}"), format!("g{group}"))
        });
        HistoryEntries::read(history.text().as_bytes())
            .entries
            .into_iter()
            .map(|entry| entry.text)
            .collect()
    }

    #[test]
    fn hundreds_of_groups_leave_the_cause_and_the_exception_in_sight() {
        let events = (0..500).flat_map(|n| {
            [
                (n, "starts", n),
                (n, if n == 7 { "fails" } else { "runs" }, n),
            ]
        });
        let all = "g0 (and g1, g2 and 497 more) starts";
        let most = "g0 (and g1, g2 and 496 more) runs";
        assert_eq!(
            after_a_death(events.chain([(600, "runs", 7)])),
            ["a is dead", all, most, "g7 fails", "g7 runs"]
        );
    }

    #[test]
    fn numbers_that_a_power_cut_lost_are_not_given_again() {
        let mut history = HistoryEntries::default();
        history.note(100_000, "on disk");
        let mut next = HistoryEntries::read(history.text().as_bytes());
        history.note(101_000, "heard by the other node, and lost");
        next.note(130_000, "after the boot");
        assert!(next.newest() > history.newest());
    }

    #[test]
    fn a_loop_keeps_its_first_round_and_ends_as_it_stands() {
        let events = (0..999).map(|n| (n * 5000, if n % 2 == 0 { "runs" } else { "fails" }, 1));
        let expected = [
            "a is dead",
            "g1 runs",
            "g1 fails",
            "g1 fails (499 times so far)",
            "g1 runs (500 times so far)",
        ];
        assert_eq!(after_a_death(events), expected);
    }
}
