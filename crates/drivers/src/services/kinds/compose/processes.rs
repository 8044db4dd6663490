//! Finds in /proc what the engine cannot tell.

use super::container::{Container, is_generated_id};
use super::engine::SOCKET;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use systole_io::files;
use systole_io::process::credentials::Credentials;
use systole_supervisor::containers::UserCommand;
use tokio::task::spawn_blocking;

/// The commands of Compose during which containers may be stopped or missing.
const CHANGING: [&str; 7] = ["up", "down", "create", "start", "stop", "restart", "scale"];
/// The commands that run a program in a container.
const IN_CONTAINER: [&str; 2] = ["exec", "run"];

/// The length of the IDs that `docker ps` shows.
const SHORT_ID: usize = 12;

/// Returns `None` if the processes cannot be listed.
async fn any_process(matches: impl Fn(&Path) -> bool + Send + 'static) -> Option<bool> {
    let search = move || {
        Some(
            files::list("/proc")
                .ok()??
                .iter()
                .any(|process| matches(process)),
        )
    };
    spawn_blocking(search).await.ok()?
}

/// Returns `None` for a process that has exited.
fn read(process: &Path, name: &str) -> Option<String> {
    files::read_text(process.join(name)).ok()?
}

/// Returns false only if no process on this machine is in the control group of any container.
pub async fn may_run_containers() -> bool {
    let is_contained = |process: &Path| {
        read(process, "cgroup").is_some_and(|groups| {
            groups
                .split(['/', '-', '.', ':', '\n'])
                .any(is_generated_id)
        })
    };
    any_process(is_contained).await != Some(false)
}

/// Returns the most disruptive command that a user is running on the project in this directory.
pub async fn user_command(directory: &Path, containers: &[Container]) -> Option<UserCommand> {
    let mut project = ProjectNames {
        directory: directory.to_owned(),
        containers: Vec::new(),
    };
    for container in containers {
        let short_id = container.id.chars().take(SHORT_ID).collect();
        let name = container.name.trim_start_matches('/').to_owned();
        project
            .containers
            .extend([container.id.clone(), short_id, name]);
    }

    let search = move || {
        let processes = files::list("/proc").ok()??;
        let clients = processes.iter().filter_map(|one| EngineClient::read(one));
        clients.filter_map(|one| one.command_on(&project)).max()
    };
    spawn_blocking(search).await.ok()?
}

/// The words by which a command refers to a project.
struct ProjectNames {
    directory: PathBuf,
    containers: Vec<String>,
}

/// A running `docker` or `docker compose` command.
struct EngineClient {
    is_compose: bool,
    directory: PathBuf,
    /// The arguments, each ended by a zero byte.
    command_line: String,
}

impl EngineClient {
    fn read(process: &Path) -> Option<EngineClient> {
        let is_compose = match read(process, "comm")?.trim() {
            "docker-compose" => true,
            "docker" => false,
            _ => return None,
        };
        let socket_group = std::fs::metadata(SOCKET).ok().map(|socket| socket.gid());
        Credentials::read(process.join("status"))
            .filter(|owner| may_use_engine(owner, socket_group))?;
        Some(EngineClient {
            is_compose,
            directory: process.join("cwd").read_link().ok()?,
            command_line: read(process, "cmdline")?,
        })
    }

    fn command_on(&self, project: &ProjectNames) -> Option<UserCommand> {
        let words: Vec<&str> = self.command_line.split(['\0', '=']).collect();
        if !self.is_compose {
            let mut names = project.containers.iter().filter(|name| !name.is_empty());
            let is_exec = words.contains(&"exec") && names.any(|name| words.contains(&&**name));
            return is_exec.then_some(UserCommand::InContainer);
        }

        let is_in_project = |word: &&str| self.directory.join(word).starts_with(&project.directory);
        if !words.iter().any(is_in_project) {
            return None;
        }
        // The first verb counts: later ones belong to the program in the container.
        for word in words {
            if CHANGING.contains(&word) {
                return Some(UserCommand::ChangesContainers);
            }
            if IN_CONTAINER.contains(&word) {
                return Some(UserCommand::InContainer);
            }
        }
        None
    }
}

/// Returns whether a process's user may use the engine's socket. Anybody else could name a process
/// like Compose, and so delay every repair.
fn may_use_engine(owner: &Credentials, socket_group: Option<u32>) -> bool {
    owner.user == 0 || socket_group.is_some_and(|group| owner.groups.contains(&group))
}

#[cfg(test)]
#[test]
fn only_users_of_the_engine_can_run_compose() {
    const DOCKER: Option<u32> = Some(998);
    let owner = |user, groups: &[u32]| Credentials {
        user,
        groups: groups.to_vec(),
    };

    assert!(may_use_engine(&owner(0, &[0]), None));
    assert!(may_use_engine(&owner(1000, &[1000, 27, 998]), DOCKER));
    assert!(!may_use_engine(&owner(33, &[33]), DOCKER));
}

#[cfg(test)]
#[test]
fn a_command_is_known_by_its_first_verb_and_its_project() {
    use UserCommand::{ChangesContainers, InContainer};
    let project = ProjectNames {
        directory: "/srv/shop".into(),
        containers: vec!["shop-web-1".to_owned()],
    };

    for (directory, line, expected) in [
        ("/srv/shop", "compose up -d", Some(ChangesContainers)),
        (
            "/",
            "compose -f /srv/shop/a.yml down",
            Some(ChangesContainers),
        ),
        (
            "/srv/shop",
            "compose exec web migrate up",
            Some(InContainer),
        ),
        ("/srv/shop", "compose logs -f", None),
        ("/srv/blog", "compose up", None),
        (
            "/",
            "docker exec -u 33 shop-web-1 upgrade",
            Some(InContainer),
        ),
        ("/srv/shop", "docker exec blog-web-1 sh", None),
    ] {
        let client = EngineClient {
            is_compose: line.starts_with("compose"),
            directory: directory.into(),
            command_line: line.replace(' ', "\0"),
        };
        assert_eq!(client.command_on(&project), expected, "{line}");
    }
}
