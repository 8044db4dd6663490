//! How one service answers. These records are sent to peers, and hold no secret.

use super::backends::LocalBackend;
use super::certificate::CertificateFault;
use super::discovery::ServerPorts;
use super::request::{Answer, ClientRequest, Response};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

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

impl Observation {
    /// Makes the request.
    pub async fn of(request: ClientRequest, limit: Duration) -> Observation {
        let Response {
            answer,
            certificate,
        } = request.send(limit).await;
        let certificate = certificate.map(|certificate| ServedCertificate {
            fault: CertificateFault::of(&certificate),
            covers_host: request.host().is_some_and(|host| certificate.covers(host)),
            is_self_signed: certificate.is_self_signed,
        });
        Observation {
            request,
            answer,
            certificate,
        }
    }

    /// Makes the request, and repeats it with or without TLS if the answer suggests the other.
    pub(crate) async fn detecting_tls(request: ClientRequest, limit: Duration) -> Observation {
        let first = Observation::of(request.clone(), limit).await;
        if !first.suggests_other_transport() {
            return first;
        }

        let mut other = request;
        other.transport.tls = !other.transport.tls;
        let second = Observation::of(other, limit).await;
        let is_better = second.certificate.is_some()
            || matches!(second.answer, Answer::Status(code) if code != 400);
        if is_better { second } else { first }
    }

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

    fn suggests_other_transport(&self) -> bool {
        self.certificate.is_none()
            && matches!(
                self.answer,
                Answer::Status(400) | Answer::NotHttp | Answer::HandshakeFailed
            )
    }
}

/// The answers for each port's further host names. They are kept for a while, because a busy server
/// seems to reload all the time, and requesting every site each time would add to its load.
#[derive(Debug, Clone)]
pub(crate) struct OtherSites {
    pub answers: Vec<Observation>,
    at: Instant,
}

impl OtherSites {
    const LIFETIME: Duration = Duration::from_secs(50);

    /// Repeats each port's request for its other host names, one at a time.
    pub async fn request(
        first_answers: &[Observation],
        ports: &ServerPorts,
        limit: Duration,
    ) -> OtherSites {
        let mut sites = OtherSites {
            answers: Vec::new(),
            at: Instant::now(),
        };
        for first in first_answers {
            let Some(port) = ports.http.get(&first.request.at.port()) else {
                continue;
            };
            for host in &port.other_hosts {
                let request = ClientRequest {
                    host: Some(host.clone()),
                    ..first.request.clone()
                };
                let observation = Observation::of(request, limit).await;
                // A server that hangs must not delay the move that would repair it.
                if observation.answer == Answer::Silent {
                    return sites;
                }
                sites.answers.push(observation);
            }
        }
        sites
    }

    /// A server error is never reused, or a single one would count as two in a row.
    pub fn can_be_reused(&self, ports: &ServerPorts) -> bool {
        self.at.elapsed() < Self::LIFETIME
            && self.answers.iter().all(|seen| {
                !seen.is_server_error() && ports.http.contains_key(&seen.request.at.port())
            })
    }
}
