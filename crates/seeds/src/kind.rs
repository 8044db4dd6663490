//! The table of the kinds of random simulation, with the invariants that each is meant to check.

use crate::run;
use systole_sim::RunReport;
use systole_sim::oracle::Invariant::{self, *};
use systole_sim::oracle::InvariantCounts;

/// A kind of random simulation.
#[derive(Debug)]
pub struct SeedKind {
    /// The name on the command line, without dashes in front.
    pub name: &'static str,
    /// Runs one seed, with or without a trace.
    pub run: fn(u64, bool) -> RunReport,
    /// The invariants that must apply even within the few seeds that CI runs.
    pub invariants: &'static [Invariant],
}

/// The default kind: all faults, in clusters without replicas or fence devices.
pub const PLAIN: SeedKind = SeedKind {
    name: "plain",
    run: run::run,
    invariants: &[
        S1, S2, S3, S4, S5, S6, S7, S8, S9, S10, S11, S12, S13, S14, L1, L2, L3, L4, L5, L7, L8,
        L9, L10, L11, L12, L13, L14, V1, V2, V3, W1, W2, W3, W4,
    ],
};

/// Every kind. `SIM_KINDS` in the Makefile names them too.
pub static KINDS: [SeedKind; 11] = [
    PLAIN,
    SeedKind {
        name: "data",
        run: run::run_data,
        invariants: &[
            S1, S3, S4, S5, S7, S10, L1, L2, L7, L12, L13, V1, V2, V3, D1, D2,
        ],
    },
    SeedKind {
        name: "accidents",
        run: run::run_accident,
        invariants: &[L2, D1],
    },
    SeedKind {
        name: "harmless",
        run: run::run_harmless,
        invariants: &[L2, L8],
    },
    SeedKind {
        name: "bystander",
        run: run::run_bystander,
        invariants: &[H1],
    },
    SeedKind {
        name: "moves",
        run: run::run_move,
        invariants: &[S7, L12, D1, H2, H3],
    },
    SeedKind {
        name: "host-probe",
        run: run::run_host_probe,
        invariants: &[S2, S5],
    },
    SeedKind {
        name: "ready",
        run: run::run_ready,
        invariants: &[V4, D1, D2],
    },
    SeedKind {
        name: "outage",
        run: run::run_interruption,
        invariants: &[L15],
    },
    SeedKind {
        name: "changes",
        run: run::run_changes,
        invariants: &[L1, L13, D1, C1, C2, C3, C4, C5, C6, C7],
    },
    SeedKind {
        name: "observer",
        run: run::run_observer,
        invariants: &[O1, O2, O3, O4, O5, O6, O7],
    },
];

impl SeedKind {
    /// Returns the kind with this name.
    pub fn named(name: &str) -> Option<&'static SeedKind> {
        KINDS.iter().find(|kind| kind.name == name)
    }

    /// Returns the invariants of this kind about which the counted runs have proved nothing.
    pub fn unapplied(&self, applied: &InvariantCounts) -> Vec<Invariant> {
        let mut invariants = self.invariants.to_vec();
        invariants.retain(|invariant| applied.times(*invariant) == 0);
        invariants
    }
}

#[cfg(test)]
mod tests {
    use super::{Invariant, InvariantCounts, KINDS, PLAIN};

    #[test]
    fn an_invariant_that_never_applied_is_reported() {
        let mut applied = InvariantCounts::default();
        for invariant in Invariant::ALL.iter().filter(|it| **it != Invariant::V3) {
            applied.count(*invariant);
        }
        assert_eq!(PLAIN.unapplied(&applied), [Invariant::V3]);
    }

    #[test]
    fn every_invariant_belongs_to_a_kind() {
        for invariant in Invariant::ALL {
            assert!(
                KINDS.iter().any(|kind| kind.invariants.contains(invariant)),
                "{invariant:?}"
            );
        }
    }
}
