//! Parses the output of `systole definitions`, and rebuilds clap commands from it.

use anyhow::{Context, Result};
use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Arg, ArgAction, ValueHint};
use serde::Deserialize;

/// The command-line definitions of all executables.
#[derive(Debug, Deserialize)]
pub struct Program {
    pub(crate) commands: Vec<Command>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Command {
    pub name: String,
    pub version: Option<String>,
    pub about: Option<String>,
    pub long_about: Option<String>,
    pub arguments: Vec<Argument>,
    pub commands: Vec<Command>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Argument {
    pub id: String,
    pub long: Option<String>,
    pub help: Option<String>,
    pub value_names: Vec<String>,
    pub choices: Vec<Choice>,
    pub hide_choices: bool,
    pub default: Vec<String>,
    pub required: bool,
    pub global: bool,
    pub takes_value: bool,
    pub value_optional: bool,
    pub many: bool,
    pub path: bool,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Choice {
    pub name: String,
    pub help: Option<String>,
}

impl Program {
    /// Parses the JSON output of `systole definitions`.
    ///
    /// # Errors
    /// The JSON does not have the expected structure.
    pub fn read(text: &[u8]) -> Result<Program> {
        serde_json::from_slice(text).context("cannot parse the output of `systole definitions`")
    }
}

impl Command {
    /// Rebuilds the clap command, for generating man pages and completions.
    pub fn for_clap(&self) -> clap::Command {
        let mut command = clap::Command::new(kept(&self.name))
            .args(self.arguments.iter().map(Argument::for_clap))
            .subcommands(self.commands.iter().map(Command::for_clap));
        if let Some(version) = &self.version {
            command = command.version(kept(version));
        }
        if let Some(about) = &self.about {
            command = command.about(about.clone());
        }
        if let Some(long) = &self.long_about {
            command = command.long_about(long.clone());
        }
        command
    }
}

impl Argument {
    fn for_clap(&self) -> Arg {
        let action = match (self.takes_value, self.many) {
            (true, true) => ArgAction::Append,
            (true, false) => ArgAction::Set,
            (false, _) => ArgAction::SetTrue,
        };
        let mut argument = Arg::new(kept(&self.id)).action(action).required(self.required).global(self.global);
        if let Some(long) = &self.long {
            argument = argument.long(kept(long));
        }
        if let Some(help) = &self.help {
            argument = argument.help(help.clone());
        }
        if !self.takes_value {
            return argument;
        }
        if !self.value_names.is_empty() {
            argument = argument.value_names(self.value_names.iter().map(|name| kept(name)));
        }
        if !self.choices.is_empty() {
            let choice = |choice: &Choice| {
                let value = PossibleValue::new(kept(&choice.name));
                choice.help.as_ref().map_or(value.clone(), |help| value.help(help.clone()))
            };
            argument = argument.value_parser(PossibleValuesParser::new(self.choices.iter().map(choice)));
        }
        if self.value_optional {
            argument = argument.num_args(0..=1).require_equals(true);
        }
        if self.path {
            argument = argument.value_hint(ValueHint::AnyPath);
        }
        argument.hide_possible_values(self.hide_choices).default_values(self.default.iter().map(|value| kept(value)))
    }
}

/// Leaks a string, because clap needs `'static` names. The generator is short-lived, so this is harmless.
fn kept(text: &str) -> &'static str {
    Box::leak(text.to_owned().into_boxed_str())
}
