//! `systole definitions`: prints the command-line definitions as JSON. The `manual` crate generates
//! docs/reference.md, the man pages and the shell completions from it.

use clap::{Arg, Command, CommandFactory, ValueHint};
use serde_json::{Value, json};
use std::io::Write;
use std::process::ExitCode;

/// Runs `systole definitions`.
pub fn run() -> ExitCode {
    let all = json!({ "commands": [command(&super::CommandLine::command()), command(&systoled::start::command())] });
    // A closed pipe (`| head`) is not an error.
    drop(writeln!(std::io::stdout().lock(), "{all}"));
    ExitCode::SUCCESS
}

/// Describes a command, omitting hidden arguments and subcommands.
fn command(command: &Command) -> Value {
    json!({
        "name": command.get_name(),
        "version": command.get_version(),
        "about": command.get_about().map(ToString::to_string),
        "long_about": command.get_long_about().map(ToString::to_string),
        "arguments": command.get_arguments().filter(|a| !a.is_hide_set()).map(argument).collect::<Vec<_>>(),
        "commands": command.get_subcommands().filter(|c| !c.is_hide_set()).map(self::command).collect::<Vec<_>>(),
    })
}

fn argument(argument: &Arg) -> Value {
    let takes_value = argument.get_action().takes_values();
    let choices = if takes_value {
        argument.get_possible_values()
    } else {
        Vec::new()
    };
    let choice = |choice: &clap::builder::PossibleValue| json!({"name": choice.get_name(), "help": choice.get_help().map(ToString::to_string)});
    let count = argument.get_num_args();
    json!({
        "id": argument.get_id().as_str(),
        "long": argument.get_long(),
        "help": argument.get_help().map(ToString::to_string),
        "value_names": argument.get_value_names().unwrap_or_default().iter().map(|name| name.as_str()).collect::<Vec<_>>(),
        "choices": choices.iter().filter(|c| !c.is_hide_set()).map(choice).collect::<Vec<_>>(),
        "hide_choices": argument.is_hide_possible_values_set(),
        "default": argument.get_default_values().iter().map(|value| value.to_string_lossy()).collect::<Vec<_>>(),
        "required": argument.is_required_set(),
        "last": argument.is_last_set(),
        "global": argument.is_global_set(),
        "takes_value": takes_value,
        "value_optional": count.is_some_and(|count| count.min_values() == 0),
        "many": matches!(argument.get_action(), clap::ArgAction::Append),
        "path": matches!(argument.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath),
    })
}
