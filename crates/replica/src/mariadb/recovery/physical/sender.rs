//! The primary's side of a physical copy.
//!
//! At its end, `mariadb-backup` blocks DDL and then commits while it writes the last files. Clients
//! must not wait for the standby then, so its output is queued in memory while they do. If that does
//! not free them, the copy is cancelled.

use super::channel::{self, HANDSHAKE_TIMEOUT, Sending};
use super::{BACKUP, CHUNK_BYTES, EXACT_LOCK, OFFER_LOCK, REQUEST_LOCK};
use crate::command::{self, ExternalProgram, PipedProgram};
use crate::error::SystemError;
use crate::files;
use crate::mariadb::error::{Error, Result};
use crate::mariadb::finding::MariaFinding;
use crate::mariadb::gtid::GtidState;
use crate::mariadb::instance::{MariaInstance, RuntimeFlag, STORE, runtime_file};
use crate::mariadb::password::Passwords;
use crate::mariadb::peer;
use crate::mariadb::session::{MariaSession, QUERY_TIMEOUT};
use std::io::{self, PipeReader, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// The name of the driver action that waits for requests.
pub const JOB: &str = "send-copies";
const JOB_LOCK: &str = "copy.lock";
/// The runtime file with the cause of the last failure.
const FAILURE: &str = "copy.error";
const FAILURE_SHOWN: Duration = Duration::from_secs(86_400);
const REQUEST_POLL: Duration = Duration::from_millis(200);
const CLIENT_POLL: Duration = Duration::from_millis(50);
/// How long the backup's locks may hold clients up.
const LOCK_LIMIT: Duration = Duration::from_secs(5);
/// A standby that takes no data for this long is given up.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of the queue: usually, and once a client has waited.
const QUEUE_BYTES: usize = 8 << 20;
const URGENT_QUEUE_BYTES: usize = 128 << 20;
const WAITING_CLIENTS: &str = "COUNT(*) FROM information_schema.processlist
    WHERE state = 'Waiting for backup lock' AND user <> 'mysql' AND COALESCE(info, '') NOT LIKE 'BACKUP STAGE%'";

/// Starts the job, unless it runs or no copy can be needed. Reports a recent failure.
pub fn offer() -> Result<Option<MariaFinding>> {
    if super::is_installed() && !RuntimeFlag::InSync.is_set()? {
        match files::lock(&runtime_file(JOB_LOCK)).map(drop) {
            Ok(()) => command::in_background(&["mariadb", JOB])?,
            Err(SystemError::Locked) => {}
            Err(error) => return Err(error.into()),
        }
    }

    let failure = runtime_file(FAILURE);
    if !files::is_newer_than(&failure, FAILURE_SHOWN) {
        return Ok(None);
    }
    Ok(files::read_optional_text(failure)?.map(MariaFinding::CopyFailed))
}

/// Answers requests until the replica is in sync, or the server ends.
pub fn serve(instance: &MariaInstance) -> Result<()> {
    let _lock = files::lock(&runtime_file(JOB_LOCK))?;
    let mut session = MariaSession::by_loopback(instance, QUERY_TIMEOUT)?;
    session.execute(&format!("DO GET_LOCK({OFFER_LOCK}, 0)"))?;

    let requester = format!("id = IS_USED_LOCK({REQUEST_LOCK}) AND user = 'systole'");
    while !RuntimeFlag::InSync.is_set()? {
        if let Some(host) = peer::client_host(&mut session, &requester)?
            && gets_exact_position(&mut session)?
        {
            match send(instance, &mut session, &host) {
                Ok(()) => files::remove(&runtime_file(FAILURE))?,
                Err(error) => files::write(&runtime_file(FAILURE), error.to_string(), 0o600)?,
            }
        }
        thread::sleep(REQUEST_POLL);
    }
    Ok(())
}

/// Returns false if the standby would repeat transactions after its copy. Without an answer, it takes a dump.
fn gets_exact_position(session: &mut MariaSession) -> Result<bool> {
    if session.value::<u8>(&format!("IS_FREE_LOCK({EXACT_LOCK})"))? == 0 {
        return Ok(true);
    }
    // In this order, a commit between the two queries does no harm.
    let logged: GtidState = session.value("@@gtid_binlog_pos")?;
    let recorded: GtidState = session.value("@@gtid_current_pos")?;
    Ok(logged
        .ends()
        .all(|end| recorded.sequence(end.domain) >= end.sequence))
}

fn connect(host: &str, port: u16, password: &str) -> io::Result<Sending> {
    let mut socket = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in (host, port).to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT));
    }

    let socket = socket?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    channel::connect(socket, password)
}

fn start_backup(instance: &MariaInstance) -> Result<(PipedProgram, PipeReader)> {
    Ok(ExternalProgram::unprivileged(BACKUP)
        .args([
            "--no-defaults",
            "--backup",
            "--stream=mbstream",
            "--user=mysql",
            "--skip-ssl",
        ])
        // It waits for this interval under its lock, and opens every table at once.
        .args(["--log-copy-interval=50", "--open-files-limit=1048576"])
        .arg(format!("--databases-exclude=lost+found {STORE}"))
        .arg("--target-dir")
        .arg(runtime_file("backup"))
        .arg("--socket")
        .arg(&instance.socket)
        .with_output_pipe()?)
}

fn send(instance: &MariaInstance, session: &mut MariaSession, host: &str) -> Result<()> {
    let mut stream =
        connect(host, instance.port, Passwords::read()?.current()).map_err(Error::Transfer)?;
    let socket = stream.sock.try_clone().map_err(Error::Transfer)?;
    let (backup, output) = start_backup(instance)?;
    let queue = Queue {
        bytes: AtomicUsize::new(0),
        limit: AtomicUsize::new(QUEUE_BYTES),
    };

    let (backed_up, sent) = thread::scope(|scope| {
        let transfer = scope.spawn(|| queue.transfer(output, &mut stream));
        let backed_up = supervise(backup, session, &queue);
        if backed_up.is_err() && !transfer.is_finished() {
            // This only unblocks the thread, whose error is then of no interest.
            let _ = socket.shutdown(Shutdown::Both);
            return (backed_up, Ok(()));
        }
        (backed_up, joined(transfer))
    });
    sent.map_err(Error::Transfer)?;
    backed_up?;

    stream.conn.send_close_notify();
    stream.flush().map_err(Error::Transfer)
}

/// Waits for the backup. An early return kills it, which releases its locks.
fn supervise(mut backup: PipedProgram, session: &mut MariaSession, queue: &Queue) -> Result<()> {
    let mut last_free = Instant::now();
    while backup.is_running()? {
        if session.value::<u64>(WAITING_CLIENTS)? == 0 {
            last_free = Instant::now();
        } else if last_free.elapsed() < LOCK_LIMIT {
            queue.limit.store(URGENT_QUEUE_BYTES, Relaxed);
        } else {
            return Err(Error::CopyBlocksClients(LOCK_LIMIT));
        }
        thread::sleep(CLIENT_POLL);
    }
    Ok(backup.finish()?)
}

fn joined(thread: thread::ScopedJoinHandle<'_, io::Result<()>>) -> io::Result<()> {
    thread
        .join()
        .unwrap_or_else(|_| Err(io::Error::other("a thread has panicked")))
}

/// The backup's output that is not yet sent.
struct Queue {
    bytes: AtomicUsize,
    limit: AtomicUsize,
}

impl Queue {
    fn transfer(&self, mut output: impl Read, stream: &mut (impl Write + Send)) -> io::Result<()> {
        thread::scope(|scope| {
            let (sender, chunks) = mpsc::channel::<Vec<u8>>();
            let writer = scope.spawn(move || {
                for chunk in chunks {
                    stream.write_all(&chunk)?;
                    self.bytes.fetch_sub(chunk.len(), Relaxed);
                }
                Ok(())
            });

            while !writer.is_finished() {
                if self.bytes.load(Relaxed) >= self.limit.load(Relaxed) {
                    thread::sleep(Duration::from_millis(5));
                    continue;
                }

                let mut chunk = Vec::with_capacity(CHUNK_BYTES);
                let length = output
                    .by_ref()
                    .take(CHUNK_BYTES as u64)
                    .read_to_end(&mut chunk)?;
                self.bytes.fetch_add(length, Relaxed);
                if length == 0 || sender.send(chunk).is_err() {
                    break;
                }
            }
            drop(sender);
            joined(writer)
        })
    }
}
