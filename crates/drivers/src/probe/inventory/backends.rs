//! Finds the other machines that a service's configuration names, and probes them from this node.

use crate::network::ClientProbe;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use systole_io::files::{self, FileError};
use systole_types::readiness::service::{ServiceResponse, ServiceTarget};
use tokio::task::JoinSet;

/// The most backends of one service that are probed.
pub(super) const BACKENDS_MAX: usize = 16;

/// The names in /etc/hosts. No other name is resolved, because a word like `admin:1234` may be a login.
#[derive(Debug, Default)]
pub(super) struct HostNames(BTreeMap<String, IpAddr>);

impl HostNames {
    /// Reads the file.
    pub fn read() -> Result<HostNames, FileError> {
        let bytes = files::read("/etc/hosts")?.unwrap_or_default();
        Ok(HostNames::parse(&String::from_utf8_lossy(&bytes)))
    }

    fn parse(text: &str) -> HostNames {
        let mut names = BTreeMap::new();
        for line in text.lines() {
            let entry = line.split('#').next().unwrap_or_default();
            let mut words = entry.split_whitespace();
            let Some(Ok(ip)) = words.next().map(str::parse) else {
                continue;
            };
            for name in words {
                names.entry(name.to_owned()).or_insert(ip);
            }
        }
        HostNames(names)
    }

    /// Looks a name up.
    pub fn address(&self, name: &str) -> Option<IpAddr> {
        self.0.get(name).copied()
    }

    /// Returns the names of other machines in a text, with or without a port.
    pub fn names_in<'a>(&self, text: &'a str) -> BTreeSet<&'a str> {
        let mut names = BTreeSet::new();
        for word in words(text) {
            let name = word.split_once(':').map_or(word, |(name, _)| name);
            if self
                .address(name)
                .is_some_and(|ip| !ip.is_loopback() && !ip.is_unspecified())
            {
                names.insert(name);
            }
        }
        names
    }

    /// Returns each `HOST:PORT` in a text.
    pub fn backends_in(&self, text: &str) -> BTreeSet<SocketAddr> {
        let mut backends: BTreeSet<_> = words(text).filter_map(|word| self.resolve(word)).collect();
        backends.retain(|at| !at.ip().is_loopback() && !at.ip().is_unspecified());
        backends
    }

    fn resolve(&self, word: &str) -> Option<SocketAddr> {
        if let Ok(at) = word.parse() {
            return Some(at);
        }
        let (name, port) = word.split_once(':')?;
        Some(SocketAddr::new(self.address(name)?, port.parse().ok()?))
    }
}

/// Splits a text into what may be hosts, and skips its comment lines.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |c: char| !c.is_alphanumeric() && !".:-_[]".contains(c);
    super::config_files::statements(text).flat_map(move |line| line.split(is_separator))
}

/// Returns the backends that accept a connection. One on this machine does not count.
pub(super) async fn reached(backends: &BTreeSet<SocketAddr>) -> BTreeSet<SocketAddr> {
    let mut probes = JoinSet::new();
    for &at in backends.iter().take(BACKENDS_MAX) {
        probes.spawn(async move { is_open(at).await.then_some(at) });
    }
    probes.join_all().await.into_iter().flatten().collect()
}

/// Returns the backends on other machines that accept no connection in two attempts.
pub(super) async fn unreached(backends: &BTreeSet<SocketAddr>) -> BTreeSet<SocketAddr> {
    let snapshot = crate::network::kernel::recent();
    let mut left: BTreeSet<_> = backends.iter().take(BACKENDS_MAX).copied().collect();
    left.retain(|at| !snapshot.as_ref().is_ok_and(|own| own.has_ip(at.ip())));
    for _ in 0..2 {
        left = &left - &reached(&left).await;
    }
    left
}

async fn is_open(at: SocketAddr) -> bool {
    let Some(probe) = ClientProbe::routed(at.ip()) else {
        return false;
    };
    let target = ServiceTarget::Port(at.port());
    probe.run(&[target].into()).await == [(target, ServiceResponse::Open)]
}

#[cfg(test)]
#[test]
fn backends_are_found_in_any_syntax_but_no_login_is_resolved() {
    let names = HostNames::parse("127.0.0.1 localhost\n10.0.0.5 app1 app1.lan # old: admin\n");
    let text = "server a app1:8080 check\nproxy_pass http://10.0.0.6:81/api;\nhost = [fd00::7]:5432\n\
                # server b 10.0.0.9:80\nstats auth admin:1234\nlisten 0.0.0.0:80 localhost:81";
    let found = Vec::from_iter(names.backends_in(text).iter().map(ToString::to_string));
    assert_eq!(found, ["10.0.0.5:8080", "10.0.0.6:81", "[fd00::7]:5432"]);
    assert_eq!(Vec::from_iter(names.names_in(text)), ["app1"]);
}
