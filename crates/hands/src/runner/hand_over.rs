//! The stop of a voluntary move, which waits briefly for the last data and reports if they do not
//! reach the peer.

use super::group::GroupRunner;
use std::time::Duration;
use systole_drivers::services::agent::{ActionFailure, ActionOutput, ServiceAgent};
use systole_drivers::services::replica::HAND_OVER_TIMEOUT;
use systole_types::JobOutcome;

/// The state of the data in the current stop.
#[derive(Debug, Clone, Default)]
pub enum DataHandOver {
    /// The stop cannot be undone.
    #[default]
    Unconditional,
    Awaited,
    /// The data of one script did not arrive, for this reason.
    Missed(String),
}

/// Ends a hand-over, also when its job is cancelled.
struct HandOverGuard<'a>(&'a GroupRunner);

impl Drop for HandOverGuard<'_> {
    fn drop(&mut self) {
        self.0.memory().hand_over = DataHandOver::Unconditional;
    }
}

impl GroupRunner {
    /// Runs a stop job that can be undone.
    pub(super) async fn stop_voluntarily(
        &self,
        stop: impl Future<Output = JobOutcome>,
    ) -> JobOutcome {
        // A forced move is not prepared. A stop that is bound to fail would leave the group down on
        // both nodes.
        if let Some(replicas) = self.replicas()
            && let Err(error) = replicas.require_drivers().await
        {
            return JobOutcome::NotHandedOver {
                why: error.to_string(),
            };
        }

        self.memory().hand_over = DataHandOver::Awaited;
        let _guard = HandOverGuard(self);

        let outcome = stop.await;
        let hand_over = self.memory().hand_over.clone();
        match (outcome, hand_over) {
            (JobOutcome::Done, DataHandOver::Missed(why)) => JobOutcome::NotHandedOver { why },
            (outcome, _) => outcome,
        }
    }

    /// Makes one attempt to stop a service.
    pub(super) async fn stop_once(
        &self,
        agent: &ServiceAgent,
        within: Duration,
    ) -> Result<ActionOutput, ActionFailure> {
        let hand_over = if agent.can_hand_over() {
            self.memory().hand_over.clone()
        } else {
            DataHandOver::Unconditional
        };
        match hand_over {
            DataHandOver::Unconditional => agent.stop(within, &self.process_lock(agent)).await,
            // The group will start here again, so waiting would only lengthen the outage.
            DataHandOver::Missed(_) => {
                agent
                    .hand_over(Duration::ZERO, within, &self.process_lock(agent))
                    .await
            }
            DataHandOver::Awaited => {
                let result = agent
                    .hand_over(HAND_OVER_TIMEOUT, within, &self.process_lock(agent))
                    .await;
                if let Err(failure) = &result {
                    self.memory().hand_over =
                        DataHandOver::Missed(format!("{}: {failure}", agent.public_name()));
                }
                result
            }
        }
    }
}
