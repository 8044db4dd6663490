//! Describes a unit to the [`UnitMonitor`], and puts the faults that it finds into words.

use super::SystemdUnit;
use super::snapshot::UnitSnapshot;
use super::tree::UnitTree;
use systole_supervisor::monitoring::{
    ObservedTree, ObservedUnit, UnitFault, UnitFaultKind, UnitMonitor,
};

impl UnitTree {
    /// Returns what the supervisor needs to know about the unit and its workers.
    pub fn observed(&self) -> ObservedTree {
        ObservedTree {
            unit: observed(&self.unit),
            workers: self.workers.iter().map(|it| observed(&it.unit)).collect(),
            status: self.state(),
        }
    }
}

fn observed(unit: &UnitSnapshot) -> ObservedUnit {
    ObservedUnit {
        name: unit.name.clone(),
        activity: unit.activity,
        transition: unit.is_in_transition().then(|| unit.state.clone()),
        is_endless: unit.endless,
        has_job: unit.has_job,
        is_oneshot: unit.oneshot,
        awaits_restart: unit.awaits_restart(),
        has_bad_result: !matches!(unit.result.as_str(), "success" | ""),
        restarts: unit.restarts,
    }
}

impl SystemdUnit {
    /// Shows the units to the monitor, and returns the reason if the service has failed.
    pub(super) fn failure(&self, tree: &UnitTree, monitor: &mut UnitMonitor) -> Option<String> {
        let fault =
            monitor.observe(self.clock.now(), &tree.observed(), &mut self.crashes.lock())?;
        if matches!(fault.kind, UnitFaultKind::Hung { .. }) {
            self.hung.lock().insert(fault.unit.clone());
        }
        Some(self.describe(&fault, tree))
    }

    fn describe(&self, fault: &UnitFault, tree: &UnitTree) -> String {
        let unit = tree.units().find(|unit| unit.name == fault.unit);
        let unit = unit.unwrap_or(&tree.unit);
        // haresources may name the unit by an alias.
        let name = if unit.name == tree.unit.name {
            &self.name
        } else {
            &unit.name
        };

        let what = match fault.kind {
            UnitFaultKind::Exited => return unit.describe_exit(name),
            UnitFaultKind::NoProcesses => "has no processes left".to_owned(),
            UnitFaultKind::NotRestarted { limit } => format!(
                "exited, and systemd has not restarted it within {} s",
                limit.as_secs()
            ),
            UnitFaultKind::Hung { limit } => format!(
                "has been {} for {} s, which Systole did not request",
                unit.state,
                limit.as_secs()
            ),
            UnitFaultKind::KeepsExiting { count, within } => format!(
                "keeps exiting: systemd restarted it {count} times within {} min",
                within.as_secs().div_ceil(60)
            ),
        };
        format!("{name} {what} (see: systemctl status {name})")
    }
}
