//! Simulated node checks (`needs=`, `prefers=`). The supervisor's monitor judges their runs, which take no
//! time.

use crate::oracle::Invariant;
use crate::world::SimWorld;
use std::iter::repeat_n;
use std::num::NonZeroU16;
use systole_config::service_options::CheckSpec;
use systole_config::service_options::node_check::{NodeCheck, NodeCheckKind};
use systole_supervisor::monitoring::NodeCheckMonitor;
use systole_types::Input;
use systole_types::node_check::CheckFailures;

const FALL: NonZeroU16 = NonZeroU16::new(3).unwrap();
const RISE: NonZeroU16 = NonZeroU16::new(2).unwrap();

/// One check on one node.
#[derive(Debug, Clone)]
pub(crate) struct SimNodeCheck {
    settings: NodeCheck,
    monitor: NodeCheckMonitor,
    /// The truth, by which the oracle judges.
    passes: bool,
    /// The monitor's verdict, which the core receives.
    counts_as_passing: bool,
}

impl SimNodeCheck {
    fn new(kind: NodeCheckKind) -> SimNodeCheck {
        SimNodeCheck {
            settings: NodeCheck {
                fall: FALL,
                rise: RISE,
                ..NodeCheck::new(kind, CheckSpec::Proc("haproxy".into()))
            },
            monitor: NodeCheckMonitor::new(Some(true), false),
            passes: true,
            counts_as_passing: true,
        }
    }

    fn run(&mut self, passed: bool) {
        if self.monitor.confirms(passed, &self.settings) {
            self.counts_as_passing = passed;
        }
    }

    /// Reverses the check's result, with one relapse just before that would count. Returns whether the verdict
    /// has followed at the last run, and no sooner.
    fn reverse(&mut self) -> bool {
        let before = self.passes;
        self.passes = !before;
        let threshold = if self.passes { RISE } else { FALL };
        let too_few = repeat_n(self.passes, usize::from(threshold.get()) - 1);

        for passed in too_few.clone().chain([before]).chain(too_few) {
            self.run(passed);
            if self.counts_as_passing != before {
                return false;
            }
        }
        self.run(self.passes);
        self.counts_as_passing == self.passes
    }
}

fn count(kinds: impl Iterator<Item = NodeCheckKind>) -> CheckFailures {
    let mut failures = CheckFailures::default();
    for kind in kinds {
        match kind {
            NodeCheckKind::Needs => failures.needs = failures.needs.saturating_add(1),
            NodeCheckKind::Prefers => failures.prefers = failures.prefers.saturating_add(1),
        }
    }
    failures
}

impl SimWorld {
    /// Makes one more check fail on a node, or repairs one.
    pub(crate) fn set_check_fault(
        &mut self,
        node: usize,
        group: usize,
        kind: NodeCheckKind,
        on: bool,
    ) {
        let checks = self.node_checks.entry((node, group)).or_default();
        let is_affected = |check: &SimNodeCheck| check.settings.kind == kind && check.passes == on;
        if on && !checks.iter().any(is_affected) {
            checks.push(SimNodeCheck::new(kind));
        }

        if let Some(check) = checks.iter_mut().find(|check| is_affected(check))
            && !check.reverse()
        {
            let text = format!(
                "{} ignores `fall=` or `rise=` of a check of group {group}",
                self.nodes[node].name
            );
            self.oracle.violate(Invariant::W4, self.now, text);
        }
        self.report_node_checks(node);
    }

    pub(crate) fn repair_node_checks(&mut self) {
        for (node, _) in std::mem::take(&mut self.node_checks).into_keys() {
            self.report_node_checks(node);
        }
    }

    fn checks_of(&self, node: usize, group: usize) -> impl Iterator<Item = &SimNodeCheck> {
        self.node_checks.get(&(node, group)).into_iter().flatten()
    }

    /// Returns the checks that really fail.
    pub(crate) fn failed_checks(&self, node: usize, group: usize) -> CheckFailures {
        let failing = self.checks_of(node, group).filter(|check| !check.passes);
        count(failing.map(|check| check.settings.kind))
    }

    /// Runs each check once in a new hands process, whose monitors know no earlier result.
    pub(crate) fn start_node_checks(&mut self, node: usize) {
        for (_, checks) in self.node_checks.range_mut((node, 0)..(node + 1, 0)) {
            for check in checks {
                check.monitor = NodeCheckMonitor::new(None, false);
                check.counts_as_passing = true;
                check.run(check.passes);
            }
        }
        self.report_node_checks(node);
    }

    /// Sends the monitors' verdicts to a node's core.
    fn report_node_checks(&mut self, node: usize) {
        for group in 0..self.plan.groups().len() {
            let settings = &self.plan.groups()[group];
            if settings.has_checks && self.nodes[node].hands_up && !self.nodes[node].legacy {
                let failing = self
                    .checks_of(node, group)
                    .filter(|check| !check.counts_as_passing);
                let failures = count(failing.map(|check| check.settings.kind));
                let reason = "a check fails on this node".to_owned();
                self.input(
                    node,
                    Input::NodeChecked {
                        group: settings.id,
                        failures,
                        reason,
                    },
                );
            }
        }
    }

    /// Checks W4 for the start of a group that the node does not hold yet.
    pub(crate) fn verify_needs_at_start(&mut self, node: usize, group: usize) {
        if self.failed_checks(node, group).needs > 0 {
            let text = format!(
                "{} starts group {group} although a `needs=` check fails",
                self.nodes[node].name
            );
            self.oracle.violate(Invariant::W4, self.now, text);
        }
    }
}
