//! `systole check`: reports problems in the configuration, summarises it, and applies `--fix`. See
//! systole-config for the rules.

mod cables;
mod certbot;
mod client_route;
mod compose;
mod containers;
mod keepalived;
mod logrotate;
mod preflight;
mod programs;
mod summary;
pub(super) mod udp;
mod write;

pub use systoled::diagnostics::render;
pub use write::replace;

use super::output;
use crate::commands::level;
use annotate_snippets::Renderer;
use clap::{Args, ValueEnum};
use serde_json::json;
use std::io::IsTerminal;
use std::process::ExitCode;
use systole_config::{
    ConfigSources, Configuration, Diagnostic, FileKind, FixResult, HostFacts, ParseResult,
    Severity, fix, printable,
};
use systole_host::config_files;
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_types::Rules;
use systoled::diagnostics::render_with;

/// The options of `systole check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Correct the files in place, keeping comments and order; originals are saved as
    /// NAME.before-fix
    #[arg(long)]
    fix: bool,
    /// Output format
    #[arg(long, value_enum, default_value = "human")]
    format: CheckFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum CheckFormat {
    /// Messages with their source lines
    Human,
    /// One JSON object per line: the diagnostics, then a summary
    Json,
}

/// Runs the command. Exits with 0 if all is fine, 1 for warnings, and 2 for errors.
pub fn run(arguments: &CheckArgs, paths: &Paths) -> ExitCode {
    if systoled::witness::configs::is_witness_host(paths) {
        return super::witness_machine::check(paths, arguments.format == CheckFormat::Json, render);
    }
    let (sources, facts) = host_facts::gather(paths);
    let mut outcome = CheckReport {
        parsed: config_files::read(paths, &sources, &facts),
        applied: None,
        failed: None,
    };
    if arguments.fix {
        let fixed = fix(&sources, &facts);
        match write::all(&fixed) {
            Ok(done) => {
                // Read the files again, to report on what was actually written.
                let (sources, facts) = host_facts::gather(paths);
                outcome.parsed = config_files::read(paths, &sources, &facts);
                outcome.applied = Some((done, fixed.assumptions));
            }
            Err(error) => outcome.failed = Some(format!("{error:#}")),
        }
    }
    if let ParseResult {
        configuration: Some(configuration),
        diagnostics,
        ..
    } = &mut outcome.parsed
    {
        diagnostics.extend(super::setup::replica::findings(configuration));
        diagnostics.extend(host_findings(configuration));
        diagnostics.extend(certbot::findings(configuration));
        diagnostics.extend(compose::findings(configuration));
        diagnostics.extend(logrotate::findings(configuration));
        diagnostics.extend(udp::findings(configuration));
    }
    let text = match arguments.format {
        CheckFormat::Human => outcome.human(&sources, &facts, &renderer()),
        CheckFormat::Json => outcome.json(&facts),
    };
    let bad = outcome.failed.is_some() || outcome.parsed.count(Severity::Error) > 0;
    output::print(
        &text,
        if bad {
            2
        } else {
            u8::from(outcome.parsed.count(Severity::Warning) > 0)
        },
    )
}

/// Checks that this node could run the agents, programs and services of a valid configuration.
pub(super) fn host_findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let mut diagnostics = super::ocf::findings(configuration);
    diagnostics.extend(programs::findings(configuration));
    diagnostics.extend(keepalived::findings(configuration));
    diagnostics.extend(containers::findings(configuration));
    diagnostics.extend(preflight::findings(configuration));
    diagnostics.extend(client_route::findings(configuration));
    diagnostics
}

struct CheckReport {
    parsed: ParseResult,
    /// The changes that `--fix` made, and its assumptions.
    applied: Option<(Vec<String>, Vec<String>)>,
    /// The error that prevented `--fix` from writing.
    failed: Option<String>,
}

impl CheckReport {
    fn human(&self, sources: &ConfigSources, facts: &HostFacts, renderer: &Renderer) -> String {
        let mut text = String::new();
        if let Some((done, assumptions)) = &self.applied {
            if done.is_empty() {
                text.push_str("fix: no changes made\n");
            }
            done.iter()
                .for_each(|line| text.push_str(&format!("fix: {line}\n")));
            assumptions
                .iter()
                .for_each(|line| text.push_str(&format!("assumed: {line}\n")));
            text.push('\n');
        }
        for diagnostic in &self.parsed.diagnostics {
            text.push_str(&render_with(diagnostic, renderer));
            text.push_str("\n\n");
        }
        if let Some(configuration) = &self.parsed.configuration {
            text.push_str(&summary::human(
                configuration,
                facts.nodeinfo.as_ref().unwrap_or(&facts.uname),
            ));
            let wake_on_lan = cables::wake_on_lan_interfaces(configuration, &facts.interfaces);
            text.push_str(&cables::human(
                &cables::inspect_serial_ports(configuration),
                &wake_on_lan,
            ));
            text.push_str(&level::render_text(
                configuration,
                &facts.unusable_links(&configuration.links),
            ));
        } else if self.applied.is_none() {
            text.push_str(&preview(&sources.plain(), &fix(sources, facts)));
        }
        if let Some(why) = &self.failed {
            text.push_str(&format!("error: cannot apply the fixes: {why}\n"));
        }
        text.push_str(&self.count());
        text
    }

    fn count(&self) -> String {
        let number = |severity, word: &str| match self.parsed.count(severity) {
            1 => format!("1 {word}"),
            n => format!("{n} {word}s"),
        };
        let errors = number(Severity::Error, "error");
        let warnings = number(Severity::Warning, "warning");
        let verdict = if self.parsed.configuration.is_some() {
            "The node can start"
        } else {
            "The node cannot start"
        };
        format!(
            "{verdict}: {errors}, {warnings}, {}.\n",
            number(Severity::Note, "note")
        )
    }

    fn json(&self, facts: &HostFacts) -> String {
        let mut text = String::new();
        for diagnostic in &self.parsed.diagnostics {
            text.push_str(&json!(diagnostic).to_string());
            text.push('\n');
        }
        let (done, assumptions) = self.applied.clone().unwrap_or_default();
        let level = |c| level::render_json(c, &facts.unusable_links(&c.links));
        let level = self.parsed.configuration.as_ref().and_then(level);
        let summary = json!({"summary": {
            "errors": self.parsed.count(Severity::Error),
            "warnings": self.parsed.count(Severity::Warning),
            "notes": self.parsed.count(Severity::Note),
            "fixed": done,
            "assumed": assumptions,
            "fix_failed": self.failed,
            "configuration": self.parsed.configuration.as_ref().map(configuration_json),
            "level": level,
            "cables": self.parsed.configuration.as_ref().map(cables::inspect_serial_ports),
            "wake_on_lan": self.parsed.configuration.as_ref().map(|c| cables::wake_on_lan_interfaces(c, &facts.interfaces)),
        }});
        text.push_str(&format!("{summary}\n"));
        text
    }
}

fn configuration_json(configuration: &Configuration) -> serde_json::Value {
    let mut json = json!(configuration.without_secrets());
    // Released versions print these two keys.
    let rules = configuration.core.rules;
    json["core"]["continuity"] = rules.include(Rules::Continuity).into();
    json["core"]["no_harm"] = rules.include(Rules::NoHarm).into();
    json
}

/// Describes what `--fix` would change. Empty if it would change nothing.
fn preview(sources: &ConfigSources, fixed: &FixResult) -> String {
    if fixed.files.is_empty() && fixed.chmod.is_empty() {
        return String::new();
    }
    let mut text = String::from("`systole check --fix` would write:\n");
    for file in &fixed.files {
        // Lines of authkeys are never shown.
        if file.kind == FileKind::Authkeys {
            text.push_str(&format!(
                "  {}: corrected (contents not shown)\n",
                file.path.display()
            ));
            continue;
        }
        let before = match file.kind {
            FileKind::HaCf => sources.ha_cf.as_ref(),
            _ => sources.haresources.as_ref(),
        };
        let before: Vec<&[u8]> = before
            .map(|f| f.text.split(|b| *b == b'\n').collect())
            .unwrap_or_default();
        for (index, line) in file
            .text
            .split(|b| *b == b'\n')
            .enumerate()
            .filter(|(_, line)| !before.contains(line))
        {
            text.push_str(&format!(
                "  {}:{}: {}\n",
                file.path.display(),
                index + 1,
                printable(line)
            ));
        }
    }
    for (path, mode) in &fixed.chmod {
        text.push_str(&format!("  {}: mode {mode:04o}\n", path.display()));
    }
    text.push('\n');
    text
}

fn renderer() -> Renderer {
    let colours = std::io::stdout().is_terminal()
        && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    if colours {
        Renderer::styled()
    } else {
        Renderer::plain()
    }
}

#[cfg(test)]
mod tests;
