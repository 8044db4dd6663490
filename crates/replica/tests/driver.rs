//! Tests `systole-replica` on a machine without the database. The tests with a real PostgreSQL are
//! in the `daemons` tests of the crate `systole`.
#![allow(clippy::unwrap_used)]

use std::process::Command;

#[test]
fn a_missing_cluster_is_stopped_and_every_other_verb_names_it() {
    let executable = systole_lab::built_program("systole-replica");
    let cause = "there is no PostgreSQL cluster in /etc/postgresql/99/none";
    for (arguments, code, expected) in [
        ("postgresql 99/none status", 3, "stopped"),
        ("postgresql 99/none stop", 0, ""),
        ("postgresql 99/none check", 0, cause),
        ("postgresql 99/none start", 1, cause),
        ("postgresql 99/none setup", 1, cause),
        ("postgresql", 1, "usage: "),
    ] {
        let output = Command::new(&executable)
            .args(arguments.split(' '))
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{arguments}");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.starts_with(expected), "{arguments}: {text}");
    }
}
