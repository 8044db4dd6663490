//! A unit together with its worker units. Targets and umbrella services such as Debian's
//! postgresql.service have no process, and stay active even if the units that they pull in fail.

use super::bus::SystemdBus;
use super::snapshot::{UnitActivity, UnitSnapshot};
use crate::services::agent::AgentStatus;
use std::collections::BTreeSet;

/// A unit that does work for another one.
#[derive(Debug)]
pub struct WorkerUnit {
    pub unit: UnitSnapshot,
    /// Whether only the parent pulls this unit in, or it stops with the parent.
    pub own: bool,
}

/// A snapshot of a unit and its workers.
#[derive(Debug)]
pub struct UnitTree {
    pub unit: UnitSnapshot,
    /// The workers. Empty if the unit has processes of its own.
    pub workers: Vec<WorkerUnit>,
}

impl UnitTree {
    /// Reads a unit and, recursively, its workers.
    pub async fn of(bus: &SystemdBus, name: &str) -> zbus::Result<UnitTree> {
        let unit = UnitSnapshot::of(bus, name).await?;
        let mut known = BTreeSet::from([unit.name.clone()]);
        let mut workers = Vec::new();
        let mut open = Vec::from_iter(delegated(&unit));
        while let Some((starts, stops)) = open.pop() {
            let new: Vec<String> = starts
                .into_iter()
                .filter(|name| known.insert(name.clone()))
                .collect();
            for name in new {
                let unit = UnitSnapshot::of(bus, &name).await?;
                let own = stops.contains(&unit.name) || unit.is_only_for(&known);
                // A shared socket or network-online.target is a dependency, not a worker.
                if unit.skipped || !own && !name.ends_with(".service") {
                    continue;
                }
                if own {
                    open.extend(delegated(&unit));
                }
                workers.push(WorkerUnit { unit, own });
            }
        }
        Ok(UnitTree { unit, workers })
    }

    /// Iterates over the unit and then its workers.
    pub fn units(&self) -> impl Iterator<Item = &UnitSnapshot> {
        std::iter::once(&self.unit).chain(self.workers.iter().map(|worker| &worker.unit))
    }

    fn find_worker(&self, is: impl Fn(&UnitSnapshot) -> bool) -> Option<&UnitSnapshot> {
        self.workers
            .iter()
            .map(|worker| &worker.unit)
            .find(|unit| is(unit))
    }

    /// Returns a worker that should be running but is not. Oneshot units are ignored.
    pub fn dead(&self) -> Option<&UnitSnapshot> {
        self.find_worker(|unit| unit.activity == UnitActivity::Inactive && !unit.oneshot)
    }

    /// Whether the unit is active or completed, but has no process that could be monitored.
    pub fn is_unmonitorable(&self) -> bool {
        match self.unit.activity {
            UnitActivity::ActiveWithoutProcess => self
                .find_worker(|unit| {
                    unit.activity != UnitActivity::ActiveWithoutProcess && !unit.oneshot
                })
                .is_none(),
            UnitActivity::Inactive => self.unit.oneshot,
            UnitActivity::Runs | UnitActivity::OnDemand | UnitActivity::InTransition => false,
        }
    }

    /// Returns the combined state. It is inconclusive for idle oneshot and on-demand units, which
    /// look as if they had never run.
    pub fn state(&self) -> AgentStatus {
        let is = |unit: &UnitSnapshot| format!("{} is {}", unit.name, unit.state);
        let moving = self.find_worker(|unit| unit.activity == UnitActivity::InTransition);
        match self.unit.activity {
            UnitActivity::Runs => AgentStatus::Running,
            UnitActivity::OnDemand => AgentStatus::Inconclusive,
            UnitActivity::InTransition => AgentStatus::Partial(is(&self.unit)),
            UnitActivity::Inactive => match moving {
                // Workers may take longer to stop than the unit itself.
                Some(worker) => AgentStatus::Partial(is(worker)),
                None if self.unit.oneshot && self.unit.state == "inactive" => {
                    AgentStatus::Inconclusive
                }
                None => AgentStatus::Stopped,
            },
            UnitActivity::ActiveWithoutProcess => {
                let works = self
                    .find_worker(|unit| {
                        matches!(unit.activity, UnitActivity::Runs | UnitActivity::OnDemand)
                    })
                    .is_some();
                match (works, moving, self.dead()) {
                    (true, _, Some(dead)) => AgentStatus::Degraded(is(dead)),
                    (false, Some(worker), _) => AgentStatus::Partial(is(worker)),
                    (false, None, Some(_)) => AgentStatus::Stopped,
                    (true, _, None) | (false, None, None) => AgentStatus::Running,
                }
            }
        }
    }
}

/// For a unit without a process, returns the units that do its work and the units that stop with
/// it. Slices, mounts and devices do not count as workers.
fn delegated(unit: &UnitSnapshot) -> Option<(Vec<String>, BTreeSet<String>)> {
    if !unit.stays
        || !matches!(
            unit.activity,
            UnitActivity::ActiveWithoutProcess | UnitActivity::Inactive
        )
    {
        return None;
    }
    let works = |name: &&String| {
        let kind = name.rsplit('.').next().unwrap_or_default();
        ["service", "target", "socket", "timer", "path"].contains(&kind)
    };
    let stops: BTreeSet<String> = unit.stops().cloned().collect();
    let mut starts: Vec<String> = unit.starts().filter(works).cloned().collect();
    // If some of the units that the service pulls in also stop with it, only those are its workers.
    // For example, nfs-server also pulls in statd, which local NFS mounts need too.
    if !unit.name.ends_with(".target") && starts.iter().any(|name| stops.contains(name)) {
        starts.retain(|name| stops.contains(name));
    }
    Some((starts, stops))
}
