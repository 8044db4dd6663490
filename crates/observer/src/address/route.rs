//! What a `route=` adds to the probe of an address: where the address is, and which ports must answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use systole_config::client_route::ClientRoute;
use systole_types::NodeName;
use systole_types::readiness::service::{ServiceResponse, ServiceResults, ServiceTarget};

/// The route by which clients come to an address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AddressRoute {
    /// The names or addresses that clients use.
    pub subject: String,
    /// The `public=` address of each node, in one family.
    pub public: BTreeMap<NodeName, IpAddr>,
    required: RequiredPorts,
}

/// The ports that must answer even if they never have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum RequiredPorts {
    /// Those of `ports=`. No others are public.
    All(BTreeSet<u16>),
    /// The group has a web server.
    AnyWebPort,
    #[default]
    None,
}

impl AddressRoute {
    /// Describes the route to a service address. For a public address, fill in `public` afterwards.
    pub fn new(route: &ClientRoute, subject: String, has_web_server: bool) -> AddressRoute {
        let required = match &route.ports {
            Some(ports) => RequiredPorts::All(ports.iter().copied().collect()),
            None if has_web_server => RequiredPorts::AnyWebPort,
            None => RequiredPorts::None,
        };
        AddressRoute {
            subject,
            public: BTreeMap::new(),
            required,
        }
    }

    /// Selects the TCP ports to probe. An older active node lists none for its public address.
    pub(super) fn ports_to_probe(&self, listed: Option<&BTreeSet<u16>>) -> BTreeSet<u16> {
        let web_ports = BTreeSet::from(ClientRoute::WEB_PORTS);
        match (&self.required, listed) {
            (RequiredPorts::All(ports), _) => ports.clone(),
            (RequiredPorts::None, Some(listed)) => listed.clone(),
            (RequiredPorts::AnyWebPort, Some(listed)) => listed | &web_ports,
            (RequiredPorts::None, None) if self.public.is_empty() => BTreeSet::new(),
            (_, None) => web_ports,
        }
    }

    pub(super) fn required_ports(&self) -> impl Iterator<Item = ServiceTarget> + use<> {
        let ports = match &self.required {
            RequiredPorts::All(ports) => ports.clone(),
            RequiredPorts::AnyWebPort => ClientRoute::WEB_PORTS.into(),
            RequiredPorts::None => BTreeSet::new(),
        };
        ports.into_iter().map(ServiceTarget::Port)
    }

    /// Returns a confirmed failure that violates the requirement.
    pub(super) fn unmet(
        &self,
        results: &ServiceResults,
    ) -> Option<(ServiceTarget, ServiceResponse)> {
        let required: BTreeSet<_> = self.required_ports().collect();
        let mut failures = results.clone();
        failures.retain(|(target, response)| required.contains(target) && response.is_failure());
        if self.required == RequiredPorts::AnyWebPort && failures.len() < required.len() {
            return None;
        }
        failures.first().copied()
    }
}
