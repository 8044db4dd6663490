//! Single courses of events in which a group goes on without a member.

use super::machine::{Change, Machine};
use super::node::{Node, line, maintenance};
use crate::groups::{
    Action, CheckExcuse, CheckReport, CheckResponse, Clients, Duty, EndCheck, Event, Execution,
    FailureResponse, MemberRef, MemberRepair, Procedure, SavedState, Supervisor,
};
use crate::monitoring::{CheckMonitor, FailedCheck};
use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;
use systole_types::{GroupCondition, Input, JobKind, JobOutcome, Moment};

/// Reports a check that has failed twice, after the grace period.
pub fn fail_check(
    supervisor: &mut Supervisor,
    member: MemberRef,
    is_running: bool,
) -> CheckResponse {
    let mut monitor = CheckMonitor::new(Moment(0), Duration::ZERO, Duration::ZERO);
    let report = CheckReport {
        check: FailedCheck {
            is_trusted: true,
            has_retried: true,
            uptime: None,
        },
        why: "it answers 500",
        is_user_at_work: false,
        context_switches: None,
        is_running,
    };
    supervisor.check_failed(member, &mut monitor, report, Moment(0))
}

impl Node {
    fn serving(services: &[&str]) -> Node {
        let mut node = Node::start(services, SavedState::default(), Machine::default());
        node.run(JobKind::Start);
        node.supervisor.begin_supervision(node.group);
        node
    }

    /// Runs a procedure for up to 100 s. Returns its result, and its starts, stops and pauses.
    fn play<P: Procedure>(&mut self, procedure: P) -> (Option<P::Output>, String) {
        let mut execution = Execution::new(procedure);
        let (mut now, mut reply, mut steps) = (Moment(0), None, Vec::new());
        while now < Moment::from_ms(100_000) {
            let action = match execution.advance(&mut self.supervisor, reply, now) {
                Break(action) => action,
                Continue(result) => return (Some(result), steps.join(" ")),
            };
            match (Change::of(&action, &self.supervisor), &action) {
                (Some(Change::Start(_)), _) => steps.push("start".to_owned()),
                (Some(Change::Stop(words)), _) => steps.push(format!("-{}", words[0])),
                (None, Action::Sleep(time)) => {
                    now = now + *time;
                    steps.push(time.as_secs().to_string());
                }
                (None, _) => {}
            }
            reply = Some(self.machine.perform(&action, &self.supervisor));
        }
        (None, steps.join(" "))
    }

    fn repair(&mut self, index: usize) -> String {
        assert_eq!(
            self.supervisor.duties(self.group).get(&index),
            Some(&Duty::Repair)
        );
        self.play(MemberRepair::new(self.group.member(index))).1
    }

    fn break_service(&mut self, index: usize, word: &str) -> FailureResponse {
        self.machine.running.remove(word);
        self.machine.failing_starts.insert(word.to_owned());
        self.supervisor
            .member_failed(self.group.member(index), "it has exited", Moment(0))
    }

    fn has_told_core(&mut self, is_wanted: fn(&Input) -> bool) -> bool {
        let events: Vec<_> = std::iter::from_fn(|| self.supervisor.poll_event()).collect();
        events
            .iter()
            .any(|event| matches!(event, Event::TellCore(input) if is_wanted(input)))
    }

    fn has_suggested_move(&mut self) -> bool {
        self.has_told_core(|input| matches!(input, Input::StillFailing { .. }))
    }
}

/// Starts a group whose `worker` fails to start, on the last node that could run it.
fn last_resort(services: &[&str]) -> (Node, JobOutcome) {
    let mut node = Node::start(services, SavedState::default(), Machine::default());
    node.machine.failing_starts.insert("worker".to_owned());
    node.is_last_resort = true;
    let outcome = node.run(JobKind::Start);
    (node, outcome)
}

#[test]
fn web_server_keeps_running_while_a_later_service_is_retried() {
    let (mut node, outcome) = last_resort(&["nginx", "worker", "cron"]);
    assert_eq!(outcome, JobOutcome::Done);
    assert!(node.machine.running.contains("nginx") && !node.machine.running.contains("cron"));
    assert_eq!(node.supervisor.monitored_members(node.group), [1]);

    node.supervisor.begin_supervision(node.group);
    assert!(!node.supervisor.duties(node.group).contains_key(&3));
    node.machine.failing_starts.clear();
    assert_eq!(node.repair(2), "-cron -worker start");
    assert_eq!(node.repair(3), "start");
    assert_eq!(node.supervisor.monitored_members(node.group), [1, 2, 3]);
}

#[test]
fn database_keeps_running_without_a_worker_but_not_without_its_application() {
    let (node, outcome) = last_resort(&["postgresql-replica", "worker"]);
    assert_eq!(outcome, JobOutcome::Done);
    assert!(node.machine.running.contains("postgresql-replica"));

    let (_, outcome) = last_resort(&["postgresql-replica", "worker", "checked"]);
    assert!(matches!(outcome, JobOutcome::Failed { .. }));
}

#[test]
fn group_that_cannot_serve_without_the_failed_service_is_rolled_back() {
    for services in [
        &["worker", "nginx"][..],
        &["app", "worker"],
        &["haproxy", "worker", "nginx"],
        &["nginx", "worker", "filesystem"],
    ] {
        let (node, outcome) = last_resort(services);
        assert!(matches!(outcome, JobOutcome::Failed { .. }), "{services:?}");
        assert!(node.machine.running.is_empty(), "{services:?}");
    }
}

#[test]
fn crash_is_repaired_here_only_soon_after_a_last_resort_start() {
    for (is_last_resort, after_ms, expected) in [
        (true, 19_000, FailureResponse::Repair),
        (true, 20_000, FailureResponse::TellCore),
        (false, 1_000, FailureResponse::TellCore),
    ] {
        let mut node = Node::start(
            &["nginx", "worker"],
            SavedState::default(),
            Machine::default(),
        );
        node.is_last_resort = is_last_resort;
        node.run(JobKind::Start);

        let worker = node.group.member(2);
        let response =
            node.supervisor
                .member_failed(worker, "it has exited", Moment::from_ms(after_ms));
        assert_eq!(response, expected, "{is_last_resort} {after_ms}");
    }
}

fn broken_worker() -> Node {
    let mut node = Node::serving(&["worker-unit", "nginx@unit"]);
    node.supervisor
        .record_clients(node.group.member(1), Clients::None);
    assert_eq!(
        node.break_service(1, "worker-unit"),
        FailureResponse::Repair
    );
    node
}

#[test]
fn worker_is_retried_with_a_growing_pause_and_moves_the_group_only_if_the_site_fails() {
    for has_broken_backend in [false, true] {
        let mut node = broken_worker();
        node.machine.has_broken_backend = has_broken_backend;
        assert_eq!(
            node.repair(1),
            "start 1 start 2 start 4 start 8 start 16 start 30 start 30 start 30"
        );
        assert_eq!(node.has_suggested_move(), has_broken_backend);
    }
}

#[test]
fn next_daemon_continues_a_repair_without_a_job() {
    let node = broken_worker();
    let mut node = Node::start(
        &["worker-unit", "nginx@unit"],
        node.supervisor.saved_state(),
        node.machine,
    );
    assert_eq!(
        node.run(JobKind::Inspect),
        JobOutcome::Found(GroupCondition::Lasts { for_s: 10 })
    );

    node.supervisor.begin_supervision(node.group);
    node.machine.failing_starts.clear();
    assert_eq!(node.repair(1), "start");
}

#[test]
fn service_with_a_socket_or_a_check_is_left_to_the_core() {
    for (word, seen) in [
        ("unit", &[][..]),
        ("unit", &[Clients::Some, Clients::None]),
        ("checked-unit", &[Clients::None]),
    ] {
        let mut node = Node::serving(&["nginx@unit", word]);
        for clients in seen {
            node.supervisor
                .record_clients(node.group.member(2), *clients);
        }
        assert_eq!(node.break_service(2, word), FailureResponse::TellCore);
    }
}

#[test]
fn web_server_that_is_still_down_after_the_job_for_another_member_goes_to_the_core() {
    let mut node = Node::serving(&["nginx@unit", "unit"]);
    assert_eq!(node.break_service(2, "unit"), FailureResponse::TellCore);
    assert_eq!(node.break_service(1, "nginx@unit"), FailureResponse::Repair);
    node.machine.failing_starts.remove("unit");
    assert_eq!(node.run(JobKind::Start), JobOutcome::Done);

    node.supervisor.begin_supervision(node.group);
    node.repair(1);
    assert!(node.has_told_core(|input| matches!(input, Input::ResourceFailed { .. })));
    assert!(matches!(
        node.run(JobKind::Start),
        JobOutcome::Failed { .. }
    ));
}

#[test]
fn check_that_a_restart_has_not_cured_asks_for_a_move_unless_the_process_is_gone() {
    let mut node = Node::serving(&["checked-unit"]);
    let member = node.group.member(1);
    assert_eq!(
        fail_check(&mut node.supervisor, member, true),
        CheckResponse::Failed
    );
    assert!(!node.has_suggested_move());

    assert_eq!(
        fail_check(&mut node.supervisor, member, true),
        CheckResponse::Excused(CheckExcuse::RestartDidNotHelp)
    );
    assert!(node.has_suggested_move());
    assert_eq!(
        fail_check(&mut node.supervisor, member, false),
        CheckResponse::Failed
    );

    node.supervisor.check_passed(member);
    assert_eq!(
        fail_check(&mut node.supervisor, member, true),
        CheckResponse::Failed
    );
}

#[test]
fn application_is_not_restarted_for_its_check_while_the_database_recovers() {
    let mut node = Node::serving(&["mariadb-replica", "checked-unit"]);
    node.break_service(1, "mariadb-replica");
    let response = fail_check(&mut node.supervisor, node.group.member(2), true);
    assert_eq!(
        response,
        CheckResponse::Excused(CheckExcuse::OtherMemberIsDown)
    );
}

#[test]
fn database_keeps_running_while_a_failed_replacement_is_rolled_back() {
    let before = ["mariadb-replica", "app", "nginx@unit"];
    let mut node = Node::serving(&before);
    node.is_last_resort = true;
    node.machine.failing_starts.insert("typo".to_owned());

    for (services, has_failed) in [
        (["mariadb-replica", "typo", "nginx@unit"], true),
        (before, false),
    ] {
        node.reload(&[line(&services)]);
        node.run(JobKind::Inspect);
        node.run_disturbed(JobKind::Start, |_, _, machine| {
            assert!(machine.running.contains("mariadb-replica"));
        });
        assert_eq!(
            node.supervisor.failed_changes().len(),
            usize::from(has_failed)
        );
    }
    assert_eq!(node.machine.running.len(), 4);
}

#[test]
fn repair_starts_nothing_once_maintenance_has_begun() {
    let (mut node, _) = last_resort(&["nginx", "worker"]);
    node.machine.failing_starts.clear();

    let mut repair = Execution::new(MemberRepair::new(node.group.member(2)));
    let mut reply = None;
    while let Break(action) = repair.advance(&mut node.supervisor, reply, Moment(0)) {
        match action {
            Action::StopService(_) => node.supervisor.set_maintenance(maintenance()),
            Action::Sleep(_) => break,
            _ => {}
        }
        reply = Some(node.machine.perform(&action, &node.supervisor));
    }
    assert!(!node.supervisor.may_act(node.group, Moment(0)));
    assert!(!node.machine.running.contains("worker"));
}

#[test]
fn maintenance_promotes_only_a_restarted_database_on_the_rightful_primary() {
    const DATABASE: &str = "postgresql-replica";
    for (is_restarted, may_promote) in [(true, true), (true, false), (false, true)] {
        let mut node = Node::serving(&[DATABASE, "unit"]);
        node.supervisor.set_maintenance(maintenance());
        node.machine.running.remove(DATABASE);
        node.machine.running.remove("unit");
        node.machine
            .read_only
            .extend(is_restarted.then(|| DATABASE.to_owned()));

        node.may_promote = may_promote;
        node.run(JobKind::Inspect);
        assert_eq!(
            node.machine.running.contains(DATABASE),
            is_restarted && may_promote
        );
        assert!(!node.machine.running.contains("unit"));
    }
}

#[test]
fn group_has_not_ended_while_a_removed_service_runs() {
    let mut node = Node::serving(&["app", "worker"]);
    node.machine.failing_stops.insert("worker".to_owned());
    node.reload(&[line(&["app"])]);
    assert!(matches!(node.run(JobKind::Stop), JobOutcome::Stuck { .. }));
    assert_eq!(node.play(EndCheck::new(node.group)).0, Some(false));

    node.machine.running.clear();
    assert_eq!(node.play(EndCheck::new(node.group)).0, Some(true));
}
