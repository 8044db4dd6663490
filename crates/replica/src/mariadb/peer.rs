//! Finds the peer's server, and compares it with the local one.

use super::access;
use super::error::{Error, Result};
use super::instance::MariaInstance;
use super::session::{MariaSession, QUERY_TIMEOUT, literal};
use super::{encryption, gate, password, period};
use crate::protocol::VerbEnvironment;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

/// An open connection to the other node's server.
#[derive(Debug)]
pub struct MariaPeer {
    pub host: String,
    pub session: MariaSession,
    /// The GTID domain in which it writes. That is 0 unless it is the primary.
    pub identity: u32,
}

/// Returns the address from which the replica is connected to the primary.
pub fn replica_host(primary: &mut MariaSession, identity: u32) -> Result<Option<String>> {
    let user = access::replication_user(identity);
    client_host(primary, &format!("user = '{user}'"))
}

/// Returns the address of the newest connection that matches a condition on the process list.
pub fn client_host(session: &mut MariaSession, condition: &str) -> Result<Option<String>> {
    let query =
        format!("SELECT host FROM information_schema.processlist WHERE {condition} ORDER BY id");
    let Some(address) = session.column(&query)?.pop() else {
        return Ok(None);
    };
    Ok(Some(
        address
            .rsplit_once(':')
            .map_or(address.as_str(), |(host, _)| host)
            .to_owned(),
    ))
}

impl MariaPeer {
    /// Connects to one address.
    pub fn at(instance: &MariaInstance, host: &str, timeout: Duration) -> Result<MariaPeer> {
        let mut session = MariaSession::by_tcp(instance, host, timeout)?;
        Ok(MariaPeer {
            host: host.to_owned(),
            identity: session.value("@@global.gtid_domain_id")?,
            session,
        })
    }

    /// Connects to the peer, which must be the primary.
    pub fn primary(instance: &MariaInstance, request: &VerbEnvironment) -> Result<MariaPeer> {
        let peer = MariaPeer::find(instance, request)?;
        if peer.identity == 0 {
            return Err(Error::PeerNotPrimary(request.peer.clone()));
        }
        password::adopt(peer.session.password())?;
        Ok(peer)
    }

    /// Logs in again after a long step, during which a firewall may have dropped the connection.
    pub fn reconnect(&mut self, instance: &MariaInstance) -> Result<()> {
        self.session = MariaSession::by_tcp(instance, &self.host, QUERY_TIMEOUT)?;
        Ok(())
    }

    /// Connects to the peer, whatever its role.
    pub fn find(instance: &MariaInstance, request: &VerbEnvironment) -> Result<MariaPeer> {
        let name = || request.peer.clone();
        let own_id = period::own_server_id(instance, &request.node)?;
        let mut failure = None;
        // The server gets an address, because its unit may have no access to DNS.
        for address in request
            .remote_hosts()
            .flat_map(|host| (host.as_str(), 0).to_socket_addrs())
            .flatten()
        {
            let host = address.ip().to_string();
            let error = match MariaPeer::at(instance, &host, QUERY_TIMEOUT) {
                Ok(mut peer) => match peer.session.value::<u32>("@@global.server_id")? {
                    // An address behind NAT can lead back to this node.
                    id if id == own_id => Error::SameServerId,
                    _ => return Ok(peer),
                },
                Err(error) => error,
            };
            // An error from the server explains more than one from the network.
            if failure.is_none() || error.is_refusal() {
                failure = Some((host, Box::new(error)));
            }
        }
        Err(match failure {
            Some((host, cause)) => Error::PeerUnreachable {
                peer: name(),
                host,
                port: instance.port,
                cause,
            },
            None => Error::PeerUnknown(name()),
        })
    }

    /// Makes this the upstream of a stopped replica, through a new gate.
    pub fn become_upstream(
        &mut self,
        instance: &MariaInstance,
        replica: &mut MariaSession,
    ) -> Result<()> {
        let address: IpAddr = self
            .host
            .parse()
            .map_err(|_| Error::PeerUnknown(self.host.clone()))?;
        let verifies = self.session.protection().save_anchor(instance)?.is_some();
        let own_gate = gate::start(instance, replica, (address, instance.port).into(), verifies)?;

        let authority = verifies.then(|| gate::certificate_file(instance));
        self.change_master(
            replica,
            &own_gate.ip().to_string(),
            own_gate.port(),
            authority.as_deref(),
        )?;
        gate::take_over_syncs(replica, &mut self.session)
    }

    /// Makes this the upstream of a temporary server, which confirms no commit and needs no gate.
    pub fn become_direct_upstream(
        &mut self,
        instance: &MariaInstance,
        server: &mut MariaSession,
    ) -> Result<()> {
        let anchor = self.session.protection().save_anchor(instance)?;
        let host = self.host.clone();
        self.change_master(server, &host, instance.port, anchor.as_deref())
    }

    /// Replication is to begin at the end of the replica's binary log.
    fn change_master(
        &mut self,
        replica: &mut MariaSession,
        host: &str,
        port: u16,
        authority: Option<&Path>,
    ) -> Result<()> {
        let tls = encryption::replication_options(&mut self.session, authority)?;
        replica.copy_variable("gtid_binlog_pos", "gtid_slave_pos")?;
        replica.execute(&format!(
            "CHANGE MASTER TO MASTER_HOST = {}, MASTER_PORT = {port}, MASTER_USER = '{}', MASTER_PASSWORD = {}, {tls},
                 MASTER_USE_GTID = slave_pos, MASTER_CONNECT_RETRY = 1, MASTER_HEARTBEAT_PERIOD = 1, MASTER_DELAY = 0",
            literal(host),
            access::replication_user(self.identity),
            literal(self.session.password()),
        ))
    }

    /// Whether the replica's accounts certainly differ. They are in Aria tables, where a crash can
    /// undo a change that is in the binary log.
    pub fn has_other_accounts(&mut self, replica: &mut MariaSession) -> Result<bool> {
        let theirs = access::fingerprint(&mut self.session)?;
        if access::fingerprint(replica)? == theirs {
            return Ok(false);
        }
        let position = literal(&self.session.value::<String>("@@gtid_binlog_pos")?);
        Ok(
            replica.value::<i8>(&format!("MASTER_GTID_WAIT({position}, 1)"))? == 0
                && access::fingerprint(replica)? != theirs
                && access::fingerprint(&mut self.session)? == theirs,
        )
    }
}
