//! A unit together with its worker units. Targets and umbrella services such as Debian's postgresql.service have no
//! process, and stay active even if the units that they pull in fail.

use super::bus::Bus;
use super::seen::{Doing, Seen};
use crate::hands::agent::State;
use std::collections::BTreeSet;

/// A unit that does work for another one.
#[derive(Debug)]
pub struct Part {
    pub unit: Seen,
    /// Whether only the parent pulls this unit in, or it stops with the parent.
    pub own: bool,
}

/// A snapshot of a unit and its workers.
#[derive(Debug)]
pub struct Whole {
    pub unit: Seen,
    /// The workers. Empty if the unit has processes of its own.
    pub parts: Vec<Part>,
}

impl Whole {
    /// Reads a unit and, recursively, its workers.
    pub async fn of(bus: &Bus, name: &str) -> zbus::Result<Whole> {
        let unit = Seen::of(bus, name).await?;
        let mut known = BTreeSet::from([unit.name.clone()]);
        let (mut parts, mut open): (Vec<Part>, Vec<_>) = (Vec::new(), delegated(&unit).into_iter().collect());
        while let Some((starts, stops)) = open.pop() {
            let new: Vec<String> = starts.into_iter().filter(|name| known.insert(name.clone())).collect();
            for name in new {
                let unit = Seen::of(bus, &name).await?;
                let own = stops.contains(&unit.name) || unit.is_only_for(&known);
                // A shared socket or network-online.target is a dependency, not a worker.
                if unit.left_out || !own && !name.ends_with(".service") {
                    continue;
                }
                if own {
                    open.extend(delegated(&unit));
                }
                parts.push(Part { unit, own });
            }
        }
        Ok(Whole { unit, parts })
    }

    /// Iterates over the unit and then its workers.
    pub fn units(&self) -> impl Iterator<Item = &Seen> {
        std::iter::once(&self.unit).chain(self.parts.iter().map(|part| &part.unit))
    }

    fn part(&self, is: impl Fn(&Seen) -> bool) -> Option<&Seen> {
        self.parts.iter().map(|part| &part.unit).find(|unit| is(unit))
    }

    /// Returns a worker that should be running but is not. Oneshot units are ignored.
    pub fn dead(&self) -> Option<&Seen> {
        self.part(|unit| unit.doing == Doing::Rests && !unit.once)
    }

    /// Whether the unit is active or completed, but has no process that could be monitored.
    pub fn is_blind(&self) -> bool {
        match self.unit.doing {
            Doing::Stays => self.part(|unit| unit.doing != Doing::Stays && !unit.once).is_none(),
            Doing::Rests => self.unit.once,
            Doing::Runs | Doing::Waits | Doing::Moves => false,
        }
    }

    /// Returns the combined state. It is inconclusive for idle oneshot and on-demand units, which look as if they had
    /// never run.
    pub fn state(&self) -> State {
        let is = |unit: &Seen| format!("{} is {}", unit.name, unit.state);
        let moving = self.part(|unit| unit.doing == Doing::Moves);
        match self.unit.doing {
            Doing::Runs => State::Running,
            Doing::Waits => State::Mute,
            Doing::Moves => State::Halfway(is(&self.unit)),
            Doing::Rests => match moving {
                // Workers may take longer to stop than the unit itself.
                Some(part) => State::Halfway(is(part)),
                None if self.unit.once && self.unit.state == "inactive" => State::Mute,
                None => State::Stopped,
            },
            Doing::Stays => {
                let works = self.part(|unit| matches!(unit.doing, Doing::Runs | Doing::Waits)).is_some();
                match (works, moving, self.dead()) {
                    (true, _, Some(dead)) => State::Degraded(is(dead)),
                    (false, Some(part), _) => State::Halfway(is(part)),
                    (false, None, Some(_)) => State::Stopped,
                    (true, _, None) | (false, None, None) => State::Running,
                }
            }
        }
    }
}

/// For a unit without a process: the units that do its work, and those that stop with it. Slices, mounts and devices do
/// no work.
fn delegated(unit: &Seen) -> Option<(Vec<String>, BTreeSet<String>)> {
    if !unit.stays || !matches!(unit.doing, Doing::Stays | Doing::Rests) {
        return None;
    }
    let works = |name: &&String| {
        let kind = name.rsplit('.').next().unwrap_or_default();
        ["service", "target", "socket", "timer", "path"].contains(&kind)
    };
    let stops: BTreeSet<String> = unit.stops().cloned().collect();
    let mut starts: Vec<String> = unit.starts().filter(works).cloned().collect();
    // If some units are bound to the service, the rest are only helpers. For example, nfs-server wants statd, which
    // local NFS mounts need too.
    if !unit.name.ends_with(".target") && starts.iter().any(|name| stops.contains(name)) {
        starts.retain(|name| stops.contains(name));
    }
    Some((starts, stops))
}
