//! Begins and ends the port forwarding of a group that moves by DNS, around its jobs.

use super::GroupRunner;
use systole_config::client_route::ClientRoute;
use systole_drivers::network::forwarding::{ForwardingError, PortForwarder};
use systole_drivers::services::kinds::compose::ComposeProject;
use systole_drivers::services::ports::ListeningSockets;
use systole_protocol::bridge::LogLevel;
use systole_types::{Job, JobKind, JobOutcome, NodeName};

impl GroupRunner {
    /// Returns the route, if a switchover forwards the clients that still have its old DNS answer.
    pub fn forwarded_route(&self) -> Option<&ClientRoute> {
        self.client_route
            .as_ref()
            .filter(|route| !route.records.is_empty() && route.ports != Some(Vec::new()))
    }

    /// Returns the forwarding of this node, which all groups share.
    pub fn forwarder(&self) -> &PortForwarder {
        &self.shared.forwarder
    }

    /// Returns the ports that clients with an old DNS answer use, while the group runs here.
    pub async fn forwarded_ports(&self) -> Vec<u16> {
        match self.forwarded_route().map(|route| &route.ports) {
            Some(Some(ports)) => ports.clone(),
            Some(None) => self.web_ports().await,
            None => Vec::new(),
        }
    }

    /// Forwards the clients that still come to this node, although a peer serves. That does not wait for
    /// the end of a stop, in which a database can outlast the web server by minutes.
    ///
    /// # Errors
    /// Some address is not forwarded.
    pub async fn forward_to(
        &self,
        active: &NodeName,
        ports: &[u16],
    ) -> Result<(), ForwardingError> {
        let Some(route) = self.forwarded_route().filter(|_| !ports.is_empty()) else {
            return Ok(());
        };
        let is_standby = || !self.is_held() || self.memory().is_releasing;
        self.shared
            .forwarder
            .prolong(self.id, route, ports, active, is_standby)
            .await
    }

    pub(super) async fn forward_before(&self, job: &Job) {
        self.memory().is_releasing = job.kind.releases();
        let (Some(route), Some(to)) = (self.forwarded_route(), &job.with) else {
            return;
        };
        if !job.kind.releases() || job.addresses_first {
            return;
        }
        let ports = self.forwarded_ports().await;
        if ports.is_empty() {
            return;
        }

        let key = &self.key;
        match self
            .shared
            .forwarder
            .begin(self.id, route, &ports, to)
            .await
        {
            Ok(()) => self.log(
                LogLevel::Info,
                format!("{key}: forwarding the TCP ports {ports:?} to {to}"),
            ),
            Err(error) => self.log(
                LogLevel::Warn,
                format!("{key}: clients with the old DNS answer may not reach {to}: {error}"),
            ),
        }
    }

    /// Until the start has finished, forwarding makes clients wait who would otherwise be refused.
    pub(super) async fn end_forwarding_after(&self, job: &Job, outcome: &JobOutcome) {
        self.memory().is_releasing = false;
        if job.kind == JobKind::Start && *outcome == JobOutcome::Done {
            self.shared.forwarder.end(self.id).await;
        }
    }

    /// Returns the web ports on which the group's services listen.
    async fn web_ports(&self) -> Vec<u16> {
        let sockets = ListeningSockets::of_group(&self.services()).await;
        let open: Vec<_> = self
            .agents()
            .flat_map(|(_, agent)| sockets.of_service(&agent.resource).0)
            .chain(self.projects().flat_map(ComposeProject::published))
            .collect();
        let is_open = |port: &u16| {
            open.iter()
                .any(|at| at.port() == *port && !at.ip().is_loopback())
        };
        ClientRoute::WEB_PORTS.into_iter().filter(is_open).collect()
    }
}
