//! Runs the leader check of a group that follows an external leader, and reports changes to the
//! heart process.

use super::ChangeFilter;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use systole_config::service_options::{CheckSpec, CheckUrl};
use systole_drivers::http::Method;
use systole_drivers::http::probe::{Probe, StatusLine};
use systole_drivers::process::{ProcessLock, ProgramCall, describe_exit};
use systole_drivers::reports::TaskReport;
use systole_host::machine::listening;
use systole_types::{GroupId, Input, LeaderState};
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{sleep, timeout};

/// The interval between checks, so that an address follows the leader within two seconds.
const PERIOD: Duration = Duration::from_secs(1);
/// The timeout of one check.
const DEADLINE: Duration = Duration::from_secs(2);
/// A page up to this size is read to its end: some servers complain if a client hangs up earlier.
const PAGE_MAX: u64 = 64 * 1024;

/// Repeats the leader check of a group until the task is dropped.
pub(super) async fn follow(group: GroupId, what: CheckSpec, reports: UnboundedSender<TaskReport>) {
    let mut changes = ChangeFilter::default();
    loop {
        let (lead, detail) = leader_state(&what).await;
        if let Some(detail) = changes.accept(lead, &detail) {
            // Sending fails only after the main loop has exited.
            let _ = reports.send(TaskReport::Input(Input::LeaderChecked {
                group,
                lead,
                said: detail,
            }));
        }
        sleep(PERIOD).await;
    }
}

/// Runs a leader check once, and returns its result with an explanation.
pub async fn leader_state(what: &CheckSpec) -> (LeaderState, String) {
    match what {
        CheckSpec::Cmd(path) => program(path).await,
        CheckSpec::Http(url) => page(url).await,
        // The configuration parser rejects other kinds.
        other => (
            LeaderState::Unclear,
            format!("{other} cannot be used in `#@ follow=`; use an http:// URL or cmd=/PATH"),
        ),
    }
}

async fn page(url: &CheckUrl) -> (LeaderState, String) {
    let page = format!("http://{url}");

    let why = match timeout(DEADLINE, status_of(url)).await {
        Ok(Ok(Some(StatusLine { code: 200, text }))) => {
            return (LeaderState::Here, format!("{page} answers {text}"));
        }
        Ok(Ok(Some(StatusLine { text, .. }))) => {
            return (
                LeaderState::NotHere,
                format!("{page} answers {text}, expected 200"),
            );
        }
        Ok(Ok(None)) => format!("{page} did not send an HTTP response"),
        Ok(Err(error)) => format!("no answer from {page}: {error}"),
        Err(_) => format!("no answer from {page} within {DEADLINE:?}"),
    };
    (LeaderState::Unclear, why)
}

async fn status_of(url: &CheckUrl) -> std::io::Result<Option<StatusLine>> {
    let mut probe = Probe::send(connect(url).await?, Method::GET, &url.host, &url.path).await?;
    let status = probe.status().await?;
    let _ = probe.rest(PAGE_MAX).await;
    Ok(status)
}

/// Connects to the URL. All nodes share one configuration, so it names 127.0.0.1 even if the server
/// binds only to the node's own address. That address is tried if loopback refuses.
async fn connect(url: &CheckUrl) -> std::io::Result<TcpStream> {
    let own = url.host == "localhost" || url.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match TcpStream::connect((url.host.as_str(), url.port)).await {
        Err(error) if own && error.kind() == ErrorKind::ConnectionRefused => {
            TcpStream::connect(listening::address_on_port(url.port).ok_or(error)?).await
        }
        connected => connected,
    }
}

/// Runs a check program. As with `grep`, exit code 0 means yes, 1 means no, and anything else is an
/// error.
async fn program(path: &Path) -> (LeaderState, String) {
    match ProgramCall::plain(path.to_owned(), [""; 0], DEADLINE)
        .run(&ProcessLock::default())
        .await
    {
        Err(error) => (LeaderState::Unclear, format!("{}: {error}", path.display())),
        Ok(finished) => {
            let lead = match finished.status.code() {
                Some(0) => LeaderState::Here,
                Some(1) => LeaderState::NotHere,
                _ => LeaderState::Unclear,
            };
            (
                lead,
                format!(
                    "{} ended with {}{}",
                    path.display(),
                    describe_exit(finished.status),
                    finished.output.error_suffix()
                ),
            )
        }
    }
}

#[cfg(test)]
mod tests {
    //! Tests of leader checks by HTTP and by program.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use std::net::Ipv4Addr;
    use systole_drivers::testing::{
        ScriptedAgents, VirtualTime, in_private_network, ip, veth_pair, write_script,
    };
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc::unbounded_channel;

    fn url(port: u16) -> CheckUrl {
        CheckUrl {
            host: "127.0.0.1".into(),
            port,
            path: "/primary".into(),
        }
    }

    /// Answers one request with `with`, and returns the request.
    async fn serve(listener: &TcpListener, with: &str) -> String {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut asked = Vec::new();
        while !asked.ends_with(b"\r\n\r\n") {
            asked.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(with.as_bytes()).await.unwrap();
        String::from_utf8(asked).unwrap()
    }

    #[tokio::test]
    async fn only_http_200_means_leader_and_no_response_is_unclear() {
        let _time = VirtualTime::stopped();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        for (with, lead, detail) in [
            (
                "HTTP/1.0 200 OK\r\n\r\n{}",
                LeaderState::Here,
                "PAGE answers 200 OK",
            ),
            (
                "HTTP/1.1 503 Service Unavailable\r\n",
                LeaderState::NotHere,
                "PAGE answers 503 Service Unavailable, expected 200",
            ),
            (
                "HTTP/1.1 404\r\n\r\n",
                LeaderState::NotHere,
                "PAGE answers 404, expected 200",
            ),
            (
                "hello\r\n",
                LeaderState::Unclear,
                "PAGE did not send an HTTP response",
            ),
        ] {
            let page_url = url(port);
            let (found, asked) = tokio::join!(page(&page_url), serve(&listener, with));
            assert!(asked.starts_with("GET /primary HTTP/1.0\r\n"), "{asked}");
            assert_eq!(
                (
                    found.0,
                    &*found.1.replace(&format!("http://{page_url}"), "PAGE")
                ),
                (lead, detail)
            );
        }
        // Closing is not enough: a process that another test is spawning may hold a copy of the
        // socket.
        rustix::net::shutdown(&listener, rustix::net::Shutdown::Both).unwrap();
        let (lead, detail) = page(&url(port)).await;
        assert!(
            lead == LeaderState::Unclear && detail.contains("refused"),
            "{detail}"
        );
    }

    #[test]
    fn this_node_is_found_where_its_page_has_the_address_of_the_machine_alone() {
        in_private_network(|| async {
            veth_pair();
            let _time = VirtualTime::stopped();
            ip("addr add 10.9.0.77/24 dev left");
            let listener = TcpListener::bind("10.9.0.77:8008").await.unwrap();
            let page_url = url(8008);
            let (found, _) =
                tokio::join!(page(&page_url), serve(&listener, "HTTP/1.0 200 OK\r\n\r\n"));
            assert_eq!(
                found,
                (
                    LeaderState::Here,
                    "http://127.0.0.1:8008/primary answers 200 OK".into()
                )
            );
        });
    }

    #[tokio::test]
    async fn exit_code_decides_and_changes_are_reported() {
        let _time = VirtualTime::stopped();
        let agents = ScriptedAgents::new();
        let path = agents.path("leads");
        write_script(
            &path,
            &format!(
                "#!/bin/sh\nread code <{}\nexit $code\n",
                agents.path("code").display()
            ),
        );
        let (sender, mut reports) = unbounded_channel();
        std::fs::write(agents.path("code"), "0\n").unwrap();
        let group = GroupId::of_key("x");
        let task = tokio::spawn(follow(group, CheckSpec::Cmd(path.clone()), sender));
        for (next, lead, code) in [
            ("1\n", LeaderState::Here, 0),
            ("2\n", LeaderState::NotHere, 1),
            ("0\n", LeaderState::Unclear, 2),
        ] {
            let detail = format!("{} ended with exit code {code}", path.display());
            assert_eq!(
                reports.recv().await,
                Some(TaskReport::Input(Input::LeaderChecked {
                    group,
                    lead,
                    said: detail
                }))
            );
            std::fs::write(agents.path("code"), next).unwrap();
            // Timers are rounded up to a millisecond.
            tokio::time::advance(PERIOD + Duration::from_millis(1)).await;
        }
        task.abort();
    }
}
