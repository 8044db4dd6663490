//! The checks of a standby: no service of the group runs here, and no other program has its ports.
//! See runner/preflight.rs for the checks that the active node runs too.

use crate::runner::{GroupRunner, preflight};
use std::net::SocketAddr;
use systole_drivers::process::ProcessLock;
use systole_drivers::services::agent::{AgentStatus, ServiceAgent};
use systole_drivers::services::kinds::compose::ComposeProject;
use systole_host::machine::listening;
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_observer::schedule::preflight::standby_subjects;
use systole_protocol::FindingKind;
use tokio::task::spawn_blocking;

/// Checks for stray services and occupied ports. Returns nothing while the state of a service is
/// unknown.
pub async fn check(runner: &GroupRunner, ports: Vec<SocketAddr>) -> Vec<CheckResult> {
    if runner.spares_services() {
        return standby_subjects(&runner.key)
            .map(CheckResult::passed)
            .into();
    }

    let Some(outcome) = stray_service(runner).await else {
        return Vec::new();
    };
    // A stray service explains a listener.
    let ports = if outcome == CheckOutcome::Passed {
        let published = runner.projects().flat_map(ComposeProject::published);
        ports.into_iter().chain(published).collect()
    } else {
        Vec::new()
    };
    vec![
        CheckResult {
            about: FindingKind::StrayService.of(&runner.key),
            outcome,
        },
        check_ports(runner, ports).await,
    ]
}

async fn stray_service(runner: &GroupRunner) -> Option<CheckOutcome> {
    let mut outcome = Some(CheckOutcome::Passed);
    // Begin with the last service, which is the most likely one to need the group's data.
    let candidates: Vec<_> = runner
        .agents()
        .filter(|(_, agent)| can_stray(agent))
        .collect();
    for (at, agent) in candidates.into_iter().rev() {
        if runner.is_for_other_group(at) || agent.is_plainly_inactive().await {
            continue;
        }
        // Bypass the group's lock, so that a failover never waits for this check.
        match agent.status(&ProcessLock::default()).await {
            AgentStatus::Running | AgentStatus::Degraded(_) if !runner.is_for_other_group(at) => {
                return Some(describe_stray(runner, at, agent));
            }
            AgentStatus::Unknown(_) => outcome = None,
            _ => {}
        }
    }
    outcome
}

fn describe_stray(runner: &GroupRunner, at: usize, agent: &ServiceAgent) -> CheckOutcome {
    let name = agent.public_name();
    let label = &runner.label;
    let fix = agent.unit().map_or_else(
        || "stop it".to_owned(),
        |unit| format!("stop it with: systemctl stop {unit}"),
    );
    let text = format!("{name} runs here, although this node is the standby of {label}; {fix}");
    // A start adopts a running service. That hurts only if the service was started without its
    // disk.
    if runner.needs_disk(at) {
        CheckOutcome::Failed(text)
    } else {
        CheckOutcome::Warning(text)
    }
}

/// Checks that no program listens on the ports of a group whose services are stopped.
pub async fn check_ports(runner: &GroupRunner, mut ports: Vec<SocketAddr>) -> CheckResult {
    // A replica listens on the standby too, so keep only the ports that cannot be its own.
    if runner.agents().any(|(_, agent)| agent.replica.is_some()) {
        let published: Vec<_> = runner
            .projects()
            .flat_map(ComposeProject::published)
            .collect();
        ports.retain(|at| matches!(at.port(), 80 | 443) || published.contains(at));
    }

    let about = FindingKind::OccupiedPort.of(&runner.key);
    if ports.is_empty() || !has_nothing_here(runner) {
        return CheckResult {
            about,
            outcome: CheckOutcome::Passed,
        };
    }
    let outcome = match spawn_blocking(move || occupied_port(&ports)).await {
        Ok(None) => CheckOutcome::Passed,
        Ok(Some(port)) => {
            let why = format!("another program listens on port {port} (ss -tlnp shows it)");
            CheckOutcome::Failed(preflight::cannot_take_over(&runner.label, &why))
        }
        Err(error) => {
            CheckOutcome::Inconclusive(format!("the check of the ports has no result: {error}"))
        }
    };
    CheckResult { about, outcome }
}

/// Whether the group has services besides replicas, and none of them may run on this standby.
fn has_nothing_here(runner: &GroupRunner) -> bool {
    let mut services = runner
        .agents()
        .filter(|(_, agent)| agent.replica.is_none())
        .peekable();
    services.peek().is_some()
        && !runner.spares_services()
        && services.all(|(at, agent)| can_stray(agent) && !runner.is_for_other_group(at))
}

/// Finds a port with a wildcard listener, which would receive the group's clients and keep its
/// service from starting.
fn occupied_port(ports: &[SocketAddr]) -> Option<u16> {
    let occupies = |listener: &SocketAddr| {
        let meets =
            |at: &SocketAddr| at.port() == listener.port() && (listener.is_ipv6() || at.is_ipv4());
        listener.ip().is_unspecified() && ports.iter().any(meets)
            || listener.ip().is_loopback() && ports.contains(listener)
    };
    listening::listeners()
        .map(|(at, _)| at)
        .find(occupies)
        .map(|at| at.port())
}

/// Whether it is a fault if the service reports running on a standby. Warm services and replicas
/// are meant to run there, and a script that has never reported "stopped" may always report
/// "running".
fn can_stray(agent: &ServiceAgent) -> bool {
    !agent.is_warm() && agent.replica.is_none() && agent.is_monitored() && agent.was_seen_stopped()
}
