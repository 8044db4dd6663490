//! Keeps stopped copies of the active node's containers on the standby. They start quickly, and
//! protect their images and volumes from `docker image prune` and `docker volume prune`.

use super::container::Container;
use super::digest::{ProjectDigest, ServiceDigest, hash};
use super::error::{ComposeError, Result};
use super::model::ProjectModel;
use super::{ComposeProject, cli, observation, processes};
use crate::agent::preflight::AbsentDependencies;
use crate::agent::process::ProcessLock;
use crate::task::poll_until;
use std::time::Duration;
use systole_io::files;

const CREATE: [&str; 4] = ["create", "--no-build", "--pull=never", "--remove-orphans"];
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long a daemon that has just started waits for the active node's digest.
const FIRST_DIGEST: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(100);
/// A failure counts when a second check confirms it.
const CHECKS_AFTER_CHANGE: u8 = 2;

/// What this node does with a project.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ProjectRole {
    /// The group runs nowhere, or is in maintenance elsewhere.
    #[default]
    Idle,
    Active,
    /// The group runs on a peer.
    Standby,
}

#[derive(Debug, Default)]
pub(super) struct StandbyState {
    pub role: ProjectRole,
    /// The last digest of the active node, which may be this one.
    pub active: Option<ProjectDigest>,
    /// The revision of the files from which the containers were last created.
    created_from: Option<u32>,
    /// The ID of each container, and whether it ran, when they were last observed.
    observed: Vec<(String, bool)>,
    checks_due: u8,
}

impl ComposeProject {
    /// Returns this node's role.
    pub fn role(&self) -> ProjectRole {
        self.standby.lock().role
    }

    /// Records this node's role.
    pub fn set_role(&self, role: ProjectRole) {
        let mut state = self.standby.lock();
        if std::mem::replace(&mut state.role, role) != role {
            state.checks_due = CHECKS_AFTER_CHANGE;
        }
    }

    /// Returns whether something has changed since the last checks.
    pub fn is_check_due(&self) -> bool {
        self.standby.lock().checks_due > 0
    }

    /// Counts a check that begins.
    pub fn begin_check(&self) {
        let mut state = self.standby.lock();
        state.checks_due = state.checks_due.saturating_sub(1);
    }

    fn id(&self) -> u32 {
        hash(&self.directory.to_string_lossy())
    }

    /// Describes the local containers. If they have changed, a check becomes due.
    pub async fn observe(&self) -> Result<ProjectDigest> {
        let containers = self.containers().await;
        let observed: Vec<_> = containers
            .iter()
            .flatten()
            .map(|one| (one.id.clone(), one.state.running))
            .collect();
        let mut state = self.standby.lock();
        if state.observed != observed {
            state.observed = observed;
            state.checks_due = CHECKS_AFTER_CHANGE;
        }

        let containers = containers?;
        let model = self.known_model().unwrap_or_default();
        let services = containers
            .iter()
            .filter(|one| one.state.running || model.services.contains_key(one.service()))
            .map(|one| (hash(one.service()), ServiceDigest::of(one)));
        Ok(ProjectDigest {
            project: self.id(),
            is_healthy: observation::faults(&model, &containers).is_empty(),
            services: services.collect(),
        })
    }

    /// Like `observe`, but lets a node leave on which neither the engine nor a container runs.
    pub async fn observe_before_move(&self) -> Result<Option<ProjectDigest>> {
        match self.observe().await {
            Err(_) if !processes::may_run_containers().await => Ok(None),
            result => result.map(Some),
        }
    }

    /// Records what the active node runs, unless the digest is of another project.
    pub fn set_active(&self, digest: &ProjectDigest) {
        let mut state = self.standby.lock();
        if digest.project == self.id() && state.active.as_ref() != Some(digest) {
            state.active = Some(digest.clone());
            state.checks_due = CHECKS_AFTER_CHANGE;
        }
    }

    /// Stops containers that run on a standby, and returns whether there were any. They would
    /// write to the mirrored files, and keep outdated ones open.
    pub async fn stop_strays(&self) -> Result<bool> {
        let has_strays = self.containers().await?.iter().any(|one| one.state.running);
        if has_strays {
            self.stop(TIMEOUT, &ProcessLock::default()).await?;
        }
        Ok(has_strays)
    }

    /// Makes sure that a start would run what the active node runs.
    pub async fn match_active(&self, absent: &AbsentDependencies) -> Result<()> {
        let _turn = self.creation.lock().await;
        poll_until(FIRST_DIGEST, POLL, || self.standby.lock().active.is_some()).await;
        let active = self
            .standby
            .lock()
            .active
            .clone()
            .ok_or(ComposeError::NoReport)?;
        let model = self.known_model().unwrap_or_default();

        if model.services.values().any(|service| service.has_clients()) {
            super::firewall::require_rules().await?;
        }

        let mut containers = self.containers().await?;
        let is_current = self.standby.lock().created_from == Some(model.revision);
        let is_broken = self.engine.has_lost_network(&containers).await?;
        if is_broken || !is_current || compare(&model, &containers, &active).is_err() {
            self.create(&model, &active, is_broken).await?;
            containers = self.containers().await?;
            compare(&model, &containers, &active)?;
        }

        let absent = absent.clone();
        tokio::task::spawn_blocking(move || require_sources(&containers, &absent)).await?
    }

    /// Creates the containers, but never from other images than the active node's.
    async fn create(
        &self,
        model: &ProjectModel,
        active: &ProjectDigest,
        force: bool,
    ) -> Result<()> {
        for service in model.services.keys() {
            let image = model.image_of(service);
            let Some(id) = self.engine.image_id(&image).await? else {
                return Err(ComposeError::MissingImage(image));
            };
            if active
                .services
                .get(&hash(service))
                .is_some_and(|theirs| theirs.image != hash(&id))
            {
                return Err(ComposeError::DifferentImage(image));
            }
        }

        self.adopt_volumes(model).await?;
        let mut command = CREATE.to_vec();
        command.extend(force.then_some("--force-recreate"));
        // Bypass the group's lock, so that a failover never waits for this.
        cli::run(&self.directory, &command, TIMEOUT, &ProcessLock::default()).await?;
        self.standby.lock().created_from = Some(model.revision);
        self.remove_restart_policies().await
    }
}

fn compare(model: &ProjectModel, containers: &[Container], active: &ProjectDigest) -> Result<()> {
    let mut unmatched = active.services.clone();
    for service in model.services.keys() {
        let own = containers
            .iter()
            .find(|one| one.service() == service)
            .map(ServiceDigest::of);
        // A one-time container may have been pruned on the active node.
        let theirs = unmatched.remove(&hash(service)).or(own);
        if own.is_none() || own != theirs {
            return Err(ComposeError::DifferentSettings(service.clone()));
        }
    }
    if !unmatched.is_empty() {
        return Err(ComposeError::ExtraService);
    }
    Ok(())
}

/// Checks the read-only bind mounts. The engine would mount an empty directory for a missing one.
fn require_sources(containers: &[Container], absent: &AbsentDependencies) -> Result<()> {
    for container in containers {
        for mount in &container.mounts {
            let path = mount.source.clone();
            let is_on_disk = absent.names.iter().any(|disk| path.starts_with(disk));
            if mount.kind == "bind" && !mount.is_writable && !is_on_disk && !files::exists(&path)? {
                let service = container.service().to_owned();
                return Err(ComposeError::MissingSource { service, path });
            }
        }
    }
    Ok(())
}
