//! The drivers of `route=`. Each can read, claim and verify; `systole_supervisor::route` decides when.

mod api;
mod balancer;
mod bird;
mod cloudflare;
mod error;
mod hetzner;
mod rfc2136;
mod script;
mod secret;

pub use balancer::OwnerPolls;
pub use error::ClientRouteError;
pub use rfc2136::SecondaryState;
pub use secret::check_file as check_secret_file;

use crate::agent::environment::ScriptEnvironment;
use api::JsonApi;
use balancer::BalancerRoute;
use bird::BirdRoute;
use cloudflare::CloudflareRoute;
use hetzner::HetznerRoute;
use rfc2136::DynamicDnsRoute;
use script::ScriptRoute;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use systole_config::client_route::{ClientRoute, RouteProvider};
use systole_config::{Configuration, Resource, ResourceGroup};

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
                let server = rfc2136::NameServer {
                    host: server.clone(),
                    port: *port,
                    key_file: Some(key.clone()),
                };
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

    /// Points to this node what the last read found elsewhere.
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
    pub async fn verify(&mut self) -> Result<(), ClientRouteError> {
        if let Some(path) = &self.secret_file {
            secret::off_thread(path, secret::check_file).await?;
        }
        match &mut self.provider {
            ProviderDriver::DynamicDns(dns) => dns.verify().await,
            ProviderDriver::Cloudflare(cloudflare) => cloudflare.verify().await,
            ProviderDriver::Hetzner(hetzner) => hetzner.verify().await,
            ProviderDriver::Balancer(balancer) => balancer.verify().await,
            ProviderDriver::Bird(bird) => bird.verify().await,
            ProviderDriver::Script(script) => script.verify().await,
        }
    }

    /// Returns the state of each name server that copies the route from the user's own primary.
    ///
    /// # Errors
    /// The primary gives no usable answer.
    pub async fn secondaries(&self) -> Result<BTreeMap<String, SecondaryState>, ClientRouteError> {
        match &self.provider {
            ProviderDriver::DynamicDns(dns) => dns.secondaries().await,
            _ => Ok(BTreeMap::new()),
        }
    }

    /// Waits until the provider's request budget allows a routine step.
    pub async fn routine_turn(&self) {
        match &self.provider {
            ProviderDriver::Cloudflare(CloudflareRoute { api, .. })
            | ProviderDriver::Hetzner(HetznerRoute { api, .. }) => api.routine_turn().await,
            _ => {}
        }
    }
}
