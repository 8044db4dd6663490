//! Builds the simulated cluster from the configuration files.

use anyhow::{Result, anyhow};
use systole_cli::commands::level::without_host_facts;
use systole_config::{ConfigSources, HostFacts, Severity};
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_sim::ClusterPlan;
use systole_sim::rehearse::RehearsalCluster;
use systoled::diagnostics::render;

/// Starts the configured cluster in the simulator. Similar groups may be simulated by one
/// representative, except those named in `words`.
pub(crate) fn start_cluster(paths: &Paths, words: &str) -> Result<RehearsalCluster> {
    Ok(RehearsalCluster::with_representatives(plan(paths)?, words)?)
}

/// Reads the cluster from `ha.cf` and `haresources`. Interfaces and devices are not checked,
/// because the configuration may be meant for other hosts. `authkeys` need not be readable.
pub(crate) fn plan(paths: &Paths) -> Result<ClusterPlan> {
    let (sources, facts) = host_facts::gather(paths);
    plan_of(sources, facts)
}

fn plan_of(sources: ConfigSources, facts: HostFacts) -> Result<ClusterPlan> {
    let (sources, facts) = without_host_facts(sources, facts);
    ClusterPlan::from_sources(&sources, &facts).map_err(|refused| {
        let errors = refused
            .diagnostics
            .iter()
            .filter(|d| d.severity == Severity::Error);
        anyhow!(errors.map(render).collect::<Vec<_>>().join("\n\n"))
    })
}

/// Returns the number of simulation threads: one for each processor.
pub(crate) fn jobs() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}
