//! Lists the connections that no process has accepted, and finds the service for which they wait.

use super::Readiness;
use crate::runner::GroupRunner;
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use systole_drivers::services::agent::ServiceAgent;
use systole_drivers::services::ports::{ListeningSockets, open_files_by_service};
use systole_observer::checks::CheckOutcome;
use systole_observer::schedule::CheckId;
use systole_observer::schedule::waiting::QueuedClient;
use systole_protocol::FindingKind;
use systole_sys::netlink::{WaitingConnection, unix_queues, waiting_connections};
use systole_types::util::text::clean;
use tokio::task::spawn_blocking;

/// Returns whether a hang of one of the group's services would otherwise be noticed late, or never.
pub fn applies_to(runner: &GroupRunner) -> bool {
    runner.agents().any(|(_, agent)| is_covered(agent))
}

/// The default check of a web server takes its time, because its failure causes a restart.
fn is_covered(agent: &ServiceAgent) -> bool {
    let has_own_check = agent.replica.is_some() || agent.check().0.is_some();
    !has_own_check && (agent.web.is_none() || agent.takes_requests())
}

impl Readiness {
    pub(super) async fn check_queues(&self, id: CheckId, runner: &GroupRunner) {
        let listed = spawn_blocking(list)
            .await
            .unwrap_or_else(|error| Err(error.into()));
        let lasting = self
            .observer()
            .record_queues(id, listed.map_err(|error| error.to_string()));
        if !lasting.is_empty() {
            let outcome = self.judge_queues(runner, &lasting).await;
            self.observer().record_hang(id, lasting, outcome);
        }
    }

    /// Names the first service that one of these connections waits for.
    async fn judge_queues(&self, runner: &GroupRunner, lasting: &[QueuedClient]) -> CheckOutcome {
        let sockets = ListeningSockets::of_group(&runner.services()).await;
        let open_files = open_files_by_service(&runner.services()).await;
        for (_, agent) in runner.agents().filter(|(_, agent)| is_covered(agent)) {
            let (listeners, _) = sockets.of_service(&agent.resource);
            let files = open_files.get(&agent.resource);
            let Some(socket) = lasting
                .iter()
                .find_map(|it| own_socket(it, &listeners, files))
            else {
                continue;
            };

            let errors = runner.service_key(FindingKind::ServerError, agent);
            let advice = match agent.web {
                Some(_) if self.observer().accepts(errors) => continue,
                Some(_) => "Check its load and its log",
                None => "To have it restarted then, give it a `check=`",
            };
            return CheckOutcome::Warning(format!(
                "clients may not reach {}: {} leaves connections to {socket} waiting, so it hangs or is overloaded. {advice}",
                runner.label,
                agent.public_name()
            ));
        }
        CheckOutcome::Passed
    }
}

fn list() -> io::Result<BTreeSet<QueuedClient>> {
    let mut all = BTreeSet::new();
    for WaitingConnection { local, remote } in waiting_connections()? {
        all.insert(QueuedClient::Tcp { local, remote });
    }
    for queue in unix_queues()? {
        all.insert(QueuedClient::Unix {
            path: clean(&queue.path, 108),
            listener: queue.inode,
            client: queue.first_client,
        });
    }
    Ok(all)
}

/// Names the socket at which a client waits, if it is among a service's listeners or open files.
fn own_socket(
    client: &QueuedClient,
    listeners: &BTreeSet<SocketAddr>,
    files: Option<&BTreeSet<String>>,
) -> Option<String> {
    match client {
        QueuedClient::Tcp { local, .. } => {
            let is_own = listeners.iter().any(|it| it.port() == local.port());
            is_own.then(|| local.to_string())
        }
        QueuedClient::Unix { path, listener, .. } => {
            let is_own = files?.contains(&format!("socket:[{listener}]"));
            is_own.then(|| path.clone())
        }
    }
}
