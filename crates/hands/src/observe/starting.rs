//! Looks at a group as a client would while one of its members starts here.

use super::Readiness;
use crate::runner::GroupRunner;
use crate::shared_observer::SharedObserver;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use systole_drivers::network::kernel;
use systole_drivers::services::ports::ListeningSockets;
use systole_drivers::services::web::observation::observe_all;
use systole_drivers::task::Task;
use systole_host::machine::listening;
use systole_observer::clients::StartSample;
use systole_types::GroupId;
use tokio::time::{Instant, sleep};

/// A site that takes longer to answer counts as not served.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

impl Readiness {
    /// Begins or ends the requests to a group, as the observer needs them.
    pub(super) fn follow_start(&self, id: GroupId) {
        let is_wanted = self.observer().start_sample_due(id).is_some();
        let mut running = self.start_requests.lock();
        running.remove(&id);
        if is_wanted && let Some(runner) = self.runner(id) {
            running.insert(
                id,
                Task::spawn(sample_until_started(self.observer.clone(), runner)),
            );
        }
    }
}

async fn sample_until_started(observer: SharedObserver, runner: Arc<GroupRunner>) {
    loop {
        let Some(pause) = observer.lock().start_sample_due(runner.id) else {
            return;
        };
        if !pause.is_zero() {
            sleep(pause).await;
            continue;
        }

        let began = Instant::now();
        let sample = sample(&observer, &runner).await;
        observer
            .lock()
            .record_start_sample(runner.id, &sample, began.elapsed());
    }
}

async fn sample(observer: &SharedObserver, runner: &GroupRunner) -> StartSample {
    let addresses = runner.addresses();
    // A request to an absent address would reach another machine.
    let has_addresses =
        kernel::recent().is_ok_and(|own| addresses.iter().all(|ip| own.has_ip(*ip)));
    if !has_addresses {
        return StartSample::default();
    }

    let mut requests = Vec::new();
    let mut trusts_ports = true;
    for (_, agent) in runner.agents() {
        trusts_ports &= agent.replica.is_none() && agent.project().is_none() && agent.web.is_none();
        if let Some(server) = agent.web.as_ref().filter(|_| agent.takes_requests()) {
            requests.extend(server.known_ports().requests(&addresses, true));
        }
    }
    // A server that has not run here yet has no known ports, and a guess at a port's protocol may be wrong.
    let proven = observer.lock().client_requests(runner.id);
    if !proven.is_empty() {
        requests = proven;
    }
    let answers = observe_all(requests, REQUEST_TIMEOUT).await;

    let ports = observer.lock().proven_ports(runner.id);
    let open: BTreeSet<u16> = listening::listeners().map(|(at, _)| at.port()).collect();
    StartSample {
        is_listening: ports.iter().all(|at| open.contains(&at.port()))
            && !has_failed_listener(runner).await,
        trusts_ports: trusts_ports && !ports.is_empty(),
        answers: answers.iter().map(|seen| seen.answer).collect(),
    }
}

/// A hung service keeps its ports until it has been stopped.
async fn has_failed_listener(runner: &GroupRunner) -> bool {
    let failed: Vec<_> = runner
        .agents()
        .filter(|(at, _)| runner.has_failed(*at))
        .collect();
    if failed.is_empty() {
        return false;
    }

    let sockets = ListeningSockets::of_group(&runner.services()).await;
    failed
        .iter()
        .any(|(_, agent)| sockets.port_count(&agent.resource) > 0)
}
