//! Kills agent processes that survived a killed daemon. Otherwise a new start would run beside the
//! old one, and one of them would fail. Daemons that a completed start left running are not
//! affected.

use rustix::process::{Pid, Signal};
use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use systole_host::machine::processes;
use systole_host::machine::processes::ProcessStat;

/// A subdirectory of the run directory with one file per running agent, named by pid and holding
/// its start time. A file with another name holds the pid of an agent that is left to the next daemon.
const DIRECTORY: &str = "agents";

static RUNNING: OnceLock<PathBuf> = OnceLock::new();

/// Kills the agent processes left by the daemon's previous run, and starts recording the agents of
/// the current run. Returns those that it has spared, because they were left under one of the `wanted` names.
pub fn kill_previous(run_dir: &Path, wanted: &[String]) -> BTreeMap<String, ProcessStat> {
    if RUNNING.get().is_some() {
        // This function has already run, so the recorded agents belong to the current daemon and
        // must not be killed.
        return BTreeMap::new();
    }
    let directory = run_dir.join(DIRECTORY);
    // If the directory cannot be created, agents still run but their pids are not recorded.
    let _ = std::fs::DirBuilder::new().mode(0o700).create(&directory);
    let mut spared = BTreeMap::new();
    for name in wanted {
        if let Some(process) = take_left(&directory, name) {
            spared.insert(name.clone(), process);
        }
    }
    kill_recorded(&directory);
    let _ = RUNNING.set(directory);
    spared
}

fn take_left(directory: &Path, name: &str) -> Option<ProcessStat> {
    let pid: i32 = std::fs::read_to_string(directory.join(name))
        .ok()?
        .parse()
        .ok()?;
    let file = directory.join(pid.to_string());
    let process = recorded_process(&file)?;
    std::fs::remove_file(file).ok()?;
    Some(process)
}

/// Returns the process that a file records, if it is still running.
fn recorded_process(file: &Path) -> Option<ProcessStat> {
    let process = ProcessStat::of(file.file_name()?.to_str()?.parse().ok()?)?;
    let started = std::fs::read_to_string(file).ok()?;
    (started == process.started.to_string()).then_some(process)
}

fn kill_recorded(directory: &Path) {
    for file in std::fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
    {
        if let Some(leader) = recorded_process(&file).and_then(|stat| Pid::from_raw(stat.pid)) {
            processes::signal(leader, Signal::KILL);
        }
        let _ = std::fs::remove_file(&file);
    }
}

/// The record of a running agent, removed on drop.
#[derive(Debug)]
pub struct AgentPidFile(Option<PathBuf>);

impl AgentPidFile {
    /// Records the leader of a process group. Errors are ignored.
    pub fn new(leader: Option<Pid>) -> AgentPidFile {
        let file = RUNNING
            .get()
            .zip(leader.and_then(|pid| ProcessStat::of(pid.as_raw_pid())))
            .and_then(|(directory, stat)| {
                let file = directory.join(stat.pid.to_string());
                std::fs::write(&file, stat.started.to_string())
                    .ok()
                    .map(|()| file)
            });
        AgentPidFile(file)
    }

    /// Leaves the agent to the next daemon, and returns whether that has worked. The record stays, so
    /// that a daemon which does not ask for `name` kills the agent.
    pub fn leave_as(&mut self, name: &str) -> bool {
        if let Some(file) = &self.0
            && let Some(pid) = file.file_name()
            && std::fs::write(file.with_file_name(name), pid.as_encoded_bytes()).is_ok()
        {
            self.0 = None;
            return true;
        }
        false
    }
}

impl Drop for AgentPidFile {
    fn drop(&mut self) {
        if let Some(file) = &self.0 {
            let _ = std::fs::remove_file(file);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
    use std::process::{Command, Stdio};

    #[test]
    fn orphans_are_killed_but_reused_pids_are_not() {
        let room = tempfile::tempdir().unwrap();
        // A process left by a failed test must not keep the test runner's output open.
        let mut sleep = Command::new("sleep");
        sleep
            .arg("1000")
            .process_group(0)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let mut sleepers = [(); 2].map(|()| sleep.spawn().unwrap());
        for (sleeper, late) in sleepers.iter().zip([0, 1]) {
            let stat = ProcessStat::of(i32::try_from(sleeper.id()).unwrap()).unwrap();
            std::fs::write(
                room.path().join(stat.pid.to_string()),
                (stat.started + late).to_string(),
            )
            .unwrap();
        }
        kill_recorded(room.path());
        assert_eq!(
            sleepers[0].wait().unwrap().signal(),
            Some(Signal::KILL.as_raw())
        );
        assert!(
            sleepers[1].try_wait().unwrap().is_none(),
            "its number is used again by another one"
        );
        assert_eq!(std::fs::read_dir(room.path()).unwrap().count(), 0);
        sleepers[1].kill().unwrap();
        sleepers[1].wait().unwrap();
    }
}
