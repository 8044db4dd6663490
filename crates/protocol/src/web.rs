//! How the web servers of a group answer. These records are sent to peers, and hold no secret.

use crate::time::LocalTimestamp;
use rustls_pki_types::DnsName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;

/// The behaviour of a group on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupProfile {
    pub services: Vec<ServiceProfile>,
}

impl GroupProfile {
    /// Returns the sites that answer with a status below 500.
    pub fn good_sites(&self) -> impl Iterator<Item = SiteId> {
        let answers = self.services.iter().flat_map(|service| &service.answers);
        answers
            .filter(|seen| matches!(seen.answer, Answer::Status(..500)))
            .map(Observation::site)
    }

    /// Returns the request to the first site of each port, unless it has failed.
    pub fn spot_checks(&self) -> Vec<ClientRequest> {
        let mut ports = BTreeSet::new();
        let answers = self.services.iter().flat_map(|service| &service.answers);
        answers
            .filter(|seen| ports.insert(seen.request.at.port()))
            .filter(|seen| matches!(seen.answer, Answer::Status(..500)))
            .map(|seen| seen.request.clone())
            .collect()
    }
}

/// The behaviour of one service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceProfile {
    /// The service's position in its group, and its name without arguments.
    pub index: usize,
    pub name: String,
    /// The number of TCP ports on which it listens.
    pub port_count: usize,
    /// Whether it has a `check=` that passes.
    pub passes_check: bool,
    pub closed_ports: BTreeSet<u16>,
    pub answers: Vec<Observation>,
    /// The answers of a warm service on loopback. A standby can ask only there, and the address may
    /// affect the answer.
    pub loopback_answers: Vec<Observation>,
    pub files: Option<FileDigests>,
    /// The local backends that listen, and that a start of the group would not start.
    pub backends: BTreeSet<LocalBackend>,
}

/// Digests of a server's files, for its peers. `None` means that this node cannot see all of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileDigests {
    pub routing: Option<u32>,
    /// Covers the names and the expiry of each certificate.
    pub certificates: Option<u32>,
    /// The paths of the unusable certificates.
    pub unusable: BTreeSet<u32>,
    /// The host names for which the server has a valid certificate that is not self-signed.
    #[serde(default)]
    pub certified_names: BTreeSet<String>,
    /// The earliest expiry of a certificate, in seconds since 1970.
    #[serde(default)]
    pub first_expiry: Option<u64>,
}

/// A request and its result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    pub request: ClientRequest,
    pub answer: Answer,
    pub certificate: Option<ServedCertificate>,
}

impl Observation {
    /// Returns the site that was requested.
    pub fn site(&self) -> SiteId {
        SiteId {
            port: self.request.at.port(),
            host: self.request.host.clone(),
        }
    }

    /// Returns whether the status is 5xx.
    pub fn is_server_error(&self) -> bool {
        matches!(self.answer, Answer::Status(500..))
    }

    /// Describes why a client would count the request as failed, if it would.
    pub fn failure(&self) -> Option<String> {
        match (self.answer, self.certificate.and_then(|seen| seen.fault)) {
            (_, Some(fault)) => Some(format!("its certificate {fault}")),
            (Answer::Status(..500), None) => None,
            (answer, None) => Some(format!("port {} {answer}", self.request.at.port())),
        }
    }
}

/// Identifies a site on any node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SiteId {
    port: u16,
    host: Option<String>,
}

/// The properties by which a client judges the certificate of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedCertificate {
    pub fault: Option<CertificateFault>,
    pub covers_host: bool,
    pub is_self_signed: bool,
}

/// The reason why clients would reject a certificate. Times are in seconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CertificateFault {
    #[error("expired on {}", date(*.0))]
    Expired(u64),
    #[error("is not valid before {}", date(*.0))]
    NotYetValid(u64),
    #[error("does not exist")]
    Missing,
    #[error("cannot be read as a PEM certificate")]
    Unreadable,
}

fn date(seconds: u64) -> String {
    LocalTimestamp::at(seconds.saturating_mul(1000)).date()
}

/// The protocols between TCP and HTTP.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transport {
    pub tls: bool,
    pub proxy_protocol: bool,
}

/// A request that any node can repeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRequest {
    pub at: SocketAddr,
    pub transport: Transport,
    /// The name for SNI and the `Host` header. Without one, the request names the address.
    pub host: Option<String>,
}

impl ClientRequest {
    /// Returns the host name if it is valid. It may have come from a peer.
    pub fn host(&self) -> Option<&str> {
        self.host
            .as_deref()
            .filter(|host| DnsName::try_from(*host).is_ok())
    }
}

impl fmt::Display for ClientRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}://{}/",
            if self.transport.tls { "https" } else { "http" },
            self.at
        )?;
        self.host().map_or(Ok(()), |host| write!(f, " ({host})"))
    }
}

/// The way in which a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Status(u16),
    /// The server closed the connection or sent something else, as nginx does for `return 444`.
    NotHttp,
    HandshakeFailed,
    Refused,
    Silent,
    /// This node could not make the request, which says nothing about the server.
    Unsent,
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Answer::Status(code) => write!(f, "answers {code}"),
            Answer::NotHttp => f.write_str("sends no HTTP response"),
            Answer::HandshakeFailed => f.write_str("fails the TLS handshake"),
            Answer::Refused => f.write_str("refuses connections"),
            Answer::Silent => f.write_str("does not answer"),
            Answer::Unsent => f.write_str("cannot be reached"),
        }
    }
}

/// The address of a backend on the same machine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LocalBackend {
    Port(u16),
    Socket(String),
}

impl fmt::Display for LocalBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LocalBackend::Port(port) => write!(f, "port {port}"),
            LocalBackend::Socket(path) => f.write_str(path),
        }
    }
}
