//! The witness's results for one address. They are judged apart from those of the standbys, because a
//! firewall may admit only one of the two.

use super::ServiceAddress;
use std::collections::BTreeSet;
use systole_types::readiness::service::{
    ProbeSeries, ServiceResponse, ServiceResults, ServiceTarget,
};
use systole_types::{Moment, NodeName};

/// The results that the witness has sent to the active node in one run of the group.
#[derive(Debug, Clone)]
pub(super) struct WitnessResults {
    pub name: NodeName,
    series: ProbeSeries,
    pub at: Moment,
}

impl ServiceAddress {
    /// Returns the number that identifies the current run.
    pub fn run_id(&self) -> Option<u64> {
        Some(self.run.as_ref()?.id)
    }

    /// Records one probe by the witness, unless the run with the number `id` has ended.
    pub(crate) fn record_witness(
        &mut self,
        now: Moment,
        name: &NodeName,
        id: u64,
        responses: &ServiceResults,
    ) {
        let targets = self.targets();
        let Some(run) = self.run.as_mut().filter(|run| run.id == id) else {
            return;
        };
        let view = run.witness.get_or_insert_with(|| WitnessResults {
            name: name.clone(),
            series: ProbeSeries::default(),
            at: now,
        });

        for &(target, response) in responses {
            if response == ServiceResponse::Unsent || !targets.contains(&target) {
                continue;
            }
            view.at = now;
            view.series.record(target, response);
            // The standbys need to know before a move.
            if response == ServiceResponse::Open && self.witnessed.insert(target) {
                self.due = 0;
            }
        }
    }

    /// Returns the targets that have answered the witness.
    pub fn witnessed(&self) -> &BTreeSet<ServiceTarget> {
        &self.witnessed
    }

    /// Returns the most consecutive failures of any of those targets.
    pub fn witness_misses(&self) -> u32 {
        let Some(view) = self.run.as_ref().and_then(|run| run.witness.as_ref()) else {
            return 0;
        };
        let misses = self.witnessed.iter().map(|it| view.series.misses(*it));
        misses.max().unwrap_or(0)
    }

    /// Returns the confirmed failures of those targets.
    pub(super) fn witness_failures(&self) -> ServiceResults {
        let Some(view) = self.run.as_ref().and_then(|run| run.witness.as_ref()) else {
            return ServiceResults::new();
        };
        let mut results = view.series.results();
        results
            .retain(|(target, response)| response.is_failure() && self.witnessed.contains(target));
        results
    }

    /// Returns whether every target that has answered the witness fails.
    pub fn is_dead_for_witness(&self) -> bool {
        !self.witnessed.is_empty() && self.answering_witness().is_empty()
    }

    /// Returns the targets that answer the witness, as far as the standbys need to know.
    pub(super) fn answering_witness(&self) -> BTreeSet<ServiceTarget> {
        let mut targets = self.witnessed.clone();
        for (target, _) in self.witness_failures() {
            targets.remove(&target);
        }
        targets
    }
}
