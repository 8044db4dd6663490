//! Finds in /proc what the engine cannot tell.

use super::container::is_generated_id;
use super::engine::SOCKET;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use systole_io::files;
use tokio::task::spawn_blocking;

/// The commands of Compose during which containers may be stopped or missing.
const CHANGING: [&str; 7] = ["up", "down", "create", "start", "stop", "restart", "scale"];

/// Returns `None` if the processes cannot be listed.
async fn any_process(matches: impl Fn(&Path) -> bool + Send + 'static) -> Option<bool> {
    let search = move || {
        Some(
            files::list("/proc")
                .ok()??
                .iter()
                .any(|process| matches(process)),
        )
    };
    spawn_blocking(search).await.ok()?
}

/// Returns `None` for a process that has exited.
fn read(process: &Path, name: &str) -> Option<String> {
    files::read_text(process.join(name)).ok()?
}

/// Returns false only if no process on this machine is in the control group of any container.
pub async fn may_run_containers() -> bool {
    let is_contained = |process: &Path| {
        read(process, "cgroup").is_some_and(|groups| {
            groups
                .split(['/', '-', '.', ':', '\n'])
                .any(is_generated_id)
        })
    };
    any_process(is_contained).await != Some(false)
}

/// Returns whether Compose is changing the project in this directory.
pub async fn runs_compose_in(directory: &Path) -> bool {
    let directory = directory.to_owned();
    let is_changing = move |process: &Path| {
        compose_command(process).is_some_and(|(cwd, line)| {
            let words = || line.split(['\0', '=']);
            words().any(|word| CHANGING.contains(&word))
                && words().any(|word| cwd.join(word).starts_with(&directory))
        })
    };
    any_process(is_changing).await == Some(true)
}

/// Returns whether the user in a process's `status` file may use the engine's socket. Anybody else
/// could name a process like Compose, and so delay every repair.
fn may_use_engine(status: &str, socket_group: Option<u32>) -> bool {
    let ids = |field| {
        let line = status.lines().find_map(|line| line.strip_prefix(field));
        let words = line.unwrap_or_default().split_whitespace();
        words.filter_map(|id| id.parse::<u32>().ok())
    };
    // The first ID of a line is the real one, which a set-user-ID program does not change.
    if ids("Uid:").next() == Some(0) {
        return true;
    }
    let mut groups = ids("Gid:").take(1).chain(ids("Groups:"));
    groups.any(|group| Some(group) == socket_group)
}

/// Returns the working directory and the command line, if the process is Compose.
fn compose_command(process: &Path) -> Option<(PathBuf, String)> {
    read(process, "comm").filter(|name| name.trim() == "docker-compose")?;
    let socket_group = std::fs::metadata(SOCKET).ok().map(|socket| socket.gid());
    read(process, "status").filter(|status| may_use_engine(status, socket_group))?;
    Some((
        process.join("cwd").read_link().ok()?,
        read(process, "cmdline")?,
    ))
}

#[cfg(test)]
#[test]
fn only_users_of_the_engine_can_run_compose() {
    const DOCKER: Option<u32> = Some(998);
    let status = |user: &str, group: &str, others: &str| {
        format!("Name:\tdocker-compose\nUid:\t{user}\nGid:\t{group}\nGroups:\t{others}\n")
    };

    assert!(may_use_engine(&status("0 0 0 0", "0 0 0 0", ""), None));
    assert!(may_use_engine(&status("1000", "1000", "27 998"), DOCKER));
    assert!(!may_use_engine(&status("33", "33", "33"), DOCKER));
    assert!(!may_use_engine(&status("33 0 0 0", "33 998", ""), DOCKER));
    assert!(!may_use_engine("", DOCKER));
}
