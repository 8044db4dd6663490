//! Asks dpkg which packages are installed, and which one a file belongs to. The answers are kept until
//! a package changes, because a search reads dpkg's whole database.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};
use systole_io::files::{self, FileError};
use systole_io::process::{ProcessError, run};

const QUERY: &str = "/usr/bin/dpkg-query";
const STATUS_FILE: &str = "/var/lib/dpkg/status";
const TIMEOUT: Duration = Duration::from_secs(15);
/// dpkg-query exits with this status if some file belongs to no package.
const NOT_FOUND: i32 = 1;

/// The reason why dpkg has given no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum PackageError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error("dpkg-query has failed")]
    Failed,
    #[error("this node does not use dpkg")]
    NoDpkg,
}

/// dpkg's answers.
#[derive(Debug, Default)]
pub(super) struct PackageCache {
    changed_at: Option<SystemTime>,
    versions: Option<BTreeMap<String, String>>,
    owners: BTreeMap<PathBuf, Option<String>>,
}

impl PackageCache {
    /// Returns the version of a package, if it is installed.
    pub fn version(&mut self, name: &str) -> Result<Option<String>, PackageError> {
        if !self.refresh()? {
            return Err(PackageError::NoDpkg);
        }
        let versions = self.versions.take().map_or_else(installed, Ok)?;
        Ok(self.versions.insert(versions).get(name).cloned())
    }

    /// Returns the package of each file that has one. Without dpkg, none has.
    pub fn owners(
        &mut self,
        paths: &BTreeSet<PathBuf>,
    ) -> Result<BTreeMap<PathBuf, String>, PackageError> {
        if !self.refresh()? {
            return Ok(BTreeMap::new());
        }
        let unknown: Vec<_> = paths
            .iter()
            .filter(|it| !self.owners.contains_key(*it))
            .collect();
        if !unknown.is_empty() {
            let found = search(&unknown)?;
            for path in unknown {
                let owner = spellings(path).into_iter().find_map(|it| found.get(&it));
                self.owners.insert(path.clone(), owner.cloned());
            }
        }

        let mut owners = BTreeMap::new();
        for path in paths {
            if let Some(Some(package)) = self.owners.get(path) {
                owners.insert(path.clone(), package.clone());
            }
        }
        Ok(owners)
    }

    /// Forgets outdated answers. Returns whether this machine uses dpkg.
    fn refresh(&mut self) -> Result<bool, PackageError> {
        let Some(status) = files::metadata(STATUS_FILE)? else {
            return Ok(false);
        };
        let changed_at = status.modified().ok();
        if changed_at != self.changed_at {
            *self = PackageCache {
                changed_at,
                ..PackageCache::default()
            };
        }
        Ok(true)
    }
}

fn query(command: &mut Command) -> Result<String, PackageError> {
    let output = run(command.env_clear(), TIMEOUT)?;
    if !matches!(output.status.code(), Some(0 | NOT_FOUND)) {
        return Err(PackageError::Failed);
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn installed() -> Result<BTreeMap<String, String>, PackageError> {
    let format = "--showformat=${db:Status-Status} ${Package} ${Version}\\n";
    let text = query(Command::new(QUERY).args(["--show", format]))?;

    let mut versions = BTreeMap::new();
    for line in text.lines() {
        if let [state, name, version] = line.split(' ').collect::<Vec<_>>()[..]
            && !matches!(state, "not-installed" | "config-files")
        {
            versions.insert(name.to_owned(), version.to_owned());
        }
    }
    Ok(versions)
}

fn search(paths: &[&PathBuf]) -> Result<BTreeMap<PathBuf, String>, PackageError> {
    let paths = paths.iter().flat_map(|path| spellings(path));
    let text = query(Command::new(QUERY).args(["--search", "--"]).args(paths))?;

    let mut owners = BTreeMap::new();
    for line in text.lines().filter(|line| !line.contains("diversion ")) {
        if let Some((packages, path)) = line.split_once(": ")
            && let Some(name) = packages.split([',', ':']).next()
        {
            owners.insert(PathBuf::from(path), name.to_owned());
        }
    }
    Ok(owners)
}

/// The kernel names a file below /usr, and a package may have installed it through the links /lib or /bin.
fn spellings(path: &Path) -> Vec<PathBuf> {
    let linked = path
        .strip_prefix("/usr")
        .ok()
        .map(|rest| Path::new("/").join(rest));
    std::iter::once(path.to_owned()).chain(linked).collect()
}
