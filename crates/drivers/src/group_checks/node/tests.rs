//! Tests of `fall=`, `rise=` and the combination of several checks.
#![allow(clippy::unwrap_used)]
use super::*;
use crate::testing::{address, configuration};
use systole_config::service_options::CheckSpec;

fn check(kind: NodeCheckKind) -> NodeCheck {
    NodeCheck::new(kind, CheckSpec::Proc("haproxy".into()))
}

#[test]
fn only_consecutive_results_change_the_state() {
    let check = NodeCheck { fall: 3.try_into().unwrap(), rise: 2.try_into().unwrap(), ..check(NodeCheckKind::Needs) };
    for (results, expected) in [("+--+---+-++", "++++++----+"), ("-++", "--+")] {
        let mut debounce = Debounce::default();
        let state = |result| if debounce.confirms(result == '+', &check) == (result == '+') { '+' } else { '-' };
        assert_eq!(results.chars().map(state).collect::<String>(), expected);
    }
}

#[test]
fn core_gets_no_success_until_every_check_has_run() {
    let group = configuration(vec![vec![address("10.9.0.5/24/left")]]).core.groups.remove(0);
    let (reports, mut received) = tokio::sync::mpsc::unbounded_channel();
    let mut results = GroupResults { group, count: 2, latest: BTreeMap::new(), reports };
    let mut record = |index, kind, error: Option<&str>| {
        results.record(index, &check(kind), error.map(str::to_owned));
        assert_eq!(matches!(received.try_recv(), Ok(TaskReport::Found(_))), error.is_some());
        let Ok(TaskReport::Input(Input::NodeChecked { failures, reason, .. })) = received.try_recv() else {
            return None;
        };
        Some(format!("{} {} {reason}", failures.needs, failures.prefers))
    };
    assert_eq!(record(0, NodeCheckKind::Prefers, Some("slow")), None);
    assert_eq!(record(1, NodeCheckKind::Needs, Some("down")).unwrap(), "1 1 a `needs=` check fails on this node: down");
    assert_eq!(record(1, NodeCheckKind::Needs, None).unwrap(), "0 1 a `prefers=` check fails on this node: slow");
}
