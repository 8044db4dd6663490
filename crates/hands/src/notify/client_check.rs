//! Makes the client's request to each group that has just started here, until it succeeds, and waits
//! for its route. The same request is the evidence for a notification that says "no outage".

use crate::readiness::ProfileExchange;
use crate::routes::{ClientRoutes, RouteArrival};
use std::collections::BTreeMap;
use std::time::Duration;
use systole_drivers::services::web::observation::observe;
use systole_drivers::task::{Locked, Task};
use systole_observer::incidents::outage::{ClientAnswer, server};
use systole_sys::wait::wall_ms;
use systole_types::time::ms;
use systole_types::{ClusterStatus, GroupId};
use tokio::time::{Instant, sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between requests is a tenth of the time so far, within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The longest time for which a notification waits for evidence, and the most groups that are asked.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(1);
const EVIDENCE_GROUPS_MAX: usize = 16;

/// The running checks, by the keys of their groups.
#[derive(Debug, Default)]
pub struct ClientChecks(BTreeMap<String, (Locked<ClientAnswer>, Task)>);

impl ClientChecks {
    /// Starts and ends checks as needed, and returns their latest answers.
    pub fn answers(
        &mut self,
        status: &ClusterStatus,
        profiles: &ProfileExchange,
        routes: &ClientRoutes,
        is_interrupted: impl Fn(&str) -> bool,
    ) -> BTreeMap<String, ClientAnswer> {
        let mut earlier = std::mem::take(&mut self.0);
        let mut answers = BTreeMap::new();
        for group in status
            .groups
            .iter()
            .filter(|group| is_interrupted(&group.key))
        {
            if server(group, status) != Some(&status.node)
                || profiles.client_requests(group.group).is_empty()
                    && routes.arrival(group.group).is_none()
            {
                continue;
            }
            let (answer, task) = earlier.remove(&group.key).unwrap_or_else(|| {
                let answer = Locked::new(ClientAnswer::Pending);
                (
                    answer.clone(),
                    Task::spawn(repeat(
                        group.group,
                        profiles.clone(),
                        routes.clone(),
                        answer,
                    )),
                )
            });
            let latest = answer.lock().clone();
            if matches!(latest, ClientAnswer::Pending | ClientAnswer::Failed(_)) {
                self.0.insert(group.key.clone(), (answer, task));
            }
            answers.insert(group.key.clone(), latest);
        }
        answers
    }
}

/// Returns whether each of these groups answers the client's request at this moment.
pub async fn do_all_answer(groups: &[GroupId], profiles: &ProfileExchange) -> bool {
    let can_ask = |group: &GroupId| !profiles.client_requests(*group).is_empty();
    if groups.is_empty() || groups.len() > EVIDENCE_GROUPS_MAX || !groups.iter().all(can_ask) {
        return false;
    }

    let requests = async {
        for group in groups {
            if first_failure(*group, profiles).await.is_some() {
                return false;
            }
        }
        true
    };
    timeout(EVIDENCE_TIMEOUT, requests).await == Ok(true)
}

async fn repeat(
    group: GroupId,
    profiles: ProfileExchange,
    routes: ClientRoutes,
    answer: Locked<ClientAnswer>,
) {
    let began = Instant::now();
    // The time that pages take to render is no outage.
    let mut at_ms = wall_ms();
    while let Some(why) = first_failure(group, &profiles).await {
        *answer.lock() = ClientAnswer::Failed(why);
        sleep((began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        at_ms = wall_ms();
    }

    let good = loop {
        *answer.lock() = match routes.arrival(group) {
            None => break ClientAnswer::GoodAt(at_ms),
            Some(RouteArrival::Arrived { ttl }) => {
                break ClientAnswer::RoutedAt {
                    at_ms,
                    ttl_ms: ms(ttl),
                };
            }
            Some(RouteArrival::Pending) => ClientAnswer::Pending,
            Some(RouteArrival::Failed(why)) => ClientAnswer::Failed(why),
        };
        sleep(PAUSE_MIN).await;
        at_ms = wall_ms();
    };
    *answer.lock() = good;
}

async fn first_failure(group: GroupId, profiles: &ProfileExchange) -> Option<String> {
    for request in profiles.client_requests(group) {
        if let Some(why) = observe(request, TIMEOUT).await.failure() {
            return Some(why);
        }
    }
    None
}
