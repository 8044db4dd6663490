//! Hashes the settings of a container that must be the same on both nodes.
//!
//! The settings are listed one by one. Compose's own hash, and the rest of `docker inspect`, differ between
//! versions of Compose and of the engine.

use super::container::{Container, is_generated_id};
use super::digest::hash;
use serde_json::Value;
use std::collections::BTreeSet;

/// The settings of the container itself whose order matters.
const ORDERED: [&str; 3] = ["Entrypoint", "User", "WorkingDir"];
/// The settings that concern the host, and whose order does not.
const UNORDERED: [&str; 9] = [
    "CapAdd",
    "CapDrop",
    "Dns",
    "ExtraHosts",
    "GroupAdd",
    "Privileged",
    "ReadonlyRootfs",
    "Sysctls",
    "Tmpfs",
];

/// Covers the environment, the command, the TCP ports and the mounts, as versions up to 0.5 do.
pub fn basic(container: &Container) -> u32 {
    hash_of(basic_lines(container))
}

/// Also covers how the container starts, what it may do, and its labels.
pub fn whole(container: &Container) -> u32 {
    let (config, host) = (&container.config, &container.host_config);
    let mut lines = basic_lines(container);
    lines.extend(container.published_udp().map(|at| format!("udp {at}")));
    for mount in container.mounts.iter().filter(|mount| !mount.is_writable) {
        lines.insert(format!("read-only {}", mount.destination.display()));
    }
    for (name, value) in &config.labels.others {
        if !name.starts_with("com.docker.compose.") {
            lines.insert(format!("label {name}={value}"));
        }
    }

    for name in ORDERED {
        let words = words(config.others.get(name));
        lines.insert(format!("{name} {words:?}"));
    }
    let health_check = config
        .others
        .get("Healthcheck")
        .and_then(|it| it.get("Test"));
    lines.insert(format!("Healthcheck {:?}", words(health_check)));

    for name in UNORDERED {
        for word in words(host.others.get(name)) {
            let word = word.trim_start_matches("CAP_").replace('=', ":");
            lines.insert(format!("{name} {word}"));
        }
    }
    let devices = host.others.get("Devices").and_then(Value::as_array);
    for device in devices.into_iter().flatten() {
        lines.insert(format!("device {:?}", words(device.get("PathOnHost"))));
    }
    hash_of(lines)
}

fn basic_lines(container: &Container) -> BTreeSet<String> {
    let config = &container.config;
    let mut lines: BTreeSet<String> = config.env.iter().flatten().cloned().collect();
    lines.insert(config.cmd.as_deref().unwrap_or_default().join(" "));
    lines.extend(container.published().map(|at| at.to_string()));
    for mount in container
        .mounts
        .iter()
        .filter(|it| !is_generated_id(&it.name))
    {
        lines.insert(format!(
            "{}:{}",
            mount.source.display(),
            mount.destination.display()
        ));
    }
    lines
}

/// Engines write an unset value as `null`, as an empty one, or not at all.
fn words(value: Option<&Value>) -> Vec<String> {
    match value {
        None | Some(Value::Null | Value::Bool(false)) => Vec::new(),
        Some(Value::String(text)) if text.is_empty() => Vec::new(),
        Some(Value::String(text)) => vec![text.clone()],
        Some(Value::Array(all)) => all.iter().flat_map(|one| words(Some(one))).collect(),
        Some(Value::Object(all)) => all
            .iter()
            .map(|(key, one)| format!("{key} {one}"))
            .collect(),
        Some(other) => vec![other.to_string()],
    }
}

fn hash_of(lines: BTreeSet<String>) -> u32 {
    hash(&Vec::from_iter(lines).join("\n"))
}

#[cfg(test)]
#[test]
fn settings_count_but_their_spelling_does_not() -> serde_json::Result<()> {
    use serde_json::json;
    let hash = |mut config: Value, mut host: Value| -> serde_json::Result<u32> {
        config["Image"] = json!("shop");
        if config.get("Labels").is_none() {
            config["Labels"] = json!({});
        }
        host["RestartPolicy"] = json!({ "Name": "no", "MaximumRetryCount": 0 });
        let container = Container {
            config: serde_json::from_value(config)?,
            host_config: serde_json::from_value(host)?,
            ..Container::default()
        };
        Ok(whole(&container))
    };

    let plain = hash(json!({}), json!({}))?;
    let unset = json!({ "User": "", "Entrypoint": null, "Labels": { "com.docker.compose.version": "2.40" } });
    assert_eq!(
        hash(unset, json!({ "Dns": [], "Privileged": false }))?,
        plain
    );
    assert_eq!(
        hash(
            json!({}),
            json!({ "CapAdd": ["CAP_NET_ADMIN", "CAP_KILL"] })
        )?,
        hash(json!({}), json!({ "CapAdd": ["KILL", "NET_ADMIN"] }))?
    );

    let udp_port = json!({ "PortBindings": { "53/udp": [{ "HostIp": "", "HostPort": "53" }] } });
    for (config, host) in [
        (json!({ "User": "33" }), json!({})),
        (json!({ "Entrypoint": ["/start"] }), json!({})),
        (json!({ "Labels": { "traefik.enable": "true" } }), json!({})),
        (json!({}), json!({ "Privileged": true })),
        (json!({}), udp_port),
    ] {
        assert_ne!(
            hash(config.clone(), host.clone())?,
            plain,
            "{config} {host}"
        );
    }
    Ok(())
}
