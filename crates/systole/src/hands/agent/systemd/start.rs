//! Starts a unit and verifies that it or its workers are running.

use super::bus::{Bus, UNIT, proxy};
use super::job;
use super::seen::{Doing, Seen};
use super::whole::Whole;
use crate::hands::agent::{Failure, State};
use zbus::Proxy;

/// A unit condition as on D-Bus: name, trigger flag, negation flag, value, and result (negative if it failed).
type Condition = (String, bool, bool, String, i32);

/// Starts the unit. The text of a failure continues the phrase "start of UNIT".
pub async fn start(bus: &Bus, name: &str) -> zbus::Result<Option<Failure>> {
    bus.keeping(name, try_to_start(bus, name)).await
}

async fn try_to_start(bus: &Bus, name: &str) -> zbus::Result<Option<Failure>> {
    let (manager, before) = (bus.manager().await?, Whole::of(bus, name).await?);
    for unit in before.units() {
        forgive(&manager, &unit.name).await;
    }
    listen(bus, &before.unit).await?;
    let result = job::run(&manager, "StartUnit", name, "replace").await?;
    let whole = settled(bus, name).await?;
    let see = format!("(see: systemctl status {name})");
    if result != "done" {
        return Ok(Some(Failure { why: format!("ended with {result:?} {see}"), killed: whole.unit.was_killed() }));
    }
    if let Some(condition) = unmet(bus, &whole.unit).await? {
        return Ok(Some(format!("was skipped: {condition} is not met {see}").into()));
    }
    if whole.unit.doing != Doing::Stays || whole.state() != State::Stopped {
        return Ok(None);
    }
    let failure = |part: &Seen| {
        let why = format!("left nothing running: {}", part.end(&part.name));
        Failure { why, killed: part.was_killed() }
    };
    Ok(whole.dead().map(failure))
}

/// Waits for worker units that are still starting, and returns the resulting state.
async fn settled(bus: &Bus, name: &str) -> zbus::Result<Whole> {
    let (manager, whole) = (bus.manager().await?, Whole::of(bus, name).await?);
    let mut waited = false;
    for part in whole.parts.iter().filter(|part| part.unit.doing == Doing::Moves) {
        // Joins the start that is under way.
        job::run(&manager, "StartUnit", &part.unit.name, "replace").await?;
        waited = true;
    }
    if waited { Whole::of(bus, name).await } else { Ok(whole) }
}

/// Resets the unit's start rate limit, which could block it for minutes after its fault is fixed.
async fn forgive(manager: &Proxy<'_>, name: &str) {
    let _ = manager.call::<_, _, ()>("ResetFailedUnit", &name).await;
}

/// Restarts the enabled but inactive sockets of a stopped service. A running service would hold their ports.
async fn listen(bus: &Bus, unit: &Seen) -> zbus::Result<()> {
    let manager = bus.manager().await?;
    for name in unit.triggered_by().filter(|name| unit.doing == Doing::Rests && name.ends_with(".socket")) {
        let socket = Seen::of(bus, name).await?;
        if socket.doing == Doing::Rests && socket.enabled {
            forgive(&manager, name).await;
            // If this fails, starting the service gives a better error.
            let _ = job::run(&manager, "StartUnit", name, "replace").await;
        }
    }
    Ok(())
}

/// Returns the condition that skipped the start, if any. systemd reports such a job as done.
async fn unmet(bus: &Bus, unit: &Seen) -> zbus::Result<Option<String>> {
    if !(unit.left_out && unit.state == "inactive") {
        return Ok(None);
    }
    let manager = bus.manager().await?;
    let unit = proxy(manager.connection(), &unit.path, UNIT).await?;
    let all: Vec<Condition> = unit.get_property("Conditions").await?;
    let unmet = all.into_iter().find(|(.., holds)| *holds < 0);
    Ok(unmet.map(|(name, _, negated, value, _)| format!("{name}={}{value}", if negated { "!" } else { "" })))
}
