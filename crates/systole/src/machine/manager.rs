//! The service manager that runs the daemon, and starts it again when it ends.
//! Not here: services that are resources (hands/agent).

use super::family::Kin;
use super::surroundings::UNIT_DIRECTORIES;
use std::fs;
use std::path::Path;

const UNIT: &str = "systoled.service";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Manager {
    Systemd,
    OpenRc,
}

impl Manager {
    /// The one that runs on this machine and has our unit or script.
    pub fn installed() -> Option<Manager> {
        let exists = |path| Path::new(path).exists();
        if exists("/run/systemd/system") && UNIT_DIRECTORIES.iter().any(|dir| Path::new(dir).join(UNIT).exists()) {
            return Some(Manager::Systemd);
        }
        (exists("/run/openrc/softlevel") && exists("/etc/init.d/systoled")).then_some(Manager::OpenRc)
    }

    /// The one that started this heart. Only that one can stop it for good.
    pub fn of(pid: u32) -> Option<Manager> {
        let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        if groups.lines().any(|line| line.rsplit('/').next() == Some(UNIT)) {
            return Some(Manager::Systemd);
        }
        let supervisor = fs::read_to_string("/run/supervise-systoled.pid").ok()?;
        (supervisor.trim().parse() == Ok(Kin::of(pid.cast_signed())?.parent)).then_some(Manager::OpenRc)
    }

    /// Its command line for `start`, `stop` or `status` of the daemon.
    pub fn command(self, verb: &str) -> [&str; 3] {
        match self {
            Manager::Systemd => ["systemctl", verb, "systoled"],
            Manager::OpenRc => ["rc-service", "systoled", verb],
        }
    }
}
