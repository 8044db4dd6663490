//! The process behind `systole web`: connections, the one asker of the daemon, and the stream of pictures.
//! Not here: what is answered (answer).

use super::access::Access;
use super::answer::{self, Reply};
use super::cache::Cache;
use super::picture;
use crate::ctl::status::Seen;
use crate::paths::Paths;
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
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::task::JoinSet;

/// Open connections: pages that somebody looks at, and some scrapes. The next ones wait.
const CONNECTIONS: usize = 1024;
/// Questions to the daemon at once, which has 64 places for everybody.
const QUESTIONS: usize = 4;
/// A client that does not finish its request in this time is dropped.
const PATIENCE: Duration = Duration::from_secs(10);
/// How often the daemon is asked while a stream of events is open.
const LOOK: Duration = Duration::from_millis(500);
/// A stream gets a picture at least this often.
const SIGN_OF_LIFE: Duration = Duration::from_secs(10);
/// Between two streams that are told the same news.
const APART: Duration = Duration::from_millis(1);

/// What all connections share.
#[derive(Debug)]
pub struct Server {
    pub access: Access,
    paths: Paths,
    places: Vec<SocketAddr>,
    cache: Mutex<Cache>,
    questions: Semaphore,
    /// The newest picture as it is sent to streams; nothing before the first.
    pictures: watch::Sender<Arc<str>>,
    pub turns: Arc<Turns>,
}

/// Streams are told one after the other: hundreds in the same moment would keep the kernel from the beats of this machine.
#[derive(Debug, Default)]
pub struct Turns(Mutex<()>);

impl Turns {
    /// Waits for the next one.
    pub async fn next(&self) {
        let _mine = self.0.lock().await;
        tokio::time::sleep(APART).await;
    }
}

/// Serves until a signal ends it. Of the addresses that the files of the pair name one is the other node's, and one may move
/// with a service: `anywhere` takes them also while they are not here.
///
/// # Errors
/// An address cannot be had.
pub fn run(places: &[SocketAddr], anywhere: bool, access: Access, paths: Paths) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| error.to_string())?.block_on(async {
        let mut listeners = Vec::new();
        for place in places {
            let listener = listen(*place, anywhere).map_err(|error| format!("{place}: {error}"))?;
            let at = listener.local_addr().map_err(|error| error.to_string())?;
            println!("systole web: http://{at}/");
            listeners.push(listener);
        }
        let mut terminate = signal(SignalKind::terminate()).map_err(|error| error.to_string())?;
        tokio::select! {
            () = serve_on(listeners, Server::new(access, paths, places)) => {}
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
        Ok(())
    })
}

fn listen(place: SocketAddr, anywhere: bool) -> io::Result<TcpListener> {
    let socket = if place.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // The port of one that has just ended can be had at once.
    socket.set_reuseaddr(true)?;
    match place {
        SocketAddr::V4(_) => set_ip_freebind(&socket, anywhere)?,
        SocketAddr::V6(_) => set_ipv6_freebind(&socket, anywhere)?,
    }
    socket.bind(place)?;
    socket.listen(1024)
}

/// Answers on these sockets and watches the daemon for them, until dropped.
pub async fn serve_on(listeners: Vec<TcpListener>, server: Server) {
    let (server, places) = (Arc::new(server), Arc::new(Semaphore::new(CONNECTIONS)));
    let mut all = JoinSet::new();
    for listener in listeners {
        all.spawn(accept(listener, Arc::clone(&server), Arc::clone(&places)));
    }
    server.watch().await;
}

async fn accept(listener: TcpListener, server: Arc<Server>, places: Arc<Semaphore>) {
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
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

async fn serve(stream: TcpStream, server: Arc<Server>) {
    let answering = service_fn(move |request| {
        let server = Arc::clone(&server);
        async move { Ok::<Reply, Infallible>(answer::answer(&server, &request).await) }
    });
    let mut connection = http1::Builder::new();
    connection.timer(TokioTimer::new()).header_read_timeout(PATIENCE).max_buf_size(16 * 1024);
    // A connection that fails concerns its client only, who sees it close.
    drop(connection.serve_connection(TokioIo::new(stream), answering).await);
}

impl Server {
    pub fn new(access: Access, paths: Paths, places: &[SocketAddr]) -> Server {
        let (questions, pictures) = (Semaphore::new(QUESTIONS), watch::Sender::new("".into()));
        Server {
            access,
            paths,
            places: places.to_vec(),
            cache: Mutex::default(),
            questions,
            pictures,
            turns: Arc::default(),
        }
    }

    /// The picture of this moment.
    ///
    /// # Errors
    /// Why there is none.
    pub async fn ask(&self) -> Result<Seen, String> {
        let asked = async {
            let place = self.questions.acquire().await.map_err(|error| error.to_string())?;
            let paths = self.paths.clone();
            let seen = tokio::task::spawn_blocking(move || picture::ask(&paths)).await;
            drop(place);
            seen.map_err(|error| error.to_string())?
        };
        tokio::time::timeout(2 * LOOK, asked).await.unwrap_or_else(|_| Err("the daemon does not answer".into()))
    }

    /// What the page draws.
    pub async fn view(&self) -> Bytes {
        let mut cache = self.cache.lock().await;
        match cache.fresh() {
            Some(view) => view,
            None => cache.renew(self.ask().await, &self.paths, &self.places).await,
        }
    }

    /// Each new picture, the present one first.
    pub fn pictures(&self) -> watch::Receiver<Arc<str>> {
        let mut pictures = self.pictures.subscribe();
        pictures.mark_changed();
        pictures
    }

    /// Asks for all streams together, and only while there is one. Times that merely go on are no news.
    async fn watch(self: Arc<Self>) {
        let (mut known, mut said) = (Value::Null, tokio::time::Instant::now());
        loop {
            if self.pictures.receiver_count() == 0 {
                // The next stream shall not begin with an old picture.
                self.pictures.send_replace("".into());
                known = Value::Null;
            } else {
                let picture = match self.ask().await {
                    Ok(seen) => picture::object(&seen),
                    Err(why) => {
                        serde_json::json!({ "verdict": "no daemon", "exit": crate::exit::NO_DAEMON, "why": why })
                    }
                };
                let lasting = picture::lasting(&picture);
                if lasting != known || said.elapsed() >= SIGN_OF_LIFE {
                    (known, said) = (lasting, tokio::time::Instant::now());
                    self.pictures.send_replace(picture.to_string().into());
                }
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}
