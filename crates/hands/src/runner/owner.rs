//! Connects the driver of a service to its group.

use super::group::GroupRunner;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use systole_drivers::process::ProcessLock;
use systole_drivers::services::activity::ServiceActivity;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::kinds::ServiceOwner;
use systole_drivers::task::now;
use systole_observer::incidents::InterruptionKind;
use systole_protocol::bridge::LogLevel;

struct GroupService<'a> {
    runner: &'a GroupRunner,
    at: usize,
    agent: &'a ServiceAgent,
    process_lock: ProcessLock,
    /// The log says already that the service cannot be monitored.
    has_warned: AtomicBool,
}

impl GroupRunner {
    /// Returns the group as the service at index `at` sees it.
    pub(crate) fn owner_of<'a>(&'a self, at: usize, agent: &'a ServiceAgent) -> impl ServiceOwner {
        GroupService {
            runner: self,
            at,
            agent,
            process_lock: self.process_lock(agent),
            has_warned: AtomicBool::new(false),
        }
    }
}

impl GroupService<'_> {
    fn has_health_check(&self) -> bool {
        self.agent.check().0.is_some() || self.runner.history.lock().passed_check.contains(&self.at)
    }
}

impl ServiceOwner for GroupService<'_> {
    fn label(&self) -> &str {
        &self.agent.label
    }

    fn process_lock(&self) -> &ProcessLock {
        &self.process_lock
    }

    fn may_act(&self) -> bool {
        self.runner.may_act()
    }

    fn may_stop_strays(&self) -> bool {
        self.runner
            .supervisor()
            .may_stop_strays(self.runner.handle, now())
    }

    fn is_managed(&self) -> bool {
        self.runner.manages_services()
    }

    fn warn(&self, text: String) {
        self.runner.log(LogLevel::Warn, text);
    }

    fn report_state(&self, mut state: Option<ServiceActivity>) {
        if state == Some(ServiceActivity::NotWatched) {
            // A unit without a process is still monitored if it has a custom or a working HTTP check.
            if self.has_health_check() {
                state = None;
            } else if !self.has_warned.swap(true, Relaxed) {
                let why = "the unit has no process to monitor, so a failure would go unnoticed. Add a health check \
                     below its group in haresources, such as `#@ SERVICE: check=tcp://HOST:PORT`";
                self.warn(format!("{}: {why}", self.label()));
            }
        }
        self.runner.report_state(self.at, self.agent, state);
    }

    fn report_outage(&self, kind: InterruptionKind, length: Duration) {
        self.runner
            .report_interruption(self.at, self.agent, kind, length);
    }
}
