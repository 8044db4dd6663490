//! Runs the optional `check` action of a replica script. A check that does not finish is itself a
//! problem.

use std::fmt::Display;
use std::process::Command;
use std::time::Duration;
use systole_io::process::Runner;
use systole_protocol::text::clean;

/// The lines that describe one problem: its message, then any advice.
pub(super) type Paragraph = Vec<String>;

/// Runs the check, and returns one paragraph for each problem.
pub(super) fn run(
    command: &mut Command,
    has_protocol_2: bool,
    timeout: Duration,
) -> Vec<Paragraph> {
    let output = match Runner::new(timeout).merge_stderr().run(command) {
        Ok(output) => output,
        Err(error) => return vec![unfinished(error)],
    };
    let problems: Vec<_> = String::from_utf8_lossy(&output.stdout)
        .split("\n\n")
        .map(paragraph)
        .filter(|lines| !lines.is_empty())
        .collect();

    match output.status.code() {
        Some(0) => problems,
        Some(1) if !problems.is_empty() => problems,
        // LSB and OCF scripts reject an unknown action with these statuses.
        Some(2 | 3) => Vec::new(),
        // An older script may use any status for that. Those from 126 on come from the shell.
        Some(..126) if !has_protocol_2 => Vec::new(),
        _ => {
            let mut lines = unfinished(output.status);
            lines.extend(problems.into_iter().flatten());
            vec![lines]
        }
    }
}

/// Describes a check that gave no result.
pub(super) fn unfinished(cause: impl Display) -> Paragraph {
    paragraph(&format!(
        "the replica is not verified, because its check did not finish: {cause}"
    ))
}

fn paragraph(text: &str) -> Paragraph {
    text.lines()
        .filter(|line| !line.trim().is_empty())
        .map(|line| clean(line, 500))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(script: &str, has_protocol_2: bool) -> Vec<Paragraph> {
        run(
            Command::new("sh").args(["-c", script]),
            has_protocol_2,
            Duration::MAX,
        )
    }

    #[test]
    fn check_that_crashes_or_times_out_is_a_problem() {
        for problems in [
            check("kill -KILL $$", false),
            check("exit 127", false),
            check("exit 101", true),
            check("exit 1", true),
            run(Command::new("sleep").arg("600"), true, Duration::ZERO),
        ] {
            assert!(problems[0][0].contains("did not finish"), "{problems:?}");
        }
    }

    #[test]
    fn script_may_pass_report_problems_or_lack_the_action() {
        assert!(check("true", true).is_empty());
        assert!(check("echo usage; exit 2", true).is_empty());
        assert!(check("echo usage; exit 64", false).is_empty());
        assert_eq!(check("echo a; echo; echo b; exit 1", true), [["a"], ["b"]]);
    }
}
