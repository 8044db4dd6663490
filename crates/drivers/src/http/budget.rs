//! The request budget of a rate-limited API, which all fence devices of a node share.
//!
//! Only routine polls wait for the budget, so that a failover finds the provider's limit unused.
//! Routes observe only the pauses; `systole_supervisor::route::budget` limits their calls.

use super::HttpResponse;
use crate::task::Locked;
use reqwest::Url;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// The average time between two routine requests of a node: 171 an hour.
const SPACING: Duration = Duration::from_secs(21);
/// The routine requests that may be sent ahead of that average.
const BURST: u32 = 8;
/// The longest `Retry-After` that is honoured. Cloudflare blocks for this long.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// The pause for a `Retry-After` with a date, which would depend on the clocks.
const DATED_PAUSE: Duration = Duration::from_secs(30);
const TOO_MANY_REQUESTS: u16 = 429;

static BY_SERVER: LazyLock<Locked<BTreeMap<String, RequestBudget>>> =
    LazyLock::new(Locked::default);

/// The headers of a response that concern rate limits.
#[derive(Debug, Clone, Copy, Default)]
pub struct RateLimitHeaders {
    is_announced: bool,
    retry_after: Option<Duration>,
}

impl RateLimitHeaders {
    pub(super) fn of(headers: &HeaderMap) -> RateLimitHeaders {
        let retry_after = headers.get(RETRY_AFTER).map(|value| {
            let seconds = value
                .to_str()
                .ok()
                .and_then(|text| text.trim().parse().ok());
            seconds
                .map_or(DATED_PAUSE, Duration::from_secs)
                .min(LONGEST_PAUSE)
        });
        RateLimitHeaders {
            is_announced: headers
                .keys()
                .any(|name| name.as_str().contains("ratelimit")),
            retry_after,
        }
    }
}

/// A handle to the budget of one server.
#[derive(Debug, Clone, Default)]
pub struct RequestBudget {
    state: Locked<BudgetState>,
    /// Serves the waiting polls in order.
    queue: Arc<Mutex<()>>,
}

#[derive(Debug, Default)]
struct BudgetState {
    is_limited: bool,
    paused_until: Option<Instant>,
    /// The time by which all routine requests so far are paid for.
    spent_until: Option<Instant>,
}

impl RequestBudget {
    /// Returns the budget of the server in `url`.
    pub fn of(url: &str) -> RequestBudget {
        let Ok(url) = Url::parse(url) else {
            return RequestBudget::default();
        };
        BY_SERVER
            .lock()
            .entry(url.origin().ascii_serialization())
            .or_default()
            .clone()
    }

    /// Declares that the server has a rate limit.
    pub fn set_limited(&self) {
        self.state.lock().is_limited = true;
    }

    /// Returns whether the server is known to have a rate limit.
    pub fn is_limited(&self) -> bool {
        self.state.lock().is_limited
    }

    /// Learns from a response.
    pub fn record(&self, response: &HttpResponse) {
        let mut state = self.state.lock();
        state.is_limited |=
            response.rate_limit.is_announced || response.status == TOO_MANY_REQUESTS;
        if let Some(pause) = response
            .rate_limit
            .retry_after
            .filter(|_| response.status >= 400)
        {
            state.paused_until = Some(Instant::now() + pause);
        }
    }

    /// Returns the rest of the pause that the server has asked for.
    pub fn pause_left(&self) -> Option<Duration> {
        self.state
            .lock()
            .paused_until?
            .checked_duration_since(Instant::now())
    }

    /// Waits until a routine request may be sent. Cancel safe.
    pub async fn routine_turn(&self) {
        let _turn = self.queue.lock().await;
        let spent_until = self.state.lock().spent_until.unwrap_or_else(Instant::now);
        if let Some(due) = spent_until.checked_sub(SPACING * BURST) {
            sleep_until(due).await;
        }
        self.state.lock().spent_until = Some(spent_until.max(Instant::now()) + SPACING);
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn greedy_pollers_of_one_server_share_under_200_requests_an_hour() {
    let end = Instant::now() + Duration::from_secs(3600);
    let poll = async |url| {
        let mut count = 0;
        while tokio::time::timeout_at(end, RequestBudget::of(url).routine_turn())
            .await
            .is_ok()
        {
            count += 1;
        }
        count
    };

    let (first, second) = tokio::join!(
        poll("https://api.test/v1/servers/2"),
        poll("https://api.test/v1/servers/1")
    );
    assert!(
        first + second < 200 && first > 80 && second > 80,
        "{first}, {second}"
    );
}
