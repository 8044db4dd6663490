//! A Debian server with systemd, whose whole root file system loses unsynced data in a power cut.

use crate::install::{NAMES, PACKAGE, eventually, journal_units, plug_one};
use crate::postgresql::disk::{LoopDisk, drop_unsynced_data};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use systole_lab::Lab;
use systole_lab::throwaway::{Throwaway, soon};

/// The host name of the third machine.
pub const WITNESS: &str = "pi";

pub struct Server {
    number: usize,
    /// `None` while the power is off.
    machine: Option<Throwaway>,
    disk: LoopDisk,
}

impl Server {
    pub fn new(number: usize) -> Server {
        Server::with_disk(number, LoopDisk::new("/"))
    }

    pub fn with_disk(number: usize, disk: LoopDisk) -> Server {
        Server {
            number,
            machine: None,
            disk,
        }
    }

    pub fn name(&self) -> &'static str {
        [NAMES[0], NAMES[1], WITNESS][self.number]
    }

    /// Returns the name of its port on the switch.
    pub fn port(&self) -> String {
        format!("machine{}", self.number)
    }

    pub fn is_on(&self) -> bool {
        self.machine.is_some()
    }

    fn machine(&self) -> &Throwaway {
        self.machine.as_ref().expect("the server is off")
    }

    /// Boots as far as the network, without starting the enabled units. `shared` holds the package
    /// and the NAS.
    pub fn power_on(&mut self, network: &Lab, shared: &Path) {
        assert!(
            soon(|| !self.disk.is_mounted()),
            "the disk of {} is still in use",
            self.name()
        );
        let units = journal_units();
        let files: Vec<_> = units
            .iter()
            .map(|(path, text)| (path.as_str(), text.as_str()))
            .collect();
        let mounts = [
            (&*format!("/srv/{PACKAGE}"), &*shared.join(PACKAGE)),
            ("/mnt/nas", &*shared.join("nas")),
            ("/opt/docker", &*shared.join("docker")),
        ];
        let mounts: Vec<_> = mounts
            .into_iter()
            .filter(|(_, source)| source.exists())
            .collect();
        self.machine = Some(Throwaway::boot_from(
            Some(self.disk.path()),
            &files,
            &mounts,
        ));
        plug_one(network, self.number, self.machine());
        self.sh(&format!(
            "echo {} >/etc/hostname; hostname -F /etc/hostname; ip link set eth0 address 02:00:00:00:00:1{}",
            self.name(),
            self.number
        ));
        // The client doubles as the router, which fast failure detection needs.
        self.sh("ip route add default via 192.168.1.100");
    }

    /// Makes its switch port pass or drop all frames. The carrier stays up.
    pub fn connect(&self, network: &Lab, connected: bool) {
        let bridge = if connected { "master br0" } else { "nomaster" };
        let command = format!("ip link set {} {bridge}", self.port());
        network
            .on_switch(&["sh", "-c", &command])
            .unwrap()
            .ok(&command)
            .unwrap();
    }

    /// Returns the host's path of the control group that contains all its units.
    pub fn cgroup(&self) -> &Path {
        &self.machine().cgroup
    }

    pub fn freeze(&self, frozen: bool) {
        std::fs::write(
            self.machine().cgroup.join("cgroup.freeze"),
            if frozen { "1" } else { "0" },
        )
        .unwrap();
    }

    pub fn power_cut(&mut self, network: &Lab) {
        self.freeze(true);
        // Unplug first, or the kernel would close the connections of the killed processes.
        network
            .on_switch(&["ip", "link", "delete", &self.port()])
            .unwrap()
            .ok("ip link")
            .unwrap();
        drop_unsynced_data(File::open(self.path("/run/disk")).unwrap());
        self.machine = None;
    }

    /// Shuts down cleanly, and waits until the power is off.
    pub fn shut_down(&mut self, network: &Lab) {
        // The shutdown can kill this command, so its exit status means nothing.
        let (_, output) = self.attempt("systemctl poweroff");
        assert!(
            eventually(|| !self.path("/run").exists()),
            "{} does not shut down: {output}",
            self.name()
        );
        // This fails if the kernel has already removed the port along with the network namespace.
        network
            .on_switch(&["ip", "link", "delete", &self.port()])
            .unwrap();
        self.machine = None;
    }

    /// Translates a path on the server into one that the test can open.
    pub fn path(&self, inside: &str) -> PathBuf {
        self.machine().path(inside)
    }

    /// Runs a script as root. Returns whether it succeeded, and all its output.
    pub fn attempt(&self, script: &str) -> (bool, String) {
        let (status, output) = self.run(script);
        (status.success(), output)
    }

    /// Like `attempt`, but returns the exit status.
    pub fn run(&self, script: &str) -> (ExitStatus, String) {
        let output = self.machine().run(&[
            "timeout",
            "600",
            "bash",
            "-ec",
            &format!("exec 2>&1; cd /srv\n{script}"),
        ]);
        (
            output.status,
            String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        )
    }

    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let (succeeded, output) = self.attempt(script);
        assert!(succeeded, "on {}: {script}\n{output}", self.name());
        output
    }

    /// Returns the output of `systole status --json`, or null.
    pub fn status(&self) -> serde_json::Value {
        serde_json::from_slice(&self.machine().run(&["systole", "status", "--json"]).stdout)
            .unwrap_or_default()
    }

    pub fn log(&self) -> String {
        self.freeze(false);
        let script =
            "set +e; systole status; journalctl -o short-precise --no-hostname -n 70 -u systoled
            journalctl -o short-precise --no-hostname -n 50 -u mariadb | grep -v Note..InnoDB";
        format!("--- {}\n{}", self.name(), self.attempt(script).1)
    }
}
