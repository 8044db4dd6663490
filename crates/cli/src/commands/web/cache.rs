//! Caches the status page's content for all browsers, so that the load on the daemon and its peer
//! does not grow with the number of open pages.

use super::node_links::{self, NodePageLink};
use super::{snapshot, view};
use crate::commands::client::{ControlClient, History};
use crate::commands::inspect::history::NodeHistories;
use crate::commands::status::StatusReport;
use hyper::body::Bytes;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;
use systole_host::paths::Paths;
use systole_protocol::NodeHistory;
use systole_types::NodeName;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout};

/// How long the cached content of the status page is reused.
const FRESH: Duration = Duration::from_millis(250);
/// The minimum and maximum refresh intervals of data that is slow to fetch, such as the history.
/// The peer rate-limits history requests.
const SOONEST: Duration = Duration::from_secs(5);
const LATEST: Duration = Duration::from_secs(30);
/// How long a page update waits for a background fetch before it uses the previous value.
const GRACE: Duration = Duration::from_millis(50);

/// The latest content of the status page, and those of its inputs that are fetched in the
/// background.
#[derive(Debug, Default)]
pub struct ViewCache {
    view: Option<(Instant, Bytes)>,
    histories: BackgroundValue<NodeHistories>,
    others: BackgroundValue<Vec<NodePageLink>>,
}

impl ViewCache {
    /// Returns the cached view if it is recent enough.
    pub fn fresh(&self) -> Option<Bytes> {
        self.view
            .as_ref()
            .filter(|(made, _)| made.elapsed() < FRESH)
            .map(|(_, view)| view.clone())
    }

    /// Builds and caches the view for a new status.
    pub async fn renew(
        &mut self,
        status_report: Result<StatusReport, snapshot::StatusError>,
        paths: &Paths,
        listen_addresses: &[SocketAddr],
    ) -> Bytes {
        let view = match status_report {
            Ok(status_report) => {
                let paths = paths.clone();
                let listen_addresses = listen_addresses.to_vec();
                let node = status_report.status.node.clone();
                let copy = status_report.clone();
                let state = snapshot::without_ages(&snapshot::object(&status_report));
                self.histories
                    .renew(state, move || fetch_histories(&paths, node))
                    .await;
                self.others
                    .renew(Value::Null, move || {
                        node_links::find(&listen_addresses, &copy)
                    })
                    .await;
                view::of(&status_report, &self.histories.value)
            }
            Err(why) => view::without_daemon(why.to_string()),
        };
        let view = Bytes::from(
            json!(view::PageView {
                others: self.others.value.clone(),
                ..view
            })
            .to_string(),
        );
        self.view = Some((Instant::now(), view.clone()));
        view
    }
}

/// Requests the history. After a failure, the page says why the events of this node are missing.
fn fetch_histories(paths: &Paths, node: NodeName) -> NodeHistories {
    match ControlClient::of(paths).request(History) {
        Ok(histories) => histories,
        Err(error) => {
            let why = error.to_string();
            NodeHistories::from([(node, NodeHistory::Unknown { why })])
        }
    }
}

/// A value that is fetched in the background.
#[derive(Debug, Default)]
struct BackgroundValue<T> {
    value: T,
    /// The time of the last fetch, and the cluster state at that time.
    last_fetch: Option<(Instant, Value)>,
    fetching: Option<JoinHandle<T>>,
}

impl<T: Send + 'static> BackgroundValue<T> {
    async fn renew(&mut self, state: Value, fetch: impl FnOnce() -> T + Send + 'static) {
        let due = |(at, then): &(Instant, Value)| {
            at.elapsed() >= if *then == state { LATEST } else { SOONEST }
        };
        if self.fetching.is_none() && self.last_fetch.as_ref().is_none_or(due) {
            self.last_fetch = Some((Instant::now(), state));
            self.fetching = Some(spawn_blocking(fetch));
        }
        if let Some(fetching) = &mut self.fetching
            && let Ok(fetched) = timeout(GRACE, fetching).await
        {
            // A task that panicked has printed its error. Keep the previous value.
            if let Ok(value) = fetched {
                self.value = value;
            }
            self.fetching = None;
        }
    }
}

#[cfg(test)]
#[test]
fn failed_request_is_not_an_empty_history() -> anyhow::Result<()> {
    let empty = tempfile::tempdir()?;
    let paths = Paths {
        config_dir: Some(empty.path().into()),
        state_dir: empty.path().into(),
        run_dir: empty.path().into(),
    };

    let histories = fetch_histories(&paths, NodeName::new("alpha")?);
    let remarks: String = crate::commands::inspect::history::remarks(&histories).collect();
    assert!(remarks.contains("the events of alpha are missing"));
    Ok(())
}
