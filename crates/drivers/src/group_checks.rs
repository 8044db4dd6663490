//! Runs the checks that decide where a group runs (`follow=`, `needs=`, `prefers=`), whether or not
//! it runs here.

mod follow;
mod node;
mod states;

pub use crate::monitor::{HealthCheckError, run_program};
pub use follow::leader_state;
pub use node::failure_of;

use crate::task::Task;
use crate::work::TaskReport;
use std::path::Path;
use std::time::Duration;
use systole_config::Configuration;
use systole_protocol::text::clean;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

/// The rate limit for reporting new output with an unchanged result. A program's output may differ
/// every time.
const OUTPUT_INTERVAL: Duration = Duration::from_secs(10);
/// The longest output that is reported.
const OUTPUT_MAX: usize = 500;

/// Starts the checks of all groups.
pub fn start(
    configuration: &Configuration,
    run_dir: Option<&Path>,
    reports: &UnboundedSender<TaskReport>,
) -> Vec<Task> {
    let mut tasks = node::start(configuration, run_dir, reports);
    for group in &configuration.groups {
        tasks.extend(follow::begin(group, reports));
    }
    tasks
}

/// Selects the results of a repeated check that are worth reporting.
#[derive(Debug, Default)]
struct ChangeFilter<T> {
    reported: Option<(T, String, Instant)>,
}

impl<T: PartialEq> ChangeFilter<T> {
    /// Returns the printable output, if the result must be reported.
    fn accept(&mut self, result: T, output: &str) -> Option<String> {
        let output = clean(output, OUTPUT_MAX);
        let is_known = self
            .reported
            .as_ref()
            .is_some_and(|(last_result, last_output, at)| {
                *last_result == result && (*last_output == output || at.elapsed() < OUTPUT_INTERVAL)
            });
        if is_known {
            return None;
        }
        self.reported = Some((result, output.clone(), Instant::now()));
        Some(output)
    }
}
