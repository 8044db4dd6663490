//! The drivers of `route=`. Each can read, claim and verify; `systole_supervisor::route` decides when.

mod api;
mod balancer;
mod bird;
mod cloudflare;
mod dns;
mod error;
mod hetzner;
mod names;
mod parts;
mod rfc2136;
mod script;
mod secret;

pub use balancer::OwnerPolls;
pub use dns::readers::{ResolverAnswer, StoredCounter};
pub use error::ClientRouteError;
pub use names::ascii_name;
pub use secret::check_file as check_secret_file;
pub use systole_supervisor::route::Verification;

use crate::process::environment::ScriptEnvironment;
use api::JsonApi;
use balancer::BalancerRoute;
use bird::BirdRoute;
use cloudflare::CloudflareRoute;
use dns::connection::NameServer;
use hetzner::HetznerRoute;
use rfc2136::DynamicDnsRoute;
use script::ScriptRoute;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use systole_config::client_route::{ClientRoute, RouteProvider};
use systole_config::{Configuration, LinkConfig, Resource, ResourceGroup};
use systole_host::links::witness::WitnessEndpoint;

/// The driver of one route on this node. Each operation has a timeout, and is cancelled by dropping it.
#[derive(Debug, Clone)]
pub struct ClientRouteDriver {
    provider: ProviderDriver,
    secret_file: Option<PathBuf>,
}

#[derive(Debug, Clone)]
enum ProviderDriver {
    DynamicDns(DynamicDnsRoute),
    Cloudflare(CloudflareRoute),
    Hetzner(HetznerRoute),
    Balancer(BalancerRoute),
    Bird(BirdRoute),
    Script(ScriptRoute),
}

/// Returns the addresses that fail with a node: those in `public=` and `ucast` lines, and the service
/// addresses.
pub fn cluster_addresses(route: &ClientRoute, configuration: &Configuration) -> Vec<IpAddr> {
    let mut addresses = configuration.service_addresses();
    addresses.extend(route.public.iter().map(|(_, ip)| *ip));
    for link in &configuration.links {
        if let LinkConfig::Ucast { host, .. } | LinkConfig::Ucast6 { host, .. } = link {
            addresses.extend(host.parse::<IpAddr>().ok());
        }
    }
    // Heartbeats may also go to a witness machine.
    if let Some(witness) = WitnessEndpoint::of(configuration) {
        addresses.retain(|ip| witness.host.parse() != Ok(*ip));
    }
    addresses
}

/// Returns the service addresses of a group.
pub fn service_addresses(group: &ResourceGroup) -> Vec<IpAddr> {
    group
        .resources
        .iter()
        .filter_map(Resource::address)
        .map(|spec| spec.ip)
        .collect()
}

impl ClientRouteDriver {
    /// Creates the driver, without contacting the provider.
    pub fn new(
        route: &ClientRoute,
        group: &ResourceGroup,
        configuration: &Configuration,
        polls: &OwnerPolls,
    ) -> ClientRouteDriver {
        let addresses = if route.records.is_empty() {
            service_addresses(group)
        } else {
            route.addresses_of(&configuration.core.me)
        };

        let provider = match &route.provider {
            RouteProvider::Rfc2136 { server, port, key } => {
                let server = NameServer::new(server, *port, Some(key.clone()));
                ProviderDriver::DynamicDns(DynamicDnsRoute::new(server, route, addresses))
            }
            RouteProvider::Cloudflare(api) => ProviderDriver::Cloudflare(CloudflareRoute::new(
                JsonApi::new(api),
                route,
                addresses,
            )),
            RouteProvider::Hetzner(api) => {
                ProviderDriver::Hetzner(HetznerRoute::new(JsonApi::new(api), addresses))
            }
            RouteProvider::Balancer => {
                ProviderDriver::Balancer(BalancerRoute::new(polls, route.every))
            }
            RouteProvider::Bgp { sessions } => ProviderDriver::Bird(BirdRoute {
                sessions: sessions.clone(),
                addresses,
            }),
            RouteProvider::Script { program, .. } => ProviderDriver::Script(ScriptRoute::new(
                program,
                route,
                &addresses,
                &ScriptEnvironment::new(configuration),
            )),
        };
        ClientRouteDriver {
            provider,
            secret_file: route.provider.secret_file().cloned(),
        }
    }

    /// Returns whether the route points to this node, and learns what a claim needs.
    ///
    /// # Errors
    /// The provider gives no usable answer.
    pub async fn read(&mut self) -> Result<bool, ClientRouteError> {
        match &mut self.provider {
            ProviderDriver::DynamicDns(dns) => dns.read().await,
            ProviderDriver::Cloudflare(cloudflare) => cloudflare.read().await,
            ProviderDriver::Hetzner(hetzner) => hetzner.read().await,
            ProviderDriver::Balancer(_) => Ok(true),
            ProviderDriver::Bird(bird) => bird.read().await,
            ProviderDriver::Script(script) => script.read().await,
        }
    }

    /// Returns the addresses that the last read found in DNS records.
    pub fn found_addresses(&self) -> &[IpAddr] {
        match &self.provider {
            ProviderDriver::DynamicDns(dns) => &dns.found,
            ProviderDriver::Cloudflare(cloudflare) => &cloudflare.found,
            _ => &[],
        }
    }

    /// Points to this node what the last read found elsewhere, or could not read.
    ///
    /// # Errors
    /// The provider has not confirmed the change. It may still happen.
    pub async fn claim(&self) -> Result<(), ClientRouteError> {
        match &self.provider {
            ProviderDriver::DynamicDns(dns) => dns.claim().await,
            ProviderDriver::Cloudflare(cloudflare) => cloudflare.claim().await,
            ProviderDriver::Hetzner(hetzner) => hetzner.claim().await,
            ProviderDriver::Balancer(_) => Ok(()),
            ProviderDriver::Bird(bird) => bird.claim().await,
            ProviderDriver::Script(script) => script.claim().await,
        }
    }

    /// Tests that this node could claim the route, without moving it.
    ///
    /// # Errors
    /// A claim would probably fail, or other users can read the token.
    pub async fn verify(&mut self, depth: Verification) -> Result<(), ClientRouteError> {
        if let Some(path) = &self.secret_file {
            secret::off_thread(path, secret::check_file).await?;
        }
        match &mut self.provider {
            ProviderDriver::DynamicDns(dns) => dns.verify(depth).await,
            ProviderDriver::Cloudflare(cloudflare) => cloudflare.verify(depth).await,
            ProviderDriver::Hetzner(hetzner) => hetzner.verify(depth).await,
            ProviderDriver::Balancer(balancer) => balancer.verify().await,
            ProviderDriver::Bird(bird) => bird.verify().await,
            ProviderDriver::Script(script) => script.verify().await,
        }
    }

    /// Returns the state of the token or key file, or `None` if there is none.
    pub async fn secret_version(&self) -> Option<secret::SecretVersion> {
        secret::off_thread(self.secret_file.as_ref()?, secret::version)
            .await
            .ok()
    }

    /// Waits until the provider would accept a claim for this node. `progress` gets the reason for a wait.
    ///
    /// # Errors
    /// The provider gives no usable answer, or the wait has taken too long.
    pub async fn await_claimable(&self, progress: impl Fn(String)) -> Result<(), ClientRouteError> {
        match &self.provider {
            ProviderDriver::Hetzner(hetzner) => hetzner.await_unlocked(progress).await,
            _ => Ok(()),
        }
    }

    /// Raises the counter beside a DNS name: a real change that has no effect on clients.
    ///
    /// # Errors
    /// The provider has not confirmed the change.
    pub async fn test_write(&self, name: &str) -> Result<(), ClientRouteError> {
        match &self.provider {
            ProviderDriver::DynamicDns(dns) => dns.test_write(name).await,
            ProviderDriver::Cloudflare(cloudflare) => cloudflare.test_write(name).await,
            _ => Ok(()),
        }
    }

    /// Returns the counter that clients should find beside a DNS name, if there is one.
    ///
    /// # Errors
    /// The provider gives no usable answer.
    pub async fn stored_counter(
        &self,
        name: &str,
    ) -> Result<Option<StoredCounter>, ClientRouteError> {
        match &self.provider {
            ProviderDriver::DynamicDns(dns) => dns.stored_counter(name).await,
            ProviderDriver::Cloudflare(cloudflare) => Ok(cloudflare.stored_counter(name)),
            _ => Ok(None),
        }
    }

    /// Returns for how long resolvers may keep an address that had a longer TTL than the route's.
    pub fn old_answers_left(&self) -> Duration {
        match &self.provider {
            ProviderDriver::DynamicDns(DynamicDnsRoute { old_answers, .. })
            | ProviderDriver::Cloudflare(CloudflareRoute { old_answers, .. }) => old_answers.left(),
            _ => Duration::ZERO,
        }
    }

    /// Returns a text that changes whenever the local BGP daemon reads its configuration.
    ///
    /// # Errors
    /// Its client program does not run.
    pub async fn announcer_revision(&self) -> Result<Option<String>, ClientRouteError> {
        match &self.provider {
            ProviderDriver::Bird(_) => bird::configured_at().await,
            _ => Ok(None),
        }
    }

    /// Returns the last known addresses of the server that takes the claims.
    pub fn server_addresses(&self) -> Vec<IpAddr> {
        match &self.provider {
            ProviderDriver::DynamicDns(dns) => dns.server.addresses(),
            ProviderDriver::Cloudflare(CloudflareRoute { api, .. })
            | ProviderDriver::Hetzner(HetznerRoute { api, .. }) => api.addresses(),
            _ => Vec::new(),
        }
    }
}
