//! Measures the time in which a running group answers no probe at all.

use super::ServiceAddress;
use crate::incidents::{InterruptionKind, ServiceInterruption};
use std::time::Duration;
use systole_types::readiness::service::{MISSES, ServiceResponse, ServiceTarget};
use systole_types::{Moment, NodeName};

/// A time in which no port of an address has answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// The key of the group, and its name in reports.
    pub key: String,
    pub label: String,
    pub length: Duration,
}

impl Outage {
    pub(crate) fn as_interruption(&self, kind: InterruptionKind) -> ServiceInterruption {
        ServiceInterruption {
            key: self.key.clone(),
            service: self.label.clone(),
            length: self.length,
            kind,
        }
    }
}

impl ServiceAddress {
    /// Follows the confirmed results on the active node, and returns an outage that has just ended.
    pub(crate) fn take_outage(
        &mut self,
        now: Moment,
        me: &NodeName,
        round: Duration,
    ) -> Option<Outage> {
        let is_answering = self.is_any_port_answering();
        let outage = self.open_outage(now);
        let run = self.run.as_mut().filter(|run| run.active == *me)?;
        if is_answering != Some(false) {
            run.unreachable_since = None;
            return is_answering.and(outage);
        }

        if run.unreachable_since.is_none() {
            // The first probe failed this long before the failure was confirmed.
            let confirmation = round / 2 * (MISSES - 1);
            run.unreachable_since =
                Some(Moment::default() + now.since(Moment::default() + confirmation));
            // The next round looks for the listeners.
            self.due = 0;
        }
        None
    }

    /// Returns the outage that has not ended, with its length so far.
    pub(crate) fn open_outage(&self, now: Moment) -> Option<Outage> {
        let since = self.run.as_ref()?.unreachable_since?;
        Some(Outage {
            key: self.key.clone(),
            label: self.label.clone(),
            length: now.since(since),
        })
    }

    /// Returns whether two machines agree that no port serves. A firewall may bar a single prober, as fail2ban does.
    pub(crate) fn is_unserved(&self) -> bool {
        let Some(run) = self
            .run
            .as_ref()
            .filter(|run| run.unreachable_since.is_some())
        else {
            return false;
        };
        run.has_no_listener
            || self.is_dead_for_witness() && self.is_any_port_answering_standbys() == Some(false)
    }

    /// Returns `None` if no prober can tell. The witness outweighs the standbys.
    fn is_any_port_answering(&self) -> Option<bool> {
        if self.run.as_ref()?.witness.is_some() && !self.witnessed.is_empty() {
            return Some(!self.answering_witness().is_empty());
        }

        self.is_any_port_answering_standbys()
    }

    fn is_any_port_answering_standbys(&self) -> Option<bool> {
        let mut is_answering = None;
        for (_, view) in self.views() {
            let is_silent = (ServiceTarget::Address, ServiceResponse::Silent);
            if view.neighbour.is_none() && view.results.contains(&is_silent) {
                // That standby reaches no host at all.
                continue;
            }
            for &(target, response) in &view.results {
                if target.port().is_none() || !self.has_answered(target) {
                    continue;
                }
                if response == ServiceResponse::Open {
                    return Some(true);
                }
                if response.is_failure() {
                    is_answering = Some(false);
                }
            }
        }
        is_answering
    }
}
