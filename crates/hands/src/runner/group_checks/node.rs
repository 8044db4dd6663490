//! Runs `needs=` and `prefers=` as health checks. The core gets their combined result, and each
//! failure is a finding.

use super::ChangeFilter;
use super::states::{CheckState, CheckStates};
use std::collections::BTreeMap;
use std::path::Path;
use systole_config::Configuration;
use systole_config::service_options::CheckSpec;
use systole_config::service_options::node_check::{NodeCheck, NodeCheckKind};
use systole_drivers::probe::health_check::{
    HealthCheckError, ServiceHealthCheck, run_check, run_program,
};
use systole_drivers::process::{ProcessLock, ProgramCall};
use systole_drivers::reports::TaskReport;
use systole_drivers::task::{Locked, Task};
use systole_protocol::{FindingKey, FindingKind};
use systole_supervisor::groups::Supervisor;
use systole_supervisor::monitoring::NodeCheckMonitor;
use systole_types::node_check::CheckFailures;
use systole_types::{GroupId, Input};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep};

/// Runs one task for each distinct check, so that a slow one does not delay the others. Groups share
/// the runs of a check: two copies of a script that lists processes would find each other.
#[derive(Debug)]
pub(super) struct NodeChecks {
    groups: BTreeMap<GroupId, CheckedGroup>,
    runs: Vec<RepeatedCheck>,
    states: Locked<CheckStates>,
    supervisor: Locked<Supervisor>,
    /// The next configuration comes from a reload.
    is_configured: bool,
    reports: UnboundedSender<TaskReport>,
}

/// The checks of one group that run on this node, by their index in the group.
#[derive(Debug, PartialEq)]
struct CheckedGroup {
    key: String,
    label: String,
    checks: BTreeMap<usize, NodeCheck>,
    /// `#@ accept` covers its `prefers=` checks. Their failures still decide where it runs.
    accepts_preference: bool,
}

impl CheckedGroup {
    fn finding_key(&self, index: usize) -> FindingKey {
        finding_key(&self.label, index)
    }
}

fn finding_key(label: &str, index: usize) -> FindingKey {
    FindingKind::NodeCheck.of(format!("{} of {label}", index + 1))
}

#[derive(Debug)]
struct RepeatedCheck {
    check: NodeCheck,
    audience: Locked<Audience>,
    _task: Task,
}

/// The lines that use the runs of one check.
#[derive(Debug, Default)]
struct Audience {
    subscribers: Vec<Subscriber>,
    /// The result of the last run, for a line that a reload adds.
    latest: Option<Result<(), HealthCheckError>>,
}

impl NodeChecks {
    pub(super) fn new(
        run_dir: Option<&Path>,
        supervisor: Locked<Supervisor>,
        reports: UnboundedSender<TaskReport>,
    ) -> NodeChecks {
        NodeChecks {
            groups: BTreeMap::new(),
            runs: Vec::new(),
            states: Locked::new(CheckStates::open(run_dir)),
            supervisor,
            is_configured: false,
            reports,
        }
    }

    /// Replaces the subscribers of the groups whose checks have changed.
    pub(super) fn configure(&mut self, configuration: &Configuration) {
        let groups = checked_groups(configuration);
        let before = std::mem::take(&mut self.groups);
        for run in &self.runs {
            let subscribers = &mut run.audience.lock().subscribers;
            subscribers.retain(|it| groups.get(&it.group) == before.get(&it.group));
        }
        for (id, old) in &before {
            self.resolve_removed(old, groups.get(id));
        }

        for (id, group) in &groups {
            if before.get(id) != Some(group) {
                self.subscribe(*id, group);
            }
        }
        self.runs
            .retain(|run| !run.audience.lock().subscribers.is_empty());

        let in_use = |check: &NodeCheck| {
            groups
                .values()
                .any(|it| it.checks.values().any(|it| it == check))
        };
        self.states.lock().retain(in_use);
        self.groups = groups;
        self.is_configured = true;
    }

    /// Resolves the findings that no check of the `new` definition will report on.
    fn resolve_removed(&self, old: &CheckedGroup, new: Option<&CheckedGroup>) {
        for index in old.checks.keys() {
            let continues =
                new.is_some_and(|new| new.label == old.label && new.checks.contains_key(index));
            if !continues {
                let _ = self
                    .reports
                    .send(TaskReport::finding(old.finding_key(*index), None));
            }
        }
    }

    fn subscribe(&mut self, id: GroupId, group: &CheckedGroup) {
        let results = Locked::new(GroupResults {
            id,
            key: group.key.clone(),
            label: group.label.clone(),
            count: group.checks.len(),
            accepts_preference: group.accepts_preference,
            latest: BTreeMap::new(),
            reports: self.reports.clone(),
        });
        results.lock().report_to_core();

        for (index, check) in &group.checks {
            let inherited = self.states.lock().known(check);
            let state = match &inherited {
                Some(known) => {
                    NodeCheckMonitor::new(Some(known.failure.is_none()), known.is_unproven)
                }
                None => NodeCheckMonitor::new(None, self.is_configured),
            };
            let mut subscriber = Subscriber {
                group: id,
                index: *index,
                check: check.clone(),
                state,
                supervisor: self.supervisor.clone(),
                inherited,
                states: self.states.clone(),
                changes: ChangeFilter::default(),
                results: results.clone(),
            };

            let audience = self.audience_of(check);
            let mut audience = audience.lock();
            if let Some(latest) = &audience.latest {
                subscriber.accept(latest.as_ref().err());
            }
            audience.subscribers.push(subscriber);
        }
    }

    /// Starts repeating the check, unless one that runs like it is repeated already.
    fn audience_of(&mut self, check: &NodeCheck) -> Locked<Audience> {
        if let Some(run) = self.runs.iter().find(|run| run.check.runs_like(check)) {
            return run.audience.clone();
        }

        let audience = Locked::<Audience>::default();
        self.runs.push(RepeatedCheck {
            check: check.clone(),
            audience: audience.clone(),
            _task: Task::spawn(repeat(check.clone(), audience.clone())),
        });
        audience
    }
}

fn checked_groups(configuration: &Configuration) -> BTreeMap<GroupId, CheckedGroup> {
    let me = &configuration.core.me;
    let mut all = BTreeMap::new();
    for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
        if !settings.has_checks {
            continue;
        }

        // A node that never runs the group need not have its programs.
        let mut checks = BTreeMap::new();
        for (index, check) in group.checks.iter().enumerate() {
            if settings.nodes.contains(me) && check.run.is_on(me) {
                checks.insert(index, check.clone());
            }
        }
        let checked = CheckedGroup {
            key: settings.key.clone(),
            label: settings.label().to_owned(),
            checks,
            accepts_preference: FindingKind::Preference
                .of(settings.label())
                .is_accepted(&configuration.accepted),
        };
        all.insert(group.id, checked);
    }
    all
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

async fn repeat(check: NodeCheck, audience: Locked<Audience>) {
    let lock = ProcessLock::default();
    loop {
        let started = Instant::now();
        let error = run(&check, &lock).await;
        // A timeout during a stall of this node is not reported as an error, but it is no success
        // either.
        let stalled = error.is_none() && started.elapsed() > check.timeout;
        if !stalled {
            let mut audience = audience.lock();
            for subscriber in &mut audience.subscribers {
                subscriber.accept(error.as_ref());
            }
            audience.latest = Some(error.map_or(Ok(()), Err));
        }
        sleep(check.every.saturating_sub(started.elapsed())).await;
    }
}

/// One line of one group that uses the runs of a check.
#[derive(Debug)]
struct Subscriber {
    group: GroupId,
    index: usize,
    check: NodeCheck,
    state: NodeCheckMonitor,
    supervisor: Locked<Supervisor>,
    /// The state before a reload or restart, which is reported if the first result does not yet replace it.
    inherited: Option<CheckState>,
    states: Locked<CheckStates>,
    /// Whether the check passes, and how its failure counts.
    changes: ChangeFilter<(bool, NodeCheckKind)>,
    results: Locked<GroupResults>,
}

impl Subscriber {
    fn accept(&mut self, error: Option<&HealthCheckError>) {
        let failure = judge(&self.check, error);
        let inherited = self.inherited.take();
        if self.state.confirms(failure.is_none(), &self.check) {
            self.report(failure);
        } else if let Some(state) = inherited {
            self.report(state.failure);
        }
    }

    fn report(&mut self, failure: Option<String>) {
        let passed = failure.is_none();
        let is_active_node = self.supervisor.lock().runs_here(self.group);
        let kind = self.state.weighs_as(&self.check, is_active_node);
        let Some(output) = self
            .changes
            .accept((passed, kind), &failure.unwrap_or_default())
        else {
            return;
        };
        let failure = (!passed).then_some(output);
        self.results
            .lock()
            .record(self.index, &self.check, kind, failure.clone());

        let check = self.check.clone();
        self.states.lock().save(CheckState {
            check,
            failure,
            is_unproven: self.state.is_unproven(),
        });
    }
}

/// A failure. The most serious kind sorts first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FailedCheck {
    kind: NodeCheckKind,
    reason: String,
    weight: u16,
}

/// The results of all checks of one group.
#[derive(Debug)]
struct GroupResults {
    id: GroupId,
    key: String,
    label: String,
    count: usize,
    accepts_preference: bool,
    /// The failure, if any, of each check that has run, by its index.
    latest: BTreeMap<usize, Option<FailedCheck>>,
    reports: UnboundedSender<TaskReport>,
}

impl GroupResults {
    /// Records a result, whose failure counts as one of this `kind`.
    fn record(
        &mut self,
        index: usize,
        check: &NodeCheck,
        kind: NodeCheckKind,
        error: Option<String>,
    ) {
        let label = &self.label;
        let key = finding_key(label, index);
        let leniency = if kind == check.kind {
            ""
        } else {
            ". It is new, and stops nothing until it has passed once"
        };
        let reason = error.map(|error| {
            format!(
                "a `{}=` check fails on this node: {error}{leniency}",
                check.kind.name()
            )
        });
        let is_accepted = self.accepts_preference && check.kind == NodeCheckKind::Prefers;
        let text = reason
            .as_ref()
            .filter(|_| !is_accepted)
            .map(|reason| format!("{label}: {reason}"));
        self.send(TaskReport::group_problem(key, &self.key, text));
        let failure = reason.map(|reason| FailedCheck {
            kind,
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
                group: self.id,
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
    //! Tests of the combination of several checks.
    #![allow(clippy::unwrap_used)]
    use super::*;
    use systole_drivers::testing::{address, configuration};

    fn check(kind: NodeCheckKind) -> NodeCheck {
        NodeCheck::new(kind, CheckSpec::Proc("haproxy".into()))
    }

    #[test]
    fn core_gets_no_success_until_every_check_has_run() {
        let group = configuration(vec![vec![address("10.9.0.5/24/left")]])
            .core
            .groups
            .remove(0);
        let (reports, mut received) = tokio::sync::mpsc::unbounded_channel();
        let mut results = GroupResults {
            id: group.id,
            label: group.label().to_owned(),
            key: group.key,
            count: 2,
            accepts_preference: false,
            latest: BTreeMap::new(),
            reports,
        };
        let mut record = |index, kind, error: Option<&str>| {
            results.record(index, &check(kind), kind, error.map(str::to_owned));
            assert_eq!(
                matches!(received.try_recv(), Ok(TaskReport::Findings(_, all)) if !all.is_empty()),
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
