//! A client for the API of the local Docker engine.

use super::container::{ComposeLabels, Container, RestartPolicy};
use super::digest::hash;
use super::error::{ComposeError, Result};
use crate::http::tls;
use crate::task::Locked;
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_io::files::{self, FileError};
use systole_protocol::text::clean;
use systole_supervisor::containers::ExitCause;
use systole_sys::wait::wall_ms;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

/// The socket of the system's engine.
pub const SOCKET: &str = "/run/docker.sock";
const TIMEOUT: Duration = Duration::from_secs(10);
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// The most images whose hashes are remembered.
const IMAGES_MAX: usize = 256;
const RECONNECT: Duration = Duration::from_millis(500);
const LIST: &str = r#"containers/json?all=1&filters={"label":["com.docker.compose.project"]}"#;
const EVENTS: &str = concat!(
    r#"events?filters={"type":["container"],"#,
    r#""event":["create","start","die","destroy","update","health_status","unpause"]}"#
);

/// The engine. Requests name no API version, because no version suits both old and new engines.
#[derive(Debug, Default)]
pub struct Engine {
    client: OnceCell<Client>,
    /// The hashes of the content of images, by their IDs.
    images: Locked<BTreeMap<String, u32>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedContainer {
    id: String,
    labels: ComposeLabels,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RunningContainer {
    names: Vec<String>,
    labels: Option<ComposeLabels>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EngineObject {
    id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ImageDetails {
    #[serde(default)]
    created: Option<String>,
    #[serde(rename = "RootFS")]
    root: ImageRoot,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ImageRoot {
    layers: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EngineInfo {
    docker_root_dir: PathBuf,
    /// Docker 28 and later name it.
    firewall_backend: Option<FirewallBackend>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FirewallBackend {
    driver: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EngineEvent {
    action: String,
}

/// The driver of a volume, with its `driver_opts`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeDriver {
    pub driver: String,
    pub options: Option<BTreeMap<String, String>>,
}

impl Engine {
    async fn request(&self, method: Method, path: &str) -> Result<RequestBuilder> {
        let connect = async || -> Result<Client> {
            let tls = tls::trusting_nobody()
                .map_err(|error| ComposeError::Unreachable(error.to_string()))?;
            // An idle connection would not survive a restart of the engine.
            let builder = Client::builder()
                .unix_socket(SOCKET)
                .no_proxy()
                .pool_max_idle_per_host(0);
            Ok(builder.tls_backend_preconfigured(tls).build()?)
        };
        let client = self.client.get_or_try_init(connect).await?;
        Ok(client.request(method, format!("http://localhost/{path}")))
    }

    async fn post(&self, path: &str, body: serde_json::Value) -> Result<RequestBuilder> {
        let request = self.request(Method::POST, path).await?.timeout(TIMEOUT);
        Ok(request
            .header("Content-Type", "application/json")
            .body(body.to_string()))
    }

    /// Returns `None` if the object does not exist.
    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>> {
        let response = self
            .request(Method::GET, path)
            .await?
            .timeout(TIMEOUT)
            .send()
            .await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        Ok(Some(serde_json::from_slice(
            &accepted(response).await?.bytes().await?,
        )?))
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.find(path)
            .await?
            .ok_or_else(|| ComposeError::Refused(format!("{path} was not found")))
    }

    /// Checks that the engine answers.
    pub async fn ping(&self) -> Result<()> {
        self.ping_within(TIMEOUT).await
    }

    /// Like `ping`, but patient: at boot, systemd accepts connections long before the engine is up.
    pub async fn wait_for_start(&self) -> Result<()> {
        self.ping_within(START_TIMEOUT).await
    }

    async fn ping_within(&self, limit: Duration) -> Result<()> {
        let response = self
            .request(Method::GET, "_ping")
            .await?
            .timeout(limit)
            .send()
            .await?;
        accepted(response).await.map(drop)
    }

    /// Returns a project's containers. The directory finds them even if the files are unreadable.
    pub async fn containers(&self, directory: &Path, name: Option<&str>) -> Result<Vec<Container>> {
        let mut containers = Vec::new();
        for ListedContainer { id, labels } in self.get::<Vec<_>>(LIST).await? {
            // An image that Compose has built passes the project's name on to `docker run`.
            let has_name = name == Some(&labels.project) && labels.directory.is_absolute();
            if has_name || labels.directory == directory {
                containers.extend(self.find(&format!("containers/{id}/json")).await?);
            }
        }
        Ok(containers)
    }

    /// Returns the names of the running containers that Compose has not created.
    pub async fn running_outside_projects(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for container in self.get::<Vec<RunningContainer>>("containers/json").await? {
            let labels = container.labels.unwrap_or_default();
            if let Some(name) = container.names.first()
                && !labels.directory.is_absolute()
            {
                names.push(name.trim_start_matches('/').to_owned());
            }
        }
        names.sort();
        Ok(names)
    }

    /// Returns the engine's name for its packet filter, such as `nftables`, if it reports one.
    pub async fn firewall_backend(&self) -> Result<Option<String>> {
        let info: EngineInfo = self.get("info").await?;
        Ok(info.firewall_backend.map(|backend| backend.driver))
    }

    /// Finds out who has ended a container. The engine remembers only its last 256 events.
    pub async fn exit_cause(&self, container: &str) -> Result<ExitCause> {
        let filters = serde_json::json!({ "container": [container], "event": ["start", "kill", "die", "stop"] });
        let now_ms = wall_ms();
        let until = format!("{}.{:03}", now_ms / 1000, now_ms % 1000);
        let path = format!("events?since=1&until={until}&filters={filters}");
        let request = self.request(Method::GET, &path).await?.timeout(TIMEOUT);
        let events = accepted(request.send().await?).await?.bytes().await?;

        let mut cause = ExitCause::Forgotten;
        for event in serde_json::Deserializer::from_slice(&events).into_iter::<EngineEvent>() {
            cause = match event?.action.as_str() {
                "kill" => ExitCause::Signal,
                "stop" => ExitCause::StopCommand,
                "die" if cause != ExitCause::Forgotten => cause,
                _ => ExitCause::Itself,
            };
        }
        Ok(cause)
    }

    /// Returns the ID of an image, if the engine has it.
    pub async fn image_id(&self, name: &str) -> Result<Option<String>> {
        let image: Option<EngineObject> = self.find(&format!("images/{name}/json")).await?;
        Ok(image.map(|image| image.id))
    }

    /// Hashes the layers and the creation time of an image. Its ID differs between the classic store and
    /// that of containerd.
    pub async fn image_content(&self, id: &str) -> Result<u32> {
        if let Some(known) = self.images.lock().get(id) {
            return Ok(*known);
        }
        let Some(image) = self
            .find::<ImageDetails>(&format!("images/{id}/json"))
            .await?
        else {
            return Ok(hash(id));
        };

        let created = image.created.unwrap_or_default();
        let seconds = created.split(['.', 'Z']).next().unwrap_or_default();
        let content = hash(&format!(
            "{seconds} {}",
            image.root.layers.unwrap_or_default().join(" ")
        ));
        let mut images = self.images.lock();
        if images.len() >= IMAGES_MAX {
            images.clear();
        }
        images.insert(id.to_owned(), content);
        Ok(content)
    }

    /// Returns whether a network exists.
    pub async fn has_network(&self, name: &str) -> Result<bool> {
        let network = self
            .find::<EngineObject>(&format!("networks/{name}"))
            .await?;
        Ok(network.is_some())
    }

    /// Returns whether a container must be recreated, because its network was pruned.
    pub async fn has_lost_network(&self, containers: &[Container]) -> Result<bool> {
        let networks: Vec<EngineObject> = self.get("networks").await?;
        let mut needed = containers.iter().flat_map(Container::network_ids);
        Ok(needed.any(|id| networks.iter().all(|network| network.id != id)))
    }

    /// Returns what stores a volume.
    pub async fn volume(&self, name: &str) -> Result<VolumeDriver> {
        self.get(&format!("volumes/{name}")).await
    }

    /// Makes a directory that the mirror has brought into a volume. Left to Compose, the engine
    /// would give it to root, and the application could not write.
    pub async fn adopt_volume(&self, project: &str, key: &str, name: &str) -> Result<()> {
        if self
            .find::<VolumeDriver>(&format!("volumes/{name}"))
            .await?
            .is_some()
        {
            return Ok(());
        }
        let info: EngineInfo = self.get("info").await?;
        let path = info
            .docker_root_dir
            .join("volumes")
            .join(name)
            .join("_data");
        let labels = serde_json::json!({ "com.docker.compose.project": project, "com.docker.compose.volume": key });
        let request = self
            .post(
                "volumes/create",
                serde_json::json!({ "Name": name, "Labels": labels }),
            )
            .await?;

        // A failover cancels the caller, but must not come between these steps.
        let runtime = tokio::runtime::Handle::current();
        tokio::task::spawn_blocking(move || {
            let Some(before) = files::metadata(&path)? else {
                return Ok(());
            };
            let created = runtime.block_on(async { accepted(request.send().await?).await });
            chown(&path, Some(before.uid()), Some(before.gid()))
                .and_then(|()| std::fs::set_permissions(&path, before.permissions()))
                .map_err(|error| FileError::new("restore the owner of", &path, error))?;
            created.map(drop)
        })
        .await?
    }

    /// Performs `start`, `stop` or `restart`.
    pub async fn act(&self, container: &Container, verb: &str, limit: Duration) -> Result<()> {
        let request = self
            .request(Method::POST, &format!("containers/{}/{verb}", container.id))
            .await?;
        accepted(request.timeout(limit).send().await?)
            .await
            .map(drop)
    }

    /// Sets a restart policy so that it survives a power cut.
    pub async fn set_restart_policy(
        &self,
        container: &Container,
        policy: &RestartPolicy,
    ) -> Result<()> {
        let path = format!("containers/{}/update", container.id);
        let request = self
            .post(&path, serde_json::json!({ "RestartPolicy": policy }))
            .await?;
        accepted(request.send().await?).await?;

        // The engine renames the new settings into place, but does not sync their directory.
        let info: EngineInfo = self.get("info").await?;
        let directory = info.docker_root_dir.join("containers").join(&container.id);
        Ok(tokio::task::spawn_blocking(move || files::sync(directory)).await??)
    }
}

async fn accepted(response: Response) -> Result<Response> {
    if response.error_for_status_ref().is_ok() {
        return Ok(response);
    }
    Err(ComposeError::Refused(clean(
        response.text().await?.trim(),
        300,
    )))
}

/// The engine's events. They only wake their reader, which then looks at the containers.
#[derive(Debug)]
pub struct ContainerEvents<'a> {
    engine: &'a Engine,
    stream: Option<Response>,
}

impl ContainerEvents<'_> {
    pub(super) fn new(engine: &Engine) -> ContainerEvents<'_> {
        ContainerEvents {
            engine,
            stream: None,
        }
    }

    /// Returns when a container may have changed, or after `limit`.
    pub async fn wait(&mut self, limit: Duration) {
        let _ = timeout(limit, async {
            if !matches!(self.advance().await, Ok(true)) {
                self.stream = None;
                sleep(RECONNECT).await;
            }
        })
        .await;
    }

    /// Subscribes, or waits for the next event. Returns false at the end of the stream.
    async fn advance(&mut self) -> Result<bool> {
        if let Some(stream) = &mut self.stream {
            return Ok(stream.chunk().await?.is_some());
        }
        let response = self
            .engine
            .request(Method::GET, EVENTS)
            .await?
            .send()
            .await?;
        self.stream = Some(accepted(response).await?);
        Ok(true)
    }
}
