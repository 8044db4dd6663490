//! Services that several groups share, possibly under different names. The first group starts such a service, and the
//! last one to release it stops it.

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

/// A failure noticed this soon after a restart is attributed to the previous run of the service.
const JUST: Duration = Duration::from_secs(2);

/// A service that several groups share.
#[derive(Debug)]
pub struct Common {
    /// The driver that all groups use, because one driver may not recognise a service that another started.
    kind: ResourceKind,
    arguments: Vec<String>,
    turn: Arc<tokio::sync::Mutex<()>>,
    known: Locked<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// The groups that use the service, each with its member index.
    places: Vec<(Weak<Runner>, usize)>,
    /// The time of the last start on this node.
    begun: Option<Instant>,
}

/// All shared services, by resource identity.
#[derive(Debug, Default)]
pub struct Commons(BTreeMap<String, Arc<Common>>);

impl Commons {
    /// Finds the shared services. `before` are the groups of the previous incarnation, which may still be running.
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

    /// Returns the group with each shared service set to its common driver.
    pub fn run_alike(&self, group: &Group) -> Group {
        let mut group = group.clone();
        for resource in &mut group.resources {
            if let Some(common) = self.get(resource).cloned() {
                (resource.kind, resource.arguments) = (common.kind.clone(), common.arguments.clone());
            }
        }
        group
    }

    /// Returns a group's shared services by member index.
    pub fn among(&self, group: &Group, members: &[Member]) -> BTreeMap<usize, Arc<Common>> {
        placed(group, members).filter_map(|(at, resource)| Some((at, Arc::clone(self.get(resource)?)))).collect()
    }

    /// Locks all shared services against starts and stops. Their users are unknown until every group is inspected.
    pub async fn stand_still(&self) -> Vec<OwnedMutexGuard<()>> {
        let mut all = Vec::new();
        for common in self.0.values() {
            all.push(Arc::clone(&common.turn).lock_owned().await);
        }
        all
    }
}

/// Ranks drivers by how reliably they detect a running service, however it was started. Lower is better.
fn sight(kind: &ResourceKind) -> u8 {
    match kind {
        ResourceKind::Apache => 0,
        ResourceKind::Systemd { .. } => 1,
        _ => 2,
    }
}

/// A storage member, which can only stop once nothing uses it.
#[derive(Debug)]
pub struct Disk {
    /// The member index.
    pub at: usize,
    /// Whether only one node may use the disk at a time.
    pub of_one: bool,
}

/// Returns the storage members of a group.
pub fn disks(group: &Group, members: &[Member]) -> Vec<Disk> {
    let disks = placed(group, members).filter(|(_, resource)| resource.is_disk());
    disks.map(|(at, resource)| Disk { at, of_one: !resource.is_for_many() }).collect()
}

/// Iterates over a group's services with their member indexes.
fn placed<'a>(group: &'a Group, members: &'a [Member]) -> impl Iterator<Item = (usize, &'a Resource)> {
    let agents = members.iter().enumerate().filter(|(_, member)| matches!(member, Member::Agent(_)));
    agents.map(|(at, _)| at).zip(services(group))
}

fn services(group: &Group) -> impl Iterator<Item = &Resource> {
    group.resources.iter().filter(|r| !matches!(r.kind, ResourceKind::Address | ResourceKind::MailTo))
}

/// The exclusive right to start or stop a shared service.
#[derive(Debug)]
pub struct Handling {
    common: Arc<Common>,
    guard: Option<OwnedMutexGuard<()>>,
    /// The process lock of the group that holds this guard.
    processes: Turn,
}

impl Handling {
    /// Releases the guard after a completed action. `started` records a new run of the service.
    pub fn end(handling: Option<Handling>, started: bool) {
        let Some(mut handling) = handling else { return };
        if started {
            handling.common.known.lock().begun = Some(Instant::now());
        }
        drop(handling.guard.take());
    }
}

impl Drop for Handling {
    /// Keeps the service locked until the processes of a cancelled job have exited.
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
    /// Registers this group as a user of its shared services.
    pub fn join_others(self: &Arc<Self>) {
        for (at, common) in &self.commons {
            common.known.lock().places.push((Arc::downgrade(self), *at));
        }
    }

    /// Locks the service at index `at`. Returns `None` if it is not shared.
    pub async fn handle(&self, at: usize) -> Option<Handling> {
        let common = Arc::clone(self.commons.get(&at)?);
        let guard = Some(Arc::clone(&common.turn).lock_owned().await);
        Some(Handling { common, guard, processes: self.turn.clone() })
    }

    /// Returns the other groups that share the service, each with its member index.
    fn sharers(&self, at: usize) -> Vec<(Arc<Runner>, usize)> {
        let Some(common) = self.commons.get(&at) else { return Vec::new() };
        let all: Vec<_> = common.known.lock().places.iter().filter_map(|(r, at)| Some((r.upgrade()?, *at))).collect();
        all.into_iter().filter(|(runner, _)| runner.id != self.id).collect()
    }

    /// Another group that needs the service here.
    pub fn other_user(&self, at: usize) -> Option<Arc<Runner>> {
        self.sharers(at).into_iter().find(|(runner, at)| runner.needs(*at)).map(|(runner, _)| runner)
    }

    /// Whether this group is active or warm on this node and has not released the service.
    fn needs(&self, at: usize) -> bool {
        let memory = self.memory();
        let warm = self.members.get(at).is_some_and(Member::is_warm) && !memory.cold;
        (memory.knowledge == Knowledge::Something || warm) && !memory.let_go.contains(&at)
    }

    /// Whether another group on this node accounts for the service running.
    pub fn is_explained(&self, at: usize) -> bool {
        let is_here = |runner: &Runner| {
            runner.memory().knowledge == Knowledge::Something
                || kernel::present(&runner.specs()).is_ok_and(|all| !all.is_empty())
        };
        self.sharers(at).iter().any(|(runner, _)| is_here(runner))
    }

    /// Copies what other groups have recorded about starting the shared service.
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

    /// Whether another group has restarted the service since this group saw it fail.
    pub fn is_mended(&self, at: usize) -> bool {
        let begun = self.commons.get(&at).and_then(|common| common.known.lock().begun);
        let failed = self.memory().failed_at;
        begun.zip(failed).is_some_and(|(begun, failed)| begun + JUST > failed)
    }
}
