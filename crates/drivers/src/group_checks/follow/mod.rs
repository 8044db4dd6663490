//! Runs the leader check of a group that follows an external leader, and reports changes to the heart process.

use super::ChangeFilter;
use crate::agent::process::{ProcessLock, ProgramCall, describe_exit};
use crate::monitor::{http_request, parse_status_line};
use crate::task::Task;
use crate::work::TaskReport;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use systole_config::ResourceGroup;
use systole_config::service_options::{CheckSpec, CheckUrl};
use systole_host::machine::listening;
use systole_types::{GroupId, Input, LeaderState};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{sleep, timeout};

/// The interval between checks, so that an address follows the leader within two seconds.
const PERIOD: Duration = Duration::from_secs(1);
/// The timeout of one check.
const DEADLINE: Duration = Duration::from_secs(2);
/// A page up to this size is read to its end: some servers complain if a client hangs up earlier.
const PAGE_MAX: u64 = 64 * 1024;

/// Starts the leader check, if the group has one.
pub fn begin(group: &ResourceGroup, reports: &UnboundedSender<TaskReport>) -> Option<Task> {
    let what = group.follow.clone()?;
    Some(Task::spawn(follow(group.id, what, reports.clone())))
}

async fn follow(group: GroupId, what: CheckSpec, reports: UnboundedSender<TaskReport>) {
    let mut changes = ChangeFilter::default();
    loop {
        let (lead, detail) = match &what {
            CheckSpec::Cmd(path) => program(path).await,
            CheckSpec::Http(url) => page(url).await,
            // The configuration parser rejects other kinds.
            other => (
                LeaderState::Unclear,
                format!("{other} cannot be used in `#@ follow=`; use an http:// URL or cmd=/PATH"),
            ),
        };
        if let Some(detail) = changes.accept(lead, &detail) {
            // Sending fails only after the main loop has exited.
            let _ = reports.send(TaskReport::Input(Input::LeaderChecked { group, lead, said: detail }));
        }
        sleep(PERIOD).await;
    }
}

async fn page(url: &CheckUrl) -> (LeaderState, String) {
    let page = format!("http://{url}");
    let asked = async {
        let (line, rest) = http_request(connect(url).await?, "GET", url).await?;
        let _ = rest.take(PAGE_MAX).read_to_end(&mut Vec::new()).await;
        std::io::Result::Ok(line)
    };
    let line = match timeout(DEADLINE, asked).await {
        Err(_) => return (LeaderState::Unclear, format!("no answer from {page} within {DEADLINE:?}")),
        Ok(Err(error)) => return (LeaderState::Unclear, format!("no answer from {page}: {error}")),
        Ok(Ok(line)) => line,
    };
    match parse_status_line(&line) {
        None => (LeaderState::Unclear, format!("{page} did not send an HTTP response")),
        Some((200, answer)) => (LeaderState::Here, format!("{page} answers {answer}")),
        Some((_, answer)) => (LeaderState::NotHere, format!("{page} answers {answer}, expected 200")),
    }
}

/// Connects to the URL. All nodes share one configuration, so it names 127.0.0.1 even if the server binds only to the
/// node's own address. That address is tried if loopback refuses.
async fn connect(url: &CheckUrl) -> std::io::Result<TcpStream> {
    let own = url.host == "localhost" || url.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match TcpStream::connect((url.host.as_str(), url.port)).await {
        Err(error) if own && error.kind() == ErrorKind::ConnectionRefused => {
            TcpStream::connect(listening::address_on_port(url.port).ok_or(error)?).await
        }
        connected => connected,
    }
}

/// Runs a check program. As with `grep`, exit code 0 means yes, 1 means no, and anything else is an error.
async fn program(path: &Path) -> (LeaderState, String) {
    match ProgramCall::plain(path.to_owned(), [""; 0], DEADLINE).run(&ProcessLock::default()).await {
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
mod tests;
