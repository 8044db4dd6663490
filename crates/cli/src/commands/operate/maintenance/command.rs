//! `systole maintenance -- COMMAND`: pauses failover for as long as a command runs.

use super::{MaintenanceArgs, WITHIN};
use crate::commands::client::{ClientError, ControlClient, ExplainQuery, StatusQuery};
use crate::commands::operate::switchover::report;
use crate::commands::output::fail;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{self, Pid, kill_process};
use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use systole_host::paths::Paths;
use systole_protocol::text::clean;
use systole_protocol::time::{ms, span};
use systole_protocol::{exit, resolve_group};
use systole_sys::signals::{Signal, SignalPipe};
use systole_types::ClusterRequest;
use systole_types::status::MaintenanceStatus;

// The exit statuses of a shell.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
const SIGNAL_BASE: i32 = 128;

/// Commands that share a maintenance list their reasons in its record, which all nodes have. The last
/// one to leave the list ends it.
const SEPARATOR: &str = " + ";
/// The shortest maintenance that the daemon accepts.
const SHORTEST_MS: u64 = 1000;

/// Runs the program during maintenance, and returns its exit status. Its output stays unmixed.
pub(super) fn run(
    arguments: &MaintenanceArgs,
    program: &OsStr,
    words: &[OsString],
    paths: &Paths,
) -> ExitCode {
    // This process must outlive the program to end the maintenance, also after Ctrl-C.
    let caught = [
        Signal::Child,
        Signal::Interrupt,
        Signal::HangUp,
        Signal::Terminate,
    ];
    let mut signals = match SignalPipe::open(&caught) {
        Ok(signals) => signals,
        Err(error) => return fail(exit::REFUSED, format!("cannot catch signals: {error}")),
    };

    // The program's arguments may be secret, so the reason has only its name.
    let name = Path::new(program).file_name().unwrap_or(program);
    let name = clean(&name.to_string_lossy(), 80);
    let why = arguments.why.as_deref().unwrap_or(&name).trim();
    let client = ControlClient::of(paths).within(WITHIN);
    let is_ours = match begin(arguments, why, client) {
        Ok(is_ours) => is_ours,
        Err(error) => return report(Err(error)),
    };

    let result = run_to_end(Command::new(program).args(words), &mut signals);
    if is_ours && let Err(error) = end(why, client) {
        let code = result
            .ok()
            .filter(|code| *code != 0)
            .unwrap_or(exit::REFUSED);
        return fail(
            code,
            format!("{error}\n  Failover is still paused; run: systole maintenance off"),
        );
    }
    match result {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            let code = if error.kind() == ErrorKind::NotFound {
                NOT_FOUND
            } else {
                NOT_EXECUTABLE
            };
            fail(code, format!("cannot run {name}: {error}"))
        }
    }
}

/// Begins maintenance, or joins one that covers the groups. Returns whether this command must call
/// [`end`].
fn begin(
    arguments: &MaintenanceArgs,
    why: &str,
    client: ControlClient<'_>,
) -> Result<bool, ClientError> {
    let current = client.request(ExplainQuery { level: false })?;
    let Some(existing) = &current.status.maintenance else {
        client.request(ClusterRequest::Maintain {
            groups: arguments.groups.clone(),
            for_ms: arguments.span.map(ms),
            why: why.to_owned(),
        })?;
        return Ok(true);
    };

    let keys: Vec<&str> = current
        .status
        .groups
        .iter()
        .map(|group| group.key.as_str())
        .collect();
    let is_covered = |name: &str| {
        let key = resolve_group(name, &keys, &current.group_aliases);
        existing.groups.is_empty() || existing.groups.contains(&key)
    };
    let covers_all = if arguments.groups.is_empty() {
        keys.iter().all(|key| is_covered(key))
    } else {
        arguments.groups.iter().all(|name| is_covered(name))
    };
    if !covers_all
        || arguments
            .span
            .is_some_and(|wanted| ms(wanted) > existing.left_ms)
    {
        let why = "maintenance is already on, for other groups or a shorter time; extend it with \
                   `systole maintenance on`, or end it";
        return Err(ClientError::Refused(why.into()));
    }
    eprintln!(
        "systole: maintenance is already on, and stays on for {}",
        span(existing.left_ms)
    );

    // A maintenance without a reason is an operator's, which no other command ends.
    if existing.why.is_empty() {
        return Ok(false);
    }
    let shared = format!("{}{SEPARATOR}{why}", existing.why);
    if let Err(error) = change_reason(existing, shared, client) {
        eprintln!("systole: the maintenance may be ended before this command ends: {error}");
        return Ok(false);
    }
    Ok(true)
}

fn change_reason(
    maintenance: &MaintenanceStatus,
    why: String,
    client: ControlClient<'_>,
) -> Result<(), ClientError> {
    client.request(ClusterRequest::Maintain {
        groups: maintenance.groups.clone(),
        for_ms: Some(maintenance.left_ms.max(SHORTEST_MS)),
        why,
    })?;
    Ok(())
}

/// Returns the list of reasons with one occurrence of `own` removed, if it has that and others.
fn other_reasons(all: &str, own: &str) -> Option<String> {
    let list = format!("{SEPARATOR}{all}{SEPARATOR}");
    let (before, after) = list.rsplit_once(&format!("{SEPARATOR}{own}{SEPARATOR}"))?;
    let rest = format!("{before}{SEPARATOR}{after}");
    let others = rest.strip_prefix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
    Some(others.to_owned())
}

/// Ends the maintenance, unless others share it, or have replaced it by one with another reason.
fn end(why: &str, client: ControlClient<'_>) -> Result<(), ClientError> {
    let Some(current) = client.request(StatusQuery)?.status.maintenance else {
        eprintln!("systole: maintenance ended before the command did; --for sets its limit");
        return Ok(());
    };
    if current.why == why {
        client.request(ClusterRequest::EndMaintenance)?;
        return Ok(());
    }

    let Some(others) = other_reasons(&current.why, why) else {
        eprintln!("systole: maintenance was changed meanwhile, and stays on");
        return Ok(());
    };
    eprintln!("systole: maintenance stays on for: {others}");
    change_reason(&current, others, client)
}

fn run_to_end(command: &mut Command, signals: &mut SignalPipe) -> io::Result<u8> {
    if signals.next().is_some_and(|signal| signal != Signal::Child) {
        return Err(ErrorKind::Interrupted.into());
    }

    let mut child = command.spawn()?;
    loop {
        if let Some(status) = child.try_wait()? {
            let code = status
                .code()
                .or(status.signal().map(|signal| SIGNAL_BASE + signal));
            return Ok(code
                .and_then(|code| code.try_into().ok())
                .unwrap_or(u8::MAX));
        }
        rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&*signals, PollFlags::IN)], None))?;
        // A terminal sends the other signals to the program too.
        if signals.next() == Some(Signal::Terminate) {
            kill_process(Pid::from_child(&child), process::Signal::TERM)?;
        }
    }
}

#[cfg(test)]
#[test]
fn a_command_removes_only_its_own_reason_from_the_list() {
    for (all, own, others) in [
        ("backup + apt", "apt", Some("backup")),
        ("backup + apt", "backup", Some("apt")),
        ("sh + apt + sh", "sh", Some("sh + apt")),
        ("a + b + c", "b", Some("a + c")),
        ("a + b + c", "a + b", Some("c")),
        ("apt-get + backup", "apt", None),
        ("apt", "apt", None),
    ] {
        assert_eq!(other_reasons(all, own).as_deref(), others, "{all}");
    }
}
