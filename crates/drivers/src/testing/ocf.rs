//! Fixtures for tests with the agents of the resource-agents package.

use rustix::mount::{MountFlags, mount};
use systole_config::{Resource, ResourceKind};

/// Returns a resource with an agent of the provider `heartbeat`.
pub fn ocf(agent: &str, arguments: &str) -> Resource {
    let arguments: Vec<String> = arguments
        .split("::")
        .filter(|a| !a.is_empty())
        .map(str::to_owned)
        .collect();
    let kind = ResourceKind::Ocf {
        provider: "heartbeat".into(),
        agent: agent.into(),
    };
    Resource {
        word: format!("ocf:heartbeat:{agent}"),
        kind,
        arguments,
        options: systole_config::ServiceOptions::default(),
        replica_script: None,
        is_mirror: false,
    }
}

/// Mounts an empty directory at `place`. Skips the test without the package.
pub fn fresh(place: &str) {
    if !std::path::Path::new("/usr/lib/ocf/lib/heartbeat/ocf-shellfuncs").exists() {
        systole_lab::skip("resource-agents is not installed");
    }
    mount(
        "tmpfs",
        place,
        "tmpfs",
        MountFlags::empty(),
        None::<&std::ffi::CStr>,
    )
    .unwrap();
}
