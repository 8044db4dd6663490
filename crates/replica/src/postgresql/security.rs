//! Keeps a running pair encrypted, closed to other hosts, and on the password of the current key.
//!
//! A node tightens only what its peer's profile shows that the peer can follow. Nothing here
//! restarts a server.

use super::access::admission::{self, Addresses};
use super::access::{self, certificate, passwords};
use super::checks::parameters;
use super::cluster::PgCluster;
use super::error::Result;
use super::finding::PgFinding;
use super::observation::ReplicationObservation;
use super::peer;
use super::process;
use super::profile::NodeProfile;
use super::role::ServerRole;
use super::session::SqlSession;
use crate::account::as_root;
use crate::protocol::{VerbEnvironment, source_address};
use crate::{files, wait};
use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

/// The runtime file with the circumstances of the last [`agree`] that left nothing to do.
const AGREED: &str = "agreed";
const INTERVAL: Duration = Duration::from_secs(10);
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

/// Updates the local files. This needs no running server.
pub fn update_files(cluster: &PgCluster, request: &VerbEnvironment) -> Result<()> {
    passwords::learn(cluster, request)?;
    // The profile is in the data directory, which an administrator may be replacing while the
    // server is stopped. The peer can read it only from a running server anyway.
    if !request.secret.is_empty() && process::phase(cluster).is_some() {
        NodeProfile::publish(cluster, |_| {})?;
    }
    if files::exists(admission::peer_file(cluster))?
        || files::exists(certificate::settings_file(cluster))?
    {
        certificate::provide(cluster)?;
    }
    admission::apply(cluster)?;
    parameters::protect_copy(cluster)
}

/// Reports a replica whose WAL receiver would give its password to a false primary.
pub fn unverified_primary(cluster: &PgCluster) -> Option<PgFinding> {
    let ServerRole::Replica { conninfo } = ServerRole::read(cluster)? else {
        return None;
    };
    (!peer::has_safeguard(&conninfo)).then_some(PgFinding::PrimaryUnverified)
}

/// What this node has found out about its peer.
enum PeerContact {
    /// It does not replicate, or does not answer.
    Absent,
    Refuses(PgFinding),
    Answers(Option<NodeProfile>),
}

/// Exchanges profiles with the peer, and acts on them, if that is due.
pub fn agree(
    cluster: &PgCluster,
    request: &VerbEnvironment,
    local: &SqlSession,
    observation: &ReplicationObservation,
) -> Result<Option<PgFinding>> {
    let is_primary = matches!(observation, ReplicationObservation::Primary(_));
    let host = observation.peer_host();
    let stamp = cluster.runtime_file(AGREED);
    let fingerprint = passwords::fingerprint(&request.secret);
    let circumstances = format!("{is_primary} {} {fingerprint}", host.unwrap_or_default());
    if request.secret.is_empty()
        || files::is_newer_than(&stamp, INTERVAL)
            && as_root(|| files::read_text(&stamp))? == circumstances
    {
        return Ok(None);
    }

    let contact = match host {
        Some(host) => visit(cluster, request, host)?,
        None => PeerContact::Absent,
    };
    if is_primary && passwords::role_has_other(local, &request.secret)? {
        return change_password(cluster, request, local, &contact);
    }
    match contact {
        PeerContact::Refuses(finding) => return Ok(Some(finding)),
        // The WAL receiver needs the new password as soon as the primary has it.
        PeerContact::Answers(Some(_))
            if passwords::read(cluster)?.first() != Some(&request.secret) => {}
        // Without the stamp, as in a full /run, this merely runs more often.
        _ => _ = as_root(|| files::write(&stamp, circumstances, 0o600)),
    }
    Ok(None)
}

fn change_password(
    cluster: &PgCluster,
    request: &VerbEnvironment,
    local: &SqlSession,
    contact: &PeerContact,
) -> Result<Option<PgFinding>> {
    if admission::recorded(cluster)?.is_none() {
        return Ok(Some(PgFinding::OldPassword));
    }
    // An absent peer is not waited for: it needs the new key before it can rejoin at all.
    let fingerprint = passwords::fingerprint(&request.secret);
    if let PeerContact::Answers(profile) = contact
        && !profile
            .iter()
            .any(|profile| profile.passwords.contains(&fingerprint))
    {
        return Ok(Some(PgFinding::PasswordPending));
    }

    access::set_password(local, &request.secret)?;
    Ok(None)
}

/// What a login to the peer shows.
struct Visit {
    profile: Option<NodeProfile>,
    /// This node's address, after any translation.
    seen_as: Option<IpAddr>,
}

impl Visit {
    fn make(cluster: &PgCluster, host: &str) -> Result<Visit> {
        let session = peer::connect(cluster, host)?;
        peer::require_tls_if_offered(cluster, host, &session)?;
        Ok(Visit {
            profile: NodeProfile::of(&session)?,
            seen_as: session.value("host(inet_client_addr())")?,
        })
    }
}

fn visit(cluster: &PgCluster, request: &VerbEnvironment, host: &str) -> Result<PeerContact> {
    let visit = Visit::make(cluster, host);
    let seen_as = visit.as_ref().ok().and_then(|visit| visit.seen_as);
    publish_addresses(cluster, request, host, seen_as)?;
    let visit = match visit {
        Ok(visit) => visit,
        Err(error) if error.is_rejected_login() => {
            return Ok(PeerContact::Refuses(PgFinding::PeerRejectsLogin(
                error.to_string(),
            )));
        }
        // The audit reports a closed port, and the peer's driver a failing server.
        Err(_) => return Ok(PeerContact::Absent),
    };

    if let Some(profile) = &visit.profile
        && !profile.addresses.is_empty()
    {
        let mut addresses = profile.addresses.clone();
        addresses.extend(host.parse::<IpAddr>());
        admission::record(cluster, &addresses)?;
        update_files(cluster, request)?;
    }
    // The WAL receiver logs in to any process that has the port while the primary is down.
    if let Some(safeguard) = peer::safeguard(cluster)
        && let Some(ServerRole::Replica { conninfo }) = ServerRole::read(cluster)
        && !conninfo.contains(safeguard)
    {
        // A new connection string makes it reconnect.
        ServerRole::replica_of(&peer::conninfo(cluster, host)).write(cluster)?;
    }
    Ok(PeerContact::Answers(visit.profile))
}

/// Publishes this node's source address on every path to the peer, since a rejoin may take any.
fn publish_addresses(
    cluster: &PgCluster,
    request: &VerbEnvironment,
    host: &str,
    seen_as: Option<IpAddr>,
) -> Result<()> {
    let hosts = request.peer_hosts.iter().cloned().chain([host.to_owned()]);
    let (numeric, names): (Vec<_>, _) = hosts.partition(|host| host.parse::<IpAddr>().is_ok());
    let by_name = wait::bounded(LOOKUP_TIMEOUT, move || sources(&names));

    NodeProfile::publish(cluster, |addresses| {
        // An incomplete answer withdraws no address.
        if by_name.is_some() && seen_as.is_some() {
            addresses.clear();
        }
        addresses.extend(sources(&numeric));
        addresses.extend(by_name.into_iter().flatten().chain(seen_as));
    })
}

/// Asks the kernel for its source addresses.
fn sources(hosts: &[String]) -> Addresses {
    const ANY_PORT: u16 = 9;

    hosts
        .iter()
        .filter_map(|host| (host.as_str(), ANY_PORT).to_socket_addrs().ok())
        .flatten()
        .filter_map(source_address)
        .filter(|address| !address.is_loopback())
        .collect()
}
