//! Rolling upgrades: each released version paired with the current one in both roles, and the
//! upgrade itself under client load. `make test-full` builds the newest release. `make upgrade`
//! repeats its tests with all, and adds those that need an older one.

mod files;
pub mod manual;
mod stored;
mod stores;

use crate::pair::{HARESOURCES, TIMEOUT, TestNode, pair, relaxed_pair, write};
use crate::witness::{self, THIRD};
use std::path::Path;
use std::time::Instant;
use systole_lab::PairSide;

/// The environment variable that lists the executables of the released versions, oldest first and
/// separated by colons.
const RELEASED: &str = "SYSTOLE_RELEASED";
/// The early releases that support neither witnesses nor encrypted heartbeats.
const WITHOUT_WITNESS: [&str; 2] = ["02177fe", "9753fecf"];
const TODAY: &str = env!("CARGO_BIN_EXE_systole");
const STATE: &str = "/var/lib/heartbeat";

/// Installs the version whose `systole` executable is `program`. A running daemon is not affected.
pub fn install(member: &TestNode, program: &str) {
    if program == TODAY {
        return install_with_daemon(member, Path::new(program), &crate::support::systoled());
    }

    copy_executable(member, Path::new(program), "/var/systole");
    link_command(member, "systole", "/var/systole");
    // The `systole` of every released version contains its daemon.
    link_command(member, "systoled", "/var/systole");
}

/// Installs a build whose daemon is a separate executable, as in the package.
pub fn install_with_daemon(member: &TestNode, systole: &Path, systoled: &Path) {
    copy_executable(member, systole, "/var/systole");
    link_command(member, "systole", "/var/systole");
    copy_executable(member, systoled, "/var/systoled");
    link_command(member, "systoled", "/var/systoled");
}

fn copy_executable(member: &TestNode, source: &Path, destination: &str) {
    let destination = member.node.disk(destination);
    // The executable of a running daemon can be removed, but not overwritten.
    let _ = std::fs::remove_file(&destination);
    std::fs::copy(source, &destination).unwrap();
}

/// Replaces a command that the lab has mounted on the node with a link to `target`.
fn link_command(member: &TestNode, name: &str, target: &str) {
    let path = format!("/opt/systole/bin/{name}");
    member.sh(&format!(
        "umount {path} 2>/dev/null; ln -sf {target} {path}"
    ));
}

/// Returns all released commits, oldest first.
fn released_commits() -> Vec<String> {
    let commits = std::env::var("RELEASED").expect("run this through make");
    commits.split_whitespace().map(str::to_owned).collect()
}

/// Returns the `systole` of each release that this run has built.
pub fn released() -> Vec<String> {
    let named = std::env::var(RELEASED)
        .unwrap_or_else(|_| panic!("{RELEASED} names no program: run make upgrade"));
    named.split(':').map(str::to_owned).collect()
}

/// Returns the `systole` of one released commit. Its other programs lie beside it.
pub fn release(commit: &str) -> String {
    let found = released().into_iter().find(|path| path.contains(commit));
    found.unwrap_or_else(|| panic!("{RELEASED} names no program of {commit}"))
}

fn state(member: &TestNode, file: &str) -> Vec<u8> {
    std::fs::read(member.node.disk(STATE).join(file)).unwrap()
}

/// Installs and starts another version on a stopped node, and checks that its identity is kept.
fn upgrade(member: &mut TestNode, program: &str) {
    let uuid = state(member, "hb_uuid");
    let generation = state(member, "hb_generation");
    install(member, program);
    member.start();
    assert_eq!(state(member, "hb_uuid"), uuid);
    assert!(state(member, "hb_generation") >= generation);
}

#[test]
#[ignore = "make upgrade"]
fn the_history_names_a_peer_whose_version_keeps_none() {
    let mut pair = pair("off", HARESOURCES);
    install(&pair.beta, &release("02177fe"));
    pair.up();
    let report = pair.alpha.systole(&["history"]);
    let missing = "the events of beta are missing: beta runs an earlier version";
    assert!(
        report.code() == Some(0) && report.out.contains(missing),
        "{report:?}"
    );
    assert!(
        report.out.contains("192.168.1.236 runs on alpha"),
        "{report:?}"
    );
}

#[test]
#[ignore = "make test-full"]
fn rolling_upgrade_loses_no_request() {
    released()
        .iter()
        .for_each(|released| rolling_upgrade(released));
}

#[test]
#[ignore = "make test-full"]
fn a_profile_with_its_own_deadtime_is_the_same_configuration_in_every_version() {
    for released in released() {
        let mut pair = crate::pair::pair_with(
            "#@ profile default\ndeadtime 20\nbcast eth0\nauto_failback on\nnode alpha beta\n",
        );
        install(&pair.beta, &released);
        pair.up();
        pair.wait("both nodes to agree", |pair| {
            let agrees = |member: &TestNode| {
                let status = member.cli_status().to_string();
                status.contains("\"same_configuration\":true")
                    && !status.contains("\"same_configuration\":false")
                    && member.systole(&["diff"]).code() == Some(0)
            };
            Ok(pair.both().into_iter().all(agrees))
        });
    }
}

/// Released versions have only seen a peer's configuration change together with its incarnation.
#[test]
#[ignore = "make test-full"]
fn released_peer_follows_a_reload_without_a_restart() {
    for released in released() {
        let mut pair = relaxed_pair("off", HARESOURCES);
        install(&pair.beta, &released);
        pair.up();
        let from = pair.use_tolerant_client();
        let generation = pair.alpha.live_status().generation;

        let more = format!("{HARESOURCES}alpha 192.168.1.237/24/eth0\n");
        for (haresources, is_same) in [(more.as_str(), false), (HARESOURCES, true)] {
            write(&pair.alpha.node, "haresources", haresources, 0o644);
            pair.reload(PairSide::Alpha);
            pair.wait("the peer to see the change", |pair| {
                let differs = pair
                    .beta
                    .cli_status()
                    .to_string()
                    .contains("\"same_configuration\":false");
                let has_address = pair.alpha.sh("ip address").contains("192.168.1.237");
                Ok(differs != is_same && has_address != is_same)
            });
        }
        pair.assert_uninterrupted("alpha", from);
        assert_eq!(pair.alpha.live_status().generation, generation);

        pair.when_ready(&pair.alpha, &["standby"]);
        pair.wait_until_serving("beta");
    }
}

fn rolling_upgrade(released: &str) {
    let mut pair = relaxed_pair("on", HARESOURCES);
    install(&pair.alpha, released);
    install(&pair.beta, released);
    pair.up();
    let from = pair.use_tolerant_client();
    let apache = pair.alpha.apache_main();
    pair.beta.stop();
    upgrade(&mut pair.beta, TODAY);
    pair.wait_until_both_active();
    // The active node restarts, and the next version adopts its services.
    pair.when_ready(&pair.alpha, &["restart", "--within", "30"]);
    let ended = pair.alpha.daemon().wait(TIMEOUT).unwrap();
    assert!(
        ended.is_some_and(|status| status.success()),
        "{ended:?}\n{}",
        pair.logs()
    );
    upgrade(&mut pair.alpha, TODAY);
    pair.wait_until_both_active();
    pair.wait_for_renewal(&pair.alpha);
    pair.assert_uninterrupted("alpha", from);
    assert_eq!(
        pair.alpha.apache_main(),
        apache,
        "the same Apache\n{}",
        pair.logs()
    );
}

/// Runs a failover, a failback, two switchovers and a shutdown on two nodes with different Systole
/// versions.
fn exercise_mixed_pair(alpha: &str, beta: &str) {
    let mut pair = pair("on", HARESOURCES).with_times(5, 60);
    install(&pair.alpha, alpha);
    install(&pair.beta, beta);
    pair.up();
    let from = Instant::now();
    pair.alpha.power_cut();
    pair.wait_until_serving("beta");
    pair.alpha.node.power_on().unwrap();
    install(&pair.alpha, alpha);
    pair.alpha.start();
    pair.wait_until_both_active();
    pair.wait_until_serving("alpha");
    let output = pair.alpha.systole(&["standby"]);
    assert_eq!(output.code(), Some(0), "{output:?}\n{}", pair.logs());
    pair.wait_until_serving("beta");
    let output = pair.alpha.systole(&["takeover"]);
    assert_eq!(output.code(), Some(0), "{output:?}\n{}", pair.logs());
    pair.wait_until_serving("alpha");
    pair.alpha.stop();
    pair.wait_until_serving("beta");
    pair.assert_no_split_brain(from);
}

#[test]
#[ignore = "make test-full"]
fn released_active_node_works_with_a_current_standby() {
    released()
        .iter()
        .for_each(|released| exercise_mixed_pair(released, TODAY));
}

#[test]
#[ignore = "make test-full"]
fn current_active_node_works_with_a_released_standby() {
    released()
        .iter()
        .for_each(|released| exercise_mixed_pair(TODAY, released));
}

/// The earliest releases reject the `#@ witness` setting, so only the upgraded node's ha.cf
/// contains it.
#[test]
#[ignore = "make upgrade"]
fn witness_is_ignored_if_the_peer_does_not_support_it() {
    for released in &WITHOUT_WITNESS.map(release) {
        let mut pair = pair("off", HARESOURCES).with_times(5, 10);
        install(&pair.alpha, released);
        pair.beta
            .sh("echo '#@ witness pi 192.168.1.3' >>/etc/ha.d/ha.cf");
        pair.alpha.start();
        pair.wait_until_serving("alpha");
        let from = Instant::now();
        pair.beta.start();
        pair.wait("the reason", |pair| {
            Ok(pair.beta.cli_status()["troubles"]
                .to_string()
                .contains("an earlier version"))
        });
        pair.wait_until_both_active();
        pair.assert_undisturbed("alpha", from);
        pair.alpha.power_cut();
        pair.wait_until_serving("beta");
    }
}

/// Encrypted heartbeats, votes and leases pass between two versions. The witness has the version of
/// the standby.
fn share_a_witness(released: &str, old: PairSide) {
    let (mut pair, mut pi) =
        witness::pair_and_third_host(witness::TIMES, &format!("#@ witness pi {THIRD}"));
    install(pair.at(old), released);
    if old == PairSide::Beta {
        install(&pi, released);
    }
    pi.start();
    pair.up();
    witness::wait_for_quorum_rule(&pair, "majority");
    witness::assert_no_split_brain(&pair);
}

#[test]
#[ignore = "make test-full"]
fn a_released_version_and_todays_share_a_witness_and_an_encrypted_key() {
    let mut versions = released();
    versions.retain(|path| !WITHOUT_WITNESS.iter().any(|commit| path.contains(commit)));
    assert!(
        !versions.is_empty(),
        "{RELEASED} names no version that knows witnesses"
    );
    for released in &versions {
        PairSide::BOTH
            .into_iter()
            .for_each(|old| share_a_witness(released, old));
    }
}

/// Returns the configuration digest that `program` computes, or `None` if it rejects the
/// configuration.
fn config_digest(member: &TestNode, program: &str) -> Option<u64> {
    // The first release simulates the cluster in `check`, which takes long with short timers.
    let limit = std::time::Duration::from_secs(600);
    let output = member
        .node
        .run_within(&[program, "check", "--format", "json"], limit)
        .unwrap()
        .out;
    let summary: serde_json::Value = serde_json::from_str(output.lines().last().unwrap()).unwrap();
    summary["summary"]["configuration"]["core"]["digest"].as_u64()
}

/// If this build rejected an old configuration, a node would stay down after its upgrade. If it
/// computed another digest, a half-upgraded pair would report that its files differ.
#[test]
#[ignore = "make test-full"]
fn files_that_a_released_version_accepts_are_accepted_and_mean_the_same() {
    let pair = pair("on", HARESOURCES);
    for script in files::SCRIPTS {
        write(
            &pair.alpha.node,
            &format!("resource.d/{script}"),
            "#!/bin/sh\necho stopped\n",
            0o755,
        );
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
        let today = config_digest(&pair.alpha, "systole");
        // Releases may compute different digests, so compare with the oldest release that accepts
        // the files.
        let first = programs
            .iter()
            .find_map(|(released, place)| Some((released, config_digest(&pair.alpha, place)?)));
        if first.is_none() {
            refused_by_all.push(format!("{ha_cf}{haresources}"));
        }
        if let Some((released, before)) = first.filter(|(_, before)| Some(*before) != today) {
            wrong +=
                &format!("--- {released}: {before:x?}, today {today:x?}\n{ha_cf}\n{haresources}\n");
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    assert_eq!(refused_by_all, [""; 0], "these files prove nothing");
}
