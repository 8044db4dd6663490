//! The control socket: JSON lines on a Unix stream in the run directory. A request is `{"ask":..}`,
//! and a response is `{"age_ms":..,"answer":..}`. This file accepts connections; connection.rs
//! serves them.

pub mod apply;
pub mod compare;
mod connection;
pub mod decisions;
pub mod drill;
pub mod keys;
pub mod reload;
mod report;
pub mod socket;
#[cfg(test)]
mod tests;

use crate::checks::data_figures::DataFigures;
use crate::control::compare::PeerExchange;
use crate::control::decisions::DecisionLog;
use crate::control::keys::KeyReloader;
use crate::control::socket::READERS;
use crate::notify::Recipients;
use crate::observe::Readiness;
use crate::runner::ChangeTracker;
use crate::shared_observer::SharedObserver;
use crate::web_unit::StatusPageUnit;
use connection::ConnectionContext;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use systole_config::Configuration;
use systole_drivers::fence::FenceHealth;
use systole_drivers::reports::TaskReport;
use systole_drivers::requests::{CachedStatus, HeartRequest};
use systole_protocol::bridge::LogLevel;
use systole_protocol::incident::IncidentLog;
use systole_protocol::{ControlReply, FindingKind};
use systole_types::ClusterResponse;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::sync::{Semaphore, watch};

/// The limit on concurrent connections. Further clients get an error. Read-only users have a limit
/// of their own, so that they cannot lock root out.
pub(crate) const CONNECTIONS: usize = 64;
/// The delay between attempts to open the socket.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The daemon state from which requests on the control socket are answered.
#[derive(Debug, Clone)]
pub struct ControlContext {
    /// How heartbeats are authenticated.
    pub key_reloader: Option<Arc<KeyReloader>>,
    pub observer: Option<SharedObserver>,
    pub fences: FenceHealth,
    pub data_figures: DataFigures,
    pub readiness: Option<Readiness>,
    /// Fetches the peers' configuration, for `systole diff`.
    pub peer_exchange: Option<Arc<PeerExchange>>,
    /// For `systole apply`.
    pub apply: Option<Arc<apply::ApplyRelay>>,
    /// For `systole apply` and `systole reload`.
    pub changes: Option<ChangeTracker>,
    pub reloader: Option<Arc<reload::Reloader>>,
    /// For `systole drill`.
    pub recipients: Option<Recipients>,
    pub incidents: Option<watch::Receiver<IncidentLog>>,
    /// The recent decisions about each group, for `systole why`.
    pub decisions: Option<Arc<DecisionLog>>,
    /// For the names of groups, services and nodes, and for the protection level.
    pub configuration: Option<watch::Receiver<Arc<Configuration>>>,
    /// The status page, whose token is reloaded together with the keys.
    pub page: Option<Arc<StatusPageUnit>>,
}

impl ControlContext {
    /// Returns the configuration that is in use at this moment.
    fn configuration(&self) -> Option<Arc<Configuration>> {
        Some(Arc::clone(&self.configuration.as_ref()?.borrow()))
    }

    fn empty() -> ControlContext {
        ControlContext {
            key_reloader: None,
            observer: None,
            fences: FenceHealth::default(),
            data_figures: DataFigures::default(),
            readiness: None,
            apply: None,
            changes: None,
            reloader: None,
            peer_exchange: None,
            recipients: None,
            incidents: None,
            decisions: None,
            configuration: None,
            page: None,
        }
    }
}

/// Returns the path of the control socket.
pub fn path(run_dir: &Path) -> PathBuf {
    run_dir.join("control")
}

/// Serves until dropped. If the socket cannot be opened, reports that and retries while the node
/// keeps running.
pub async fn serve(
    run_dir: PathBuf,
    requests: Sender<HeartRequest>,
    cached_status: watch::Receiver<CachedStatus>,
    reports: UnboundedSender<TaskReport>,
    control: ControlContext,
) {
    let about = FindingKind::ControlSocket;
    let listener = loop {
        match socket::bind(&path(&run_dir), READERS).await {
            Ok(listener) => break listener,
            Err(error) => {
                let text = format!(
                    "Cannot open the control socket, so `systole status` will not work: {error}. Failover is not \
                     affected, and the daemon keeps trying"
                );
                let _ = reports.send(TaskReport::problem(about, Some(text)));
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    };
    let _ = reports.send(TaskReport::problem(about, None));
    accept(
        listener,
        ConnectionContext::new(requests, cached_status).with(control),
        reports,
    )
    .await;
}

async fn accept(
    listener: UnixListener,
    context: ConnectionContext,
    reports: UnboundedSender<TaskReport>,
) {
    let [for_root, for_readers] = [CONNECTIONS; 2].map(|limit| Arc::new(Semaphore::new(limit)));
    let permits_for = |stream: &UnixStream| match stream.peer_cred() {
        Ok(peer) if connection::may_act(&peer) => Arc::clone(&for_root),
        _ => Arc::clone(&for_readers),
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => match permits_for(&stream).try_acquire_owned() {
                Ok(permit) => {
                    let context = context.clone();
                    tokio::spawn(async move {
                        // A connection that fails concerns its client only, who sees it close.
                        let _ = connection::serve(stream, context).await;
                        drop(permit);
                    });
                }
                Err(_) => reject(stream).await,
            },
            Err(error) => {
                let text = format!(
                    "Cannot accept a connection on the control socket: {error}. `systole` commands may fail; \
                     failover is not affected."
                );
                let _ = reports.send(TaskReport::Log {
                    level: LogLevel::Warn,
                    text,
                });
                // `accept` most likely failed for lack of file descriptors. Sleep to avoid a busy
                // loop.
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    }
}

async fn reject(mut stream: UnixStream) {
    let why = format!(
        "the control socket already has {CONNECTIONS} connections; close some and try again"
    );
    let reply = ControlReply {
        age_ms: 0,
        answer: ClusterResponse::Refused { why },
    };
    if let Ok(mut line) = serde_json::to_vec(&reply) {
        line.push(b'\n');
        // A new socket has buffer space for this line. Otherwise the client just sees the
        // connection close.
        let _ = tokio::time::timeout(Duration::from_millis(10), stream.write_all(&line)).await;
    }
}
