//! A pair with one node of a released version.

use crate::machines::machines_with;
use systole_lab::TestPermit;

#[test]
#[ignore = "make test-full"]
fn mixed_pair_with_0_4_mirrors_in_both_directions() {
    mirror_in_both_directions("8a692433");
}

#[test]
#[ignore = "make test-full"]
fn mixed_pair_with_0_5_mirrors_in_both_directions() {
    mirror_in_both_directions("4cc5a136");
}

fn mirror_in_both_directions(commit: &str) {
    let _permit = TestPermit::take();
    let programs = std::env::var("SYSTOLE_RELEASED").unwrap();
    let released = std::env::split_paths(&programs)
        .find(|path| path.to_string_lossy().contains(commit))
        .unwrap();
    let (alpha, beta) = machines_with(&released.with_file_name("systole-replica"));
    alpha.sh("m setup");
    beta.sh("m setup");

    for (round, (source, standby)) in [(&alpha, &beta), (&beta, &alpha)].into_iter().enumerate() {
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
