//! The client of the control socket: one request and one response per connection. See
//! client/queries.rs for the requests.

mod queries;

pub use queries::{
    ApplyQuery, AwaitChange, Compare, ControlQuery, ExplainQuery, History, HistoryRevision,
    OwnerPolled, PeerReports, Probes, ReadKeys, Release, Reload, StatusQuery, StatusWithLevelQuery,
    TestNotifications,
};

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, socket_with};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use systole_host::paths::Paths;
use systole_protocol::text::clean;
use systole_protocol::{
    ControlRequest, ControlResponse, NOT_UNDERSTOOD, RequestKind, WitnessedPairStatus,
};
use systole_types::{ClaimState, ClusterRequest, ClusterResponse};

/// The size limit of a response. It leaves room for the latest decisions about a thousand groups.
const RESPONSE_MAX: u64 = 64 << 20;

/// What it takes to get a daemon on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StartAdvice {
    #[error("to start it, run: systemctl start systoled")]
    Start,
    #[error("to set up a cluster, run `systole init`; to enter one, run `systole join`")]
    Configure,
    #[error(
        "it starts at the end of the setup; unless that is under way, run: systole replica setup --start"
    )]
    SetUpReplicas,
}

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("cannot connect to {}: systoled is not running on this machine ({error})\n  {advice}", .socket.display())]
    NoDaemon {
        socket: PathBuf,
        error: io::Error,
        advice: StartAdvice,
    },
    #[error("{} may only be used by root and the members of group haclient: run this with sudo", .socket.display())]
    Forbidden { socket: PathBuf },
    #[error("systoled is running but does not answer within {} s. Check whether the process is suspended or the \
         machine is overloaded, then try again", .after.as_secs())]
    Timeout { after: Duration },
    #[error("the daemon closed the connection before it answered; check its log")]
    Closed,
    #[error(
        "invalid response from the daemon ({0}); check that systole and systoled have the same version"
    )]
    InvalidResponse(String),
    #[error(
        "the connection to the daemon failed: {0}. Check that systoled is running, then try again"
    )]
    Io(io::Error),
    #[error("refused: {0}")]
    Refused(String),
    /// A move stopped a group, and then failed.
    #[error("tried and undone: {0}")]
    Undone(String),
    /// The daemon responded but has no status. `silent` is true if its heart process, which
    /// produces the status, is not responding.
    #[error("{why}")]
    NoStatus { why: String, silent: bool },
    #[error(
        "the running daemon is an earlier version that does not support this request; run: systole restart"
    )]
    Outdated,
    #[error(
        "this machine is a witness, which only votes and runs no services; run this command on a cluster node"
    )]
    Witness(Vec<WitnessedPairStatus>),
}

/// A client of the local daemon.
#[derive(Debug, Clone, Copy)]
pub struct ControlClient<'a> {
    paths: &'a Paths,
    within: Option<Duration>,
}

impl<'a> ControlClient<'a> {
    /// Creates a client for the control socket in these directories.
    pub fn of(paths: &'a Paths) -> Self {
        ControlClient {
            paths,
            within: None,
        }
    }

    /// Overrides the default timeout of the query.
    pub fn within(self, timeout: Duration) -> Self {
        ControlClient {
            within: Some(timeout),
            ..self
        }
    }

    /// Sends the query and waits for the response.
    ///
    /// # Errors
    /// Fails if the daemon does not respond or refuses the request.
    pub fn request<Q: ControlQuery>(self, query: Q) -> Result<Q::Answer, ClientError> {
        let request = ControlRequest {
            level: query.with_level(),
            wanted: query.wanted(),
        };
        let of_status = matches!(
            request.wanted,
            RequestKind::Cluster(ClusterRequest::Status) | RequestKind::Explain(_)
        );
        let mut response = exchange(self.paths, &request, self.within.unwrap_or(Q::WITHIN))?;
        if let Some(pairs) = response.witnessing.take() {
            return Err(ClientError::Witness(pairs));
        }
        let ClusterResponse::Refused { why } = &response.reply.answer else {
            return Q::read(response).ok_or_else(|| {
                ClientError::InvalidResponse("it does not match the request".into())
            });
        };
        Err(match clean(why, 4096) {
            why if why.starts_with(NOT_UNDERSTOOD) => ClientError::Outdated,
            why if of_status => ClientError::NoStatus {
                why,
                silent: response.reply.age_ms > 0,
            },
            why if response.undone => ClientError::Undone(why),
            why => ClientError::Refused(why),
        })
    }

    /// Returns true once a new daemon responds and has inspected every group.
    pub fn is_daemon_ready(self) -> bool {
        self.request(StatusQuery).is_ok_and(|report| {
            let mut groups = report.status.groups.iter();
            report.status.hands && groups.all(|group| group.here != ClaimState::Stopping)
        })
    }

    /// Checks that the daemon accepts connections.
    ///
    /// # Errors
    /// Fails if no daemon is listening, or this user may not connect.
    pub fn reach(self) -> Result<(), ClientError> {
        connected(self.paths, StatusQuery::WITHIN).map(drop)
    }
}

/// Sends one request line and reads the response.
fn exchange(
    paths: &Paths,
    request: &ControlRequest,
    timeout: Duration,
) -> Result<ControlResponse, ClientError> {
    let mut line = serde_json::to_vec(request)
        .map_err(|error| ClientError::InvalidResponse(error.to_string()))?;
    let started_at = Instant::now();
    let mut stream = connected(paths, timeout)?;
    line.push(b'\n');
    // A daemon that rejects the connection may close it before reading the request, but its
    // response is still readable.
    let sent = stream.write_all(&line);
    match read_line(&stream, started_at, timeout) {
        Err(ClientError::Closed) => sent.map_err(ClientError::Io).and(Err(ClientError::Closed)),
        Ok(line) => serde_json::from_slice(&line)
            .map_err(|error| ClientError::InvalidResponse(error.to_string())),
        Err(error) => Err(error),
    }
}

fn connected(paths: &Paths, timeout: Duration) -> Result<UnixStream, ClientError> {
    let socket = paths.control();
    connect(&socket, timeout).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => ClientError::Timeout { after: timeout },
        io::ErrorKind::PermissionDenied => ClientError::Forbidden { socket },
        _ => {
            // Without a configuration the daemon exits quietly at boot, so name the missing
            // configuration in the error.
            let (error, advice) = match paths.missing_configuration() {
                Some(why) => (
                    io::Error::new(io::ErrorKind::NotFound, why),
                    StartAdvice::Configure,
                ),
                None => (error, StartAdvice::Start),
            };
            ClientError::NoDaemon {
                socket,
                error,
                advice,
            }
        }
    })
}

fn connect(socket: &Path, timeout: Duration) -> io::Result<UnixStream> {
    let stream = socket_with(
        AddressFamily::UNIX,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    )?;
    // Without a timeout, `connect` blocks forever if the backlog of a suspended daemon is full.
    set_socket_timeout(&stream, Timeout::Send, Some(timeout))?;
    let address = SocketAddrUnix::new(socket)?;
    // With a timeout set, even a stop and continue of this process interrupts the call.
    rustix::io::retry_on_intr(|| rustix::net::connect(&stream, &address))?;
    Ok(stream.into())
}

fn read_line(
    stream: &UnixStream,
    started_at: Instant,
    timeout: Duration,
) -> Result<Vec<u8>, ClientError> {
    let mut line = Vec::new();
    let mut reader = BufReader::new(stream).take(RESPONSE_MAX);
    loop {
        let left = timeout.saturating_sub(started_at.elapsed());
        if left.is_zero() {
            return Err(ClientError::Timeout { after: timeout });
        }
        stream
            .set_read_timeout(Some(left))
            .map_err(ClientError::Io)?;
        match reader.read_until(b'\n', &mut line) {
            Ok(_) if line.last() == Some(&b'\n') => return Ok(line),
            Ok(_) if reader.limit() == 0 => {
                return Err(ClientError::InvalidResponse(format!(
                    "it is longer than {RESPONSE_MAX} bytes"
                )));
            }
            Ok(_) => return Err(ClientError::Closed),
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                ) => {}
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
                return Err(ClientError::Closed);
            }
            Err(error) => return Err(ClientError::Io(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn requests_are_spelled_as_released_daemons_read_them() {
        fn spelled(query: impl ControlQuery, line: &str) {
            let request = ControlRequest {
                level: query.with_level(),
                wanted: query.wanted(),
            };
            assert_eq!(serde_json::to_string(&request).unwrap(), line);
            assert_eq!(
                systole_protocol::parse_request(line.as_bytes()),
                Ok(request)
            );
        }
        spelled(StatusQuery, r#"{"ask":"status"}"#);
        spelled(
            ClusterRequest::Restart { within_ms: Some(5) },
            r#"{"ask":{"restart":{"within_ms":5}}}"#,
        );
        spelled(ExplainQuery { level: false }, r#"{"explain":true}"#);
        spelled(
            ExplainQuery { level: true },
            r#"{"explain":true,"level":true}"#,
        );
        spelled(Compare, r#"{"compare":true}"#);
        spelled(History, r#"{"want":"history"}"#);
        spelled(TestNotifications, r#"{"want":"notices"}"#);
        spelled(ReadKeys, r#"{"want":"keys"}"#);
    }

    #[test]
    fn request_times_out_when_the_backlog_is_full() {
        let directory = tempfile::tempdir().unwrap();
        let paths = Paths {
            config_dir: None,
            state_dir: "/nonexistent".into(),
            run_dir: directory.path().into(),
        };
        let socket = socket_with(
            AddressFamily::UNIX,
            SocketType::STREAM,
            SocketFlags::CLOEXEC,
            None,
        )
        .unwrap();
        rustix::net::bind(&socket, &SocketAddrUnix::new(paths.control()).unwrap()).unwrap();
        rustix::net::listen(&socket, 0).unwrap();
        // The first connection enters the backlog and is never accepted. The others find the
        // backlog full.
        for _ in 0..3 {
            let got = ControlClient::of(&paths)
                .within(Duration::from_millis(50))
                .request(StatusQuery);
            assert!(matches!(got, Err(ClientError::Timeout { .. })), "{got:?}");
        }
    }
}
