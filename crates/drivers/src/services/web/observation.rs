//! Observes how a web server answers.

use super::discovery::ServerPorts;
use super::request::Response;
use crate::services::web::certificate::validity_fault;
use crate::services::web::request::send_request;
use std::time::{Duration, Instant};
use systole_protocol::web::{Answer, ClientRequest, Observation, ServedCertificate};
use tokio::task::JoinSet;

/// Makes the request.
pub async fn observe(request: ClientRequest, limit: Duration) -> Observation {
    let Response {
        answer,
        certificate,
    } = send_request(&request, limit).await;
    let certificate = certificate.map(|certificate| ServedCertificate {
        fault: validity_fault(&certificate),
        covers_host: request.host().is_some_and(|host| certificate.covers(host)),
        is_self_signed: certificate.is_self_signed,
    });
    Observation {
        request,
        answer,
        certificate,
    }
}

/// Makes the requests at the same time.
pub async fn observe_all(requests: Vec<ClientRequest>, limit: Duration) -> Vec<Observation> {
    let mut running = JoinSet::new();
    for request in requests {
        running.spawn(observe(request, limit));
    }
    running.join_all().await
}

/// Makes the request, and repeats it with or without TLS if the answer suggests the other.
pub(crate) async fn observe_detecting_tls(request: ClientRequest, limit: Duration) -> Observation {
    let first = observe(request.clone(), limit).await;
    if !suggests_other_transport(&first) {
        return first;
    }

    let mut other = request;
    other.transport.tls = !other.transport.tls;
    let second = observe(other, limit).await;
    let is_better = second.certificate.is_some()
        || matches!(second.answer, Answer::Status(code) if code != 400);
    if is_better { second } else { first }
}

fn suggests_other_transport(seen: &Observation) -> bool {
    seen.certificate.is_none()
        && matches!(
            seen.answer,
            Answer::Status(400) | Answer::NotHttp | Answer::HandshakeFailed
        )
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
                let observation = observe(request, limit).await;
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
