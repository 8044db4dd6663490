//! Tests of the `systoled` executable. They also make `cargo test` build it, which the end-to-end
//! tests rely on.
#![allow(clippy::unwrap_used)]

use std::process::Command;

#[test]
fn empty_configuration_directory_exits_with_status_6() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_systoled"));
    for option in ["--config-dir", "--state-dir", "--run-dir"] {
        command.arg(option).arg(directory.path());
    }
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(6), "{errors}");
    assert!(errors.contains("ha.cf"), "{errors}");
}
