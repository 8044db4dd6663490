//! Finds the TCP ports of a group: those bound to its address, and the wildcard ports of its own
//! processes. Unrelated listeners such as sshd also answer at a service address, and must be
//! excluded.

use crate::executor::GroupRunner;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;
use systole_host::machine::listening;
use systole_host::machine::processes::{ProcessStat, system_units};

/// The most ports that are probed at one address.
pub const PORTS_MAX: usize = 16;
/// The time that a started service has to open its ports, unless `start=` sets another.
pub const LISTENS_WITHIN: Duration = Duration::from_secs(60);
/// The lowest ephemeral port number. Such ports are not probed, because they differ after each
/// start of a service.
const EPHEMERAL: u16 = 32768;
/// The shortest service name that is matched as a prefix of process names. Shorter names match too
/// many processes.
const NAME_MIN: usize = 3;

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
    pub fn all_of(runner: &GroupRunner) -> impl Iterator<Item = RunningService> {
        let running = runner
            .agents()
            .filter(|(_, agent)| runner.is_held() || agent.is_warm());
        running.map(|(at, agent)| RunningService {
            word: agent.resource.clone(),
            name: agent.program_name(),
            main: agent.main_pid(),
            started: runner.memory().start_ticks.get(&at).cloned(),
        })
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
    at: SocketAddr,
    socket: String,
    /// The services that most likely own the socket, named as in haresources.
    owners: BTreeSet<String>,
    /// The start time and pid of each process that held the socket when its owners were determined.
    holders: Vec<(u64, i32)>,
    /// Whether the previous scan saw the socket too. This excludes short-lived ones, such as FTP
    /// data ports.
    lasts: bool,
}

/// The listening sockets of this machine.
#[derive(Debug, Clone, Default)]
pub struct ListeningSockets(Vec<ListeningSocket>);

impl ListeningSockets {
    /// Reads /proc, which blocks. Processes are searched only if there is a new socket, or if
    /// `after_start`.
    pub fn scan(&self, services: &[RunningService], after_start: bool) -> ListeningSockets {
        let listener = |(at, inode): (SocketAddr, String)| {
            let socket = format!("socket:[{inode}]");
            let before = self.0.iter().find(|before| before.socket == socket);
            let owners = before
                .map(|before| before.owners.clone())
                .unwrap_or_default();
            let holders = before
                .map(|before| before.holders.clone())
                .unwrap_or_default();
            ListeningSocket {
                at,
                socket,
                owners,
                holders,
                lasts: after_start || before.is_some(),
            }
        };
        let mut all: Vec<_> = listening::listeners().map(listener).collect();
        if all
            .iter()
            .any(|listener| after_start || !listener.lasts && listener.at.port() < EPHEMERAL)
        {
            let processes = processes(services);
            for listener in &mut all {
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

    /// The ports of a group at one of its addresses. A socket that may be another group's, or has
    /// `monitor=off`, is left out.
    pub fn ports(&self, runner: &GroupRunner, ip: IpAddr) -> BTreeSet<u16> {
        let is_ours = |word: &String| {
            runner
                .agents()
                .any(|(_, agent)| agent.resource == *word && agent.is_monitored())
        };
        let belongs = |ListeningSocket {
                           at, owners, lasts, ..
                       }: &&ListeningSocket| {
            let is_wildcard = at.ip().is_unspecified() && (at.is_ipv6() || ip.is_ipv4());
            *lasts
                && owners.iter().all(is_ours)
                && (at.ip() == ip || is_wildcard && !owners.is_empty())
        };
        let published = runner
            .agents()
            .filter(|(_, agent)| agent.is_monitored())
            .filter_map(|(_, agent)| agent.project())
            .flat_map(|project| project.ports_at(ip));
        self.0
            .iter()
            .filter(belongs)
            .map(|listener| listener.at.port())
            .filter(|port| *port < EPHEMERAL)
            .chain(published)
            .collect()
    }

    /// Scans the sockets for the services of one group.
    pub async fn of_group(runner: &GroupRunner) -> ListeningSockets {
        let services: Vec<_> = RunningService::all_of(runner).collect();
        tokio::task::spawn_blocking(move || ListeningSockets::default().scan(&services, true))
            .await
            .unwrap_or_default()
    }

    /// Returns the addresses at which a service listens, and the processes that hold them, oldest
    /// first.
    pub fn of_service(&self, word: &str) -> (BTreeSet<SocketAddr>, Vec<i32>) {
        let owned = self
            .0
            .iter()
            .filter(|listener| listener.owners.contains(word));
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
    pub fn refusal_cause(&self, runner: &GroupRunner, at: SocketAddr) -> RefusalCause {
        let sockets = runner
            .agents()
            .flat_map(|(_, agent)| self.of_service(&agent.resource).0);
        let places: Vec<_> = sockets.filter(|place| place.port() == at.port()).collect();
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

/// The processes that may belong to one of the services, each with its sockets.
fn processes(services: &[RunningService]) -> Vec<(CandidateProcess, BTreeSet<String>)> {
    let read = |path: String| {
        std::fs::read_to_string(path)
            .unwrap_or_default()
            .trim_end()
            .to_owned()
    };
    let our_cgroup = read("/proc/self/cgroup".to_owned());
    let of_service = |stat: ProcessStat| {
        let pid = stat.pid;
        let name = read(format!("/proc/{pid}/comm"));
        let cgroup = read(format!("/proc/{pid}/cgroup"));
        let process = CandidateProcess {
            name,
            in_our_cgroup: cgroup == our_cgroup,
            cgroup,
            stat,
        };
        services
            .iter()
            .find_map(|service| service.evidence_for(&process))?;
        Some((process, listening::open_files(pid).collect()))
    };
    ProcessStat::all()
        .into_iter()
        .filter_map(of_service)
        .collect()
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
