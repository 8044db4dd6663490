//! Finds containers that a project may have started through Docker's socket. They belong to no project, so
//! they neither move nor stop with it, and their volumes are not mirrored.

use super::ComposeProject;
use super::checks::ProjectProblem;
use super::container::{Container, Mount};
use super::engine::SOCKET;
use super::error::Result;
use std::path::Path;

impl ComposeProject {
    /// Returns the name of a service that can control the Docker engine.
    pub async fn service_with_socket(&self) -> Result<Option<String>> {
        let containers = self.containers().await?;
        let has_socket = |container: &&Container| container.mounts.iter().any(is_socket);
        let found = containers.iter().find(has_socket);
        Ok(found.map(|container| container.service().to_owned()))
    }

    /// Returns the problem if such containers run on this node.
    pub async fn foreign_containers(&self) -> Result<Option<ProjectProblem>> {
        let Some(service) = self.service_with_socket().await? else {
            return Ok(None);
        };
        let names = self.engine.running_outside_projects().await?;
        Ok(
            (!names.is_empty()).then(|| ProjectProblem::ForeignContainers {
                directory: self.directory.clone(),
                service,
                names,
            }),
        )
    }
}

/// A read-only mount does not restrict a socket.
fn is_socket(mount: &Mount) -> bool {
    // /var/run is a link to /run.
    let source = match mount.source.strip_prefix("/var") {
        Ok(rest) => Path::new("/").join(rest),
        Err(_) => mount.source.clone(),
    };
    mount.kind == "bind" && (source == Path::new(SOCKET) || source == Path::new("/run"))
}
