//! `cl_status`: queries nodes, links and resources, with Heartbeat's output and exit statuses.

mod answers;
mod held;
mod parameter;
#[cfg(test)]
mod tests;

use super::log_line;
use crate::commands::client::ClientError;
use std::io::Write;
use std::process::ExitCode;
use systole_types::ClusterStatus;

/// The exit status for a negative answer, or if no daemon is running.
const NO: u8 = 1;
/// The exit status for an invalid sub-command or parameter.
const BAD_PARAMETER: u8 = 11;
/// The exit status if the daemon does not answer in time.
const TIMEOUT: u8 = 12;
/// The exit status for any other error.
const OTHER: u8 = 13;

const USAGE: &str = "\
Usage: cl_status <sub-command> [<options>] [<parameters>]

Sub-commands:
  hbstatus [-v]                           whether the daemon is running; -v: also `listnodes -v`
  listnodes [-n] [-p] [-v]                nodes; -n only normal ones, -p only ping nodes, -v with state and links
  nodestatus <node>                       init, up, active, dead or ping
  nodetype <node>                         normal or ping
  nodeweight <node>, nodesite <node>      always Heartbeat's defaults
  listhblinks <node> [-v]                 links to a node; -v with their state
  hblinkstatus <node> <link>              up or dead
  clientstatus <node> <client> [<ms>]     online or offline
  rscstatus                               none, local, foreign, all or transition: the groups on this node
  hbparameter -p <name>                   a value of ha.cf
With -m, every sub-command prints a sentence instead of a word.
Exit status: 0 yes, 1 no or not running, 11 wrong parameter, 12 no answer within 5 s, 13 other errors.
";

/// The exit status and output of a query. `plain_error` is printed as is, `error` in log format.
#[derive(Debug, Default, PartialEq, Eq)]
struct ToolOutput {
    code: u8,
    out: String,
    plain_error: String,
    error: String,
}

impl ToolOutput {
    fn out(code: u8, out: impl Into<String>) -> ToolOutput {
        ToolOutput {
            code,
            out: out.into(),
            ..ToolOutput::default()
        }
    }

    /// Creates an error that is printed as is.
    fn plain(code: u8, text: &str) -> ToolOutput {
        ToolOutput {
            code,
            plain_error: format!("{text}\n"),
            ..ToolOutput::default()
        }
    }

    /// Creates an error that is printed in log format.
    fn error(code: u8, text: impl Into<String>) -> ToolOutput {
        ToolOutput {
            code,
            error: text.into(),
            ..ToolOutput::default()
        }
    }
}

/// The sub-commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StatusSubcommand {
    HbStatus,
    ListNodes,
    NodeStatus,
    NodeType,
    NodeWeight,
    NodeSite,
    ListHbLinks,
    HbLinkStatus,
    ClientStatus,
    RscStatus,
    HbParameter,
}

impl StatusSubcommand {
    fn of(word: &str) -> Option<StatusSubcommand> {
        Some(match word {
            "hbstatus" => StatusSubcommand::HbStatus,
            "listnodes" => StatusSubcommand::ListNodes,
            "nodestatus" => StatusSubcommand::NodeStatus,
            "nodetype" => StatusSubcommand::NodeType,
            "nodeweight" => StatusSubcommand::NodeWeight,
            "nodesite" => StatusSubcommand::NodeSite,
            "listhblinks" => StatusSubcommand::ListHbLinks,
            "hblinkstatus" => StatusSubcommand::HbLinkStatus,
            "clientstatus" => StatusSubcommand::ClientStatus,
            "rscstatus" => StatusSubcommand::RscStatus,
            "hbparameter" => StatusSubcommand::HbParameter,
            _ => return None,
        })
    }
}

/// Options and parameters, which may be given in any order.
#[derive(Debug, Default, PartialEq, Eq)]
struct ToolArguments {
    sentence: bool,
    verbose: bool,
    normal: bool,
    ping: bool,
    parameter: Option<String>,
    rest: Vec<String>,
}

impl ToolArguments {
    /// # Errors
    /// Fails on an unknown option.
    fn read(sub: StatusSubcommand, arguments: &[String]) -> anyhow::Result<ToolArguments> {
        let mut found = ToolArguments::default();
        let mut arguments = arguments.iter();
        while let Some(word) = arguments.next() {
            let Some(letters) = word.strip_prefix('-').filter(|letters| !letters.is_empty()) else {
                found.rest.push(word.clone());
                continue;
            };
            let mut letters = letters.chars();
            while let Some(letter) = letters.next() {
                match letter {
                    'm' => found.sentence = true,
                    'v' => found.verbose = true,
                    'n' => found.normal = true,
                    'p' if sub != StatusSubcommand::HbParameter => found.ping = true,
                    'p' => {
                        let glued = letters.by_ref().collect::<String>();
                        found.parameter = if glued.is_empty() {
                            arguments.next().cloned()
                        } else {
                            Some(glued)
                        };
                    }
                    '-' if found.rest.is_empty() && letters.as_str().is_empty() => {}
                    other => anyhow::bail!("unknown option -{other}"),
                }
            }
        }
        Ok(found)
    }
}

/// The entry point when the program is called as `cl_status`.
pub fn main() -> ExitCode {
    let arguments = super::arguments();
    let output = evaluate(
        &arguments,
        || super::status(&super::paths()),
        || parameter::file(&super::paths()),
    );
    // A closed pipe (`| head`) must not change the exit status.
    let _ = std::io::stdout().lock().write_all(output.out.as_bytes());
    let _ = std::io::stderr()
        .lock()
        .write_all(output.plain_error.as_bytes());
    log_line::error("cl_status", &output.error);
    ExitCode::from(output.code)
}

/// Evaluates a command line. `ask` fetches the status and is called at most once; `ha_cf` reads
/// that file.
fn evaluate(
    arguments: &[String],
    ask: impl FnOnce() -> Result<ClusterStatus, ClientError>,
    ha_cf: impl FnOnce() -> anyhow::Result<String>,
) -> ToolOutput {
    let Some((first, rest)) = arguments.split_first() else {
        return ToolOutput::out(0, USAGE);
    };
    if matches!(first.as_str(), "-h" | "--help" | "-?") {
        return ToolOutput::out(0, USAGE);
    }
    let Some(sub) = StatusSubcommand::of(first) else {
        return ToolOutput::error(BAD_PARAMETER, format!("{first}: invalid sub-command."));
    };
    // Like Heartbeat, report a missing daemon before any invalid argument.
    let status = match ask() {
        Ok(status) => status,
        Err(why) => return without(sub, &why),
    };
    match ToolArguments::read(sub, rest) {
        Ok(arguments) if sub == StatusSubcommand::HbParameter => {
            parameter::answer(&arguments, ha_cf)
        }
        Ok(arguments) => answers::answer(sub, &arguments, &status),
        Err(text) => ToolOutput::error(BAD_PARAMETER, format!("{first}: {text}")),
    }
}

/// Returns the output for a daemon that cannot be queried.
fn without(sub: StatusSubcommand, why: &ClientError) -> ToolOutput {
    let reason = format!("REASON: {why}");
    match why {
        ClientError::NoDaemon { .. } if sub == StatusSubcommand::HbStatus => {
            ToolOutput::out(NO, "Heartbeat is stopped on this machine.\n")
        }
        ClientError::NoDaemon { .. } => {
            ToolOutput::error(NO, format!("Cannot signon with heartbeat\n{reason}"))
        }
        ClientError::Timeout { .. } => {
            ToolOutput::error(TIMEOUT, format!("Cannot signon with heartbeat\n{reason}"))
        }
        ClientError::Forbidden { .. } if sub == StatusSubcommand::HbStatus => {
            let out =
                "Heartbeat is apparently running on this machine, but refuses my connection\n";
            ToolOutput {
                out: out.into(),
                ..ToolOutput::error(OTHER, reason)
            }
        }
        _ => ToolOutput::error(OTHER, format!("Cannot signon with heartbeat\n{reason}")),
    }
}
