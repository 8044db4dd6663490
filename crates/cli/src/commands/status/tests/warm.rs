//! Tests how the detailed status shows warm services, which run on all nodes.

use super::*;

#[test]
fn where_a_service_is_warm_is_on_the_page_and_so_is_a_failed_stop_of_another_node() {
    let mut snapshot = status();
    snapshot.groups[0].warm = Some(cold());
    let text = page(&snapshot, 12, &[], None, false);
    assert!(
        text.contains("\n    warm services: alpha: active, beta: not ready\n"),
        "{text}"
    );
    let beta = NodeName::new("beta").unwrap();
    snapshot.groups[0].active_nodes = vec![beta.clone()];
    snapshot.groups[0].blocked_on = vec![beta];
    snapshot.groups[0].here = ClaimState::Idle;
    let text = page(&snapshot, 12, &[], None, false);
    assert!(
        text.contains("  a stop failed on beta  ") && !text.contains("  on beta  "),
        "{text}"
    );
}
