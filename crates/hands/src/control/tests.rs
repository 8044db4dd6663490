//! Tests the control socket with a real socket and a scripted main loop.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::connection::{self, ConnectionContext};
use super::{CONNECTIONS, ControlContext, accept, socket};
use crate::peer_messages::PeerSender;
use crate::shared_observer::SharedObserver;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use systole_drivers::requests::{CachedStatus, HeartRequest};
use systole_drivers::testing::{LONG, until};
use systole_observer::findings::FindingSource;
use systole_protocol::samples::status;
use systole_protocol::{
    ControlReply, ControlResponse, FindingDetail, PermanentAddress, REQUEST_MAX,
};
use systole_types::{ClusterRequest, ClusterResponse, GroupSelection};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, watch};

const STATUS: &str = "{\"ask\":\"status\"}\n";

struct Server {
    path: PathBuf,
    requests: mpsc::Receiver<HeartRequest>,
    known: watch::Sender<CachedStatus>,
    _dir: tempfile::TempDir,
}

async fn server() -> Server {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("control");
    let listener = socket::bind(&path, "no-such-group").await.unwrap();
    let (sender, requests) = mpsc::channel(64);
    let (known, last) = watch::channel(None);
    tokio::spawn(accept(
        listener,
        ConnectionContext::new(sender, last),
        mpsc::unbounded_channel().0,
    ));
    Server {
        path,
        requests,
        known,
        _dir: dir,
    }
}

async fn connect(path: &Path) -> BufReader<UnixStream> {
    BufReader::new(UnixStream::connect(path).await.unwrap())
}

async fn answer(client: &mut BufReader<UnixStream>) -> ControlReply {
    let mut line = String::new();
    tokio::time::timeout(LONG, client.read_line(&mut line))
        .await
        .unwrap()
        .unwrap();
    serde_json::from_str(&line).unwrap_or_else(|e| panic!("{e}: {line:?}"))
}

fn refusal(reply: ControlReply) -> String {
    match reply.answer {
        ClusterResponse::Refused { why } => why,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_question_reaches_the_loop_and_its_answer_the_client() {
    let mut server = server().await;
    let mut client = connect(&server.path).await;
    client
        .write_all(b"{\"ask\":{\"standby\":{\"which\":\"all\"}}}\n")
        .await
        .unwrap();
    let request = server.requests.recv().await.unwrap();
    assert_eq!(
        request.request,
        ClusterRequest::Standby {
            which: GroupSelection::All
        }
    );
    assert!(
        request
            .who
            .contains(&format!("process {}", std::process::id())),
        "{}",
        request.who
    );
    request
        .reply
        .send(ClusterResponse::Done {
            said: "beta has all".into(),
        })
        .unwrap();
    assert_eq!(
        answer(&mut client).await,
        ControlReply {
            age_ms: 0,
            answer: ClusterResponse::Done {
                said: "beta has all".into()
            }
        }
    );
    client.write_all(STATUS.as_bytes()).await.unwrap();
    let request = server.requests.recv().await.unwrap();
    request
        .reply
        .send(ClusterResponse::Status(Box::new(status())))
        .unwrap();
    assert_eq!(
        answer(&mut client).await.answer,
        ClusterResponse::Status(Box::new(status()))
    );
}

#[tokio::test]
async fn a_status_tells_which_addresses_do_not_expire_now() {
    let (client, service) = UnixStream::pair().unwrap();
    let (sender, mut requests) = mpsc::channel::<HeartRequest>(1);
    let startup = crate::tests::startup_message("/nonexistent".as_ref());
    let peers = PeerSender::of(&startup.configuration.core, mpsc::unbounded_channel().0);
    let observer = SharedObserver::open(&startup, Vec::new(), peers, mpsc::unbounded_channel().0);
    let control = ControlContext {
        observer: Some(observer.clone()),
        ..ControlContext::empty()
    };
    let context = ConnectionContext::new(sender, watch::channel(None).1).with(control);
    tokio::spawn(connection::serve(service, context));
    let mut client = BufReader::new(client);
    let one = PermanentAddress {
        address: "192.0.2.7".parse().unwrap(),
        interface: "eth0".into(),
        why: "refused".into(),
    };
    for now in [vec![], vec![one], vec![]] {
        let details = now.iter().cloned().map(FindingDetail::PermanentAddress);
        observer
            .lock()
            .list_details(FindingSource::Fixed, details.collect());
        client.write_all(STATUS.as_bytes()).await.unwrap();
        requests
            .recv()
            .await
            .unwrap()
            .reply
            .send(ClusterResponse::Status(Box::new(status())))
            .unwrap();
        let mut line = String::new();
        client.read_line(&mut line).await.unwrap();
        assert_eq!(
            serde_json::from_str::<ControlResponse>(&line)
                .unwrap()
                .found
                .by_kind()
                .fixed,
            now
        );
    }
}

#[tokio::test(start_paused = true)]
async fn unresponsive_heart_yields_cached_status_with_its_age() {
    let mut server = server().await;
    let mut client = connect(&server.path).await;
    client.write_all(STATUS.as_bytes()).await.unwrap();
    let unanswered = server.requests.recv().await.unwrap();
    assert!(refusal(answer(&mut client).await).contains("does not answer"));
    let then = Instant::now().checked_sub(Duration::from_secs(7)).unwrap();
    server.known.send_replace(Some((then, Box::new(status()))));
    client.write_all(STATUS.as_bytes()).await.unwrap();
    let reply = answer(&mut client).await;
    assert!(reply.age_ms >= 7000, "{}", reply.age_ms);
    assert_eq!(reply.answer, ClusterResponse::Status(Box::new(status())));
    assert!(
        unanswered.reply.is_closed(),
        "nobody waits for the late answer"
    );
}

#[tokio::test]
async fn nonsense_and_endless_lines_are_refused() {
    let server = server().await;
    let mut client = connect(&server.path).await;
    for nonsense in [
        &b"\n"[..],
        b"{}\n",
        b"\xff\xfe\n",
        b"{\"ask\":\"everything\"}\n",
    ] {
        client.write_all(nonsense).await.unwrap();
        assert!(refusal(answer(&mut client).await).contains("not understood"));
    }
    client
        .write_all(&vec![b' '; REQUEST_MAX + 1])
        .await
        .unwrap();
    assert!(refusal(answer(&mut client).await).contains("at most 65536 bytes"));
    let mut rest = Vec::new();
    let ended = client.read_to_end(&mut rest).await;
    assert!(
        ended.is_err() || rest.is_empty(),
        "the connection is closed after that"
    );
}

#[tokio::test]
async fn excess_connection_is_refused_until_a_slot_is_free() {
    let mut server = server().await;
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS {
        open.push(connect(&server.path).await);
    }
    let mut late = connect(&server.path).await;
    assert!(refusal(answer(&mut late).await).contains("64 connections"));
    drop(open.pop());
    // The slot is free only once the server notices the disconnect, so retry until a client is
    // accepted.
    loop {
        let mut client = connect(&server.path).await;
        // A connection that is turned away may already be closed.
        let _ = client.write_all(STATUS.as_bytes()).await;
        let mut line = String::new();
        tokio::select! {
            request = server.requests.recv() => {
                request.unwrap().reply.send(ClusterResponse::Done { said: String::new() }).unwrap();
                break;
            }
            _ = client.read_line(&mut line) => {}
        }
    }
}

#[tokio::test]
async fn read_only_users_cannot_use_up_the_connections_of_root() {
    use std::os::unix::fs::PermissionsExt;

    let mut server = server().await;
    for path in server.path.ancestors().take(2) {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o777)).unwrap();
    }
    let path = server.path.clone();
    let reader = std::thread::spawn(move || {
        rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(65534)).unwrap();
        [(); CONNECTIONS].map(|()| std::os::unix::net::UnixStream::connect(&path).unwrap())
    });
    let _open = reader.join().unwrap();

    let mut root = connect(&server.path).await;
    root.write_all(STATUS.as_bytes()).await.unwrap();
    tokio::select! {
        request = server.requests.recv() => assert!(request.is_some()),
        reply = answer(&mut root) => panic!("{reply:?}"),
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_is_dropped() {
    let (client, service) = UnixStream::pair().unwrap();
    let (sender, mut requests) = mpsc::channel(64);
    let context = ConnectionContext::new(sender, watch::channel(None).1)
        .with_timeout(Duration::from_millis(200));
    let served = tokio::spawn(connection::serve(service, context));
    let mut client = client;
    client.write_all(STATUS.as_bytes()).await.unwrap();
    let said = "x".repeat(1 << 20);
    requests
        .recv()
        .await
        .unwrap()
        .reply
        .send(ClusterResponse::Done { said })
        .unwrap();
    let ended = tokio::time::timeout(LONG, served)
        .await
        .expect("dropped")
        .unwrap();
    assert_eq!(ended.unwrap_err().kind(), std::io::ErrorKind::TimedOut);
}

#[tokio::test]
async fn client_that_disconnects_while_waiting_frees_its_slot() {
    let (mut client, service) = UnixStream::pair().unwrap();
    let (sender, mut requests) = mpsc::channel(64);
    let served = tokio::spawn(connection::serve(
        service,
        ConnectionContext::new(sender, watch::channel(None).1),
    ));
    client
        .write_all(b"{\"ask\":{\"cleanup\":{\"group\":null}}}\n")
        .await
        .unwrap();
    let request = requests.recv().await.unwrap();
    drop(client);
    tokio::time::timeout(LONG, served)
        .await
        .expect("noticed")
        .unwrap()
        .unwrap();
    assert!(request.reply.is_closed());
}

#[tokio::test]
async fn a_stale_socket_is_replaced_a_living_one_and_other_files_are_not() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("control");
    drop(UnixListener::bind(&path).unwrap());
    // A process that another test is starting holds a copy of the socket until its exec.
    until("the socket is closed", || {
        std::os::unix::net::UnixStream::connect(&path).is_err()
    })
    .await;
    assert!(path.exists(), "a dead daemon leaves its socket");
    let alive = socket::bind(&path, "no-such-group").await.unwrap();
    let error = socket::bind(&path, "no-such-group")
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("another daemon is listening"), "{error}");
    drop(alive);
    std::fs::remove_file(&path).unwrap();
    std::fs::write(&path, "precious").unwrap();
    let error = socket::bind(&path, "no-such-group")
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("not a socket"), "{error}");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "precious");
    assert_eq!(
        std::fs::read_dir(dir.path()).unwrap().count(),
        1,
        "nothing else is left behind"
    );
}

#[tokio::test]
async fn readers_group_opens_the_socket_and_its_absence_closes_it() {
    let dir = tempfile::tempdir().unwrap();
    let closed = dir.path().join("closed");
    let _kept = socket::bind(&closed, "no-such-group").await.unwrap();
    assert_eq!(
        std::fs::metadata(&closed).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let table = std::fs::read_to_string("/etc/group").unwrap();
    let own = rustix::process::getegid().as_raw().to_string();
    // A process may always assign its own group to a file.
    let name = table
        .lines()
        .find(|l| l.split(':').nth(2) == Some(&own))
        .and_then(|l| l.split(':').next())
        .unwrap();
    let open = dir.path().join("open");
    let _kept_too = socket::bind(&open, name).await.unwrap();
    let there = std::fs::metadata(&open).unwrap();
    assert_eq!(there.permissions().mode() & 0o777, 0o660);
    assert_eq!(there.gid().to_string(), own);
    assert_eq!(
        socket::gid_of("a:x:5:\nhaclient:x:112:nagios\n", "haclient"),
        Some(112)
    );
    assert_eq!(
        socket::gid_of("xhaclient:x:112:\nhaclient:x:no:\n", "haclient"),
        None
    );
}
