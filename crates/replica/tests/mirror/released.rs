//! A pair with one node of a released version.

use crate::machines::{Machine, machines_with};
use crate::sqlite;
use systole_lab::TestPermit;

#[test]
#[ignore = "make upgrade"]
fn mixed_pair_with_0_4_mirrors_in_both_directions() {
    mirror_in_both_directions(&Pair::with("8a692433"));
}

#[test]
#[ignore = "make upgrade"]
fn mixed_pair_with_0_5_mirrors_in_both_directions() {
    mirror_in_both_directions(&Pair::with("4cc5a136"));
}

#[test]
#[ignore = "make test-full"]
fn mixed_pair_with_0_6_mirrors_in_both_directions() {
    mirror_in_both_directions(&Pair::with("daee8445"));
}

#[test]
#[ignore = "make upgrade"]
fn mixed_pair_with_0_5_copies_databases_in_both_directions() {
    let Pair { alpha, beta, .. } = &Pair::with("4cc5a136");
    sqlite::create(alpha, "wal", 10);

    for (round, (source, standby)) in [(alpha, beta), (beta, alpha)].into_iter().enumerate() {
        source.change("m start");
        standby.change("");
        // The commit stays in the log, which 0.5 neither sends nor takes.
        source.sh(
            "sqlite3 -cmd '.timeout 100000' /var/www/app/db '.dbconfig no_ckpt_on_close on' \
            'INSERT INTO log(time) VALUES(0); UPDATE item SET hits = hits + 1 WHERE id = 1'",
        );
        standby.sh("m catch-up");
        standby.is_fine();
        source.change("HA_HANDOVER=50 m stop");
        standby.kill();
        assert_eq!(sqlite::verify(standby, "count(*)"), round as f64 + 1.0);
    }
}

/// Two machines that are set up. Alpha has the released version.
struct Pair {
    alpha: Machine,
    beta: Machine,
    _permit: TestPermit,
}

impl Pair {
    fn with(commit: &str) -> Pair {
        let _permit = TestPermit::take();
        let programs = std::env::var("SYSTOLE_RELEASED").unwrap();
        let released = std::env::split_paths(&programs)
            .find(|path| path.to_string_lossy().contains(commit))
            .unwrap();
        let (alpha, beta) = machines_with(&released.with_file_name("systole-replica"));
        alpha.sh("m setup");
        beta.sh("m setup");
        Pair {
            alpha,
            beta,
            _permit,
        }
    }
}

fn mirror_in_both_directions(Pair { alpha, beta, .. }: &Pair) {
    for (round, (source, standby)) in [(alpha, beta), (beta, alpha)].into_iter().enumerate() {
        source.change("m start");
        standby.change("");
        for change in [
            "mkdir a; seq 99999 >a/log",
            "echo 1 >>a/log",
            &format!("mv a {round}"),
        ] {
            source.sh(&format!("cd /var/www; {change}"));
            standby.matches(source);
        }
        standby.is_fine();
        assert_eq!(
            source.change(&format!("echo {round} >/var/www/last; m stop")),
            ""
        );
        assert_eq!(standby.listing(), source.listing());
    }
}
