//! Finds the ports of a group: those bound to its address, and the wildcard ports of its own
//! processes. Unrelated listeners such as sshd also answer at a service address, and must be
//! excluded.

use crate::services::group::GroupServices;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;
use systole_host::machine::listening;
use systole_host::machine::processes::{ProcessStat, system_units};
use systole_io::process::proc_file;

/// The time that a started service has to open its ports, unless `start=` sets another.
pub const LISTENS_WITHIN: Duration = Duration::from_secs(60);
/// The lowest ephemeral port number. Such ports are not probed, because they differ after each
/// start of a service.
pub const EPHEMERAL: u16 = 32768;
/// The shortest service name that is matched as a prefix of process names. Shorter names match too
/// many processes.
const NAME_MIN: usize = 3;

/// The ports that count for a group without services, whichever program listens on them: those of
/// name servers, web servers and Kubernetes. A machine's own SSH, mail and monitoring ports answer at a
/// service address too, and prove nothing.
const FRONT_PORTS: [u16; 4] = [53, 80, 443, 6443];
/// The ports of databases and application servers. They count only if such a group has no others, because
/// one node alone often runs them behind a web server.
const BACKEND_PORTS: [u16; 4] = [3306, 5432, 8080, 8443];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Tcp,
    Udp,
}

/// Returns the time that the services of a group have to open their ports.
pub fn listens_within(group: &GroupServices<'_>) -> Duration {
    let limits = group
        .agents()
        .map(|(_, agent)| agent.configured_start_limit().unwrap_or(LISTENS_WITHIN));
    limits.max().unwrap_or(LISTENS_WITHIN)
}

/// Returns the usual port of a replicated database that clients use directly, because its group has
/// no other service. The server is no process of its driver, so its sockets have no known owner.
fn database_ports(group: &GroupServices<'_>) -> Vec<u16> {
    let mut ports = Vec::new();
    for (_, agent) in group.agents() {
        if agent.replica.is_none() {
            return Vec::new();
        }
        // With an argument, the machine has several servers, and the usual port may be another's.
        match agent.resource.as_str() {
            "mariadb-replica" if agent.is_monitored() => ports.push(3306),
            "postgresql-replica" if agent.is_monitored() => ports.push(5432),
            _ => {}
        }
    }
    ports
}

/// A service that runs here.
#[derive(Debug)]
pub struct RunningService {
    word: String,
    /// The name of its unit, script or agent.
    name: String,
    /// The time of its start action, in clock ticks since boot.
    started: Option<RangeInclusive<u64>>,
    /// Its main process, if the driver knows it.
    main: Option<i32>,
}

/// The reason why a port of a running group refuses connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RefusalCause {
    #[error("the service listens on {0} instead")]
    OtherAddress(SocketAddr),
    #[error("check the firewall")]
    Firewall,
    #[error("the service does not listen on that port")]
    NotListening,
}

impl RunningService {
    /// Returns the services of a group that should be running on this node.
    pub fn all_of(group: &GroupServices<'_>) -> Vec<RunningService> {
        let running = group
            .agents()
            .filter(|(_, agent)| group.is_held || agent.is_warm());
        running
            .map(|(at, agent)| RunningService {
                word: agent.resource.clone(),
                name: agent.program_name(),
                main: agent.main_pid(),
                started: group.history.lock().start_ticks.get(&at).cloned(),
            })
            .collect()
    }

    fn evidence_for(&self, process: &CandidateProcess) -> Option<Ownership> {
        if let Some(main) = self.main {
            return (process.stat.pid == main || process.stat.parent == main)
                .then_some(Ownership::Unit);
        }

        let is_unit = |part: &str| {
            let unit = part
                .strip_suffix(".service")
                .and_then(|unit| unit.strip_prefix(self.name.as_str()));
            unit.is_some_and(|instance| instance.is_empty() || instance.starts_with('@'))
        };
        let begins = |long: &str, short: &str| short.len() >= NAME_MIN && long.starts_with(short);
        let named = begins(&process.name, &self.name) || begins(&self.name, &process.name);
        let timed = self
            .started
            .as_ref()
            .is_some_and(|ticks| ticks.contains(&process.stat.started));
        match (named, timed) {
            _ if system_units(&process.cgroup).into_iter().any(is_unit) => Some(Ownership::Unit),
            _ if !process.in_our_cgroup || process.name.starts_with("systole") => None,
            (true, true) => Some(Ownership::NameAndStartTime),
            (true, false) => Some(Ownership::Name),
            (false, true) => Some(Ownership::StartTime),
            (false, false) => None,
        }
    }
}

/// The evidence that a process belongs to a service, weakest first. Ancestry is no help, because
/// daemons detach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Ownership {
    StartTime,
    Name,
    NameAndStartTime,
    Unit,
}

#[derive(Debug)]
struct CandidateProcess {
    name: String,
    cgroup: String,
    in_our_cgroup: bool,
    stat: ProcessStat,
}

#[derive(Debug, Clone)]
struct ListeningSocket {
    protocol: Protocol,
    at: SocketAddr,
    socket: String,
    /// The services that most likely own the socket, named as in haresources.
    owners: BTreeSet<String>,
    /// The start time and pid of each process that held the socket when its owners were determined.
    holders: Vec<(u64, i32)>,
    /// Whether the previous scan saw the socket too. This excludes short-lived ones, such as FTP
    /// data ports.
    lasts: bool,
    /// Whether its owners have been looked for.
    is_attributed: bool,
}

impl ListeningSocket {
    /// A resolver opens a UDP socket for each query, so only a lasting one is worth a search.
    fn needs_owners(&self) -> bool {
        !self.is_attributed
            && self.at.port() < EPHEMERAL
            && (self.lasts || self.protocol == Protocol::Tcp)
    }

    fn is_wildcard_for(&self, ip: IpAddr) -> bool {
        self.at.ip().is_unspecified() && (self.at.is_ipv6() || ip.is_ipv4())
    }
}

/// The listening sockets of this machine.
#[derive(Debug, Clone, Default)]
pub struct ListeningSockets(Vec<ListeningSocket>);

impl ListeningSockets {
    /// Reads /proc, which blocks. Processes are searched only if there is a new socket, or if
    /// `after_start`.
    pub fn scan(&self, services: &[RunningService], after_start: bool) -> ListeningSockets {
        let listener = |protocol, (at, inode): (SocketAddr, String)| {
            let socket = format!("socket:[{inode}]");
            let before = self.0.iter().find(|before| before.socket == socket);
            let owners = before
                .map(|before| before.owners.clone())
                .unwrap_or_default();
            let holders = before
                .map(|before| before.holders.clone())
                .unwrap_or_default();
            ListeningSocket {
                protocol,
                at,
                socket,
                owners,
                holders,
                lasts: before.is_some() || after_start && protocol == Protocol::Tcp,
                is_attributed: before.is_some_and(|before| before.is_attributed),
            }
        };
        let tcp = listening::listeners().map(|found| listener(Protocol::Tcp, found));
        let udp = listening::udp_listeners().filter(|(at, _)| at.port() < EPHEMERAL);
        let udp = udp.map(|found| listener(Protocol::Udp, found));
        let mut all: Vec<_> = tcp.chain(udp).collect();
        if after_start && !all.is_empty() || all.iter().any(ListeningSocket::needs_owners) {
            let processes = processes(services);
            for listener in &mut all {
                listener.is_attributed = true;
                let holders = processes
                    .iter()
                    .filter(|(_, sockets)| sockets.contains(&listener.socket));
                let holders: Vec<_> = holders.map(|(process, _)| process).collect();
                listener.owners = owners(services, &holders);
                listener.holders = holders
                    .iter()
                    .map(|process| (process.stat.started, process.stat.pid))
                    .collect();
            }
        }
        ListeningSockets(all)
    }

    /// The TCP ports of a group at one of its addresses. The `known` ones have answered there before.
    pub fn ports(
        &self,
        group: &GroupServices<'_>,
        ip: IpAddr,
        known: &BTreeSet<u16>,
    ) -> BTreeSet<u16> {
        let mut ports = self.of_address(group, ip, Protocol::Tcp, &FRONT_PORTS);
        if ports.union(known).all(|port| BACKEND_PORTS.contains(port)) {
            ports = self.of_address(group, ip, Protocol::Tcp, &BACKEND_PORTS);
        }
        for (_, agent) in group.agents().filter(|(_, agent)| agent.is_monitored()) {
            if let Some(project) = agent.project() {
                ports.extend(project.ports_at(ip));
            }
        }
        ports
    }

    /// The UDP ports of a group at one of its addresses.
    pub fn udp_ports(&self, group: &GroupServices<'_>, ip: IpAddr) -> BTreeSet<u16> {
        let mut ports = self.of_address(group, ip, Protocol::Udp, &FRONT_PORTS);
        for (_, agent) in group.agents().filter(|(_, agent)| agent.is_monitored()) {
            if let Some(project) = agent.project() {
                ports.extend(project.udp_ports_at(ip));
            }
        }
        ports
    }

    /// A socket that may be another group's, or has `monitor=off`, is left out. The `assumed` ports are
    /// those of a group without services.
    fn of_address(
        &self,
        group: &GroupServices<'_>,
        ip: IpAddr,
        protocol: Protocol,
        assumed: &[u16],
    ) -> BTreeSet<u16> {
        let is_ours = |word: &String| {
            group
                .agents()
                .any(|(_, agent)| agent.resource == *word && agent.is_monitored())
        };
        let assumed = if group.agents().next().is_some() {
            &database_ports(group)
        } else {
            assumed
        };

        let mut ports = BTreeSet::new();
        for socket in &self.0 {
            let port = socket.at.port();
            if socket.protocol != protocol || !socket.lasts || port >= EPHEMERAL {
                continue;
            }
            let is_claimed = !socket.owners.is_empty() || assumed.contains(&port);
            // A time server binds each address of the machine by itself.
            let is_bound = socket.at.ip() == ip && (protocol == Protocol::Tcp || is_claimed);
            if socket.owners.iter().all(is_ours)
                && (is_bound || is_claimed && socket.is_wildcard_for(ip))
            {
                ports.insert(port);
            }
        }
        ports
    }

    /// Returns whether any program takes datagrams at this address.
    pub fn has_udp_socket(&self, at: SocketAddr) -> bool {
        self.0.iter().any(|socket| {
            socket.protocol == Protocol::Udp
                && socket.at.port() == at.port()
                && (socket.at.ip() == at.ip() || socket.is_wildcard_for(at.ip()))
        })
    }

    /// Scans the sockets for the services of one group.
    pub async fn of_group(group: &GroupServices<'_>) -> ListeningSockets {
        let services = RunningService::all_of(group);
        tokio::task::spawn_blocking(move || ListeningSockets::default().scan(&services, true))
            .await
            .unwrap_or_default()
    }

    /// Returns the TCP addresses at which a service listens, and the processes that hold them, oldest
    /// first.
    pub fn of_service(&self, word: &str) -> (BTreeSet<SocketAddr>, Vec<i32>) {
        let owned = self.0.iter().filter(|listener| {
            listener.protocol == Protocol::Tcp && listener.owners.contains(word)
        });
        let holders: BTreeSet<_> = owned
            .clone()
            .flat_map(|listener| &listener.holders)
            .collect();
        (
            owned.map(|listener| listener.at).collect(),
            holders.into_iter().map(|(_, pid)| *pid).collect(),
        )
    }

    /// Selects the sockets that one of the wanted processes holds.
    pub fn held_by(&self, is_wanted: impl Fn(i32) -> bool) -> ListeningSockets {
        let held = self
            .0
            .iter()
            .filter(|listener| listener.holders.iter().any(|(_, pid)| is_wanted(*pid)));
        ListeningSockets(held.cloned().collect())
    }

    /// Counts the fixed ports on which a service listens.
    pub fn port_count(&self, word: &str) -> usize {
        let ports: BTreeSet<_> = self
            .of_service(word)
            .0
            .iter()
            .map(SocketAddr::port)
            .collect();
        ports.range(..EPHEMERAL).count()
    }

    /// Explains why the group refuses connections to `at`.
    pub fn refusal_cause(&self, group: &GroupServices<'_>, at: SocketAddr) -> RefusalCause {
        let mut places = Vec::new();
        for (_, agent) in group.agents() {
            places.extend(self.of_service(&agent.resource).0);
        }
        if group.agents().next().is_none() || database_ports(group).contains(&at.port()) {
            for socket in &self.0 {
                let accepts = socket.at.ip() == at.ip() || socket.is_wildcard_for(at.ip());
                if socket.protocol == Protocol::Tcp && accepts {
                    places.push(socket.at);
                }
            }
        }
        places.retain(|place| place.port() == at.port());

        if places
            .iter()
            .any(|place| place.ip() == at.ip() || place.ip().is_unspecified())
        {
            return RefusalCause::Firewall;
        }
        places.first().map_or(RefusalCause::NotListening, |place| {
            RefusalCause::OtherAddress(*place)
        })
    }
}

/// The processes that may belong to one of the services.
fn candidates(services: &[RunningService]) -> Vec<CandidateProcess> {
    let read = |path: String| {
        proc_file::read_path(path.as_ref())
            .unwrap_or_default()
            .trim_end()
            .to_owned()
    };
    let our_cgroup = read("/proc/self/cgroup".to_owned());

    let mut candidates = Vec::new();
    for stat in ProcessStat::all() {
        let cgroup = read(format!("/proc/{}/cgroup", stat.pid));
        let process = CandidateProcess {
            name: read(format!("/proc/{}/comm", stat.pid)),
            in_our_cgroup: cgroup == our_cgroup,
            cgroup,
            stat,
        };
        if services
            .iter()
            .any(|it| it.evidence_for(&process).is_some())
        {
            candidates.push(process);
        }
    }
    candidates
}

/// The same processes, each with its sockets.
fn processes(services: &[RunningService]) -> Vec<(CandidateProcess, BTreeSet<String>)> {
    let mut processes = Vec::new();
    for process in candidates(services) {
        let sockets = listening::open_files(process.stat.pid).collect();
        processes.push((process, sockets));
    }
    processes
}

/// Returns the processes of each service by its word in haresources, oldest first. Reads /proc, which
/// blocks.
pub(crate) fn processes_by_service(
    services: &[RunningService],
) -> BTreeMap<String, Vec<ProcessStat>> {
    let mut candidates = candidates(services);
    candidates.sort_by_key(|process| (process.stat.started, process.stat.pid));

    let mut by_service = BTreeMap::<String, Vec<ProcessStat>>::new();
    for process in &candidates {
        for word in owners(services, &[process]) {
            by_service.entry(word).or_default().push(process.stat);
        }
    }
    by_service
}

/// Returns the files and sockets that each service has open, by its word in haresources.
pub async fn open_files_by_service(
    group: &GroupServices<'_>,
) -> BTreeMap<String, BTreeSet<String>> {
    let services = RunningService::all_of(group);
    let search = move || {
        let mut by_service = BTreeMap::new();
        for (word, processes) in processes_by_service(&services) {
            let files = processes
                .iter()
                .flat_map(|it| listening::open_files(it.pid));
            by_service.insert(word, files.collect());
        }
        by_service
    };
    tokio::task::spawn_blocking(search)
        .await
        .unwrap_or_default()
}

fn owners(services: &[RunningService], holders: &[&CandidateProcess]) -> BTreeSet<String> {
    let evidence = |service: &RunningService| {
        holders
            .iter()
            .filter_map(|process| service.evidence_for(process))
            .max()
    };
    let best = services.iter().filter_map(evidence).max();
    services
        .iter()
        .filter(|service| best.is_some() && evidence(service) == best)
        .map(|s| s.word.clone())
        .collect()
}

#[cfg(test)]
#[test]
fn a_socket_belongs_to_the_service_with_the_best_evidence() {
    let services = [
        ("postgresql", None),
        ("nginx", Some(10..=20)),
        ("shop", Some(15..=30)),
    ]
    .map(|(name, started)| RunningService {
        word: name.to_owned(),
        name: name.to_owned(),
        started,
        main: None,
    });
    for (name, unit, started, expected) in [
        ("postgres", "postgresql@15-main", 17, &["postgresql"][..]),
        ("nginx", "systoled", 17, &["nginx"]),
        ("java", "systoled", 25, &["shop"]),
        ("java", "systoled", 17, &["nginx", "shop"]),
        ("sshd", "ssh", 17, &[]),
        ("nginx", "nginx-exporter", 17, &[]),
        ("sshd", "systoled", 3, &[]),
        ("nginx", "user@1000.service/app.slice/nginx", 17, &[]),
    ] {
        let cgroup = format!("0::/system.slice/{unit}.service");
        let stat = ProcessStat {
            pid: 2,
            parent: 1,
            group: 2,
            started,
        };
        let process = CandidateProcess {
            name: name.to_owned(),
            cgroup,
            in_our_cgroup: unit == "systoled",
            stat,
        };
        assert_eq!(
            Vec::from_iter(owners(&services, &[&process])),
            expected,
            "{process:?}"
        );
    }
}
