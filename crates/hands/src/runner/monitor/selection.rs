//! Chooses the health check of a service: the configured one, or a request to the ports of a web
//! server.

use crate::runner::GroupRunner;
use std::net::IpAddr;
use systole_config::service_options::CheckUrl;
use systole_drivers::probe::health_check::ServiceHealthCheck;
use systole_drivers::services::agent::ServiceAgent;
use systole_protocol::web::Transport;
use systole_protocol::{FindingKey, FindingKind};

impl GroupRunner {
    /// Returns the group's service addresses.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.specs().iter().map(|spec| spec.ip).collect()
    }

    /// Returns the key of a finding about one of the group's services.
    pub fn service_key(&self, kind: FindingKind, agent: &ServiceAgent) -> FindingKey {
        kind.of(format!("{} of {}", agent.public_name(), self.key))
    }

    /// Returns a service's health check, and whether its failure counts. A learned check may not
    /// suit the service, so it counts only once it has passed, and must pass again after a port was
    /// closed.
    pub async fn health_check(
        &self,
        index: usize,
        agent: &ServiceAgent,
    ) -> Option<(ServiceHealthCheck, bool)> {
        let (configured, expect) = agent.check();
        if configured.is_some() {
            return Some((self.services().configured_check(agent)?, true));
        }

        let server = agent.web.as_ref()?;
        let mut requests = server
            .discover(&self.services(), index, false)
            .await
            .requests(&self.addresses(), self.is_held());
        let first = requests.first()?;
        if expect.is_some() && first.transport == Transport::default() {
            let url = CheckUrl {
                host: first.at.ip().to_string(),
                port: first.at.port(),
                path: "/".to_owned(),
            };
            let counts = server.has_passed_on(&[url.port]);
            return Some((
                ServiceHealthCheck::Page {
                    url,
                    expect: expect.cloned(),
                },
                counts,
            ));
        }

        // Any answer passes, so spare the application: only a TLS handshake may need the site's
        // name.
        requests
            .iter_mut()
            .filter(|request| !request.transport.tls)
            .for_each(|request| request.host = None);
        let check = ServiceHealthCheck::Server { requests };
        let counts = server.has_passed_on(&check.ports());
        Some((check, counts))
    }

    /// Records that a service has passed its health check.
    pub(super) fn record_passed(
        &self,
        index: usize,
        agent: &ServiceAgent,
        check: &ServiceHealthCheck,
    ) {
        self.history.lock().passed_check.insert(index);
        self.check_passed(index);
        let Some(server) = &agent.web else { return };
        *server.checked_ports.lock() = check.ports();
    }
}
