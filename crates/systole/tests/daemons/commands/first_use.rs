//! Checks output that a new user sees before reading the manual.

use crate::pair::{HARESOURCES, pair_with_links, relaxed_pair};

#[test]
fn an_unknown_command_suggests_no_hidden_one() {
    for (word, hidden) in [("definitons", "definitions"), ("handz", "hands")] {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_systole"))
            .arg(word)
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && error.contains(word) && !error.contains(hidden),
            "{error}"
        );
    }
}

#[test]
fn usage_error_is_unknown_to_nagios() {
    for (words, code, beginning) in [
        ("status --nagios --wrong", 3, "SYSTOLE UNKNOWN - "),
        ("status --json --nagios", 3, "SYSTOLE UNKNOWN - "),
        ("status --nagios=yes", 3, "SYSTOLE UNKNOWN - "),
        ("status --wait=soon --nagios", 3, "SYSTOLE UNKNOWN - "),
        ("status --nagios --help", 0, "Show the health"),
        ("status --wrong", 2, ""),
    ] {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_systole"))
            .args(words.split(' '))
            .output()
            .unwrap();
        assert!(
            output.status.code() == Some(code) && output.stdout.starts_with(beginning.as_bytes()),
            "{words}: {output:?}"
        );
    }
}

#[test]
fn status_lists_the_services_and_leaves_key_and_statistics_to_verbose() {
    let mut pair = relaxed_pair("on", HARESOURCES);
    pair.up();
    pair.wait_until_healthy(&pair.beta);
    let short = pair.beta.systole(&["status"]).out;
    let verbose = pair.beta.systole(&["status", "--verbose"]).out;
    assert!(
        short.contains("; services: apache2\n") && short.lines().count() <= 10,
        "{short}"
    );
    for detail in [
        "heartbeats are signed",
        "worst gap",
        "near timeouts",
        "Links of this node",
    ] {
        assert!(
            !short.contains(detail) && verbose.contains(detail),
            "{detail}\n{short}\n{verbose}"
        );
    }
}

#[test]
fn rehearse_explains_its_faults() {
    let pair = pair_with_links("bcast eth0\n", "on", HARESOURCES);
    for (fault, expected) in [
        ("deaf alpha", "deaf alpha: a firewall drops the heartbeats"),
        (
            "kill-hands",
            "kill-hands alpha: the hands process (which starts and stops services) on alpha is killed",
        ),
        (
            "start-fails alpha",
            "no effect until the next start or stop on that node",
        ),
        (
            "hangs alpha",
            "no effect until the next start or stop on that node",
        ),
    ] {
        let page = pair.alpha.systole(&["rehearse", "--fault", fault]).out;
        assert!(page.contains(expected), "{page}");
    }
}
