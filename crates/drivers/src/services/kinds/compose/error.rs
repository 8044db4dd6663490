//! The errors of a Compose project.

use super::digest::SERVICES_MAX;
use super::engine::SOCKET;
use crate::process::{CallError, ExitFailure};
use std::net::SocketAddr;
use std::path::PathBuf;
use systole_io::files::FileError;
use systole_io::process::ProcessError;

/// The result of an operation on a project.
pub type Result<T> = std::result::Result<T, ComposeError>;

/// Why a project cannot be read, run or taken over.
#[derive(Debug, thiserror::Error)]
pub enum ComposeError {
    #[error(
        "the Docker engine does not answer at {SOCKET} ({0}); install it, or see: systemctl status docker"
    )]
    Unreachable(String),
    #[error(
        "Docker's firewall rules were deleted, so it cannot publish ports; run: systemctl restart docker"
    )]
    NoFirewallRules,
    #[error("the Docker engine refused a request: {0}")]
    Refused(String),
    #[error("Docker's answer cannot be read: {0}")]
    Garbled(#[from] serde_json::Error),
    #[error(
        "`docker compose` is missing; install the Compose plugin, version 2.16 or newer (docker-compose 1 is not enough)"
    )]
    NoCompose,
    #[error("Docker Compose {0} is too old; install version 2.16 or newer")]
    OldCompose(String),
    #[error("the project's directory {0} does not exist")]
    NoDirectory(PathBuf),
    #[error("`docker compose config` fails in {directory}: {output}")]
    InvalidProject { directory: PathBuf, output: String },
    #[error("the project has more than {SERVICES_MAX} services; split it")]
    TooManyServices,
    #[error("its containers belong to the project {0}; add COMPOSE_PROJECT_NAME={0} to .env")]
    OtherName(String),
    #[error(
        "all its containers were removed, so clients are not served; to start them: cd {0} && docker compose up -d"
    )]
    Removed(PathBuf),
    #[error("the project has no containers; start it first: cd {0} && docker compose up -d")]
    NoContainers(PathBuf),
    #[error(
        "the image {0} is missing; pull it, or copy it from the active node with `docker save` and `docker load`"
    )]
    MissingImage(String),
    #[error("the image {0} is missing; pull it, because `docker load` does not restore a digest")]
    MissingPinnedImage(String),
    #[error("the external network {0} does not exist; run: docker network create {0}")]
    MissingNetwork(String),
    #[error(
        "{service} publishes a port on {at}, an address that this node lacks; publish it on the service \
         address, or on all addresses"
    )]
    ForeignAddress { service: String, at: SocketAddr },
    #[error(
        "the image {0} is not the one that the active node runs; pull or load the same image on both \
         nodes, and run `docker compose up -d` on the active node"
    )]
    DifferentImage(String),
    #[error(
        "the active node runs {0} with other settings than the project's files give; put all variables \
         and COMPOSE_FILE in .env, and run `docker compose up -d` there"
    )]
    DifferentSettings(String),
    #[error(
        "the active node runs a service that the project's files do not start; set COMPOSE_FILE or \
         COMPOSE_PROFILES in .env, or remove its container"
    )]
    ExtraService,
    #[error(
        "its containers were recreated from an edit that the active node has not applied; undo the edit, or \
         run `docker compose up -d` there"
    )]
    UnappliedEdit,
    #[error("{service} mounts {path}, which does not exist; copy or mirror it")]
    MissingSource { service: String, path: PathBuf },
    #[error("the active node has not reported its containers")]
    NoReport,
    #[error("{0}; see: docker compose logs")]
    Faulty(String),
    #[error(transparent)]
    Network(#[from] crate::network::NetworkError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Exit(#[from] ExitFailure),
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Interrupted(#[from] tokio::task::JoinError),
}

impl From<reqwest::Error> for ComposeError {
    fn from(error: reqwest::Error) -> ComposeError {
        let mut cause: &dyn std::error::Error = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        ComposeError::Unreachable(cause.to_string())
    }
}
