//! Runs the checks that decide where a group runs (`follow=`, `needs=`, `prefers=`), whether or not
//! it runs here.

mod follow;
mod node;
mod states;

pub use follow::leader_state;
pub use node::failure_of;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use systole_config::Configuration;
use systole_config::service_options::CheckSpec;
use systole_drivers::reports::TaskReport;
use systole_drivers::task::{Locked, Task};
use systole_protocol::text::clean;
use systole_supervisor::groups::Supervisor;
use systole_types::GroupId;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

/// The rate limit for reporting new output with an unchanged result. A program's output may differ
/// every time.
const OUTPUT_INTERVAL: Duration = Duration::from_secs(10);
/// The longest output that is reported.
const OUTPUT_MAX: usize = 500;

/// The checks of all groups, which run until this is dropped.
#[derive(Debug)]
pub struct GroupChecks {
    node: node::NodeChecks,
    leaders: BTreeMap<GroupId, (CheckSpec, Task)>,
    reports: UnboundedSender<TaskReport>,
}

impl GroupChecks {
    /// Starts without any check.
    pub fn new(
        run_dir: Option<&Path>,
        supervisor: Locked<Supervisor>,
        reports: UnboundedSender<TaskReport>,
    ) -> GroupChecks {
        GroupChecks {
            node: node::NodeChecks::new(run_dir, supervisor, reports.clone()),
            leaders: BTreeMap::new(),
            reports,
        }
    }

    /// Starts the new checks and ends the removed ones. The others go on undisturbed.
    pub fn configure(&mut self, configuration: &Configuration) {
        self.node.configure(configuration);

        let mut before = std::mem::take(&mut self.leaders);
        for group in &configuration.groups {
            let Some(check) = &group.follow else {
                continue;
            };
            let task = match before.remove(&group.id) {
                Some((running, task)) if running == *check => task,
                _ => Task::spawn(follow::follow(
                    group.id,
                    check.clone(),
                    self.reports.clone(),
                )),
            };
            self.leaders.insert(group.id, (check.clone(), task));
        }
    }
}

/// Selects the results of a repeated check that are worth reporting.
#[derive(Debug)]
struct ChangeFilter<T> {
    reported: Option<(T, String, Instant)>,
}

impl<T> Default for ChangeFilter<T> {
    fn default() -> Self {
        ChangeFilter { reported: None }
    }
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
