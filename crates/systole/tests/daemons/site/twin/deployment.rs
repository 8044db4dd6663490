//! One copy of a site with its own switch and client: either a single server, or a pair with a
//! witness.

use super::client::{LONGEST_DELAY, TwinClient};
use super::notifications::{RECORD, SentNotification};
use super::request::{ADDRESS, RequestKind, UPLOAD_BYTES};
use super::sites::TwinSite;
use super::verdicts::SeenStatus;
use crate::install::PACKAGE;
use crate::postgresql::disk::LoopDisk;
use crate::site::compose::shop;
use crate::site::fixture::{review_status, wait};
use crate::site::server::Server;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};
use systole_lab::{Lab, LabClient, StopSignal};

const LIMIT_RATE: &str = "tc qdisc add dev eth0 root tbf rate 100mbit burst 128k latency 100ms";

/// Systole learns of a shutdown from logind, which test machines mask.
const START_LOGIND: &str =
    "systemctl unmask systemd-logind; systemctl start --no-block systemd-logind";

/// The longest wait for a site to serve, move or become healthy.
const TIMEOUT: Duration = Duration::from_secs(75);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topology {
    Single,
    Pair,
}

pub struct Deployment {
    site: TwinSite,
    topology: Topology,
    client: Option<TwinClient>,
    /// The single server, or both nodes and then the witness.
    pub servers: Vec<Server>,
    /// What a visitor of the first node's own address saw during `init` and `join`.
    pub setup_cost: String,
    created: Instant,
    /// The names of the rows and uploads that were already counted as missing.
    lost: BTreeSet<String>,
    client_host: LabClient,
    pub network: Lab,
    shared: tempfile::TempDir,
}

#[track_caller]
pub fn wait_briefly(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    wait(what, || {
        assert!(
            began.elapsed() < TIMEOUT,
            "waited {} s for {what}",
            TIMEOUT.as_secs()
        );
        condition()
    });
}

impl Deployment {
    /// Boots the machines. `tools` has the package.
    ///
    /// A machine dies with the thread that booted it, so only `install` may run in another thread.
    pub fn new(site: TwinSite, topology: Topology, tools: &Path) -> Deployment {
        let shared = tempfile::tempdir_in("/dev/shm").unwrap();
        std::os::unix::fs::symlink(tools.join(PACKAGE), shared.path().join(PACKAGE)).unwrap();
        std::fs::create_dir(shared.path().join("nas")).unwrap();
        std::fs::write(
            shared.path().join("nas/functions.sh"),
            include_str!("functions.sh"),
        )
        .unwrap();

        if site == TwinSite::Compose {
            shop::provide_docker(shared.path());
        }

        let network = Lab::new(&StopSignal::new().unwrap()).unwrap();
        let client_host = network.client("192.168.1.100/24").unwrap();
        client_host.run(LIMIT_RATE).unwrap();

        let count = if topology == Topology::Pair { 3 } else { 1 };
        let mut deployment = Deployment {
            site,
            topology,
            client: None,
            servers: (0..count)
                .map(|number| Server::with_disk(number, LoopDisk::slow("/")))
                .collect(),
            setup_cost: String::new(),
            created: Instant::now(),
            lost: BTreeSet::new(),
            client_host,
            network,
            shared,
        };
        (0..count).for_each(|number| deployment.power_on(number));
        deployment
    }

    /// Installs the site, and waits until the standby has its copy.
    pub fn install(&mut self) {
        let site = self.site;
        self.servers[0].sh(&site.script("certificate_authority"));
        std::thread::scope(|scope| {
            for server in &self.servers {
                scope.spawn(move || site.install(server));
            }
        });

        if let [alpha, beta, witness] = &self.servers[..] {
            let visitor = self.new_client(Ipv4Addr::new(192, 168, 1, 1), &[RequestKind::Page]);
            wait_briefly("the site to serve", || visitor.is_served(self.created));
            let began = Instant::now();

            self.site.form_pair([alpha, beta], witness);
            self.nodes().for_each(|node| _ = node.sh(RECORD));
            for status in self.statuses() {
                println!("After the setup: {}", status.text);
            }
            wait("the first copy", || self.nodes().all(review_status));

            let responses = visitor.since(began);
            let lost = responses
                .iter()
                .filter(|response| response.error.is_some())
                .count();
            let outages = visitor.outages(RequestKind::Page, began);
            self.setup_cost = format!(
                "Setting up the pair lost {lost} of {} requests; outages: {outages:.1?}.",
                responses.len()
            );
        }
        for server in &self.servers {
            server.sh("sync -f /");
        }
    }

    fn new_client(&self, address: Ipv4Addr, kinds: &'static [RequestKind]) -> TwinClient {
        let authority = self.shared.path().join("nas/ca.pem");
        TwinClient::start(&self.client_host, address, &authority, kinds)
    }

    pub fn start_client(&mut self) {
        self.client = Some(self.new_client(ADDRESS, self.site.requests()));
        self.wait_until_served();
    }

    fn power_on(&mut self, number: usize) {
        let server = &mut self.servers[number];
        server.power_on(&self.network, self.shared.path());
        server.sh(&format!("{LIMIT_RATE}; {START_LOGIND}"));
        if self.topology == Topology::Single {
            server.sh(&format!("ip address add {ADDRESS}/24 dev eth0"));
        }
    }

    pub fn boot(&mut self, number: usize) {
        self.power_on(number);
        self.servers[number].sh("systemctl start --no-block multi-user.target");
    }

    pub fn connect(&self, number: usize, connected: bool) {
        self.servers[number].connect(&self.network, connected);
    }

    pub fn client(&self) -> &TwinClient {
        self.client.as_ref().expect("the client is not started")
    }

    fn nodes(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().take(2)
    }

    /// Returns the number of the node that has the service address.
    pub fn active(&self) -> Option<usize> {
        self.nodes().position(|node| {
            node.is_on() && !node.sh(&format!("ip address show to {ADDRESS}")).is_empty()
        })
    }

    pub fn wait_until_served(&self) {
        let now = Instant::now();
        wait_briefly("the client to be served", || self.client().is_served(now));
    }

    pub fn wait_until_fine(&self) {
        wait_briefly("a fine status", || {
            self.nodes().filter(|node| review_status(node)).count() == 2
        });
    }

    /// Returns the notifications that were sent since `moment`.
    pub fn notifications(&self, moment: Instant) -> Vec<SentNotification> {
        let lines = std::fs::read_to_string(self.shared.path().join("nas/notifications")).unwrap();
        lines
            .lines()
            .map(SentNotification::parse)
            .filter(|sent| sent.at >= moment)
            .collect()
    }

    /// Waits until neither node has an open incident, so that no notification is still to come.
    pub fn wait_for_end_of_incidents(&self) {
        let has_none = |node: &Server| {
            let file = std::fs::read_to_string(node.path("/var/lib/heartbeat/incidents"));
            file.is_ok_and(|text| text.contains(r#""open":[]"#))
        };
        // A node notices a change within 5 s, and the client's responses after a notification count too.
        for seconds in [5, 2] {
            std::thread::sleep(Duration::from_secs(seconds));
            wait_briefly("the incidents to end", || self.nodes().all(has_none));
        }
    }

    /// Asks each node that is on for its status.
    pub fn statuses(&self) -> Vec<SeenStatus> {
        let mut all = Vec::new();
        for node in self.nodes().filter(|node| node.is_on()) {
            let began = Instant::now();
            let (exit, output) = node.run("systole status");
            let text = output.split("\n\n").next().unwrap().to_owned();
            all.push(SeenStatus {
                began,
                ended: Instant::now(),
                code: exit.code(),
                text,
            });
        }
        all
    }

    /// Counts the confirmed rows and uploads that the active node has lost since the last call.
    pub fn count_missing(&mut self) -> [usize; 2] {
        let mut confirmed = self.client().since(self.created);
        confirmed.retain(|response| response.error.is_none());

        let list = format!(
            "mariadb -N wordpress -e 'SELECT comment_content FROM wp_comments'
            find $UPLOADS -maxdepth 1 -size {UPLOAD_BYTES}c -printf '%f\\n'"
        );
        let list = if self.site == TwinSite::Compose {
            shop::LIST_DATA
        } else {
            &list
        };
        let listed =
            self.servers[self.active().expect("no node is active")].sh(&self.site.script(list));
        let present: BTreeSet<_> = listed.lines().collect();

        [RequestKind::Commit, RequestKind::Upload].map(|kind| {
            let missing = confirmed
                .iter()
                .filter(|write| write.kind == kind && !present.contains(write.name.as_str()));
            missing
                .filter(|write| self.lost.insert(write.name.clone()))
                .count()
        })
    }

    /// Returns each machine's status, and its journal and the failed requests since `moment`.
    pub fn log(&self, moment: Instant) -> String {
        let script = format!(
            "systole status || :; journalctl -q --merge -o short-precise --no-hostname --since @{}",
            (UNIX_EPOCH.elapsed().unwrap() - moment.elapsed()).as_secs()
        );
        let mut log = String::new();
        for server in self.servers.iter().filter(|server| server.is_on()) {
            log += &format!("--- {}\n{}\n", server.name(), server.attempt(&script).1);
        }

        let mut last_page = moment;
        for response in self.client.iter().flat_map(|client| client.since(moment)) {
            let request = format!("client: {:.1?} {}", response.at - moment, response.name);
            if let Some(error) = response.error {
                log += &format!("{request}: {error}\n");
            } else if response.kind == RequestKind::Page {
                let gap = response.at - last_page;
                if gap > LONGEST_DELAY {
                    log += &format!("{request}: the first page for {gap:.1?}\n");
                }
                last_page = response.at;
            }
        }
        log
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        if std::thread::panicking() && self.topology == Topology::Pair {
            self.servers
                .iter()
                .filter(|server| server.is_on())
                .for_each(|server| eprintln!("{}", server.log()));
        }
    }
}
