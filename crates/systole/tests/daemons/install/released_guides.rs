//! Types the guides of each released manual, with today's package. The commands must succeed, and
//! clients must see what the guide says. What `systole` prints is not compared, because prose may be
//! reworded.

use super::{CodeBlock, ManualLab, PACKAGE, blocks, eventually, log, run_as_root};
use crate::upgrade::manual::ReleasedManual;

/// The commands whose examples need a cluster other than the first pair, or a second terminal.
const NEED_ANOTHER_SETUP: [&str; 8] = [
    "init", "join", "import", "copy", "replica", "keys", "keygen", "leave",
];
/// The commands that exit with 1 to report a risk of the configuration.
const REPORT_RISKS: [&str; 3] = ["check", "plan", "rehearse"];

/// Returns the blocks of a part of a released page, adapted to the test machines.
fn released_blocks(text: &str) -> Vec<CodeBlock> {
    let text = text
        .replace("systole_0.1.0-1_amd64.deb", PACKAGE)
        .replace("\nsystole init", "\n>/mnt/nas/line systole init")
        .replace("\nsystole join", "\n</mnt/nas/line systole join");

    let mut found = blocks(&text);
    let mut follows_systole = false;
    for block in &mut found {
        // An empty expectation still has the command repeated until it succeeds.
        if block.kind == "text" && follows_systole {
            block.text.clear();
        }
        follows_systole = block.text.contains("systole ");
    }
    found
}

/// Types the numbered steps of a release's installation guide.
fn install_first_pair(manual: &ReleasedManual) -> ManualLab {
    let fixture = ManualLab::new();
    let page = manual.page("docs/install.md");
    let steps: Vec<&str> = page
        .split("\n## ")
        .filter(|section| section.starts_with(|first: char| first.is_ascii_digit()))
        .collect();
    fixture.run_blocks(&released_blocks(&steps.join("\n")));
    assert!(
        eventually(|| fixture.served(1) == b"alpha\n"),
        "{}",
        log(&fixture.machines)
    );
    fixture
}

/// Sets up a pair as a release's manual says, and types these further pages. The last of them
/// removes Systole from alpha.
fn follow_manual(commit: &str, pages: &[&str]) {
    let manual = ReleasedManual::of(commit);
    let fixture = install_first_pair(&manual);
    fixture.offer_later_package();
    for page in pages {
        fixture.run_blocks(&released_blocks(&manual.page(&format!("docs/{page}"))));
    }
    assert!(
        eventually(|| fixture.served(1) == b"beta\n"),
        "{}",
        log(&fixture.machines)
    );
}

#[test]
#[ignore = "make upgrade"]
fn guides_of_0_2_work() {
    follow_manual("9753fecf", &["operate.md"]);
}

#[test]
#[ignore = "make upgrade"]
fn guides_of_0_3_work() {
    follow_manual("2f61f0ea", &["monitoring.md", "operate.md"]);
}

#[test]
#[ignore = "make upgrade"]
fn guides_of_0_4_work() {
    follow_manual("8a692433", &["monitoring.md", "operate.md"]);
}

#[test]
#[ignore = "make upgrade"]
fn guides_of_0_5_work() {
    follow_manual("4cc5a136", &["monitoring.md", "changes.md", "operate.md"]);
}

#[test]
#[ignore = "make upgrade"]
fn guides_of_0_6_work() {
    follow_manual("daee8445", &["monitoring.md", "changes.md", "operate.md"]);
}

/// Returns whether a line calls one of our programs in a way that suits the first pair.
fn suits_first_pair(line: &str) -> bool {
    let mut words = line.split_whitespace();
    match (words.next(), words.next()) {
        (Some("systole"), Some(command)) => !NEED_ANOTHER_SETUP.contains(&command),
        (Some("cl_status"), _) => true,
        _ => false,
    }
}

/// Returns the examples that are no step of a guide, each as the lines of its block. An example
/// that several manuals show is returned once.
fn loose_examples() -> Vec<Vec<String>> {
    let mut examples = Vec::new();
    for manual in ReleasedManual::all() {
        for name in manual.pages() {
            let page = manual
                .page(&name)
                .replace("nico.test.local", "alpha")
                .replace("dracofeu", "beta")
                .replace("/24/eth0:0", "/24");
            for block in blocks(&page) {
                if block.kind != "sh" || !block.on.is_empty() {
                    continue;
                }
                let lines: Vec<String> = block
                    .text
                    .lines()
                    .filter(|line| suits_first_pair(line))
                    .map(str::to_owned)
                    .collect();
                if !lines.is_empty() && !examples.contains(&lines) {
                    examples.push(lines);
                }
            }
        }
    }
    examples
}

#[test]
#[ignore = "make upgrade"]
fn loose_examples_of_all_released_manuals_work() {
    let examples = loose_examples();
    assert!(examples.len() >= 10, "{examples:?}");
    let fixture = install_first_pair(&ReleasedManual::of("8a692433"));
    let alpha = &fixture.machines[0];
    let preparation = "cp -a /etc/ha.d/. /etc/ha.d.new; cp -a /etc/ha.d/. /tmp/try
        ln -s systole /usr/bin/cl_status
        mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts; ln -sf pts/ptmx /dev/ptmx";
    fixture.run_until(0, preparation, None);

    for lines in examples {
        // Each example begins with a healthy pair whose group runs on alpha.
        fixture.run_until(0, "systole status && systole takeover", Some(""));
        for node in 0..2 {
            fixture.run_until(node, "systole status", Some(""));
        }

        for line in lines {
            // The examples are typed at a terminal, where a drill asks for confirmation.
            let answer = if line.starts_with("systole drill") {
                // A drill is refused for some seconds after a move, also by version 0.4.
                fixture.run_until(0, "systole drill --dry-run", Some(""));
                "echo y"
            } else {
                ":"
            };
            let typed = format!("{answer} | timeout 300 script -qec '{line}' /dev/null");
            let output = run_as_root(alpha, &typed);
            let reports_risks = line.split(' ').any(|word| REPORT_RISKS.contains(&word));
            let highest = i32::from(reports_risks);
            assert!(
                output.status.code().is_some_and(|code| code <= highest),
                "{line}\n{output:?}\n{}",
                log(&fixture.machines)
            );
        }
    }
}
