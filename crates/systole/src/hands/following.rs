//! Asks on this node whether it leads, for a group that follows a leader, and tells heart whenever the answer changes.
//! Not here: where the group runs for that (core).

use super::agent::process::{Call, Turn, exit_words};
use super::task::Task;
use super::watching::{answer, status};
use super::work::Report;
use crate::machine::listening;
use crate::text::clean;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use systole_config::Group;
use systole_config::watching::{Check, Url};
use systole_core::{GroupId, Input, Lead};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep, timeout};

/// An address is to follow within a second or two.
const PERIOD: Duration = Duration::from_secs(1);
/// What takes longer is no answer.
const DEADLINE: Duration = Duration::from_secs(2);
/// A page up to this size is read to its end: some servers complain if a client hangs up earlier.
const PAGE_MAX: u64 = 64 * 1024;

/// Other words for the same answer are told this often at most: a program may say something new each time.
const REWORDED: Duration = Duration::from_secs(10);

/// Nothing for a group that follows nobody.
pub fn begin(group: &Group, reports: &UnboundedSender<Report>) -> Option<Task> {
    let what = group.follow.clone()?;
    Some(Task::spawn(follow(group.id, what, reports.clone())))
}

async fn follow(group: GroupId, what: Check, reports: UnboundedSender<Report>) {
    let mut told: Option<(Lead, String, Instant)> = None;
    loop {
        let (lead, said) = match &what {
            Check::Cmd(path) => program(path).await,
            Check::Http(url) => page(url).await,
            // The files allow no others.
            other => (Lead::Unclear, format!("{other} cannot say who leads")),
        };
        let said = clean(&said, 500);
        let known = |(before, words, at): &(Lead, String, Instant)| {
            *before == lead && (*words == said || at.elapsed() < REWORDED)
        };
        if !told.as_ref().is_some_and(known) {
            told = Some((lead, said.clone(), Instant::now()));
            // After the main loop has gone there is nobody to tell.
            let _ = reports.send(Report::News(Input::Followed { group, lead, said }));
        }
        sleep(PERIOD).await;
    }
}

async fn page(url: &Url) -> (Lead, String) {
    let page = format!("http://{url}");
    let asked = async {
        let (line, rest) = answer(connect(url).await?, "GET", url).await?;
        let _ = rest.take(PAGE_MAX).read_to_end(&mut Vec::new()).await;
        std::io::Result::Ok(line)
    };
    let line = match timeout(DEADLINE, asked).await {
        Err(_) => return (Lead::Unclear, format!("no answer from {page} within {DEADLINE:?}")),
        Ok(Err(error)) => return (Lead::Unclear, format!("no answer from {page}: {error}")),
        Ok(Ok(line)) => line,
    };
    match status(&line) {
        None => (Lead::Unclear, format!("what answers at {page} is no web server")),
        Some((200, answer)) => (Lead::Here, format!("{page} answers {answer}")),
        Some((_, answer)) => (Lead::NotHere, format!("{page} answers {answer}, and not 200")),
    }
}

/// The files are the same on all nodes, so they name this one 127.0.0.1, also where its page has the machine's own address.
async fn connect(url: &Url) -> std::io::Result<TcpStream> {
    let own = url.host == "localhost" || url.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match TcpStream::connect((url.host.as_str(), url.port)).await {
        Err(error) if own && error.kind() == ErrorKind::ConnectionRefused => {
            TcpStream::connect(listening::place(url.port).ok_or(error)?).await
        }
        connected => connected,
    }
}

/// As `grep` has it: 0 is yes, 1 is no, and everything else says that it could not tell.
async fn program(path: &Path) -> (Lead, String) {
    match Call::plain(path.to_owned(), [""; 0], DEADLINE).run(&Turn::default()).await {
        Err(error) => (Lead::Unclear, format!("{}: {error}", path.display())),
        Ok(finished) => {
            let lead = match finished.status.code() {
                Some(0) => Lead::Here,
                Some(1) => Lead::NotHere,
                _ => Lead::Unclear,
            };
            (lead, format!("{} gave {}{}", path.display(), exit_words(finished.status), finished.output.said()))
        }
    }
}

#[cfg(test)]
mod tests;
