//! The systemd units behind a configuration, and their state before and after a setup.

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use std::path::Path;
use systole_config::diagnostic::codes;
use systole_config::{ConfigSources, HostFacts, Resource, ResourceKind, read};
use systole_host::machine::manager::query_systemd;
use systole_host::machine::units;

/// Systole's own unit.
pub const DAEMON: &str = "systoled";
/// The unit that `systole import switch` replaces.
pub const KEEPALIVED: &str = "keepalived";

/// Whether a unit starts at boot, and whether it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitState {
    pub enabled: bool,
    pub active: bool,
}

impl UnitState {
    /// Asks systemd.
    pub fn of(unit: &str) -> Result<UnitState> {
        let activity = query_systemd(&["is-active", "--", unit])?;
        ensure!(
            !activity.is_empty(),
            "systemd does not report the state of {unit}; see: systemctl status"
        );
        Ok(UnitState {
            enabled: query_systemd(&["is-enabled", "--", unit])?.trim() == "enabled",
            active: matches!(activity.trim(), "active" | "activating" | "reloading"),
        })
    }

    /// Puts a unit into this state.
    pub fn restore(self, unit: &str) -> Result<()> {
        let current = UnitState::of(unit)?;
        // Starting comes first, because visitors may be waiting, and enabling is slow.
        if self.active && !current.active {
            systemctl("start", unit)?;
        }
        if current.enabled != self.enabled {
            units::set_enabled(unit, self.enabled)?;
        }
        if current.active && !self.active {
            systemctl("stop", unit)?;
        }
        Ok(())
    }
}

/// Runs `systemctl VERB UNIT`.
pub fn systemctl(verb: &str, unit: &str) -> Result<()> {
    Ok(units::run("systemctl", &[verb, "--", unit])?)
}

/// Returns the unit's own name, if `unit` is an alias that exists only while that unit is enabled.
pub fn behind_alias(unit: &str) -> Result<Option<String>> {
    let has_type = [
        ".service", ".socket", ".timer", ".target", ".mount", ".path",
    ]
    .iter()
    .any(|ending| unit.ends_with(ending));
    let file = if has_type {
        unit.to_owned()
    } else {
        format!("{unit}.service")
    };
    // An init script keeps the name in existence.
    if unit.contains('/')
        || !Path::new("/etc/systemd/system").join(&file).is_symlink()
        || Path::new("/etc/init.d").join(unit).exists()
    {
        return Ok(None);
    }

    let answer = query_systemd(&["show", "--value", "--property=Id", "--", &file])?;
    let id = answer.trim();
    if id.is_empty() || id == file {
        return Ok(None);
    }
    Ok(Some(id.strip_suffix(".service").unwrap_or(id).to_owned()))
}

/// Gives a service of the command line the name that it keeps when it is disabled at boot.
pub fn replace_alias(service: &mut String) -> Result<()> {
    let name = service.trim_start_matches("systemd:");
    let Some(unit) = behind_alias(name)? else {
        return Ok(());
    };
    eprintln!(
        "note: {name} is an alias that ends when {unit} is disabled at boot, so haresources names {unit}."
    );
    let prefix = service.strip_suffix(name).unwrap_or_default();
    let ending = if name.ends_with(".service") {
        ".service"
    } else {
        ""
    };
    *service = format!("{prefix}{unit}{ending}");
    Ok(())
}

/// Returns the unit with which systemd would run a resource, without `.service`.
pub fn unit_of(resource: &Resource) -> Option<&str> {
    match &resource.kind {
        ResourceKind::Systemd { unit } => Some(unit.strip_suffix(".service").unwrap_or(unit)),
        ResourceKind::Lsb { path } => path.file_name()?.to_str(),
        ResourceKind::Apache if resource.identity().as_deref() == Some("apache2") => {
            Some("apache2")
        }
        _ => None,
    }
}

/// An enabled unit that would start a resource at boot.
pub struct Autostart {
    pub unit: String,
    /// The resource, as written in haresources.
    pub word: String,
}

/// Returns each enabled unit that `check` would warn about if it were the only one. That covers
/// aliases and sockets.
pub fn autostarts(sources: &ConfigSources, mut facts: HostFacts) -> Vec<Autostart> {
    let Ok(haresources) = sources.plain().haresources else {
        return Vec::new();
    };

    let mut found = Vec::new();
    for unit in std::mem::take(&mut facts.enabled_units) {
        facts.enabled_units = vec![unit.clone()];
        let mut diagnostics = read(sources, &facts).diagnostics.into_iter();
        let warning = diagnostics.find(|it| it.code == codes::MANAGED_AND_ENABLED);
        if let Some(word) = warning.and_then(|it| haresources.text.get(it.location?.span)) {
            let word = String::from_utf8_lossy(word).into_owned();
            found.push(Autostart { unit, word });
        }
    }
    found
}
