//! Tests what a reload changes and what it leaves, with the real executor and without a heart process.

use super::{job, startup_message};
use crate::inbox::Inbox;
use crate::observe::ReadinessTasks;
use crate::runner::{Executor, ExecutorOptions, GroupExecutor};
use crate::wiring::{RunnerSource, build_inbox};
use std::time::Duration;
use systole_config::client_route::{ClientRoute, RouteProvider};
use systole_config::{Configuration, common_lines, edited_groups};
use systole_drivers::reports::TaskReport;
use systole_drivers::requests::HeartRequest;
use systole_drivers::testing::{LONG, ScriptedAgents, configuration, until};
use systole_observer::findings::{CheckedPart, FindingOrigin};
use systole_protocol::bridge::StartupMessage;
use systole_protocol::{Finding, FindingKind, NodeConfigLines, samples};
use systole_supervisor::route::{RouteOutcome, RouteStep, Verification};
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterResponse, Job, JobKind};
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::time::timeout;

struct TestNode {
    inbox: Inbox,
    executor: Executor,
    reporter: UnboundedSender<TaskReport>,
    _heart: UnixStream,
    _directory: tempfile::TempDir,
}

impl TestNode {
    fn start(configuration: &Configuration) -> TestNode {
        let directory = tempfile::tempdir().unwrap();
        let mut startup = StartupMessage {
            configuration: configuration.clone(),
            ..startup_message(directory.path())
        };
        startup.configuration.logging = startup_message(directory.path()).configuration.logging;

        let (reporter, reports) = mpsc::unbounded_channel();
        let executor = Executor::with(configuration, reporter.clone(), &ExecutorOptions::default());
        let (heart, bridge) = UnixStream::pair().unwrap();
        let (reader, writer) = bridge.into_split();
        let reader = BufReader::new(reader);
        let runners = executor.runners();
        let (inbox, ..) =
            build_inbox(&startup, reader, writer, reports, &reporter, &runners).unwrap();
        TestNode {
            inbox,
            executor,
            reporter,
            _heart: heart,
            _directory: directory,
        }
    }

    fn reload(&mut self, before: &Configuration, after: &Configuration) {
        let edited = edited_groups(before, after).unwrap();
        self.inbox.drain_reports();
        self.executor.configure(after, &edited);
        self.inbox
            .configure(after, &edited, &self.executor.runners());
    }

    fn report(&mut self, report: TaskReport) {
        self.reporter.send(report).unwrap();
        self.inbox.drain_reports();
    }

    fn findings(&mut self) -> Vec<Finding> {
        self.inbox.drain_reports();
        self.inbox.observer.lock().findings().findings
    }

    fn is_checked(&mut self, part: CheckedPart) -> bool {
        self.inbox.drain_reports();
        self.inbox.observer.lock().has_checked(part)
    }

    async fn wait_until_checked(&mut self, part: CheckedPart) {
        until("the checks have a result", || self.is_checked(part)).await;
    }
}

/// Answers the next request with a status in which all groups run here.
async fn answer(requests: &mut mpsc::Receiver<HeartRequest>, configuration: &Configuration) {
    let mut status = samples::status();
    let sample = status.groups.remove(0);
    for group in &configuration.groups {
        status.groups.push(GroupStatus {
            group: group.id,
            key: group.key.clone(),
            here: ClaimState::Running,
            ..sample.clone()
        });
    }
    let request = timeout(LONG, requests.recv()).await.unwrap().unwrap();
    let _ = request
        .reply
        .send(ClusterResponse::Status(Box::new(status)));
}

#[tokio::test]
async fn only_the_findings_of_removed_resources_are_resolved() {
    let agents = ScriptedAgents::new();
    let [stays, leaves, other] = ["stays", "leaves", "other"].map(|name| {
        let resource = agents.agent(name, "");
        std::fs::remove_file(agents.path(name)).unwrap();
        resource
    });
    let before = configuration(vec![vec![stays.clone(), leaves], vec![other]]);
    let after = configuration(vec![vec![stays]]);

    let mut node = TestNode::start(&before);
    for runner in node.executor.runners() {
        let results = runner.check_services().await;
        node.inbox
            .observer
            .lock()
            .record_confirmed(Some(runner.id), results);
    }
    let all = node.findings();
    let (remaining, removed): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| it.text.starts_with("stays"));
    assert_eq!((remaining.len(), removed.len()), (1, 2), "{removed:?}");

    node.reload(&before, &after);
    assert_eq!(node.findings(), remaining);
    let history = node.inbox.history.recent_entries().entries;
    assert_eq!(format!("{history:?}").matches("Resolved").count(), 2);

    let late = TaskReport::finding(removed[0].about.clone(), Some(removed[0].clone()));
    node.report(late.clone());
    assert_eq!(node.findings(), remaining);

    node.reload(&after, &before);
    assert!(!node.inbox.observer.lock().suspects(&removed[0].about));
    node.report(late);
    assert_eq!(node.findings().len(), 2);
}

#[tokio::test]
async fn an_edited_group_is_checked_again_once_its_job_has_ended() {
    let agents = ScriptedAgents::new();
    let [web, cache, mail] = ["web", "cache", "mail"].map(|name| agents.agent(name, ""));
    let before = configuration(vec![vec![web.clone()], vec![mail.clone()]]);
    let after = configuration(vec![vec![web, cache], vec![mail]]);
    let [edited, unchanged] = [0, 1].map(|at| CheckedPart::Group(after.groups[at].id));

    let mut node = TestNode::start(&before);
    let (heart, mut requests) = mpsc::channel(1);
    let readiness = node.inbox.readiness.clone();
    let tasks = ReadinessTasks::start(readiness.clone(), &node.executor.runners(), heart);
    node.inbox.readiness_tasks = Some(tasks);
    answer(&mut requests, &before).await;
    node.wait_until_checked(edited).await;
    node.wait_until_checked(unchanged).await;

    node.reload(&before, &after);
    let inspection = Job {
        group: after.groups[0].id,
        ..job(1, JobKind::Inspect)
    };
    readiness.job_begun(&inspection);
    for _ in 0..4 {
        answer(&mut requests, &after).await;
        assert!(!node.is_checked(edited) && node.is_checked(unchanged));
    }

    node.inbox
        .observer
        .lock()
        .job_done(inspection.group, inspection.id);
    answer(&mut requests, &after).await;
    node.wait_until_checked(edited).await;
}

#[tokio::test]
async fn a_route_keeps_its_state_until_it_is_edited_itself() {
    let agents = ScriptedAgents::new();
    let mut routed = configuration(vec![vec![agents.agent("web", "")]]);
    let unrouted = routed.clone();
    routed.groups[0].route = Some(ClientRoute {
        provider: RouteProvider::Balancer,
        records: Vec::new(),
        ttl: Duration::ZERO,
        public: Vec::new(),
        ports: None,
        every: None,
    });
    let mut extended = routed.clone();
    extended.groups[0].resources.push(agents.agent("cache", ""));
    let mut edited = extended.clone();
    edited.groups[0].route.as_mut().unwrap().ports = Some(vec![8080]);

    let mut node = TestNode::start(&routed);
    let group = &routed.groups[0];
    let part = CheckedPart::Route(group.id);
    let finding = Finding::new(FindingKind::PublicProbe.of(&group.key), "unreachable");
    let route = node.inbox.readiness.routes.of(group.id).unwrap();
    route.record(RouteStep::Read, Ok(RouteOutcome::Elsewhere));
    route.record(
        RouteStep::Verify(Verification::WithWrite),
        Ok(RouteOutcome::Done),
    );
    node.report(TaskReport::finding(
        finding.about.clone(),
        Some(finding.clone()),
    ));
    route.evidence(|it| it.is_reached = true);

    node.reload(&routed, &extended);
    assert!(node.is_checked(part));
    assert!(route.evidence(|it| it.is_reached));

    node.reload(&extended, &edited);
    assert!(!node.is_checked(part));
    assert!(!route.evidence(|it| it.is_reached));
    assert_eq!(node.findings(), [finding]);

    node.reload(&edited, &unrouted);
    assert_eq!(node.findings(), []);
    assert!(node.inbox.readiness.routes.of(group.id).is_none());
}

#[tokio::test]
async fn a_list_resolves_only_what_its_own_source_has_dropped() {
    let agents = ScriptedAgents::new();
    let mut node = TestNode::start(&configuration(vec![vec![agents.agent("web", "")]]));
    let [first, second, other] =
        ["first", "second", "other"].map(|it| Finding::new(FindingKind::FenceLine.of(it), it));
    let list = |all| TaskReport::Findings(FindingOrigin::FenceSettings, all);
    // The fence manager has published its empty list at start-up.
    node.inbox.drain_reports();

    node.report(TaskReport::finding(
        other.about.clone(),
        Some(other.clone()),
    ));
    node.report(list(vec![first, second.clone()]));
    node.report(list(vec![second.clone()]));
    assert_eq!(node.findings(), [other.clone(), second]);
    node.report(list(Vec::new()));
    assert_eq!(node.findings(), [other]);
}

#[tokio::test]
async fn names_lines_and_accepted_findings_follow_the_configuration() {
    let agents = ScriptedAgents::new();
    let empty = configuration(Vec::new());
    let mut named = configuration(vec![vec![agents.agent("web", "")]]);
    named.groups[0].name = Some("shop".into());
    named.accepted = vec!["disk-space".into()];

    let mut node = TestNode::start(&empty);
    node.reload(&empty, &named);
    assert_eq!(node.findings(), []);
    assert_eq!(node.inbox.formatter.group(&named.groups[0].key), "shop");
    let compared = node.inbox.peer_exchange.fetch_configurations().await;
    let lines = NodeConfigLines::Lines(common_lines(&named));
    assert_eq!(compared.nodes[&named.core.me], lines);
    node.report(TaskReport::problem(
        FindingKind::DiskSpace,
        Some("full".into()),
    ));
    assert!(node.findings()[0].accepted);

    node.reload(&named, &empty);
    let kinds: Vec<_> = node.findings().iter().map(|it| it.about.kind).collect();
    assert_eq!(kinds, [FindingKind::NoGroups]);
}
