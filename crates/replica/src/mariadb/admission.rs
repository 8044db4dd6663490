//! Keeps the accounts between the nodes current: their password, their hosts, and TLS.
//!
//! Setup admits every host without TLS, because the peer may run version 0.4. The primary narrows
//! that as soon as it has a replica that can follow.

use super::access::{self, ANY_HOST, DriverAccount};
use super::encryption::{self, NodeLabel};
use super::error::Result;
use super::finding::MariaFinding;
use super::instance::{MariaInstance, RuntimeFlag};
use super::notice::Notice;
use super::password::Passwords;
use super::session::{HEALTH_CHECK_TIMEOUT, MariaSession};
use super::{password, peer, trust};
use crate::protocol::{self, VerbEnvironment};
use crate::{files, wait};
use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

/// A broken name service must not hold up `fit`.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a primary keeps the old password for a replica that has not learned the new key.
const NEW_KEY_TIMEOUT: Duration = Duration::from_secs(60);

/// Who may log in from another machine.
#[derive(Debug, Default)]
struct Admission {
    /// The addresses of both nodes. Without any, every host is admitted.
    hosts: BTreeSet<IpAddr>,
    requires_tls: bool,
    /// Whether the local account has its own password. It is replicated, so both drivers must know it.
    has_local_password: bool,
}

impl Admission {
    fn of(accounts: &[DriverAccount], passwords: &Passwords) -> Admission {
        // Until the last step of narrowing, the list of hosts may be incomplete.
        let is_closed = accounts
            .iter()
            .any(|account| account.host == ANY_HOST && account.is_locked);
        let hosts = accounts
            .iter()
            .filter_map(|account| account.host.parse::<IpAddr>().ok());
        Admission {
            hosts: hosts
                .filter(|host| is_closed && !host.is_loopback())
                .collect(),
            requires_tls: accounts.iter().any(|account| account.requires_tls),
            has_local_password: passwords
                .local()
                .into_iter()
                .flat_map(DriverAccount::local)
                .any(|account| accounts.contains(&account)),
        }
    }

    /// Returns the accounts in an order in which no step locks the peer out. Those for every host
    /// stay, because a refused password tells a new node's setup that this server has the data.
    fn accounts(&self, identity: u32, secret: &str) -> Vec<DriverAccount> {
        let password = &password::derive(secret);
        let hosts = self.hosts.iter().map(IpAddr::to_string);
        let mut accounts = if self.has_local_password {
            DriverAccount::local(&password::derive_local(secret))
        } else {
            DriverAccount::local(password)
        };
        for host in hosts.chain([ANY_HOST.to_owned()]) {
            for account in DriverAccount::remote(&host, identity, password) {
                accounts.push(DriverAccount {
                    requires_tls: self.requires_tls,
                    is_locked: host == ANY_HOST && !self.hosts.is_empty(),
                    ..account
                });
            }
        }
        accounts
    }

    /// Narrows the admission to what the replica is seen to use. Returns whether it is upgraded.
    fn narrow(
        &mut self,
        instance: &MariaInstance,
        request: &VerbEnvironment,
        host: &str,
    ) -> Result<bool> {
        let mut replica = MariaSession::by_tcp(instance, host, HEALTH_CHECK_TIMEOUT)?;
        if NodeLabel::of(&mut replica)?.is_none() {
            return Ok(false);
        }

        self.has_local_password |= Notice::HasLocalPassword.is_on(&mut replica)?;
        self.requires_tls |=
            replica.is_encrypted() && encryption::replicates_encrypted(&mut replica)?;
        if self.hosts.is_empty() {
            // An address that the configuration does not name may be a temporary one.
            let seen = resolve(host);
            let is_configured = request
                .peer_hosts
                .iter()
                .any(|name| !resolve(name).is_disjoint(&seen));
            if is_configured {
                self.hosts = seen;
            }
        }
        Ok(true)
    }

    /// Adds the addresses in ha.cf, and the one from which this node reaches its replica.
    fn follow_addresses(&mut self, request: &VerbEnvironment, replica: Option<&str>) {
        let configured = request
            .peer_hosts
            .iter()
            .filter_map(|host| host.parse::<IpAddr>().ok());
        let own = replica
            .into_iter()
            .flat_map(resolve)
            .filter_map(|address| protocol::source_address((address, 1).into()));
        self.hosts
            .extend(configured.chain(own).filter(|host| !host.is_loopback()));
    }
}

/// Returns the addresses that the name service gives in time.
pub fn resolve(host: &str) -> BTreeSet<IpAddr> {
    if let Ok(address) = host.parse() {
        return BTreeSet::from([address]);
    }

    let target = (host.to_owned(), 0);
    match wait::bounded(RESOLVE_TIMEOUT, move || target.to_socket_addrs()) {
        Some(Ok(addresses)) => addresses.map(|address| address.ip()).collect(),
        Some(Err(_)) | None => BTreeSet::new(),
    }
}

/// Updates the accounts on a primary, and reports what it could not narrow.
pub fn maintain(
    instance: &MariaInstance,
    request: &VerbEnvironment,
) -> Result<Option<MariaFinding>> {
    let is_in_sync = RuntimeFlag::InSync.is_set()?;
    let can_commit = is_in_sync || RuntimeFlag::Standalone.is_set()?;
    if request.secret.is_empty() || !can_commit {
        return Ok(None);
    }

    let identity = instance.identity()?;
    // No account gets a password that this node has failed to record.
    password::learn(request)?;
    let mut session = MariaSession::local(instance, HEALTH_CHECK_TIMEOUT)?;
    let mut existing = DriverAccount::all(&mut session)?;
    if are_lost(&existing, identity) {
        restore(&mut session, identity, &request.secret)?;
        existing = DriverAccount::all(&mut session)?;
    }
    let replica = peer::replica_host(&mut session, identity)?;
    let mut admission = Admission::of(&existing, &Passwords::read()?);

    let mut is_upgraded = admission.requires_tls || !admission.hosts.is_empty();
    let is_narrow =
        admission.requires_tls && admission.has_local_password && !admission.hosts.is_empty();
    if is_in_sync
        && !is_narrow
        && let Some(host) = &replica
    {
        is_upgraded |= admission.narrow(instance, request, host)?;
    }
    if !is_upgraded {
        return Ok(is_in_sync.then_some(MariaFinding::AwaitsUpgrade));
    }
    if !admission.hosts.is_empty() {
        admission.follow_addresses(request, replica.as_deref());
    }

    if is_in_sync
        && let Some(host) = &replica
        && awaits_replicas_key(instance, host, &request.secret)?
    {
        return Ok(None);
    }

    let mut outdated = admission.accounts(identity, &request.secret);
    outdated.retain(|account| !existing.contains(account));
    password::adopt(&password::derive(&request.secret))?;
    access::write_accounts(&mut session, &outdated)?;

    if !admission.requires_tls {
        return Ok(Some(MariaFinding::NotEncrypted));
    }
    if admission.hosts.is_empty() {
        return Ok(replica.map(MariaFinding::AdmitsAnyHost));
    }
    Ok((!trust::is_required()?).then_some(MariaFinding::NotVerified))
}

/// Whether the replica's certificate has yet to prove a new password. After the change, this node could
/// not verify it. The wait is limited, because a thief of the old key could prolong it.
fn awaits_replicas_key(instance: &MariaInstance, host: &str, secret: &str) -> Result<bool> {
    let passwords = Passwords::read()?;
    let next = password::derive(secret);
    if passwords.current() == next
        || !files::is_newer_than(Path::new(password::PASSWORD_FILE), NEW_KEY_TIMEOUT)
    {
        return Ok(false);
    }

    let replica = MariaSession::by_tcp(instance, host, HEALTH_CHECK_TIMEOUT)?;
    let protection = replica.protection();
    Ok(protection.proves(passwords.current()) && !protection.proves(&next))
}

/// Whether the peer has no account left, as after loading a dump from before the setup.
fn are_lost(existing: &[DriverAccount], identity: u32) -> bool {
    let user = access::replication_user(identity);
    !existing.iter().any(|account| account.user == user)
}

fn restore(session: &mut MariaSession, identity: u32, secret: &str) -> Result<()> {
    // A dump that is being loaded has an empty table for a moment, and its rows may be ours.
    let is_being_loaded = session.value::<u64>("COUNT(*) FROM mysql.global_priv")? == 0;
    if is_being_loaded || !are_lost(&DriverAccount::all(session)?, identity) {
        return Ok(());
    }

    let admission = Admission {
        requires_tls: trust::is_required()? && session.value::<String>("@@have_ssl")? == "YES",
        ..Admission::default()
    };
    password::adopt(&password::derive(secret))?;
    replace_accounts(session, &admission.accounts(identity, secret))
}

/// Creates or repairs the accounts, and admits every host until the replica is next in sync.
pub fn reset(session: &mut MariaSession, identity: u32, secret: &str) -> Result<()> {
    replace_accounts(session, &Admission::default().accounts(identity, secret))
}

fn replace_accounts(session: &mut MariaSession, wanted: &[DriverAccount]) -> Result<()> {
    access::write_accounts(session, wanted)?;

    for account in DriverAccount::all(session)? {
        if !wanted.iter().any(|kept| kept.name() == account.name()) {
            account.remove(session)?;
        }
    }
    Ok(())
}
