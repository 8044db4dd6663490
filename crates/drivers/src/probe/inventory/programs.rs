//! Reads from /proc what the processes of a service run, and as whom.

use std::collections::BTreeSet;
use std::fs::read_link;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use systole_host::machine::listening::open_files;
use systole_host::machine::processes::{ProcessStat, owner, system_units, ticks_now};
use systole_io::process::proc_file;

/// A younger process may be one that handles a single request, and that a visitor has caused.
const AGE_MIN: Duration = Duration::from_secs(5);
/// The most programs of one service whose libraries are listed.
const PROGRAMS_MAX: usize = 16;
/// Parts of the names of libraries that the C library loads for the machine, and not for the service.
const MACHINE_LIBRARIES: [&str; 2] = ["/libnss_", "/gconv/"];

/// What the lasting processes of a service have in use. One that exits meanwhile adds nothing.
#[derive(Debug, Default)]
pub(super) struct ServicePrograms {
    pub programs: BTreeSet<PathBuf>,
    pub libraries: BTreeSet<PathBuf>,
    pub users: BTreeSet<u32>,
    pub units: BTreeSet<String>,
    /// The working directory, and the paths among the arguments of the first process.
    pub paths: BTreeSet<PathBuf>,
    /// The user of that process, who can change those.
    pub first_user: Option<u32>,
    /// The devices that it has open.
    pub devices: BTreeSet<PathBuf>,
    pub started_at: Option<SystemTime>,
}

impl ServicePrograms {
    /// Examines these processes, of which the oldest comes first.
    pub fn of(processes: &[ProcessStat]) -> ServicePrograms {
        let mut found = ServicePrograms::default();
        let Some(first) = processes.first() else {
            return found;
        };
        found.started_at = SystemTime::now().checked_sub(age(first));
        found.first_user = owner(first.pid);
        found.add_paths(first.pid);

        for process in processes
            .iter()
            .filter(|it| it.pid == first.pid || age(it) >= AGE_MIN)
        {
            found.users.extend(owner(process.pid));
            let Ok(program) = read_link(format!("/proc/{}/exe", process.pid)) else {
                continue;
            };
            let program = without_deletion(&program.to_string_lossy());
            if found.programs.len() < PROGRAMS_MAX && found.programs.insert(program) {
                found.add_libraries(process.pid);
                let cgroup = read(process.pid, "cgroup");
                found
                    .units
                    .extend(system_units(&cgroup).into_iter().map(str::to_owned));
            }
        }
        found.libraries = &found.libraries - &found.programs;
        found
    }

    fn add_paths(&mut self, pid: i32) {
        self.paths.extend(read_link(format!("/proc/{pid}/cwd")));
        let arguments = read(pid, "cmdline");
        let arguments = arguments.split_once('\0').map_or("", |(_, rest)| rest);
        self.paths
            .extend(super::config_files::named_paths(arguments));
        let devices = open_files(pid).filter(|target| target.starts_with("/dev/"));
        self.devices.extend(devices.map(PathBuf::from));
    }

    fn add_libraries(&mut self, pid: i32) {
        for line in read(pid, "maps").lines() {
            let is_code = line
                .split(' ')
                .nth(1)
                .is_some_and(|mode| mode.contains('x'));
            if let Some(start) = line.find('/')
                && is_code
                && !MACHINE_LIBRARIES.iter().any(|part| line.contains(part))
            {
                self.libraries.insert(without_deletion(&line[start..]));
            }
        }
    }
}

fn age(process: &ProcessStat) -> Duration {
    Duration::from_millis(
        ticks_now()
            .saturating_sub(process.started)
            .saturating_mul(10),
    )
}

fn read(pid: i32, file: &str) -> String {
    proc_file::read(pid, file).unwrap_or_default()
}

/// An upgrade replaces the file of a running program.
fn without_deletion(path: &str) -> PathBuf {
    Path::new(path.strip_suffix(" (deleted)").unwrap_or(path)).to_owned()
}
