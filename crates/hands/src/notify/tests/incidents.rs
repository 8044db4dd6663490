//! Tests which notifications a pair sends, with the real delays in virtual time.

use super::*;
use std::collections::BTreeMap;
use systole_observer::incidents::incident::IncidentTiming;
use systole_observer::incidents::outage::ClientAnswer;
use systole_observer::incidents::tracker::{Currency, DaemonStart, IncidentTracker};
use systole_observer::incidents::{InterruptionKind, ReportedEvent, ServiceInterruption};
use systole_protocol::{DrillReport, FindingKind};
use systole_types::api::cause::{GroupCause, StartCause, StopCause};

const TIMING: IncidentTiming = IncidentTiming {
    grace_ms: 10_000,
    settle_ms: 15_000,
    head_start_ms: 15_000,
};
const ALPHA: usize = 0;
const BETA: usize = 1;
const NAMES: [&str; 2] = ["alpha", "beta"];
const NOTHING: [&str; 0] = [];

struct Node {
    tracker: IncidentTracker,
    status: ClusterStatus,
    found: NodeFindings,
    answers: BTreeMap<String, ClientAnswer>,
    queue: Vec<Incident>,
    is_on: bool,
    can_deliver: bool,
    gets_answers: bool,
}

fn healthy(me: usize, active: usize) -> ClusterStatus {
    let mut status = samples::status();
    status.node = name(NAMES[me]);
    status.groups[0].name = Some("shop".into());
    status.nodes[ALPHA].links = status.nodes[BETA].links.clone();
    status
        .nodes
        .iter_mut()
        .for_each(|node| node.me = node.name == status.node);
    runs_on(&mut status, NAMES[active]);
    status
}

struct Pair {
    nodes: [Node; 2],
    now_ms: u64,
    sent: Vec<Notification>,
}

impl Pair {
    /// Creates a pair in which alpha has run shop for a while.
    fn new() -> Pair {
        let nodes = [ALPHA, BETA].map(|me| Node {
            tracker: IncidentTracker::new(
                formatter(NAMES[me]).names(),
                TIMING,
                0,
                IncidentLog::default(),
                Vec::new(),
                DaemonStart::Cold,
            ),
            status: healthy(me, ALPHA),
            found: NodeFindings::default(),
            answers: BTreeMap::new(),
            queue: Vec::new(),
            is_on: true,
            can_deliver: true,
            gets_answers: true,
        });
        let mut pair = Pair {
            nodes,
            now_ms: 0,
            sent: Vec::new(),
        };
        assert_eq!(pair.pass(100), NOTHING);
        pair
    }

    fn emit(&mut self, node: usize, event: impl Into<ReportedEvent>) {
        let event = event.into();
        let text = formatter(NAMES[node]).of(&event).unwrap_or_default();
        self.nodes[node]
            .tracker
            .record_event(self.now_ms, &event, &text);
    }

    /// Has both nodes take over a change from the groups `before` to shop.
    fn reload(&mut self, before: &[&str]) {
        let before = before.iter().map(ToString::to_string).collect();
        let after = BTreeSet::from([self.nodes[ALPHA].status.groups[0].key.clone()]);
        for node in &mut self.nodes {
            node.tracker.record_reload(self.now_ms, &before, &after);
        }
    }

    fn boot(&mut self, me: usize) {
        self.start_daemon(me, DaemonStart::Cold);
    }

    /// Starts a new daemon from the saved state.
    fn start_daemon(&mut self, me: usize, start: DaemonStart) {
        let node = &mut self.nodes[me];
        let open = serde_json::from_value(serde_json::json!(node.tracker.open)).unwrap();
        node.tracker = IncidentTracker::new(
            formatter(NAMES[me]).names(),
            TIMING,
            self.now_ms,
            node.tracker.log.clone(),
            open,
            start,
        );
        node.is_on = true;
    }

    fn heal(&mut self, active: usize) {
        for me in [ALPHA, BETA] {
            self.nodes[me].status = healthy(me, active);
        }
    }

    fn lose(&mut self, node: usize) {
        self.nodes[node].is_on = false;
        dead(&mut self.nodes[1 - node].status);
    }

    fn shut_down(&mut self, me: usize) {
        self.emit(me, Event::ShutdownBegun);
        let node = &mut self.nodes[me];
        node.tracker.finish(self.now_ms, Some(&node.status));
        self.step(me);
        self.lose(me);
        self.nodes[1 - me].status.nodes[me].stopped = true;
    }

    fn start_on(&mut self, node: usize, cause: StartCause) {
        let mut event = group(GroupChange::Acquiring, "");
        if let Event::Group { cause: slot, .. } = &mut event {
            *slot = Some(GroupCause::Start(cause));
        }
        self.emit(node, event);
        self.nodes
            .iter_mut()
            .for_each(|each| runs_on(&mut each.status, NAMES[node]));
    }

    fn fail_over(&mut self) {
        self.lose(ALPHA);
        self.emit(
            BETA,
            Event::PeerDead {
                node: name("alpha"),
                silent_ms: 2000,
            },
        );
        self.start_on(BETA, StartCause::PeerSilent);
    }

    fn step(&mut self, me: usize) {
        let now_ms = self.now_ms;
        let [node, peer] = self.nodes.get_disjoint_mut([me, 1 - me]).unwrap();
        if !node.is_on {
            return;
        }
        let problems = verdict(VerdictInput::new(&node.status, &node.found, now_ms)).problems;
        node.tracker
            .observe(now_ms, &node.status, &problems, &node.answers);
        let due = node.tracker.take_due();
        node.queue.extend(due.notify);
        due.share
            .into_iter()
            .for_each(|record| peer.tracker.log.add(record, now_ms));

        let situation = Situation {
            me: &node.status.node,
            now_ms,
            problems: Some(&problems),
            do_groups_answer: node.gets_answers,
            history: &[],
        };
        node.queue
            .retain(|queued| match node.tracker.currency(queued) {
                Currency::Current(incident) if node.can_deliver => {
                    let notification = compose::notification(incident, &situation);
                    assert!(notification.title.len() <= 80);
                    if node.status.nodes[1 - me].state == NodeState::Active {
                        peer.tracker.record_receipts(now_ms, &notification.receipts);
                    }
                    self.sent.push(notification);
                    false
                }
                currency => !matches!(currency, Currency::Superseded),
            });
    }

    /// Lets time pass, and returns the titles that were delivered meanwhile.
    fn pass(&mut self, seconds: u64) -> Vec<&str> {
        let before = self.sent.len();
        for _ in 0..seconds {
            self.now_ms += 1000;
            self.step(ALPHA);
            self.step(BETA);
        }
        self.titles().split_off(before)
    }

    fn titles(&self) -> Vec<&str> {
        self.sent.iter().map(|sent| sent.title.as_str()).collect()
    }

    fn fail_everywhere(&mut self, seconds: u64) {
        for _ in 0..seconds / 10 {
            for node in [ALPHA, BETA] {
                self.emit(node, group(GroupChange::Failed, "apache2: start failed"));
                fails(&mut self.nodes[node].status);
            }
            self.pass(10);
        }
    }
}

#[test]
fn failover_is_reported_at_its_beginning_and_its_end_and_logged_on_both_nodes() {
    let mut pair = Pair::new();
    pair.fail_over();
    assert_eq!(
        pair.pass(7200),
        ["shop moved to beta (outage 3.0 s); alpha is unreachable"]
    );
    assert_eq!(links(&pair.sent[0]), ["a-node-is-dead-or-unreachable"]);

    pair.boot(ALPHA);
    pair.heal(BETA);
    assert_eq!(
        pair.pass(200),
        ["Resolved: shop moved to beta (outage 3.0 s); alpha was unreachable"]
    );
    for node in &pair.nodes {
        assert_eq!(
            (
                node.tracker.log.records.len(),
                node.tracker.log.downtime_ms(0, u64::MAX)
            ),
            (1, 3000)
        );
    }
}

#[test]
fn outage_lasts_until_the_clients_request_succeeds() {
    let mut pair = Pair::new();
    pair.fail_over();
    pair.nodes[BETA].answers.insert(
        KEY.into(),
        ClientAnswer::Failed("port 443 answers 502".into()),
    );
    assert_eq!(
        pair.pass(40),
        ["shop is down: on beta, port 443 answers 502"]
    );
    assert!(pair.sent[0].urgent && pair.sent[0].exit == Some(2));

    pair.nodes[BETA]
        .answers
        .insert(KEY.into(), ClientAnswer::GoodAt(pair.now_ms));
    assert_eq!(
        pair.pass(100),
        ["shop moved to beta (outage 42 s); alpha is unreachable"]
    );
}

#[test]
fn group_is_not_called_down_before_a_slow_request_has_had_its_time() {
    for (seconds, notifications) in [(8, 0), (12, 1)] {
        let mut pair = Pair::new();
        for node in &mut pair.nodes {
            fails(&mut node.status);
        }
        pair.pass(8);

        pair.start_on(BETA, StartCause::FailedOnPeer);
        let answers = &mut pair.nodes[BETA].answers;
        answers.insert(KEY.into(), ClientAnswer::Pending);
        assert_eq!(pair.pass(seconds).len(), notifications);
    }
}

#[test]
fn no_outage_is_claimed_only_with_an_answer() {
    for (gets_answers, title) in [
        (true, "beta is unreachable; no outage"),
        (false, "beta is unreachable"),
    ] {
        let mut pair = Pair::new();
        pair.nodes[ALPHA].gets_answers = gets_answers;
        pair.lose(BETA);
        assert_eq!(pair.pass(80), [title]);
    }
}

#[test]
fn cut_off_standby_never_reports_an_outage() {
    let began = "beta is unreachable; no outage";
    let isolated = "beta is cut off, and cannot tell whether shop is up";
    let ended = "Resolved: beta was unreachable; no outage";
    for (seconds, can_deliver, expected) in [
        (5, true, &[ended][..]),
        (60, false, &[began, ended]),
        (60, true, &[began, isolated, ended]),
    ] {
        let mut pair = Pair::new();
        dead(&mut pair.nodes[ALPHA].status);
        samples::cut_off(&mut pair.nodes[BETA].status);
        pair.nodes[BETA].can_deliver = can_deliver;
        pair.pass(seconds);

        pair.heal(ALPHA);
        pair.nodes[BETA].can_deliver = true;
        pair.pass(200);
        assert_eq!(pair.titles(), expected);
        assert_eq!(pair.nodes[BETA].tracker.log.downtime_ms(0, u64::MAX), 0);
    }
}

#[test]
fn rolling_reboot_sends_one_notification_for_each_node() {
    for pause in [2, 20, 200] {
        let mut pair = Pair::new();
        pair.shut_down(BETA);
        pair.pass(300);
        pair.boot(BETA);
        pair.heal(ALPHA);
        pair.pass(pause);

        let mut stop = group(GroupChange::Releasing, "");
        if let Event::Group { cause, .. } = &mut stop {
            *cause = Some(GroupCause::Stop {
                cause: StopCause::Operator,
                to: None,
            });
        }
        pair.emit(ALPHA, stop);
        pair.start_on(BETA, StartCause::Switchover);
        pair.pass(1);
        pair.shut_down(ALPHA);
        pair.pass(300);
        pair.boot(ALPHA);
        pair.heal(BETA);
        pair.pass(200);
        assert_eq!(
            pair.titles(),
            [
                "Planned: beta was shut down and is back; no outage",
                "Planned: shop moved to beta (outage 1.0 s); alpha was shut down"
            ]
        );
    }
}

#[test]
fn node_that_stays_off_and_the_shutdown_of_the_last_node_are_reported() {
    let mut pair = Pair::new();
    pair.shut_down(BETA);
    assert_eq!(pair.pass(700), ["beta was shut down; no outage"]);
    pair.emit(ALPHA, group(GroupChange::Releasing, ""));
    pair.shut_down(ALPHA);
    assert_eq!(
        pair.sent[1].title,
        "shop is down: alpha was shut down, and no other node is online"
    );
}

#[test]
fn crash_of_a_daemon_is_not_planned() {
    let mut pair = Pair::new();
    pair.emit(ALPHA, ReportedEvent::Died(name("beta")));
    pair.shut_down(BETA);
    assert_eq!(pair.pass(20), ["the daemon of beta crashed; no outage"]);
}

#[test]
fn lasting_outage_is_repeated_hourly_and_hides_no_other_incident() {
    let mut pair = Pair::new();
    pair.fail_everywhere(600);
    pair.nodes[BETA]
        .found
        .findings
        .push(Finding::new(FindingKind::DiskSpace, "the disk is full"));
    pair.fail_everywhere(60);
    pair.nodes[BETA].found.findings.clear();
    pair.fail_everywhere(3600);
    pair.heal(ALPHA);
    pair.pass(5);
    pair.fail_everywhere(10);
    pair.heal(ALPHA);
    pair.pass(100);
    assert_eq!(
        pair.titles(),
        [
            "shop is down: neither alpha nor beta can start it",
            "on beta, the disk is full",
            "Resolved: on beta, the disk is full",
            "shop is down for 1 h: neither alpha nor beta can start it",
            "Resolved: shop came back on alpha (outage 1 h 11 min); a service failed",
        ]
    );
}

#[test]
fn peer_sends_what_the_first_node_cannot_deliver() {
    let mut pair = Pair::new();
    pair.nodes[ALPHA].can_deliver = false;
    pair.fail_everywhere(60);
    assert!(matches!(&pair.sent[..], [only] if only.node == name("beta")));
}

#[test]
fn lasting_finding_survives_a_restart_and_lets_other_problems_end() {
    let mut pair = Pair::new();
    pair.nodes[ALPHA]
        .found
        .findings
        .push(Finding::new(FindingKind::DiskSpace, "the disk is full"));
    pair.lose(BETA);
    assert_eq!(pair.pass(100).len(), 1);
    pair.boot(BETA);
    pair.heal(ALPHA);
    assert_eq!(
        pair.pass(100),
        ["Resolved: beta was unreachable; no outage"]
    );

    pair.boot(ALPHA);
    assert_eq!(pair.pass(100), NOTHING);
    pair.nodes[ALPHA].found.findings.clear();
    assert_eq!(
        pair.pass(100),
        ["Resolved: on alpha, the disk is full; no outage"]
    );
}

#[test]
fn fault_that_both_nodes_see_is_reported_by_one() {
    let mut pair = Pair::new();
    for node in &mut pair.nodes {
        node.status.quorum.insert(samples::quorum()).voters[0].trouble =
            Some("it does not answer".into());
    }
    assert_eq!(pair.pass(100), ["the witness pi is not usable; no outage"]);
    pair.heal(ALPHA);
    assert_eq!(
        pair.pass(100),
        ["Resolved: the witness pi was not usable; no outage"]
    );
}

#[test]
fn failed_check_of_the_standby_is_reported_once() {
    use systole_types::node_check::{CheckFailures, NodeCheckStatus};
    let mut pair = Pair::new();
    let failed = NodeCheckStatus {
        node: pair.nodes[BETA].status.node.clone(),
        failures: Some(CheckFailures {
            needs: 1,
            ..CheckFailures::default()
        }),
        me: false,
    };
    for node in &mut pair.nodes {
        let me = node.status.node == failed.node;
        node.status.groups[0].checks = vec![NodeCheckStatus {
            me,
            ..failed.clone()
        }];
    }
    let finding = Finding::new(
        FindingKind::NodeCheck.of("1 of shop"),
        "a `needs=` check fails on this node",
    );
    pair.nodes[BETA].found.findings.push(finding);
    assert_eq!(pair.pass(100).len(), 1, "{:?}", pair.titles());
}

#[test]
fn restart_loop_is_summed_up() {
    for (period, count, last) in [
        (10, 2, "Resolved: shop came back"),
        (30, 4, "97 times: shop came back"),
    ] {
        let mut pair = Pair::new();
        for _ in 0..100 {
            pair.emit(ALPHA, group(GroupChange::Restarting, "it ended"));
            pair.pass(period);
        }
        pair.pass(7200);
        let titles = pair.titles();
        assert!(
            titles.len() == count && titles[count - 1].starts_with(last),
            "{titles:?}"
        );
    }
}

#[test]
fn flapping_node_is_reported_again_once_it_stays_away() {
    let mut pair = Pair::new();
    for _ in 0..10 {
        pair.lose(BETA);
        pair.pass(5);
        pair.heal(ALPHA);
        pair.pass(60);
    }
    assert_eq!(pair.sent.len(), 3);
    pair.lose(BETA);
    assert_eq!(pair.pass(80), ["beta is unreachable; no outage"]);
}

#[test]
fn end_of_a_lesser_incident_does_not_swallow_the_all_clear() {
    let mut pair = Pair::new();
    pair.fail_over();
    pair.pass(60);
    pair.heal(BETA);
    pair.pass(2);
    let lesser = Incident {
        is_closed: true,
        interrupted: pair.nodes[BETA].tracker.open[0].interrupted.clone(),
        ..Incident::default()
    };
    pair.nodes[BETA].tracker.record_receipts(
        pair.now_ms,
        &systole_observer::incidents::sender::receipts(&lesser),
    );
    assert_eq!(pair.pass(60).len(), 1);
}

#[test]
fn end_of_an_incident_without_an_outage_does_not_swallow_one() {
    let mut pair = Pair::new();
    fails(&mut pair.nodes[ALPHA].status);
    pair.pass(3);
    pair.heal(ALPHA);
    pair.pass(2);
    let unaware = Incident {
        is_closed: true,
        interrupted: BTreeMap::new(),
        ..pair.nodes[ALPHA].tracker.open[0].clone()
    };
    pair.nodes[ALPHA].tracker.record_receipts(
        pair.now_ms,
        &systole_observer::incidents::sender::receipts(&unaware),
    );

    let titles = pair.pass(60);
    assert!(
        matches!(titles[..], [only] if only.contains("(outage 3.0 s)")),
        "{titles:?}"
    );
}

#[test]
fn server_errors_right_after_a_reload_are_reported_in_the_usual_time() {
    let mut pair = Pair::new();
    pair.boot(ALPHA);
    let about = FindingKind::ServerError.of("nginx");
    let finding = systole_protocol::Finding::new(about, "nginx answers with errors".to_owned());
    pair.nodes[ALPHA].found.findings.push(finding);
    assert_eq!(pair.pass(12), ["on alpha, nginx answers with errors"]);
}

#[test]
fn restart_keeps_a_failover_that_is_not_announced_yet() {
    let mut pair = Pair::new();
    pair.fail_over();
    assert_eq!(pair.pass(3), NOTHING);
    pair.heal(BETA);
    assert_eq!(pair.pass(3), NOTHING);

    pair.now_ms += TIMING.settle_ms;
    pair.start_daemon(BETA, DaemonStart::PlannedRestart);
    let titles = pair.pass(200);
    assert!(
        matches!(titles[..], [title] if title.contains("moved to beta")),
        "{titles:?}"
    );
}

#[test]
fn reload_neither_loses_nor_repeats_a_failover() {
    let mut pair = Pair::new();
    pair.fail_over();
    assert_eq!(pair.pass(3), NOTHING);
    pair.heal(BETA);
    pair.reload(&[KEY]);
    let titles = pair.pass(200);
    assert!(
        matches!(titles[..], [title] if title.contains("moved to beta")),
        "{titles:?}"
    );

    pair.reload(&[KEY]);
    assert_eq!(pair.pass(200), NOTHING);
}

#[test]
fn first_start_of_an_added_group_is_no_incident() {
    let mut pair = Pair::new();
    pair.reload(&[]);
    pair.emit(ALPHA, group(GroupChange::Acquiring, ""));
    assert_eq!(pair.pass(200), NOTHING);
}

#[test]
fn finding_after_a_reload_is_an_incident_only_if_it_lasts() {
    let mut pair = Pair::new();
    let about = FindingKind::UnverifiedChange.of(KEY);
    let finding = Finding::new(about, "a change of shop is not verified yet");
    pair.reload(&[KEY]);
    pair.nodes[ALPHA].found.findings.push(finding.clone());
    assert_eq!(pair.pass(25), NOTHING);
    pair.nodes[ALPHA].found.findings.clear();
    assert_eq!(pair.pass(200), NOTHING);

    pair.reload(&[KEY]);
    pair.nodes[ALPHA].found.findings.push(finding);
    assert_eq!(pair.pass(200).len(), 1);
}

/// Moves shop to beta and back, as `systole drill --scheduled` does.
fn run_scheduled_drill(pair: &mut Pair) {
    for target in [BETA, ALPHA] {
        for node in &mut pair.nodes {
            node.tracker.record_drill(pair.now_ms, &DrillReport::Moving);
        }
        pair.start_on(target, StartCause::Switchover);
        pair.pass(3);
    }
}

#[test]
fn scheduled_drill_is_logged_and_only_its_failure_is_notified() {
    let mut pair = Pair::new();
    run_scheduled_drill(&mut pair);
    assert_eq!(pair.pass(200), NOTHING);
    assert_eq!(pair.nodes[ALPHA].tracker.log.records.len(), 1);

    run_scheduled_drill(&mut pair);
    let failure = DrillReport::Failed {
        group: KEY.into(),
        why: "beta could not serve shop".into(),
    };
    pair.nodes[ALPHA]
        .tracker
        .record_drill(pair.now_ms, &failure);
    let titles = pair.pass(200);
    assert!(
        matches!(titles[..], [title] if title.ends_with("a switchover failed")),
        "{titles:?}"
    );

    pair.start_on(BETA, StartCause::Switchover);
    assert_eq!(pair.pass(200).len(), 1, "an operator's move is notified");
}

#[test]
fn outage_that_only_the_probe_sees_is_measured_unless_it_is_known() {
    let unreachable = |seconds| ServiceInterruption {
        key: KEY.into(),
        service: "shop".into(),
        length: Duration::from_secs(seconds),
        kind: InterruptionKind::Unreachable,
    };
    let mut pair = Pair::new();
    let now_ms = pair.now_ms;
    pair.nodes[ALPHA]
        .tracker
        .record_interruption(now_ms, &unreachable(40));
    assert_eq!(pair.pass(1), NOTHING);
    let now_ms = pair.now_ms;
    pair.nodes[ALPHA]
        .tracker
        .record_interruption(now_ms, &unreachable(50));

    assert_eq!(
        pair.pass(200),
        ["Resolved: shop came back on alpha (outage 41 s)"]
    );
    assert_eq!(
        pair.nodes[BETA].tracker.log.downtime_ms(0, u64::MAX),
        41_000
    );
}

#[test]
fn outage_of_a_hung_service_includes_the_checks_that_led_to_its_restart() {
    for (seconds_until_restart, counts) in [(1, true), (60, false)] {
        let unanswered = ServiceInterruption {
            key: KEY.into(),
            service: "apache2".into(),
            length: Duration::from_secs(20),
            kind: InterruptionKind::Unanswered,
        };
        let mut pair = Pair::new();
        let now_ms = pair.now_ms;
        pair.nodes[ALPHA]
            .tracker
            .record_interruption(now_ms, &unanswered);
        assert_eq!(pair.pass(seconds_until_restart), NOTHING);

        pair.emit(ALPHA, group(GroupChange::Restarting, "it hangs"));
        pair.pass(200);
        let downtime_ms = pair.nodes[ALPHA].tracker.log.downtime_ms(0, u64::MAX);
        assert_eq!(downtime_ms > 20_000, counts, "{downtime_ms}");
    }
}
