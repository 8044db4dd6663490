//! Starting one unit, and finding out whether its work is done then.
//! Not here: deadlines.

use super::bus::{Bus, UNIT, proxy};
use super::job;
use super::seen::{Doing, Seen};
use super::whole::Whole;
use crate::hands::agent::{Failure, State};
use zbus::Proxy;

/// A condition of a unit: its name, two switches, its value, and whether it holds (below zero: it does not).
type Condition = (String, bool, bool, String, i32);

/// Gives what was wrong, as the rest of a sentence.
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
        return Ok(Some(format!("did nothing: {condition} is not met {see}").into()));
    }
    let dead = whole.dead().filter(|_| whole.unit.doing == Doing::Stays && whole.state() == State::Stopped);
    let failure = |part: &Seen| {
        let why = format!("started nothing that runs: {}", part.end(&part.name));
        Failure { why, killed: part.was_killed() }
    };
    Ok(dead.map(failure))
}

/// What became of the start: those that do its work may need longer for theirs.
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

/// A unit that failed a few times in a row may have to wait for minutes, also once it is mended.
async fn forgive(manager: &Proxy<'_>, name: &str) {
    let _ = manager.call::<_, _, ()>("ResetFailedUnit", &name).await;
}

/// A socket that has failed, and that is to listen since the machine was started, gets its clients back. Not while the service
/// runs: it has the port.
async fn listen(bus: &Bus, unit: &Seen) -> zbus::Result<()> {
    let manager = bus.manager().await?;
    for name in unit.triggered_by().filter(|name| unit.doing == Doing::Rests && name.ends_with(".socket")) {
        let socket = Seen::of(bus, name).await?;
        if socket.doing == Doing::Rests && socket.enabled {
            forgive(&manager, name).await;
            // Where that fails, the start of the service says more.
            let _ = job::run(&manager, "StartUnit", name, "replace").await;
        }
    }
    Ok(())
}

/// For systemd a start that a condition forbids is done as well.
async fn unmet(bus: &Bus, unit: &Seen) -> zbus::Result<Option<String>> {
    if !(unit.left_out && unit.state == "inactive") {
        return Ok(None);
    }
    let manager = bus.manager().await?;
    let unit = proxy(manager.connection(), &unit.path, UNIT).await?;
    let all: Vec<Condition> = unit.get_property("Conditions").await?;
    let unmet = all.into_iter().find(|(.., holds)| *holds < 0);
    Ok(unmet.map(|(name, _, negated, value, _)| format!("its {name}={}{value}", if negated { "!" } else { "" })))
}
