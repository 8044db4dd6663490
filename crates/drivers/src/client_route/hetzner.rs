//! Assigns the floating IPs of Hetzner Cloud.

use super::api::{JsonApi, ListPage};
use super::error::ClientRouteError;
use super::parts::RouteParts;
use crate::http::Method;
use crate::network::kernel;
use crate::task::Locked;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;
use systole_protocol::text::clean;
use systole_supervisor::route::Verification;
use tokio::time::{Instant, sleep};

/// The pauses before each request for the state of an action, in milliseconds.
const ACTION_PAUSES: [u64; 9] = [250, 500, 1000, 1000, 2000, 2000, 4000, 8000, 10_000];
/// The longest wait of a switchover for a locked server. Hetzner locks one during a backup.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(300);
const UNLOCK_POLL: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub(super) struct HetznerRoute {
    pub api: JsonApi,
    addresses: Vec<IpAddr>,
    /// The ID of this server. It is kept, so that a failover needs no request for it.
    server: Locked<Option<u64>>,
    /// The IDs of the group's floating IPs in the last list, for a claim after a failed read.
    listed: Locked<Option<BTreeSet<u64>>>,
    /// The IDs of the floating IPs that the last read found elsewhere, or could not read.
    misplaced: Option<BTreeSet<u64>>,
}

#[derive(Deserialize)]
struct HetznerPage<T> {
    #[serde(alias = "floating_ips", alias = "servers")]
    items: Vec<T>,
    #[serde(default)]
    meta: Value,
}

impl<T: DeserializeOwned> ListPage for HetznerPage<T> {
    type Item = T;

    fn split(self, _: u32) -> (Vec<T>, bool) {
        (self.items, self.meta["pagination"]["next_page"].is_null())
    }
}

#[derive(Deserialize)]
struct FloatingIp {
    id: u64,
    ip: String,
    server: Option<u64>,
    blocked: bool,
    labels: Map<String, Value>,
    #[serde(default)]
    home_location: Value,
}

#[derive(Deserialize)]
struct FloatingIpReply {
    floating_ip: FloatingIp,
}

#[derive(Deserialize)]
struct CloudServer {
    id: u64,
    public_net: Value,
    #[serde(default)]
    locked: bool,
    #[serde(default)]
    location: Value,
    #[serde(default)]
    datacenter: Value,
}

#[derive(Deserialize)]
struct ActionReply {
    action: CloudAction,
}

#[derive(Deserialize)]
struct CloudAction {
    id: u64,
    status: String,
}

impl HetznerRoute {
    pub(super) fn new(api: JsonApi, addresses: Vec<IpAddr>) -> HetznerRoute {
        HetznerRoute {
            api,
            addresses,
            server: Locked::default(),
            listed: Locked::default(),
            misplaced: None,
        }
    }

    pub(super) async fn read(&mut self) -> Result<bool, ClientRouteError> {
        self.misplaced.clone_from(&self.listed.lock());
        let server = self.server_id().await?;
        let all = self.floating_ips().await?;

        let misplaced = self.misplaced.insert(BTreeSet::new());
        let mut parts = RouteParts::default();
        for address in &self.addresses {
            match floating_ip_of(&all, *address) {
                Ok(floating) if floating.server == Some(server) => {}
                Ok(floating) => {
                    misplaced.insert(floating.id);
                    parts.record(Ok(false));
                }
                Err(error) => parts.record(Err(error)),
            }
        }
        parts.conclude()
    }

    pub(super) async fn claim(&self) -> Result<(), ClientRouteError> {
        // One address that cannot move must not hold back the others.
        let mut result = Ok(());
        for id in self.misplaced.as_ref().ok_or(ClientRouteError::NeverRead)? {
            let assigned = self.assign(*id).await;
            // A server that is restored from a snapshot keeps its addresses, but gets another ID.
            if let Err(ClientRouteError::Status {
                status: 400 | 404 | 422,
                ..
            }) = assigned
            {
                *self.server.lock() = None;
            }
            result = result.and(assigned);
        }
        result
    }

    pub(super) async fn verify(&self, depth: Verification) -> Result<(), ClientRouteError> {
        let server = self.find_server().await?;
        let own_zone =
            network_zone(&server.location).or(network_zone(&server.datacenter["location"]));

        let all = self.floating_ips().await?;
        let mut tested = BTreeSet::new();
        for &address in &self.addresses {
            let floating = floating_ip_of(&all, address)?;
            // Several IPv6 addresses can belong to one floating IP.
            if !tested.insert(floating.id) {
                continue;
            }
            if own_zone
                .zip(network_zone(&floating.home_location))
                .is_some_and(|(own, home)| own != home)
            {
                return Err(ClientRouteError::OtherZone(address));
            }
            if floating.blocked {
                return Err(ClientRouteError::Blocked(address));
            }
            if depth == Verification::WithWrite {
                let path = format!("/floating_ips/{}", floating.id);
                let unchanged = json!({ "labels": floating.labels });
                let _: FloatingIpReply = self.api.call(Method::PUT, &path, Some(unchanged)).await?;
            }
        }

        for address in &self.addresses {
            let primary = &server.public_net[if address.is_ipv6() { "ipv6" } else { "ipv4" }];
            if primary["blocked"] == true {
                let ip = clean(primary["ip"].as_str().unwrap_or_default(), 50);
                return Err(ClientRouteError::BlockedServer(ip));
            }
        }
        Ok(())
    }

    /// Waits until this server accepts actions.
    pub(super) async fn await_unlocked(
        &self,
        progress: impl Fn(String),
    ) -> Result<(), ClientRouteError> {
        if !self.find_server().await?.locked {
            return Ok(());
        }

        progress("waiting for the provider to unlock this server".to_owned());
        let began = Instant::now();
        while began.elapsed() < UNLOCK_TIMEOUT {
            sleep(UNLOCK_POLL).await;
            if !self.find_server().await?.locked {
                return Ok(());
            }
        }
        Err(ClientRouteError::LockedServer(UNLOCK_TIMEOUT.as_secs()))
    }

    async fn assign(&self, id: u64) -> Result<(), ClientRouteError> {
        let server = self.server_id().await?;
        let body = json!({ "server": server });
        match self.act(id, "assign", Some(body.clone())).await {
            Err(ClientRouteError::Status { code, .. }) if code == "floating_ip_assigned" => {}
            result => return result,
        }

        // The API's description leaves open to which server that error refers.
        let path = format!("/floating_ips/{id}");
        let reply: FloatingIpReply = self.api.call(Method::GET, &path, None).await?;
        if reply.floating_ip.server == Some(server) {
            return Ok(());
        }
        self.act(id, "unassign", None).await?;
        self.act(id, "assign", Some(body)).await
    }

    /// Runs an action on a floating IP, and waits for its end.
    async fn act(
        &self,
        id: u64,
        action: &str,
        body: Option<Value>,
    ) -> Result<(), ClientRouteError> {
        let path = format!("/floating_ips/{id}/actions/{action}");
        let mut reply: ActionReply = self.api.call(Method::POST, &path, body).await?;

        let mut pauses = ACTION_PAUSES.into_iter();
        while reply.action.status != "success" {
            let pause = pauses.next().ok_or(ClientRouteError::ActionUnfinished)?;
            sleep(Duration::from_millis(pause)).await;
            reply = self
                .api
                .call(Method::GET, &format!("/actions/{}", reply.action.id), None)
                .await?;
        }
        Ok(())
    }

    async fn floating_ips(&self) -> Result<Vec<FloatingIp>, ClientRouteError> {
        let all = self
            .api
            .list::<HetznerPage<FloatingIp>>("/floating_ips", "")
            .await?;
        let mut listed = BTreeSet::new();
        for address in &self.addresses {
            if let Ok(floating) = floating_ip_of(&all, *address) {
                listed.insert(floating.id);
            }
        }
        *self.listed.lock() = Some(listed);
        Ok(all)
    }

    async fn server_id(&self) -> Result<u64, ClientRouteError> {
        let known = *self.server.lock();
        match known {
            Some(id) => Ok(id),
            None => Ok(self.find_server().await?.id),
        }
    }

    async fn find_server(&self) -> Result<CloudServer, ClientRouteError> {
        let servers = self
            .api
            .list::<HetznerPage<CloudServer>>("/servers", "")
            .await?;
        let own = kernel::snapshot()?.addresses;
        let is_this_node = |server: &CloudServer| {
            let mut primary = ["ipv4", "ipv6"]
                .into_iter()
                .filter_map(|family| server.public_net[family]["ip"].as_str());
            primary.any(|primary| own.iter().any(|address| covers(primary, address.ip)))
        };
        let server = servers
            .into_iter()
            .find(is_this_node)
            .ok_or(ClientRouteError::UnknownServer)?;
        *self.server.lock() = Some(server.id);
        Ok(server)
    }
}

fn floating_ip_of(all: &[FloatingIp], address: IpAddr) -> Result<&FloatingIp, ClientRouteError> {
    all.iter()
        .find(|floating| covers(&floating.ip, address))
        .ok_or(ClientRouteError::NoFloatingIp(address))
}

fn network_zone(location: &Value) -> Option<&str> {
    location["network_zone"].as_str()
}

/// Returns whether `listed`, an IPv4 address or an IPv6 /64, contains the address.
fn covers(listed: &str, address: IpAddr) -> bool {
    match (listed.trim_end_matches("/64").parse(), address) {
        (Ok(IpAddr::V6(network)), IpAddr::V6(address)) => {
            network.to_bits() >> 64 == address.to_bits() >> 64
        }
        (listed, address) => listed == Ok(address),
    }
}
