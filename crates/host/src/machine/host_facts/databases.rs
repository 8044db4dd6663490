//! Finds the data directories of database servers in their settings, because none runs on a standby.

use super::entries;
use std::fs::{self, DirEntry};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use systole_config::configuration::DatabaseDirectories;

const POSTGRESQL: &str = "postgresql";

/// Where the packages of a database server keep its data and its settings.
#[derive(Debug)]
pub struct DatabaseServer {
    pub services: &'static [&'static str],
    pub usual_directories: &'static [&'static str],
    /// Files, and directories of `.cnf` files, in the order in which the server reads them.
    settings: &'static [&'static str],
    /// The setting that names the data directory.
    key: &'static str,
}

/// The servers whose directories are known.
pub const SERVERS: [DatabaseServer; 5] = [
    DatabaseServer {
        services: &["mariadb", "mysql", "mysqld"],
        usual_directories: &["/var/lib/mariadb", "/var/lib/mysql"],
        settings: &[
            "/etc/my.cnf",
            "/etc/my.cnf.d/",
            "/etc/mysql/my.cnf",
            "/etc/mysql/conf.d/",
            "/etc/mysql/mysql.conf.d/",
            "/etc/mysql/mariadb.conf.d/",
        ],
        key: "datadir",
    },
    DatabaseServer {
        services: &[POSTGRESQL],
        usual_directories: &["/var/lib/postgresql", "/var/lib/pgsql"],
        settings: &[],
        key: "data_directory",
    },
    DatabaseServer {
        services: &["redis", "redis-server"],
        usual_directories: &["/var/lib/redis"],
        settings: &["/etc/redis.conf", "/etc/redis/redis.conf"],
        key: "dir",
    },
    DatabaseServer {
        services: &["valkey", "valkey-server"],
        usual_directories: &["/var/lib/valkey"],
        settings: &["/etc/valkey/valkey.conf"],
        key: "dir",
    },
    DatabaseServer {
        services: &["mongod", "mongodb"],
        usual_directories: &["/var/lib/mongodb", "/var/lib/mongo"],
        settings: &["/etc/mongodb.conf", "/etc/mongod.conf"],
        key: "dbPath",
    },
];

/// Returns the directories of the servers that `haresources` mentions, on the machine below `root`. A server
/// whose settings cannot be read is left out, which means unknown.
pub(super) fn directories(root: &Path, haresources: &str) -> DatabaseDirectories {
    let mut found = DatabaseDirectories::default();
    for server in &SERVERS {
        if !server
            .services
            .iter()
            .any(|name| haresources.contains(name))
        {
            continue;
        }
        if server.services == [POSTGRESQL] {
            add_clusters(root, server.key, &mut found);
        } else if let Ok(Some(directory)) = server.directory(root) {
            for service in server.services {
                found
                    .0
                    .insert((*service).to_owned(), vec![directory.clone()]);
            }
        }
    }
    found
}

/// Adds Debian's clusters. Each has a unit, and `postgresql.service` starts them all.
fn add_clusters(root: &Path, key: &str, found: &mut DatabaseDirectories) {
    let top = below(root, "/etc/postgresql");
    for version in entries(&top) {
        for cluster in entries(&version) {
            let settings = cluster.join("postgresql.conf");
            let (Ok(Some(directory)), Ok(name)) =
                (last_value(&settings, key), cluster.strip_prefix(&top))
            else {
                continue;
            };
            let instance = name.to_string_lossy().replace('/', "-");
            for service in [POSTGRESQL.to_owned(), format!("{POSTGRESQL}@{instance}")] {
                found
                    .0
                    .entry(service)
                    .or_default()
                    .push(behind_link(root, &directory));
            }
        }
    }
}

impl DatabaseServer {
    fn directory(&self, root: &Path) -> io::Result<Option<PathBuf>> {
        let mut usual = self.usual_directories.iter().map(PathBuf::from);
        let mut directory = usual.find(|path| listed(root, path).is_some());
        for place in self.settings {
            let path = below(root, place);
            let files = if place.ends_with('/') {
                let is_read = |file: &PathBuf| file.extension().is_some_and(|it| it == "cnf");
                entries(&path).filter(is_read).collect()
            } else {
                vec![path]
            };
            for file in files {
                directory = last_value(&file, self.key)?.or(directory);
            }
        }
        Ok(directory.map(|directory| behind_link(root, &directory)))
    }
}

fn below(root: &Path, path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// Reads the last absolute path of a setting, which may be followed by `=`, `:` or a space.
fn last_value(file: &Path, key: &str) -> io::Result<Option<PathBuf>> {
    let source = match super::read(file) {
        Ok(source) => source,
        Err(error) if error.kind() == ErrorKind::NotFound && !is_behind_broken_link(file) => {
            return Ok(None);
        }
        Err(error) => return Err(error),
    };

    let mut last = None;
    for line in String::from_utf8_lossy(&source.text).lines() {
        let setting = line.split('#').next().unwrap_or_default().trim();
        if let Some((name, value)) = setting.split_once(['=', ':', ' ', '\t']) {
            let value = value.trim_matches(['=', ' ', '\t', '"', '\'']);
            let is_path = value.starts_with('/') && !value.contains(char::is_control);
            if is_path && name.eq_ignore_ascii_case(key) {
                last = Some(Path::new(value).components().collect());
            }
        }
    }
    Ok(last)
}

/// The settings may be on a disk that only the active node has mounted.
fn is_behind_broken_link(file: &Path) -> bool {
    file.ancestors()
        .any(|path| path.is_symlink() && !path.exists())
}

/// Finds a path in the listing of its parent. Examining the path itself would block on a hung mount.
fn listed(root: &Path, path: &Path) -> Option<DirEntry> {
    let mut siblings = fs::read_dir(below(root, path.parent()?)).ok()?.flatten();
    siblings.find(|entry| Some(entry.file_name().as_os_str()) == path.file_name())
}

/// Follows a link in /var/lib, the classic way to move a database to another disk.
fn behind_link(root: &Path, directory: &Path) -> PathBuf {
    let parent = Path::new("/var/lib");
    if let Some(top) = directory.ancestors().find(|it| it.parent() == Some(parent))
        && let Some(entry) = listed(root, top)
        && entry.file_type().is_ok_and(|kind| kind.is_symlink())
        && let (Ok(target), Ok(rest)) = (entry.path().read_link(), directory.strip_prefix(top))
    {
        let mut resolved = parent.to_owned();
        for part in target.iter().chain(rest) {
            if part == ".." {
                resolved.pop();
            } else {
                resolved.push(part);
            }
        }
        return resolved;
    }
    directory.to_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Each file has a text, or `-> TARGET` if it is a link.
    fn found(service: &str, files: &[(&str, &str)]) -> String {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = below(root.path(), path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            match text.strip_prefix("-> ") {
                Some(target) => std::os::unix::fs::symlink(target, path).unwrap(),
                None => fs::write(path, text).unwrap(),
            }
        }
        let known = directories(root.path(), service).0.remove(service);
        let joined = std::env::join_paths(known.unwrap_or_default()).unwrap();
        joined.into_string().unwrap()
    }

    #[test]
    fn settings_and_links_override_the_usual_directory() {
        let usual = ("/var/lib/mysql/ibdata1", "");
        let moved = (
            "/etc/mysql/conf.d/a.cnf",
            "datadir\t= \"/srv/db/\" # new\r\n#datadir=/old",
        );
        let backup = ("/etc/mysql/conf.d/a.cnf.bak", "datadir=/old");
        assert_eq!(found("mariadb", &[]), "");
        assert_eq!(found("mariadb", &[usual]), "/var/lib/mysql");
        assert_eq!(found("mysql", &[usual, moved, backup]), "/srv/db");
        assert_eq!(
            found("mysql", &[("/var/lib/mysql", "-> ../../drbd/db")]),
            "/drbd/db"
        );
        assert_eq!(
            found("mysql", &[usual, ("/etc/mysql", "-> ../drbd/etc")]),
            ""
        );
        assert_eq!(
            found("redis", &[("/etc/redis/redis.conf", "dir /srv/r")]),
            "/srv/r"
        );
        assert_eq!(
            found("mongod", &[("/etc/mongod.conf", "storage:\n  dbPath: /m")]),
            "/m"
        );
    }

    #[test]
    fn each_cluster_of_postgresql_has_its_own_directory() {
        let files = [
            (
                "/etc/postgresql/15/a/postgresql.conf",
                "data_directory = '/var/lib/postgresql/15/a'",
            ),
            (
                "/etc/postgresql/15/b/postgresql.conf",
                "data_directory = '/b'",
            ),
            ("/var/lib/postgresql", "-> /drbd"),
        ];
        assert_eq!(found("postgresql", &files), "/drbd/15/a:/b");
        assert_eq!(found("postgresql@15-b", &files), "/b");
    }
}
