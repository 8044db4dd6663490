//! Completes the core's status with the observer's evidence.

use crate::{Observer, ObserverEvent};
use systole_protocol::health::{VerdictInput, verdict};
use systole_protocol::time::ms;
use systole_protocol::{Finding, FindingKind};
use systole_types::readiness::{Safeguard, SafeguardCheck, SafeguardHealth};
use systole_types::{ClusterStatus, Moment};

impl Observer {
    /// Adds what is known of the clients, and the checks that the operator has accepted. Every verdict needs that.
    pub fn complete(&self, status: &mut ClusterStatus) {
        self.add_clients(status);
        for group in status.groups.iter_mut().filter(|it| !it.checks.is_empty()) {
            group.accepts_preference = self.accepts(FindingKind::Preference.of(group.label()));
        }
    }

    /// Returns the worst service probe and the standby check, for `status`.
    pub fn safeguards(&self) -> Vec<SafeguardCheck> {
        let standby = self.standby_checked_at().map(|at| self.standby_check(at));
        self.worst_probe().into_iter().chain(standby).collect()
    }

    fn standby_check(&self, checked_at: Moment) -> SafeguardCheck {
        let findings = self.findings().findings.into_iter();
        let faults = findings.filter(|finding| {
            finding.not_ready
                || finding.about.kind == FindingKind::StrayService && !finding.accepted
        });
        let fault = faults.min_by_key(|finding| finding.inconclusive);
        let result = match &fault {
            Some(finding) if !finding.inconclusive => SafeguardHealth::Failed,
            None if self.is_checked() => SafeguardHealth::Healthy,
            _ => SafeguardHealth::Unknown,
        };
        SafeguardCheck {
            safeguard: Safeguard::Standby,
            subject: format!("the standby {}", self.settings.me),
            result,
            reason: fault.map(|finding| finding.text),
            age_ms: Some(ms(self.now.since(checked_at))),
        }
    }

    /// Returns whether `systole apply`, `init` or `join` is at work.
    pub(crate) fn is_changing(&self) -> bool {
        self.findings
            .get(&FindingKind::OpenChange.into())
            .is_some_and(Finding::is_change_in_progress)
    }

    /// Gives the all-clear for a recovered safeguard, once the verdict agrees.
    pub(crate) fn report_all_clear(&mut self, status: &ClusterStatus) {
        if self.recovered.is_some()
            && verdict(VerdictInput::new(status, &self.findings(), self.wall_ms))
                .failover
                .is_ready()
        {
            self.events
                .extend(self.recovered.take().map(ObserverEvent::FailoverReady));
        }
    }
}
