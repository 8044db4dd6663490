//! Compares what the nodes of a pair say with what a client sees (O1 to O7). This file checks every status, and
//! `episodes` causes the faults.

mod episodes;

pub use episodes::{Disturbance, Episode, HiddenFault, check_episode};

use crate::clock::SECOND;
use crate::oracle::{Invariant, InvariantViolation};
use crate::world::SimWorld;
use systole_observer::incidents::incident::Incident;
use systole_observer::incidents::sender;
use systole_observer::schedule::Occasion;
use systole_protocol::health::failover::{FailoverBlocker, FailoverReadiness, promised_detection};
use systole_protocol::health::notes::UnverifiedKind;
use systole_protocol::health::{StatusProblem, Verdict, VerdictInput, headline, verdict, worst};
use systole_protocol::{FindingKind, NodeFindings, exit};
use systole_types::{ClusterStatus, NodeName, NodeState};

/// The interval between statuses.
const STEP: u64 = SECOND / 4;
/// The only group.
const GROUP: usize = 0;
/// The time until a change shows in the status. Requests must succeed for a second, and the service probe runs
/// every 6 s, needs 3 s to confirm a failure, and up to two rounds to begin and to find the listeners.
const REQUEST_TIME: u64 = 2 * SECOND;
const PROBE_TIME: u64 = 14 * SECOND;

type Checked = Result<(), InvariantViolation>;

/// What one node has said.
#[derive(Debug)]
struct NodeReport {
    headline: &'static str,
    active_nodes: Vec<NodeName>,
    problems: Vec<StatusProblem>,
    findings: Vec<FindingKind>,
    awaits_comparison: bool,
}

/// A client, and an administrator who reads every status and notification.
struct Audience<'a> {
    world: &'a mut SimWorld,
    /// `None` for a node whose daemon is not running, or does not hear its running peer.
    reports: [Option<NodeReport>; 2],
    notifications: Vec<Incident>,
    /// The total time in which the client was not served.
    outage: u64,
    /// The time that the status may take to follow the client.
    allowance: u64,
    /// For each node, when its status last agreed with the client.
    true_at: [u64; 2],
    agreed_at: u64,
}

impl Audience<'_> {
    fn new(world: &mut SimWorld) -> Audience<'_> {
        Audience {
            reports: [None, None],
            notifications: Vec::new(),
            outage: 0,
            allowance: REQUEST_TIME,
            true_at: [world.now; 2],
            agreed_at: world.now,
            world,
        }
    }

    fn demand(&mut self, invariant: Invariant, holds: bool, what: &str) -> Checked {
        self.world.oracle.applied.count(invariant);
        if !holds {
            let what = format!(
                "{what}: {:?}; notified: {:?}",
                self.reports, self.notifications
            );
            self.world.oracle.violate(invariant, self.world.now, what);
        }
        self.world.oracle.verdict()
    }

    fn pass(&mut self, span: u64) -> Checked {
        (0..span / STEP).try_for_each(|_| self.step())
    }

    /// Lets time pass until `holds`, but no longer than `limit`. Returns whether it does.
    fn wait(
        &mut self,
        limit: u64,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<bool, InvariantViolation> {
        for _ in 0..limit / STEP {
            self.step()?;
            if holds(self) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_fine(&self) -> bool {
        self.reports.iter().all(|it| {
            it.as_ref()
                .is_some_and(|report| worst(&report.problems) == 0)
        })
    }

    fn has_finding(&self, node: usize, kind: FindingKind) -> Option<bool> {
        Some(self.reports[node].as_ref()?.findings.contains(&kind))
    }

    fn step(&mut self) -> Checked {
        self.world.run(STEP)?;
        for node in 0..2 {
            self.world.sample_starts(node);
            self.world.report_readiness(node);
        }
        for node in 0..2 {
            self.reports[node] = self.read_status(node)?;
        }
        self.compare_with_client()?;
        self.compare_nodes()
    }

    fn read_status(&mut self, node: usize) -> Result<Option<NodeReport>, InvariantViolation> {
        let wall_ms = self.world.wall_ms(node);
        let (Some((status, found)), Some(observer)) =
            (self.world.reported_status(node), self.world.observer(node))
        else {
            return Ok(None);
        };
        observer.observe(&status);
        let notes = observer.notes(&status, |_| None);
        let due = observer.take_due_reports().notify;
        if !observer.is_checked() {
            self.world.run_due_checks(node, &status, Occasion::Early);
        }
        for incident in due {
            if let Some(peer) = self.world.peer_observer(node, 1 - node) {
                peer.incidents()
                    .record_receipts(wall_ms, &sender::receipts(&incident));
            }
            self.notifications.push(incident);
        }

        let verdict = verdict(VerdictInput::new(&status, &found, wall_ms));
        let contradiction = contradiction(&verdict, &status, &found);
        self.demand(
            Invariant::O7,
            contradiction.is_none(),
            contradiction.unwrap_or_default(),
        )?;

        let has_joined = status.nodes.iter().all(|it| it.state != NodeState::Init);
        Ok(has_joined.then(|| NodeReport {
            headline: headline(&verdict.problems),
            active_nodes: status.groups[GROUP].active_nodes.clone(),
            problems: verdict.problems,
            findings: found.findings.iter().map(|it| it.about.kind).collect(),
            awaits_comparison: notes
                .not_verified
                .iter()
                .any(|it| it.kind == UnverifiedKind::Comparison),
        }))
    }

    fn compare_with_client(&mut self) -> Checked {
        let is_served = (0..2).any(|node| self.world.serves_clients(node, GROUP));
        if !is_served {
            self.outage += STEP;
        }

        for node in 0..2 {
            let is_down = self.reports[node]
                .as_ref()
                .map(|it| worst(&it.problems) == exit::DOWN);
            if is_down != Some(is_served) {
                self.true_at[node] = self.world.now;
            }
            let is_true = self.world.now - self.true_at[node] <= self.allowance;
            self.demand(
                Invariant::O3,
                is_true,
                "the exit status contradicts the client",
            )?;
        }
        Ok(())
    }

    fn compare_nodes(&mut self) -> Checked {
        let differ = matches!(&self.reports, [Some(one), Some(other)] if (one.headline, &one.active_nodes) != (other.headline, &other.active_nodes));
        if !differ {
            self.agreed_at = self.world.now;
        }
        let agree = self.world.now - self.agreed_at <= 2 * self.world.keepalive_ns() + STEP;
        self.demand(Invariant::O4, agree, "the nodes give different verdicts")
    }
}

/// Compares the headline, the line of the group and the line `Failover:`.
fn contradiction(
    verdict: &Verdict<'_>,
    status: &ClusterStatus,
    found: &NodeFindings,
) -> Option<&'static str> {
    let group = &status.groups[GROUP];
    let is_down = verdict.exit() == exit::DOWN;
    let has_downtime = group.period.as_ref().is_some_and(|it| it.on.is_none());
    let has_promise = promised_detection(group, status, &found.findings).is_some();
    Some(match verdict.failover {
        FailoverReadiness::Paused | FailoverReadiness::Blocked(..) if has_promise => {
            "a failover is promised, but cannot happen"
        }
        FailoverReadiness::Ready { .. } if verdict.exit() > 0 => {
            "the failover is ready in a degraded cluster"
        }
        FailoverReadiness::Paused | FailoverReadiness::Blocked(..) if verdict.exit() == 0 => {
            "all is fine without a failover"
        }
        FailoverReadiness::Blocked(_, FailoverBlocker::Down) if !is_down => {
            "only the failover calls the group down"
        }
        FailoverReadiness::Paused | FailoverReadiness::Blocked(_, FailoverBlocker::Down) => {
            return None;
        }
        _ if is_down => "only the headline calls the group down",
        _ if has_downtime => "only the group's line calls it down",
        _ => return None,
    })
}
