//! Two servers, a NAS and a client, on which the commands of docs/php-site.md are typed.

use super::server::Server;
use super::visitors::{PostKind, Visitors};
use crate::install::{CodeBlock, blocks, eventually, package};
use crate::postgresql::disk::LoopDisk;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use systole_lab::{Lab, LabClient, StopSignal, TestPermit, require_program};

/// The directory to which the administrator moves everything that `systole status` reports as set
/// aside.
pub const REVIEWED: &str = "/srv/reviewed";

pub struct WebSite {
    pub servers: [Server; 2],
    credentials: String,
    pub client: LabClient,
    pub network: Lab,
    pub shared: tempfile::TempDir,
    /// Outlasts the permits of the machines, which end with each power cut.
    _permit: TestPermit,
}

/// Returns the code blocks of one section of the PHP guide.
pub fn section(heading: &str) -> Vec<CodeBlock> {
    section_of(include_str!("../../../../../docs/php-site.md"), heading)
}

/// Returns the code blocks of one section of a page. A file on the NAS stands in for copy and paste.
pub fn section_of(page: &str, heading: &str) -> Vec<CodeBlock> {
    let page = page
        .replace("\nsystole init", "\n>/mnt/nas/line systole init")
        .replace("\nsystole join", "\n</mnt/nas/line systole join");
    blocks(
        page.split("\n## ")
            .find(|section| section.starts_with(heading))
            .unwrap(),
    )
}

/// Waits for a condition whose evaluation starts processes.
#[track_caller]
pub fn wait(what: &str, mut condition: impl FnMut() -> bool) {
    let met = eventually(|| {
        let met = condition();
        if !met {
            std::thread::sleep(Duration::from_millis(300));
        }
        met
    });
    assert!(met, "waited in vain for {what}");
}

/// Runs a command on alpha, and on beta as soon as alpha waits for it.
pub fn start_both([alpha, beta]: [&Server; 2], command: &str) {
    alpha.sh(&format!(
        "(set +e; {command}; echo \"exit status $?\") >/run/screen 2>&1 &"
    ));
    let screen = || std::fs::read_to_string(alpha.path("/run/screen")).unwrap_or_default();
    wait("alpha's setup", || {
        screen().contains("Waiting for beta") || screen().contains("exit status")
    });
    assert!(screen().contains("Waiting for beta"), "{}", screen());
    beta.sh(command);
    wait("alpha to start", || screen().contains("exit status"));
    assert!(screen().ends_with("exit status 0\n"), "{}", screen());
}

/// Returns whether the status is fine. Moves the data that it reports as set aside to `REVIEWED`.
pub fn review_status(server: &Server) -> bool {
    let (fine, text) = server.attempt("systole status");
    let words = text
        .split_whitespace()
        .map(|word| word.trim_end_matches(['.', ',', ';', ':']));
    for path in words.filter(|word| !fine && word.starts_with('/') && word.contains("aside")) {
        if server.path(path).exists() {
            server.sh(&format!(
                "mkdir -p {REVIEWED}; mv {path} $(mktemp -d -p {REVIEWED}); sync -f /"
            ));
        }
    }
    fine
}

/// Changes the cluster's key, and returns the new one.
pub fn rotate_key([first, second]: [&Server; 2]) -> String {
    first.sh("umask 077; : >/run/disk/key; systole keys rotate >/run/disk/key 2>/dev/null &");
    wait("the new key", || {
        first.attempt("grep sealed /run/disk/key").0
    });
    std::fs::copy(first.path("/run/disk/key"), second.path("/run/disk/key")).unwrap();
    second.sh("systole keys rotate --join </run/disk/key");
    first.sh("cut -d ' ' -f 3 /run/disk/key")
}

impl WebSite {
    /// Creates alpha with a working WordPress, and beta with only the packages.
    pub fn single_server() -> WebSite {
        [
            "strip", "dpkg-deb", "apache2", "curl", "mariadbd", "php", "wp-setup", "certbot",
            "rsync", "sshd", "openssl",
        ]
        .into_iter()
        .for_each(require_program);
        let mut site = WebSite::empty(|_| {});
        for server in &site.servers {
            server.sh(include_str!("lamp.sh"));
        }
        let output = site.servers[0].sh(include_str!("wordpress.sh"));
        site.credentials = site.servers[0].sh(&format!(
            "printf admin:{} | base64",
            output.lines().last().unwrap()
        ));
        for server in &site.servers {
            server.sh("sync -f /");
        }
        site
    }

    /// Creates two fresh Debian servers. `provide` can add files to their shared directory.
    pub fn empty(provide: impl FnOnce(&Path)) -> WebSite {
        LoopDisk::require();
        let permit = TestPermit::take();
        // In memory, so that other I/O does not slow the witness.
        let shared = tempfile::tempdir_in("/dev/shm").unwrap();
        provide(shared.path());
        package(shared.path(), "0.1.0-1");
        std::fs::create_dir(shared.path().join("nas")).unwrap();
        let network = Lab::new(&StopSignal::new().unwrap()).unwrap();
        let mut servers = [0, 1].map(Server::new);
        for server in &mut servers {
            server.power_on(&network, shared.path());
            server.sh(include_str!("debian.sh"));
        }
        let client = network.client("192.168.1.100/24").unwrap();
        WebSite {
            servers,
            credentials: String::new(),
            client,
            network,
            shared,
            _permit: permit,
        }
    }

    /// Types one section of the PHP guide.
    pub fn follow(&self, heading: &str) {
        self.type_blocks(&section(heading));
    }

    /// Types commands. One with expected output is repeated until it prints that.
    pub fn type_blocks(&self, blocks: &[CodeBlock]) {
        for (index, block) in blocks.iter().enumerate() {
            let expected = blocks
                .get(index + 1)
                .filter(|next| next.kind == "text")
                .map(|next| next.text.trim());
            let servers = block.on.iter().map(|number| &self.servers[*number]);
            match expected {
                Some(text) if block.elsewhere => {
                    wait(text, || self.on_client(&block.text).contains(text))
                }
                Some(text) => servers
                    .for_each(|server| wait(text, || server.attempt(&block.text).1.contains(text))),
                None if block.text.contains("--start") => {
                    start_both(self.servers.each_ref(), block.text.trim())
                }
                None => servers.for_each(|server| _ = server.sh(&block.text)),
            }
        }
    }

    /// Runs a script on the client, and returns its output.
    pub fn on_client(&self, script: &str) -> String {
        let mut command = Command::new("nsenter");
        command.args([
            "-t",
            &self.client.pid().to_string(),
            "-n",
            "timeout",
            "120",
            "sh",
            "-ec",
            script,
        ]);
        String::from_utf8(command.current_dir(&self.shared).output().unwrap().stdout).unwrap()
    }

    pub fn start_visitors(&self) -> Visitors {
        let visitors = Visitors::start(self.client.pid(), self.credentials.clone());
        wait_for_posts(&visitors);
        visitors
    }

    pub fn power_cut(&mut self, node: usize) {
        self.servers[node].power_cut(&self.network);
    }

    /// Boots a server. `inspect` sees its disk before any service starts.
    pub fn boot(&mut self, node: usize, inspect: impl FnOnce(&Server)) {
        let server = &mut self.servers[node];
        server.power_on(&self.network, self.shared.path());
        inspect(server);
        server.sh("systemctl start --no-block multi-user.target");
    }

    /// Returns the number of the only node that has the service address.
    pub fn active(&self) -> usize {
        let has_address = |server: &Server| {
            server.is_on() && !server.sh("ip address show to 192.168.1.236").is_empty()
        };
        let mut nodes = Vec::new();
        wait("one active node", || {
            nodes = (0..2)
                .filter(|node| has_address(&self.servers[*node]))
                .collect();
            nodes.len() == 1
        });
        nodes[0]
    }

    /// Waits until both nodes say that everything is fine. The only help that they get is that data
    /// which they report as set aside are moved to `REVIEWED`.
    pub fn wait_until_fine(&self) {
        wait("everything to be fine", || {
            // A released version is fine until a restarted peer's first report, so it is asked again.
            self.servers.each_ref().map(review_status) == [true; 2]
                && review_status(&self.servers[0])
        });
    }

    /// Returns the moment up to which the standby claims to have all files.
    pub fn mirrored_until(&self) -> Instant {
        let standby = &self.servers[1 - self.active()];
        let mut moment = None;
        wait("the mirror's lag", || {
            let asked = Instant::now();
            let lag = standby.status()["groups"][0]["copy"]["mirror"]["lag_ms"].as_u64();
            moment = lag.and_then(|lag| asked.checked_sub(Duration::from_millis(lag)));
            moment.is_some()
        });
        moment.unwrap()
    }
}

/// Waits until a new comment and a new upload have succeeded.
#[track_caller]
pub fn wait_for_posts(visitors: &Visitors) {
    let now = Instant::now();
    wait("a comment", || {
        visitors.next_success(PostKind::Comment, now).is_some()
    });
    wait("an upload", || {
        visitors.next_success(PostKind::Upload, now).is_some()
    });
}

impl Drop for WebSite {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.servers
                .iter()
                .filter(|server| server.is_on())
                .for_each(|server| eprintln!("{}", server.log()));
        }
    }
}
