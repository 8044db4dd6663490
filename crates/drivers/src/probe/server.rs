//! The default health check for web servers. It fails only if the server does not listen or hangs.

use super::health_check::{HealthCheckError, ServiceHealthCheck};
use crate::process::ProcessLock;
use crate::services::web::{ServerKind, WebServer};
use crate::task::Stopwatch;
use std::time::Duration;
use systole_host::machine::{listening, running};
use systole_host::timer::FixedTimer;
use systole_protocol::web::ClientRequest;
use systole_supervisor::monitoring::{PendingRequest, ServerTraits, SilenceVerdict};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The response time above which the server is shown as degraded. Clients have given up by then.
pub const SLOW: FixedTimer = FixedTimer::new("web-server-slow", Duration::from_secs(30));

/// Waits until the server responds, or has failed in a way that a restart can repair.
pub async fn failure(
    server: &WebServer,
    check: &ServiceHealthCheck,
    requests: &[ClientRequest],
    deadline: Duration,
) -> Option<HealthCheckError> {
    loop {
        let silence_limit = traits_of(server).silence_limit();
        let error = fault(check, requests, deadline, silence_limit).await?;
        if !matches!(error, HealthCheckError::Frozen { .. }) || !may_be_saturated(server) {
            return Some(error);
        }
    }
}

fn may_be_saturated(server: &WebServer) -> bool {
    let ports = server.known_ports();
    let mut processes = ports.processes.iter();
    let has_stopped_process = processes.any(|pid| running::is_stopped(pid.unsigned_abs()));
    traits_of(server).may_be_saturated(has_stopped_process)
}

fn traits_of(server: &WebServer) -> ServerTraits {
    let ports = server.known_ports();
    ServerTraits {
        is_haproxy: ports.kind == Some(ServerKind::Haproxy),
        has_other_protocols: ports.has_other_protocols(),
    }
}

/// Returns the failure, or `None` if the server responds or this node stalled.
async fn fault(
    check: &ServiceHealthCheck,
    requests: &[ClientRequest],
    deadline: Duration,
    silence_limit: Duration,
) -> Option<HealthCheckError> {
    let at = requests.first()?.at;
    let clock = Stopwatch::start();
    let mut pending = PendingRequest::new(clock.now(), deadline, silence_limit);
    let process_lock = ProcessLock::default();
    let mut request = Box::pin(check.run(deadline, &process_lock));

    loop {
        let round = clock.now();
        if let Ok(answer) = timeout(deadline, &mut request).await {
            let why = answer.err()?;
            let Some(pause) = pending.refused(clock.now()) else {
                return Some(HealthCheckError::Persistent {
                    last: Box::new(why),
                    span: deadline,
                });
            };
            sleep(pause).await;
            request = Box::pin(check.run(deadline, &process_lock));
            continue;
        }

        // Counting takes time, which must not look like a stall.
        let waited = clock.now().since(round);
        let context_switches = listening::context_switches(at);
        match pending.timed_out(clock.now(), waited, context_switches) {
            SilenceVerdict::Stalled => return None,
            SilenceVerdict::Frozen { silence } => {
                return Some(HealthCheckError::Frozen {
                    target: check.to_string(),
                    seconds: silence.as_secs(),
                });
            }
            SilenceVerdict::Unresponsive { silence } => {
                return Some(HealthCheckError::Unresponsive {
                    target: check.to_string(),
                    seconds: silence.as_secs(),
                });
            }
            SilenceVerdict::Wait => {
                for request in requests {
                    tokio::spawn(timeout(deadline, TcpStream::connect(request.at)));
                }
            }
        }
    }
}

/// Checks a server that takes no requests. It has failed if all its listening processes stay
/// suspended for `deadline`.
pub async fn suspension(server: &WebServer, deadline: Duration) -> Option<HealthCheckError> {
    let ports = server.known_ports();
    let at = *ports.sockets.first()?;
    if !ports
        .processes
        .iter()
        .all(|pid| running::is_stopped(pid.unsigned_abs()))
    {
        return None;
    }

    let clock = Stopwatch::start();
    let mut silence = PendingRequest::new(clock.now(), deadline, Duration::MAX);
    silence.timed_out(clock.now(), Duration::ZERO, listening::context_switches(at));
    let began = clock.now();
    sleep(deadline).await;

    let waited = clock.now().since(began);
    match silence.timed_out(clock.now(), waited, listening::context_switches(at)) {
        SilenceVerdict::Frozen { .. } => Some(HealthCheckError::Suspended { span: deadline }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    //! Tests with web servers that are healthy, frozen, busy or absent.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use crate::testing::{VirtualTime, in_private_network, until, veth_pair};
    use rustix::process::{Pid, Signal, kill_process};
    use std::net::{Ipv4Addr, SocketAddr};
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpSocket};

    const DEADLINE: Duration = Duration::from_millis(100);
    const LONG: Duration = Duration::from_secs(60);

    fn plain(at: SocketAddr) -> Vec<ClientRequest> {
        vec![ClientRequest {
            at,
            transport: systole_protocol::web::Transport::default(),
            host: None,
        }]
    }

    async fn ask(at: SocketAddr, timeout: Duration) -> Option<String> {
        let check = ServiceHealthCheck::Server {
            requests: plain(at),
        };
        let fault = fault(&check, &plain(at), DEADLINE, timeout).await;
        let why = fault?.to_string().replace(&check.to_string(), "PAGE");
        // Replace the number of seconds in the message with `N`, because it depends on the
        // machine's speed.
        let Some((before, after)) = why.split_once(" within ") else {
            return Some(why);
        };
        Some(format!(
            "{before} within N{}",
            after.trim_start_matches(|c: char| c.is_ascii_digit())
        ))
    }

    #[tokio::test]
    async fn any_response_passes_even_if_slow() {
        for answer in [
            &b"HTTP/1.1 503 Service Unavailable\r\n\r\n"[..],
            b"HTTP/1.0 500 x\r\n\r\n",
            b"\x15\x03",
            b"",
        ] {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
            let late = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                sleep(DEADLINE * 3).await;
                stream.write_all(answer).await.unwrap();
            };
            let (fault, ()) = tokio::join!(ask(listener.local_addr().unwrap(), LONG), late);
            assert_eq!(fault, None, "{answer:?}");
        }
    }

    #[tokio::test]
    async fn busy_server_fails_after_the_time_limit() {
        let _time = VirtualTime::start();
        // The listener belongs to the test process, which keeps getting scheduled.
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let fault = ask(listener.local_addr().unwrap(), DEADLINE * 5).await;
        assert_eq!(fault.as_deref(), Some("no answer from PAGE within N s"));
    }

    #[tokio::test]
    async fn refused_connections_fail_after_the_timeout() {
        let _time = VirtualTime::start();
        // Reserve the port, so that no other test listens on it.
        let silent = TcpSocket::new_v4().unwrap();
        silent.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let fault = ask(silent.local_addr().unwrap(), LONG).await.unwrap();
        assert!(
            fault.contains("refused") && fault.ends_with("for 100ms"),
            "{fault}"
        );
    }

    #[test]
    fn frozen_server_fails_although_connections_are_accepted() {
        in_private_network(|| async {
            veth_pair();
            let at = SocketAddr::from((Ipv4Addr::LOCALHOST, 80));
            // On a busy machine, even a healthy server may get no CPU time within the test's short
            // deadline.
            let check = ServiceHealthCheck::Server {
                requests: plain(at),
            };
            let serves = "$l = IO::Socket::INET->new(LocalPort => 80, Listen => 5) or die $!; \
                          while ($c = $l->accept) { <$c>; print $c qq(HTTP/1.0 503 no\\r\\n\\r\\n) }";
            let mut perl = tokio::process::Command::new("perl");
            let mut server = perl
                .args(["-MIO::Socket::INET", "-e", serves])
                .kill_on_drop(true)
                .spawn()
                .unwrap();
            until("it listens", || std::net::TcpStream::connect(at).is_ok()).await;
            assert_eq!(
                fault(&check, &plain(at), LONG, LONG)
                    .await
                    .map(|error| error.to_string()),
                None
            );
            let pid = Pid::from_raw(i32::try_from(server.id().unwrap()).unwrap()).unwrap();
            kill_process(pid, Signal::STOP).unwrap();
            until("it is stopped", || {
                systole_host::machine::running::is_stopped(server.id().unwrap())
            })
            .await;
            let time = VirtualTime::start();
            let why = ask(at, LONG).await;
            drop(time);
            assert_eq!(
                why.as_deref(),
                Some("no answer from PAGE within N s, and the server's processes are frozen")
            );
            kill_process(pid, Signal::CONT).unwrap();
            assert_eq!(
                fault(&check, &plain(at), LONG, LONG)
                    .await
                    .map(|error| error.to_string()),
                None
            );
            server.kill().await.unwrap();
        });
    }

    #[test]
    fn idle_server_that_waits_for_its_backend_is_not_frozen() {
        in_private_network(|| async {
            veth_pair();
            let at = SocketAddr::from((Ipv4Addr::LOCALHOST, 80));
            let waits = "$l = IO::Socket::INET->new(LocalPort => 80, Listen => 50) or die $!; push @c, $_ while $_ = $l->accept";
            let mut perl = tokio::process::Command::new("perl");
            let mut server = perl
                .args(["-MIO::Socket::INET", "-e", waits])
                .kill_on_drop(true)
                .spawn()
                .unwrap();
            until("it listens", || std::net::TcpStream::connect(at).is_ok()).await;

            let _time = VirtualTime::start();
            assert_eq!(
                ask(at, DEADLINE * 20).await.as_deref(),
                Some("no answer from PAGE within N s")
            );
            server.kill().await.unwrap();
        });
    }
}
