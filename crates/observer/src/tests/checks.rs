//! The confirmation of a node's checks of itself.

use crate::state::findings::{CheckOutcome, CheckResult, FailingChecks};
use systole_protocol::FindingKind;
use systole_types::readiness::SafeguardHealth::{Failed, Healthy, Unknown};
use systole_types::readiness::evidence::Thresholds;

#[test]
fn second_failure_counts_and_an_unconfirmed_one_leaves_the_verdict_open() {
    let mut checks = FailingChecks::default();
    for (signs, health, confirmed) in [
        ("++", Healthy, 0),
        ("+-", Unknown, 0),
        ("--", Unknown, 1),
        ("--", Failed, 2),
        ("++", Healthy, 2),
        ("++", Healthy, 0),
    ] {
        let mut results = Vec::new();
        for (index, sign) in signs.char_indices() {
            let outcome = match sign {
                '+' => CheckOutcome::Passed,
                _ => CheckOutcome::Failed("syntax error".into()),
            };
            let about = FindingKind::ServicePreflight.of(index);
            results.push(CheckResult { about, outcome });
        }

        let verdict = checks.record(results, Thresholds::TWICE);
        assert_eq!(
            (verdict.health, verdict.confirmed.len()),
            (health, confirmed),
            "{signs}"
        );
    }
}
