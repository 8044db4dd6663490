//! Starts a unit and verifies that it or its workers are running.

use super::bus::{SystemdBus, UNIT, proxy};
use super::job;
use super::snapshot::{UnitActivity, UnitSnapshot};
use super::tree::UnitTree;
use crate::services::agent::{ActionFailure, AgentStatus};
use zbus::Proxy;

/// A unit condition as on D-Bus: name, trigger flag, negation flag, value, and result (negative if
/// it failed).
type UnitCondition = (String, bool, bool, String, i32);

/// Starts the unit. A returned failure is worded so that the caller can prefix it with "start of
/// UNIT".
pub async fn start(bus: &SystemdBus, name: &str) -> zbus::Result<Option<ActionFailure>> {
    bus.with_unit_loaded(name, try_to_start(bus, name)).await
}

async fn try_to_start(bus: &SystemdBus, name: &str) -> zbus::Result<Option<ActionFailure>> {
    let manager = bus.manager().await?;
    let before = UnitTree::of(bus, name).await?;
    if is_active_without_workers(&before) {
        // systemd does not run the commands of an active unit again.
        job::run(&manager, "StopUnit", name, "replace").await?;
    }
    for unit in before.units() {
        reset_failed(&manager, &unit.name).await;
    }
    listen(bus, &before.unit).await?;
    let result = job::run(&manager, "StartUnit", name, "replace").await?;
    let tree = wait_for_workers(bus, name).await?;
    let see = format!("(see: systemctl status {name})");
    if result != "done" {
        return Ok(Some(ActionFailure {
            why: format!("ended with {result:?} {see}"),
            killed: tree.unit.was_killed(),
        }));
    }
    if let Some(condition) = unmet(bus, &tree.unit).await? {
        return Ok(Some(
            format!("was skipped: {condition} is not met {see}").into(),
        ));
    }
    if !is_active_without_workers(&tree) {
        return Ok(None);
    }
    let failure = |worker: &UnitSnapshot| {
        let why = format!(
            "left nothing running: {}",
            worker.describe_exit(&worker.name)
        );
        ActionFailure {
            why,
            killed: worker.was_killed(),
        }
    };
    Ok(tree.dead().map(failure))
}

fn is_active_without_workers(tree: &UnitTree) -> bool {
    tree.unit.activity == UnitActivity::ActiveWithoutProcess && tree.state() == AgentStatus::Stopped
}

/// Waits for worker units that are still starting, and returns the resulting state.
async fn wait_for_workers(bus: &SystemdBus, name: &str) -> zbus::Result<UnitTree> {
    let manager = bus.manager().await?;
    let tree = UnitTree::of(bus, name).await?;
    let mut waited = false;
    for worker in tree
        .workers
        .iter()
        .filter(|worker| worker.unit.activity == UnitActivity::InTransition)
    {
        // The worker unit is already starting, so this request only waits for its existing start
        // job.
        job::run(&manager, "StartUnit", &worker.unit.name, "replace").await?;
        waited = true;
    }
    if waited {
        UnitTree::of(bus, name).await
    } else {
        Ok(tree)
    }
}

/// Resets the unit's start rate limit, which could block it for minutes after its fault is fixed.
async fn reset_failed(manager: &Proxy<'_>, name: &str) {
    let _ = manager.call::<_, _, ()>("ResetFailedUnit", &name).await;
}

/// Restarts the enabled but inactive sockets of a stopped service. A running service would hold
/// their ports.
async fn listen(bus: &SystemdBus, unit: &UnitSnapshot) -> zbus::Result<()> {
    let manager = bus.manager().await?;
    for name in unit
        .triggered_by()
        .filter(|name| unit.activity == UnitActivity::Inactive && name.ends_with(".socket"))
    {
        let socket = UnitSnapshot::of(bus, name).await?;
        if socket.activity == UnitActivity::Inactive && socket.enabled {
            reset_failed(&manager, name).await;
            // Ignore a failure to start the socket, because starting the service then gives a
            // better error.
            let _ = job::run(&manager, "StartUnit", name, "replace").await;
        }
    }
    Ok(())
}

/// Returns the condition that skipped the start, if any. systemd reports such a job as done.
async fn unmet(bus: &SystemdBus, unit: &UnitSnapshot) -> zbus::Result<Option<String>> {
    if !(unit.skipped && unit.state == "inactive") {
        return Ok(None);
    }
    let manager = bus.manager().await?;
    let unit = proxy(manager.connection(), &unit.path, UNIT).await?;
    let all: Vec<UnitCondition> = unit.get_property("Conditions").await?;
    let unmet = all.into_iter().find(|(.., holds)| *holds < 0);
    Ok(unmet.map(|(name, _, negated, value, _)| {
        format!("{name}={}{value}", if negated { "!" } else { "" })
    }))
}
