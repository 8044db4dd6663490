//! Passes a configuration that the core has accepted to every component (decision 55).

use super::Inbox;
use crate::checks::{no_groups, open_change, unreplicated};
use crate::events::EventFormatter;
use crate::runner::GroupRunner;
use std::collections::BTreeSet;
use std::sync::Arc;
use systole_config::Configuration;
use systole_protocol::{Finding, FindingKey};
use systole_types::GroupId;

/// Returns the findings that follow from the configuration alone.
pub fn findings_of(configuration: &Configuration) -> Vec<Finding> {
    let mut findings = unreplicated::findings(configuration);
    findings.extend(no_groups::findings(configuration));
    findings
}

impl Inbox {
    /// Takes over a reload, for which the executor has created the `runners`.
    ///
    /// This must not yield, so that no task sees a mixture of both configurations.
    pub fn configure(
        &mut self,
        configuration: &Configuration,
        edited: &BTreeSet<GroupId>,
        runners: &[Arc<GroupRunner>],
    ) {
        let before = self
            .configuration
            .send_replace(Arc::new(configuration.clone()));

        self.log.configure(configuration);
        self.history.configure(configuration);
        self.notifications.configure(&before, configuration, edited);
        self.hooks.configure(configuration);
        self.group_hooks.configure(configuration, edited);
        self.peer_exchange.configure(configuration);

        self.neighbours.configure(configuration);
        self.arp_suppression.configure(configuration);
        self.move_steps.configure(runners);

        // No check may judge a half of `systole apply` without knowing of it.
        self.handle_report(open_change::report(&self.run_dir));
        self.readiness.configure(configuration, runners);
        if let Some(tasks) = &mut self.readiness_tasks {
            tasks.configure(runners);
        }

        let subjects = self.subjects();
        self.observe(|observer| observer.set_subjects(subjects));
        // The messages above need the names of the removed groups.
        self.formatter = EventFormatter::new(configuration);

        for finding in findings_of(configuration) {
            self.observe(|observer| observer.open_finding(finding));
        }
    }

    /// Lists the findings that the current configuration can have, and another one may not.
    ///
    /// The executor itself resolves those of `needs=`, `prefers=`, its monitors and failed changes.
    pub fn subjects(&self) -> BTreeSet<FindingKey> {
        let mut keys = BTreeSet::new();
        keys.extend(self.readiness.subjects(&self.configuration.borrow().core));
        keys.extend(self.group_hooks.subjects());
        keys.extend(self.notifications.subjects());
        for finding in findings_of(&self.configuration.borrow()) {
            keys.insert(finding.about);
        }
        keys
    }
}
