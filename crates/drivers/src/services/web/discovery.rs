//! Finds the ports of a running web server, and the request that suits each.
//!
//! The kernel says where the server listens, and the configuration says which of those ports speak
//! HTTP. Trying a port would do harm: a proxy may pass it on to MariaDB, which blocks a host after
//! too many aborted connections.

use super::certificate::read_certificate;
use super::config::{ConfigSource, ServerConfig, ServerKind};
use super::observation::OtherSites;
use super::warm_up::WarmUp;
use crate::services::group::GroupServices;
use crate::services::ports::{ListeningSockets, RunningService};
use crate::task::{BlockingWorker, Locked};
use rustls_pki_types::DnsName;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};
use systole_host::machine::processes::ProcessStat;
use systole_protocol::web::{ClientRequest, ServiceProfile, Transport};

/// The most ports of one server that get requests.
const REQUESTS_MAX: usize = 8;
/// The most host names that are requested on one port.
const HOSTS_MAX: usize = 16;
/// The time after which reading a server's files or processes is given up.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest time between two scans that are caused by exited workers. A busy Apache replaces
/// them all the time.
const RESCAN_PAUSE: Duration = Duration::from_secs(8);
const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// Everything that this node has learned about one web server or proxy.
#[derive(Debug, Default)]
pub struct WebServer {
    scanner: BlockingWorker<Scanner>,
    pub(crate) file_reader: BlockingWorker<()>,
    ports: Locked<ServerPorts>,
    pub warm_up: WarmUp,
    pub(crate) other_sites: Locked<Option<OtherSites>>,
    /// The ports of the last health check that passed.
    pub checked_ports: Locked<Vec<u16>>,
    /// The server's profile on the peer that last ran the group.
    pub on_peer: Locked<Option<ServiceProfile>>,
}

/// The ports on which a server listens, or last listened.
#[derive(Debug, Clone, Default)]
pub struct ServerPorts {
    /// Grows whenever the server may have been reloaded.
    pub generation: u64,
    pub kind: Option<ServerKind>,
    pub sockets: BTreeSet<SocketAddr>,
    /// The processes that hold the sockets, oldest first.
    pub processes: Vec<i32>,
    /// The ports that the server has closed while it kept others open.
    pub closed: BTreeSet<u16>,
    pub(crate) http: BTreeMap<u16, HttpPort>,
}

/// The way to make a request to one port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HttpPort {
    pub transport: Transport,
    pub host: Option<String>,
    /// The names of the other sites on this port.
    pub other_hosts: Vec<String>,
    /// Whether requests have settled if the port speaks TLS.
    pub is_tried: bool,
}

impl WebServer {
    /// Returns the ports of the group's member `index`. Its processes and configuration are read
    /// again only after a change, or if `afresh`.
    pub async fn discover(
        &self,
        group: &GroupServices<'_>,
        index: usize,
        afresh: bool,
    ) -> ServerPorts {
        let services = RunningService::all_of(group);
        let word = group
            .agent(index)
            .map(|agent| agent.resource.clone())
            .unwrap_or_default();
        let ports = self.ports.clone();
        self.scanner
            .run(READ_TIMEOUT, move |scanner| {
                scanner.update(&ports, &services, &word, afresh)
            })
            .await;
        self.known_ports()
    }

    /// Returns the result of the last discovery.
    pub fn known_ports(&self) -> ServerPorts {
        self.ports.lock().clone()
    }

    /// Returns whether `ports` include one that has passed the health check.
    pub fn has_passed_on(&self, ports: &[u16]) -> bool {
        let checked = self.checked_ports.lock();
        !checked.is_empty() && checked.iter().all(|port| ports.contains(port))
    }

    /// Records whether a port has turned out to speak TLS.
    pub(crate) fn record_transport(&self, request: &ClientRequest) {
        if let Some(port) = self.ports.lock().http.get_mut(&request.at.port()) {
            port.transport = request.transport;
            port.is_tried = true;
        }
    }
}

impl ServerPorts {
    /// Returns the requests that reach this server, plain HTTP first. `addresses` are the group's;
    /// unless they are `present`, loopback stands in for them. Ports that clients cannot reach
    /// count only if there are no others.
    pub fn requests(&self, addresses: &[IpAddr], present: bool) -> Vec<ClientRequest> {
        let mut public = BTreeSet::new();
        let mut private = BTreeSet::new();
        for socket in self
            .sockets
            .iter()
            .filter(|socket| self.http.contains_key(&socket.port()))
        {
            if socket.ip().is_unspecified() {
                let loopback = [Ipv4Addr::LOCALHOST.into()];
                let mut candidates = addresses.iter().filter(|_| present).chain(&loopback);
                let ip = candidates.find(|ip| socket.is_ipv6() || ip.is_ipv4());
                public.extend(ip.map(|ip| SocketAddr::new(*ip, socket.port())));
            } else if addresses.contains(&socket.ip()) {
                public.extend(present.then_some(*socket));
            } else if is_local(socket.ip()) {
                private.insert(*socket);
            }
        }

        let mut requests = Vec::new();
        for at in if public.is_empty() { private } else { public } {
            let Some(port) = self.http.get(&at.port()) else {
                continue;
            };
            requests.push(ClientRequest {
                at,
                transport: port.transport,
                host: port.host.clone(),
            });
        }
        requests.sort_by_key(|request| request.at.port());
        requests.truncate(REQUESTS_MAX);
        requests.sort_by_key(|request| request.transport.tls);
        requests
    }

    /// Returns whether some port gets no requests, so that the server may be working although no
    /// request is answered.
    pub fn has_other_protocols(&self) -> bool {
        self.sockets
            .iter()
            .any(|socket| !self.http.contains_key(&socket.port()))
    }
}

/// Returns whether this node has the address. With `ip_nonlocal_bind`, a server also listens on
/// those of its peer.
fn is_local(ip: IpAddr) -> bool {
    ip.is_loopback() || crate::network::kernel::recent().is_ok_and(|snapshot| snapshot.has_ip(ip))
}

#[derive(Debug, Default)]
struct Scanner {
    sockets: ListeningSockets,
    scanned: Option<Instant>,
}

impl Scanner {
    fn update(
        &mut self,
        ports: &Locked<ServerPorts>,
        services: &[RunningService],
        word: &str,
        afresh: bool,
    ) {
        let before = ports.lock().clone();
        let may_rescan = self.scanned.is_none_or(|at| at.elapsed() >= RESCAN_PAUSE);
        let is_outdated =
            before.processes.is_empty() || before.processes.iter().any(|pid| !exists(*pid));
        let rescan = afresh || may_rescan && is_outdated;
        if rescan {
            self.scanned = Some(Instant::now());
        }
        self.sockets = self.sockets.scan(services, rescan);

        // Another group's daemon that started at the same moment can look like a part of this
        // service. So prefer the sockets of the server's own program.
        let (mut sockets, mut processes) = self.sockets.held_by(is_server_or_gone).of_service(word);
        if sockets.is_empty() {
            (sockets, processes) = self.sockets.of_service(word);
        }
        // If the server has lost all its ports, keep them: the health check must notice.
        if sockets.is_empty()
            || !afresh && sockets == before.sockets && processes == before.processes
        {
            return;
        }

        let source = processes
            .iter()
            .find_map(|pid| ConfigSource::of_process(*pid));
        let config = source.as_ref().map(ConfigSource::read).unwrap_or_default();
        let kind = source.map(|source| source.kind);
        let open: BTreeSet<_> = sockets.iter().map(SocketAddr::port).collect();
        let http = open
            .iter()
            .filter_map(|port| Some((*port, http_port(*port, kind, &config, &before)?)))
            .collect();
        let earlier = before
            .sockets
            .iter()
            .map(SocketAddr::port)
            .chain(before.closed.iter().copied());
        let closed = earlier.filter(|port| !open.contains(port)).collect();
        *ports.lock() = ServerPorts {
            generation: before.generation + 1,
            kind,
            sockets,
            processes,
            closed,
            http,
        };
    }
}

fn is_server_or_gone(pid: i32) -> bool {
    let program = std::fs::read_link(format!("/proc/{pid}/exe"));
    program
        .ok()
        .is_none_or(|program| ServerKind::of_program(&program).is_some())
}

fn exists(pid: i32) -> bool {
    ProcessStat::of(pid).is_some()
}

/// Decides how to make a request to a port on which the server listens. Returns `None` if it must
/// get none.
pub(crate) fn http_port(
    port: u16,
    kind: Option<ServerKind>,
    config: &ServerConfig,
    before: &ServerPorts,
) -> Option<HttpPort> {
    let listeners: Vec<_> = config
        .listeners
        .iter()
        .filter(|listener| listener.ports.contains(&port))
        .collect();
    if listeners.iter().any(|listener| !listener.takes_requests) {
        return None;
    }

    let speaks_only_http = matches!(kind, Some(ServerKind::Apache | ServerKind::Lighttpd));
    if listeners.is_empty() && !speaks_only_http && ![HTTP_PORT, HTTPS_PORT].contains(&port) {
        // The file may have been edited since the server read it.
        return before.http.get(&port).cloned();
    }

    let transport = Transport {
        tls: listeners.iter().any(|listener| listener.tls)
            || listeners.is_empty() && port == HTTPS_PORT,
        proxy_protocol: listeners.iter().any(|listener| listener.proxy_protocol),
    };
    let configured = listeners
        .iter()
        .flat_map(|listener| &listener.names)
        .chain(&config.names)
        .cloned();
    let certificates = config
        .certificates
        .iter()
        .filter_map(|path| read_certificate(path).ok());
    let mut names = configured
        .clone()
        .chain(certificates.flat_map(|certificate| certificate.names));
    let host = names.find_map(|name| site_name(&name));
    let others: BTreeSet<_> = configured.filter_map(|name| site_name(&name)).collect();
    let other_hosts = others
        .into_iter()
        .filter(|name| Some(name) != host.as_ref())
        .take(HOSTS_MAX - 1)
        .collect();
    Some(HttpPort {
        transport,
        host,
        other_hosts,
        is_tried: false,
    })
}

/// Returns a host name that a client would send for a configured name, which may be a wildcard.
pub(crate) fn site_name(name: &str) -> Option<String> {
    Some(name.replacen("*.", "www.", 1)).filter(|name| is_site_name(name))
}

/// Returns whether clients could use this name on any node, unlike `_`, a pattern, or the name of
/// this machine.
fn is_site_name(name: &str) -> bool {
    let system = rustix::system::uname();
    let machine = system.nodename().to_string_lossy();
    let machine = machine.split('.').next().unwrap_or_default();
    let Some((label, _)) = name.split_once('.') else {
        return false;
    };
    DnsName::try_from(name).is_ok() && !label.eq_ignore_ascii_case(machine) && label != "localhost"
}
