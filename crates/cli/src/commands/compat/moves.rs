//! `hb_standby` and `hb_takeover`. Unlike Heartbeat's scripts, they wait for the result and print
//! it.

use super::{log_line, status};
use crate::commands::operate::switchover::{MOVE_TIMEOUT, move_groups, outcome};
use std::process::ExitCode;
use systole_protocol::text::clean;
use systole_types::{GroupSelection, MoveRequest};

/// Heartbeat has no such option, but a refusal may advise it.
const FORCE: &str = "--force";

/// The entry point when the program is called as `hb_standby`.
pub fn standby() -> ExitCode {
    run("hb_standby", |which| MoveRequest::Standby { which })
}

/// The entry point when the program is called as `hb_takeover`.
pub fn takeover() -> ExitCode {
    run("hb_takeover", |which| MoveRequest::Takeover { which })
}

fn run(tool: &str, request: fn(GroupSelection) -> MoveRequest) -> ExitCode {
    let mut arguments = super::arguments();
    let force = arguments.iter().any(|word| word == FORCE);
    arguments.retain(|word| word != FORCE);

    let (word, which) = match parse_selector(&arguments) {
        Ok(found) => found,
        Err(wrong) => {
            if let Some(wrong) = wrong {
                eprintln!("{tool}: wrong resources({}).", clean(&wrong, 200));
            }
            eprintln!("usage:\n{tool} [all|foreign|local|failback] [{FORCE}]");
            return ExitCode::from(1);
        }
    };
    let request = request(which);
    // Fail early if the daemon is down or hangs, instead of waiting for the long timeout of a move.
    if let Err(why) = status(&super::paths()) {
        eprintln!("{tool}: {why}");
        return ExitCode::from(1);
    }
    if matches!(request, MoveRequest::Standby { .. }) {
        println!("{} Going standby [{word}].", log_line::stamp());
    }
    let (code, message) = outcome(move_groups(request, force, MOVE_TIMEOUT, &super::paths()));
    if code == 0 {
        println!("{message}")
    } else {
        eprintln!("{tool}: {message}")
    }
    ExitCode::from(code.min(1))
}

/// Parses the group selector, which defaults to `all`.
///
/// # Errors
/// Returns the invalid argument, or `None` if help was requested.
fn parse_selector(arguments: &[String]) -> Result<(&'static str, GroupSelection), Option<String>> {
    match arguments.first().map(String::as_str) {
        None | Some("all") => Ok(("all", GroupSelection::All)),
        Some("local") => Ok(("local", GroupSelection::Local)),
        Some("foreign") => Ok(("foreign", GroupSelection::Foreign)),
        Some("failback") => Ok(("failback", GroupSelection::Failback)),
        Some("-h" | "--help") => Err(None),
        Some(other) => Err(Some(other.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn four_words_and_a_default() {
        let word = |text: &str| {
            parse_selector(
                &text
                    .split_whitespace()
                    .map(str::to_owned)
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(word(""), Ok(("all", GroupSelection::All)));
        assert_eq!(word("local"), Ok(("local", GroupSelection::Local)));
        assert_eq!(word("foreign"), Ok(("foreign", GroupSelection::Foreign)));
        assert_eq!(word("failback"), Ok(("failback", GroupSelection::Failback)));
        assert_eq!(word("ALL"), Err(Some("ALL".to_owned())));
        assert_eq!(word("--help"), Err(None));
    }
}
