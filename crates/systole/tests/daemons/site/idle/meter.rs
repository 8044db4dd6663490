//! Measures Systole on one node: its own processes, and all programs that they start.

use super::perf::{Perf, PerfTarget};
use crate::site::server::Server;
use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Nobody but the peer's mirror logs in, so the SSH server counts too.
const OWN_UNITS: [&str; 2] = ["systoled.service", "ssh.service"];

pub struct NodeMeter {
    /// The control groups of all units and containers, and of systemd.
    cgroups: Vec<PathBuf>,
    /// Systole's processes in other units, such as MariaDB's gate.
    guests: Vec<u32>,
    counters: Vec<Perf>,
    recorders: Vec<Perf>,
    samples: Vec<Sample>,
}

/// The processor time that has been used until one moment.
struct Sample {
    at: Instant,
    systole: Duration,
    cgroups: Vec<Duration>,
}

fn name(cgroup: &Path) -> &str {
    cgroup.file_name().unwrap().to_str().unwrap()
}

fn is_own(cgroup: &Path) -> bool {
    OWN_UNITS.contains(&name(cgroup))
}

/// Returns the number that follows `key` at the start of a line.
fn field(text: &str, key: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn processes(cgroup: &Path) -> Vec<u32> {
    let text = read_to_string(cgroup.join("cgroup.procs")).unwrap();
    text.lines().map(|pid| pid.parse().unwrap()).collect()
}

/// Includes the threads and processes that have exited.
fn cgroup_time(cgroup: &Path) -> Duration {
    let text = read_to_string(cgroup.join("cpu.stat")).unwrap();
    Duration::from_micros(field(&text, "usage_usec").unwrap())
}

/// Includes the threads that have exited, but has a resolution of only 10 ms.
fn process_time(pid: u32) -> Duration {
    let stat = read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let (_, rest) = stat.rsplit_once(") ").unwrap();
    let user_and_system = rest.split(' ').skip(11).take(2);
    let ticks: u64 = user_and_system.map(|it| it.parse::<u64>().unwrap()).sum();
    Duration::from_millis(ticks * 10)
}

fn milliseconds(time: Duration) -> String {
    format!("{:.0} ms", time.as_secs_f64() * 1000.0)
}

impl NodeMeter {
    pub fn attach(server: &Server) -> NodeMeter {
        let machine = server.cgroup();
        let mut cgroups = vec![machine.join("init.scope")];
        for entry in read_dir(machine.join("system.slice")).unwrap() {
            cgroups.push(entry.unwrap().path());
        }
        cgroups.retain(|path| path.is_dir() && !processes(path).is_empty());
        cgroups.sort();
        assert!(cgroups.iter().any(|path| name(path) == OWN_UNITS[0]));

        let others = cgroups.iter().filter(|path| !is_own(path));
        let mut guests: Vec<_> = others.flat_map(|path| processes(path)).collect();
        guests.retain(|pid| {
            read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|it| it.starts_with("systole"))
        });

        let mut counters = Vec::new();
        let mut recorders = Vec::new();
        for path in cgroups.iter().filter(|path| is_own(path)) {
            let below_root = path.strip_prefix(machine.parent().unwrap()).unwrap();
            let target = PerfTarget::Cgroup(below_root.to_owned());
            counters.push(Perf::counting(&target));
            recorders.push(Perf::recording(&target));
        }
        for pid in &guests {
            counters.push(Perf::counting(&PerfTarget::Process(*pid)));
        }

        NodeMeter {
            cgroups,
            guests,
            counters,
            recorders,
            samples: Vec::new(),
        }
    }

    pub fn wait_until_ready(&mut self) {
        self.enable(false);
    }

    pub fn start(&mut self) {
        self.enable(true);
        self.sample();
    }

    pub fn stop(&mut self) {
        self.enable(false);
    }

    fn enable(&mut self, is_enabled: bool) {
        for perf in self.counters.iter_mut().chain(&mut self.recorders) {
            perf.enable(is_enabled);
        }
    }

    pub fn sample(&mut self) {
        let own = self.cgroups.iter().filter(|path| is_own(path));
        let guests = self.guests.iter().map(|pid| process_time(*pid));
        self.samples.push(Sample {
            at: Instant::now(),
            systole: own.map(|path| cgroup_time(path)).chain(guests).sum(),
            cgroups: self.cgroups.iter().map(|path| cgroup_time(path)).collect(),
        });
    }

    /// Returns the proportional set size in MiB.
    fn memory(&self) -> f64 {
        let own = self.cgroups.iter().filter(|path| is_own(path));
        let pids = own.flat_map(|path| processes(path));
        let mut kibibytes = 0;
        for pid in pids.chain(self.guests.iter().copied()) {
            // A check may have ended meanwhile.
            if let Ok(text) = read_to_string(format!("/proc/{pid}/smaps_rollup")) {
                kibibytes += field(&text, "Pss:").unwrap_or(0);
            }
        }
        kibibytes as f64 / 1024.0
    }

    /// The checks that run once a minute, of which the inventory is one, make the busiest second.
    fn describe_time(&self) -> String {
        let (first, last) = (&self.samples[0], self.samples.last().unwrap());
        let used = last.systole - first.systole;
        let share = used.div_duration_f64(last.at - first.at) * 100.0;

        let steps = self.samples.windows(2);
        let mut seconds: Vec<_> = steps.map(|it| it[1].systole - it[0].systole).collect();
        seconds.sort();

        let mut units = Vec::new();
        for (index, path) in self.cgroups.iter().enumerate() {
            let used = last.cgroups[index] - first.cgroups[index];
            if used >= Duration::from_millis(5) {
                units.push(format!("{:.20} {}", name(path), milliseconds(used)));
            }
        }
        format!(
            "{share:.2} % of a core ({}; median second {:.1?}, busiest {:.1?})\n    all units: {}",
            milliseconds(used),
            seconds[seconds.len() / 2],
            seconds.last().unwrap(),
            units.join(", ")
        )
    }

    pub fn report(self) -> String {
        let (time, memory) = (self.describe_time(), self.memory());
        let counts: Vec<_> = self.counters.into_iter().map(Perf::into_counts).collect();
        let mut programs = BTreeMap::new();
        for recorder in self.recorders {
            recorder.add_programs(&mut programs);
        }
        format!(
            "{time}\n    {} wake-ups, {} system calls, {memory:.1} MiB, {} programs started {programs:?}",
            counts.iter().map(|it| it.wake_ups).sum::<u64>(),
            counts.iter().map(|it| it.system_calls).sum::<u64>(),
            programs.values().sum::<u64>(),
        )
    }
}
