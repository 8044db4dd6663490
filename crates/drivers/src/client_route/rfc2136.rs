//! Changes A and AAAA records by dynamic DNS updates (RFC 2136).
//!
//! A TXT record at `_systole.NAME` holds a counter. Each claim requires the value that it has read,
//! and raises it, so the server refuses a claim that arrives after a newer one.

use super::dns::connection::{DnsConnection, NameServer, RawRecord};
use super::dns::marker::{self, OldAnswers};
use super::dns::readers::StoredCounter;
use super::error::ClientRouteError;
use super::parts::RouteParts;
use domain::base::iana::{Class, Rtype};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use systole_config::client_route::ClientRoute;
use systole_supervisor::route::Verification;

/// The records besides addresses that a host name commonly gets from a wildcard.
const INHERITED_TYPES: [Rtype; 4] = [Rtype::MX, Rtype::TXT, Rtype::CAA, Rtype::HTTPS];

#[derive(Debug, Clone)]
pub(super) struct DynamicDnsRoute {
    pub server: NameServer,
    pub old_answers: OldAnswers,
    /// The addresses in the records at the last read.
    pub found: Vec<IpAddr>,
    names: Vec<String>,
    ttl: u32,
    addresses: Vec<IpAddr>,
    /// The zone of each name. It is kept, so that a failover needs no query for it.
    zones: BTreeMap<String, String>,
    /// The counter records of each name at the last read.
    counters: BTreeMap<String, Vec<RawRecord>>,
}

impl DynamicDnsRoute {
    pub(super) fn new(
        server: NameServer,
        route: &ClientRoute,
        addresses: Vec<IpAddr>,
    ) -> DynamicDnsRoute {
        DynamicDnsRoute {
            server,
            old_answers: OldAnswers::default(),
            names: route.records.clone(),
            ttl: route.ttl.as_secs().try_into().unwrap_or(u32::MAX),
            addresses,
            found: Vec::new(),
            zones: BTreeMap::new(),
            counters: BTreeMap::new(),
        }
    }

    pub(super) async fn read(&mut self) -> Result<bool, ClientRouteError> {
        let mut connection = self.server.connect().await?;
        self.counters.clear();
        self.found.clear();
        let mut parts = RouteParts::default();
        for name in self.names.clone() {
            parts.record(self.read_name(&mut connection, &name).await);
            if parts.is_provider_down() {
                break;
            }
        }
        parts.conclude()
    }

    async fn read_name(
        &mut self,
        connection: &mut DnsConnection,
        name: &str,
    ) -> Result<bool, ClientRouteError> {
        if !self.zones.contains_key(name) {
            let zone = connection.zone_of(name).await?;
            self.zones.insert(name.to_owned(), zone);
        }
        let counter = self.read_counter(connection, name).await?;

        let mut is_here = true;
        for address in &self.addresses {
            let wanted = self.address_record(name, *address);
            let found = connection.query(name, wanted.kind).await?;
            for record in found.iter().filter(|record| record.ttl > self.ttl) {
                self.old_answers.record_ttl(record.ttl.into());
            }
            self.found.extend(found.iter().filter_map(address_in));
            is_here &= found == [wanted];
        }
        self.counters.insert(name.to_owned(), counter);
        Ok(is_here)
    }

    async fn read_counter(
        &self,
        connection: &mut DnsConnection,
        name: &str,
    ) -> Result<Vec<RawRecord>, ClientRouteError> {
        let owner = marker::name_for(name);
        let records = connection.query(&owner, Rtype::TXT).await?;
        let text = marker::text_of(&records);
        // Any other answer comes from a wildcard.
        if marker::counter_in(&text).is_none() {
            return Ok(Vec::new());
        }
        self.old_answers.record_marker(&text);
        Ok(records)
    }

    pub(super) async fn claim(&self) -> Result<(), ClientRouteError> {
        let mut connection = self.server.connect().await?;
        // One name that cannot move must not hold back the others.
        let mut result = Ok(());
        for (name, counter) in &self.counters {
            let updated = self.claim_name(&mut connection, name, counter).await;
            result = result.and(updated);
        }
        result
    }

    async fn claim_name(
        &self,
        connection: &mut DnsConnection,
        name: &str,
        counter: &[RawRecord],
    ) -> Result<(), ClientRouteError> {
        let zone = self
            .zones
            .get(name)
            .ok_or_else(|| ClientRouteError::NoZone(name.to_owned()))?;
        if counter.is_empty() {
            check_wildcard(connection, zone, name).await?;
        }

        let mut records = Vec::new();
        for address in &self.addresses {
            records.push(self.address_record(name, *address));
        }
        self.replace(connection, zone, name, counter, records).await
    }

    /// Raises the counter of a name, and leaves its addresses alone.
    pub(super) async fn test_write(&self, name: &str) -> Result<(), ClientRouteError> {
        let mut connection = self.server.connect().await?;
        let zone = connection.zone_of(name).await?;
        let counter = self.read_counter(&mut connection, name).await?;
        if counter.is_empty() {
            check_wildcard(&mut connection, &zone, name).await?;
        }
        self.replace(&mut connection, &zone, name, &counter, Vec::new())
            .await
    }

    /// Returns the counter of a name on the primary, if it has one.
    pub(super) async fn stored_counter(
        &self,
        name: &str,
    ) -> Result<Option<StoredCounter>, ClientRouteError> {
        let mut connection = self.server.connect().await?;
        let zone = connection.zone_of(name).await?;
        let records = self.read_counter(&mut connection, name).await?;
        let Some(value) = marker::counter_in(&marker::text_of(&records)) else {
            return Ok(None);
        };
        let name_servers = connection.name_servers(&zone).await?;
        Ok(Some(StoredCounter::new(name, value, name_servers)))
    }

    /// Writes `records` and the next counter, if the server still has the records `counter`.
    async fn replace(
        &self,
        connection: &mut DnsConnection,
        zone: &str,
        name: &str,
        counter: &[RawRecord],
        mut records: Vec<RawRecord>,
    ) -> Result<(), ClientRouteError> {
        let value = marker::counter_in(&marker::text_of(counter)).unwrap_or(0);
        let raised = self.marker_record(name, marker::counter_text(value.wrapping_add(1)));
        let mut prerequisites: Vec<_> = counter
            .iter()
            .map(|record| record.with_class(Class::IN))
            .collect();
        if counter.is_empty() {
            prerequisites.push(raised.whole_set(Class::NONE));
        }

        records.push(raised);
        let mut changes = Vec::new();
        for record in records {
            changes.extend([record.whole_set(Class::ANY), record]);
        }
        if let Some(text) = self.old_answers.marker_text() {
            changes.push(self.marker_record(name, text));
        }
        connection
            .update(zone, name, &prerequisites, &changes)
            .await
    }

    /// The write deletes values that do not exist, which tests the permission and leaves the serial alone.
    pub(super) async fn verify(&mut self, depth: Verification) -> Result<(), ClientRouteError> {
        let mut connection = self.server.connect().await?;
        for name in &self.names {
            let zone = connection.zone_of(name).await?;
            let no_counter = self.marker_record(name, marker::counter_text("none"));
            let mut deletions = vec![no_counter.with_class(Class::NONE)];
            for (kind, absent) in [
                ("A", IpAddr::from(Ipv4Addr::UNSPECIFIED)),
                ("AAAA", Ipv6Addr::UNSPECIFIED.into()),
            ] {
                let record = self.address_record(name, absent);
                if self
                    .addresses
                    .iter()
                    .any(|address| address.is_ipv6() == absent.is_ipv6())
                {
                    deletions.push(record.with_class(Class::NONE));
                } else if !connection.query(name, record.kind).await?.is_empty() {
                    return Err(ClientRouteError::UnmanagedRecord {
                        name: name.clone(),
                        kind,
                    });
                }
            }
            if depth == Verification::WithWrite {
                connection.update(&zone, name, &[], &deletions).await?;
            }
            check_wildcard(&mut connection, &zone, name).await?;
            self.zones.insert(name.clone(), zone);
        }
        Ok(())
    }

    fn address_record(&self, name: &str, address: IpAddr) -> RawRecord {
        let (kind, data) = match address {
            IpAddr::V4(address) => (Rtype::A, address.octets().to_vec()),
            IpAddr::V6(address) => (Rtype::AAAA, address.octets().to_vec()),
        };
        RawRecord {
            name: name.to_owned(),
            class: Class::IN,
            ttl: self.ttl,
            kind,
            data,
        }
    }

    fn marker_record(&self, name: &str, text: String) -> RawRecord {
        let mut data = text.into_bytes();
        data.insert(0, data.len().try_into().unwrap_or(u8::MAX));
        RawRecord {
            name: marker::name_for(name),
            class: Class::IN,
            ttl: self.ttl,
            kind: Rtype::TXT,
            data,
        }
    }
}

/// Fails if creating the name would hide records that it gets from a wildcard.
async fn check_wildcard(
    connection: &mut DnsConnection,
    zone: &str,
    name: &str,
) -> Result<(), ClientRouteError> {
    let mut kinds = Vec::new();
    for kind in INHERITED_TYPES {
        if !connection.query(name, kind).await?.is_empty() {
            kinds.push(kind.to_string());
        }
    }

    if kinds.is_empty() || connection.has_name(zone, name).await? {
        return Ok(());
    }
    Err(ClientRouteError::Wildcard {
        name: name.to_owned(),
        kinds: kinds.join(" and "),
    })
}

fn address_in(record: &RawRecord) -> Option<IpAddr> {
    let data = record.data.as_slice();
    match <[u8; 4]>::try_from(data) {
        Ok(octets) => Some(octets.into()),
        Err(_) => <[u8; 16]>::try_from(data).ok().map(IpAddr::from),
    }
}
