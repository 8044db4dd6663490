//! The layout of `systole --help`. Clap cannot group subcommands, so a template lists them by task.

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::ffi::OsString;
use std::fmt::Write as _;

const TASKS: [(&str, &[&str]); 5] = [
    ("Set up", &["init", "join", "invite", "import", "leave"]),
    (
        "Monitor",
        &["status", "why", "history", "top", "web", "report"],
    ),
    (
        "Operate",
        &[
            "standby",
            "takeover",
            "move",
            "drain",
            "undrain",
            "group",
            "maintenance",
            "cleanup",
            "restart",
        ],
    ),
    (
        "Configure",
        &[
            "check", "apply", "reload", "diff", "keygen", "keys", "witness", "replica",
        ],
    ),
    ("Test", &["drill", "fence", "plan", "rehearse", "demo"]),
];

/// Commands that are only named at the end of the help. They are not hidden, so the manual
/// describes them.
const RARE: [&str; 4] = ["daemon", "decode", "outdate-peer", "replay"];

/// Replaces clap's flat list of commands with one that is grouped by task.
pub fn grouped(program: Command) -> Command {
    let header = *program.get_styles().get_header();
    let literal = *program.get_styles().get_literal();
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (task, names) in TASKS {
        let _ = writeln!(template, "\n{header}{task}:{header:#}");
        for name in names {
            let about = program
                .find_subcommand(name)
                .and_then(Command::get_about)
                .cloned()
                .unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:<11}{literal:#}  {about}");
        }
    }
    let _ = writeln!(template, "\n{header}Options:{header:#}\n{{options}}\n");
    let _ = writeln!(template, "Rarely needed commands: {}", RARE.join(", "));
    program.help_template(template + "For details on a command, run: systole help COMMAND")
}

/// Removes hidden commands and abbreviations from clap's suggestions for a mistyped command.
pub fn without_hidden_commands(mut error: clap::Error, program: &Command) -> clap::Error {
    let Some(ContextValue::Strings(mut names)) =
        error.get(ContextKind::SuggestedSubcommand).cloned()
    else {
        return error;
    };
    names.retain(|name| {
        program.find_subcommand(name).is_none_or(|command| {
            !command.is_hide_set() && !command.get_aliases().any(|alias| alias == name)
        })
    });
    if names.is_empty() {
        error.remove(ContextKind::SuggestedSubcommand);
    } else {
        error.insert(
            ContextKind::SuggestedSubcommand,
            ContextValue::Strings(names),
        );
    }
    error
}

/// Points from `systole restart SERVICE`, `stop` and `start` to `systole group`.
pub fn with_restart_hint(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let invalid = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let hint = match error.kind() {
        ErrorKind::UnknownArgument => {
            let word = invalid(ContextKind::InvalidArg);
            if word.starts_with('-') || !arguments.windows(2).any(|pair| pair == ["restart", &word])
            {
                return error;
            }
            format!(
                "this command restarts the daemon. For one service, run `systemctl restart {word}`; for \
                 its whole group, `systole group restart {word}`"
            )
        }
        ErrorKind::InvalidSubcommand => {
            let verb = invalid(ContextKind::InvalidSubcommand);
            if verb != "start" && verb != "stop" {
                return error;
            }
            error.remove(ContextKind::SuggestedSubcommand);
            format!(
                "for services, run `systole group {verb} GROUP`; for the daemon, `systemctl {verb} systoled`"
            )
        }
        _ => return error,
    };
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![hint.into()]),
    );
    error
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::{RARE, TASKS};
    use crate::commands::{CommandLine, parse};
    use clap::CommandFactory;

    fn output(line: &str) -> String {
        parse(line.split(' ').map(Into::into))
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn every_visible_command_is_listed_once_and_has_a_short_summary_and_exit_statuses() {
        let program = CommandLine::command();
        let mut defined = Vec::new();
        for command in program
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
        {
            let name = command.get_name();
            assert!(
                command.get_about().unwrap().to_string().len() <= 65,
                "{name} does not fit in 80 columns"
            );
            assert!(
                command
                    .get_long_about()
                    .unwrap()
                    .to_string()
                    .contains("Exit status: "),
                "{name}"
            );
            defined.push(name);
        }
        let mut listed: Vec<&str> = TASKS
            .iter()
            .flat_map(|(_, names)| names.iter().copied())
            .chain(RARE)
            .collect();
        defined.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, defined);
    }

    #[test]
    fn rare_commands_come_after_the_options() {
        for line in ["systole --help", "systole -h", "systole help", "systole"] {
            let help = output(line);
            let (commands, rest) = help.split_once("Options:").unwrap();
            assert!(
                commands.contains("Monitor:\n  status       Show "),
                "{help}"
            );
            for name in RARE {
                assert!(
                    !commands.contains(&format!("\n  {name}")) && rest.contains(name),
                    "{help}"
                );
            }
        }
    }

    #[test]
    fn only_visible_commands_are_suggested() {
        assert!(output("systole stauts").contains("'status'"));
        assert!(!output("systole definitons").contains("definitions"));
        assert!(!output("systole handz").contains("hands"));
    }

    #[test]
    fn likely_guesses_work_or_name_the_command() {
        assert!(output("systole restart haproxy").contains("systole group restart haproxy"));
        assert!(output("systole stop shop").contains("systole group stop"));
        assert!(!output("systole restart --now").contains("group"));
        assert!(!output("systole swtchovr").contains("'w'"));
        for line in ["systole switchover", "systole dr", "systole status --watch"] {
            assert!(parse(line.split(' ').map(Into::into)).is_ok(), "{line}");
        }
    }

    #[test]
    fn takeover_now_mentions_the_quorum() {
        assert!(output("systole takeover -h").contains("quorum"));
    }
}
