//! The control socket: JSON lines on a Unix stream in the run directory. A request is `{"ask":..}`, an answer
//! `{"age_ms":..,"answer":..}`. Here is who may connect and how many; not one connection's life (connection),
//! nor the answers (heart gives them).

mod connection;
#[cfg(test)]
mod tests;

use super::asks::{Known, Request};
use super::comparing::Comparing;
use super::decisions::Decisions;
use super::fence::Tested;
use super::found::Picture;
use super::keys::Proves;
use super::notices::Ways;
use super::page::Serving;
use super::readiness::Readiness;
use super::work::Report;
use crate::bridge::Level;
use crate::protocol::Reply;
use crate::protocol::{Finding, FindingKind};
use crate::socket::{self, READERS};
use connection::Desk;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use systole_core::level::Safeguards;
use systole_core::{Answer, NodeName};
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::sync::{Semaphore, watch};

/// Connections at once; the next one is told so and closed.
const CONNECTIONS: usize = 64;
/// Between two tries to open the socket.
const AGAIN: Duration = Duration::from_secs(5);

/// What hands itself knows and tells with each status of heart.
#[derive(Debug, Clone)]
pub struct Beside {
    /// What frames prove.
    pub proves: Option<Arc<Proves>>,
    pub found: watch::Receiver<Picture>,
    pub fences: Tested,
    pub readiness: Option<Readiness>,
    /// For `systole diff`.
    pub comparing: Option<Arc<Comparing>>,
    /// For `systole drill`.
    pub ways: Option<Ways>,
    /// For `systole why`.
    pub decisions: Option<Arc<Decisions>>,
    /// For the protection level.
    pub safeguards: Option<Arc<Safeguards>>,
    /// By which words people call a group, and its key.
    pub called: Arc<BTreeMap<String, String>>,
    /// By key, the name that a group was given.
    pub names: Arc<BTreeMap<String, String>>,
    /// By key, the services of a group.
    pub services: Arc<BTreeMap<String, Vec<String>>>,
    /// All nodes, so that a short name will do.
    pub nodes: Arc<[NodeName]>,
    /// What browsers must know is read anew with the keys.
    pub page: Option<Arc<Serving>>,
}

impl Beside {
    fn nothing() -> Beside {
        Beside {
            proves: None,
            found: watch::Sender::new(Picture::default()).subscribe(),
            fences: Tested::default(),
            readiness: None,
            comparing: None,
            ways: None,
            decisions: None,
            safeguards: None,
            called: Arc::default(),
            names: Arc::default(),
            services: Arc::default(),
            nodes: Arc::new([]),
            page: None,
        }
    }
}

/// Where the socket lies.
pub fn path(run_dir: &Path) -> PathBuf {
    run_dir.join("control")
}

/// Serves until dropped. A socket that cannot be opened is reported once and tried again; the node goes on without.
pub async fn serve(
    run_dir: PathBuf,
    requests: Sender<Request>,
    known: watch::Receiver<Known>,
    notes: UnboundedSender<Report>,
    beside: Beside,
) {
    let about = FindingKind::ControlSocket;
    let listener = loop {
        match socket::bind(&path(&run_dir), READERS).await {
            Ok(listener) => break listener,
            Err(error) => {
                let text = format!("Cannot open the control socket, so `systole status` will not work: {error}");
                let _ = notes.send(Report::Found(Finding::new(about, text)));
            }
        }
        tokio::time::sleep(AGAIN).await;
    };
    let _ = notes.send(Report::Mended(about.into()));
    accept(listener, Desk::new(requests, known).with(beside), notes).await;
}

async fn accept(listener: UnixListener, desk: Desk, notes: UnboundedSender<Report>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        match listener.accept().await {
            Ok((stream, _)) => match places.clone().try_acquire_owned() {
                Ok(place) => {
                    let desk = desk.clone();
                    tokio::spawn(async move {
                        // A connection that fails concerns its client only, who sees it close.
                        let _ = connection::serve(stream, desk).await;
                        drop(place);
                    });
                }
                Err(_) => turn_away(stream).await,
            },
            Err(error) => {
                let text = format!("Cannot accept a connection on the control socket: {error}");
                let _ = notes.send(Report::Note { level: Level::Warn, text });
                // Out of file descriptors, most likely: do not spin.
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    }
}

async fn turn_away(mut stream: UnixStream) {
    let why = format!("the control socket already has {CONNECTIONS} connections; close some and try again");
    let reply = Reply { age_ms: 0, answer: Answer::Refused { why } };
    if let Ok(mut line) = serde_json::to_vec(&reply) {
        line.push(b'\n');
        // A fresh socket has room for this; if it has not, closing says enough.
        let _ = tokio::time::timeout(Duration::from_millis(10), stream.write_all(&line)).await;
    }
}
