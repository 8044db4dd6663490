//! Generates the tables of docs/reference.md, between their markers. The surrounding prose is
//! edited directly.

use crate::program::{ArgumentDefinition, CliDefinitions, CommandDefinition};
use anyhow::{Context, Result, bail};
use std::fmt::Write;
use systole_config::directives::{DIRECTIVES, Directive, DirectiveSupport};
use systole_config::{EXTENSIONS, ExtensionScope};

/// The path of the reference, relative to the workspace root.
pub const PAGE: &str = "docs/reference.md";

/// Returns `text` with every table regenerated.
///
/// # Errors
/// A pair of markers is missing, or the text has an unknown marker.
pub fn regenerate_tables(text: &str, program: &CliDefinitions) -> Result<String> {
    let tables = [
        ("commands", commands(program)),
        ("options", options(program)),
        (
            "ha.cf",
            directives(|effect| matches!(effect, DirectiveSupport::Works(_))),
        ),
        (
            "ha.cf-without-effect",
            directives(|effect| {
                matches!(
                    effect,
                    DirectiveSupport::Ignored(_) | DirectiveSupport::Missing(_)
                )
            }),
        ),
        (
            "ha.cf-refused",
            directives(|effect| matches!(effect, DirectiveSupport::Refused(_))),
        ),
        (
            "ha.cf-words",
            extensions(&[ExtensionScope::HaCf, ExtensionScope::Services]),
        ),
        (
            "haresources-words",
            extensions(&[ExtensionScope::Group, ExtensionScope::Resource]),
        ),
        ("authkeys-words", extensions(&[ExtensionScope::Authkeys])),
    ];
    let mut text = text.to_owned();
    for (name, table) in &tables {
        let begin = format!("<!-- {name}:begin -->\n");
        let end = format!("<!-- {name}:end -->");
        let from = text
            .find(&begin)
            .with_context(|| format!("{PAGE} lacks {begin}"))?
            + begin.len();
        let to = text
            .get(from..)
            .and_then(|rest| rest.find(&end))
            .with_context(|| format!("{PAGE} lacks {end}"))?;
        text.replace_range(from..from + to, table);
    }
    if text.matches(":begin -->").count() != tables.len() {
        bail!("{PAGE} has markers for an unknown table");
    }
    Ok(text)
}

/// A command with the names of its parents, starting at the executable.
struct NestedCommand<'a> {
    parents: Vec<&'a str>,
    command: &'a CommandDefinition,
    /// The command's exit statuses, or those of its parent if it documents none.
    status: String,
}

/// Lists all commands at any depth. Subcommands come before their parent.
fn flatten<'a>(
    commands: &'a [CommandDefinition],
    parents: &[&'a str],
    parent_status: &str,
) -> Vec<NestedCommand<'a>> {
    let mut all = Vec::new();
    for command in commands {
        let status = status(command).unwrap_or_else(|| parent_status.to_owned());
        let mut path = parents.to_vec();
        path.push(&command.name);
        all.extend(flatten(&command.commands, &path, &status));
        all.push(NestedCommand {
            parents: parents.to_vec(),
            command,
            status,
        });
    }
    all
}

/// Builds the table of commands, with their arguments and exit statuses.
fn commands(program: &CliDefinitions) -> String {
    let mut text = String::from("| command | what it does | exit status |\n| --- | --- | --- |\n");
    for NestedCommand {
        parents,
        command,
        status,
    } in flatten(&program.commands, &[], "")
    {
        if command.commands.is_empty() {
            let line = format!("{} {}", parents.join(" "), usage(command));
            row(
                &mut text,
                &[&format!("`{}`", line.trim_start()), about(command), &status],
            );
        }
    }
    text
}

/// Builds the table of options. Each option appears once, with all commands that accept it.
fn options(program: &CliDefinitions) -> String {
    let mut rows: Vec<(String, String, Vec<String>)> = Vec::new();
    for NestedCommand {
        parents, command, ..
    } in flatten(&program.commands, &[], "")
    {
        let has_subcommands = !command.commands.is_empty();
        let name = if parents.is_empty() && has_subcommands {
            "all".to_owned()
        } else {
            parents
                .into_iter()
                .skip(1)
                .chain([command.name.as_str()])
                .collect::<Vec<_>>()
                .join(" ")
        };
        for argument in command
            .arguments
            .iter()
            .filter(|argument| argument.help.is_some())
        {
            // `systoled` repeats the global options of `systole`.
            if argument.global && !has_subcommands {
                continue;
            }
            let option = format!("`{}`", argument_syntax(argument));
            let meaning = meaning(argument);
            match rows
                .iter_mut()
                .find(|(known, text, _)| *known == option && *text == meaning)
            {
                Some((.., names)) => names.push(name.clone()),
                None => rows.push((option, meaning, vec![name.clone()])),
            }
        }
    }
    let mut text = String::from("| option | commands | meaning |\n| --- | --- | --- |\n");
    for (option, meaning, of) in rows {
        row(&mut text, &[&option, &of.join(", "), &meaning]);
    }
    text
}

fn about(command: &CommandDefinition) -> &str {
    command.about.as_deref().unwrap_or_default()
}

/// Extracts the sentence after "Exit status:" from the command's long help.
fn status(command: &CommandDefinition) -> Option<String> {
    let long = command.long_about.as_deref()?.replace('\n', " ");
    let (_, rest) = long.split_once("Exit status: ")?;
    Some(rest.split(". ").next()?.trim_end_matches('.').to_owned())
}

/// Returns the command's name followed by its non-global arguments.
fn usage(command: &CommandDefinition) -> String {
    let mut text = command.name.clone();
    for argument in command.arguments.iter().filter(|argument| !argument.global) {
        let word = argument_syntax(argument);
        let word = if argument.last {
            format!("-- {word}...")
        } else if argument.many && argument.long.is_none() {
            format!("{word}...")
        } else {
            word
        };
        text.push_str(&if argument.required {
            format!(" {word}")
        } else {
            format!(" [{word}]")
        });
    }
    text
}

fn argument_syntax(argument: &ArgumentDefinition) -> String {
    let value = argument
        .value_names
        .first()
        .cloned()
        .unwrap_or_else(|| argument.id.to_uppercase());
    match (
        &argument.long,
        argument.takes_value,
        argument.value_optional,
    ) {
        (Some(long), true, true) => format!("--{long}[={value}]"),
        (Some(long), true, false) => format!("--{long} {value}"),
        (Some(long), false, _) => format!("--{long}"),
        (None, ..) => value,
    }
}

fn meaning(argument: &ArgumentDefinition) -> String {
    let mut text = argument.help.clone().unwrap_or_default();
    if !argument.hide_choices && !argument.choices.is_empty() {
        let choices = argument.choices.iter().map(|choice| match &choice.help {
            Some(help) => format!("`{}`: {}", choice.name, lower(help)),
            None => format!("`{}`", choice.name),
        });
        let _ = write!(text, ": {}", choices.collect::<Vec<_>>().join("; "));
    }
    if !argument.default.is_empty() {
        let _ = write!(text, " [default: {}]", argument.default.join(" "));
    }
    text
}

/// Puts the first letter in lower case, unless it begins an abbreviation such as JSON.
fn lower(text: &str) -> String {
    if text.chars().nth(1).is_some_and(char::is_uppercase) {
        return text.to_owned();
    }
    let mut letters = text.chars();
    letters.next().map_or(String::new(), |first| {
        first.to_lowercase().chain(letters).collect()
    })
}

fn directives(wanted: impl Fn(DirectiveSupport) -> bool) -> String {
    let mut text = String::from("| line | meaning |\n| --- | --- |\n");
    let line = |d: &Directive| match (d.effect, d.example.starts_with(d.name)) {
        // The example shows the only supported value.
        (DirectiveSupport::Refused(_), true) => format!("`{}`, unless `{}`", d.name, d.example),
        (_, true) => format!("`{}`", d.example),
        (_, false) => format!("`{}`", d.name),
    };
    for directive in DIRECTIVES
        .iter()
        .filter(|directive| wanted(directive.effect))
    {
        row(&mut text, &[&line(directive), directive.text()]);
    }
    text
}

fn extensions(scopes: &[ExtensionScope]) -> String {
    let mut text = String::from("| line | meaning |\n| --- | --- |\n");
    for word in EXTENSIONS
        .iter()
        .filter(|word| scopes.contains(&word.scope))
    {
        let values = if word.values.is_empty() {
            String::new()
        } else {
            format!(". Values: {}", word.values.join(", "))
        };
        row(
            &mut text,
            &[
                &format!("`{}`", word.example),
                &format!("{}{values}", word.text),
            ],
        );
    }
    text
}

/// Appends a table row, escaping `|`, which would end a cell.
fn row(text: &mut String, cells: &[&str]) {
    let cells: Vec<String> = cells
        .iter()
        .map(|cell| cell.replace('|', "\\|").replace('\n', " "))
        .collect();
    let _ = writeln!(text, "| {} |", cells.join(" | "));
}

#[cfg(test)]
#[test]
fn nested_subcommands_are_listed_with_their_options() -> Result<()> {
    use serde_json::json;
    let option = json!({
        "id": "yes", "long": "yes", "help": "Do not ask", "value_names": [], "choices": [], "hide_choices": false,
        "default": [], "required": false, "global": false, "takes_value": false, "value_optional": false,
        "many": false, "path": false,
    });
    let test = json!({"name": "test", "about": "Test it", "arguments": [option], "commands": []});
    let fence = json!({"name": "fence", "long_about": "Exit status: 0 ok.", "arguments": [], "commands": [test]});
    let root = json!({"name": "systole", "arguments": [], "commands": [fence]});
    let program = serde_json::from_value(json!({"commands": [root]}))?;
    assert!(commands(&program).ends_with("| `systole fence test [--yes]` | Test it | 0 ok |\n"));
    assert!(options(&program).ends_with("| `--yes` | fence test | Do not ask |\n"));
    Ok(())
}
