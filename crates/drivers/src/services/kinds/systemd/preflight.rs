//! The preflight check of a unit: it exists and is not masked, and its programs pass their
//! configuration tests.

use super::bus::{UNIT, or_default, proxy, within};
use super::{SystemdBus, SystemdUnit};
use crate::services::agent::preflight::{
    PreflightError, check_executable, config_test, config_test_of_wrapper, run_config_test,
};
use crate::services::web::ConfigSource;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zbus::OwnedObjectPath;

const SERVICE: &str = "org.freedesktop.systemd1.Service";
/// Where systemd looks for a program that a unit names without a path.
const SEARCH_PATH: [&str; 6] = [
    "usr/local/sbin",
    "usr/local/bin",
    "usr/sbin",
    "usr/bin",
    "sbin",
    "bin",
];

/// An `ExecStart` entry as on D-Bus: program, arguments, whether failure is ignored, and data on
/// its last run.
type ExecCommand = (String, Vec<String>, bool, u64, u64, u64, u64, u32, i32, i32);

/// The parts of a loaded unit file that the preflight check needs.
struct UnitDefinition {
    load: String,
    fault: String,
    /// The `ExecStart` programs with their arguments.
    lines: Vec<(String, Vec<String>)>,
}

impl SystemdUnit {
    /// Returns the configuration files of the web server that the unit starts.
    pub async fn config_source(&self, limit: Duration) -> Option<ConfigSource> {
        let written = within(limit, read(&self.bus, &self.name)).await.ok()?;
        written
            .lines
            .iter()
            .find_map(|(program, words)| ConfigSource::of_command(Path::new(program), words))
    }

    /// Checks whether the unit could start.
    ///
    /// # Errors
    /// Returns the reason why a start would fail.
    pub async fn preflight(&self, limit: Duration) -> Result<(), PreflightError> {
        let written = within(limit, read(&self.bus, &self.name))
            .await
            .map_err(|error| PreflightError::Inconclusive(error.into()))?;
        let unit = self.name.clone();
        match written.load.as_str() {
            "masked" => return Err(PreflightError::UnitMasked { unit }),
            "not-found" => return Err(PreflightError::NoUnit { unit }),
            "bad-setting" | "error" => {
                return Err(PreflightError::InvalidUnit {
                    unit,
                    load_error: written.fault,
                });
            }
            _ => {}
        }
        let mut tests = Vec::from_iter(config_test_of_wrapper(&self.name, limit));
        let is_wrapper = !tests.is_empty();
        for (program, words) in &written.lines {
            let program = locate(self.bus.root(), program);
            check_executable(&program)?;
            tests.extend(config_test(&program, words, limit).filter(|_| !is_wrapper));
        }
        for call in tests {
            run_config_test(call).await?;
        }
        Ok(())
    }
}

fn locate(root: &Path, program: &str) -> PathBuf {
    if program.starts_with('/') {
        return root.join(program.trim_start_matches('/'));
    }
    let mut candidates = SEARCH_PATH
        .iter()
        .map(|directory| root.join(directory).join(program));
    candidates
        .find(|path| path.is_file())
        .unwrap_or_else(|| root.join("usr/bin").join(program))
}

async fn read(bus: &SystemdBus, name: &str) -> zbus::Result<UnitDefinition> {
    let manager = bus.manager().await?;
    let path: OwnedObjectPath = manager.call("LoadUnit", &name).await?;
    let unit = proxy(manager.connection(), path.as_str(), UNIT).await?;
    let load = unit.get_property("LoadState").await?;
    let (_, fault): (String, String) = unit.get_property("LoadError").await.unwrap_or_default();

    let mut lines = Vec::new();
    if name.ends_with(".service") {
        let own = proxy(manager.connection(), path.as_str(), SERVICE).await?;
        let written: Vec<ExecCommand> = or_default(&own, own.get_property("ExecStart").await)?;
        let known = environment(bus.root(), &own).await?;

        for (program, words, may_fail, ..) in written {
            if !may_fail {
                let arguments = words.iter().skip(1).flat_map(|word| expand(word, &known));
                lines.push((program, arguments.collect()));
            }
        }
    }
    Ok(UnitDefinition { load, fault, lines })
}

/// Reads the variables from `Environment=` and `EnvironmentFile=`.
async fn environment(
    root: &Path,
    unit: &zbus::Proxy<'_>,
) -> zbus::Result<BTreeMap<String, String>> {
    let written: Vec<String> = or_default(unit, unit.get_property("Environment").await)?;
    let mut known: BTreeMap<_, _> = written.iter().filter_map(|line| assignment(line)).collect();

    let files: Vec<(String, bool)> = or_default(unit, unit.get_property("EnvironmentFiles").await)?;
    for (file, is_optional) in files {
        let text = match systole_io::files::read_text(root.join(file.trim_start_matches('/'))) {
            Ok(Some(text)) => text,
            Err(error) if !is_optional => return Err(zbus::Error::Failure(error.to_string())),
            // systemd skips an optional file that it cannot read.
            Ok(None) | Err(_) => continue,
        };
        let lines = text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'));
        known.extend(lines.filter_map(assignment));
    }
    Ok(known)
}

fn assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.trim().split_once('=')?;
    Some((name.to_owned(), value.trim_matches(['"', '\'']).to_owned()))
}

/// Expands variables in an argument as systemd does: a bare `$NAME` is split at whitespace.
fn expand(word: &str, known: &BTreeMap<String, String>) -> Vec<String> {
    if let Some(name) = word
        .strip_prefix('$')
        .filter(|name| !name.starts_with(['{', '$']))
    {
        return known
            .get(name)
            .map(|value| value.split_whitespace().map(str::to_owned).collect())
            .unwrap_or_default();
    }
    let mut word = word.to_owned();
    for (name, value) in known {
        word = word.replace(&format!("${{{name}}}"), value);
    }
    vec![word]
}

#[cfg(test)]
#[test]
fn variables_are_words_or_parts_of_one() {
    let known = [("OPTS", "-S /run/x.sock"), ("CONFIG", "/etc/x.cfg")]
        .map(|(n, v)| (n.to_owned(), v.to_owned()))
        .into();
    for (word, wanted) in [
        ("$OPTS", vec!["-S", "/run/x.sock"]),
        ("$NOTHING", vec![]),
        ("--file=${CONFIG}", vec!["--file=/etc/x.cfg"]),
        ("-Ws", vec!["-Ws"]),
    ] {
        assert_eq!(expand(word, &known), wanted, "{word}");
    }
}
