//! The right of this node to its service addresses: it counts from our last beat, because from there the others count
//! our silence, and hands hears of it in time to tell the kernel. A heart that does not run renews nothing.
//! Not here: the kernel's side (hands, network/addresses/leases.rs).

use super::Heart;
use crate::bridge::{Errand, ToHands};
use systole_core::{GroupId, Job, JobKind, Moment};
use systole_sys::wait;

const SECOND_NS: u64 = 1_000_000_000;

/// When the right was renewed, and when it ends.
#[derive(Debug)]
pub struct Keeping {
    lifetime_ns: Option<u64>,
    /// Moment of our last beat.
    said_ns: u64,
    /// Moment up to which hands was told.
    told_ns: u64,
    /// Hands knows of a maintenance.
    maintains: bool,
}

impl Keeping {
    pub fn new(lifetime_s: Option<u32>) -> Keeping {
        let lifetime_ns = lifetime_s.map(|s| u64::from(s) * SECOND_NS);
        Keeping { lifetime_ns, said_ns: 0, told_ns: 0, maintains: false }
    }

    /// A beat was said.
    pub fn said(&mut self, now_ns: u64) {
        self.said_ns = now_ns;
    }

    /// Another hands is there, which knows of no right.
    pub fn renew(&mut self) {
        self.told_ns = 0;
    }

    /// The kernel has taken the addresses away by now, or is about to.
    pub fn lapsed(&self, now_ns: u64) -> bool {
        self.lifetime_ns.is_some_and(|lifetime| self.told_ns > 0 && now_ns >= self.told_ns + lifetime)
    }

    /// Is it time to tell hands? A fifth of a lifetime is early enough for a hands that is busy. Where nothing expires it
    /// is told once, so that one that was started anew knows what it found to be ours.
    fn is_due(&self, since_ns: u64, now_ns: u64) -> bool {
        // A lease that no voice renews stands still short of the next fifth. Untold, the address would expire before the lease.
        let rest = |lifetime| since_ns > self.told_ns && now_ns >= self.told_ns + lifetime / 2;
        let due = |lifetime| since_ns >= self.told_ns + lifetime / 5 || rest(lifetime);
        self.told_ns == 0 || self.lifetime_ns.is_some_and(due)
    }
}

impl Heart {
    /// Tells hands what may stay, if that is due and there is anything.
    pub(super) fn keep_addresses(&mut self) {
        let since_ns = self.lifetime_from(self.keeping.said_ns);
        if !self.keeping.is_due(since_ns, wait::monotonic_ns()) {
            return;
        }
        let groups: Vec<_> = self.core.entitled().collect();
        if groups.is_empty() {
            return;
        }
        self.keeping.told_ns = since_ns;
        let stays = self.core.stays();
        if std::mem::replace(&mut self.keeping.maintains, stays.is_some()) || stays.is_some() {
            let (groups, since, lifetime_s) = stays.unwrap_or_default();
            self.hands.say(&ToHands::Errand(Errand::Maintain { groups, since_ns: since.0, lifetime_s }));
        }
        self.hands.say(&ToHands::Errand(Errand::Keep { groups, since_ns }));
    }

    /// With a third voice only a beat counts that was answered. Never 0, which means that hands was not told.
    fn lifetime_from(&self, said_ns: u64) -> u64 {
        self.core.lifetime_from(Moment(said_ns)).0.max(1)
    }

    pub(super) fn withhold(&mut self, groups: Vec<GroupId>) {
        // What comes back needs its right first.
        self.keeping.renew();
        self.keep_addresses();
        self.hands.say(&ToHands::Errand(Errand::Withhold { groups }));
    }

    /// This process ends, and a next one is to find everything: for this long after that moment, or up to the end of a
    /// maintenance.
    pub(super) fn leave_addresses(&mut self, since: Moment, lifetime_s: u32) {
        let (stay, maintained_since, maintained_s) = self.core.stays().unwrap_or_default();
        let others: Vec<GroupId> = self.core.entitled().filter(|group| !stay.contains(group)).collect();
        for (groups, since, lifetime_s) in [(others, since, lifetime_s), (stay, maintained_since, maintained_s)] {
            if !groups.is_empty() {
                self.hands.say(&ToHands::Errand(Errand::Leave { groups, since_ns: since.0, lifetime_s }));
            }
        }
    }

    pub(super) fn give_out(&mut self, job: Job) {
        let (group, kind) = (job.group, job.kind);
        if kind == JobKind::Start {
            // The right goes before the work that needs it, and our word that it runs here follows at once. Not that of other groups:
            // a thousand that start one after the other would renew each other's half a million times.
            let since_ns = self.lifetime_from(self.moment_ns);
            self.hands.say(&ToHands::Errand(Errand::Keep { groups: vec![group], since_ns }));
        }
        self.hands.say(&ToHands::Errand(Errand::Do(job)));
        let facts = matches!(kind, JobKind::Start | JobKind::Stop | JobKind::Yield).then(|| self.core.decision(group));
        if let Some(decision) = facts.flatten().cloned() {
            self.hands.say(&ToHands::Decided { group, decision });
        }
    }
}

#[test]
fn hands_hears_the_last_of_a_lease_that_stands_still() {
    let keeping = Keeping { told_ns: 100 * SECOND_NS, ..Keeping::new(Some(10)) };
    let is_due = |since_s, now_s| keeping.is_due(since_s * SECOND_NS, now_s * SECOND_NS);
    assert!(!is_due(101, 101) && is_due(102, 102), "while it is renewed: each fifth");
    assert!(!is_due(101, 104) && is_due(101, 105));
    assert!(!is_due(100, 109), "nothing new to tell");
}
