//! Checks the README and the manual: their commands parse, their configurations pass `check`, and
//! the reference is up to date.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// The manual pages that show a complete configuration: ha.cf, haresources and authkeys.
const WHOLE: [&str; 2] = ["docs/tutoriel.fr.md", "docs/migrating.md"];
const FILES: [&str; 3] = ["ha.cf", "haresources", "authkeys"];
/// Only commands of these programs are checked.
const OURS: [&str; 2] = ["systole", "systoled"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// README and all pages for users.
fn documents() -> Vec<String> {
    let names = fs::read_dir(root().join("docs"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let pages = names
        .filter(|name| name.ends_with(".md"))
        .map(|name| format!("docs/{name}"));
    pages.chain(["README.md".to_owned()]).collect()
}

pub fn document(name: &str) -> String {
    let path = root().join(name);
    fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Returns the fenced code blocks whose info string starts with `word`.
pub fn blocks(text: &str, word: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut open: Option<(bool, String)> = None;
    for line in text.lines() {
        match (&mut open, line.trim_start().strip_prefix("```")) {
            (None, Some(info)) => {
                open = Some((info.split(' ').next() == Some(word), String::new()))
            }
            (Some((wanted, block)), Some(_)) => {
                if *wanted {
                    found.push(std::mem::take(block));
                }
                open = None;
            }
            (Some((_, block)), None) => {
                block.push_str(line);
                block.push('\n');
            }
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "a fenced block is not closed");
    found
}

/// Returns the lines of a page's shell blocks that call `systole` or `systoled`, split into words.
fn commands(text: &str) -> Vec<Vec<String>> {
    let lines = blocks(text, "sh").concat();
    let words = |line: &str| {
        line.split_whitespace()
            .map(str::to_owned)
            .collect::<Vec<String>>()
    };
    let ours = |words: &Vec<String>| {
        words
            .first()
            .is_some_and(|first| OURS.contains(&first.as_str()))
    };
    lines.lines().map(words).filter(ours).collect()
}

fn systole(arguments: &[String]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_systole"))
        .args(arguments)
        .output()
        .unwrap()
}

/// Runs a command harmlessly, with empty directories and no daemon. A usage error is recognised by
/// clap's closing hint.
pub fn parses(words: &[String]) -> Result<(), String> {
    let empty = tempfile::tempdir().unwrap();
    let directory = |name: &str| empty.path().join(name).to_str().unwrap().to_owned();
    let mut arguments: Vec<String> = Vec::new();
    if words[0] == "systoled" {
        arguments.push("daemon".to_owned());
    }
    let mut given = words[1..].iter().take_while(|word| *word != "--");
    while let Some(word) = given.next() {
        // Replace any directory that the document names.
        if ["--config-dir", "--state-dir", "--run-dir"].contains(&word.as_str()) {
            given.next().ok_or("a directory is missing")?;
        } else {
            arguments.push(word.clone());
        }
    }
    for option in ["--config-dir", "--state-dir", "--run-dir"] {
        arguments.extend([option.to_owned(), directory(&option[2..])]);
    }
    // These are slow or write a file, and have their own tests, so only parse their options.
    let waits = arguments[0] == "status" && arguments.contains(&"--wait".to_owned());
    if waits || ["demo", "report"].contains(&arguments[0].as_str()) {
        arguments.push("--help".to_owned());
    }
    let output = systole(&arguments);
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    // Exit status 101 means that the program panicked.
    if output.status.code().is_some_and(|code| code != 101)
        && !printed.contains("For more information, try '--help'")
    {
        Ok(())
    } else {
        Err(printed)
    }
}

#[test]
fn every_command_of_the_documents_is_understood() {
    let mut all = 0;
    for name in documents() {
        for words in commands(&document(&name)) {
            parses(&words).unwrap_or_else(|printed| {
                panic!("{name}: `{}` is refused:\n{printed}", words.join(" "))
            });
            all += 1;
        }
    }
    assert!(all >= 20, "the manual shows hardly any command: {all}");
}

#[test]
fn a_wrong_command_would_be_noticed() {
    for line in [
        "systole staus",
        "systole standby everything",
        "systole check --repair",
        "systole move web",
    ] {
        let text = format!("```sh\n{line}\n```\n");
        let found = commands(&text);
        assert_eq!(found.len(), 1, "{line}");
        assert!(parses(&found[0]).is_err(), "{line}");
    }
}

#[test]
fn the_three_files_of_each_document_pass_the_check() {
    for name in WHOLE {
        let text = document(name);
        let directory = tempfile::tempdir().unwrap();
        for file in FILES {
            let found = blocks(&text, file);
            assert_eq!(found.len(), 1, "{name} shows {file} once");
            let path = directory.path().join(file);
            fs::write(&path, &found[0]).unwrap();
            fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
        }
        let (code, printed) = check_as("nico.test.local", directory.path());
        assert!(
            matches!(code, Some(0 | 1)),
            "{name}: systole check ends with {code:?}:\n{printed}"
        );
        assert!(
            printed.contains("nico.test.local") && printed.contains("The node can start"),
            "{name}:\n{printed}"
        );
    }
}

#[test]
fn reference_matches_the_command_definitions() {
    let printed = systole(&["definitions".to_owned()]).stdout;
    let program = systole_manual::CliDefinitions::read(&printed).unwrap();
    let page = document(systole_manual::PAGE);
    let generated = systole_manual::regenerate_tables(&page, &program).unwrap();
    assert!(
        generated == page,
        "{} is not what the program says: cargo xtask manual",
        systole_manual::PAGE
    );
}

#[test]
fn readme_configuration_passes_the_check() {
    let readme = document("README.md");
    let directory = tempfile::tempdir().unwrap();
    for file in ["ha.cf", "haresources"] {
        let found = blocks(&readme, file);
        assert_eq!(found.len(), 1, "the README shows {file} once");
        fs::write(directory.path().join(file), &found[0]).unwrap();
    }
    let keygen = systole(
        &[
            "keygen",
            "--write",
            "--config-dir",
            directory.path().to_str().unwrap(),
        ]
        .map(str::to_owned),
    );
    assert!(keygen.status.success(), "{keygen:?}");
    // Warnings depend on this machine's interfaces and packages.
    let (code, output) = check_as("alpha", directory.path());
    assert!(
        matches!(code, Some(0 | 1)) && output.contains("The node can start"),
        "{code:?}\n{output}"
    );
}

/// Runs `systole check` under the given host name, in its own UTS namespace.
fn check_as(host: &str, directory: &Path) -> (Option<i32>, String) {
    let script = "hostname \"$2\" && exec \"$0\" --config-dir \"$1\" check";
    let mut command = Command::new("unshare");
    command
        .args(["--uts", "sh", "-c", script, env!("CARGO_BIN_EXE_systole")])
        .arg(directory)
        .arg(host);
    let output = command
        .output()
        .expect("unshare (util-linux) and root are needed");
    let printed = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    (output.status.code(), printed)
}
