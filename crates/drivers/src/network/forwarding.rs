//! Forwards a group's public TCP ports to its new node after a switchover by DNS, for clients that
//! still have the old answer. The kernel does the work, and goes on if the daemon exits.

mod rules;

use super::handover::{HandoverError, flows, rules as nft};
use super::{NetworkError, kernel};
use crate::process::{ProcessLock, ProgramCall};
use crate::reports::TaskReport;
use rules::{ForwardedPorts, ForwardingState, ForwardingSwitch};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use systole_config::client_route::ClientRoute;
use systole_io::files::{self, FileError};
use systole_protocol::IpFamily;
use systole_protocol::bridge::LogLevel;
use systole_sys::wait::wall_ms;
use systole_types::{GroupId, NodeName};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{sleep, timeout};

/// Forwarding outlasts the TTL by this time, because browsers and resolvers keep answers longer.
const AFTER_TTL: Duration = Duration::from_secs(600);
/// The time that open connections get to finish before their service stops.
const DRAIN: Duration = Duration::from_secs(1);
const DRAIN_POLL: Duration = Duration::from_millis(20);
const UPKEEP_INTERVAL: Duration = Duration::from_secs(2);
/// Long enough for two lost SYNs.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The rules of a trial expire after this time, in case it is cancelled.
const TRIAL_LIMIT: Duration = Duration::from_secs(20);
const NFT_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why clients cannot be forwarded.
#[derive(Debug, thiserror::Error)]
pub enum ForwardingError {
    #[error(transparent)]
    Nft(#[from] HandoverError),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Record(#[from] serde_json::Error),
    #[error("this node has no route to {0}")]
    NoRoute(IpAddr),
    #[error("forwarding IPv6 needs Linux 6.17, or the sysctl net.ipv6.conf.all.forwarding=1")]
    NoIpv6,
    #[error(
        "the firewall drops forwarded packets; allow them, as with: {} -I FORWARD -m conntrack --ctstate DNAT -j ACCEPT",
        if *.0 == IpFamily::Ipv6 { "ip6tables" } else { "iptables" }
    )]
    Firewall(IpFamily),
    #[error("{node} does not answer at {at}; check its firewall, and `public=` in haresources")]
    PeerSilent { node: NodeName, at: SocketAddr },
}

/// The forwarding of all groups of this node. Clones share it.
#[derive(Debug, Clone)]
pub struct PortForwarder {
    me: NodeName,
    /// Records the state for the next daemon.
    file: Option<PathBuf>,
    state: Arc<Mutex<ForwardingState>>,
    process_lock: ProcessLock,
    reports: UnboundedSender<TaskReport>,
}

impl PortForwarder {
    /// Takes over the rules that an earlier daemon has left.
    pub fn new(
        me: &NodeName,
        run_dir: Option<&Path>,
        reports: UnboundedSender<TaskReport>,
    ) -> PortForwarder {
        let mut forwarder = PortForwarder {
            me: me.clone(),
            file: run_dir.map(|directory| directory.join("forwarding")),
            state: Arc::default(),
            process_lock: ProcessLock::default(),
            reports,
        };
        match forwarder.load() {
            Ok(None) => {}
            Ok(Some(state)) => {
                forwarder.state = Arc::new(Mutex::new(state));
                tokio::spawn(forwarder.clone().keep_until_expired());
            }
            Err(error) => forwarder.warn(format!(
                "Cannot tell whether ports are still forwarded: {error}"
            )),
        }
        forwarder
    }

    /// Sends new connections to the node `to`, and lets the open ones finish. Returns the first
    /// error after forwarding what it can.
    ///
    /// # Errors
    /// Some address is not forwarded.
    pub async fn begin(
        &self,
        group: GroupId,
        route: &ClientRoute,
        ports: &[u16],
        to: &NodeName,
    ) -> Result<(), ForwardingError> {
        let mut state = self.state.lock().await;
        let result = self.replace(&mut state, group, route, ports, to).await;
        let entries = state.forwarded.iter().filter(|entry| entry.group == group);
        let local = entries.map(|entry| entry.from).collect();
        drop(state);

        let _ = timeout(DRAIN, drained(local, ports)).await;
        result
    }

    /// Forwards for at least another TTL, provided that `is_standby` holds. That is tested under
    /// the lock, so that the end of a start cannot be overtaken.
    ///
    /// # Errors
    /// Some address is not forwarded.
    pub async fn prolong(
        &self,
        group: GroupId,
        route: &ClientRoute,
        ports: &[u16],
        to: &NodeName,
        is_standby: impl Fn() -> bool,
    ) -> Result<(), ForwardingError> {
        let mut state = self.state.lock().await;
        let needed_s = wall_ms() / 1000 + (route.ttl + AFTER_TTL / 2).as_secs();
        let targets = route.addresses_of(to);
        let is_covered = state.forwarded.iter().any(|entry| {
            entry.group == group && entry.until_s > needed_s && targets.contains(&entry.to)
        });
        if is_covered || !is_standby() {
            return Ok(());
        }
        self.replace(&mut state, group, route, ports, to).await
    }

    async fn replace(
        &self,
        state: &mut ForwardingState,
        group: GroupId,
        route: &ClientRoute,
        ports: &[u16],
        to: &NodeName,
    ) -> Result<(), ForwardingError> {
        if state.forwarded.is_empty() {
            tokio::spawn(self.clone().keep_until_expired());
        }

        state.forwarded.retain(|entry| entry.group != group);
        let mut result = Ok(());
        for target in route.addresses_of(to) {
            let entry = self.prepare(state, group, route, ports, target);
            result = result.and(entry.map(|entry| state.forwarded.push(entry)));
        }
        self.install(state).await?;
        result
    }

    /// Ends the forwarding of a group that serves here again.
    pub async fn end(&self, group: GroupId) {
        for entry in &mut self.state.lock().await.forwarded {
            if entry.group == group {
                entry.until_s = 0;
            }
        }
        self.remove_expired().await;
    }

    /// Forwards only the marked probes to the node `to`, until [`Self::end_trial`].
    ///
    /// # Errors
    /// Clients could not be forwarded either.
    pub async fn begin_trial(
        &self,
        group: GroupId,
        route: &ClientRoute,
        ports: &[u16],
        to: &NodeName,
    ) -> Result<(), ForwardingError> {
        let mut state = self.state.lock().await;
        let mut next = state.clone();
        for target in route.addresses_of(to) {
            let entry = self.prepare(&mut next, group, route, ports, target)?;
            next.forwarded.push(ForwardedPorts {
                until_s: wall_ms() / 1000 + TRIAL_LIMIT.as_secs(),
                is_trial: true,
                ..entry
            });
        }

        if std::mem::replace(&mut *state, next).forwarded.is_empty() {
            tokio::spawn(self.clone().keep_until_expired());
        }
        self.install(&state).await
    }

    /// Removes the rules of a group's trial.
    pub async fn end_trial(&self, group: GroupId) {
        for entry in &mut self.state.lock().await.forwarded {
            if entry.group == group && entry.is_trial {
                entry.until_s = 0;
            }
        }
        self.remove_expired().await;
    }

    /// Estimates from the firewall's rules whether a route's clients could be forwarded to every peer. This
    /// replaces the trial if no peer can take part in one.
    ///
    /// # Errors
    /// They could not, or a firewall may prevent it.
    pub async fn check(&self, route: &ClientRoute) -> Result<(), ForwardingError> {
        let mut planned = ForwardingState::default();
        for (_, target) in route.public.iter().filter(|(node, _)| *node != self.me) {
            let ports = &ClientRoute::WEB_PORTS;
            let entry = self.prepare(&mut planned, GroupId(0), route, ports, *target)?;
            planned.forwarded.push(entry);
        }
        self.nft(["--check", &planned.rules()]).await?;

        if rules::drops_forwarded(&self.nft(["--terse", "list ruleset"]).await?) {
            return Err(ForwardingError::Firewall(IpFamily::Ipv4));
        }
        Ok(())
    }

    /// Returns the entry for one of the target's addresses, and adds the switches that it needs.
    fn prepare(
        &self,
        state: &mut ForwardingState,
        group: GroupId,
        route: &ClientRoute,
        ports: &[u16],
        to: IpAddr,
    ) -> Result<ForwardedPorts, ForwardingError> {
        let snapshot = kernel::snapshot()?;
        let source = kernel::source_address(to).map_err(|_| ForwardingError::NoRoute(to))?;
        // Behind NAT, the public address is on no interface.
        let mut public = route.addresses_of(&self.me).into_iter();
        let from = public
            .find(|ip| ip.is_ipv6() == to.is_ipv6() && snapshot.has_ip(*ip))
            .unwrap_or(source);

        for address in snapshot.with_ip(from).chain(snapshot.with_ip(source)) {
            let switch = ForwardingSwitch {
                index: address.index,
                interface: kernel::interface_name(address.index),
                is_ipv6: to.is_ipv6(),
            };
            if !switch.is_on()?.ok_or(ForwardingError::NoIpv6)? {
                switch.check_access()?;
                state.switched_on.insert(switch);
            }
        }
        let until_s = wall_ms() / 1000 + (route.ttl + AFTER_TTL).as_secs();
        Ok(ForwardedPorts {
            group,
            from,
            to,
            ports: ports.to_vec(),
            until_s,
            is_trial: false,
        })
    }

    async fn keep_until_expired(self) {
        while !self.state.lock().await.forwarded.is_empty() {
            sleep(UPKEEP_INTERVAL).await;
            self.remove_expired().await;
            self.restore().await;
        }
    }

    /// Installs the rules again after a reload of the firewall has flushed them.
    async fn restore(&self) {
        let state = self.state.lock().await;
        if !state.forwarded.is_empty()
            && self.nft(["list table", rules::TABLE]).await.is_err()
            && self.install(&state).await.is_ok()
        {
            self.warn(
                "The rules that forward clients to the peer had been deleted; restored them"
                    .to_owned(),
            );
        }
    }

    async fn remove_expired(&self) {
        let mut state = self.state.lock().await;
        let mut next = state.clone();
        next.forwarded
            .retain(|entry| entry.until_s > wall_ms() / 1000);
        if next.forwarded.len() == state.forwarded.len() {
            return;
        }
        match self.install(&next).await {
            Ok(()) if next.forwarded.is_empty() => *state = ForwardingState::default(),
            Ok(()) => *state = next,
            Err(error) => self.warn(format!(
                "Cannot end the forwarding of ports to the peer; trying again: {error}"
            )),
        }
    }

    /// Replaces the rules. A switch is on only while a rule limits it to the forwarded connections.
    async fn install(&self, state: &ForwardingState) -> Result<(), ForwardingError> {
        if state.forwarded.is_empty() {
            state
                .switched_on
                .iter()
                .try_for_each(|switch| switch.set(false))?;
            if nft::program().is_ok() {
                self.nft([&state.rules()]).await?;
            }
            self.file.as_ref().map(files::remove).transpose()?;
            return Ok(());
        }

        if let Some(file) = &self.file {
            files::replace(file, serde_json::to_vec(state)?, 0o644)?;
        }
        self.nft([&state.rules()]).await?;
        Ok(state
            .switched_on
            .iter()
            .try_for_each(|switch| switch.set(true))?)
    }

    async fn nft<const N: usize>(&self, arguments: [&str; N]) -> Result<String, HandoverError> {
        let finished = ProgramCall::plain(nft::program()?, arguments, NFT_TIMEOUT)
            .run(&self.process_lock)
            .await?;
        if !finished.status.success() {
            return Err(finished.failure("nft").into());
        }
        Ok(finished.output.text())
    }

    fn load(&self) -> Result<Option<ForwardingState>, ForwardingError> {
        let bytes = self.file.as_ref().map(files::read).transpose()?.flatten();
        Ok(bytes
            .map(|bytes| serde_json::from_slice(&bytes))
            .transpose()?)
    }

    fn warn(&self, text: String) {
        let _ = self.reports.send(TaskReport::Log {
            level: LogLevel::Warn,
            text,
        });
    }
}

/// Tests that connections get through to a node's public ports. A standby may well refuse them.
///
/// # Errors
/// One was dropped, or the address is unreachable.
pub async fn knock(
    route: &ClientRoute,
    node: &NodeName,
    ports: &[u16],
) -> Result<(), ForwardingError> {
    for ip in route.addresses_of(node) {
        for port in ports {
            let at = SocketAddr::new(ip, *port);
            match timeout(CONNECT_TIMEOUT, TcpStream::connect(at)).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {}
                _ => {
                    return Err(ForwardingError::PeerSilent {
                        node: node.clone(),
                        at,
                    });
                }
            }
        }
    }
    Ok(())
}

async fn drained(addresses: Vec<IpAddr>, ports: &[u16]) {
    while let Ok(open) = flows::to(addresses.clone()).await
        && open
            .iter()
            .any(|flow| !flow.finished && ports.contains(&flow.here.port()))
    {
        sleep(DRAIN_POLL).await;
    }
}
