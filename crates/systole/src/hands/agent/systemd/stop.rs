//! Stopping one unit, also while systemd stops our own unit or the whole machine.
//! Not here: deadlines, and what the result of the job means.
//!
//! Our unit may be ordered after one that it runs: by an administrator, or because both are ordered with a third. systemd
//! then begins no stop of that unit until the stop of ours is done; but ours is not done before that unit is stopped. The mode
//! "ignore-dependencies" ends this wait, and with it what systemd does at other times: stopping those that belong to the unit.

use super::bus::{Bus, UNIT, proxy};
use super::job;
use super::seen::{Doing, Seen};
use super::whole::Whole;
use rustix::process::Signal;
use std::collections::{BTreeSet, VecDeque};
use zbus::{OwnedObjectPath, Proxy};

/// Stops a unit and all that has to end with it, and waits for all of them: a server may need longer for its end than the
/// unit that it belongs to. Gives the result of the job, or of the first that failed.
pub async fn stop(bus: &Bus, name: &str) -> zbus::Result<String> {
    let manager = bus.manager().await?;
    // A process that belongs to no unit has none that could be stopped.
    let own: Option<OwnedObjectPath> = manager.call("GetUnitByPID", &std::process::id()).await.ok();
    let down = goes_down(&manager, own.as_ref()).await?;
    let whole = Whole::of(bus, name).await?;
    let sockets = sockets(bus, &whole.unit).await?;
    let mut others = with_dependents(bus, whole, own.as_ref()).await?;
    let mode = if down {
        "ignore-dependencies"
    } else {
        // Asked for the unit first, systemd stops the others with it in its own order; they are waited for.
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

/// Sockets that listen because the unit was started; the next client would start it again.
async fn sockets(bus: &Bus, unit: &Seen) -> zbus::Result<Vec<String>> {
    let (known, mut found) = (BTreeSet::from([unit.name.clone()]), Vec::new());
    for name in unit.triggered_by().filter(|name| unit.starts().any(|started| started == *name)) {
        let socket = Seen::of(bus, name).await?;
        if socket.doing == Doing::Runs && socket.is_only_for(&known) {
            found.push(socket.name);
        }
    }
    Ok(found)
}

/// KILL for all that is left of these units.
pub async fn kill(bus: &Bus, units: &BTreeSet<String>) -> zbus::Result<()> {
    let manager = bus.manager().await?;
    for unit in units {
        match manager.call::<_, _, ()>("KillUnit", &(unit, "all", Signal::KILL.as_raw())).await {
            // Nothing is left.
            Err(zbus::Error::MethodError(..)) | Ok(()) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Is our own unit, or the machine, on its way down?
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
    let waiting = proxy(manager.connection(), path.as_str(), "org.freedesktop.systemd1.Job").await?;
    // A job that is over by now is no reason either.
    let kind: String = waiting.get_property("JobType").await.unwrap_or_default();
    Ok(kind == "stop" || kind == "restart")
}

/// The unit, last, after every active one that does its work or whose stop follows from its own; never our own unit.
async fn with_dependents(bus: &Bus, whole: Whole, own: Option<&OwnedObjectPath>) -> zbus::Result<Vec<String>> {
    let Whole { unit, parts } = whole;
    // Each is looked at once, so circles end.
    let mut seen: BTreeSet<String> = own.map(|path| path.to_string()).into_iter().chain([unit.path.clone()]).collect();
    let mut open = followers(bus, &unit).await?;
    open.extend(parts.into_iter().filter(|part| part.own).map(|part| part.unit.name));
    let mut found = vec![unit.name];
    while let Some(name) = open.pop_front() {
        let unit = Seen::of(bus, &name).await?;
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

/// The units that must stop with this one. What a socket alone has started would serve its clients on.
async fn followers(bus: &Bus, unit: &Seen) -> zbus::Result<VecDeque<String>> {
    let mut found: VecDeque<String> = unit.stops().cloned().collect();
    let known = BTreeSet::from([unit.name.clone()]);
    for name in unit.triggers().filter(|_| unit.name.ends_with(".socket")) {
        if Seen::of(bus, name).await?.is_only_for(&known) {
            found.push_back(name.clone());
        }
    }
    Ok(found)
}
