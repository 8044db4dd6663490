//! The `heartbeat` command and its classic options.

mod start;
mod stop;

use super::defaults::DEFAULTS;
use anyhow::{Context, bail};
use std::process::ExitCode;
use systole_host::machine::running;
use systole_host::paths::Paths;

/// The exit status for invalid arguments.
const USAGE_ERROR: u8 = 2;
/// The exit status of `-s` when the daemon is not running, as init scripts expect.
const NOT_RUNNING: u8 = 3;

const USAGE: &str = "\
Usage: heartbeat [-dDfklMrsvVW]
  (nothing)  start the node in the background; exit status 6: invalid configuration
  -s         show whether it is running; exit status 0 yes, 3 no
  -k         stop it and wait; also succeeds if it was not running
  -r         report configuration changes since the start, without applying them
  -f         start it in the foreground
  -D, -W     table of defaults, plain and for a wiki
  -V         version
  -d, -l, -v ignored, with a hint at the replacement
  -M, -R, -C not supported
";

/// The action selected by the options.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HeartbeatAction {
    Start { foreground: bool },
    Status,
    Stop,
    Reload,
    Defaults { wiki: bool },
    Version,
}

/// The entry point when the program is called as `heartbeat`.
pub fn main() -> ExitCode {
    let args = super::arguments();
    if args.first().is_some_and(|word| word == start::DETACHED) {
        return start::detached();
    }
    let (act, remarks) = match read(&args) {
        Ok(found) => found,
        Err(why) => {
            eprint!("heartbeat: {why}\n{USAGE}");
            return ExitCode::from(USAGE_ERROR);
        }
    };
    remarks
        .iter()
        .for_each(|remark| eprintln!("heartbeat: {remark}"));
    let paths = super::paths();
    match act {
        HeartbeatAction::Start { foreground } => start::run(&paths, foreground),
        HeartbeatAction::Status => status(&paths),
        HeartbeatAction::Stop => stop::run(&paths),
        HeartbeatAction::Reload => reload(&paths),
        HeartbeatAction::Defaults { wiki } => {
            print!("{}", defaults(wiki));
            ExitCode::SUCCESS
        }
        HeartbeatAction::Version => {
            println!(
                "{} (systole; understands Heartbeat 3.0.6)",
                systole_protocol::VERSION
            );
            ExitCode::SUCCESS
        }
    }
}

/// Parses the options into an action and warnings about ignored options.
fn read(args: &[String]) -> anyhow::Result<(HeartbeatAction, Vec<&'static str>)> {
    let mut act = None;
    let mut foreground = false;
    let mut remarks = Vec::new();
    for word in args {
        let letters = word
            .strip_prefix('-')
            .filter(|letters| !letters.is_empty() && !letters.starts_with('-'));
        for letter in letters
            .with_context(|| format!("unknown option {word}"))?
            .chars()
        {
            let wanted = match letter {
                's' => HeartbeatAction::Status,
                'k' => HeartbeatAction::Stop,
                'r' => HeartbeatAction::Reload,
                'D' => HeartbeatAction::Defaults { wiki: false },
                'W' => HeartbeatAction::Defaults { wiki: true },
                'V' => HeartbeatAction::Version,
                'f' => {
                    foreground = true;
                    continue;
                }
                'd' => {
                    remarks.push("-d is ignored: add `debug 1` to ha.cf instead");
                    continue;
                }
                'l' => {
                    remarks.push("-l is ignored: add `realtime off` to ha.cf instead");
                    continue;
                }
                'v' => {
                    remarks
                        .push("-v is ignored: run `systole check` to see the parsed configuration");
                    continue;
                }
                'M' => bail!(
                    "-M is not supported, because Systole always manages resources. To pause restarts and \
                     failover, run: systole maintenance on"
                ),
                'R' | 'C' => {
                    bail!("-{letter} is not supported. To restart the daemon, run: systole restart")
                }
                other => bail!("unknown option -{other}"),
            };
            if act.is_some_and(|before| before != wanted) {
                bail!("these options cannot be combined; give one action at a time");
            }
            act = Some(wanted);
        }
    }
    Ok((
        act.unwrap_or(HeartbeatAction::Start { foreground }),
        remarks,
    ))
}

fn status(paths: &Paths) -> ExitCode {
    let Some(pid) = running::pid(&paths.run_dir) else {
        println!("heartbeat is stopped. No process");
        return ExitCode::from(NOT_RUNNING);
    };
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    println!(
        "heartbeat OK [pid {pid} et al] is running on {host} [{}]...",
        running::node(paths)
    );
    ExitCode::SUCCESS
}

/// Reports whether the configuration has changed since the daemon started, without reloading it.
fn reload(paths: &Paths) -> ExitCode {
    let Some(pid) = running::pid(&paths.run_dir) else {
        eprintln!(
            "heartbeat: nothing to reload, because the daemon is not running; run `heartbeat` to start it"
        );
        return ExitCode::from(1);
    };
    if let Err(code) = start::check_configuration(
        paths,
        "the daemon keeps running with its previous configuration",
    ) {
        return code;
    }
    let changed = running::changed_files(paths, pid).join(", ");
    if changed.is_empty() {
        println!("heartbeat: Configuration unchanged.");
        return ExitCode::SUCCESS;
    }
    eprintln!(
        "heartbeat: changed since the daemon started: {changed}. To apply the changes, run on each node, the \
         standby first: systole reload"
    );
    ExitCode::from(1)
}

fn defaults(wiki: bool) -> String {
    if wiki {
        let rows = DEFAULTS
            .iter()
            .map(|(name, value, meaning)| format!("||{name}||{value}||{meaning}||\n"));
        return format!(
            "||'''Directive'''||'''Default'''||'''Description'''||\n{}",
            rows.collect::<String>()
        );
    }
    let mut text = format!(
        "{:<24} {:<9} Description\n{}\n",
        "Directive",
        "Default",
        "-".repeat(80)
    );
    for (name, value, meaning) in DEFAULTS {
        text.push_str(&format!("{name:<24} {value:<9} {meaning}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn act(line: &str) -> anyhow::Result<HeartbeatAction> {
        read(
            &line
                .split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>(),
        )
        .map(|(act, _)| act)
    }

    #[test]
    fn classic_options_are_parsed() {
        for (line, wanted) in [
            ("", HeartbeatAction::Start { foreground: false }),
            ("-d -d", HeartbeatAction::Start { foreground: false }),
            ("-fl", HeartbeatAction::Start { foreground: true }),
            ("-s", HeartbeatAction::Status),
            ("-k", HeartbeatAction::Stop),
            ("-r", HeartbeatAction::Reload),
            ("-D", HeartbeatAction::Defaults { wiki: false }),
            ("-W", HeartbeatAction::Defaults { wiki: true }),
            ("-V", HeartbeatAction::Version),
        ] {
            assert_eq!(act(line).unwrap(), wanted, "{line}");
        }
        for line in ["-z", "start", "-k -s", "-M", "-R", "-C all", "--help", "-"] {
            assert!(act(line).is_err(), "{line}");
        }
        assert_eq!(read(&["-d".to_owned()]).unwrap().1.len(), 1);
    }

    #[test]
    fn the_table_names_every_default() {
        let plain = defaults(false);
        let wiki = defaults(true);
        assert!(
            plain.contains("keepalive                1000ms    "),
            "{plain}"
        );
        assert!(wiki.contains("||deadtime||30000ms||"), "{wiki}");
    }
}
