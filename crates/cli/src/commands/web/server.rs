//! The server of `systole web`: accepts connections, queries the daemon, and feeds the event
//! streams.

use super::access::AccessPolicy;
use super::cache::ViewCache;
use super::owner;
use super::routes::{self, HttpResponse};
use super::snapshot::{self, StatusError};
use crate::commands::client::{ControlClient, OwnerPolled};
use crate::commands::status::StatusReport;
use anyhow::Context;
use hyper::body::Bytes;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::net::sockopt::{set_ip_freebind, set_ipv6_freebind};
use serde_json::Value;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::task::Locked;
use systole_host::paths::Paths;
use systole_host::state::restart::KeptGroups;
use systole_sys::notify::{SystemdMessage, SystemdNotifier};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::task::JoinSet;

/// The limit on open connections. Further clients wait.
const CONNECTIONS: usize = 1024;
/// The limit on concurrent requests to the daemon, which accepts 64 connections from all its
/// clients together.
const DAEMON_REQUESTS: usize = 4;
/// A client that does not finish its request in this time is dropped.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The polling interval while an event stream is open.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// An event stream receives a snapshot at least this often.
const MAX_SNAPSHOT_INTERVAL: Duration = Duration::from_secs(10);
/// The delay between sending an update to one stream and to the next.
const STREAM_SPACING: Duration = Duration::from_millis(1);

/// The state shared by all connections.
#[derive(Debug)]
pub struct WebServer {
    pub access: AccessPolicy,
    paths: Paths,
    listen_addresses: Vec<SocketAddr>,
    cache: Mutex<ViewCache>,
    request_permits: Semaphore,
    /// The status of the last request for `/owner`, which names the groups during a restart.
    owner_status: Locked<Option<StatusReport>>,
    /// The latest snapshot for event streams; empty until the first poll.
    snapshots: watch::Sender<Arc<str>>,
    pub pacer: Arc<StreamPacer>,
}

/// Spaces out writes to event streams. Hundreds of writes at once could delay this node's
/// heartbeats in the kernel.
#[derive(Debug, Default)]
pub struct StreamPacer(Mutex<()>);

impl StreamPacer {
    /// Waits until the calling event stream may write, which is `STREAM_SPACING` after the previous
    /// one.
    pub async fn next(&self) {
        let _mine = self.0.lock().await;
        tokio::time::sleep(STREAM_SPACING).await;
    }
}

/// Serves until SIGTERM or SIGINT. `anywhere` allows binding to addresses that this node does not
/// have, because the shared configuration may list the peer's address or a service address.
///
/// # Errors
/// Fails if an address cannot be bound.
pub fn run(
    places: &[SocketAddr],
    anywhere: bool,
    access: AccessPolicy,
    paths: Paths,
) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime?.block_on(async {
        let mut listeners = Vec::new();
        for place in places {
            let listener =
                listen(*place, anywhere).with_context(|| format!("cannot listen on {place}"))?;
            let at = listener.local_addr()?;
            println!("systole web: http://{at}/");
            listeners.push(listener);
        }
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            () = serve_on(listeners, WebServer::new(access, paths, places)) => {}
            never = feed_watchdog() => match never {},
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
        Ok(())
    })
}

/// Lets systemd restart a server that hangs, because a load balancer then sends no clients here.
async fn feed_watchdog() -> Infallible {
    if let Ok(Some(systemd)) = SystemdNotifier::from_environment()
        && let Some(timeout) = SystemdNotifier::watchdog()
    {
        loop {
            // A message that a busy systemd does not take is made up for by the next.
            let _ = systemd.send(&[SystemdMessage::Watchdog]);
            tokio::time::sleep(timeout / 4).await;
        }
    }
    std::future::pending().await
}

fn listen(place: SocketAddr, anywhere: bool) -> io::Result<TcpListener> {
    let socket = if place.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    // Allow an immediate restart on the same port.
    socket.set_reuseaddr(true)?;
    match place {
        SocketAddr::V4(_) => set_ip_freebind(&socket, anywhere)?,
        SocketAddr::V6(_) => set_ipv6_freebind(&socket, anywhere)?,
    }
    socket.bind(place)?;
    socket.listen(1024)
}

/// Serves these sockets and polls the daemon until the future is dropped.
pub async fn serve_on(listeners: Vec<TcpListener>, server: WebServer) {
    let server = Arc::new(server);
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    let mut all = JoinSet::new();
    for listener in listeners {
        all.spawn(accept(listener, Arc::clone(&server), Arc::clone(&places)));
    }
    server.watch().await;
}

async fn accept(listener: TcpListener, server: Arc<WebServer>, places: Arc<Semaphore>) {
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else {
            return;
        };
        match listener.accept().await {
            Ok((stream, _)) => {
                let server = Arc::clone(&server);
                tokio::spawn(async move {
                    serve(stream, server).await;
                    drop(place);
                });
            }
            // Out of file descriptors, most likely: do not spin.
            Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
}

async fn serve(stream: TcpStream, server: Arc<WebServer>) {
    let answering = service_fn(move |request| {
        let server = Arc::clone(&server);
        async move { Ok::<HttpResponse, Infallible>(routes::answer(&server, &request).await) }
    });
    let mut connection = http1::Builder::new();
    connection
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIMEOUT)
        .max_buf_size(16 * 1024);
    // A connection error only affects that client.
    drop(
        connection
            .serve_connection(TokioIo::new(stream), answering)
            .await,
    );
}

impl WebServer {
    /// Creates the shared state of a server that listens on `places`.
    pub fn new(access: AccessPolicy, paths: Paths, places: &[SocketAddr]) -> WebServer {
        let request_permits = Semaphore::new(DAEMON_REQUESTS);
        let snapshots = watch::Sender::new("".into());
        WebServer {
            access,
            paths,
            listen_addresses: places.to_vec(),
            cache: Mutex::default(),
            request_permits,
            owner_status: Locked::default(),
            snapshots,
            pacer: Arc::default(),
        }
    }

    /// Fetches the current status.
    ///
    /// # Errors
    /// Fails if the daemon does not respond in time.
    pub async fn fetch_status(&self) -> Result<StatusReport, StatusError> {
        let asked = async {
            let place = self
                .request_permits
                .acquire()
                .await
                .map_err(|_| StatusError::Aborted)?;
            let paths = self.paths.clone();
            let status_report = tokio::task::spawn_blocking(move || snapshot::fetch(&paths)).await;
            drop(place);
            status_report.map_err(|_| StatusError::Aborted)?
        };
        tokio::time::timeout(snapshot::WITHIN, asked)
            .await
            .unwrap_or(Err(StatusError::Timeout))
    }

    /// Returns the positive answer for `/owner`, if a restarting daemon has left the group running.
    pub fn owner_during_restart(&self, query: &str) -> Option<String> {
        let kept = KeptGroups::read(&self.paths.run_dir).ok()?.running();
        owner::during_restart(&kept, self.owner_status.lock().as_ref(), query)
    }

    /// Tells the daemon of a request for `/owner`, which is the evidence for `route=balancer`.
    pub fn report_owner_poll(self: &Arc<Self>, status_report: &StatusReport) {
        *self.owner_status.lock() = Some(status_report.clone());
        if status_report
            .notes
            .as_ref()
            .is_none_or(|notes| notes.routes.is_empty())
        {
            return;
        }
        let server = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            // The daemon itself reports missing polls.
            if let Ok(_permit) = server.request_permits.try_acquire() {
                let _ = ControlClient::of(&server.paths).request(OwnerPolled);
            }
        });
    }

    /// Returns the JSON that the page renders.
    pub async fn view(&self) -> Bytes {
        let mut cache = self.cache.lock().await;
        match cache.fresh() {
            Some(view) => view,
            None => {
                cache
                    .renew(
                        self.fetch_status().await,
                        &self.paths,
                        &self.listen_addresses,
                    )
                    .await
            }
        }
    }

    /// Subscribes to snapshots, starting with the current one.
    pub fn snapshots(&self) -> watch::Receiver<Arc<str>> {
        let mut snapshots = self.snapshots.subscribe();
        snapshots.mark_changed();
        snapshots
    }

    /// Polls the daemon on behalf of all event streams, and only while one is open. A status in
    /// which only elapsed times have changed does not trigger an update.
    async fn watch(self: Arc<Self>) {
        let mut known = Value::Null;
        let mut sent_at = tokio::time::Instant::now();
        loop {
            if self.snapshots.receiver_count() == 0 {
                // The next stream must not start with a stale snapshot.
                self.snapshots.send_replace("".into());
                known = Value::Null;
            } else {
                let snapshot = match self.fetch_status().await {
                    Ok(status_report) => snapshot::object(&status_report),
                    Err(why) => {
                        serde_json::json!({ "verdict": "no daemon", "exit": systole_protocol::exit::NO_DAEMON, "why": why.to_string() })
                    }
                };
                let lasting = snapshot::without_ages(&snapshot);
                if lasting != known || sent_at.elapsed() >= MAX_SNAPSHOT_INTERVAL {
                    known = lasting;
                    sent_at = tokio::time::Instant::now();
                    self.snapshots.send_replace(snapshot.to_string().into());
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
