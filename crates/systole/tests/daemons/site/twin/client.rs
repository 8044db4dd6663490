//! A client that sends requests at a fixed rate, and computes outages from the results.

use super::request::{RequestKind, tls_config};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use systole_lab::LabClient;
use tokio_rustls::rustls::ClientConfig;

/// A longer gap between responses is an outage, even if no request failed.
pub const LONGEST_DELAY: Duration = Duration::from_millis(500);
/// A longer gap calls for a notification. It is the pair's `deadtime`.
const NOTICEABLE_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub struct ClientResponse {
    pub kind: RequestKind,
    /// The text of the row, or the name of the upload.
    pub name: String,
    pub at: Instant,
    pub error: Option<String>,
}

/// The running client. Its threads end after it is dropped.
pub struct TwinClient {
    kinds: &'static [RequestKind],
    responses: Arc<Mutex<Vec<ClientResponse>>>,
}

/// The state of the threads that take turns to send one kind of request.
struct RequestSeries {
    kind: RequestKind,
    address: Ipv4Addr,
    tls: Arc<ClientConfig>,
    turn: Mutex<()>,
    count: AtomicU64,
    responses: Weak<Mutex<Vec<ClientResponse>>>,
}

impl RequestSeries {
    fn run(&self, network: &File) {
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        loop {
            let turn = self.turn.lock().unwrap();
            std::thread::sleep(self.kind.period());
            drop(turn);

            let name = format!(
                "{:?}{}",
                self.kind,
                self.count.fetch_add(1, Ordering::Relaxed)
            );
            let error = self
                .kind
                .send(self.address, &name, &self.tls)
                .err()
                .map(|error| error.to_string());
            let Some(responses) = self.responses.upgrade() else {
                return;
            };
            responses.lock().unwrap().push(ClientResponse {
                kind: self.kind,
                name,
                at: Instant::now(),
                error,
            });
        }
    }
}

impl TwinClient {
    pub fn start(
        host: &LabClient,
        address: Ipv4Addr,
        authority: &Path,
        kinds: &'static [RequestKind],
    ) -> TwinClient {
        let responses = Arc::default();
        for &kind in kinds {
            let series = Arc::new(RequestSeries {
                kind,
                address,
                tls: tls_config(authority),
                turn: Mutex::default(),
                count: AtomicU64::default(),
                responses: Arc::downgrade(&responses),
            });
            for _ in 0..kind.concurrency() {
                let series = Arc::clone(&series);
                let network = File::open(format!("/proc/{}/ns/net", host.pid())).unwrap();
                std::thread::spawn(move || series.run(&network));
            }
        }
        TwinClient { kinds, responses }
    }

    pub fn since(&self, moment: Instant) -> Vec<ClientResponse> {
        let responses = self.responses.lock().unwrap();
        responses[responses.partition_point(|response| response.at < moment)..].to_vec()
    }

    /// Returns whether a request of each kind has succeeded since `moment`.
    pub fn is_served(&self, moment: Instant) -> bool {
        let responses = self.since(moment);
        self.kinds.iter().all(|kind| {
            responses
                .iter()
                .any(|response| response.kind == *kind && response.error.is_none())
        })
    }

    /// Returns the length of each outage since `moment`, including one that has not ended.
    pub fn outages(&self, kind: RequestKind, moment: Instant) -> Vec<Duration> {
        outages(
            &self.since(moment),
            kind,
            moment,
            Instant::now(),
            LONGEST_DELAY,
        )
    }

    /// Returns the total of the outages of pages since `moment`, without the mere delays that a busy
    /// server causes too.
    pub fn noticeable_outage(&self, moment: Instant) -> Duration {
        outages(
            &self.since(moment),
            RequestKind::Page,
            moment,
            Instant::now(),
            NOTICEABLE_DELAY,
        )
        .into_iter()
        .sum()
    }
}

fn outages(
    responses: &[ClientResponse],
    kind: RequestKind,
    from: Instant,
    until: Instant,
    longest_delay: Duration,
) -> Vec<Duration> {
    let results = responses.iter().filter(|response| response.kind == kind);
    let mut outages = Vec::new();
    let mut last_success = from;
    let mut failed = false;

    for (at, succeeded) in results
        .map(|response| (response.at, response.error.is_none()))
        .chain([(until, true)])
    {
        if succeeded {
            let gap = at - last_success;
            if failed || gap > longest_delay {
                outages.push(gap.saturating_sub(kind.period()));
            }
            last_success = at;
        }
        failed = !succeeded;
    }
    outages
}

#[test]
fn failures_long_delays_and_an_open_end_are_outages() {
    let start = Instant::now();
    let results = [
        (100, true),
        (200, false),
        (300, true),
        (700, true),
        (1700, true),
    ];
    let responses = results.map(|(millis, succeeded)| ClientResponse {
        kind: RequestKind::Page,
        name: String::new(),
        at: start + Duration::from_millis(millis),
        error: (!succeeded).then(String::new),
    });

    let found = outages(
        &responses,
        RequestKind::Page,
        start,
        start + Duration::from_secs(5),
        LONGEST_DELAY,
    );
    assert_eq!(found, [100, 900, 3200].map(Duration::from_millis));
}
