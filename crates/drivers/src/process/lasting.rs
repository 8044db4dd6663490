//! A call that takes hours, and so continues through a planned restart of the daemon.

use super::orphans::AgentPidFile;
use crate::task::Locked;
use rustix::process::{Pid, Signal};
use systole_host::machine::processes::{self, ProcessStat};
use tokio::net::unix::pipe;
use tokio::time::Instant;

/// A process that the previous daemon has left to this one. Its exit status cannot be known.
#[derive(Debug, Clone, Copy)]
pub struct InheritedProcess {
    stat: ProcessStat,
    pub inherited_at: Instant,
}

impl InheritedProcess {
    /// Returns false once the process has exited, even if its ID is used again.
    pub fn is_alive(&self) -> bool {
        ProcessStat::of(self.stat.pid).is_some_and(|stat| stat.started == self.stat.started)
    }

    /// Opens the pipe again to which the process prints.
    ///
    /// # Errors
    /// The process has exited, or has redirected its output.
    pub fn output(&self) -> std::io::Result<pipe::Receiver> {
        pipe::OpenOptions::new().open_receiver(format!("/proc/{}/fd/1", self.stat.pid))
    }

    /// Kills the process and its descendants, without waiting for them.
    pub fn kill(&self) {
        if self.is_alive()
            && let Some(leader) = Pid::from_raw(self.stat.pid)
        {
            processes::signal(leader, Signal::KILL);
        }
    }
}

#[derive(Debug, Default)]
enum CallState {
    #[default]
    Idle,
    Running(AgentPidFile),
    Inherited(AgentPidFile, InheritedProcess),
    /// The process belongs to the next daemon.
    Left,
}

/// The process of one call at a time. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct LastingCall(Locked<CallState>);

impl LastingCall {
    pub(super) fn begin(&self, leader: Option<Pid>) {
        *self.0.lock() = CallState::Running(AgentPidFile::new(leader));
    }

    /// Forgets a process that has ended.
    pub fn end(&self) {
        *self.0.lock() = CallState::Idle;
    }

    /// Leaves a running process to the next daemon, which knows it by `name`.
    pub fn leave(&self, name: &str) {
        let mut state = self.0.lock();
        if let CallState::Running(record) | CallState::Inherited(record, _) = &mut *state
            && record.leave_as(name)
        {
            *state = CallState::Left;
        }
    }

    pub(super) fn is_left(&self) -> bool {
        matches!(*self.0.lock(), CallState::Left)
    }

    /// Takes charge of a process that the previous daemon has left.
    pub fn inherit(&self, stat: ProcessStat) {
        let record = AgentPidFile::new(Pid::from_raw(stat.pid));
        let inherited_at = Instant::now();
        *self.0.lock() = CallState::Inherited(record, InheritedProcess { stat, inherited_at });
    }

    /// Returns the process, if the previous daemon has started it.
    pub fn inherited(&self) -> Option<InheritedProcess> {
        match *self.0.lock() {
            CallState::Inherited(_, process) => Some(process),
            _ => None,
        }
    }
}
