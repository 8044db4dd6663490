//! Runs `needs=` and `prefers=` as health checks. The core gets their combined result, and each
//! failure is a finding.

use super::ChangeFilter;
use super::states::{CheckState, CheckStates};
use crate::agent::process::{ProcessLock, ProgramCall};
use crate::monitor::{HealthCheckError, ServiceHealthCheck, run_check, run_program};
use crate::task::{Locked, Task};
use crate::work::TaskReport;
use std::collections::BTreeMap;
use std::path::Path;
use systole_config::Configuration;
use systole_config::service_options::CheckSpec;
use systole_config::service_options::node_check::{NodeCheck, NodeCheckKind};
use systole_protocol::{Finding, FindingKind};
use systole_types::node_check::CheckFailures;
use systole_types::{GroupSettings, Input};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep};

/// Starts one task for each distinct check, so that a slow one does not delay the others. Groups
/// share the runs of a check: two copies of a script that lists processes would find each other.
pub(super) fn start(
    configuration: &Configuration,
    run_dir: Option<&Path>,
    reports: &UnboundedSender<TaskReport>,
) -> Vec<Task> {
    let me = &configuration.core.me;
    let states = Locked::new(CheckStates::open(run_dir));
    let mut distinct: Vec<(&NodeCheck, Vec<Subscriber>)> = Vec::new();
    for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
        if !settings.has_checks {
            continue;
        }
        // A node that never runs the group need not have its programs.
        let checks = group
            .checks
            .iter()
            .enumerate()
            .filter(|(_, check)| settings.nodes.contains(me) && check.run.is_on(me));
        let results = Locked::new(GroupResults {
            group: settings.clone(),
            count: checks.clone().count(),
            latest: BTreeMap::new(),
            reports: reports.clone(),
        });
        results.lock().report_to_core();

        for (index, check) in checks {
            let inherited = states.lock().inherited(check);
            let subscriber = Subscriber {
                index,
                check: check.clone(),
                debounce: Debounce {
                    passing: inherited.as_ref().map(|state| state.failure.is_none()),
                    streak: 0,
                },
                inherited,
                states: states.clone(),
                changes: ChangeFilter::default(),
                results: results.clone(),
            };
            match distinct
                .iter_mut()
                .find(|(other, _)| other.runs_like(check))
            {
                Some((_, subscribers)) => subscribers.push(subscriber),
                None => distinct.push((check, vec![subscriber])),
            }
        }
    }
    distinct
        .into_iter()
        .map(|(check, subscribers)| Task::spawn(repeat(check.clone(), subscribers)))
        .collect()
}

/// Runs a check once, outside the daemon. Returns the reason if it fails.
pub async fn failure_of(check: &NodeCheck) -> Option<String> {
    judge(check, run(check, &ProcessLock::default()).await.as_ref())
}

async fn run(check: &NodeCheck, lock: &ProcessLock) -> Option<HealthCheckError> {
    if let CheckSpec::Cmd(path) = &check.check {
        let arguments = check.run.arguments.as_deref().unwrap_or_default();
        let call = ProgramCall {
            user: check.run.user.clone(),
            ..ProgramCall::plain(path.clone(), arguments, check.timeout)
        };
        return run_program(call, lock).await.err();
    }
    // The parser rejects the only kind that has no health check.
    let health_check = ServiceHealthCheck::of(&check.check, check.expect.as_ref())?;
    run_check(&health_check, check.timeout, lock).await
}

/// Applies `fail-on=` and `invert=` to the result of a run. Returns the reason if the check fails.
fn judge(check: &NodeCheck, error: Option<&HealthCheckError>) -> Option<String> {
    let counts = |error: &&HealthCheckError| match (check.fail_on, error) {
        (None, _) => true,
        (Some(status), HealthCheckError::Exit(exit)) => exit.code() == Some(status.get().into()),
        (Some(_), _) => false,
    };
    if let Some(HealthCheckError::Call(error)) = error
        && error.is_absent()
    {
        return Some(error.to_string());
    }
    match (error.filter(counts), check.invert) {
        (Some(error), false) => Some(error.to_string()),
        (None, true) => Some(format!("{} succeeds, and has `invert=yes`", check.check)),
        _ => None,
    }
}

async fn repeat(check: NodeCheck, mut subscribers: Vec<Subscriber>) {
    let lock = ProcessLock::default();
    loop {
        let started = Instant::now();
        let error = run(&check, &lock).await;
        // A timeout during a stall of this node is not reported as an error, but it is no success
        // either.
        let stalled = error.is_none() && started.elapsed() > check.timeout;
        if !stalled {
            for subscriber in &mut subscribers {
                subscriber.accept(error.as_ref());
            }
        }
        sleep(check.every.saturating_sub(started.elapsed())).await;
    }
}

/// One line of one group that uses the runs of a check.
struct Subscriber {
    index: usize,
    check: NodeCheck,
    debounce: Debounce,
    /// The state before a reload, which is reported if the first result does not yet replace it.
    inherited: Option<CheckState>,
    states: Locked<CheckStates>,
    changes: ChangeFilter<bool>,
    results: Locked<GroupResults>,
}

impl Subscriber {
    fn accept(&mut self, error: Option<&HealthCheckError>) {
        let failure = judge(&self.check, error);
        let inherited = self.inherited.take();
        if self.debounce.confirms(failure.is_none(), &self.check) {
            self.report(failure);
        } else if let Some(state) = inherited {
            self.report(state.failure);
        }
    }

    fn report(&mut self, failure: Option<String>) {
        let passed = failure.is_none();
        let Some(output) = self.changes.accept(passed, &failure.unwrap_or_default()) else {
            return;
        };
        let failure = (!passed).then_some(output);
        self.results
            .lock()
            .record(self.index, &self.check, failure.clone());

        let check = self.check.clone();
        self.states.lock().save(CheckState { check, failure });
    }
}

/// Applies `fall=` and `rise=`. Without an earlier state, the first result counts at once.
#[derive(Debug, Default)]
struct Debounce {
    passing: Option<bool>,
    /// The number of consecutive results that contradict `passing`.
    streak: u16,
}

impl Debounce {
    /// Adds a result, and returns whether the state of the check agrees with it afterwards.
    fn confirms(&mut self, passed: bool, check: &NodeCheck) -> bool {
        let required = if passed { check.rise } else { check.fall };
        self.streak += 1;
        if self.passing == Some(!passed) && self.streak < required.get() {
            return false;
        }
        *self = Debounce {
            passing: Some(passed),
            streak: 0,
        };
        true
    }
}

/// A failure. The most serious kind sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FailedCheck {
    kind: NodeCheckKind,
    reason: String,
    weight: u16,
}

/// The results of all checks of one group.
struct GroupResults {
    group: GroupSettings,
    count: usize,
    /// The failure, if any, of each check that has run, by its index.
    latest: BTreeMap<usize, Option<FailedCheck>>,
    reports: UnboundedSender<TaskReport>,
}

impl GroupResults {
    fn record(&mut self, index: usize, check: &NodeCheck, error: Option<String>) {
        let label = self.group.label();
        let key = FindingKind::NodeCheck.of(format!("{} of {label}", index + 1));
        let reason = error.map(|error| {
            format!(
                "a `{}=` check fails on this node: {error}",
                check.kind.name()
            )
        });
        self.send(match &reason {
            Some(reason) => TaskReport::Found(Finding {
                group: Some(self.group.key.clone()),
                ..Finding::new(key, format!("{label}: {reason}"))
            }),
            None => TaskReport::Resolved(key),
        });
        let failure = reason.map(|reason| FailedCheck {
            kind: check.kind,
            reason,
            weight: check.weight.map_or(1, u16::from),
        });
        self.latest.insert(index, failure);
        self.report_to_core();
    }

    /// Reports the combined result, unless it depends on a check that has not run yet.
    fn report_to_core(&self) {
        let failing = || self.latest.values().flatten();
        let of_kind = |kind| failing().filter(move |failure| failure.kind == kind);
        let count = |kind| u8::try_from(of_kind(kind).count()).unwrap_or(u8::MAX);
        let prefers = count(NodeCheckKind::Prefers);
        let weight: u16 = of_kind(NodeCheckKind::Prefers)
            .map(|failure| failure.weight)
            .sum();
        let failures = CheckFailures {
            needs: count(NodeCheckKind::Needs),
            prefers,
            weight: (weight != u16::from(prefers)).then_some(weight),
        };
        if self.latest.len() == self.count || failures.needs > 0 {
            let reason = failing()
                .min()
                .map(|failure| failure.reason.clone())
                .unwrap_or_default();
            self.send(TaskReport::Input(Input::NodeChecked {
                group: self.group.id,
                failures,
                reason,
            }));
        }
    }

    fn send(&self, report: TaskReport) {
        // Sending fails only after the main loop has exited.
        let _ = self.reports.send(report);
    }
}

#[cfg(test)]
mod tests {
    //! Tests of `fall=`, `rise=` and the combination of several checks.
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::{address, configuration};

    fn check(kind: NodeCheckKind) -> NodeCheck {
        NodeCheck::new(kind, CheckSpec::Proc("haproxy".into()))
    }

    #[test]
    fn only_consecutive_results_change_the_state() {
        let check = NodeCheck {
            fall: 3.try_into().unwrap(),
            rise: 2.try_into().unwrap(),
            ..check(NodeCheckKind::Needs)
        };
        for (results, expected) in [("+--+---+-++", "++++++----+"), ("-++", "--+")] {
            let mut debounce = Debounce::default();
            let state = |result| {
                if debounce.confirms(result == '+', &check) == (result == '+') {
                    '+'
                } else {
                    '-'
                }
            };
            assert_eq!(results.chars().map(state).collect::<String>(), expected);
        }
    }

    #[test]
    fn core_gets_no_success_until_every_check_has_run() {
        let group = configuration(vec![vec![address("10.9.0.5/24/left")]])
            .core
            .groups
            .remove(0);
        let (reports, mut received) = tokio::sync::mpsc::unbounded_channel();
        let mut results = GroupResults {
            group,
            count: 2,
            latest: BTreeMap::new(),
            reports,
        };
        let mut record = |index, kind, error: Option<&str>| {
            results.record(index, &check(kind), error.map(str::to_owned));
            assert_eq!(
                matches!(received.try_recv(), Ok(TaskReport::Found(_))),
                error.is_some()
            );
            let Ok(TaskReport::Input(Input::NodeChecked {
                failures, reason, ..
            })) = received.try_recv()
            else {
                return None;
            };
            Some(format!("{} {} {reason}", failures.needs, failures.prefers))
        };
        assert_eq!(record(0, NodeCheckKind::Prefers, Some("slow")), None);
        assert_eq!(
            record(1, NodeCheckKind::Needs, Some("down")).unwrap(),
            "1 1 a `needs=` check fails on this node: down"
        );
        assert_eq!(
            record(1, NodeCheckKind::Needs, None).unwrap(),
            "0 1 a `prefers=` check fails on this node: slow"
        );
    }
}
