//! Turns the answers and the files of web servers into findings.

use crate::runner::GroupRunner;
use std::collections::BTreeSet;
use systole_drivers::probe::compare;
use systole_drivers::probe::files::ServerFiles;
use systole_drivers::probe::profile::with_agents;
use systole_drivers::reports::TaskReport;
use systole_drivers::services::web::backends;
use systole_observer::checks::{CheckOutcome, CheckResult};
use systole_observer::profiles::ReceivedProfile;
use systole_protocol::web::{GroupProfile, ServiceProfile, SiteId};
use systole_protocol::{Finding, FindingKey, FindingKind};

/// Returns the keys of the findings that only this module reports.
pub fn subjects(runner: &GroupRunner) -> Vec<FindingKey> {
    let mut keys = Vec::new();
    for (_, agent) in runner.agents() {
        let mut kinds = vec![
            FindingKind::ServedCertificate,
            FindingKind::ServerError,
            FindingKind::ServerFiles,
            FindingKind::LocalBackend,
        ];
        if agent.is_warm() && agent.takes_requests() {
            kinds.push(FindingKind::WarmResponse);
        }
        keys.extend(
            kinds
                .into_iter()
                .map(|kind| runner.service_key(kind, agent)),
        );
    }
    keys
}

/// Sends each warm service on this standby the requests of the active node.
pub async fn of_warm_services(
    runner: &GroupRunner,
    received: &ReceivedProfile,
) -> Vec<CheckResult> {
    let mut results = Vec::new();
    for (service, agent) in with_agents(&received.profile, &runner.services()) {
        // The health check reports a warm service that is not running.
        if !agent.is_warm() || !agent.takes_requests() || !runner.is_monitoring() {
            continue;
        }
        let outcome = match compare::check_warm(&runner.services(), service, &received.from).await {
            None => CheckOutcome::Passed,
            Some(mismatch) => CheckOutcome::Failed(format!(
                "{} would not serve {} after a failover: {mismatch}. Check its configuration and backends, and reload it",
                service.name, runner.label
            )),
        };
        results.push(CheckResult {
            about: runner.service_key(FindingKind::WarmResponse, agent),
            outcome,
        });
    }
    results
}

/// Compares the files on this standby with those of the active node, and notes any difference.
pub async fn compare_files(runner: &GroupRunner, received: &ReceivedProfile) -> Vec<CheckResult> {
    let mut results = Vec::new();
    for (service, agent) in with_agents(&received.profile, &runner.services()) {
        for kind in [FindingKind::ServedCertificate, FindingKind::ServerError] {
            results.push(CheckResult {
                about: runner.service_key(kind, agent),
                outcome: CheckOutcome::Passed,
            });
        }

        let Some(active) = &service.files else {
            continue;
        };
        let Ok(Some(files)) =
            ServerFiles::of(agent, &runner.absent_dependencies(service.index)).await
        else {
            continue;
        };
        let about = runner.service_key(FindingKind::Certificate, agent);
        results.push(CheckResult {
            about,
            outcome: files.outcome(&runner.label, agent, false),
        });

        let about = runner.service_key(FindingKind::ServerFiles, agent);
        let finding = files.difference(active).map(|what| {
            let text = format!(
                "the {what} of {} differ between this node and {}; compare its configuration files",
                service.name, received.from
            );
            Finding {
                group: Some(runner.key.clone()),
                remark: true,
                ..Finding::new(about.clone(), text)
            }
        });
        runner.report(TaskReport::finding(about, finding));
    }
    results
}

/// Judges the answers of a group that runs on this node.
pub fn of_active_node(runner: &GroupRunner, profile: &GroupProfile) -> Vec<CheckResult> {
    let mut results = Vec::new();
    for (service, agent) in with_agents(profile, &runner.services())
        .into_iter()
        .filter(|(_, agent)| agent.web.is_some())
    {
        // The new standby reports the differences.
        let about = runner.service_key(FindingKind::ServerFiles, agent);
        runner.report(TaskReport::finding(about, None));

        let outcome =
            served_certificate(service).map_or(CheckOutcome::Passed, CheckOutcome::Warning);
        results.push(CheckResult {
            about: runner.service_key(FindingKind::ServedCertificate, agent),
            outcome,
        });

        // A failover does not repair what was wrong with the standby, so only good answers resolve
        // that.
        if !service.answers.iter().any(|seen| seen.is_server_error()) {
            for kind in [FindingKind::WarmResponse, FindingKind::LocalBackend] {
                results.push(CheckResult {
                    about: runner.service_key(kind, agent),
                    outcome: CheckOutcome::Passed,
                });
            }
        }
    }
    results
}

/// Reports server errors of the active node. A site that has never answered better may be meant to
/// answer so.
pub fn server_errors(
    runner: &GroupRunner,
    profile: &GroupProfile,
    good_sites: &BTreeSet<SiteId>,
) -> Vec<CheckResult> {
    let mut results = Vec::new();
    for (service, agent) in with_agents(profile, &runner.services())
        .into_iter()
        .filter(|(_, agent)| agent.web.is_some())
    {
        let mut errors = service.answers.iter().filter(|seen| seen.is_server_error());
        let outcome = match errors.find(|seen| good_sites.contains(&seen.site())) {
            Some(seen) => CheckOutcome::Warning(format!(
                "{} answers with errors: {} {}, although it worked before. Check its log and its backends",
                service.name, seen.request, seen.answer
            )),
            None => CheckOutcome::Passed,
        };
        results.push(CheckResult {
            about: runner.service_key(FindingKind::ServerError, agent),
            outcome,
        });
    }
    results
}

/// Checks that the active node's local backends listen on this standby too. A missing one refuses
/// no move, because systemd or another group may start it.
pub fn of_backends(runner: &GroupRunner, received: &ReceivedProfile) -> Vec<CheckResult> {
    let mut results = Vec::new();
    for (service, agent) in with_agents(&received.profile, &runner.services()) {
        let ServiceProfile {
            name,
            backends: expected,
            ..
        } = service;
        let outcome = match backends::listening_here(expected)
            .map(|open| expected.difference(&open).next().cloned())
        {
            Ok(None) => CheckOutcome::Passed,
            Ok(Some(backend)) => CheckOutcome::Warning(format!(
                "{name} needs a backend at {backend}, which listens on {} but not on this node. Start it, or add it \
                 to the group in haresources",
                received.from
            )),
            Err(error) => {
                CheckOutcome::Warning(format!("cannot check the backends of {name}: {error}"))
            }
        };
        results.push(CheckResult {
            about: runner.service_key(FindingKind::LocalBackend, agent),
            outcome,
        });
    }
    results
}

/// Describes an invalid certificate that is served although the preflight check finds no such file.
fn served_certificate(service: &ServiceProfile) -> Option<String> {
    if service
        .files
        .as_ref()
        .is_some_and(|files| !files.unusable.is_empty())
    {
        return None;
    }
    let (request, fault) = service
        .answers
        .iter()
        .find_map(|seen| Some((&seen.request, seen.certificate?.fault?)))?;
    Some(format!(
        "{request} has a certificate that {fault}; renew it, and reload {}",
        service.name
    ))
}
