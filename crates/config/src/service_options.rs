//! The types and value parsers of service options: `monitor`, `timeout`, `start`, `stop`,
//! `retries`, `check`, `expect`, `config-test`, `stop-fail`, `warm`, `alone`, `follow`, and those of a mirror or volume.

pub mod hook;
pub mod node_check;
pub mod run;
pub mod volume;

use crate::duration;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;
use systole_types::RetryLimit;
use volume::VolumeOptions;

/// The options of one resource, or the defaults from ha.cf. Unset options are `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceOptions {
    pub monitor: Option<MonitorInterval>,
    /// The timeout of one health check.
    pub timeout: Option<Duration>,
    /// The timeout for starting the resource.
    pub start: Option<Duration>,
    /// The timeout for stopping the resource.
    pub stop: Option<Duration>,
    pub stop_fail: Option<StopFail>,
    pub check: Option<CheckSpec>,
    pub expect: Option<ExpectedResponse>,
    /// The program that the preflight check runs, in addition to any built-in configuration test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_test: Option<PathBuf>,
    /// The service runs on every node that may run its group.
    pub warm: Option<bool>,
    /// Whether the primary may commit writes without its replica whenever the peer is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alone: Option<bool>,
    /// The program that a mirror runs on the standby after it has changed files there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed: Option<PathBuf>,
    /// The patterns of the paths that a mirror leaves alone, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exclude: Option<String>,
    /// Whether a mirror copies user and group IDs instead of matching their names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub numeric_ids: Option<bool>,
    /// The bytes that a mirror's old versions may take.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<u64>,
    /// The volumes of a Compose project that all nodes reach.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared: Option<Vec<String>>,
    /// The volumes of a Compose project that a failover may leave behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disposable: Option<Vec<String>>,
    /// Whether a container of a Compose project is restarted when its own health check fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart_unhealthy: Option<bool>,
    #[serde(skip_serializing_if = "VolumeOptions::is_empty")]
    pub volume: VolumeOptions,
}

impl ServiceOptions {
    /// Fills unset options from the given defaults.
    #[must_use]
    pub fn or(&self, defaults: &ServiceOptions) -> ServiceOptions {
        ServiceOptions {
            monitor: self.monitor.or(defaults.monitor),
            timeout: self.timeout.or(defaults.timeout),
            start: self.start.or(defaults.start),
            stop: self.stop.or(defaults.stop),
            stop_fail: self.stop_fail.or(defaults.stop_fail),
            check: self.check.clone().or_else(|| defaults.check.clone()),
            expect: self.expect.clone().or_else(|| defaults.expect.clone()),
            config_test: self
                .config_test
                .clone()
                .or_else(|| defaults.config_test.clone()),
            warm: self.warm.or(defaults.warm),
            alone: self.alone.or(defaults.alone),
            changed: self.changed.clone().or_else(|| defaults.changed.clone()),
            exclude: self.exclude.clone().or_else(|| defaults.exclude.clone()),
            numeric_ids: self.numeric_ids.or(defaults.numeric_ids),
            keep: self.keep.or(defaults.keep),
            shared: self.shared.clone().or_else(|| defaults.shared.clone()),
            disposable: self
                .disposable
                .clone()
                .or_else(|| defaults.disposable.clone()),
            restart_unhealthy: self.restart_unhealthy.or(defaults.restart_unhealthy),
            volume: self.volume.or(&defaults.volume),
        }
    }

    /// Returns the options that reach a replica script, in the form of [`Self::of_mirror`].
    pub fn of_replica(&self) -> impl Iterator<Item = (&'static str, &'static str, String)> {
        self.of_mirror().chain(self.volume.variables())
    }

    /// Returns each option of a mirror that is set: its name, its environment variable and its value.
    pub fn of_mirror(&self) -> impl Iterator<Item = (&'static str, &'static str, String)> {
        let changed = self.changed.as_ref().map(|path| path.display().to_string());
        let numeric = self
            .numeric_ids
            .map(|is_set| if is_set { "yes" } else { "no" }.to_owned());
        [
            ("changed", "HA_CHANGED", changed),
            ("exclude", "HA_EXCLUDE", self.exclude.clone()),
            ("numeric-ids", "HA_NUMERIC_IDS", numeric),
            ("keep", "HA_KEEP", self.keep.map(|bytes| bytes.to_string())),
        ]
        .into_iter()
        .filter_map(|(name, variable, value)| Some((name, variable, value?)))
    }
}

/// Parses a size such as `500M`.
pub(crate) fn size(value: &str) -> Result<u64, SettingError> {
    [('M', 20), ('G', 30), ('T', 40)]
        .into_iter()
        .find_map(|(unit, shift)| {
            value
                .strip_suffix(unit)?
                .parse::<u64>()
                .ok()?
                .checked_mul(1 << shift)
        })
        .ok_or(SettingError::Size)
}

/// Parses the value of `shared=` or `disposable=`.
pub(crate) fn volumes(value: &str) -> Result<Vec<String>, SettingError> {
    if value.split(',').any(str::is_empty) {
        return Err(SettingError::Volumes);
    }
    Ok(value.split(',').map(str::to_owned).collect())
}

/// Checks the value of `exclude=`.
pub(crate) fn patterns(value: &str) -> Result<String, SettingError> {
    let is_valid = |pattern: &str| {
        !pattern.trim_matches(['/', '*']).is_empty()
            && !pattern.contains("**")
            && !pattern.contains(['[', ']'])
            && !pattern.split('/').any(|name| matches!(name, "." | ".."))
    };
    value
        .split(',')
        .all(is_valid)
        .then(|| value.to_owned())
        .ok_or(SettingError::Patterns)
}

/// The health check interval: `monitor=15s` or `monitor=off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MonitorInterval {
    Every(Duration),
    Off,
}

/// The policy for a resource that cannot be stopped, even by force.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StopFail {
    /// The group is blocked, and no node may take it.
    #[default]
    Block,
    /// The resource is treated as stopped.
    Ignore,
}

/// A health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckSpec {
    Http(CheckUrl),
    /// The server must respond with TLS. The HTTP response is not checked.
    Https(CheckUrl),
    Tcp {
        host: String,
        port: u16,
    },
    /// Only the service's process or unit is checked.
    Unit,
    /// A process of this name, or with this path, exists.
    Proc(String),
    /// This program must exit with status 0.
    Cmd(PathBuf),
    /// This interface is up and has carrier.
    Link(String),
}

/// The host, port and path of a health check URL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckUrl {
    /// A host name or IP address, without brackets.
    pub host: String,
    pub port: u16,
    pub path: String,
}

/// The expected HTTP response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ExpectedResponse {
    Status(u16),
    Text(String),
}

impl fmt::Display for CheckSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CheckSpec::Http(url) => write!(f, "http://{url}"),
            CheckSpec::Https(url) => write!(f, "https://{url}"),
            CheckSpec::Tcp { host, port } => write!(f, "tcp://{}:{port}", bracketed(host)),
            CheckSpec::Unit => f.write_str("unit"),
            CheckSpec::Link(name) => write!(f, "link={name}"),
            CheckSpec::Proc(name) => write!(f, "proc={name}"),
            CheckSpec::Cmd(path) => write!(f, "cmd={}", path.display()),
        }
    }
}

impl fmt::Display for CheckUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}{}", bracketed(&self.host), self.port, self.path)
    }
}

fn bracketed(host: &str) -> String {
    if host.contains(':') {
        format!("[{host}]")
    } else {
        host.to_owned()
    }
}

/// The reason why the value of a service setting is invalid. The message is shown as the label
/// under the value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SettingError {
    #[error(transparent)]
    Time(#[from] duration::TimeError),
    #[error("the duration must be greater than zero")]
    ZeroTime,
    #[error("{0}; expected a duration such as 10s, or off")]
    Interval(Box<SettingError>),
    #[error("expected RESTARTS/PERIOD, such as 3/10m")]
    Retries,
    #[error("{0}; expected RESTARTS/PERIOD, such as 3/10m")]
    RetryPeriod(Box<SettingError>),
    #[error("at most 1000 restarts are allowed")]
    TooManyRetries,
    #[error(
        "rebooting after a failed stop is not supported, even with a watchdog; use block or ignore"
    )]
    ResetUnsupported,
    #[error("expected one of: {}", .0.join(", "))]
    NotOneOf(&'static [&'static str]),
    #[error("expected a host and a port, such as tcp://192.168.1.236:3306")]
    TcpAddress,
    #[error("expected the name of a process, such as proc=mysqld")]
    NoProcess,
    #[error("expected the absolute path of a program, such as cmd=/usr/local/bin/health-check")]
    RelativeProgram,
    #[error("`follow=` does not support https; query the URL from a script: follow=cmd=/PATH")]
    FollowHttps,
    #[error("credentials in the URL are not supported; use a script that logs in: cmd=/PATH")]
    Credentials,
    #[error("the IPv6 address has no closing bracket")]
    UnclosedBracket,
    #[error("put the IPv6 address in brackets: [{address}]")]
    NoBrackets { address: String },
    #[error("the host is missing")]
    NoHost,
    #[error("the port must be between 1 and 65535")]
    Port,
    #[error("expected an HTTP status such as 200, or text to find in the response")]
    EmptyExpect,
    #[error("an HTTP status must be between 100 and 599")]
    HttpStatus,
    #[error("the interval must be at least {0:?}")]
    IntervalTooShort(Duration),
    #[error("expected a number between 1 and 65535")]
    Count,
    #[error("`expect=` applies only to an http:// check")]
    ExpectWithoutHttp,
    #[error("put each check on a line of its own")]
    SecondCheck,
    #[error("this option is already set on this line")]
    Repeated,
    #[error("expected the absolute path of a program, such as /etc/ha.d/hooks/web")]
    RelativeHook,
    #[error("expected a size such as 500M or 20G")]
    Size,
    #[error("expected names or paths with `*` and `?`, such as *.tmp,/var/www/cache/*")]
    Patterns,
    #[error(
        "a quote is not closed, or `\\x` is not followed by the hexadecimal code of a character"
    )]
    Arguments,
    #[error("expected USER or USER:GROUP")]
    User,
    #[error("this option applies only to a cmd= check")]
    OptionWithoutCommand,
    #[error("`weight=` applies only to a `prefers=` check")]
    WeightWithoutPrefers,
    #[error("expected a number between 0 and 255")]
    Weight,
    #[error("expected an exit status between 1 and 255")]
    ExitStatus,
    #[error("expected the name of an interface, such as link=eth1")]
    Interface,
    #[error("expected a number for each node, from the home node's downwards, such as 110,100")]
    Priorities,
    #[error("expected names of volumes or absolute paths, such as shop_cache,/srv/shop/tmp")]
    Volumes,
    #[error(
        "expected absolute paths without spaces, quotes or wildcards, such as /var/www,/srv/mail"
    )]
    Directories,
    #[error("expected a path such as /dev/sdb, or for nodes that differ: /dev/sdb,beta=/dev/vdc")]
    Devices,
    #[error("expected a port between 1024 and 9999")]
    TunnelPort,
}

pub(crate) fn monitor(text: &str) -> Result<MonitorInterval, SettingError> {
    if text == "off" {
        return Ok(MonitorInterval::Off);
    }
    time(text)
        .map(MonitorInterval::Every)
        .map_err(|why| SettingError::Interval(why.into()))
}

/// Parses a non-zero duration.
pub(crate) fn time(text: &str) -> Result<Duration, SettingError> {
    match duration::parse(text)? {
        Duration::ZERO => Err(SettingError::ZeroTime),
        time => Ok(time),
    }
}

/// Parses a restart limit such as `3/10m`.
pub(crate) fn retries(text: &str) -> Result<RetryLimit, SettingError> {
    let (count, within) = text.split_once('/').ok_or(SettingError::Retries)?;
    let count: u32 = count.parse().map_err(|_| SettingError::Retries)?;
    if count > 1000 {
        return Err(SettingError::TooManyRetries);
    }
    Ok(RetryLimit {
        count,
        within: time(within).map_err(|why| SettingError::RetryPeriod(why.into()))?,
    })
}

/// Parses `priorities=`.
pub(crate) fn priorities(text: &str) -> Result<Vec<u16>, SettingError> {
    let numbers: Option<Vec<u16>> = text.split(',').map(|word| word.parse().ok()).collect();
    numbers
        .filter(|numbers| numbers.iter().rev().is_sorted())
        .ok_or(SettingError::Priorities)
}

pub(crate) fn stop_fail(text: &str) -> Result<StopFail, SettingError> {
    match text {
        "block" => Ok(StopFail::Block),
        "ignore" => Ok(StopFail::Ignore),
        "reset" => Err(SettingError::ResetUnsupported),
        _ => Err(SettingError::NotOneOf(&["block", "ignore"])),
    }
}

pub(crate) fn yes_or_no(text: &str) -> Result<bool, SettingError> {
    match text {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err(SettingError::NotOneOf(&["yes", "no"])),
    }
}

pub(crate) fn check(text: &str) -> Result<CheckSpec, SettingError> {
    if let Some(rest) = strip_scheme(text, "http") {
        return url(rest, 80).map(CheckSpec::Http);
    }
    if let Some(rest) = strip_scheme(text, "https") {
        return url(rest, 443).map(CheckSpec::Https);
    }
    if let Some(rest) = strip_scheme(text, "tcp") {
        let CheckUrl { host, port, path } = url(rest, 0)?;
        if port == 0 || path != "/" || rest.ends_with('/') {
            return Err(SettingError::TcpAddress);
        }
        return Ok(CheckSpec::Tcp { host, port });
    }
    match text.split_once('=') {
        None if text == "unit" => Ok(CheckSpec::Unit),
        Some(("proc", name)) if !name.is_empty() => Ok(CheckSpec::Proc(name.to_owned())),
        Some(("cmd", path)) if path.starts_with('/') => Ok(CheckSpec::Cmd(path.into())),
        Some(("proc", _)) => Err(SettingError::NoProcess),
        Some(("cmd", _)) => Err(SettingError::RelativeProgram),
        _ => Err(SettingError::NotOneOf(&[
            "http://HOST/PATH",
            "https://HOST/PATH",
            "tcp://HOST:PORT",
            "unit",
            "proc=NAME",
            "cmd=/PATH",
        ])),
    }
}

fn strip_scheme<'a>(text: &'a str, scheme: &str) -> Option<&'a str> {
    text.split_once("://")
        .filter(|(written, _)| written.eq_ignore_ascii_case(scheme))
        .map(|(_, rest)| rest)
}

/// Parses `follow=`: the check that determines whether this node is the leader.
pub(crate) fn follow(text: &str) -> Result<CheckSpec, SettingError> {
    match check(text) {
        Ok(CheckSpec::Https(_)) => Err(SettingError::FollowHttps),
        Ok(found @ (CheckSpec::Http(_) | CheckSpec::Cmd(_))) => Ok(found),
        Err(why) if strip_scheme(text, "http").is_some() || text.starts_with("cmd=") => Err(why),
        _ => Err(SettingError::NotOneOf(&[
            "http://127.0.0.1:PORT/PATH",
            "cmd=/PATH",
        ])),
    }
}

/// Parses a URL after its scheme. A default port of 0 means that there is none.
fn url(rest: &str, default_port: u16) -> Result<CheckUrl, SettingError> {
    let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    if authority
        .rsplit_once('@')
        .is_some_and(|(login, _)| login.contains(':'))
    {
        return Err(SettingError::Credentials);
    }
    let (host, port) = match authority.strip_prefix('[') {
        Some(inner) => {
            let (host, after) = inner.split_once(']').ok_or(SettingError::UnclosedBracket)?;
            (host, after.strip_prefix(':'))
        }
        None => match authority.rsplit_once(':') {
            Some((host, _)) if host.contains(':') => {
                return Err(SettingError::NoBrackets {
                    address: authority.to_owned(),
                });
            }
            Some((host, port)) => (host, Some(port)),
            None => (authority, None),
        },
    };
    if host.is_empty() {
        return Err(SettingError::NoHost);
    }
    let port = match port {
        None => default_port,
        Some(port) => port
            .parse()
            .ok()
            .filter(|port| *port > 0)
            .ok_or(SettingError::Port)?,
    };
    Ok(CheckUrl {
        host: host.to_owned(),
        port,
        path: path.to_owned(),
    })
}

/// Parses `expect=`: an HTTP status such as `200`, or text to find in the response.
pub(crate) fn expect(text: &str) -> Result<ExpectedResponse, SettingError> {
    if text.is_empty() {
        return Err(SettingError::EmptyExpect);
    }
    if text.bytes().all(|b| b.is_ascii_digit()) {
        let status = text
            .parse()
            .ok()
            .filter(|status| (100..600).contains(status));
        return status
            .map(ExpectedResponse::Status)
            .ok_or(SettingError::HttpStatus);
    }
    Ok(ExpectedResponse::Text(text.to_owned()))
}

#[cfg(test)]
mod tests;
