//! Valid configurations become clusters, and invalid ones are rejected with the parser's diagnostics.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::run::play;
use crate::script::{ScriptEnding, SimScript, read as read_acts};
use std::time::Duration;

const HA_CF: &str = "keepalive 2\ndeadtime 10\nwarntime 6\ninitdead 60\nudpport 694\nbcast eth0\nucast eth0 10.0.0.2\n\
                     mcast eth1 225.0.0.1 694 1 0\nbaud 19200\nserial /dev/ttyS0\nauto_failback on\nnode nico.test.local \
                     dracofeu\n";
const HARESOURCES: &str = "nico.test.local IPaddr2::192.168.1.236/24/eth0:0 apache2 MailTo::root\ndracofeu 10.0.0.9\n";

#[test]
fn the_files_of_the_tutorial_become_a_cluster() {
    let plan = ClusterPlan::from_files(HA_CF, HARESOURCES).unwrap();
    let names: Vec<_> = plan.settings.iter().map(|s| s.me.as_str()).collect();
    assert_eq!(names, ["nico.test.local", "dracofeu"]);
    let link = |name: &str, link_kind| (LinkName(name.into()), link_kind);
    assert_eq!(
        plan.links,
        [
            link("eth0", SimLinkKind::Lan),
            link("eth1", SimLinkKind::Lan),
            link("/dev/ttyS0", SimLinkKind::Serial { baud: 19_200 })
        ]
    );
    assert_eq!(plan.timing().deadtime(), Duration::from_secs(10));
    let homes: Vec<_> = plan.groups().iter().map(|g| g.home().unwrap().as_str()).collect();
    assert_eq!(homes, ["nico.test.local", "dracofeu"]);
    assert_eq!(plan.groups()[0].interfaces, ["eth0"]);
    assert_eq!(plan.settings[0].digest, plan.settings[1].digest);
}

#[test]
fn such_a_cluster_runs() {
    let plan = ClusterPlan::from_files(HA_CF, HARESOURCES).unwrap();
    let actions = read_acts("0 boot nico.test.local\n1 boot dracofeu\n20 power-cut dracofeu", &plan).unwrap();
    let report = play(&SimScript { seed: 1, plan, actions, ending: ScriptEnding::After { ms: 20_000 } }, true);
    assert_eq!(report.violation, None);
    assert_eq!(report.starts, 3, "{:#?}", report.trace);
}

#[test]
fn files_with_faults_are_refused_with_all_of_them() {
    let refused = ClusterPlan::from_files("node ada bob\nbcast eth0\ndeadtime x\n", "eve 10.0.0.9\n").unwrap_err();
    let message = refused.to_string();
    assert!(message.contains("ha.cf:3:10: "), "{message}");
    assert!(message.contains("haresources:1:1: "), "{message}");
    assert_eq!(message.lines().count(), 2, "{message}");
}

#[test]
fn files_that_name_no_node_are_refused() {
    let refused = ClusterPlan::from_files("bcast eth0\n", "").unwrap_err();
    assert!(refused.diagnostics.iter().any(|diagnostic| diagnostic.code == "no-nodes"), "{refused}");
}
