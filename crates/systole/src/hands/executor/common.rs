//! Services that stand in the lines of several groups: one service, whatever each line calls it. The first group starts it, the
//! others find it running, and the last one that lets it go stops it.
//! Not here: starting and stopping (start.rs, stop.rs), which words mean one thing (systole-config).

use super::member::Member;
use super::runner::{Knowledge, Runner};
use crate::hands::agent::process::Turn;
use crate::hands::network::kernel;
use crate::hands::task::Locked;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use systole_config::{Group, Resource, ResourceKind};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// A failure that is noticed so soon after a start was one of the life before.
const JUST: Duration = Duration::from_secs(2);

/// One service of this machine.
#[derive(Debug)]
pub struct Common {
    /// How it is run, for all: what one way has started another one may not see.
    kind: ResourceKind,
    arguments: Vec<String>,
    turn: Arc<tokio::sync::Mutex<()>>,
    known: Locked<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// The groups that have it, with its place in the line.
    places: Vec<(Weak<Runner>, usize)>,
    /// When it was started here last.
    begun: Option<Instant>,
}

/// All of them, by what they are.
#[derive(Debug, Default)]
pub struct Commons(BTreeMap<String, Arc<Common>>);

impl Commons {
    /// `before`: lines of the last life of this program, of which something may still run.
    pub fn of(groups: &[Group], before: &[Group]) -> Commons {
        let mut found: BTreeMap<String, (Vec<&Resource>, usize)> = BTreeMap::new();
        for group in groups.iter().chain(before) {
            let own: BTreeMap<String, &Resource> =
                services(group).filter_map(|resource| Some((resource.identity()?, resource))).collect();
            for (identity, resource) in own {
                let (resources, groups) = found.entry(identity).or_default();
                resources.push(resource);
                *groups += 1;
            }
        }
        let several = found.into_iter().filter(|(_, (_, groups))| *groups > 1);
        let common = |resources: &[&Resource]| {
            let best = resources.iter().min_by_key(|resource| sight(&resource.kind))?;
            let (kind, arguments) = (best.kind.clone(), best.arguments.clone());
            Some(Arc::new(Common { kind, arguments, turn: Arc::default(), known: Locked::default() }))
        };
        Commons(several.filter_map(|(identity, (resources, _))| Some((identity, common(&resources)?))).collect())
    }

    fn get(&self, resource: &Resource) -> Option<&Arc<Common>> {
        self.0.get(&resource.identity()?)
    }

    /// The group with each service run as it is for all.
    pub fn run_alike(&self, group: &Group) -> Group {
        let mut group = group.clone();
        for resource in &mut group.resources {
            if let Some(common) = self.get(resource).cloned() {
                (resource.kind, resource.arguments) = (common.kind.clone(), common.arguments.clone());
            }
        }
        group
    }

    /// Those of one group, by their places among its members.
    pub fn among(&self, group: &Group, members: &[Member]) -> BTreeMap<usize, Arc<Common>> {
        placed(group, members).filter_map(|(at, resource)| Some((at, Arc::clone(self.get(resource)?)))).collect()
    }

    /// Nobody starts or stops any of them while the value lives: which groups need them is not known before every group was
    /// looked at.
    pub async fn stand_still(&self) -> Vec<OwnedMutexGuard<()>> {
        let mut all = Vec::new();
        for common in self.0.values() {
            all.push(Arc::clone(&common.turn).lock_owned().await);
        }
        all
    }
}

/// The lower the number, the better a kind sees that the service runs, however it was started.
fn sight(kind: &ResourceKind) -> u8 {
    match kind {
        ResourceKind::Apache => 0,
        ResourceKind::Systemd { .. } => 1,
        _ => 2,
    }
}

/// What goes only when nothing uses it any more.
#[derive(Debug)]
pub struct Disk {
    /// Its place among the members.
    pub at: usize,
    /// No other machine may have it at the same time.
    pub of_one: bool,
}

pub fn disks(group: &Group, members: &[Member]) -> Vec<Disk> {
    let disks = placed(group, members).filter(|(_, resource)| resource.is_disk());
    disks.map(|(at, resource)| Disk { at, of_one: !resource.is_for_many() }).collect()
}

/// The services of a group with their places among its members.
fn placed<'a>(group: &'a Group, members: &'a [Member]) -> impl Iterator<Item = (usize, &'a Resource)> {
    let agents = members.iter().enumerate().filter(|(_, member)| matches!(member, Member::Agent(_)));
    agents.map(|(at, _)| at).zip(services(group))
}

fn services(group: &Group) -> impl Iterator<Item = &Resource> {
    group.resources.iter().filter(|r| !matches!(r.kind, ResourceKind::Address | ResourceKind::MailTo))
}

/// Somebody starts or stops a service that several groups have; nobody else does.
#[derive(Debug)]
pub struct Handling {
    common: Arc<Common>,
    guard: Option<OwnedMutexGuard<()>>,
    /// Of the group that works on it.
    processes: Turn,
}

impl Handling {
    /// The start or stop is over. `started`: it runs anew.
    pub fn end(handling: Option<Handling>, started: bool) {
        let Some(mut handling) = handling else { return };
        if started {
            handling.common.known.lock().begun = Some(Instant::now());
        }
        drop(handling.guard.take());
    }
}

impl Drop for Handling {
    /// Its job was given up, and its processes may not be dead yet.
    fn drop(&mut self) {
        let (guard, processes) = (self.guard.take(), self.processes.clone());
        if let (Some(guard), Ok(runtime)) = (guard, tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move {
                processes.wait().await;
                drop(guard);
            });
        }
    }
}

impl Runner {
    /// From now on it is asked what it needs.
    pub fn join_others(self: &Arc<Self>) {
        for (at, common) in &self.commons {
            common.known.lock().places.push((Arc::downgrade(self), *at));
        }
    }

    /// Nothing where no other group has that service.
    pub async fn handle(&self, at: usize) -> Option<Handling> {
        let common = Arc::clone(self.commons.get(&at)?);
        let guard = Some(Arc::clone(&common.turn).lock_owned().await);
        Some(Handling { common, guard, processes: self.turn.clone() })
    }

    /// The other groups that have the same service, each with its place in their lines.
    fn sharers(&self, at: usize) -> Vec<(Arc<Runner>, usize)> {
        let Some(common) = self.commons.get(&at) else { return Vec::new() };
        let all: Vec<_> = common.known.lock().places.iter().filter_map(|(r, at)| Some((r.upgrade()?, *at))).collect();
        all.into_iter().filter(|(runner, _)| runner.id != self.id).collect()
    }

    /// Another group that needs the service here.
    pub fn other_user(&self, at: usize) -> Option<Arc<Runner>> {
        self.sharers(at).into_iter().find(|(runner, at)| runner.needs(*at)).map(|(runner, _)| runner)
    }

    /// Does the group run here, or its warm part, and has it not let go of that service since?
    fn needs(&self, at: usize) -> bool {
        let memory = self.memory();
        let warm = self.members.get(at).is_some_and(Member::is_warm) && !memory.cold;
        (memory.knowledge == Knowledge::Something || warm) && !memory.let_go.contains(&at)
    }

    /// That a service runs says nothing of this group where another one that has it is here.
    pub fn is_explained(&self, at: usize) -> bool {
        let is_here = |runner: &Runner| {
            runner.memory().knowledge == Knowledge::Something
                || kernel::present(&runner.specs()).is_ok_and(|all| !all.is_empty())
        };
        self.sharers(at).iter().any(|(runner, _)| is_here(runner))
    }

    /// What another group knows of the service that it has started is known to this one too.
    pub fn learn_of_others(&self, at: usize) {
        for (runner, place) in self.sharers(at) {
            let theirs = runner.memory();
            let (started, up, left) =
                (theirs.started.contains(&place), theirs.up.contains(&place), theirs.left.get(&place).cloned());
            drop(theirs);
            let mut ours = self.memory();
            ours.started.extend(started.then_some(at));
            ours.up.extend(up.then_some(at));
            ours.left.extend(left.map(|left| (at, left)));
        }
    }

    /// Has another group started it anew since it failed for this one?
    pub fn is_mended(&self, at: usize) -> bool {
        let begun = self.commons.get(&at).and_then(|common| common.known.lock().begun);
        let failed = self.memory().failed_at;
        begun.zip(failed).is_some_and(|(begun, failed)| begun + JUST > failed)
    }
}
