//! Runs the commands of docs/install.md, monitoring.md and operate.md on two fresh machines with
//! systemd. See scripts/test/install.sh for tests of the published package.
mod ansible;
mod apply;
mod data;
mod joining;
mod mariadb;
mod node;
mod package;
mod pages;
mod released_guides;
mod routine;

pub use package::{PACKAGE, package, package_of};

use package::shared_package;
use std::path::Path;
use std::process::{Command, Output};
use systole_lab::throwaway::{Throwaway, soon};
use systole_lab::{Lab, LabClient, StopSignal};

pub const NAMES: [&str; 2] = ["alpha", "beta"];
/// The manual's tag for commands that run on a client.
const ELSEWHERE: &str = "elsewhere";
/// The manual's only remote command. It is emulated, because these machines have no SSH.
const COPY: &str = "scp -pr /etc/ha.d root@beta:/etc";

/// A drop-in that removes dependencies on the host's units.
const ALONE: &str = "[Unit]\nDefaultDependencies=no\n";
const APACHE: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nPrivateTmp=no\n";

/// A fenced code block and the machines that it is tagged for. Untagged blocks are not run.
pub struct CodeBlock {
    pub kind: String,
    pub on: Vec<usize>,
    pub elsewhere: bool,
    pub text: String,
}

pub fn blocks(page: &str) -> Vec<CodeBlock> {
    let mut found: Vec<CodeBlock> = Vec::new();
    let mut open = false;
    for line in page.lines() {
        match (line.strip_prefix("```"), open) {
            (Some(info), false) => {
                let (kind, on) = info.split_once(' ').unwrap_or((info, ""));
                let on_elsewhere = on == ELSEWHERE;
                let on = (0..2).filter(|i| on == "both" || on == NAMES[*i]).collect();
                found.push(CodeBlock {
                    kind: kind.to_owned(),
                    on,
                    elsewhere: on_elsewhere,
                    text: String::new(),
                });
                open = true;
            }
            (Some(_), true) => open = false,
            (None, true) => found.last_mut().unwrap().text += &format!("{line}\n"),
            (None, false) => {}
        }
    }
    found
}

/// The journal's units, which test machines lack by default. The manual's commands read the
/// journal.
const JOURNAL: [&str; 3] = [
    "systemd-journald.service",
    "systemd-journald.socket",
    "systemd-journald-dev-log.socket",
];

/// Returns the path and text of each unit that gives a test machine a journal.
pub fn journal_units() -> [(String, String); 3] {
    JOURNAL.map(|unit| {
        (
            format!("/etc/systemd/system/{unit}"),
            std::fs::read_to_string(format!("/lib/systemd/system/{unit}")).unwrap(),
        )
    })
}

/// Leaves the installation of the package to the test.
const PURGE_HEARTBEAT: &str =
    "dpkg --purge heartbeat; rm -rf /etc/ha.d /etc/heartbeat /var/lib/heartbeat";
/// Installs the package's files and runs its hook. dpkg would take a third of a database test's
/// processor time, mostly to read its own database.
pub const UNPACK: &str = "set -e; rm -rf /etc/ha.d /etc/heartbeat /var/lib/heartbeat; cd /srv
    dpkg-deb --fsys-tarfile systole.deb | tar --extract --keep-directory-symlink --no-overwrite-dir -C /
    dpkg-deb --control systole.deb hooks; hooks/postinst configure";

/// Boots a fresh Debian machine with a non-interactive apt, the package in /srv, and a mounted NAS.
fn machine(name: &str, nas: &Path) -> Throwaway {
    machine_after(PURGE_HEARTBEAT, name, nas)
}

/// Boots such a machine, and runs the script `preparation` on it.
fn machine_after(preparation: &str, name: &str, nas: &Path) -> Throwaway {
    let package = &shared_package("0.1.0-1");
    let files = [
        ("/etc/systemd/system/network-online.target", ALONE),
        ("/etc/systemd/system/systoled.service.d/test.conf", ALONE),
        ("/etc/systemd/system/postgresql@.service.d/test.conf", ALONE),
        ("/etc/systemd/system/apache2.service.d/test.conf", APACHE),
        (
            "/etc/apt/apt.conf.d/99test",
            "APT::Get::Assume-Yes \"true\";\nAPT::Install-Recommends \"false\";\n",
        ),
        (&format!("/srv/{PACKAGE}"), ""),
    ];
    let journal = journal_units();
    let files: Vec<_> = files
        .into_iter()
        .chain(journal.iter().map(|(path, text)| (&**path, text.as_str())))
        .collect();
    let booted = Throwaway::boot(
        &files,
        &[(&format!("/srv/{PACKAGE}"), package), ("/mnt/nas", nas)],
    );
    // Without those files, apt indexes neither man pages nor package lists, which is slow.
    let new = format!(
        "rm -rf /var/lib/man-db/auto-update /var/lib/apt/lists/*; hostname {name}; echo {name} >/etc/hostname
         printf '127.0.0.1 localhost\n127.0.1.1 {name}\n' >/etc/hosts
         rm -f /var/www/html/index.html; ip link set lo up && {preparation}"
    );
    let done = booted.run(&["sh", "-c", &new]);
    assert!(done.status.success(), "{done:?}");
    booted
}

/// Connects both machines to the switch and assigns their addresses.
fn plug(lab: &Lab, machines: &[Throwaway; 2]) {
    for (number, machine) in machines.iter().enumerate() {
        plug_one(lab, number, machine);
    }
}

pub fn plug_one(lab: &Lab, number: usize, machine: &Throwaway) {
    let pid = machine
        .path("")
        .components()
        .nth(2)
        .unwrap()
        .as_os_str()
        .to_str()
        .unwrap()
        .to_owned();
    let port = format!("machine{number}");
    for words in [
        &[
            "ip", "link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", &pid,
        ][..],
        &["ip", "link", "set", &port, "master", "br0", "up"],
    ] {
        lab.on_switch(words).unwrap().ok("ip link").unwrap();
    }
    let up = format!(
        "ip addr add 192.168.1.{}/24 brd + dev eth0 && ip link set eth0 up",
        number + 1
    );
    assert!(machine.run(&["sh", "-c", &up]).status.success());
}

/// Waits three times the usual timeout, because two machines boot while other tests run.
pub fn eventually(mut condition: impl FnMut() -> bool) -> bool {
    (0..3).any(|_| soon(&mut condition))
}

/// Runs commands as root in the package's directory.
fn run_as_root(machine: &Throwaway, text: &str) -> Output {
    machine.run(&["bash", "-ec", &format!("cd /srv\n{text}")])
}

/// Lists the addresses, routes, units and files that a refused or undone change must leave as they were.
fn machine_state(machine: &Throwaway) -> String {
    let script = "ip -4 -brief address; ip route
        systemctl show -p Id -p ActiveState -p UnitFileState apache2 shop mail keepalived systoled
        find /etc/ha.d/ ! -name '*.edited-*' -printf '%p %m\\n' -type f -exec cksum {} + | sort";
    let output = run_as_root(machine, script);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn log(machines: &[Throwaway; 2]) -> String {
    let output = |machine: &Throwaway| {
        let ended = machine.run(&[
            "sh",
            "-c",
            "systole status; systole why; systemctl status systoled heartbeat apache2",
        ]);
        format!(
            "{}{}",
            String::from_utf8_lossy(&ended.stdout),
            String::from_utf8_lossy(&ended.stderr)
        )
    };
    machines
        .iter()
        .zip(NAMES)
        .map(|(machine, name)| format!("--- {name}\n{}", output(machine)))
        .collect()
}

/// Two machines and a client on one switch.
struct ManualLab {
    machines: [Throwaway; 2],
    directory: tempfile::TempDir,
    elsewhere: LabClient,
    network: Lab,
}

impl ManualLab {
    /// Creates machines on which the package is yet to be installed.
    fn new() -> ManualLab {
        ManualLab::after(PURGE_HEARTBEAT)
    }

    /// Creates machines that have the programs, for tests that are not about packages.
    fn with_programs() -> ManualLab {
        ManualLab::after(UNPACK)
    }

    fn after(preparation: &str) -> ManualLab {
        // These programs must already be installed, because apt on the test machines cannot reach a
        // mirror.
        ["strip", "dpkg-deb", "apache2", "curl"]
            .into_iter()
            .for_each(systole_lab::require_program);
        let directory = tempfile::tempdir().unwrap();
        let nas = directory.path().join("nas");
        std::fs::create_dir(&nas).unwrap();
        let machines = NAMES.map(|name| machine_after(preparation, name, &nas));
        let lab = Lab::new(&StopSignal::new().unwrap()).unwrap();
        plug(&lab, &machines);
        ManualLab {
            machines,
            directory,
            elsewhere: lab.client("192.168.1.100/24").unwrap(),
            network: lab,
        }
    }

    /// Replaces the package file on both machines with one of a higher version.
    fn offer_later_package(&self) {
        let later = shared_package("0.1.0-2");
        let path = format!("/srv/{PACKAGE}");
        for machine in &self.machines {
            assert!(machine.run(&["umount", &path]).status.success());
            std::fs::copy(&later, machine.path(&path)).unwrap();
        }
    }

    /// Runs the commands of a manual page and checks their output.
    fn follow(&self, page: &str) {
        let page = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../docs")
            .join(page);
        self.run_blocks(&blocks(&std::fs::read_to_string(page).unwrap()));
    }

    fn run_blocks(&self, blocks: &[CodeBlock]) {
        assert!(
            blocks.iter().any(|block| !block.on.is_empty()),
            "the page has no block for a node"
        );
        for (block, next) in blocks
            .iter()
            .zip(blocks.iter().skip(1).map(Some).chain([None]))
        {
            // A text block after a command is its expected output. Lines with digits are not
            // compared.
            let shown = next
                .filter(|next| next.kind == "text")
                .map(|next| next.text.as_str());
            if block.elsewhere {
                let pid = self.elsewhere.pid().to_string();
                let typed = || {
                    Command::new("nsenter")
                        .args(["-t", &pid, "-n", "sh", "-ec", &block.text])
                        .output()
                };
                self.until(ELSEWHERE, &block.text, shown, || typed().unwrap());
            }
            for number in &block.on {
                let (before, copy) = match block.text.trim_end().strip_suffix(COPY) {
                    Some(before) => (before, true),
                    None => (block.text.as_str(), false),
                };
                self.run_until(*number, before, shown);
                if copy {
                    let from = self.machines[0].path("/etc/ha.d");
                    let to = self.machines[1].path("/etc");
                    assert!(
                        Command::new("cp")
                            .arg("-a")
                            .args([from, to])
                            .status()
                            .unwrap()
                            .success()
                    );
                }
            }
        }
    }

    fn run_until(&self, number: usize, text: &str, shown: Option<&str>) {
        self.until(NAMES[number], text, shown, || {
            run_as_root(&self.machines[number], text)
        });
    }

    /// Runs a command. It is retried only if it has expected output, since such commands are
    /// read-only.
    fn until(&self, who: &str, text: &str, shown: Option<&str>, mut typed: impl FnMut() -> Output) {
        let fixed = shown
            .into_iter()
            .flat_map(str::lines)
            .filter(|line| !line.contains(|c: char| c.is_ascii_digit()));
        let fixed: Vec<&str> = fixed.collect();
        let mut last = None;
        let good = eventually(|| {
            let ended = typed();
            let output = String::from_utf8_lossy(&ended.stdout).into_owned();
            let good = ended.status.success() && fixed.iter().all(|line| output.contains(line));
            last = Some(ended);
            good || shown.is_none()
        });
        let ended = last.unwrap();
        let good = good && (shown.is_some() || ended.status.success());
        assert!(
            good,
            "on {who}:\n{text}\n{ended:?}\n{}",
            log(&self.machines)
        );
    }

    /// The page at the service address, as this machine sees it.
    fn served(&self, to: usize) -> Vec<u8> {
        run_as_root(&self.machines[to], "curl -s -m 1 http://192.168.1.236/").stdout
    }
}

/// Returns the blocks of these sections of the installation guide. A file on the NAS stands in for
/// copy and paste.
fn installation_steps(headings: &[&str]) -> Vec<CodeBlock> {
    let page = include_str!("../../../../docs/install.md")
        .replace("\nsystole init", "\n>/mnt/nas/line systole init")
        .replace("\nsystole join", "\n</mnt/nas/line systole join");
    let section = |heading: &str| {
        page.split("\n## ")
            .find(|section| section.starts_with(heading))
            .unwrap()
    };
    headings
        .iter()
        .flat_map(|heading| blocks(section(heading)))
        .collect()
}

#[test]
fn installation_guide_works() {
    let fixture = ManualLab::new();
    fixture.run_blocks(&installation_steps(&["1.", "2.", "3.", "4."]));
    for number in 0..2 {
        fixture.run_until(
            number,
            "systole check; ! systemctl is-enabled apache2",
            None,
        );
    }
    assert!(
        eventually(|| fixture.served(1) == b"alpha\n"),
        "the service goes home"
    );
    let ManualLab {
        machines: [alpha, beta],
        ..
    } = fixture;
    drop(alpha);
    let served = || run_as_root(&beta, "curl -s -m 1 http://192.168.1.236/").stdout;
    assert!(
        eventually(|| served() == b"beta\n"),
        "the mains plug of alpha is pulled, and beta answers"
    );
}

#[test]
fn monitoring_and_operation_guides_work() {
    let fixture = ManualLab::new();
    fixture.run_blocks(&installation_steps(&["1."]));
    fixture.follow("by-hand.md");
    assert!(
        eventually(|| fixture.served(1) == b"alpha\n"),
        "the service goes home"
    );
    fixture.offer_later_package();
    fixture.follow("monitoring.md");
    fixture.follow("changes.md");
    fixture.follow("operate.md");
    assert!(
        eventually(|| fixture.served(1) == b"beta\n"),
        "systole is removed from alpha, and beta has the service"
    );
}
