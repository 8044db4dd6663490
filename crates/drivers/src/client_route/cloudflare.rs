//! Changes A and AAAA records at Cloudflare.

mod zone;

use super::api::{JsonApi, ListPage};
use super::dns::marker::{self, OldAnswers};
use super::dns::readers::StoredCounter;
use super::error::ClientRouteError;
use super::names::ascii_name;
use super::parts::RouteParts;
use crate::http::Method;
use crate::task::Locked;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use systole_config::client_route::ClientRoute;
use systole_supervisor::route::Verification;
use zone::CloudflareZone;

/// The value of `ttl` with which Cloudflare chooses the TTL, and its choice in seconds.
const AUTOMATIC_TTL: u64 = 1;
const AUTOMATIC_TTL_S: u64 = 300;

#[derive(Debug, Clone)]
pub(super) struct CloudflareRoute {
    pub api: JsonApi,
    pub old_answers: OldAnswers,
    /// The addresses in the records at the last read.
    pub found: Vec<IpAddr>,
    names: Vec<String>,
    ttl: u64,
    addresses: Vec<IpAddr>,
    /// The zone of each name. It is kept, so that a failover needs no request for it.
    zones: Locked<BTreeMap<String, CloudflareZone>>,
    /// The result of each name's last test write. Reading it from the API would cost requests.
    counters: Locked<BTreeMap<String, StoredCounter>>,
    /// For each name, the changes that point all its records here, for a claim after a failed read.
    complete_changes: Locked<BTreeMap<String, Vec<RecordChange>>>,
    /// The changes that the last read found necessary, or could not rule out.
    changes: BTreeMap<String, Vec<RecordChange>>,
}

#[derive(Debug, Clone)]
struct RecordChange {
    path: String,
    body: Value,
}

#[derive(Deserialize)]
struct CloudflareReply<T> {
    result: T,
    #[serde(default)]
    result_info: Value,
}

impl<T: DeserializeOwned> ListPage for CloudflareReply<Vec<T>> {
    type Item = T;

    fn split(self, number: u32) -> (Vec<T>, bool) {
        (
            self.result,
            self.result_info["total_pages"]
                .as_u64()
                .is_none_or(|total| total <= number.into()),
        )
    }
}

#[derive(Deserialize)]
struct CloudflareRecord {
    id: String,
    name: String,
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    content: String,
    ttl: u64,
    #[serde(default)]
    proxied: bool,
}

impl CloudflareRoute {
    pub(super) fn new(
        api: JsonApi,
        route: &ClientRoute,
        addresses: Vec<IpAddr>,
    ) -> CloudflareRoute {
        CloudflareRoute {
            api,
            names: route.records.clone(),
            ttl: route.ttl.as_secs(),
            addresses,
            old_answers: OldAnswers::default(),
            zones: Locked::default(),
            counters: Locked::default(),
            complete_changes: Locked::default(),
            changes: BTreeMap::new(),
            found: Vec::new(),
        }
    }

    pub(super) async fn read(&mut self) -> Result<bool, ClientRouteError> {
        self.changes.clone_from(&self.complete_changes.lock());
        self.found.clear();
        let mut parts = RouteParts::default();
        for name in self.names.clone() {
            match self.address_records(&name).await {
                Ok((path, records)) => {
                    parts.record(Ok(self.plan_changes(&name, &path, &records)));
                    parts.record(self.check_records(&name, &records).map(|()| true));
                }
                Err(error) => parts.record(Err(error)),
            }
            if parts.is_provider_down() {
                break;
            }
        }
        parts.conclude()
    }

    /// Returns whether the records that exist need no change.
    fn plan_changes(&mut self, name: &str, path: &str, records: &[CloudflareRecord]) -> bool {
        let (mut complete, mut necessary) = (Vec::new(), Vec::new());
        for address in &self.addresses {
            let is_current = |record: &CloudflareRecord| record.content.parse() == Ok(*address);
            let of_family = records
                .iter()
                .filter(|record| record.kind == kind_of(*address));
            let Some(record) = of_family.max_by_key(|record| is_current(record)) else {
                continue;
            };
            self.found.extend(record.content.parse::<IpAddr>().ok());

            // Cloudflare chooses the TTL of a proxied record, whose clients get its own addresses.
            let ttl = if record.proxied { record.ttl } else { self.ttl };
            let old_ttl = match record.ttl {
                AUTOMATIC_TTL => AUTOMATIC_TTL_S,
                seconds => seconds,
            };
            if !record.proxied && old_ttl > ttl {
                self.old_answers.record_ttl(old_ttl);
            }

            let change = RecordChange {
                path: format!("{path}/{}", record.id),
                body: json!({ "name": name, "type": record.kind, "content": address, "ttl": ttl }),
            };
            if !is_current(record) || record.ttl != ttl {
                necessary.push(change.clone());
            }
            complete.push(change);
        }

        let is_here = necessary.is_empty();
        self.complete_changes
            .lock()
            .insert(name.to_owned(), complete);
        self.changes.insert(name.to_owned(), necessary);
        is_here
    }

    pub(super) async fn claim(&self) -> Result<(), ClientRouteError> {
        if self.changes.is_empty() {
            return Err(ClientRouteError::NeverRead);
        }
        let mut result = Ok(());
        for change in self.changes.values().flatten() {
            match self.patch(&change.path, change.body.clone()).await {
                // A timeout for each name would delay the next attempt by minutes.
                Err(error) if error.affects_all() => return Err(error),
                patched => result = result.and(patched),
            }
        }
        result
    }

    pub(super) async fn verify(&mut self, depth: Verification) -> Result<(), ClientRouteError> {
        self.found.clear();
        let mut zones = Vec::new();
        for name in self.names.clone() {
            let zone = self.find_zone(&name).await?;
            let (path, records) = self.address_records(&name).await?;
            self.plan_changes(&name, &path, &records);
            self.check_records(&name, &records)?;
            // The write has the fields that the API requires, and omits the address, which may be moving.
            if let (Verification::WithWrite, Some(record)) = (depth, records.first()) {
                let unchanged = json!({ "name": name, "type": record.kind, "ttl": record.ttl });
                self.patch(&format!("{path}/{}", record.id), unchanged)
                    .await?;
            }
            zones.push((name, zone));
        }

        for (name, zone) in zones {
            zone.require_served(&self.api, &name).await?;
        }
        Ok(())
    }

    /// Raises the counter of a name. A partial zone gets none, because no client could read it.
    pub(super) async fn test_write(&self, name: &str) -> Result<(), ClientRouteError> {
        let zone = self.zone_of(name).await?;
        if zone.is_partial() {
            return Ok(());
        }

        let (path, owner) = (zone.records_path(), marker::name_for(name));
        let mut value = 1;
        let mut existing = None;
        for record in self.records(&path, &owner).await? {
            if let Some(counter) = marker::counter_in(&record.content) {
                self.old_answers.record_marker(&record.content);
                value = counter.wrapping_add(1).max(value);
                existing = Some(record.id);
            }
        }

        let mut words = vec![marker::counter_text(value)];
        words.extend(self.old_answers.marker_text());
        let content = format!("\"{}\"", words.join(" "));
        let body = json!({ "name": owner, "type": "TXT", "content": content, "ttl": self.ttl });
        match existing {
            Some(id) => self.patch(&format!("{path}/{id}"), body).await?,
            None => self.write(Method::POST, &path, body).await?,
        }

        let counter = StoredCounter::new(name, value, zone.name_servers.unwrap_or_default());
        self.counters.lock().insert(name.to_owned(), counter);
        Ok(())
    }

    /// Returns the counter that this node has last written for a name.
    pub(super) fn stored_counter(&self, name: &str) -> Option<StoredCounter> {
        self.counters.lock().get(name).cloned()
    }

    fn check_records(
        &self,
        name: &str,
        records: &[CloudflareRecord],
    ) -> Result<(), ClientRouteError> {
        let name = name.to_owned();
        if records.iter().any(|record| record.kind == "CNAME") {
            return Err(ClientRouteError::Alias(name));
        }
        for kind in ["A", "AAAA"] {
            let is_managed = self
                .addresses
                .iter()
                .any(|address| kind_of(*address) == kind);
            match (
                is_managed,
                records.iter().filter(|record| record.kind == kind).count(),
            ) {
                (true, 1) | (false, 0) => {}
                (true, count) => return Err(ClientRouteError::RecordCount { name, kind, count }),
                (false, _) => return Err(ClientRouteError::UnmanagedRecord { name, kind }),
            }
        }
        Ok(())
    }

    async fn patch(&self, path: &str, change: Value) -> Result<(), ClientRouteError> {
        self.write(Method::PATCH, path, change).await
    }

    async fn write(&self, method: Method, path: &str, body: Value) -> Result<(), ClientRouteError> {
        self.api
            .call::<CloudflareReply<CloudflareRecord>>(method, path, Some(body))
            .await
            .map(drop)
    }

    /// Returns the path of the zone's records, and those that give this name an address.
    async fn address_records(
        &self,
        name: &str,
    ) -> Result<(String, Vec<CloudflareRecord>), ClientRouteError> {
        let path = self.zone_of(name).await?.records_path();
        let mut records = match self.records(&path, name).await {
            // A zone that is deleted and added again has another ID.
            Err(
                error @ (ClientRouteError::Unauthorised { status: 403, .. }
                | ClientRouteError::Status { status: 404, .. }),
            ) => {
                self.zones.lock().remove(name);
                return Err(error);
            }
            result => result?,
        };
        records.retain(|record| matches!(record.kind.as_str(), "A" | "AAAA" | "CNAME"));
        Ok((path, records))
    }

    async fn records(
        &self,
        path: &str,
        name: &str,
    ) -> Result<Vec<CloudflareRecord>, ClientRouteError> {
        let filter = format!("&name.exact={name}");
        let mut records = self
            .api
            .list::<CloudflareReply<Vec<CloudflareRecord>>>(path, &filter)
            .await?;
        records.retain(|record| ascii_name(&record.name) == name);
        Ok(records)
    }

    async fn zone_of(&self, name: &str) -> Result<CloudflareZone, ClientRouteError> {
        let known = self.zones.lock().get(name).cloned();
        match known {
            Some(zone) => Ok(zone),
            None => self.find_zone(name).await,
        }
    }

    async fn find_zone(&self, name: &str) -> Result<CloudflareZone, ClientRouteError> {
        let zone = CloudflareZone::find(&self.api, name).await?;
        self.zones.lock().insert(name.to_owned(), zone.clone());
        Ok(zone)
    }
}

fn kind_of(address: IpAddr) -> &'static str {
    if address.is_ipv6() { "AAAA" } else { "A" }
}
