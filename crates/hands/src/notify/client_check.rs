//! Makes the client's request to each group that has just started here, until it succeeds, and waits
//! for its route. The same request is the evidence for a notification that says "no outage".

use crate::routes::ClientRoutes;
use crate::shared_observer::SharedObserver;
use std::collections::BTreeMap;
use std::time::Duration;
use systole_drivers::services::web::observation::observe;
use systole_drivers::task::Task;
use systole_observer::incidents::outage::ClientAnswer;
use systole_observer::route::RouteArrival;
use systole_sys::wait::wall_ms;
use systole_types::GroupId;
use systole_types::time::ms;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between requests is a tenth of the time so far, within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Without an answer, the next request follows after half the time so far, but no sooner than this.
const ANSWER_WAIT_MIN: Duration = Duration::from_secs(1);
/// The longest time for which a notification waits for evidence, and the most groups that are asked.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(1);
const EVIDENCE_GROUPS_MAX: usize = 16;

/// The running requests.
#[derive(Debug, Default)]
pub struct ClientChecks(BTreeMap<GroupId, Task>);

impl ClientChecks {
    /// Starts and ends requests as the observer needs them.
    pub fn follow(&mut self, observer: &SharedObserver, routes: &ClientRoutes) {
        let awaited = observer.lock().awaited_answers();
        self.0
            .retain(|group, task| awaited.contains(group) && task.is_running());
        for group in awaited {
            self.0
                .entry(group)
                .or_insert_with(|| Task::spawn(repeat(group, observer.clone(), routes.clone())));
        }
    }
}

/// Returns whether each of these groups answers the client's request at this moment.
pub async fn do_all_answer(groups: &[GroupId], observer: &SharedObserver) -> bool {
    let can_ask = |group: &GroupId| !observer.lock().client_requests(*group).is_empty();
    if groups.is_empty() || groups.len() > EVIDENCE_GROUPS_MAX || !groups.iter().all(can_ask) {
        return false;
    }

    let requests = async {
        for group in groups {
            if first_failure(*group, observer).await.is_some() {
                return false;
            }
        }
        true
    };
    timeout(EVIDENCE_TIMEOUT, requests).await == Ok(true)
}

async fn repeat(group: GroupId, observer: SharedObserver, routes: ClientRoutes) {
    let attempt = || {
        let observer = observer.clone();
        async move { first_failure(group, &observer).await }
    };
    let report = |why| {
        observer
            .lock()
            .record_answer(group, ClientAnswer::Failed(why));
    };
    // The time that pages take to render is no outage.
    let sent = first_success(attempt, report).await;
    let mut at_ms = wall_ms().saturating_sub(ms(sent.elapsed()));

    let good = loop {
        let answer = match routes.arrival(group) {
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
        observer.lock().record_answer(group, answer);
        sleep(PAUSE_MIN).await;
        at_ms = wall_ms();
    };
    observer.lock().record_answer(group, good);
}

/// Repeats an attempt until one succeeds, and returns when the earliest good one began. A slow one is not waited for,
/// because a single request may hang while the server answers all others.
async fn first_success<A>(
    mut attempt: impl FnMut() -> A,
    mut report_failure: impl FnMut(String),
) -> Instant
where
    A: Future<Output = Option<String>> + Send + 'static,
{
    let began = Instant::now();
    let mut running = JoinSet::new();
    loop {
        let (sent, failure) = (Instant::now(), attempt());
        running.spawn(async move { (sent, failure.await) });

        let mut next = sent + (began.elapsed() / 2).clamp(ANSWER_WAIT_MIN, TIMEOUT);
        while let Ok(Some(Ok((sent, failure)))) = timeout_at(next, running.join_next()).await {
            let Some(why) = failure else {
                return earliest_success(sent, running).await;
            };
            report_failure(why);
            next = next.min(Instant::now() + (began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX));
        }
        sleep_until(next).await;
    }
}

/// A server that has only been slow answers the earlier requests at about the same time.
async fn earliest_success(
    mut earliest: Instant,
    mut running: JoinSet<(Instant, Option<String>)>,
) -> Instant {
    let deadline = Instant::now() + ANSWER_WAIT_MIN;
    while let Ok(Some(Ok((sent, failure)))) = timeout_at(deadline, running.join_next()).await {
        if failure.is_none() {
            earliest = earliest.min(sent);
        }
    }
    earliest
}

async fn first_failure(group: GroupId, observer: &SharedObserver) -> Option<String> {
    let requests = observer.lock().client_requests(group);
    for request in requests {
        if let Some(why) = observe(request, TIMEOUT).await.failure() {
            return Some(why);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each attempt takes some milliseconds, and may fail.
    async fn outage_with(attempts: &[(u64, bool)]) -> Duration {
        let began = Instant::now();
        let mut attempts = attempts.iter().copied();
        let attempt = || {
            let (length_ms, fails) = attempts.next().unwrap_or((ms(TIMEOUT), true));
            async move {
                sleep(Duration::from_millis(length_ms)).await;
                fails.then(String::new)
            }
        };
        let sent = first_success(attempt, drop).await;
        assert!(sent.elapsed() <= 2 * ANSWER_WAIT_MIN, "the success is late");
        sent - began
    }

    #[tokio::test(start_paused = true)]
    async fn outage_ends_when_the_first_good_request_is_sent() {
        let (hangs, is_refused, is_slow, works) =
            ((10_000, true), (0, true), (1500, false), (0, false));
        assert_eq!(outage_with(&[hangs, works]).await, ANSWER_WAIT_MIN);
        assert_eq!(outage_with(&[is_refused, works]).await, PAUSE_MIN);
        assert_eq!(outage_with(&[is_slow, works]).await, Duration::ZERO);

        let mut long_hang = vec![hangs; 12];
        long_hang.push(works);
        assert!(outage_with(&long_hang).await > TIMEOUT);
    }
}
