//! Recognises a service as a web server or proxy, and finds its configuration.

use super::ServiceAgent;
use crate::services::kinds::delegate;
use crate::services::web::{ConfigSource, ServerKind};
use std::path::{Path, PathBuf};
use systole_config::service_options::CheckSpec;
use systole_config::{Resource, ResourceKind};
use systole_protocol::web::Transport;

/// Returns whether the resource is named after a web server or proxy.
pub(super) fn is_web_server(resource: &Resource) -> bool {
    let name = resource.word.split("::").next().unwrap_or_default();
    matches!(resource.kind, ResourceKind::Apache) || ServerKind::named(name).is_some()
}

impl ServiceAgent {
    /// Returns whether Systole may send the service requests of its own. `check=unit` and
    /// `monitor=off` forbid that.
    pub fn takes_requests(&self) -> bool {
        self.web.is_some() && self.is_monitored() && self.options.check != Some(CheckSpec::Unit)
    }

    /// Returns the main process, if the driver itself has started or adopted it.
    pub fn main_pid(&self) -> Option<i32> {
        delegate!(self.kind, main_pid())
    }

    /// Returns a port on which the service probably speaks plain HTTP on the peer.
    pub async fn http_port_on_peer(&self) -> Option<u16> {
        let profile = self.web.as_ref()?.on_peer.lock().clone();
        let Some(profile) = profile else {
            return delegate!(self.kind, http_port().await);
        };

        let mut requests = profile.answers.iter().map(|answer| &answer.request);
        let plain = requests.find(|request| request.transport == Transport::default())?;
        Some(plain.at.port())
    }

    /// Returns the configuration with which a web server would start.
    pub async fn config_source(&self) -> Option<ConfigSource> {
        let guessed = self.guess_config_source();
        let limit = self.status_limit().await;
        delegate!(self.kind, config_source(guessed, limit).await)
    }

    fn guess_config_source(&self) -> Option<ConfigSource> {
        let arguments = self.resource.split("::").skip(1);
        Some(ConfigSource {
            kind: ServerKind::of_program(Path::new(&self.program_name()))?,
            files: arguments.filter_map(config_argument).collect(),
        })
    }
}

/// Recognises the argument by which the usual scripts and OCF agents name a configuration file.
fn config_argument(argument: &str) -> Option<PathBuf> {
    match argument.split_once('=') {
        Some(("configfile" | "conffile", file)) => Some(file.into()),
        None if argument.ends_with(".conf") || argument.ends_with(".cfg") => Some(argument.into()),
        _ => None,
    }
}
