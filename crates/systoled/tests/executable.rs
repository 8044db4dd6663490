//! Tests of the `systoled` executable. They also make `cargo test` build it, which the end-to-end
//! tests rely on.
#![allow(clippy::unwrap_used)]

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use systole_drivers::witness_store::helper;
use systole_drivers::witness_store::shell::Ssh;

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

/// Sends requests to the server of a witness directory. Returns its lines, with a dash for each name
/// that is missing, and what the directory then contains.
fn converse(mut server: Command, directory: &Path, requests: &str) -> (Vec<String>, String) {
    let server = server.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut server = server.spawn().unwrap();
    let input = server.stdin.take();
    input.unwrap().write_all(requests.as_bytes()).unwrap();
    let output = String::from_utf8(server.wait_with_output().unwrap().stdout).unwrap();

    let output = output.replace(&"[0-9]".repeat(12), "-");
    let lines = output.lines().skip(1).map(|line| line.trim().to_owned());
    let mut list = Command::new("sh");
    list.args(["-c", "find . | sort; grep -r . . | sort"]);
    let content = list.current_dir(directory).output().unwrap().stdout;
    (lines.collect(), String::from_utf8(content).unwrap())
}

fn helper_for(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_systoled"));
    command.arg(helper::ARGUMENT).arg(directory);
    command
}

#[test]
fn helper_treats_a_witness_directory_as_the_script_does() {
    let mut requests = String::new();
    // Some numbers come twice, and some after their entries were removed.
    for (step, number) in (0..12).chain([11, 0, 12, 3, 14, 13]).enumerate() {
        let names = format!("{number:012} {step:012}");
        requests += &format!("create {names} alpha holds\nlook 000000000042 {step:012}\n");
        requests += &format!("right.000000000007 {names} beta alone\n");
        requests += &format!("right.000000000008 {names} -\n");
    }

    let [of_helper, of_script] = [true, false].map(|uses_helper| {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        // A killed test, a creator that died before it wrote, and somebody else's directory.
        for name in ["try.000000000042", "right.000000000008.000000000005", "7"] {
            std::fs::create_dir(directory.join(name)).unwrap();
        }
        let mut script = Command::new("sh");
        script.args(["-c", &Ssh::command(directory.to_str().unwrap())]);
        let server = if uses_helper {
            helper_for(directory)
        } else {
            script
        };
        converse(server, directory, &requests)
    });

    assert_eq!(of_helper, of_script);
    let last_lease = "= mark.000000000000 000000000014 000000000016 alpha holds";
    assert!(of_helper.0.iter().any(|line| line == last_lease));
}

#[test]
fn helper_reports_errors_and_creates_no_missing_directory() {
    let parent = tempfile::tempdir().unwrap();
    let parent = parent.path();
    let create = "create 000000000001 000000000002 alpha holds\n";

    let (lines, content) = converse(helper_for(&parent.join("ha")), parent, create);
    assert!(lines[1].ends_with("is it mounted?"), "{lines:?}");
    assert_eq!(content, ".\n");

    std::fs::write(parent.join("000000000001"), "").unwrap();
    let requests = format!("{create}create ../1 000000000002\n");
    let (lines, _) = converse(helper_for(parent), parent, &requests);
    assert!(lines[1].starts_with("cannot create"), "{lines:?}");
    assert!(lines[3].ends_with("malformed"), "{lines:?}");
}
