//! Sets up, operates and stops a pair, and records what its unprivileged users could do meanwhile.

use super::access::{Access, Action};
use super::secrets::{
    AGENT_PARAMETER, FENCE_PASSWORD, PAGE_TOKEN, PRIVATE_NAME, SCRIPT_ARGUMENT, Secrets, SeenText,
    WEB_HOOK,
};
use crate::install::{PACKAGE, eventually, package_of};
use crate::site::fixture::{WebSite, review_status, rotate_key, start_both, wait};
use crate::site::server::Server;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;
use systole_lab::require_program;

/// The variable that names an unpacked package, whose programs are tested instead of this build's.
const OTHER_PROGRAMS: &str = "SYSTOLE_RIGHTS_ROOT";
const PROGRAMS: [&str; 3] = [
    "usr/bin/systole",
    "usr/sbin/systoled",
    "usr/lib/systole/systole-replica",
];
const PROBE: &str = "/usr/bin/python3 /run/disk/probe.py";
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The user of an access that no particular account has made.
pub const ANYBODY: &str = "anybody";

/// A line of the probe's output.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum ProbeLine {
    Access(Access),
    Text(SeenText),
}

pub struct AuditedPair {
    site: WebSite,
    key: String,
    accesses: BTreeSet<Access>,
    texts: Vec<SeenText>,
}

impl AuditedPair {
    /// Boots two servers, begins to watch them, and installs the package.
    pub fn install() -> AuditedPair {
        for program in [
            "/usr/bin/python3",
            "apache2",
            "curl",
            "dpkg-deb",
            "mariadbd",
            "pg_createcluster",
            "rsync",
            "ss",
            "sshd",
            "strip",
        ] {
            require_program(program);
        }
        let site = WebSite::empty(|_| {});
        let package = match std::env::var_os(OTHER_PROGRAMS) {
            None => site.shared.path().join(PACKAGE),
            Some(root) => {
                let programs = PROGRAMS.map(|program| Path::new(&root).join(program));
                let directory = site.shared.path().join("other");
                package_of(programs.each_ref().map(|it| &**it), &directory, "0.1.0-1")
            }
        };

        let pair = AuditedPair {
            site,
            key: String::new(),
            accesses: BTreeSet::new(),
            texts: Vec::new(),
        };
        pair.on_both(|server| {
            fs::write(server.path("/run/disk/probe.py"), include_str!("probe.py")).unwrap();
            fs::copy(&package, server.path("/run/disk/systole.deb")).unwrap();
            let version = crate::postgresql::version();
            server.sh(&format!(
                "POSTGRESQL={version}\n{}",
                include_str!("machine.sh")
            ));

            server.sh(&format!("systemd-run --unit devices {PROBE} devices"));
            wait("the devices", || server.attempt("curl 127.0.0.1:81").0);
            server.sh(&format!("systemd-run --unit watch {PROBE} watch"));
            wait("the first sample", || {
                server.path("/run/disk/rights/processes").exists()
            });
            server.sh("dpkg --install /run/disk/systole.deb");
        });
        pair
    }

    fn on_both<T: Send>(&self, work: impl Fn(&Server) -> T + Sync) -> [T; 2] {
        let servers = self.site.servers.each_ref();
        std::thread::scope(|scope| {
            servers
                .map(|server| scope.spawn(|| work(server)))
                .map(|thread| thread.join().unwrap())
        })
    }

    /// Creates the cluster, adds the secrets to its files, and sets the replicas up.
    pub fn set_up(&self) {
        let [alpha, beta] = &self.site.servers;
        alpha.sh(
            "systole init beta 192.168.1.236 apache2 --peer-address 192.168.1.2 \
             --witness dir:/mnt/nas/ha --database mariadb --mirror /srv/uploads >/run/disk/line",
        );
        fs::copy(alpha.path("/run/disk/line"), beta.path("/run/disk/line")).unwrap();
        beta.sh("systole join </run/disk/line");

        self.on_both(plant_secrets);
        start_both([alpha, beta], "systole replica setup --start");
        self.site.wait_until_fine();
    }

    /// Changes the key, which gives each database its own password.
    pub fn rotate_key(&mut self) {
        const PASSWORDS: &str = "grep ^password /etc/mysql/systole-client.cnf; cat /etc/postgresql/*/main/systole.pgpass";
        let before = self.on_both(|server| server.sh(PASSWORDS));
        self.key = rotate_key(self.site.servers.each_ref());
        for (server, before) in self.site.servers.iter().zip(before) {
            wait("new passwords", || {
                server
                    .sh(PASSWORDS)
                    .lines()
                    .take(2)
                    .all(|line| !before.contains(line))
            });
        }
        self.site.wait_until_fine();
    }

    /// Lets the web user name a private file, and a disk that only alpha has, in Apache's configuration.
    pub fn steer_inventory(&self) {
        let [alpha, _] = &self.site.servers;
        alpha.sh("mkdir /srv/usb; mount -t tmpfs -o mode=755 usb /srv/usb; echo 1 >/srv/usb/backup; mkdir -m 700 /srv/private");
        let private = format!("/srv/private/{PRIVATE_NAME}");
        fs::write(alpha.path(&private), "1").unwrap();
        fs::write(alpha.path("/srv/private/notes"), private).unwrap();
        alpha.sh("touch -d yesterday /srv/private/notes; cd /etc/apache2; install -d -o www-data shop
            setpriv --reuid=www-data sh -c 'echo /srv/private/notes /srv/usb >shop/paths; ln -s /srv/private/notes /srv/usb shop'");

        let mut status = String::new();
        wait("the comparison", || {
            status = alpha.attempt("systole status --json").1;
            status.contains("the mount /srv/usb (absent)")
        });
        assert!(
            !status.contains("private") && !status.contains("notes (absent)"),
            "{status}"
        );
    }

    /// Switches over, and lets the resources that have a password fail once.
    pub fn move_and_fail(&self) {
        let [alpha, beta] = &self.site.servers;
        alpha.sh("systole standby; rm -r /etc/apache2/shop /srv/private; umount /srv/usb");
        self.site.wait_until_fine();

        for state in ["/run/vault/ocf*", "/run/vault/shop"] {
            beta.sh(&format!("rm {state}"));
            wait("the restart", || beta.attempt(&format!("ls {state}")).0);
            wait("the cleanup", || {
                beta.attempt("systole cleanup; systole status").0
            });
        }
        self.site.wait_until_fine();
    }

    /// Tries every access on both servers. `phase` is `running` or `stopped`.
    pub fn survey(&mut self, phase: &str) {
        let outputs = self.on_both(|server| server.sh(&format!("{PROBE} {phase}")));
        for line in outputs.iter().flat_map(|output| output.lines()) {
            match serde_json::from_str(line).unwrap() {
                ProbeLine::Access(access) => _ = self.accesses.insert(access),
                ProbeLine::Text(text) => self.texts.push(text),
            }
        }
    }

    /// Runs the commands that take locks. This also covers locks that are too brief to be sampled.
    pub fn operate_while_users_hold_locks(&mut self) {
        self.on_both(|server| {
            server.sh(&format!("systemd-run --unit hold {PROBE} hold"));
            wait("the locks", || {
                server.path("/run/disk/rights/holding").exists()
            });
        });

        if let Err(target) = self.operate() {
            self.accesses.insert(Access {
                action: Action::Block,
                target: target.to_owned(),
                user: ANYBODY.to_owned(),
            });
        }

        self.on_both(|server| server.sh("systemctl stop hold; systemctl start systoled"));
        self.site.wait_until_fine();
    }

    /// Restarts a daemon, applies a change, and switches back. Returns the step that fails.
    fn operate(&self) -> Result<(), &'static str> {
        let [alpha, beta] = &self.site.servers;
        let is_fine = || {
            std::thread::sleep(POLL_INTERVAL);
            [alpha, beta, alpha].into_iter().all(review_status)
        };

        for (server, command) in [
            (alpha, "systole restart"),
            (
                beta,
                "echo '#@ shop: start=100s' >>/etc/ha.d/haresources; systole apply --yes",
            ),
            (beta, "systole standby"),
        ] {
            let (succeeded, output) = server.attempt(command);
            if !succeeded || !eventually(is_fine) {
                eprintln!("{command}: {output}\n{}", alpha.attempt("systole status").1);
                return Err(command);
            }
        }
        Ok(())
    }

    /// Provokes messages that quote the configuration, and collects what Systole shows to people other than root.
    pub fn collect_outputs(&mut self) {
        self.on_both(|server| server.sh("systemctl stop devices"));
        let [alpha, beta] = &self.site.servers;
        alpha.sh("echo '#@ misspelt: monitor=1s' >>/etc/ha.d/haresources");
        wait("a finding about the edit", || {
            let status = alpha.attempt("systole status").1;
            status.contains("misspelt")
        });

        let member = "setpriv --reuid=nobody --regid=haclient --clear-groups";
        let outputs = [
            ("the journal", "journalctl --output export".to_owned()),
            (
                "the report",
                "systole report --output /run/disk/report; tar -xzOf /run/disk/report".to_owned(),
            ),
            (
                "the status",
                format!(
                    "{member} systole status --json || true; {member} systole why || true
                    {member} systole history; {member} systole keys || true"
                ),
            ),
            (
                "the status page",
                "sed 's/^/Authorization: Bearer /' /etc/ha.d/webtoken |
                curl -fsS -H @- 127.0.0.1:6940/{status.json,view.json,metrics}"
                    .to_owned(),
            ),
        ];
        for server in [alpha, beta] {
            for (place, script) in &outputs {
                let text = server.sh(script);
                assert!(text.contains("192.168.1.236"), "{place}: {text}");
                self.texts.push(SeenText {
                    user: ANYBODY.to_owned(),
                    place: (*place).to_owned(),
                    text,
                });
            }
        }
    }

    /// Stops every server, beginning with the standby, so that their ports and names are free.
    pub fn stop(&self) {
        for server in self.site.servers.iter().rev() {
            server.sh("systemctl stop systoled systole-web");
        }
        self.on_both(|server| {
            server.sh("systemctl is-active watch; systemctl stop watch mariadb 'postgresql@*'")
        });
    }

    /// Returns all that the users could do, including the secrets that they could find.
    pub fn accesses(&self) -> BTreeSet<Access> {
        let mut secrets = Secrets::with_key(&self.key);
        for server in &self.site.servers {
            let passwords =
                server.sh(r"sed -En 's/^(password|# local) *= *//p' /etc/mysql/systole*.cnf");
            for password in passwords.split_whitespace() {
                secrets.add_stored("MariaDB's password", password);
            }
            let password = server.sh("sed -n '1s/.*://p' /etc/postgresql/*/main/systole.pgpass");
            secrets.add_stored("PostgreSQL's password", &password);
            // The first lines of such a key are the same in all.
            let ssh_key = server.sh("sed -n 5p /var/lib/systole-mirror/id_ed25519");
            secrets.add_stored("mirror's key", &ssh_key);
        }

        let learned = self.texts.iter().flat_map(|text| secrets.found_in(text));
        self.accesses.iter().cloned().chain(learned).collect()
    }
}

/// Adds a secret to each place that takes one. The files are private, and ha.cf is in UTF-16. They
/// are written from outside, so that no command line of the test has a secret.
fn plant_secrets(server: &Server) {
    server.sh("cd /etc/ha.d; touch webtoken; chmod 600 ha.cf haresources webtoken");
    let path = |name: &str| server.path("/etc/ha.d").join(name);
    fs::write(path("webtoken"), PAGE_TOKEN).unwrap();

    let mut ha_cf = fs::read_to_string(path("ha.cf")).unwrap();
    ha_cf += &format!(
        "deadtime 10\ninitdead 30\nlogfacility daemon\nlogfile /var/log/ha-log\ndebugfile /var/log/ha-debug\n\
         #@ web 0.0.0.0:6940 0.0.0.0:940\n#@ notify http://127.0.0.1:81/hook/{WEB_HOOK}\n"
    );
    for node in ["alpha", "beta"] {
        let plug = format!("http://127.0.0.1:81/{node}");
        ha_cf += &format!(
            "#@ fence {node} http off={plug}/off on={plug}/on is={plug} expect=OFF expect-on=ON \
             every=2s user=ha password={FENCE_PASSWORD}\n"
        );
    }
    let wide = format!("\u{feff}{ha_cf}");
    let wide: Vec<u8> = wide.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(path("ha.cf"), wide).unwrap();

    let mut haresources = fs::read_to_string(path("haresources")).unwrap();
    haresources += &format!(
        "alpha postgresql-replica 192.168.1.237\n\
         alpha 192.168.1.238 ocf:test:vault::password={AGENT_PARAMETER} shop::token={SCRIPT_ARGUMENT}\n\
         #@ ocf:test:vault: monitor=1s\n#@ shop: monitor=1s\n"
    );
    fs::write(path("haresources"), haresources).unwrap();
}
