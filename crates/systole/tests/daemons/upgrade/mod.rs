//! Rolling upgrades: each released version paired with the current one in both roles, and the upgrade itself under
//! client load. `make test-full` and `make upgrade` build the released versions.

mod files;
mod stores;

use crate::pair::{HARESOURCES, TIMEOUT, TestNode, pair, patient_pair, write};
use crate::witness::{self, THIRD};
use std::time::Instant;
use systole_lab::PairSide;

/// Names the programs of the released versions, the first one first, with colons between them.
const RELEASED: &str = "SYSTOLE_RELEASED";
/// How many of the released versions, from the first, know neither witnesses nor encrypted heartbeats.
const WITHOUT_WITNESS: usize = 2;
const TODAY: &str = env!("CARGO_BIN_EXE_systole");
const STATE: &str = "/var/lib/heartbeat";

/// Puts a program in the place of the one that is installed there. A daemon that runs goes on as it is.
fn install(member: &TestNode, program: &str) {
    let kept = member.node.disk("/var/systole");
    // The file of a running daemon is not written to.
    let _ = std::fs::remove_file(&kept);
    std::fs::copy(program, &kept).unwrap();
    for place in ["/opt/systole/bin/systole", "/opt/systole/bin/systoled"] {
        let done = member.node.sh(&format!("umount {place} 2>/dev/null; ln -sf /var/systole {place}")).unwrap();
        assert_eq!(done.code(), Some(0), "{done:?}");
    }
}

fn released() -> Vec<String> {
    let named = std::env::var(RELEASED).unwrap_or_else(|_| panic!("{RELEASED} names no program: run make upgrade"));
    named.split(':').map(str::to_owned).collect()
}

fn state(member: &TestNode, file: &str) -> Vec<u8> {
    std::fs::read(member.node.disk(STATE).join(file)).unwrap()
}

/// Installs and starts another version on a stopped node, and checks that its identity is kept.
fn upgrade(member: &mut TestNode, program: &str) {
    let uuid = state(member, "hb_uuid");
    let life = state(member, "hb_generation");
    install(member, program);
    member.start();
    assert_eq!(state(member, "hb_uuid"), uuid);
    assert!(state(member, "hb_generation") >= life);
}

#[test]
#[ignore = "make upgrade"]
fn the_history_names_a_peer_whose_version_keeps_none() {
    let mut pair = pair("off", HARESOURCES);
    install(&pair.beta, &released()[0]);
    pair.up();
    let told = pair.alpha.systole(&["history"]);
    let missing = "the events of beta are missing: beta runs an earlier version";
    assert!(told.code() == Some(0) && told.out.contains(missing), "{told:?}");
    assert!(told.out.contains("192.168.1.236 runs on alpha"), "{told:?}");
}

#[test]
#[ignore = "make upgrade"]
fn one_machine_after_the_other_is_upgraded_and_not_one_page_is_missed() {
    released().iter().for_each(|released| change_over(released));
}

#[test]
#[ignore = "make upgrade"]
fn a_profile_with_its_own_deadtime_is_the_same_configuration_in_every_version() {
    for released in released() {
        let mut pair =
            crate::pair::pair_with("#@ profile default\ndeadtime 20\nbcast eth0\nauto_failback on\nnode alpha beta\n");
        install(&pair.beta, &released);
        pair.up();
        pair.wait("both nodes to agree", |pair| {
            let agrees = |member: &TestNode| {
                let status = member.shown().to_string();
                status.contains("\"same_configuration\":true")
                    && !status.contains("\"same_configuration\":false")
                    && member.systole(&["diff"]).code() == Some(0)
            };
            Ok(pair.both().into_iter().all(agrees))
        });
    }
}

fn change_over(released: &str) {
    let mut pair = patient_pair("on", HARESOURCES);
    install(&pair.alpha, released);
    install(&pair.beta, released);
    pair.up();
    let from = pair.browse_patiently();
    let apache = pair.alpha.apache_main();
    pair.beta.stop();
    upgrade(&mut pair.beta, TODAY);
    pair.both_active();
    // The active node restarts, and the next version adopts its services.
    pair.when_ready(&pair.alpha, &["restart", "--within", "30"]);
    let ended = pair.alpha.daemon().wait(TIMEOUT).unwrap();
    assert!(ended.is_some_and(|status| status.success()), "{ended:?}\n{}", pair.logs());
    upgrade(&mut pair.alpha, TODAY);
    pair.both_active();
    pair.wait_for_renewal(&pair.alpha);
    pair.uninterrupted("alpha", from);
    assert_eq!(pair.alpha.apache_main(), apache, "the same Apache\n{}", pair.logs());
}

/// Runs a failover, a failback, two switchovers and a shutdown on a mixed pair.
fn live_together(alpha: &str, beta: &str) {
    let mut pair = pair("on", HARESOURCES).with_times(5, 60);
    install(&pair.alpha, alpha);
    install(&pair.beta, beta);
    pair.up();
    let from = Instant::now();
    pair.alpha.power_cut();
    pair.settled("beta");
    pair.alpha.node.power_on().unwrap();
    install(&pair.alpha, alpha);
    pair.alpha.start();
    pair.both_active();
    pair.settled("alpha");
    let said = pair.alpha.systole(&["standby"]);
    assert_eq!(said.code(), Some(0), "{said:?}\n{}", pair.logs());
    pair.settled("beta");
    let said = pair.alpha.systole(&["takeover"]);
    assert_eq!(said.code(), Some(0), "{said:?}\n{}", pair.logs());
    pair.settled("alpha");
    pair.alpha.stop();
    pair.settled("beta");
    pair.never_two(from);
}

#[test]
#[ignore = "make upgrade"]
fn a_released_version_owns_beside_todays() {
    released().iter().for_each(|released| live_together(released, TODAY));
}

#[test]
#[ignore = "make upgrade"]
fn todays_version_owns_beside_a_released_one() {
    released().iter().for_each(|released| live_together(TODAY, released));
}

/// These versions reject `#@ witness`, so only the upgraded node has it.
#[test]
#[ignore = "make upgrade"]
fn beside_a_released_version_no_witness_is_waited_for() {
    for released in &released()[..WITHOUT_WITNESS] {
        let mut pair = pair("off", HARESOURCES).with_times(5, 10);
        install(&pair.alpha, released);
        pair.beta.sh("echo '#@ witness pi 192.168.1.3' >>/etc/ha.d/ha.cf");
        pair.alpha.start();
        pair.settled("alpha");
        let from = Instant::now();
        pair.beta.start();
        pair.wait("the reason", |pair| Ok(pair.beta.shown()["troubles"].to_string().contains("an earlier version")));
        pair.both_active();
        pair.undisturbed("alpha", from);
        pair.alpha.power_cut();
        pair.settled("beta");
    }
}

/// Encrypted heartbeats, votes and leases pass between two versions. The witness has the version of the standby.
fn share_a_witness(released: &str, old: PairSide) {
    let (mut pair, mut pi) = witness::three(witness::TIMES, &format!("#@ witness pi {THIRD}"));
    install(pair.at(old), released);
    if old == PairSide::Beta {
        install(&pi, released);
    }
    pi.start();
    pair.up();
    witness::reload_periodically(&pair, "majority");
    witness::assert_no_split_brain(&pair);
}

#[test]
#[ignore = "make upgrade"]
fn a_released_version_and_todays_share_a_witness_and_an_encrypted_key() {
    let versions = released().split_off(WITHOUT_WITNESS);
    assert!(!versions.is_empty(), "{RELEASED} names no version that knows witnesses");
    for released in &versions {
        PairSide::BOTH.into_iter().for_each(|old| share_a_witness(released, old));
    }
}

/// Returns the configuration digest that `program` computes, or `None` if it rejects the configuration.
fn meant(member: &TestNode, program: &str) -> Option<u64> {
    let said = member.node.run(&[program, "check", "--format", "json"]).unwrap().out;
    let summary: serde_json::Value = serde_json::from_str(said.lines().last().unwrap()).unwrap();
    summary["summary"]["configuration"]["core"]["digest"].as_u64()
}

/// Otherwise a node stays down after its upgrade, or a pair of two versions says that its files differ.
#[test]
#[ignore = "make upgrade"]
fn files_that_a_released_version_accepts_are_accepted_and_mean_the_same() {
    let pair = pair("on", HARESOURCES);
    for script in files::SCRIPTS {
        write(&pair.alpha.node, &format!("resource.d/{script}"), "#!/bin/sh\necho stopped\n", 0o755);
    }
    let mut wrong = String::new();
    let mut refused_by_all = Vec::new();
    let released = released();
    let programs = released.iter().enumerate().map(|(number, program)| {
        let place = format!("/var/released-{number}");
        std::fs::copy(program, pair.alpha.node.disk(&place)).unwrap();
        (program, place)
    });
    let programs: Vec<_> = programs.collect();
    for (ha_cf, haresources) in files::all() {
        write(&pair.alpha.node, "ha.cf", &ha_cf, 0o644);
        write(&pair.alpha.node, "haresources", &haresources, 0o644);
        let today = meant(&pair.alpha, "systole");
        // Where the released ones differ among themselves, the first counts.
        let first = programs.iter().find_map(|(released, place)| Some((released, meant(&pair.alpha, place)?)));
        if first.is_none() {
            refused_by_all.push(format!("{ha_cf}{haresources}"));
        }
        if let Some((released, before)) = first.filter(|(_, before)| Some(*before) != today) {
            wrong += &format!("--- {released}: {before:x?}, today {today:x?}\n{ha_cf}\n{haresources}\n");
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    assert_eq!(refused_by_all, [""; 0], "these files prove nothing");
}
