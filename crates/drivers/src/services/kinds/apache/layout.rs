//! Finds Apache's executable, configuration, environment and pid file on this distribution.

use crate::process::environment::PATH;
use crate::process::{CallError, ProcessLock, ProgramCall};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use systole_io::files;

/// The programs of the distributions, Debian first.
const PROGRAMS: [&str; 4] = [
    "/usr/sbin/apache2",
    "/usr/sbin/httpd",
    "/usr/sbin/httpd2",
    "/usr/local/apache2/bin/httpd",
];
/// The main configuration files of the distributions, Debian first.
pub const CONFIGURATIONS: [&str; 4] = [
    "/etc/apache2/apache2.conf",
    "/etc/httpd/conf/httpd.conf",
    "/etc/apache2/httpd.conf",
    "/usr/local/apache2/conf/httpd.conf",
];

/// The timeout for sourcing `envvars`.
const ENVVARS_LIMIT: Duration = Duration::from_secs(10);

/// A shell script that sources the file `$1`, then prints the environment and the uid and gid of
/// Apache's user as NUL-terminated entries.
const READ_ENVVARS: &str = r#". "$1"; env -0; u=${APACHE_RUN_USER:-root}
printf 'SYSTOLE_UID=%s\0SYSTOLE_GID=%s\0' "$(id -u "$u")" "$(id -g "$u")""#;

/// Whether Apache is installed.
pub fn is_installed() -> bool {
    PROGRAMS
        .iter()
        .any(|path| !matches!(files::exists(path), Ok(false)))
}

/// All that is needed to start, find and stop one Apache.
#[derive(Debug, Clone)]
pub struct ApacheLayout {
    /// The executable with symbolic links resolved, as /proc/PID/exe shows it.
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    pub environment: Vec<(String, String)>,
    pub configuration: PathBuf,
    pub pid_file: PathBuf,
    /// The directories that Apache needs, and whether its user must own each.
    directories: Vec<(PathBuf, bool)>,
    owner: Option<(u32, u32)>,
    envvars: PathBuf,
    stamp: Option<SystemTime>,
}

/// A failure to find Apache, read its settings or prepare its directories.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    #[error("Apache is not installed (install the package apache2 or httpd)")]
    NotInstalled,
    #[error("cannot find Apache's configuration file")]
    NoConfiguration,
    #[error("cannot resolve {path}: {error}")]
    Resolve {
        path: PathBuf,
        error: std::io::Error,
    },
    #[error("cannot read Apache's settings from {path}: {error}")]
    Query {
        path: PathBuf,
        error: Box<CallError>,
    },
    #[error("Apache's settings file {path} cannot be read by the shell{output}")]
    Envvars { path: PathBuf, output: String },
    #[error("cannot create {path}: {error}")]
    CreateDirectory {
        path: PathBuf,
        error: std::io::Error,
    },
    #[error("cannot change the owner of {path} to Apache's user: {error}")]
    Chown {
        path: PathBuf,
        error: std::io::Error,
    },
}

impl ApacheLayout {
    /// Detects the layout. `argument` is the configuration file, if the resource names one.
    ///
    /// # Errors
    /// Fails if Apache is not installed or its settings cannot be read.
    pub async fn read(argument: Option<&str>) -> Result<ApacheLayout, LayoutError> {
        let path = first_existing(&PROGRAMS).ok_or(LayoutError::NotInstalled)?;
        let program =
            std::fs::canonicalize(&path).map_err(|error| LayoutError::Resolve { path, error })?;
        let configuration = match argument {
            Some(named) => PathBuf::from(named),
            None => first_existing(&CONFIGURATIONS).ok_or(LayoutError::NoConfiguration)?,
        };

        let directory = configuration.parent().unwrap_or(Path::new("/")).to_owned();
        let envvars = directory.join("envvars");
        let stamp = modified(&envvars);
        let mut values = if stamp.is_some() {
            read_envvars(&envvars, &directory).await?
        } else {
            BTreeMap::new()
        };
        let uid = values.remove("SYSTOLE_UID").and_then(|id| id.parse().ok());
        let gid = values.remove("SYSTOLE_GID").and_then(|id| id.parse().ok());
        let owner = uid.zip(gid);
        for (name, default) in [("PATH", PATH), ("LANG", "C")] {
            values.entry(name.into()).or_insert_with(|| default.into());
        }

        let configured = own_pid_file(&values, &configuration)
            .or_else(|| values.get("APACHE_PID_FILE").map(PathBuf::from));
        let is_absolute = configured.is_some_and(|path| path.is_absolute());
        let built_in = if is_absolute {
            String::new()
        } else {
            settings(&program).await?
        };

        let mut layout = ApacheLayout {
            pid_file: pid_file(&values, &configuration, &built_in),
            program,
            arguments: Vec::new(),
            directories: directories(&values),
            environment: values.into_iter().collect(),
            configuration,
            owner,
            envvars,
            stamp,
        };
        layout.arguments = layout.command_line(argument.is_some(), &directory);
        Ok(layout)
    }

    fn command_line(&self, named: bool, directory: &Path) -> Vec<OsString> {
        let mut line: Vec<OsString> = Vec::new();
        if self.stamp.is_some() && directory != Path::new("/etc/apache2") {
            line.extend(["-d".into(), directory.as_os_str().to_owned()]);
        }
        if named {
            line.extend(["-f".into(), self.configuration.as_os_str().to_owned()]);
        }
        line.push("-DFOREGROUND".into());
        line.extend(
            self.value("APACHE_ARGUMENTS")
                .unwrap_or_default()
                .split_whitespace()
                .map(OsString::from),
        );
        line
    }

    fn value(&self, name: &str) -> Option<&str> {
        self.environment
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
    }

    /// Whether `envvars` is unchanged since it was read.
    pub fn is_current(&self) -> bool {
        modified(&self.envvars) == self.stamp
    }

    /// Returns the start command. First creates the directories that a reboot removes, as the init
    /// script does.
    pub fn call(&self, deadline: Duration) -> Result<ProgramCall, LayoutError> {
        for (path, owned) in &self.directories {
            // Any user can put a file in the place of Debian's /run/lock/apache2. That must not
            // prevent a failover: few modules need the directory, and Apache names it if they do.
            if path.is_dir() || *owned && path.symlink_metadata().is_ok() {
                continue;
            }
            std::fs::create_dir_all(path).map_err(|error| LayoutError::CreateDirectory {
                path: path.clone(),
                error,
            })?;
            if *owned && let Some((user, group)) = self.owner {
                let owner = std::os::unix::fs::chown(path, Some(user), Some(group));
                owner.map_err(|error| LayoutError::Chown {
                    path: path.clone(),
                    error,
                })?;
            }
        }
        let arguments = self.arguments.clone();
        let environment = self.environment.clone();
        Ok(ProgramCall {
            program: self.program.clone(),
            arguments,
            environment,
            deadline,
            user: None,
        })
    }

    /// Returns the address of the first `Listen` directive. Rereads the files, which may have been
    /// edited.
    pub fn listen(&self) -> Option<SocketAddr> {
        let ports = self.configuration.with_file_name("ports.conf");
        [&self.configuration, &ports]
            .into_iter()
            .find_map(|file| first_listen(&configuration_text(file)))
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path)
        .and_then(|meta| meta.modified())
        .ok()
}

fn first_existing(paths: &[&str]) -> Option<PathBuf> {
    paths.iter().map(PathBuf::from).find(|path| path.exists())
}

/// Reads a configuration file in any encoding. If that fails, Apache's defaults apply, so that a
/// running server can still be found and stopped. Apache reports the file itself when it starts.
fn configuration_text(path: &Path) -> String {
    files::read_text(path).ok().flatten().unwrap_or_default()
}

async fn read_envvars(
    file: &Path,
    directory: &Path,
) -> Result<BTreeMap<String, String>, LayoutError> {
    let mut call = ProgramCall::plain("/bin/sh".into(), ["-c", READ_ENVVARS, "sh"], ENVVARS_LIMIT);
    call.arguments.push(file.into());
    call.environment
        .push(("APACHE_CONFDIR".to_owned(), directory.display().to_string()));
    let finished = call
        .run(&ProcessLock::default())
        .await
        .map_err(|error| LayoutError::Query {
            path: file.to_owned(),
            error: Box::new(error),
        })?;
    if !finished.status.success() {
        return Err(LayoutError::Envvars {
            path: file.to_owned(),
            output: finished.output.error_suffix(),
        });
    }
    let text = finished.output.text();
    let pairs = text.split('\0').filter_map(|entry| entry.split_once('='));
    let ours = |name: &str| matches!(name, "PWD" | "OLDPWD" | "_" | "SHLVL");
    Ok(pairs
        .filter(|(name, _)| !ours(name))
        .map(|(n, v)| (n.to_owned(), v.to_owned()))
        .collect())
}

/// Returns the compile-time settings from `-V`, even if the configuration is invalid.
async fn settings(program: &Path) -> Result<String, LayoutError> {
    let call = ProgramCall::plain(program.to_owned(), ["-V"], ENVVARS_LIMIT);
    let finished = call
        .run(&ProcessLock::default())
        .await
        .map_err(|error| LayoutError::Query {
            path: program.to_owned(),
            error: Box::new(error),
        })?;
    Ok(finished.output.text())
}

/// Extracts one compile-time setting, such as ` -D DEFAULT_PIDLOG="logs/httpd.pid"`.
fn built_in<'a>(settings: &'a str, name: &str) -> Option<&'a str> {
    let value = |line: &'a str| {
        line.trim()
            .strip_prefix("-D ")?
            .strip_prefix(name)?
            .strip_prefix('=')
    };
    settings
        .lines()
        .find_map(value)
        .map(|value| value.trim_matches('"'))
}

/// Returns the `PidFile` of the configuration file. A second instance shares `envvars`, but has its
/// own pid file.
fn own_pid_file(values: &BTreeMap<String, String>, configuration: &Path) -> Option<PathBuf> {
    let text = configuration_text(configuration);
    let mut path = directive(&text, "PidFile")
        .next()?
        .trim_matches('"')
        .to_owned();
    for (name, value) in values {
        path = path.replace(&format!("${{{name}}}"), value);
    }
    (!path.contains("${")).then(|| path.into())
}

fn pid_file(values: &BTreeMap<String, String>, configuration: &Path, settings: &str) -> PathBuf {
    let text = configuration_text(configuration);
    let word = |name: &'static str| directive(&text, name).next().map(|v| v.trim_matches('"'));
    let usual = || values.get("APACHE_PID_FILE").map(PathBuf::from);
    let path = own_pid_file(values, configuration)
        .or_else(usual)
        .unwrap_or_else(|| {
            built_in(settings, "DEFAULT_PIDLOG")
                .unwrap_or("logs/httpd.pid")
                .into()
        });
    // A relative path is relative to `ServerRoot`. `join` leaves an absolute path unchanged.
    let root = word("ServerRoot")
        .or_else(|| built_in(settings, "HTTPD_ROOT"))
        .unwrap_or("/");
    Path::new(root).join(path)
}

fn directories(values: &BTreeMap<String, String>) -> Vec<(PathBuf, bool)> {
    let at = |name: &str| values.get(name).map(PathBuf::from);
    let run = at("APACHE_RUN_DIR");
    let socks = run.as_ref().map(|dir| (dir.join("socks"), true));
    let pid =
        at("APACHE_PID_FILE").and_then(|file| file.parent().map(|dir| (dir.to_owned(), false)));
    let plain = [run, at("APACHE_LOG_DIR")]
        .into_iter()
        .flatten()
        .map(|dir| (dir, false));
    plain
        .chain(pid)
        .chain(socks)
        .chain(at("APACHE_LOCK_DIR").map(|dir| (dir, true)))
        .collect()
}

/// Returns the first argument of each occurrence of a directive. Section lines and comments do not
/// match.
fn directive<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| {
        let mut words = line.split_whitespace();
        words
            .next()
            .filter(|word| word.eq_ignore_ascii_case(name))
            .and(words.next())
    })
}

fn first_listen(text: &str) -> Option<SocketAddr> {
    let value = directive(text, "Listen").next()?;
    if let Ok(port) = value.parse() {
        return Some(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port));
    }
    let (host, port) = value.rsplit_once(':')?;
    let ip: IpAddr = match host {
        "*" => Ipv4Addr::LOCALHOST.into(),
        host => host.trim_matches(['[', ']']).parse().ok()?,
    };
    let ip = match ip {
        IpAddr::V4(v4) if v4.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(v6) if v6.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        other => other,
    };
    Some(SocketAddr::new(ip, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_first_listen_is_found_in_each_spelling() {
        for (text, wanted) in [
            (
                "# Listen 1\n  Listen 80\n<IfModule ssl_module>\n\tListen 443\n",
                Some("127.0.0.1:80"),
            ),
            ("listen *:8080 https", Some("127.0.0.1:8080")),
            ("Listen 0.0.0.0:81", Some("127.0.0.1:81")),
            ("Listen 192.0.2.7:81", Some("192.0.2.7:81")),
            ("Listen [::]:81", Some("[::1]:81")),
            ("Listen [2001:db8::7]:81", Some("[2001:db8::7]:81")),
            ("ListenBacklog 5", None),
        ] {
            assert_eq!(
                first_listen(text).map(|a| a.to_string()).as_deref(),
                wanted,
                "{text}"
            );
        }
    }

    #[test]
    fn a_pid_file_is_found_without_envvars() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("httpd.conf");
        std::fs::write(&file, "ServerRoot \"/etc/httpd\"\nPidFile run/httpd.pid\n").unwrap();
        let settings =
            " -D HTTPD_ROOT=\"/usr/local/apache2\"\n -D DEFAULT_PIDLOG=\"logs/httpd.pid\"\n";
        let found = |settings| pid_file(&BTreeMap::new(), &file, settings);
        assert_eq!(found(settings), Path::new("/etc/httpd/run/httpd.pid"));
        std::fs::write(&file, "Listen 80\n").unwrap();
        assert_eq!(
            found(settings),
            Path::new("/usr/local/apache2/logs/httpd.pid")
        );
        assert_eq!(
            found(" -D DEFAULT_PIDLOG=\"/run/httpd/httpd.pid\"\n"),
            Path::new("/run/httpd/httpd.pid")
        );
    }

    #[test]
    fn a_second_apache_beside_the_usual_one_has_the_pid_file_of_its_own_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("shop.conf");
        let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let values = [
            ("APACHE_PID_FILE", "/run/apache2/apache2.pid"),
            ("APACHE_RUN_DIR", "/run/apache2"),
        ]
        .map(pair)
        .into();
        for (text, wanted) in [
            (
                "PidFile ${APACHE_RUN_DIR}/shop.pid",
                "/run/apache2/shop.pid",
            ),
            ("PidFile ${APACHE_PID_FILE}", "/run/apache2/apache2.pid"),
            ("PidFile ${NOBODY_KNOWS}/x.pid", "/run/apache2/apache2.pid"),
            ("Listen 8080", "/run/apache2/apache2.pid"),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(pid_file(&values, &file, ""), Path::new(wanted), "{text}");
        }
    }
}
