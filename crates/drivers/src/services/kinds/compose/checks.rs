//! The checks of a Compose project that depend on this node's role.

use super::volumes::{ProjectVolume, Treatment, VolumePolicy};
use super::{ComposeError, ComposeProject, ProjectRole};
use crate::services::agent::preflight::AbsentDependencies;
use crate::services::kinds::ServiceOwner;
use std::path::PathBuf;
use systole_protocol::text::{clean, several};

/// The reason why a project is not known to be ready for a failover.
#[derive(Debug, thiserror::Error)]
pub enum ProjectProblem {
    #[error("the images of {0} cannot be compared: {1}")]
    ImagesUnknown(PathBuf, Box<ComposeError>),
    #[error("the containers of {0} are not ready for a failover: {1}")]
    ContainersNotReady(PathBuf, Box<ComposeError>),
    #[error("the volumes of {0} cannot be checked: {1}")]
    VolumesUnknown(PathBuf, Box<ComposeError>),
    #[error(
        "a failover would lose data: {}. Or declare it with `#@ compose: disposable=NAME` or `shared=NAME`",
        .0.join(". ")
    )]
    UntreatedVolumes(Vec<String>),
    #[error(
        "{} may belong to a database server, whose mirrored copy would be corrupt. If so, move the \
         database to a volume or the host (see compose.md). If not, rename the file",
        clean(&.0.to_string_lossy(), 200)
    )]
    MirroredDatabaseFile(PathBuf),
    #[error(
        "{service} of {directory} has Docker's socket, and may have started {} on this node. A container \
         outside the project does not move with it, and its data are not mirrored. Add it to the project, or \
         accept this if it is unrelated",
        clean(&several(.names.iter().map(String::as_str)), 200)
    )]
    ForeignContainers {
        directory: PathBuf,
        service: String,
        names: Vec<String>,
    },
}

impl ComposeProject {
    /// Checks the restart policies, and prepares a standby's containers. A project that is not
    /// `usable` already has a finding of the preflight check.
    pub async fn check_containers(
        &self,
        owner: &impl ServiceOwner,
        absent: &AbsentDependencies,
        usable: bool,
    ) -> Result<(), ProjectProblem> {
        self.begin_check();
        let directory = self.directory.clone();
        match self.prepare_containers(owner, absent, usable).await {
            Err(error @ ComposeError::NoReport) => {
                Err(ProjectProblem::ImagesUnknown(directory, error.into()))
            }
            Err(error) if usable => {
                Err(ProjectProblem::ContainersNotReady(directory, error.into()))
            }
            _ => Ok(()),
        }
    }

    async fn prepare_containers(
        &self,
        owner: &impl ServiceOwner,
        absent: &AbsentDependencies,
        usable: bool,
    ) -> Result<(), ComposeError> {
        if !owner.is_managed() {
            return Ok(());
        }
        self.remove_restart_policies().await?;
        if self.role() != ProjectRole::Standby || !owner.may_stop_strays() {
            return Ok(());
        }

        if self.stop_strays().await? {
            owner.warn(format!(
                "Stopped the containers of {}, because this node is the standby. Run `docker compose up` only \
                 on the active node",
                self.directory.display()
            ));
        }
        if usable {
            self.match_active(absent).await?;
        }
        Ok(())
    }

    /// Checks that each volume of the running project has a treatment. Returns `None` if the last
    /// result stands.
    pub async fn check_volumes(
        &self,
        provided: AbsentDependencies,
    ) -> Option<Result<(), ProjectProblem>> {
        let volumes = match self.volumes().await {
            Ok(volumes) => volumes,
            // The monitor reports these.
            Err(ComposeError::NoContainers(_) | ComposeError::Unreachable(_)) => return None,
            Err(error) => {
                let directory = self.directory.clone();
                return Some(Err(ProjectProblem::VolumesUnknown(directory, error.into())));
            }
        };

        let mut policy = self.policy.clone();
        // The group's disks move with it.
        policy.shared.extend(provided.names);
        Some(volume_problem(&policy, volumes).map_or(Ok(()), Err))
    }
}

/// Returns the most serious problem. The name of a file in a mirrored volume is only a warning,
/// because an upload must not prevent a move.
fn volume_problem(policy: &VolumePolicy, volumes: Vec<ProjectVolume>) -> Option<ProjectProblem> {
    let mut problems = Vec::new();
    let mut database_file = None;
    for volume in volumes {
        if policy.configured_treatment(&volume) == Ok(Treatment::Mirrored) {
            database_file = database_file.or(volume.database_file);
        } else if let Err(why) = policy.treatment(&volume) {
            problems.push(format!("{} {why}", volume.name));
        }
    }

    if !problems.is_empty() {
        return Some(ProjectProblem::UntreatedVolumes(problems));
    }
    database_file.map(ProjectProblem::MirroredDatabaseFile)
}

#[cfg(test)]
#[test]
fn name_of_a_database_file_only_warns_once_its_volume_is_mirrored() {
    use super::volumes::{Untreated, VolumeKind};
    let volume = |path: &str, kind| ProjectVolume {
        name: path.to_owned(),
        path: path.into(),
        kind,
        database_file: Some(format!("{path}/dump.rdb").into()),
    };
    let policy = VolumePolicy {
        mirrored: vec!["/srv/shop".into()],
        has_numeric_ids: true,
        ..VolumePolicy::default()
    };

    let uploads = volume("/srv/shop/uploads", VolumeKind::Directory);
    assert_eq!(policy.treatment(&uploads), Err(Untreated::Database));
    assert!(matches!(
        volume_problem(&policy, vec![uploads.clone()]),
        Some(ProjectProblem::MirroredDatabaseFile(_))
    ));
    for refused in [
        volume("/srv/cache", VolumeKind::Directory),
        volume("/srv/shop/redis", VolumeKind::Database),
    ] {
        assert!(matches!(
            volume_problem(&policy, vec![uploads.clone(), refused]),
            Some(ProjectProblem::UntreatedVolumes(_))
        ));
    }
}
