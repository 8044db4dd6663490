//! The fixture that Systole and Patroni share: two PostgreSQL nodes, a third host, and writing
//! clients.

use super::disk::LoopDisk;
use super::rows::{ClientTarget, Rows};
use crate::pair::{TestNode, TestPair};
use crate::witness::pair_and_third_host;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Instant;
use systole_lab::{HttpProber, LabProcess, NODE_ADDRESSES, last_lines, require_program};

/// The indexes of the hosts.
pub const ALPHA: usize = 0;
pub const BETA: usize = 1;
pub const THIRD: usize = 2;

/// The cluster manager under test.
pub trait ClusterManager: Sync {
    /// Sets up a cluster with the test table. Every line that an operator would write goes through
    /// [`DatabaseSite::operator_writes`] or [`DatabaseSite::operator_runs`].
    fn set_up(&self, site: &mut DatabaseSite);
    /// Starts the programs that `machine` would run at boot.
    fn boot(&self, site: &mut DatabaseSite, machine: usize);
    /// Whether the manager reports that it could survive the loss of either node.
    fn is_healthy(&self, site: &DatabaseSite) -> bool;
    /// Returns the switchover command.
    fn switchover_command(&self, from: usize) -> String;
    /// Applies the documented fix for a replica that does not recover. Returns false if there is no
    /// fix to apply.
    fn repair(&self, _: &DatabaseSite) -> bool {
        false
    }
    fn client_targets(&self) -> Vec<ClientTarget>;
}

pub struct DatabaseSite {
    // Dropped in this order: clients, programs, machines, disks.
    rows: Option<Rows>,
    programs: Vec<(usize, LabProcess)>,
    third: TestNode,
    pub pair: TestPair,
    disks: [LoopDisk; 3],
    /// A folder that both nodes mount.
    pub shared: Option<LoopDisk>,
    pub manager: &'static dyn ClusterManager,
    /// The lines that the operator wrote or typed. Identical lines on several hosts count once.
    pub lines: BTreeSet<String>,
}

pub fn node_address(machine: usize) -> Ipv4Addr {
    [NODE_ADDRESSES[0], NODE_ADDRESSES[1], crate::witness::THIRD][machine]
        .parse()
        .unwrap()
}

/// The newest version of PostgreSQL that is installed.
pub fn version() -> u32 {
    let root = std::env::var("THROWAWAY_ROOT").unwrap_or_default();
    let installed = std::fs::read_dir(root + "/usr/lib/postgresql")
        .expect("scripts/setup-test.sh installs PostgreSQL");
    installed
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .max()
        .unwrap()
}

impl DatabaseSite {
    /// Creates a healthy cluster with writing clients.
    pub fn new(manager: &'static dyn ClusterManager) -> DatabaseSite {
        require_program("pg_createcluster");
        LoopDisk::require();
        let (mut pair, third) = pair_and_third_host("", "");
        pair.prober = HttpProber::default();
        let disks = std::array::from_fn(|_| LoopDisk::new("/var/lib"));
        let lines = BTreeSet::new();
        let mut site = DatabaseSite {
            rows: None,
            programs: Vec::new(),
            third,
            pair,
            disks,
            shared: None,
            manager,
            lines,
        };
        for machine in [ALPHA, BETA, THIRD] {
            site.disks[machine].mount(site.at(machine));
            site.at(machine).sh("rm /etc/ha.d/*; mkdir /var/lib/heartbeat; install -d -o postgres /var/lib/postgresql");
        }
        manager.set_up(&mut site);
        site.rows = Some(Rows::start(&site.pair.client, &manager.client_targets()));
        site.wait_until_healthy();
        site
    }

    pub fn at(&self, machine: usize) -> &TestNode {
        [&self.pair.alpha, &self.pair.beta, &self.third][machine]
    }

    pub fn at_mut(&mut self, machine: usize) -> &mut TestNode {
        self.with_disk(machine).0
    }

    fn with_disk(&mut self, machine: usize) -> (&mut TestNode, &LoopDisk) {
        let [alpha, beta] = self.pair.both_mut();
        (
            [alpha, beta, &mut self.third]
                .into_iter()
                .nth(machine)
                .unwrap(),
            &self.disks[machine],
        )
    }

    pub fn rows(&self) -> &Rows {
        self.rows.as_ref().unwrap()
    }

    pub fn operator_writes(&mut self, machine: usize, path: &str, text: &str) {
        self.lines.extend(text.lines().map(str::to_owned));
        self.at(machine).node.write(path, text, 0o644).unwrap();
    }

    /// Runs a set-up command, records it as a line that the operator had to type, and returns its
    /// output.
    pub fn operator_runs(&mut self, machine: usize, command: &str) -> String {
        self.lines.insert(command.to_owned());
        self.at(machine).sh(command)
    }

    /// Starts a shell command in the background, where it runs until the machine is powered off.
    pub fn spawn(&mut self, machine: usize, name: &str, line: &str) {
        let process = self
            .at(machine)
            .node
            .spawn(name, &["bash", "-c", line])
            .unwrap();
        self.programs.push((machine, process));
    }

    pub fn power_cut(&mut self, machine: usize) -> Instant {
        let (member, disk) = self.with_disk(machine);
        let cut = disk.power_cut(member);
        self.programs.retain(|(on, _)| *on != machine);
        cut
    }

    pub fn power_on(&mut self, machine: usize) {
        let (member, disk) = self.with_disk(machine);
        member.node.power_on().unwrap();
        disk.mount(member);
        self.manager.boot(self, machine);
    }

    pub fn fill(&self, machine: usize, full: bool) {
        self.disks[machine].fill(self.at(machine), full);
    }

    /// Returns the node that most recently committed a row for a client connected to it directly,
    /// not through the service address.
    pub fn primary(&self) -> usize {
        let confirmed = self.rows().committed();
        let mut machines = confirmed.iter().rev().map(|row| {
            [ALPHA, BETA]
                .into_iter()
                .find(|at| node_address(*at) == row.way.address)
        });
        machines.find_map(|machine| machine).unwrap_or(ALPHA)
    }

    #[track_caller]
    pub fn wait(&self, what: &str, mut condition: impl FnMut() -> bool) {
        if let Err(error) = self.pair.until(what, |_| Ok(condition().then_some(()))) {
            panic!("{error:#}\n{}", self.logs());
        }
    }

    #[track_caller]
    pub fn wait_for_commits(&self) {
        let from = Instant::now();
        self.wait("a committed row", || self.rows().committed_since(from));
    }

    #[track_caller]
    pub fn wait_until_healthy(&self) {
        self.wait("two whole copies", || self.manager.is_healthy(self));
        self.wait_for_commits();
    }

    /// Returns the last lines of each log, including those of PostgreSQL.
    pub fn logs(&self) -> String {
        let places = [ALPHA, BETA].map(|machine| self.at(machine).node.disk("/var/log/postgresql"));
        let places = places
            .into_iter()
            .chain([self.pair.lab.directory().join("logs")]);
        let files =
            places.flat_map(|place| std::fs::read_dir(place).into_iter().flatten().flatten());
        let ends = files.map(|file| {
            (
                file.path(),
                String::from_utf8_lossy(&std::fs::read(file.path()).unwrap()).into_owned(),
            )
        });
        let ends = ends.filter(|(_, text)| !text.is_empty());
        ends.map(|(path, text)| format!("--- {}\n{}\n", path.display(), last_lines(&text, 40)))
            .collect()
    }
}
