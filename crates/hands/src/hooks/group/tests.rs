//! Tests of the order of hook calls, and of their failures.
#![allow(clippy::unwrap_used)]
use super::*;
use GroupRole::{Active, Fault, Standby, Stop};
use systole_drivers::testing::{ScriptedAgents, address, configuration, write_script};

/// Queues all roles at once for a hook that fails on `fault`. Returns its calls and the reports.
async fn run(roles: &[GroupRole]) -> (String, Vec<TaskReport>) {
    let files = ScriptedAgents::new();
    let script = format!("#!/bin/sh\necho \"$1:$2\" >>{}\n[ $2 != fault ]\n", files.path("calls").display());
    write_script(&files.path("hook"), &script);
    let mut configuration = configuration(vec![vec![address("10.9.0.5/24/left")]]);
    configuration.groups[0].hook = Some(files.path("hook"));
    configuration.core.groups[0].label = Some("a $b".into());
    let (reports, mut received) = tokio::sync::mpsc::unbounded_channel();
    let mut hooks = GroupHooks::start(&configuration, &reports);
    roles.iter().for_each(|role| hooks.call(configuration.groups[0].id, *role));
    hooks.call_stop();
    hooks.close(Duration::from_secs(600)).await;
    (std::fs::read_to_string(files.path("calls")).unwrap(), std::iter::from_fn(|| received.try_recv().ok()).collect())
}

#[tokio::test]
async fn calls_continue_in_order_after_a_failure() {
    let (calls, reports) = run(&[Fault, Active, Stop]).await;
    assert_eq!(calls, "a $b:fault\na $b:active\na $b:stop\n");
    assert!(matches!(reports[..], [TaskReport::Found(_), TaskReport::Resolved(_), _]), "{reports:?}");
}

#[tokio::test]
async fn full_queue_drops_the_oldest_calls() {
    let (calls, reports) = run(&[&[Fault][..], &[Standby; QUEUE], &[Active]].concat()).await;
    assert_eq!(calls, "a $b:standby\na $b:active\na $b:stop\n");
    assert!(matches!(reports[0], TaskReport::Log { .. }), "{reports:?}");
}
