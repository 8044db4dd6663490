//! Checks on the standby that a group's public names resolve to its active node.

use crate::routes::GroupRoute;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use systole_config::client_route::RouteProvider;
use systole_drivers::http::look_up;
use systole_types::NodeName;

#[derive(Debug, thiserror::Error)]
pub(super) enum NameError {
    #[error("{0}; check the zone's delegation")]
    Unresolved(io::Error),
    #[error("{name} resolves to {ip}; check the secondary name servers, and /etc/hosts")]
    OtherAddress { name: String, ip: IpAddr },
}

pub(super) async fn resolve(
    route: &GroupRoute,
    peer: &NodeName,
    uptime: Duration,
) -> Result<(), NameError> {
    let settings = &route.settings;
    let public = settings.addresses_of(peer);

    // Until the TTL has passed, the old answer is no fault.
    for name in settings.records.iter().filter(|_| uptime > settings.ttl) {
        let mut resolved = look_up(name).await.map_err(NameError::Unresolved)?;
        resolved.retain(|ip| !ip.is_loopback());
        // A proxied record has Cloudflare's addresses.
        let is_wrong = |ip: &IpAddr| match settings.provider {
            RouteProvider::Rfc2136 { .. } => true,
            _ => settings.public.iter().any(|(_, of_node)| of_node == ip),
        };
        if let Some(ip) = resolved
            .into_iter()
            .find(|ip| !public.contains(ip) && is_wrong(ip))
        {
            return Err(NameError::OtherAddress {
                name: name.clone(),
                ip,
            });
        }
    }
    Ok(())
}
