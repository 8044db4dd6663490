//! Proves that clients would follow a claim: a real write must be read back where clients read.
//!
//! For a DNS route, the active node raises a counter beside each name, and `readers` looks for it.
//! BGP has no harmless write, so there only the last announcement is evidence.

mod readers;

use super::state::GroupRoute;
use readers::{NameReaders, ReaderFault};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_config::client_route::RouteProvider;
use systole_drivers::client_route::ClientRouteError;
use systole_drivers::task::now;
use systole_host::timer::FixedTimer;
use systole_protocol::{Finding, FindingKind, RouteLocation};
use systole_supervisor::route::publication::{WriteNeed, WriteSchedule};
use systole_types::readiness::evidence::{Evidence, Thresholds};
use tokio::time::sleep;

const INTERVAL: FixedTimer = FixedTimer::new("route-secondaries", Duration::from_secs(30));
/// The pause before the first check, and before a failed write is repeated for the first time.
const SHORT_PAUSE: Duration = Duration::from_secs(5);

/// Checks until dropped.
pub(super) async fn watch(route: Arc<GroupRoute>) {
    match route.settings.provider {
        RouteProvider::Rfc2136 { .. } | RouteProvider::Cloudflare(_) => watch_names(&route).await,
        RouteProvider::Bgp { .. } => watch_announcer(&route).await,
        // The probe of the site is the only way to read these as a client does.
        RouteProvider::Hetzner(_) | RouteProvider::Balancer | RouteProvider::Script { .. } => {}
    }
}

/// Notes that BIRD has read its configuration after it last announced the address from this node.
async fn watch_announcer(route: &GroupRoute) {
    let mut proven = None;
    loop {
        // The worker reports a BIRD that does not answer.
        if let Ok(Some(revision)) = route.driver.announcer_revision().await {
            if proven.is_none() || route.active_location() == Some(RouteLocation::Here) {
                proven = Some(revision.clone());
            }
            let mut notes = Vec::new();
            if proven != Some(revision) {
                notes.push(format!(
                    "that BIRD announces {} from this node with its reloaded configuration, until a drill",
                    route.subject
                ));
            }
            *route.unverified.lock() = notes;
        }
        sleep(INTERVAL.get()).await;
    }
}

/// The evidence about one name.
#[derive(Debug)]
struct NameProof {
    schedule: WriteSchedule,
    writes: Evidence<ClientRouteError>,
    readers: NameReaders,
}

async fn watch_names(route: &GroupRoute) {
    let interval = INTERVAL.get().min(route.policy.write_every);
    let is_api = matches!(route.settings.provider, RouteProvider::Cloudflare(_));

    let mut proofs = BTreeMap::new();
    for name in &route.settings.records {
        proofs.insert(name.as_str(), NameProof::new(is_api));
    }
    let mut pause = interval.min(SHORT_PAUSE);
    loop {
        publish(route, &proofs, is_api);
        sleep(pause).await;

        pause = interval;
        for (name, proof) in &mut proofs {
            // Only the writer knows the value at an API, which is not asked more often than needed.
            if is_api && route.active_location().is_none() {
                *proof = NameProof::new(is_api);
                continue;
            }
            proof.write(route, name).await;
            proof.read_back(route, name).await;
            if proof.has_unconfirmed_failure() {
                pause = interval.min(SHORT_PAUSE);
            }
        }
    }
}

impl NameProof {
    /// A claim by RFC 2136 raises the counter too, so only an API needs a test write at once.
    fn new(is_api: bool) -> NameProof {
        NameProof {
            schedule: WriteSchedule::new((!is_api).then(now)),
            writes: Evidence::default(),
            readers: NameReaders::default(),
        }
    }

    /// Makes a test write if one is due, and if it cannot disturb a claim.
    async fn write(&mut self, route: &GroupRoute, name: &str) {
        if route.active_location() != Some(RouteLocation::Here) {
            self.writes = Evidence::default();
            return;
        }
        if !self
            .schedule
            .begin(now(), self.need(), route.policy.write_every)
        {
            return;
        }

        route.begin_check().await;
        // The group may have left during that wait.
        if route.active_location() != Some(RouteLocation::Here) {
            return;
        }
        let result = route.driver.test_write(name).await;
        self.writes.record(result, Thresholds::TWICE);
    }

    async fn read_back(&mut self, route: &GroupRoute, name: &str) {
        // The worker reports a failing provider, and the last result stands.
        if let Ok(Some(counter)) = route.driver.stored_counter(name).await {
            let grace = 2 * INTERVAL.get();
            self.readers.read(&counter, now(), grace).await;
        }
    }

    fn has_unconfirmed_failure(&self) -> bool {
        self.writes.failures() > 0 && self.writes.fault().is_none()
    }

    fn need(&self) -> WriteNeed {
        if self.has_unconfirmed_failure() {
            WriteNeed::ConfirmFailure
        } else if self.writes.fault().is_some() {
            WriteNeed::Retry
        } else if self.readers.has_caught_up_late(now()) {
            WriteNeed::Recheck
        } else {
            WriteNeed::Routine
        }
    }
}

fn publish(route: &GroupRoute, proofs: &BTreeMap<&str, NameProof>, is_api: bool) {
    let now = now();
    let is_active = route.active_location().is_some();
    let mut problems = Vec::from_iter(dependency_on_node(route));
    let mut remarks = Vec::new();
    let mut unproven = Vec::new();
    let mut has_old_answers = false;

    for (name, proof) in proofs {
        if let Some(error) = proof.writes.fault() {
            problems.push(format!(
                "a test update of {name} has failed, so its clients would not follow a failover: {error}"
            ));
        }
        match proof.readers.worst_fault(now) {
            Some(fault) if fault.is_stale() => {
                has_old_answers = true;
                problems.push(describe(name, &fault));
            }
            Some(fault) => remarks.push(describe(name, &fault)),
            None => {}
        }
        if (is_active || !is_api) && !proof.readers.is_seen_from_outside(now) {
            unproven.push(*name);
        }
    }

    let mut notes = Vec::new();
    if !unproven.is_empty() {
        notes.push(format!(
            "that clients get the updates of {}, which no resolver outside the zone's own servers has shown",
            unproven.join(" and ")
        ));
    }
    let left = route.driver.old_answers_left();
    if left > route.settings.ttl {
        has_old_answers = true;
        notes.push(format!(
            "that all clients of {} follow a failover, because the earlier TTL lasts for another {} min",
            route.subject,
            left.as_secs().div_ceil(60)
        ));
    }
    *route.unverified.lock() = notes;
    route.set_stale_secondary(is_active && has_old_answers);

    let remark = problems.is_empty();
    let text = problems.into_iter().chain(remarks).next();
    let finding = text.map(|text| Finding {
        remark,
        ..route.finding(FindingKind::SecondaryDns, text)
    });
    route.report(FindingKind::SecondaryDns, finding);
}

/// A write that works proves nothing if its server fails together with a node.
fn dependency_on_node(route: &GroupRoute) -> Option<String> {
    let addresses = route.driver.server_addresses();
    let is_on_node = |ip| route.cluster_addresses.contains(ip);
    if !addresses.iter().all(is_on_node) {
        return None;
    }
    Some(format!(
        "the server for the updates of {} is {}, which fails together with a node of this cluster, so the name \
         could not move then. Use a server on another machine",
        route.subject,
        addresses.first()?
    ))
}

fn describe(name: &str, fault: &ReaderFault) -> String {
    match fault {
        ReaderFault::StaleServer(host) => format!(
            "the name server {host} lacks the last update of {name}, so its clients do not follow a \
             failover. Check its zone transfers and views, and that the primary notifies it"
        ),
        ReaderFault::StaleResolver => format!(
            "this node's resolver lacks the last update of {name}, although its cache has expired. Clients \
             seem to use another zone than the route; check the domain's delegation, and the name servers' views"
        ),
        ReaderFault::SilentServer(host) => format!(
            "cannot verify that updates of {name} reach the name server {host}, which gives no \
             authoritative answer on TCP port 53"
        ),
    }
}
