//! Translates between the engine's view of a project and the supervisor's.

use super::container::Container;
use super::error::{ComposeError, Result};
use super::model::ProjectModel;
use systole_protocol::time::{ms, span};
use systole_supervisor::containers::{
    self, ContainerFault, ContainerHealth, ExitCause, FaultKind, ObservedContainer, RunState,
    STOP_ALLOWANCE, ServiceDefinition,
};

/// Returns the services that must be supervised.
pub(super) fn services(model: &ProjectModel) -> Vec<ServiceDefinition> {
    let mut services = Vec::new();
    for (name, service) in &model.services {
        if model.is_awaited(name) {
            continue;
        }
        services.push(ServiceDefinition {
            name: name.clone(),
            has_clients: service.has_clients(),
            is_long_running: service.is_long_running(),
            restarts_on_failure: service.restart_policy().restarts(),
        });
    }
    services
}

/// Describes a container. The cause of an exit needs a further request, and is left to the caller.
pub(super) fn observed(container: &Container) -> ObservedContainer {
    let state = if !container.state.running {
        RunState::Exited {
            code: container.state.exit_code,
            cause: ExitCause::Itself,
        }
    } else if container.state.paused {
        RunState::Paused
    } else {
        RunState::Running(match container.health() {
            Some("starting") => ContainerHealth::Starting,
            Some("healthy") => ContainerHealth::Healthy,
            Some("unhealthy") => ContainerHealth::Unhealthy,
            _ => ContainerHealth::Unchecked,
        })
    };
    ObservedContainer {
        id: container.id.clone(),
        service: container.service().to_owned(),
        state,
        has_web_port: container
            .published()
            .any(|at| matches!(at.port(), 80 | 443)),
    }
}

/// Compares the containers with the project's definition.
pub(super) fn faults(model: &ProjectModel, all: &[Container]) -> Vec<ContainerFault> {
    let observed: Vec<_> = all.iter().map(observed).collect();
    containers::faults(&services(model), &observed)
}

/// Returns the container that has the fault, unless it is missing.
pub(super) fn container_of<'a>(
    fault: &ContainerFault,
    all: &'a [Container],
) -> Option<&'a Container> {
    all.iter()
        .find(|one| Some(&one.id) == fault.container.as_ref())
}

/// Describes a fault for the status and the log.
pub(super) fn describe(fault: &ContainerFault, all: &[Container]) -> String {
    let subject = format!("the container of {}", fault.service);
    if let Some(container) = container_of(fault, all)
        && !container.state.running
        && !container.state.error.is_empty()
    {
        return format!("{subject} cannot start ({})", container.state.error);
    }

    match fault.kind {
        FaultKind::Missing => format!("{subject} does not exist"),
        FaultKind::Exited {
            code,
            cause: ExitCause::StopCommand,
        } => format!(
            "{subject} is not running (exit status {code}), because a command has stopped it. Outside \
             maintenance it is started again within {}",
            span(ms(STOP_ALLOWANCE))
        ),
        FaultKind::Exited { code, .. } | FaultKind::JobFailed { code } => {
            format!("{subject} is not running (exit status {code})")
        }
        FaultKind::Paused => format!("{subject} is paused"),
        FaultKind::Unhealthy => format!("{subject} is unhealthy"),
    }
}

/// Returns an error that names the faults, if there are any.
pub(super) fn require_no_faults(faults: &[ContainerFault], all: &[Container]) -> Result<()> {
    if faults.is_empty() {
        return Ok(());
    }
    let texts: Vec<_> = faults.iter().map(|fault| describe(fault, all)).collect();
    Err(ComposeError::Faulty(texts.join(", ")))
}

#[cfg(test)]
#[test]
fn exit_is_judged_by_the_definition_of_the_service() -> Result<()> {
    let model = ProjectModel::parse(
        r#"{"name": "shop", "services": {
        "web": {"ports": [{}], "depends_on": {"migrate": {"condition": "service_completed_successfully"}}},
        "worker": {"restart": "always"}, "retried": {"restart": "on-failure:3"},
        "migrate": {}, "job": {}, "off": {"restart": "always", "deploy": {"replicas": 0}}}}"#,
    )?;
    let exit = |code| {
        let cause = ExitCause::Itself;
        Some(FaultKind::Exited { code, cause })
    };

    for (exited, code, expected) in [
        ("web", 0, exit(0)),
        ("worker", 0, exit(0)),
        ("migrate", 0, None),
        ("retried", 0, None),
        ("retried", 1, exit(1)),
        ("job", 0, None),
        ("job", 1, Some(FaultKind::JobFailed { code: 1 })),
        ("job", 137, exit(137)),
    ] {
        let containers = ["web", "worker", "retried", "migrate", "job"].map(|service| {
            let mut container = Container::default();
            container.config.labels.service = service.to_owned();
            container.state.running = service != exited;
            container.state.exit_code = code;
            container
        });
        let faults = faults(&model, &containers);
        let found: Vec<_> = faults.iter().map(|fault| fault.kind).collect();
        assert_eq!(found, Vec::from_iter(expected), "{exited} {code}");
    }
    Ok(())
}
