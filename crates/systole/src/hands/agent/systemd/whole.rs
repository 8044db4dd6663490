//! A unit with those that do its work. Debian's postgresql.service, like every target, has no process and stays active
//! whatever becomes of its servers: those are units of their own, which it wants.
//! Not here: following their changes (watch.rs).

use super::bus::Bus;
use super::seen::{Doing, Seen};
use crate::hands::agent::State;
use std::collections::BTreeSet;

/// A unit that does work for another one.
#[derive(Debug)]
pub struct Part {
    pub unit: Seen,
    /// It is there for that one alone, or is stopped with it.
    pub own: bool,
}

#[derive(Debug)]
pub struct Whole {
    pub unit: Seen,
    /// None where the unit has processes itself.
    pub parts: Vec<Part>,
}

impl Whole {
    pub async fn of(bus: &Bus, name: &str) -> zbus::Result<Whole> {
        let unit = Seen::of(bus, name).await?;
        let mut known = BTreeSet::from([unit.name.clone()]);
        let (mut parts, mut open): (Vec<Part>, Vec<_>) = (Vec::new(), delegated(&unit).into_iter().collect());
        while let Some((starts, stops)) = open.pop() {
            let new: Vec<String> = starts.into_iter().filter(|name| known.insert(name.clone())).collect();
            for name in new {
                let unit = Seen::of(bus, &name).await?;
                let own = stops.contains(&unit.name) || unit.is_only_for(&known);
                // A socket that others want as well, or network-online.target, is what it stands on.
                if unit.left_out || !own && !name.ends_with(".service") {
                    continue;
                }
                open.extend(delegated(&unit).filter(|_| own));
                parts.push(Part { unit, own });
            }
        }
        Ok(Whole { unit, parts })
    }

    /// All of them, the unit first.
    pub fn units(&self) -> impl Iterator<Item = &Seen> {
        std::iter::once(&self.unit).chain(self.parts.iter().map(|part| &part.unit))
    }

    fn part(&self, is: impl Fn(&Seen) -> bool) -> Option<&Seen> {
        self.parts.iter().map(|part| &part.unit).find(|unit| is(unit))
    }

    /// A part that should run and does not. What works once is done, or was no part of the work.
    pub fn dead(&self) -> Option<&Seen> {
        self.part(|unit| unit.doing == Doing::Rests && !unit.once)
    }

    /// It is active, or done, and nothing shows whether its work is.
    pub fn is_blind(&self) -> bool {
        match self.unit.doing {
            Doing::Stays => self.part(|unit| unit.doing != Doing::Stays && !unit.once).is_none(),
            Doing::Rests => self.unit.once,
            Doing::Runs | Doing::Waits | Doing::Moves => false,
        }
    }

    /// What runs once and is done looks as if it had never run; so does what is started when it is needed.
    pub fn state(&self) -> State {
        let is = |unit: &Seen| format!("{} is {}", unit.name, unit.state);
        let moving = self.part(|unit| unit.doing == Doing::Moves);
        match self.unit.doing {
            Doing::Runs => State::Running,
            Doing::Waits => State::Mute,
            Doing::Moves => State::Halfway(is(&self.unit)),
            Doing::Rests => match moving {
                // Its servers may need longer for their end than the unit itself.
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
    // Where a service is bound to some, the others only help: nfs-server wants statd, and mounts of this machine need it too.
    if !unit.name.ends_with(".target") && starts.iter().any(|name| stops.contains(name)) {
        starts.retain(|name| stops.contains(name));
    }
    Some((starts, stops))
}
