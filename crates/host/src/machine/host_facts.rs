//! Reads the configuration files, and gathers the host facts that systole-config needs to validate
//! them. Runs no external programs.

pub mod databases;
pub mod interfaces;
mod names;
mod services;

pub use services::UNIT_DIRECTORIES;

use super::listening;
use crate::paths::Paths;
use rustix::fs::OFlags;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::net::Ipv4Addr;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_config::profile::LongestSilence;
use systole_config::{
    ConfigSources, DirectoryFact, FILE_MAX, FileReadError, HostFacts, SourceFile, UnreadableFile,
};
use systole_io::files;
use systole_sys::watchdog::{self, WatchdogProblem};

/// The port of a local mail server.
const SMTP: u16 = 25;

/// Reads the files and the host facts. Facts that cannot be determined are left empty, which means
/// "unknown".
pub fn gather(paths: &Paths) -> (ConfigSources, HostFacts) {
    let sources = sources(paths);
    let facts = gather_facts(paths, &sources);
    (sources, facts)
}

/// Reads the three configuration files.
pub fn sources(paths: &Paths) -> ConfigSources {
    sources_in(&paths.config())
}

/// Reads the three configuration files from `directory`.
pub fn sources_in(directory: &Path) -> ConfigSources {
    let source = |name| source(&directory.join(name));
    ConfigSources {
        ha_cf: source("ha.cf"),
        haresources: source("haresources"),
        authkeys: source("authkeys"),
    }
}

/// Returns host facts that contain only the host name and the node name from the `nodeinfo` file.
pub fn host_name_facts(directory: &Path) -> HostFacts {
    let uname = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    HostFacts {
        uname,
        nodeinfo: first_line(&directory.join("nodeinfo")),
        ..HostFacts::default()
    }
}

/// Gathers the host facts that are relevant to this configuration.
pub fn gather_facts(paths: &Paths, sources: &ConfigSources) -> HostFacts {
    let directory = paths.config();
    let plain = sources.plain();
    let haresources = plain
        .haresources
        .as_ref()
        .map_or(String::new(), |file| resource_text(&file.text));
    let catalogue = services::catalogue(&directory, &haresources);
    let HostFacts {
        uname, nodeinfo, ..
    } = host_name_facts(&directory);
    HostFacts {
        unresolved: names::needs_dns(&uname, Path::new("/etc")),
        local_names: Some(names::in_hosts_file(Path::new("/etc"))),
        uname,
        my_uid: rustix::process::geteuid().as_raw(),
        nodeinfo,
        interfaces: interfaces::list().unwrap_or_default(),
        ttys: ttys(&plain),
        enabled_units: without_pending_adoption(services::enabled(&catalogue), paths),
        catalogue,
        database_directories: databases::directories(Path::new("/"), &haresources),
        users: recipients(),
        mailer: Path::new("/usr/sbin/sendmail").exists()
            || listening::is_taken((Ipv4Addr::LOCALHOST, SMTP).into()),
        longest_gaps: silences(paths),
        directory: fs::metadata(&directory).ok().map(|m| DirectoryFact {
            mode: m.mode() & 0o7777,
            uid: m.uid(),
        }),
        ignored_files: paths.unread(),
        watchdogs: watchdogs(&plain),
        modes: systole_config::paths_of_fences(sources)
            .into_iter()
            .filter_map(mode)
            .collect(),
        old_kernel: old_kernel(),
    }
}

/// Drops the units that the daemon will disable by itself. If that is unknown, `check` warns of all.
fn without_pending_adoption(mut units: Vec<String>, paths: &Paths) -> Vec<String> {
    for pending in crate::state::adoption::read(&paths.state_dir)
        .into_iter()
        .flatten()
    {
        units.retain(|unit| !pending.units.contains(unit));
    }
    units
}

/// Returns the path with its mode, which is `None` if the file is missing. Returns nothing if the
/// path is inaccessible.
fn mode(path: PathBuf) -> Option<(PathBuf, Option<u32>)> {
    match fs::metadata(&path) {
        Ok(facts) => Some((path, Some(facts.mode() & 0o7777))),
        Err(error) => (error.kind() == ErrorKind::NotFound).then_some((path, None)),
    }
}

/// Returns the kernel release if `pidfd_open` fails. The version alone is not enough: distributions
/// backport the call, and containers filter it.
fn old_kernel() -> Option<String> {
    let error = systole_sys::spawn::pidfd(std::process::id()).err()?;
    matches!(
        error.kind(),
        ErrorKind::Unsupported | ErrorKind::PermissionDenied
    )
    .then(|| {
        rustix::system::uname()
            .release()
            .to_string_lossy()
            .into_owned()
    })
}

/// Returns the resource part of all haresources lines.
fn resource_text(haresources: &[u8]) -> String {
    let text = String::from_utf8_lossy(haresources).replace("\\\n", " ");
    let code = text
        .lines()
        .map(|line| line.split('#').next().unwrap_or_default().trim_start());
    code.filter_map(|line| Some(line.split_once(char::is_whitespace)?.1))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Reads the heartbeat gaps that the daemon recorded in the last week, if this user has access.
fn silences(paths: &Paths) -> BTreeMap<String, LongestSilence> {
    let bytes = fs::read(paths.state_dir.join(crate::state::gaps::FILE)).unwrap_or_default();
    let week = crate::state::gaps::weeks(&bytes, crate::state::gaps::today());
    let keepalive = crate::state::gaps::keepalive(&bytes);
    let longest = |worst_ms| LongestSilence {
        length: Duration::from_millis(worst_ms),
        keepalive,
    };
    week.into_iter()
        .map(|(node, worst_ms)| (node.to_string(), longest(worst_ms)))
        .collect()
}

fn source(path: &Path) -> Result<SourceFile, UnreadableFile> {
    read(path).map_err(|error| {
        let why = match error.kind() {
            ErrorKind::NotFound => FileReadError::Absent,
            ErrorKind::PermissionDenied => FileReadError::Denied,
            ErrorKind::IsADirectory => FileReadError::Directory,
            ErrorKind::FileTooLarge => FileReadError::TooLong,
            _ => FileReadError::Other(error.to_string()),
        };
        UnreadableFile {
            path: path.to_owned(),
            why,
        }
    })
}

fn read(path: &Path) -> io::Result<SourceFile> {
    // Open without blocking, so that a named pipe cannot hang the daemon's start.
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let file = OpenOptions::new()
        .read(true)
        .custom_flags(flags)
        .open(path)?;
    let facts = file.metadata()?;
    if facts.is_dir() {
        return Err(ErrorKind::IsADirectory.into());
    }
    if !facts.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    if facts.len() > FILE_MAX as u64 {
        return Err(ErrorKind::FileTooLarge.into());
    }
    // Allocate once: growing the buffer would leave copies of secrets in freed memory.
    let mut text = Vec::with_capacity(facts.len() as usize + 1);
    file.take(FILE_MAX as u64 + 1).read_to_end(&mut text)?;
    if text.len() > FILE_MAX {
        return Err(ErrorKind::FileTooLarge.into());
    }
    Ok(SourceFile {
        path: path.to_owned(),
        text: text.into(),
        mode: facts.mode() & 0o7777,
        uid: facts.uid(),
    })
}

/// Reads the first line of a small file, in any supported encoding.
pub fn first_line(path: &Path) -> Option<String> {
    let mut text = Vec::new();
    File::open(path)
        .ok()?
        .take(4096)
        .read_to_end(&mut text)
        .ok()?;
    systole_config::first_line(&text)
}

/// The serial ports of /dev, and every character device that ha.cf names by another path.
fn ttys(sources: &ConfigSources) -> Vec<PathBuf> {
    let is_device =
        |path: &PathBuf| fs::metadata(path).is_ok_and(|m| m.file_type().is_char_device());
    let serial = |name: &str| {
        ["ttyS", "ttyUSB", "ttyACM", "ttyAMA"]
            .iter()
            .any(|start| name.starts_with(start))
    };
    let mut found: Vec<PathBuf> = entries(Path::new("/dev"))
        .filter(|path| {
            path.file_name()
                .and_then(|n| n.to_str())
                .is_some_and(serial)
        })
        .filter(is_device)
        .collect();
    if let Ok(file) = &sources.ha_cf {
        let text = String::from_utf8_lossy(&file.text);
        let named = text
            .split([' ', '\t', ',', '\n', '\r'])
            .filter(|word| word.starts_with('/'))
            .map(PathBuf::from);
        found.extend(named.filter(is_device));
    }
    found.sort();
    found.dedup();
    found
}

/// Returns the problems of the configured watchdog devices, without opening them.
fn watchdogs(sources: &ConfigSources) -> BTreeMap<PathBuf, (String, String)> {
    let Ok(file) = &sources.ha_cf else {
        return BTreeMap::new();
    };
    let text = String::from_utf8_lossy(&file.text);
    let named = text
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("watchdog"));
    let paths = named
        .flat_map(str::split_whitespace)
        .filter(|word| word.starts_with('/'))
        .map(PathBuf::from);
    // A missing device is fine if the daemon can load its driver.
    let is_loadable = |problem: &WatchdogProblem| {
        *problem == WatchdogProblem::Missing && watchdog::can_be_loaded()
    };
    let problem = |path: PathBuf| {
        let problem = watchdog::inspect(&path).filter(|problem| !is_loadable(problem))?;
        Some((path, (problem.to_string(), problem.advice().to_owned())))
    };
    paths.filter_map(problem).collect()
}

/// The mail recipients that need no `@`: users and aliases.
fn recipients() -> Vec<String> {
    let names = |path: &str| -> Vec<String> {
        let text = text_or_empty(path);
        let name = |line: &str| line.split_once(':').map(|(name, _)| name.trim().to_owned());
        text.lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(name)
            .collect()
    };
    let mut all = names("/etc/passwd");
    all.extend(names("/etc/aliases"));
    all
}

/// The paths in a directory, in the order of their names; none when it cannot be read.
fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    files::list(directory).ok().flatten().into_iter().flatten()
}

/// Reads a system file from which facts are gathered. Any user may run `check`, and the daemon must
/// start without such a file, so an unreadable one gives no facts.
fn text_or_empty(path: impl AsRef<Path>) -> String {
    files::read_text(path).ok().flatten().unwrap_or_default()
}

#[cfg(test)]
mod tests;
