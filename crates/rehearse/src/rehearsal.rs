//! Simulates every single fault and every pair of faults, and derives the protection level.

use crate::cluster::jobs;
use crate::progress::ProgressLine;
use std::time::Instant;
use systole_config::level::{LevelProposal, LevelSummary};
use systole_sim::rehearse::{FaultPair, IncidentResult, RehearsalCluster, level_of, proposal};

/// The results of a rehearsal, for both output formats.
pub(crate) struct Rehearsal {
    pub cluster: RehearsalCluster,
    pub results: Vec<IncidentResult>,
    /// `None` if `--fault` selected only some faults.
    pub full: Option<FullResults>,
    pub seconds: f64,
}

/// The results that need all faults to have been simulated.
pub(crate) struct FullResults {
    pub pairs: Vec<FaultPair>,
    pub level: LevelSummary,
    pub proposal: Option<LevelProposal>,
}

/// Simulates all faults, or only the single faults with `word` in their name.
pub(crate) fn rehearse(
    cluster: RehearsalCluster,
    word: Option<&str>,
    progress: &ProgressLine,
) -> Rehearsal {
    let started_at = Instant::now();
    let jobs = jobs();
    let asked = cluster
        .catalogue()
        .into_iter()
        .filter(|incident| word.is_none_or(|word| incident.name.contains(word)));
    let results = cluster.singles(asked.collect(), jobs, progress.counted("single faults"));
    let whole = word.is_none().then(|| {
        let level = level_of(cluster.plan(), &results);
        // Propose a change that raises the protection level, unless the cluster would not start its
        // services with that change.
        let proposal = {
            let _phase = progress.phase("ways to raise the level");
            proposal(cluster.plan(), &level, jobs).ok().flatten()
        };
        FullResults {
            pairs: cluster.pairs(&results, jobs, progress.counted("pairs of faults")),
            level,
            proposal,
        }
    });
    Rehearsal {
        cluster,
        results,
        full: whole,
        seconds: started_at.elapsed().as_secs_f64(),
    }
}
