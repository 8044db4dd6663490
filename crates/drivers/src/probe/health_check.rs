//! Health checks: HTTP, TLS, a TCP port, a process name, or an operator's program.

use crate::http::Method;
use crate::http::probe::Probe;
use crate::process::{CallError, ExitFailure, ProcessLock, ProgramCall};
use crate::services::agent::ServiceAgent;
use crate::services::group::GroupServices;
use crate::services::web::request::wait_for_reaction;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;
use systole_config::Resource;
use systole_config::service_options::{CheckSpec, CheckUrl, ExpectedResponse};
use systole_host::machine::processes::ProcessStat;
use systole_io::process::proc_file;
use systole_protocol::web::ClientRequest;
use systole_supervisor::monitoring::has_stalled;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// How many bytes of a response are searched for the expected text.
const PAGE_MAX: u64 = 256 * 1024;
/// The time after which the check of a web server also tries its next port.
const NEXT_PORT_AFTER: Duration = Duration::from_secs(1);
/// A minimal TLS 1.2 ClientHello without SNI. Every TLS server responds with a handshake or an
/// alert.
const CLIENT_HELLO: [u8; 52] = {
    let mut hello = [0x5a; 52];
    // Record: handshake, TLS 1.0, 47 bytes. Handshake: client hello, 43 bytes, TLS 1.2.
    let head = [22, 3, 1, 0, 47, 1, 0, 0, 43, 3, 3];
    // After 32 random bytes: no session, two ciphers (ECDHE-RSA and ECDHE-ECDSA with AES-128-GCM),
    // no compression.
    let tail = [0, 0, 4, 0xc0, 0x2f, 0xc0, 0x2b, 1, 0];
    let mut at = 0;
    while at < head.len() {
        hello[at] = head[at];
        at += 1;
    }
    at = 0;
    while at < tail.len() {
        hello[head.len() + 32 + at] = tail[at];
        at += 1;
    }
    hello
};

/// A health check of one service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceHealthCheck {
    Page {
        url: CheckUrl,
        expect: Option<ExpectedResponse>,
    },
    /// The default check for a web server. Any response on any port passes: error pages are the
    /// application's concern.
    Server {
        requests: Vec<ClientRequest>,
    },
    Tls {
        url: CheckUrl,
    },
    Port {
        host: String,
        port: u16,
    },
    Process {
        name: String,
    },
    Program {
        path: PathBuf,
    },
    Link {
        interface: String,
    },
}

impl fmt::Display for ServiceHealthCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServiceHealthCheck::Page { url, .. } => write!(f, "http://{url}"),
            ServiceHealthCheck::Server { requests } => f.write_str(
                &requests
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(" or "),
            ),
            ServiceHealthCheck::Tls { url } => write!(f, "https://{url}"),
            ServiceHealthCheck::Port { host, port } => write!(f, "{host}, port {port}"),
            ServiceHealthCheck::Process { name } => write!(f, "the process {name}"),
            ServiceHealthCheck::Link { interface } => write!(f, "the interface {interface}"),
            ServiceHealthCheck::Program { path } => write!(f, "{}", path.display()),
        }
    }
}

/// A failed health check. `target` is the URL or the port that was checked.
#[derive(Debug, thiserror::Error)]
pub enum HealthCheckError {
    #[error("no answer from {target}: {error}")]
    Io {
        target: String,
        error: std::io::Error,
    },
    #[error("no answer from {target} within {after:?}")]
    Timeout { target: String, after: Duration },
    #[error("no answer from {target} within {seconds} s")]
    Unresponsive { target: String, seconds: u64 },
    #[error("no answer from {target} within {seconds} s, and the server's processes are frozen")]
    Frozen { target: String, seconds: u64 },
    #[error("the server's processes have been frozen for {span:?}")]
    Suspended { span: Duration },
    #[error("{last}; retried for {span:?}")]
    Persistent {
        last: Box<HealthCheckError>,
        span: Duration,
    },
    #[error("{target} did not send a TLS response")]
    NotTls { target: String },
    #[error("{target} did not send an HTTP response")]
    NotHttp { target: String },
    #[error("{target} answers {status}, expected {expected}")]
    WrongStatus {
        target: String,
        status: String,
        expected: u16,
    },
    #[error("{target} answers {status}")]
    ServerError { target: String, status: String },
    #[error("the response from {target} does not contain {expected:?}")]
    TextMissing { target: String, expected: String },
    #[error("the process {name} is not running")]
    NoProcess { name: String },
    #[error("the interface {interface} is missing, down or without carrier")]
    NoCarrier { interface: String },
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Exit(#[from] ExitFailure),
}

impl GroupServices<'_> {
    /// Returns a service's `check=`. A standby lacks the service addresses, so it checks a warm
    /// service on loopback.
    pub fn configured_check(&self, agent: &ServiceAgent) -> Option<ServiceHealthCheck> {
        let (check, expect) = agent.check();
        let elsewhere = if self.is_held {
            &[][..]
        } else {
            &self.addresses
        };
        Some(ServiceHealthCheck::of(check?, expect)?.redirect_to_loopback(elsewhere))
    }
}

impl ServiceHealthCheck {
    /// Creates the check that a resource's options configure, if any.
    pub fn of_resource(resource: &Resource) -> Option<ServiceHealthCheck> {
        let options = &resource.options;
        ServiceHealthCheck::of(options.check.as_ref()?, options.expect.as_ref())
    }

    /// Creates the configured check. Returns `None` if only the unit or process is to be monitored.
    pub fn of(check: &CheckSpec, expect: Option<&ExpectedResponse>) -> Option<ServiceHealthCheck> {
        Some(match check {
            CheckSpec::Http(url) => ServiceHealthCheck::Page {
                url: url.clone(),
                expect: expect.cloned(),
            },
            CheckSpec::Https(url) => ServiceHealthCheck::Tls { url: url.clone() },
            CheckSpec::Tcp { host, port } => ServiceHealthCheck::Port {
                host: host.clone(),
                port: *port,
            },
            CheckSpec::Link(name) => ServiceHealthCheck::Link {
                interface: name.clone(),
            },
            CheckSpec::Unit => return None,
            CheckSpec::Proc(name) => ServiceHealthCheck::Process { name: name.clone() },
            CheckSpec::Cmd(path) => ServiceHealthCheck::Program { path: path.clone() },
        })
    }

    /// Redirects the check to loopback if it targets one of the addresses that are `elsewhere`, on
    /// another node.
    #[must_use]
    pub fn redirect_to_loopback(mut self, elsewhere: &[IpAddr]) -> ServiceHealthCheck {
        let host = match &mut self {
            ServiceHealthCheck::Page { url, .. } | ServiceHealthCheck::Tls { url } => &mut url.host,
            ServiceHealthCheck::Port { host, .. } => host,
            ServiceHealthCheck::Server { .. }
            | ServiceHealthCheck::Process { .. }
            | ServiceHealthCheck::Link { .. }
            | ServiceHealthCheck::Program { .. } => return self,
        };
        match host.parse() {
            Ok(ip @ IpAddr::V4(_)) if elsewhere.contains(&ip) => {
                *host = Ipv4Addr::LOCALHOST.to_string()
            }
            Ok(ip @ IpAddr::V6(_)) if elsewhere.contains(&ip) => {
                *host = Ipv6Addr::LOCALHOST.to_string()
            }
            _ => {}
        }
        self
    }

    /// Returns the ports to which the check connects.
    pub fn ports(&self) -> Vec<u16> {
        match self {
            ServiceHealthCheck::Page { url, .. } | ServiceHealthCheck::Tls { url } => {
                vec![url.port]
            }
            ServiceHealthCheck::Server { requests } => {
                requests.iter().map(|request| request.at.port()).collect()
            }
            ServiceHealthCheck::Port { port, .. } => vec![*port],
            ServiceHealthCheck::Process { .. }
            | ServiceHealthCheck::Link { .. }
            | ServiceHealthCheck::Program { .. } => Vec::new(),
        }
    }

    /// Runs the check. `deadline` applies only to a program; the caller must time out the other
    /// kinds.
    ///
    /// # Errors
    /// Fails if the response is missing or wrong.
    pub async fn run(
        &self,
        deadline: Duration,
        process_lock: &ProcessLock,
    ) -> Result<(), HealthCheckError> {
        let io_error = |error| HealthCheckError::Io {
            target: self.to_string(),
            error,
        };
        match self {
            ServiceHealthCheck::Page { url, expect } => {
                self.page_is_good(url, expect.as_ref()).await
            }
            ServiceHealthCheck::Server { requests } => {
                wait_for_any(requests).await.map_err(io_error)
            }
            ServiceHealthCheck::Tls { url } => {
                let mut stream = connect(&url.host, url.port).await.map_err(io_error)?;
                stream.write_all(&CLIENT_HELLO).await.map_err(io_error)?;
                match stream.read_u8().await.map_err(io_error)? {
                    21 | 22 => Ok(()),
                    _ => Err(HealthCheckError::NotTls {
                        target: self.to_string(),
                    }),
                }
            }
            ServiceHealthCheck::Port { host, port } => {
                connect(host, *port).await.map(drop).map_err(io_error)
            }
            ServiceHealthCheck::Process { name } if runs(name) => Ok(()),
            ServiceHealthCheck::Process { name } => {
                Err(HealthCheckError::NoProcess { name: name.clone() })
            }
            ServiceHealthCheck::Link { interface } => {
                match crate::network::kernel::carrier(interface) {
                    Ok(Some(true)) => Ok(()),
                    Ok(_) => Err(HealthCheckError::NoCarrier {
                        interface: interface.clone(),
                    }),
                    Err(error) => Err(io_error(std::io::Error::other(error))),
                }
            }
            ServiceHealthCheck::Program { path } => {
                run_program(
                    ProgramCall::plain(path.clone(), [""; 0], deadline),
                    process_lock,
                )
                .await
            }
        }
    }

    /// Checks a URL. Any status below 500 passes, unless an expectation is configured.
    async fn page_is_good(
        &self,
        url: &CheckUrl,
        expect: Option<&ExpectedResponse>,
    ) -> Result<(), HealthCheckError> {
        let io_error = |error| HealthCheckError::Io {
            target: self.to_string(),
            error,
        };
        let method = match expect {
            Some(ExpectedResponse::Text(_)) => Method::GET,
            _ => Method::HEAD,
        };
        let target = self.to_string();

        let stream = connect(&url.host, url.port).await.map_err(io_error)?;
        let mut probe = Probe::send(stream, method, &url.host, &url.path)
            .await
            .map_err(io_error)?;
        let Some(status) = probe.status().await.map_err(io_error)? else {
            return Err(HealthCheckError::NotHttp { target });
        };

        if let Some(&ExpectedResponse::Status(expected)) = expect {
            if status.code == expected {
                return Ok(());
            }
            return Err(HealthCheckError::WrongStatus {
                target,
                status: status.text,
                expected,
            });
        }
        if status.code >= 500 {
            return Err(HealthCheckError::ServerError {
                target,
                status: status.text,
            });
        }

        if let Some(ExpectedResponse::Text(expected)) = expect {
            let page = probe.rest(PAGE_MAX).await.map_err(io_error)?;
            if !page.contains(expected) {
                return Err(HealthCheckError::TextMissing {
                    target,
                    expected: expected.clone(),
                });
            }
        }
        Ok(())
    }
}

/// Waits until the server reacts to one of the requests. A further one is made only if the earlier
/// ones fail or are slow.
async fn wait_for_any(requests: &[ClientRequest]) -> std::io::Result<()> {
    let mut waiting = requests.iter().cloned();
    let mut running = tokio::task::JoinSet::new();
    let mut failure = std::io::ErrorKind::NotConnected.into();
    loop {
        if let Some(request) = waiting.next() {
            running.spawn(async move { wait_for_reaction(&request).await });
        }
        match tokio::time::timeout(NEXT_PORT_AFTER, running.join_next()).await {
            Ok(Some(Ok(Ok(())))) => return Ok(()),
            Ok(Some(Ok(Err(error)))) => failure = error,
            Ok(None) => return Err(failure),
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
}

async fn connect(host: &str, port: u16) -> std::io::Result<TcpStream> {
    TcpStream::connect((host, port)).await
}

/// Whether a process has this name (truncated to the kernel's 15 characters) or this executable
/// path.
fn runs(name: &str) -> bool {
    let is = |pid: i32| {
        let comm = proc_file::read(pid, "comm").unwrap_or_default();
        let program = || {
            std::fs::read_link(format!("/proc/{pid}/exe"))
                .is_ok_and(|exe| exe == std::path::Path::new(name))
        };
        let short: String = name.chars().take(15).collect();
        comm.trim_end() == short || name.starts_with('/') && program()
    };
    ProcessStat::all()
        .into_iter()
        .any(|process| is(process.pid))
}

/// Runs a program that must exit with status 0.
///
/// # Errors
/// The program fails, times out or cannot be run.
pub async fn run_program(
    call: ProgramCall,
    process_lock: &ProcessLock,
) -> Result<(), HealthCheckError> {
    let path = call.program.clone();
    let finished = call.run(process_lock).await?;
    if finished.status.success() {
        Ok(())
    } else {
        Err(finished.failure(path.display()).into())
    }
}

/// Runs a health check once. Returns `None` if it passed or this node stalled.
pub async fn run_check(
    check: &ServiceHealthCheck,
    deadline: Duration,
    process_lock: &ProcessLock,
) -> Option<HealthCheckError> {
    if matches!(check, ServiceHealthCheck::Program { .. }) {
        // A program has its own timeout, which starts once it has its agent's lock.
        return check.run(deadline, process_lock).await.err();
    }
    let from = Instant::now();
    match timeout(deadline, check.run(deadline, process_lock)).await {
        Ok(answer) => answer.err(),
        Err(_) if has_stalled(from.elapsed(), deadline) => None,
        Err(_) => Some(HealthCheckError::Timeout {
            target: check.to_string(),
            after: deadline,
        }),
    }
}

#[cfg(test)]
mod tests {
    //! Tests of health checks against real listeners.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use std::net::Ipv4Addr;
    use tokio::net::{TcpListener, TcpSocket};

    const LIMIT: Duration = Duration::from_secs(20);

    fn page(listener: &TcpListener, expect: Option<ExpectedResponse>) -> ServiceHealthCheck {
        let at = listener.local_addr().unwrap();
        let url = CheckUrl {
            host: at.ip().to_string(),
            port: at.port(),
            path: "/".to_owned(),
        };
        ServiceHealthCheck::Page { url, expect }
    }

    async fn answered(with: &str, expect: Option<ExpectedResponse>) -> Result<(), String> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let page = page(&listener, expect);
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            // Read the whole request, because closing a socket with unread data sends a reset.
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(with.as_bytes()).await.unwrap();
        };
        let process_lock = ProcessLock::default();
        let (answer, ()) = tokio::join!(page.run(LIMIT, &process_lock), serve);
        answer.map_err(|why| why.to_string().replace(&page.to_string(), "PAGE"))
    }

    #[tokio::test]
    async fn configured_url_passes_below_status_500() {
        for good in [
            "HTTP/1.1 200 OK\r\n\r\n",
            "HTTP/1.0 404 Not Found\r\n",
            "HTTP/1.1 301 Moved",
            "HTTP/1.1 401 \n",
        ] {
            assert_eq!(answered(good, None).await, Ok(()), "{good}");
        }
        let failed = "HTTP/1.1 500 Internal Server Error\r\n\r\n";
        assert_eq!(
            answered(failed, None).await,
            Err("PAGE answers 500 Internal Server Error".to_owned())
        );
        assert_eq!(
            answered("HTTP/1.1 503\r\n", None).await,
            Err("PAGE answers 503".to_owned())
        );
        assert_eq!(
            answered("SSH-2.0-x\r\n", None).await,
            Err("PAGE did not send an HTTP response".to_owned())
        );
        assert_eq!(
            answered(&"x".repeat(5000), None).await,
            Err("PAGE did not send an HTTP response".to_owned())
        );
    }

    #[tokio::test]
    async fn an_ipv6_address_is_named_as_a_strict_server_wants_it() {
        let listener = TcpListener::bind("[::1]:0").await.unwrap();
        let page = page(&listener, None);
        let asked = async {
            let (stream, _) = listener.accept().await.unwrap();
            let mut text = String::new();
            stream.take(40).read_to_string(&mut text).await.unwrap();
            text
        };
        let process_lock = ProcessLock::default();
        let (_, text) = tokio::join!(page.run(LIMIT, &process_lock), asked);
        assert!(text.contains("\r\nHost: [::1]\r\n"), "{text}");
    }

    #[tokio::test]
    async fn response_must_match_the_expectation() {
        let page = "HTTP/1.1 200 OK\r\n\r\n<h1>all is well</h1>";
        assert_eq!(
            answered(page, Some(ExpectedResponse::Status(200))).await,
            Ok(())
        );
        assert_eq!(
            answered(page, Some(ExpectedResponse::Status(204))).await,
            Err("PAGE answers 200 OK, expected 204".to_owned())
        );
        assert_eq!(
            answered("HTTP/1.1 503 x\r\n", Some(ExpectedResponse::Status(503))).await,
            Ok(())
        );
        assert_eq!(
            answered(page, Some(ExpectedResponse::Text("well".into()))).await,
            Ok(())
        );
        assert_eq!(
            answered(page, Some(ExpectedResponse::Text("ill".into()))).await,
            Err("the response from PAGE does not contain \"ill\"".to_owned())
        );
    }

    #[tokio::test]
    async fn port_check_passes_only_with_a_listener() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let check = ServiceHealthCheck::Port {
            host: "127.0.0.1".into(),
            port,
        };
        let process_lock = ProcessLock::default();
        check.run(LIMIT, &process_lock).await.unwrap();
        // Reserve the port, so that no other test listens on it.
        let silent = TcpSocket::new_v4().unwrap();
        silent.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let check = ServiceHealthCheck::Port {
            host: "127.0.0.1".into(),
            port: silent.local_addr().unwrap().port(),
        };
        assert!(
            check
                .run(LIMIT, &process_lock)
                .await
                .unwrap_err()
                .to_string()
                .contains("refused")
        );
    }

    #[tokio::test]
    async fn tls_is_told_from_anything_else() {
        for (first, wanted) in [
            (&[22_u8, 3, 3][..], true),
            (&[21, 3, 1], true),
            (b"HTTP", false),
        ] {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let check = ServiceHealthCheck::Tls {
                url: CheckUrl {
                    host: "127.0.0.1".into(),
                    port,
                    path: "/".into(),
                },
            };
            let serve = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut hello = [0; CLIENT_HELLO.len()];
                stream.read_exact(&mut hello).await.unwrap();
                stream.write_all(first).await.unwrap();
            };
            let process_lock = ProcessLock::default();
            let (answer, ()) = tokio::join!(check.run(LIMIT, &process_lock), serve);
            assert_eq!(answer.is_ok(), wanted, "{answer:?}");
        }
        // The length fields must match the size of the ClientHello.
        assert_eq!(usize::from(CLIENT_HELLO[4]), CLIENT_HELLO.len() - 5);
        assert_eq!(usize::from(CLIENT_HELLO[8]), CLIENT_HELLO.len() - 9);
    }

    #[tokio::test]
    async fn processes_and_programs() {
        let process_lock = ProcessLock::default();
        let ask = async |check: ServiceHealthCheck| {
            check
                .run(LIMIT, &process_lock)
                .await
                .map_err(|error| error.to_string())
        };
        let own = std::env::current_exe().unwrap().display().to_string();
        assert_eq!(ask(ServiceHealthCheck::Process { name: own }).await, Ok(()));
        let none = ServiceHealthCheck::Process {
            name: "/no/such/program".into(),
        };
        assert_eq!(
            ask(none).await,
            Err("the process /no/such/program is not running".to_owned())
        );
        assert_eq!(
            ask(ServiceHealthCheck::Program {
                path: "/bin/true".into()
            })
            .await,
            Ok(())
        );
        let failed = ask(ServiceHealthCheck::Program {
            path: "/bin/false".into(),
        })
        .await
        .unwrap_err();
        assert!(failed.starts_with("/bin/false failed with "), "{failed}");
        assert!(
            ask(ServiceHealthCheck::Program {
                path: "/no/such".into()
            })
            .await
            .unwrap_err()
            .contains("cannot run /no/such")
        );
    }
}
