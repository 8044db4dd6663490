//! Counts the kernel's tracepoints with `perf`.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const SYSTEM_CALL: &str = "raw_syscalls:sys_enter";
const SWITCH: &str = "sched:sched_switch";
/// Selects the switches at which a thread goes to sleep. Preemptions depend on the host's load.
const TO_SLEEP: &str = "prev_state & 3";
const EXEC: &str = "sched:sched_process_exec";

/// What `perf` watches.
#[derive(Debug, Clone)]
pub enum PerfTarget {
    /// A path below the root of the control groups.
    Cgroup(PathBuf),
    Process(u32),
}

/// A running `perf`, whose events are off at first.
pub struct Perf {
    child: Child,
    control: BufReader<UnixStream>,
    output: tempfile::TempDir,
}

#[derive(Debug, Clone, Copy)]
pub struct EventCounts {
    pub system_calls: u64,
    pub wake_ups: u64,
}

impl Perf {
    /// Counts system calls and wake-ups.
    pub fn counting(target: &PerfTarget) -> Perf {
        let events = ["-e", SYSTEM_CALL, "-e", SWITCH, "--filter", TO_SLEEP];
        Perf::spawn(&[&["stat", "-x,"], &events[..]].concat(), target)
    }

    /// Records the programs that are started.
    pub fn recording(target: &PerfTarget) -> Perf {
        let options = ["--synth=no", "--no-buildid", "--no-bpf-event"];
        Perf::spawn(&[&["record", "-e", EXEC], &options[..]].concat(), target)
    }

    fn spawn(arguments: &[&str], target: &PerfTarget) -> Perf {
        let output = tempfile::tempdir().unwrap();
        let (control, remote) = UnixStream::pair().unwrap();
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "perf"])
            .args(arguments);
        match target {
            PerfTarget::Cgroup(path) => command.args(["-a", "-G"]).arg(path),
            PerfTarget::Process(pid) => command.args(["-p", &pid.to_string()]),
        };
        let child = command
            .args(["--delay=-1", "--control=fd:0,0", "-o"])
            .arg(output.path().join("events"))
            .stdin(OwnedFd::from(remote))
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        drop(command);

        Perf {
            child,
            control: BufReader::new(control),
            output,
        }
    }

    /// Returns when `perf` has obeyed.
    pub fn enable(&mut self, is_enabled: bool) {
        let command = if is_enabled { "enable\n" } else { "disable\n" };
        let mut answer = String::new();
        let sent = self.control.get_mut().write_all(command.as_bytes());
        if sent.is_err() || !matches!(self.control.read_line(&mut answer), Ok(1..)) {
            let mut errors = self.child.stderr.take().unwrap();
            errors.read_to_string(&mut answer).unwrap();
            panic!("perf has ended: {answer}");
        }
    }

    /// Ends `perf`, and returns the file that it has written.
    fn finish(&mut self) -> PathBuf {
        let pid = self.child.id().to_string();
        let killed = Command::new("kill").args(["-INT", &pid]).status().unwrap();
        assert!(killed.success());
        self.child.wait().unwrap();
        self.output.path().join("events")
    }

    pub fn into_counts(mut self) -> EventCounts {
        let text = std::fs::read_to_string(self.finish()).unwrap();
        let count = |event: &str| {
            let line = text.lines().find(|line| line.contains(event));
            match line.and_then(|line| line.split(',').next()) {
                // No thread of the target has run.
                Some("<not counted>") => 0,
                Some(count) => count.parse().expect(&text),
                None => panic!("perf has not counted {event}: {text}"),
            }
        };
        EventCounts {
            system_calls: count(SYSTEM_CALL),
            wake_ups: count(SWITCH),
        }
    }

    /// Adds the starts of each program to `programs`.
    pub fn add_programs(mut self, programs: &mut BTreeMap<String, u64>) {
        let mut script = Command::new("perf");
        script.args(["script", "-F", "trace:trace", "-i"]);
        let output = script.arg(self.finish()).output().unwrap();
        assert!(output.status.success(), "{output:?}");

        for word in String::from_utf8_lossy(&output.stdout).split_whitespace() {
            if let Some(path) = word.strip_prefix("filename=") {
                let name = Path::new(path).file_name().unwrap().to_string_lossy();
                *programs.entry(name.into_owned()).or_default() += 1;
            }
        }
    }
}

impl Drop for Perf {
    fn drop(&mut self) {
        // After `finish`, the process is gone already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
