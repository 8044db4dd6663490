//! Starts of what another node holds in truth (S1, S4, S5, S7, S9): which rule that breaks, by what its taker could know.
//! Not here: what is held (oracle.rs), early verdicts (early.rs).

use super::unserved::Unstopped;
use super::{Invariant, Latest, Number, Oracle};
use std::collections::BTreeSet;
use std::sync::Arc;
use systole_core::{Beat, ClaimState, Generation, GroupId, NodeName, Sequence};

impl Oracle {
    /// A beat of another node reached it, authentic, of whatever age.
    pub(super) fn note_latest(&mut self, to: usize, from: usize, number: Number, beat: &Arc<Beat>) {
        let latest = &mut self.latest[to][from];
        latest.beat = Some(beat.clone());
        if number > latest.number {
            let blocked = beat.claims.iter().filter(|claim| claim.state == ClaimState::Blocked);
            (latest.number, latest.blocked) = (number, blocked.map(|claim| claim.group).collect());
        }
    }

    /// Somebody says there that nothing of the group is left on that node. True if something was; it counts until that one speaks.
    pub(super) fn vouches(&mut self, node: usize, other: usize, group: GroupId) -> bool {
        if let Some(heard) = &mut self.heard[node][other] {
            heard.claims.retain(|(id, state)| *id != group || *state != ClaimState::Blocked);
        }
        self.latest[node][other].blocked.remove(&group)
    }

    /// What a node that has just booted has on its disk about another one.
    pub(crate) fn remembers(&mut self, node: usize, other: usize, known: &(Generation, Sequence, BTreeSet<GroupId>)) {
        let (life, number, blocked) = known.clone();
        self.watches[node].unstopped.insert(other, Unstopped::remembered(blocked.clone(), self.newest[node]));
        self.latest[node][other] = Latest { number: (life, number), blocked, beat: None };
    }

    /// The hearer's own running time when it last heard something fresh of another.
    pub(crate) fn last_heard_own(&self, node: usize, other: usize) -> Option<u64> {
        self.heard[node][other].as_ref().map(|heard| heard.own)
    }

    /// When that was said which a node last heard of another.
    pub(crate) fn last_heard_said(&self, node: usize, other: usize) -> Option<u64> {
        self.heard[node][other].as_ref().and_then(|heard| self.said[other].get(heard.number).copied())
    }

    /// For how long a node has heard fresh words of another one's present life, in its own running time: while it stands
    /// still it learns nothing.
    pub(super) fn life_heard_for(&self, node: usize, other: usize) -> Option<u64> {
        self.heard[node][other].as_ref().map(|heard| heard.own.saturating_sub(heard.life_own))
    }

    /// When a node last heard something fresh of another.
    pub(crate) fn last_heard(&self, node: usize, other: usize) -> Option<u64> {
        self.heard[node][other].as_ref().map(|heard| heard.at)
    }

    /// Is something left on that node by the newest word of it that ever reached this one? A recording of what it said
    /// later, and nobody had heard, is true as well; but who has shown since that it hears this one knows better.
    pub(super) fn is_left(&self, node: usize, other: usize, group: GroupId) -> bool {
        let unstopped = self.watches[node].unstopped.get(&other);
        self.latest[node][other].blocked.contains(&group) && unstopped.is_none_or(|known| known.contains(group))
    }

    /// A node starts what another one holds in truth.
    #[allow(clippy::too_many_arguments)]
    pub(crate) fn started(
        &mut self,
        node: usize,
        other: usize,
        group: GroupId,
        had_it: bool,
        explained: bool,
        (own, least): (u64, u64),
        now: u64,
        names: &(NodeName, NodeName),
    ) {
        // A node that speaks below what it once said is refused as a recording until it is told.
        if had_it || self.forgetful[other] {
            return;
        }
        let heard = self.heard[node][other].as_ref();
        // What somebody with the key forged so far in its future that it is not believed itself any more, and it cannot be
        // told of it, is nothing that a node could know better.
        if heard.is_none() && self.doubted[node][other] > self.newest[other] {
            return;
        }
        let (me, holder) = names;
        let state = heard.and_then(|h| h.claims.iter().find(|(id, _)| *id == group)).map(|(_, state)| *state);
        let silent_ns = heard.map(|h| own.saturating_sub(h.own));
        // Stalls are told in whole milliseconds, rounded up.
        let dead_ns = least.saturating_sub(5 * crate::clock::MS);
        let rule = match (state, silent_ns) {
            (Some(ClaimState::Blocked) | None, _) if self.is_left(node, other, group) => Invariant::S9,
            (Some(state), Some(silent)) if state.is_held() && silent < dead_ns / 2 => Invariant::S4,
            (Some(state), Some(silent)) if state.is_held() && silent < dead_ns => Invariant::S5,
            (_, Some(silent)) if silent < dead_ns && !explained => Invariant::S7,
            // Who may act on a silence is for `judge_vote`.
            _ if explained => return,
            _ => Invariant::S1,
        };
        let ms = silent_ns.map_or("never heard".into(), |ns| format!("last heard {} ms ago", ns / 1_000_000));
        let what = format!("{me} starts {group}, which {holder} holds ({ms}, it said {state:?})");
        self.break_rule(rule, now, what);
    }
}
