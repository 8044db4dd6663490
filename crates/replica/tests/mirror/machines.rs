//! Two machines with sshd, and the command `m VERB` for the mirror of the directories in
//! `/etc/directories`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use systole_lab::{Lab, LabNode, MachineSpec, StopSignal, TestPermit, require_program};

const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
const PRELUDE: &str = r#"
set -e
export HA_CURHOST=$HOSTNAME HA_HOME=alpha HA_PEER_HOSTS="192.168.1.1 192.168.1.2" HA_SECRET=shared HA_PEER=alpha
[ $HOSTNAME = beta ] || HA_PEER=beta
[ ! -e /etc/changed ] || export HA_CHANGED=/etc/changed
[ ! -e /etc/options ] || . /etc/options
DRIVER="/opt/systole/bin/systole mirror $(</etc/directories)" B=/var/backups/systole
m() { $DRIVER "$@"; }
"#;
const INSTALL: &str = r#"
mkdir -p /etc/ssh /var/root /etc/letsencrypt
echo 'root:*:19000::::::' >/etc/shadow
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/key
printf '%s\n' 'HostKey /etc/ssh/key' 'PermitRootLogin forced-commands-only' 'KexAlgorithms curve25519-sha256' >/etc/ssh/sshd_config
"#;
const LISTING: &str = r"
for d in $(</etc/directories); do
    find $d -name '.systole-mirror*' -prune -o -type f -printf '%p %u:%g %m %T@\n' -exec md5sum {} + -o -type d,l -printf '%p %u:%g %m %l\n'
done 2>&1 | sort | cat -v
";

/// One of the two machines.
pub struct Machine(pub LabNode);

impl Machine {
    fn new(lab: &Lab, name: &str, address: &str, program: &Path) -> Machine {
        let mut machine = Machine(
            lab.machine(MachineSpec {
                name: name.into(),
                address: address.into(),
                program: Some(program.to_owned()),
                serial: None,
            })
            .unwrap(),
        );
        machine
            .0
            .write("/etc/directories", "/var/www /etc/letsencrypt", 0o644)
            .unwrap();
        machine.boot();
        machine
    }

    /// Switches the machine on, and starts sshd.
    pub fn boot(&mut self) {
        self.0.power_on().unwrap();
        self.sh(&format!(
            "[ -e /etc/ssh ] || {{ {INSTALL} }}; mkdir /run/sshd; mount --bind /var/root /root"
        ));
        self.restart_sshd();
    }

    /// Makes sshd read its configuration.
    pub fn restart_sshd(&self) {
        self.sh("[ ! -e /run/sshd.pid ] || kill $(</run/sshd.pid)");
        self.until("[ ! -e /run/sshd.pid ]");
        self.sh("/usr/sbin/sshd -E /tmp/sshd.log");
        self.until("[ -s /run/sshd.pid ]");
    }

    fn attempt(&self, script: &str) -> (bool, String) {
        let output = self.0.sh(&format!("exec 2>&1\n{PRELUDE}{script}")).unwrap();
        (output.code() == Some(0), output.out)
    }

    /// Runs a script that must succeed, and returns its output.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        let (succeeded, output) = self.attempt(script);
        assert!(
            succeeded,
            "{}: {script}\n{output}\n{}",
            self.0.name(),
            self.report()
        );
        output.trim_end().to_owned()
    }

    /// Runs a script that must fail with this message.
    #[track_caller]
    pub fn fails(&self, script: &str, message: &str) {
        let (succeeded, output) = self.attempt(script);
        assert!(
            !succeeded && output.contains(message),
            "{script}: expected `{message}`, got:\n{output}"
        );
    }

    #[track_caller]
    fn wait(&self, mut check: impl FnMut() -> (bool, String)) {
        let started = Instant::now();
        while let (false, detail) = check() {
            assert!(
                started.elapsed() < WAIT_TIMEOUT,
                "{} waited for: {detail}\n{}",
                self.0.name(),
                self.report()
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Waits until a script succeeds.
    #[track_caller]
    pub fn until(&self, script: &str) {
        self.wait(|| (self.attempt(script).0, script.to_owned()));
    }

    /// Returns the host's path to a file of the running machine.
    pub fn path(&self, path: &str) -> String {
        format!("/proc/{}/root{path}", self.0.pid().unwrap())
    }

    /// Returns everything that the current `run` has printed.
    pub fn reports(&self) -> String {
        std::fs::read_to_string(self.path("/tmp/reports")).unwrap_or_default()
    }

    /// Returns the last whole report.
    pub fn report(&self) -> String {
        let text = self.reports();
        let lines: Vec<_> = text.lines().collect();
        let is_last = |line: &&str| matches!(*line, "complete" | "unknown");
        lines
            .split_inclusive(is_last)
            .rfind(|report| report.iter().any(is_last))
            .unwrap_or_default()
            .join("\n")
    }

    /// Waits for a report with this text.
    #[track_caller]
    pub fn says(&self, text: &str) {
        self.wait(|| (self.report().contains(text), text.to_owned()));
    }

    /// Waits for a report of a complete copy without findings.
    #[track_caller]
    pub fn is_fine(&self) {
        let is_fine = |report: String| {
            report.ends_with("complete")
                && !["blocker:", "risk:", "aside:"]
                    .iter()
                    .any(|key| report.contains(key))
        };
        self.wait(|| (is_fine(self.report()), "no findings".to_owned()));
    }

    /// Kills `run`, as the daemon does.
    pub fn kill(&self) {
        self.sh("[ ! -e /tmp/run ] || kill -KILL -- -$(</tmp/run); rm -f /tmp/run /tmp/reports");
    }

    /// Starts `run`.
    pub fn run(&self) {
        self.sh("set -m; $DRIVER run >/tmp/reports 2>&1 </dev/null & echo $! >/tmp/run");
    }

    /// Runs a script, such as `m start`, between two `run`s.
    #[track_caller]
    pub fn change(&self, script: &str) -> String {
        self.kill();
        let output = self.sh(script);
        self.run();
        output
    }

    /// Describes every mirrored file.
    pub fn listing(&self) -> String {
        self.sh(LISTING)
    }

    /// Waits until this machine has the same files as the other.
    #[track_caller]
    pub fn matches(&self, other: &Machine) {
        let wanted = other.listing();
        self.wait(|| {
            let found = self.listing();
            (
                found == wanted,
                format!("\n{wanted:.3000}\nbut has\n{found:.3000}"),
            )
        });
    }
}

fn driver() -> PathBuf {
    if let Some(measured) = std::env::var_os("SYSTOLE_PROGRAM") {
        return Path::new(&measured).with_file_name("systole-replica");
    }
    systole_lab::built_program("systole-replica")
}

/// Returns alpha and beta, before any setup.
pub fn machines() -> (Machine, Machine) {
    machines_with(&driver())
}

/// Returns alpha with this driver, and beta with the current one.
pub fn machines_with(program: &Path) -> (Machine, Machine) {
    ["sshd", "ssh", "rsync"]
        .into_iter()
        .for_each(require_program);
    let lab = Lab::new(&StopSignal::new().unwrap()).unwrap();
    (
        Machine::new(&lab, "alpha", "192.168.1.1/24", program),
        Machine::new(&lab, "beta", "192.168.1.2/24", &driver()),
    )
}

/// Runs `prepare` on both machines, and returns them with beta following alpha.
pub fn running(prepare: &str) -> (TestPermit, Machine, Machine) {
    let permit = TestPermit::take();
    let (alpha, beta) = machines();
    for machine in [&alpha, &beta] {
        machine.sh(&format!("{prepare}\nm setup"));
    }
    alpha.change("m start");
    beta.run();
    beta.is_fine();
    (permit, alpha, beta)
}

/// Like [`running`], but one machine has its files on an ext4 image, /tmp/disk, which gets only what is synced.
pub fn running_with_disk(name: &str) -> (TestPermit, Machine, Machine) {
    systole_lab::require_program("mkfs.ext4");
    if !Path::new("/dev/loop-control").exists() {
        systole_lab::skip("there are no loop devices");
    }
    running(&format!(
        "if [ $HOSTNAME = {name} ]; then
            mknod /dev/loop-control c 10 237; for n in {{0..127}}; do mknod /dev/loop$n b 7 $n; done
            mkfs.ext4 -q /tmp/disk 16M; mount -o loop,commit=600,noauto_da_alloc /tmp/disk /var/www
        fi"
    ))
}
