//! Stops a unit, even while systemd is stopping Systole's own unit or shutting down.
//!
//! Systole's unit may be ordered after a managed unit, directly or through a third one. systemd
//! then delays stopping that unit until Systole has stopped, while Systole waits for that unit: a
//! deadlock. The job mode "ignore-dependencies" avoids it, but then dependent units must be stopped
//! explicitly.

use super::bus::{SystemdBus, UNIT, proxy};
use super::job;
use super::snapshot::{UnitActivity, UnitSnapshot};
use super::tree::UnitTree;
use rustix::process::Signal;
use std::collections::{BTreeSet, VecDeque};
use zbus::{OwnedObjectPath, Proxy};

/// Stops a unit and its dependents, and waits for all of them, because a worker may take longer
/// than its parent unit. Returns `done`, or the result of the first job that failed.
pub async fn stop(bus: &SystemdBus, name: &str) -> zbus::Result<String> {
    let manager = bus.manager().await?;
    // This process may not belong to any unit.
    let own: Option<OwnedObjectPath> = manager.call("GetUnitByPID", &std::process::id()).await.ok();
    let down = goes_down(&manager, own.as_ref()).await?;
    let tree = UnitTree::of(bus, name).await?;
    let sockets = sockets(bus, &tree.unit).await?;
    let mut others = with_dependents(bus, tree, own.as_ref()).await?;
    let mode = if down {
        "ignore-dependencies"
    } else {
        // Stop the unit first, so that systemd orders its dependents. The later jobs only wait for
        // them.
        others.rotate_right(1);
        "replace"
    };
    let mut ended = "done".to_owned();
    for unit in sockets.into_iter().chain(others) {
        let result = job::run(&manager, "StopUnit", &unit, mode).await?;
        if ended == "done" {
            ended = result;
        }
    }
    Ok(ended)
}

/// Returns the sockets that only this unit pulled in. Left listening, they would activate it again.
async fn sockets(bus: &SystemdBus, unit: &UnitSnapshot) -> zbus::Result<Vec<String>> {
    let known = BTreeSet::from([unit.name.clone()]);
    let mut found = Vec::new();
    for name in unit
        .triggered_by()
        .filter(|name| unit.starts().any(|started| started == *name))
    {
        let socket = UnitSnapshot::of(bus, name).await?;
        if socket.activity == UnitActivity::Runs && socket.is_only_for(&known) {
            found.push(socket.name);
        }
    }
    Ok(found)
}

/// Sends SIGKILL to all processes of these units.
pub async fn kill(bus: &SystemdBus, units: &BTreeSet<String>) -> zbus::Result<()> {
    let manager = bus.manager().await?;
    for unit in units {
        match manager
            .call::<_, _, ()>("KillUnit", &(unit, "all", Signal::KILL.as_raw()))
            .await
        {
            // A method error means that the unit has no process left to kill.
            Err(zbus::Error::MethodError(..)) | Ok(()) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Whether Systole's own unit is stopping or the system is shutting down.
async fn goes_down(manager: &Proxy<'_>, own: Option<&OwnedObjectPath>) -> zbus::Result<bool> {
    if manager.get_property::<String>("SystemState").await? == "stopping" {
        return Ok(true);
    }
    let Some(own) = own else { return Ok(false) };
    let own = proxy(manager.connection(), own.as_str(), UNIT).await?;
    if own.get_property::<String>("ActiveState").await? == "deactivating" {
        return Ok(true);
    }
    let (id, path): (u32, OwnedObjectPath) = own.get_property("Job").await?;
    if id == 0 {
        return Ok(false);
    }
    let waiting = proxy(
        manager.connection(),
        path.as_str(),
        "org.freedesktop.systemd1.Job",
    )
    .await?;
    // Ignore a job that has finished meanwhile.
    let kind: String = waiting.get_property("JobType").await.unwrap_or_default();
    Ok(kind == "stop" || kind == "restart")
}

/// Lists the active workers and dependents, followed by the unit itself. Never includes Systole's
/// own unit.
async fn with_dependents(
    bus: &SystemdBus,
    tree: UnitTree,
    own: Option<&OwnedObjectPath>,
) -> zbus::Result<Vec<String>> {
    let UnitTree {
        unit,
        workers: parts,
    } = tree;
    // Visit each unit once, because dependencies can be cyclic.
    let mut seen: BTreeSet<String> = own
        .map(|path| path.to_string())
        .into_iter()
        .chain([unit.path.clone()])
        .collect();
    let mut open = followers(bus, &unit).await?;
    open.extend(
        parts
            .into_iter()
            .filter(|part| part.own)
            .map(|part| part.unit.name),
    );
    let mut found = vec![unit.name];
    while let Some(name) = open.pop_front() {
        let unit = UnitSnapshot::of(bus, &name).await?;
        if !seen.insert(unit.path.clone()) {
            continue;
        }
        open.extend(followers(bus, &unit).await?);
        if !matches!(unit.state.as_str(), "inactive" | "failed") {
            found.push(name);
        }
    }
    found.reverse();
    Ok(found)
}

/// Returns the units that must stop with this one. That includes services activated only by this
/// socket, which would otherwise keep serving.
async fn followers(bus: &SystemdBus, unit: &UnitSnapshot) -> zbus::Result<VecDeque<String>> {
    let mut found: VecDeque<String> = unit.stops().cloned().collect();
    if !unit.name.ends_with(".socket") {
        return Ok(found);
    }
    let known = BTreeSet::from([unit.name.clone()]);
    for name in unit.triggers() {
        if UnitSnapshot::of(bus, name).await?.is_only_for(&known) {
            found.push_back(name.clone());
        }
    }
    Ok(found)
}
