//! Rehearses the tutorial's cluster and checks the results.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::script::{format_actions, read};
use systole_config::level::LevelProposal;
use systole_types::ClusterRequest;

const HA_CF: &str = "logfacility local0\nkeepalive 2\nwarntime 6\ndeadtime 10\ninitdead 60\nudpport 694\n\
                     bcast eth0\nserial /dev/ttyS0\nauto_failback on\nnode nico.test.local\nnode dracofeu\n";
const HARESOURCES: &str = "nico.test.local IPaddr2::192.168.1.236/24/eth0:0 apache2 MailTo::root\n";

fn start_cluster(ha_cf: &str) -> RehearsalCluster {
    RehearsalCluster::start(ClusterPlan::from_files(ha_cf, HARESOURCES).unwrap()).unwrap()
}

fn some(cluster: &RehearsalCluster, names: &[&str]) -> Vec<IncidentResult> {
    let all = cluster.catalogue();
    let one = |name: &&str| {
        all.iter()
            .find(|i| i.name == *name)
            .unwrap_or_else(|| panic!("no {name}: {all:?}"))
            .clone()
    };
    cluster.singles(names.iter().map(one).collect(), 2, |_, _| {})
}

#[test]
fn no_single_fault_causes_a_split_brain_in_the_tutorial() {
    let cluster = start_cluster(HA_CF);
    let results = cluster.singles(cluster.catalogue(), 2, |_, _| {});
    let level = level_of(cluster.plan(), &results);
    assert_eq!(
        (level.number, level.fault.as_deref()),
        (2, None),
        "{level:?}"
    );
    // Only a dead switch cuts both nodes off from the clients.
    let down: Vec<&str> = results
        .iter()
        .filter(|r| r.is_down())
        .map(|r| r.incident.name.as_str())
        .collect();
    assert_eq!(down, ["switch eth0"]);
    assert_eq!(
        cluster.level_number(2),
        level.number,
        "the quick way says the same"
    );
    assert_eq!(cluster.level(2), level);
}

#[test]
fn outages_of_a_pair_are_plausible() {
    let cluster = start_cluster(HA_CF);
    let results = some(
        &cluster,
        &[
            "power-cut nico.test.local",
            "unplug nico.test.local eth0",
            "silent /dev/ttyS0",
            "switch eth0",
        ],
    );
    let lines: Vec<String> = results
        .iter()
        .map(|result| describe_outcome(cluster.plan(), result.worst(0).unwrap()))
        .collect();
    let back = "dracofeu takes over; fails back to nico.test.local";
    let down = "down until fixed; then runs on nico.test.local";
    assert_eq!(lines, [back, back, "nico.test.local stays active", down]);
    let (_, power) = results[0].outage_ms(0);
    assert!(
        (200..=800).contains(&power),
        "the serial link detects the power failure, and Apache takes time to start: {power}"
    );
    let (_, cable) = results[1].outage_ms(0);
    assert!(
        (1..1500).contains(&cable),
        "a lost carrier is reported over the other link: {cable}"
    );
    assert_eq!(results[2].outage_ms(0), (0, 0));
    assert!(results[3].is_down() && !results[3].has_split_brain());
}

#[test]
fn single_link_is_level_0_and_a_second_network_is_proposed() {
    let cluster = start_cluster(&HA_CF.replace("serial /dev/ttyS0\n", ""));
    let level = cluster.level(2);
    assert_eq!(level.number, 0, "{level:?}");
    assert!(level.because.contains("eth0"), "{level:?}");
    let proposal = proposal(cluster.plan(), &level, 2).unwrap().unwrap();
    assert_eq!(
        proposal,
        LevelProposal {
            line: Some("bcast eth1".into()),
            expire: false,
            level: 2
        }
    );
    for (links, line) in [
        ("bcast ens3", "bcast ens4"),
        ("bcast lan", "bcast eth0"),
        ("bcast eth1\nucast eth0 b", "bcast eth2"),
    ] {
        let plan = ClusterPlan::from_files(
            &HA_CF.replace("bcast eth0\nserial /dev/ttyS0", links),
            HARESOURCES,
        )
        .unwrap();
        assert_eq!(level::second_network(&plan).0, line, "{links}");
    }
}

/// A service address in haresources usually names no interface. A link failure must have the same
/// effect as if the interface were named.
#[test]
fn an_address_without_an_interface_is_where_the_clients_are() {
    let ha_cf = HA_CF.replace("serial /dev/ttyS0\n", "");
    let bare = ClusterPlan::from_files(&ha_cf, "nico.test.local 192.168.1.236 apache2\n").unwrap();
    assert_eq!(bare.groups()[0].interfaces, ["eth0"]);
    assert_eq!(RehearsalCluster::start(bare).unwrap().level_number(2), 0);
}

#[test]
fn an_address_that_stays_when_its_daemon_dies_costs_a_level() {
    let stays = start_cluster(&format!("{HA_CF}#@ expire off\n"));
    let results = stays.singles(stays.catalogue(), 2, |_, _| {});
    let split_brain_of = |kind| {
        results
            .iter()
            .find(|result| result.incident.kind == kind && result.has_split_brain())
    };
    assert!(
        split_brain_of(IncidentKind::Path).is_none(),
        "a link failure is harmless while the daemon runs"
    );
    let level = level_of(stays.plan(), &results);
    assert_eq!(
        (level.number, level.fault.as_deref()),
        (
            0,
            split_brain_of(IncidentKind::LinkWithoutDaemon).map(|result| &*result.incident.name)
        )
    );
    assert!(
        level
            .because
            .starts_with("when eth0 drops all traffic after the daemon on nico"),
        "{level:?}"
    );
    let raise = |ha_cf: &str| {
        let cluster = start_cluster(ha_cf);
        proposal(cluster.plan(), &cluster.level(2), 2)
            .unwrap()
            .unwrap()
    };
    assert_eq!(
        raise(&format!("{HA_CF}#@ expire off\n")),
        LevelProposal {
            line: None,
            expire: true,
            level: 2
        }
    );
    let both = raise(&HA_CF.replace("serial /dev/ttyS0", "#@ expire off"));
    assert_eq!(
        both,
        LevelProposal {
            line: Some("bcast eth1".into()),
            expire: true,
            level: 2
        }
    );
}

#[test]
fn two_faults_together_can_do_what_neither_does_alone() {
    let cluster = start_cluster(HA_CF);
    let results = some(
        &cluster,
        &["silent eth0", "silent /dev/ttyS0", "kill-hands dracofeu"],
    );
    let pairs = cluster.pairs(&results, 2, |_, _| {});
    assert_eq!(
        PairSummary::of(&pairs),
        PairSummary {
            pairs: 3,
            split_brains: 1,
            only_together: 1,
            down: 0,
            needlessly: 0
        }
    );
    let worst = &pairs[0];
    assert_eq!(
        (worst.first.min(worst.second), worst.first.max(worst.second)),
        (0, 1)
    );
    assert!(
        worst.has_split_brain()
            && !worst.expected
            && worst.outcome.lasting == GroupLocation::Doubled(2)
    );
}

#[test]
fn frozen_node_counts_as_neither_serving_nor_holding() {
    let cluster = start_cluster(HA_CF);
    let results = some(
        &cluster,
        &[
            "freeze nico.test.local for 5",
            "freeze nico.test.local for 25",
            "pause nico.test.local for 25",
        ],
    );
    assert!(
        (400..=2000).contains(&results[0].outage_ms(0).1),
        "a frozen kernel fails the host probe"
    );
    // A frozen VM does not know that it was frozen, so it keeps the address until it receives a
    // heartbeat.
    let doubled = results[1].doubled_ms();
    assert!(
        (1..=300).contains(&doubled),
        "the next heartbeat ends the split brain: {doubled}"
    );
    let hangs = results[2].worst(0).unwrap();
    assert!(
        !results[2].has_split_brain() && hangs.moves == 2,
        "the kernel takes the address of a daemon that hangs: {hangs:?}"
    );
}

/// Whichever fault occurs during maintenance, each group runs afterwards, unless that fault also
/// stops it without maintenance.
#[test]
fn a_maintenance_ends_by_itself_under_every_fault_and_leaves_no_group_without_an_owner() {
    const MAINTENANCE_MS: u64 = 60_000;
    let cluster = start_cluster(HA_CF);
    for asked in 0..2 {
        let request = ClusterRequest::Maintain {
            groups: vec![],
            for_ms: Some(MAINTENANCE_MS),
            why: String::new(),
        };
        let begins = TimedAction {
            at_ms: 0,
            action: SimAction::Command {
                node: asked,
                request,
            },
        };
        for incident in cluster.catalogue() {
            let later = incident.actions.iter().map(|step| TimedAction {
                at_ms: step.at_ms + 5000,
                ..step.clone()
            });
            let actions: Vec<TimedAction> = [begins.clone()].into_iter().chain(later).collect();
            let usual = &trial::play(&cluster.world, &incident.actions, incident.lasts_ms, 1)[0];
            let outcome = &trial::play(&cluster.world, &actions, Some(MAINTENANCE_MS + 5000), 1)[0];
            let served = |location| matches!(location, GroupLocation::On(_));
            assert!(
                served(outcome.lasting) || !served(usual.lasting),
                "{}: {outcome:?}, without: {usual:?}",
                incident.name
            );
            assert!(served(outcome.after), "{}: {outcome:?}", incident.name);
            assert!(
                outcome.doubled_ms <= usual.doubled_ms.max(SPLIT_BRAIN_MS),
                "{}: {outcome:?}",
                incident.name
            );
        }
    }
}

#[test]
fn situation_is_parsed_and_has_a_timeline() {
    let cluster = start_cluster(HA_CF);
    let (name, actions) = cluster
        .read("unplug nico.test.local eth0 and after 20 power-cut dracofeu")
        .unwrap();
    assert_eq!(
        actions.iter().map(|step| step.at_ms).collect::<Vec<_>>(),
        [0, 20_000]
    );
    let lines: Vec<String> = cluster
        .timeline(&actions)
        .lines
        .into_iter()
        .map(|(_, who, what)| format!("{who} {what}"))
        .collect();
    assert!(
        lines.iter().any(|line| line == "* power-cut dracofeu"),
        "{lines:?}"
    );
    assert!(
        lines
            .iter()
            .any(|line| line.starts_with("= 192.168.1.236: runs on dracofeu")),
        "{lines:?}"
    );
    assert!(cluster.situation(name, actions).is_down());
    for wrong in [
        "",
        "explode nico.test.local",
        "power-cut nobody",
        "after x power-cut dracofeu",
    ] {
        assert!(cluster.read(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn every_act_of_the_catalogue_can_be_written_and_read() {
    let cluster = start_cluster(HA_CF);
    for incident in cluster.catalogue() {
        assert_eq!(
            read(
                &format_actions(&incident.actions, cluster.plan()),
                cluster.plan()
            )
            .unwrap(),
            incident.actions,
            "{}",
            incident.name
        );
        assert!(cluster.read(&incident.name).is_ok(), "{}", incident.name);
    }
}

#[test]
fn a_group_follows_its_leader_away_from_a_dead_cable_or_port() {
    let follows =
        "nico.test.local IPaddr2::192.168.1.236/24/eth0\n#@ follow=http://127.0.0.1:8008/primary\n";
    let cluster =
        RehearsalCluster::start(ClusterPlan::from_files(HA_CF, follows).unwrap()).unwrap();
    for result in some(
        &cluster,
        &[
            "unplug nico.test.local eth0",
            "shut-port nico.test.local eth0",
        ],
    ) {
        let outcome = result.worst(0).unwrap();
        assert!(
            !result.is_down() && !result.has_split_brain() && outcome.moves == 1,
            "{}: {outcome:?}",
            result.incident.name
        );
    }
}
