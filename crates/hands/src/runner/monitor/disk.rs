//! Finds the threads of a group that wait for a disk. It reads only `/proc`, because any file or service
//! manager may hang too.

use crate::runner::GroupRunner;
use std::path::{Path, PathBuf};
use systole_drivers::reports::TaskReport;
use systole_drivers::task::now;
use systole_io::process::proc_file;
use systole_protocol::text::clean;
use systole_supervisor::groups::{BlockedThread, DiskMonitor};
use tokio::sync::mpsc::UnboundedSender;

/// The kernel's limit on the name of a program.
const NAME_MAX: usize = 16;

/// Passes what it sees to `monitor`, and that one's reports to the core.
pub async fn watch(
    prefixes: Vec<String>,
    mut monitor: DiskMonitor,
    reports: UnboundedSender<TaskReport>,
) {
    loop {
        tokio::time::sleep(DiskMonitor::PERIOD).await;
        let prefixes = prefixes.clone();
        if let Ok(blocked) = tokio::task::spawn_blocking(move || blocked_threads(&prefixes)).await
            && let Some(input) = monitor.observe(now(), blocked)
        {
            // The channel closes when the main loop exits.
            let _ = reports.send(TaskReport::Input(input));
        }
    }
}

/// Returns how the names of the units begin in which the group's services run.
pub fn unit_prefixes(runner: &GroupRunner) -> Vec<String> {
    let mut prefixes = Vec::new();
    for (_, agent) in runner.agents() {
        let script = agent.resource.split("::").next().unwrap_or_default();
        let prefix = match agent.unit() {
            Some(unit) => unit.trim_end_matches(".service"),
            None if agent.project().is_some() => "docker",
            None => script.trim_end_matches("-replica"),
        };
        prefixes.push(prefix.to_owned());
    }
    prefixes
}

/// Returns the blocked threads of these units, and of the daemon's scripts and what those have started.
fn blocked_threads(prefixes: &[String]) -> Vec<BlockedThread> {
    let own_cgroup = proc_file::read_path("/proc/self/cgroup".as_ref()).ok();
    let own_process = PathBuf::from(format!("/proc/{}", std::process::id()));

    // A killed server is a zombie with blocked threads, which `ProcessStat` would leave out.
    let mut blocked = Vec::new();
    for process in numbered_entries(Path::new("/proc")).filter(|path| *path != own_process) {
        for thread in numbered_entries(&process.join("task")) {
            if let Ok(status) = proc_file::read_path(&thread.join("status"))
                && let Some(found) = parse_blocked(&status)
                && let Ok(cgroup) = proc_file::read_path(&thread.join("cgroup"))
                && (own_cgroup.as_ref() == Some(&cgroup) || is_in_unit(&cgroup, prefixes))
            {
                blocked.push(found);
            }
        }
    }
    blocked
}

/// Users name the units below their own manager freely, so those do not count.
fn is_in_unit(cgroup: &str, prefixes: &[String]) -> bool {
    let mut parts = cgroup.split('/');
    !cgroup.contains("/user.slice/")
        && parts.any(|part| prefixes.iter().any(|prefix| part.starts_with(prefix)))
}

/// A process may have exited meanwhile, and then has no entries.
fn numbered_entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter(|entry| {
            entry
                .file_name()
                .as_encoded_bytes()
                .iter()
                .all(u8::is_ascii_digit)
        })
        .map(|entry| entry.path())
}

fn parse_blocked(status: &str) -> Option<BlockedThread> {
    let field = |name| {
        Some(
            status
                .lines()
                .find_map(|line| line.strip_prefix(name))?
                .trim(),
        )
    };
    if !field("State:")?.starts_with('D') || field("Kthread:") == Some("1") {
        return None;
    }
    Some(BlockedThread {
        id: field("Pid:")?.parse().ok()?,
        context_switches: field("voluntary_ctxt_switches:")?.parse().ok()?,
        program: clean(field("Name:")?, NAME_MAX),
    })
}
