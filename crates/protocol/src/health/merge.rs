//! Reduces the problems to one line for each cause. A consequence is dropped only in favour of a line
//! that is at least as severe, so the exit status stays the same.

use super::availability::is_cut_off;
use super::{ProblemCause, ProblemKind, StatusProblem, degraded, joined, worst};
use crate::{FindingKind, exit};
use systole_types::{ClusterStatus, Fitness, NodeName, NodeState};

/// For this long after its start, a daemon is not expected to have verified anything.
const START_UP_MS: u64 = 10_000;

pub(super) fn by_cause(problems: &mut Vec<StatusProblem>, status: &ClusterStatus) {
    if is_cut_off(status) {
        merge_isolation(problems, status);
    }

    if is_starting_up(status) {
        merge_start(problems);
    }
    merge_change(problems);

    let mut index = problems.len();
    while index > 0 {
        index -= 1;
        let effect = &problems[index];
        let is_explained = effect.code > 0
            && problems.iter().enumerate().any(|(other, cause)| {
                other != index
                    && cause.code >= effect.code
                    && explains(&cause.cause, &effect.cause, &status.node)
            });
        if is_explained {
            problems.remove(index);
        }
    }
}

/// Returns whether all nodes are in contact, and have neither started nor failed to start a group yet.
fn is_starting_up(status: &ClusterStatus) -> bool {
    status.uptime_ms < START_UP_MS
        && status
            .nodes
            .iter()
            .all(|node| node.me || matches!(node.state, NodeState::Up | NodeState::Active))
        && status.groups.iter().all(|group| {
            group.serving(&status.node).next().is_none()
                && group.fitness != Fitness::Failed
                && group.unfit.is_empty()
                && group.switchover.is_none()
        })
}

/// Replaces the lines about the witness, replicas and checks, none of which can be ready yet.
fn merge_start(problems: &mut Vec<StatusProblem>) {
    let is_outage = |problem: &&mut StatusProblem| {
        problem.cause == ProblemCause::Unserved && problem.code == exit::DOWN
    };
    let Some(outage) = problems.iter_mut().find(is_outage) else {
        return;
    };
    outage
        .text
        .insert_str(0, "the daemon has only just started, so ");
    problems.retain(|problem| {
        !problem.cause.is_after_effect() && !matches!(problem.cause, ProblemCause::NodeStarting(_))
    });
}

/// Lets the line of a change in progress stand for all that the change causes itself.
fn merge_change(problems: &mut Vec<StatusProblem>) {
    let Some(index) = problems
        .iter()
        .position(|it| it.code == 0 && has_kind(it, FindingKind::OpenChange))
    else {
        return;
    };

    let mut line = problems.remove(index);
    let effects: Vec<_> = problems
        .extract_if(.., |it| follows_from_change(it))
        .collect();
    line.code = worst(&effects);
    line.cause = ProblemCause::Reconfiguration;
    if effects.iter().any(StatusProblem::is_pending) {
        line.kind = ProblemKind::Pending;
    }
    problems.insert(0, line);
}

fn follows_from_change(problem: &StatusProblem) -> bool {
    use ProblemCause::{NodeStarting, Reconfiguration, ServiceStarting};
    problem.code == exit::DEGRADED
        && (matches!(
            problem.cause,
            NodeStarting(_) | Reconfiguration | ServiceStarting(_)
        ) || has_kind(problem, FindingKind::Configuration)
            || has_kind(problem, FindingKind::UnverifiedChange))
}

fn has_kind(problem: &StatusProblem, kind: FindingKind) -> bool {
    problem.key.as_ref().is_some_and(|key| kind.has_key(key))
}

fn explains(cause: &ProblemCause, effect: &ProblemCause, me: &NodeName) -> bool {
    use ProblemCause::*;
    let failing_replica = match cause {
        Finding(key) if FindingKind::Replica.has_key(key) => Some(me),
        PeerFinding { node, key } if FindingKind::Replica.has_key(key) => Some(node),
        _ => None,
    };
    match (cause, effect) {
        (Partition(one), Partition(other) | NodeLost(other)) => one == other,
        (
            CutOff(_) | Partition(_) | NodeLost(_) | NodeStopped(_) | NodeUnseen(_),
            ReplicaBehind(_),
        ) => true,
        (
            ReplicaNotReady { group, .. } | ReplicaBehind(group),
            ReplicaBehind(other) | StandbyUnable(other),
        ) => group == other,
        (_, ReplicaNotReady { node, .. }) => failing_replica == Some(node),
        (_, ReplicaBehind(_)) => failing_replica.is_some(),
        _ => false,
    }
}

/// Replaces the lines about each unreachable node, link and witness, which would all blame the other
/// side.
fn merge_isolation(problems: &mut Vec<StatusProblem>, status: &ClusterStatus) {
    use ProblemCause::{CutOff, Link, NodeLost, NodeUnseen, Quorum, Unserved};
    let peers = status.nodes.iter().filter(|node| !node.me);
    let mut others = joined(peers.map(|node| &node.name));
    let mut voters = status.quorum.iter().flat_map(|quorum| &quorum.voters);
    match voters.find(|voter| voter.witness) {
        Some(witness) => {
            let why = witness.trouble.as_deref().unwrap_or_default();
            others += &format!(", and the witness {} is not usable: {why}", witness.name);
        }
        None if status.quorum.is_none() => others += " and the rest of the network",
        None => {}
    }

    problems.retain(|problem| {
        problem.code == exit::DOWN
            || !matches!(
                problem.cause,
                NodeLost(_) | NodeUnseen(_) | Link(_) | Quorum(_)
            )
    });
    let mut line = degraded!("this node is cut off from {others}. Check this node's network first")
        .because(CutOff(status.node.clone()));
    if let Some(index) = problems
        .iter()
        .position(|problem| problem.cause == Unserved)
    {
        let effect = problems.remove(index);
        line.code = line.code.max(effect.code);
        line.text += &format!(". {}", effect.text);
    }
    problems.insert(0, line);
}

#[cfg(test)]
mod tests {
    use crate::health::{VerdictInput, verdict};
    use crate::{Finding, FindingKind, NodeFindings, samples};
    use systole_types::{ClusterStatus, Fitness, NodeState};

    fn only_line(status: &ClusterStatus, findings: Vec<Finding>) -> (u8, String) {
        let found = NodeFindings { findings };
        let problems = verdict(VerdictInput::new(status, &found, 0)).problems;
        assert_eq!(problems.len(), 1, "{problems:#?}");
        (problems[0].code, problems[0].text.clone())
    }

    #[test]
    fn isolated_node_says_that_it_is_cut_off() {
        let mut status = samples::status();
        samples::cut_off(&mut status);
        let (code, text) = only_line(&status, Vec::new());
        assert_eq!(code, crate::exit::DOWN);
        assert!(
            text.starts_with("this node is cut off from beta, and the witness pi"),
            "{text}"
        );
    }

    #[test]
    fn clean_shutdown_is_neither_a_lost_quorum_nor_a_fault_of_the_replica() {
        let mut status = samples::status();
        status.nodes[1].state = NodeState::Dead;
        status.nodes[1].stopped = true;
        status.quorum.insert(samples::quorum()).vouched = true;
        status.groups[0].replica = Some(samples::stale_replica());
        let (_, text) = only_line(&status, Vec::new());
        assert!(
            text.starts_with("node beta was shut down, so there is no standby"),
            "{text}"
        );
    }

    #[test]
    fn first_start_is_one_line() {
        let mut status = samples::status();
        status.uptime_ms = 2000;
        status.groups[0].starting.push(status.node.clone());
        status.groups[0].replica = Some(samples::stale_replica());
        assert!(
            only_line(&status, Vec::new())
                .1
                .starts_with("the daemon has only just started")
        );
    }

    #[test]
    fn failing_driver_is_one_line() {
        let mut status = samples::status();
        status.groups[0].replica = Some(samples::stale_replica());
        status.groups[0].fitness = Fitness::Unable;
        let failing = Finding::new(FindingKind::Replica.of("db"), "no driver");
        assert_eq!(only_line(&status, vec![failing]).1, "no driver");
    }
}
