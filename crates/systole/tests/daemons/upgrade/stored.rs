//! The state directories that each release has left behind open whole. They are kept in `stored/`,
//! so that a merge need not build the older releases.

use super::{STATE, WITHOUT_WITNESS, install, release, released_commits, state};
use crate::pair::{TestNode, TestPair, write};
use crate::witness::{self, THIRD};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use systole_host::state::grants;

const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/daemons/upgrade/stored");
/// The release that has neither a history nor maintenance.
const FIRST: &str = "02177fe";
const REASON: &str = "stored by an earlier release";
const REPLICA: &str = r#"#!/bin/sh
# systole: copy
case $1 in
start) touch /run/primary ;;
stop) rm -f /run/primary ;;
status) if [ -e /run/primary ]; then echo running; else echo stopped; fi ;;
fit | rejoin) cat /var/fit ;;
esac
"#;

/// A pair that uses all the stored state that one release knows.
struct StatefulPair {
    pair: TestPair,
    /// Only its presence in ha.cf makes it a witness.
    third: TestNode,
    has_witness: bool,
}

impl StatefulPair {
    fn for_release(commit: &str) -> StatefulPair {
        let has_witness = !WITHOUT_WITNESS.contains(&commit);
        let line = if has_witness {
            format!("#@ witness pi {THIRD}")
        } else {
            String::new()
        };
        let (pair, third) = witness::pair_and_third_host(witness::STORE_TIMES, &line);

        if has_witness {
            let group = "alpha replica IPaddr2::192.168.1.236/24/eth0 apache2\n";
            for member in [&pair.alpha, &pair.beta, &third] {
                write(&member.node, "haresources", group, 0o644);
                write(&member.node, "resource.d/replica", REPLICA, 0o755);
                write(&member.node, "/var/fit", "complete\n", 0o644);
            }
        } else {
            pair.write("authkeys", "auth 1\n1 sha1 a-secret-of-the-test\n", 0o600);
        }
        StatefulPair {
            pair,
            third,
            has_witness,
        }
    }

    fn members(&self) -> Vec<&TestNode> {
        let mut members = self.pair.both().to_vec();
        members.extend(self.has_witness.then_some(&self.third));
        members
    }

    fn start(&mut self) {
        if self.has_witness {
            self.third.start();
        }
        self.pair.up();
        if self.has_witness {
            witness::wait_for_quorum_rule(&self.pair, "majority");
        }
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    let copied = Command::new("cp").arg("-rT").args([from, to]).status();
    assert!(copied.unwrap().success());
}

/// Runs a release, and keeps what it has stored.
fn record(commit: &str, directory: &Path) {
    let mut cluster = StatefulPair::for_release(commit);
    for member in cluster.members() {
        install(member, &release(commit));
    }
    cluster.start();

    if cluster.has_witness {
        let has_grant =
            |pair: &TestPair| !pair.alpha.cli_status()["groups"][0]["copy"]["right"].is_null();
        cluster
            .pair
            .wait("a replica in sync", |pair| Ok(!has_grant(pair)));
        cluster.pair.beta.power_cut();
        cluster
            .pair
            .wait("the write grant", |pair| Ok(has_grant(pair)));
        cluster.pair.beta.node.power_on().unwrap();
        install(&cluster.pair.beta, &release(commit));
        cluster.pair.beta.start();
        cluster.pair.wait_until_both_active();
        cluster
            .pair
            .wait("a replica in sync", |pair| Ok(!has_grant(pair)));
    }
    if commit != FIRST {
        let pair = &cluster.pair;
        pair.when_ready(
            &pair.alpha,
            &["maintenance", "on", "--for", "1m", "--why", REASON],
        );
    }

    cluster.pair.beta.stop();
    cluster.pair.alpha.stop();
    for member in cluster.members() {
        copy(&member.node.disk(STATE), &directory.join(member.name()));
    }
}

fn generation(text: &[u8]) -> u64 {
    String::from_utf8_lossy(text).trim().parse().unwrap()
}

/// Returns the number of the replica's term in the file `rights`. It grows with each write grant.
fn term(rights: &[u8]) -> u64 {
    let records = grants::records(rights).unwrap();
    records.values().next().unwrap().term.number
}

fn open(commit: &str, directory: &Path) {
    let mut cluster = StatefulPair::for_release(commit);
    for member in cluster.members() {
        copy(&directory.join(member.name()), &member.node.disk(STATE));
    }
    cluster.start();

    for member in cluster.members() {
        let stored = directory.join(member.name());
        let files = member.sh(&format!("ls {STATE}"));
        assert!(
            !files.contains("damaged"),
            "{commit}: {files}\n{}",
            member.daemon_log()
        );
        for file in fs::read_dir(&stored).unwrap() {
            let name = file.unwrap().file_name().into_string().unwrap();
            assert!(
                files.lines().any(|kept| kept == name),
                "{commit}: {name} is gone"
            );
        }
    }

    for member in cluster.pair.both() {
        let stored = |name| fs::read(directory.join(member.name()).join(name)).unwrap();
        assert_eq!(state(member, "hb_uuid"), stored("hb_uuid"), "{commit}");
        assert!(generation(&state(member, "hb_generation")) > generation(&stored("hb_generation")));
        if cluster.has_witness {
            assert!(
                term(&state(member, "rights")) >= term(&stored("rights")),
                "{commit}"
            );
        }
    }
    if commit != FIRST {
        let history = cluster
            .pair
            .alpha
            .systole(&["history", "--last", "400"])
            .out;
        assert!(history.contains(REASON), "{commit}: {history}");
    }
}

#[test]
#[ignore = "make test-full"]
fn the_stored_state_of_every_release_opens_whole() {
    let mut recorded: Vec<PathBuf> = Vec::new();
    for commit in released_commits() {
        let directory = Path::new(STORED).join(&commit);
        if directory.exists() {
            open(&commit, &directory);
        } else {
            record(&commit, &directory);
            recorded.push(directory);
        }
    }
    assert!(
        recorded.is_empty(),
        "recorded; add them to Git: {recorded:?}"
    );
}
