//! `systole maintenance`: starts, ends or shows maintenance.

mod command;

use super::switchover::report;
use crate::commands::client::{ClientError, ControlClient, ExplainQuery, StatusQuery};
use crate::commands::duration::read_span;
use crate::commands::output::fail;
use clap::{Args, ValueEnum};
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;
use systole_host::paths::Paths;
use systole_protocol::health::maintenance::maintenance_problem;
use systole_protocol::time::{clock, ms, span};
use systole_protocol::{exit, resolve_group};
use systole_sys::wait::wall_ms;
use systole_types::{ClusterRequest, ClusterStatus};

/// The timeout for a maintenance request. It exceeds the two seconds within which the peers must
/// confirm the request.
const WITHIN: Duration = Duration::from_secs(10);

/// Arguments of `systole maintenance`.
#[derive(Debug, Clone, Args)]
pub struct MaintenanceArgs {
    /// Start or end maintenance [default: show the current state]
    #[arg(
        value_enum,
        ignore_case = true,
        value_name = "on|off",
        hide_possible_values = true
    )]
    what: Option<MaintenanceSwitch>,
    /// With on: only these groups, each by name, service address, or a service unique to it
    /// [default: all groups]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,
    /// With on: the duration, such as 90m, 1h30m or 3600 (seconds); at most 24h [default: 1h]
    #[arg(long = "for", value_name = "TIME", value_parser = read_span)]
    span: Option<Duration>,
    /// With on: the reason, shown in the status and in notifications
    #[arg(long, value_name = "TEXT")]
    why: Option<String>,
    /// After `--`: a command to run during maintenance, which ends when the command exits. After
    /// `on --`, words that all name groups are groups
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum MaintenanceSwitch {
    On,
    Off,
}

impl MaintenanceArgs {
    /// Takes the words after `--` as ordinary arguments if they are valid as such. In that case, `--`
    /// only marks the end of the options, as it does for every other command.
    fn resolve_dashes(mut self, paths: &Paths) -> Result<MaintenanceArgs, ClientError> {
        let words = self.command.iter().map(|word| word.to_string_lossy());
        let mut words: Vec<String> = words.map(String::from).collect();
        let Some(first) = words.first() else {
            return Ok(self);
        };

        match (self.what, MaintenanceSwitch::from_str(first, true)) {
            (None, Ok(switch)) => {
                self.what = Some(switch);
                words.remove(0);
            }
            (Some(MaintenanceSwitch::On), _) if are_groups(&words, paths)? => {}
            _ => return Ok(self),
        }
        self.groups.extend(words);
        self.command.clear();
        Ok(self)
    }
}

fn are_groups(words: &[String], paths: &Paths) -> Result<bool, ClientError> {
    let current = ControlClient::of(paths).request(ExplainQuery { level: false })?;
    let groups = &current.status.groups;
    let keys: Vec<&str> = groups.iter().map(|group| group.key.as_str()).collect();
    Ok(words.iter().all(|word| {
        let key = resolve_group(word, &keys, &current.group_aliases);
        keys.contains(&key.as_str())
    }))
}

/// Runs `systole maintenance`.
pub fn run(arguments: &MaintenanceArgs, paths: &Paths) -> ExitCode {
    let arguments = &match arguments.clone().resolve_dashes(paths) {
        Ok(arguments) => arguments,
        Err(error) => return report(Err(error)),
    };
    let MaintenanceArgs {
        what,
        groups,
        span,
        why,
        command,
    } = arguments;
    if *what != Some(MaintenanceSwitch::Off)
        && let Some((program, words)) = command.split_first()
    {
        return command::run(arguments, program, words, paths);
    }

    let more = !groups.is_empty() || span.is_some() || why.is_some() || !command.is_empty();
    match what {
        Some(MaintenanceSwitch::On) => {
            let for_ms = span.map(ms);
            let why = why.as_deref().unwrap_or_default().trim().to_owned();
            act(
                ClusterRequest::Maintain {
                    groups: groups.clone(),
                    for_ms,
                    why,
                },
                paths,
            )
        }
        Some(MaintenanceSwitch::Off) if more => fail(
            exit::REFUSED,
            "refused: `off` ends maintenance for all groups, and takes no further arguments",
        ),
        Some(MaintenanceSwitch::Off) => act(ClusterRequest::EndMaintenance, paths),
        None if more => fail(
            exit::REFUSED,
            "refused: these options require `on`: systole maintenance on",
        ),
        None => match ControlClient::of(paths).request(StatusQuery) {
            Ok(status_report) => report(Ok(describe(&status_report.status))),
            Err(error) => fail(exit::NO_DAEMON, error),
        },
    }
}

fn act(request: ClusterRequest, paths: &Paths) -> ExitCode {
    let client = ControlClient::of(paths).within(WITHIN);
    let begins = matches!(request, ClusterRequest::Maintain { .. });
    match client.request(request) {
        Ok(message) => println!("{message}"),
        failed => return report(failed),
    }
    if begins
        && let Some(maintenance) = client
            .request(StatusQuery)
            .ok()
            .and_then(|status_report| status_report.status.maintenance)
    {
        println!(
            "maintenance ends automatically at {}",
            clock(wall_ms(), maintenance.left_ms)
        );
    }
    ExitCode::SUCCESS
}

/// Describes the current state of maintenance.
fn describe(status: &ClusterStatus) -> String {
    let (Some(maintenance), Some(problem)) =
        (&status.maintenance, maintenance_problem(status, wall_ms()))
    else {
        return "maintenance is off; to start it, run: systole maintenance on --for 1h".into();
    };
    format!(
        "{}\nmaintenance ends automatically in {}",
        problem.text,
        span(maintenance.left_ms)
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use systole_types::NodeName;

    #[test]
    fn description_includes_end_time_and_off_command() {
        let mut status = systole_protocol::samples::status();
        status.groups[0].name = Some("web".into());
        assert!(describe(&status).contains("maintenance is off"));
        let beta = NodeName::new("beta").unwrap();
        let maintenance = systole_types::status::MaintenanceStatus {
            left_ms: 5_400_000,
            groups: vec![status.groups[0].key.clone()],
            why: "new cable".into(),
            unaware: vec![beta],
        };
        let text = describe(&ClusterStatus {
            maintenance: Some(maintenance),
            ..status
        });
        for word in [
            "maintenance of web until ",
            " (new cable): ",
            "beta has not confirmed",
            "maintenance off",
            "1 h 30 min",
        ] {
            assert!(text.contains(word), "{word}: {text}");
        }
    }
}
