//! The verdict on the cluster. `status`, the status page, metrics, notifications, `apply` and the
//! simulator all use it (decision 49).

use super::failover::{self, FailoverReadiness};
use super::notes::ClusterNotes;
use super::{StatusProblem, findings, merge, problems_of_status, readiness, worst};
use crate::NodeFindings;
use systole_types::status::GroupStatus;
use systole_types::{ClaimState, ClusterStatus, Fitness, GroupId, NodeName};

/// Everything that a verdict depends on.
#[derive(Debug, Clone, Copy)]
pub struct VerdictInput<'a> {
    pub status: &'a ClusterStatus,
    /// The findings of the node that produced the status. Those of its peers are part of their
    /// readiness.
    pub found: &'a NodeFindings,
    pub notes: Option<&'a ClusterNotes>,
    /// The age of the status.
    pub age_ms: u64,
    /// The Unix time, which only affects the times of day in messages.
    pub now_ms: u64,
}

impl<'a> VerdictInput<'a> {
    /// Creates the input for a fresh status.
    pub fn new(
        status: &'a ClusterStatus,
        found: &'a NodeFindings,
        now_ms: u64,
    ) -> VerdictInput<'a> {
        VerdictInput {
            status,
            found,
            notes: None,
            age_ms: 0,
            now_ms,
        }
    }
}

/// The health of the whole cluster, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict<'a> {
    /// The problems and remarks, worst first.
    pub problems: Vec<StatusProblem>,
    pub failover: FailoverReadiness<'a>,
    /// The failed starts, stops and services that have not been cleaned up.
    pub failures: Vec<GroupFailure<'a>>,
    /// What is not verified or accepted. Neither affects the exit status.
    pub notes: ClusterNotes,
}

/// A group that has failed on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupFailure<'a> {
    pub group: GroupId,
    pub label: &'a str,
    pub node: &'a NodeName,
    /// The error, which is known only for the local node.
    pub cause: Option<&'a str>,
}

impl Verdict<'_> {
    /// Returns the exit status of `systole status`: 0 for fine, `exit::DEGRADED` or `exit::DOWN`.
    pub fn exit(&self) -> u8 {
        worst(&self.problems)
    }

    /// Returns whether the status is degraded only because a node has not finished its first
    /// checks.
    pub fn is_pending(&self) -> bool {
        self.exit() > 0
            && self
                .problems
                .iter()
                .all(|problem| problem.code == 0 || problem.is_pending())
    }
}

/// Judges the cluster. The result depends only on the input.
pub fn verdict(input: VerdictInput<'_>) -> Verdict<'_> {
    let VerdictInput {
        status,
        found,
        notes,
        age_ms,
        now_ms,
    } = input;

    let mut problems = problems_of_status(status, age_ms, now_ms.saturating_sub(age_ms));
    problems.extend(findings::problems(found, &status.node));
    problems.extend(readiness::problems(status, found));
    problems.extend(notes.into_iter().flat_map(ClusterNotes::remarks));
    merge::by_cause(&mut problems, status);
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.code));

    Verdict {
        failover: failover::readiness(status, age_ms, found, &problems),
        failures: status
            .groups
            .iter()
            .flat_map(|group| failures(group, &status.node))
            .collect(),
        notes: notes.cloned().unwrap_or_default().completed(status, found),
        problems,
    }
}

fn failures<'a>(
    group: &'a GroupStatus,
    me: &'a NodeName,
) -> impl Iterator<Item = GroupFailure<'a>> {
    let here =
        (group.fitness == Fitness::Failed || group.here == ClaimState::Blocked).then_some(me);
    let peers = group
        .unfit
        .iter()
        .filter(|(_, fitness)| *fitness == Fitness::Failed)
        .map(|(node, _)| node);
    here.into_iter()
        .chain(peers)
        .chain(&group.blocked_on)
        .map(move |node| GroupFailure {
            group: group.group,
            label: group.label(),
            node,
            cause: group.failure.as_deref().filter(|_| node == me),
        })
}

#[cfg(test)]
mod tests {
    //! Tests the way from one node's findings to the verdict on its peer.
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::{AddressConflict, Finding, FindingDetail, FindingKind, exit, samples};
    use systole_types::readiness::node::{GroupReadiness, NodeReadiness};
    use systole_types::switchover::{MoveStage, MoveStatus};

    const NONE: &NodeFindings = &NodeFindings {
        findings: Vec::new(),
    };

    fn with_standby(readiness: Option<GroupReadiness>) -> ClusterStatus {
        let mut status = samples::status();
        status.groups[0].readiness = vec![NodeReadiness {
            node: status.nodes[1].name.clone(),
            readiness,
        }];
        status
    }

    fn with_findings_on_standby(findings: &[Finding]) -> ClusterStatus {
        with_standby(Some(readiness::of_findings(findings, "shop", true)))
    }

    fn judge(status: &ClusterStatus) -> Verdict<'_> {
        verdict(VerdictInput::new(status, NONE, 0))
    }

    fn broken_nginx() -> Finding {
        Finding {
            not_ready: true,
            ..Finding::new(
                FindingKind::ServicePreflight.of("nginx of shop"),
                "typo on this node",
            )
        }
    }

    #[test]
    fn unready_standby_degrades_the_active_node_once_for_all_groups() {
        let mut status = with_findings_on_standby(&[broken_nginx()]);
        status.groups.push(status.groups[0].clone());
        let verdict = judge(&status);

        let lines: Vec<String> = verdict
            .problems
            .iter()
            .map(StatusProblem::text_with_key)
            .collect();
        assert_eq!(
            lines,
            ["beta reports that it is not ready: typo on beta [service-preflight:nginx]"]
        );
        assert!(matches!(verdict.failover, FailoverReadiness::Blocked(..)));
    }

    #[test]
    fn ready_needs_evidence() {
        let unchecked = with_standby(Some(readiness::of_findings(&[], "shop", false)));
        assert!(judge(&unchecked).is_pending());

        let hung = with_findings_on_standby(&[Finding {
            inconclusive: true,
            ..broken_nginx()
        }]);
        assert!(judge(&hung).exit() == exit::DEGRADED && !judge(&hung).is_pending());
        assert!(matches!(
            judge(&hung).failover,
            FailoverReadiness::SafeguardUnverified(_)
        ));

        assert_eq!(
            judge(&with_findings_on_standby(&[])).failover.to_string(),
            "ready"
        );
    }

    #[test]
    fn finding_of_another_group_does_not_count() {
        let other = Finding {
            group: Some("mail".into()),
            ..broken_nginx()
        };
        assert_eq!(
            readiness::of_findings(&[other], "shop", true),
            GroupReadiness::Ready
        );
    }

    #[test]
    fn cause_that_both_nodes_notice_is_listed_once() {
        let status =
            with_findings_on_standby(&[Finding::new(FindingKind::Clock.of("alpha"), "behind")]);
        assert_eq!(judge(&status).exit(), exit::DEGRADED);

        let own = NodeFindings {
            findings: vec![Finding::new(FindingKind::Clock.of("beta"), "ahead")],
        };
        assert_eq!(
            verdict(VerdictInput::new(&status, &own, 0)).problems.len(),
            1
        );
    }

    #[test]
    fn older_peer_is_not_verified_and_does_not_degrade() {
        let status = with_standby(None);
        let verdict = judge(&status);
        assert_eq!(verdict.exit(), 0);
        assert_eq!(
            verdict.notes.not_verified_text().unwrap(),
            "the readiness of beta, which runs an older version"
        );
    }

    #[test]
    fn restores_of_replicated_data_are_not_verified_beside_an_older_peer() {
        let note = |version: Option<&str>, replica| {
            let mut status = with_findings_on_standby(&[]);
            status.nodes[1].version = version.map(str::to_owned);
            status.groups[0].replica = replica;
            judge(&status).notes.not_verified_text()
        };
        let replica = || Some(samples::stale_replica());

        assert_eq!(
            note(Some("0.6.0"), replica()).unwrap(),
            "that no data were restored from a snapshot, because beta runs an older version"
        );
        assert_eq!(note(Some("0.6.0"), None), None);
        for version in [None, Some("0.7.0"), Some("0.10.0"), Some("1.0.0")] {
            assert_eq!(note(version, replica()), None, "{version:?}");
        }
    }

    #[test]
    fn only_a_matching_key_of_an_acceptable_kind_accepts_a_finding() {
        for key in ["service-preflight", "service-preflight:nginx"] {
            let accepted = broken_nginx().with_acceptance(&[key.into()]);
            assert_eq!(
                readiness::of_findings(&[accepted], "shop", true),
                GroupReadiness::Ready
            );
        }

        let mistyped = broken_nginx().with_acceptance(&["service-preflight:ngnix".into()]);
        assert!(
            mistyped.not_ready
                && mistyped
                    .text
                    .contains("`#@ accept service-preflight:ngnix`"),
            "{mistyped:?}"
        );

        for kind in [
            FindingKind::Replica,
            FindingKind::ServiceProbe,
            FindingKind::SplitBrain,
        ] {
            let finding = Finding::new(kind, "");
            assert_eq!(finding.clone().with_acceptance(&[finding.key()]), finding);
        }
    }

    #[test]
    fn accepted_finding_stays_visible_across_the_control_socket() {
        let proxy = AddressConflict {
            address: None,
            by: "router".into(),
            for_ms: 0,
            last_ms: 0,
            unanswered: false,
        };
        let accepted = Finding::from(FindingDetail::AddressConflict(proxy))
            .with_acceptance(&["proxy-arp".into()]);
        let found = serde_json::from_value(serde_json::json!(NodeFindings {
            findings: vec![accepted]
        }))
        .unwrap();

        let status = samples::status();
        let verdict = verdict(VerdictInput::new(&status, &found, 0));
        assert_eq!(
            (
                verdict.exit(),
                verdict.notes.accepted_text().unwrap().as_str()
            ),
            (0, "proxy-arp on alpha")
        );
    }

    #[test]
    fn move_degrades_only_when_it_has_not_succeeded() {
        let mut status = samples::status();
        for (stage, degrades) in [
            (MoveStage::Preparing, false),
            (MoveStage::Refused, true),
            (MoveStage::Failed, true),
        ] {
            let to = status.nodes[1].name.clone();
            status.groups[0].switchover = Some(MoveStatus {
                from: status.node.clone(),
                to,
                stage,
                detail: "502".into(),
            });
            assert_eq!(
                judge(&status)
                    .problems
                    .iter()
                    .any(|problem| problem.text.ends_with(": 502")),
                degrades
            );
            assert_eq!(
                crate::health::switchover::progress(&status.groups[0]).is_none(),
                degrades
            );
        }
    }
}
