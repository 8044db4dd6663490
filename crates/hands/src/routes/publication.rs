//! Proves that clients would follow a claim: a real write must be read back where clients read.
//!
//! For a DNS route, the active node raises a counter beside each name, and looks for it at the name servers.
//! BGP has no harmless write, so there only the last announcement is evidence.

use super::state::GroupRoute;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use systole_config::client_route::RouteProvider;
use systole_drivers::task::now;
use systole_host::timer::FixedTimer;
use systole_observer::route::publication::{NameProof, ZoneFacts};
use systole_protocol::RouteLocation;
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

/// Follows the revisions of BIRD's configuration.
async fn watch_announcer(route: &GroupRoute) {
    loop {
        // The worker reports a BIRD that does not answer.
        if let Ok(Some(revision)) = route.driver.announcer_revision().await {
            let is_announcing = route.active_location() == Some(RouteLocation::Here);
            route.evidence(|it| it.record_announcer(&route.subject, revision, is_announcing));
        }
        sleep(INTERVAL.get()).await;
    }
}

async fn watch_names(route: &GroupRoute) {
    let interval = INTERVAL.get().min(route.policy.write_every);
    for name in &route.settings.records {
        reset_proof(route, name);
    }

    let mut pause = interval.min(SHORT_PAUSE);
    loop {
        publish(route);
        sleep(pause).await;
        pause = interval;
        for name in &route.settings.records {
            // Only the writer knows the value at an API, which is not asked more often than needed.
            if is_api(route) && route.active_location().is_none() {
                reset_proof(route, name);
                continue;
            }
            write(route, name).await;
            read_back(route, name).await;
            if with_proof(route, name, |it| it.has_unconfirmed_failure()) == Some(true) {
                pause = interval.min(SHORT_PAUSE);
            }
        }
    }
}

fn is_api(route: &GroupRoute) -> bool {
    matches!(route.settings.provider, RouteProvider::Cloudflare(_))
}

fn reset_proof(route: &GroupRoute, name: &str) {
    let proof = NameProof::new(now(), is_api(route));
    route.evidence(|it| it.names.insert(name.to_owned(), proof));
}

fn with_proof<T>(
    route: &GroupRoute,
    name: &str,
    work: impl FnOnce(&mut NameProof) -> T,
) -> Option<T> {
    route.evidence(|it| it.names.get_mut(name).map(work))
}

/// Makes a test write if one is due.
async fn write(route: &GroupRoute, name: &str) {
    let is_here = route.active_location() == Some(RouteLocation::Here);
    let period = route.policy.write_every;
    if with_proof(route, name, |it| it.begin_write(now(), is_here, period)) != Some(true) {
        return;
    }

    route.begin_check().await;
    // The group may have left during that wait.
    if route.active_location() != Some(RouteLocation::Here) {
        return;
    }
    let result = route
        .driver
        .test_write(name)
        .await
        .map_err(|error| error.to_string());
    with_proof(route, name, |it| it.record_write(result));
}

/// Asks each server of the zone, and then a resolver, for the name's counter.
async fn read_back(route: &GroupRoute, name: &str) {
    // The worker reports a failing provider, and the last result stands.
    let Ok(Some(counter)) = route.driver.stored_counter(name).await else {
        return;
    };
    let (now, grace) = (now(), 2 * INTERVAL.get());
    let mut answers = BTreeMap::new();
    for host in &counter.name_servers {
        answers.insert(host.clone(), counter.read_at(host).await.ok());
    }
    let are_current = with_proof(route, name, |it| {
        it.readers
            .record_servers(now, counter.value, answers, grace)
    });
    if are_current != Some(true) {
        return;
    }

    let resolved = counter
        .resolve()
        .await
        .ok()
        .map(|it| (it.answer, it.is_authoritative));
    with_proof(route, name, |it| {
        it.readers
            .record_resolver(now, counter.value, resolved, grace)
    });
}

fn publish(route: &GroupRoute) {
    let zone = ZoneFacts {
        now: now(),
        is_active: route.active_location().is_some(),
        is_api: is_api(route),
        dependency: dependency_on_node(route),
        old_answers_left: Some(route.driver.old_answers_left())
            .filter(|left| *left > route.settings.ttl),
    };
    route.observer.lock().judge_publication(route.group, zone);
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
