//! The settings that the guarantee rests on, and the files that give them to MariaDB and systemd.

use super::binlog::{BINARY, RELAY};
use super::error::Result;
use super::finding::MariaFinding;
use super::includes::{self, IncludedFile};
use super::instance::{MariaInstance, RuntimeFlag, STORE, runtime_file};
use super::{certificate, encryption, server};
use crate::account::as_root;
use crate::command::ExternalProgram;
use crate::error::IoContext;
use crate::files;
use crate::protocol::VerbEnvironment;
use crate::store::DataMarker;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

/// Systole's option file, which MariaDB reads last.
pub const OPTION_FILE: &str = "/etc/mysql/mariadb.conf.d/zz-systole.cnf";
/// Systole's changes to the unit.
pub const DROP_IN: &str = "/etc/systemd/system/mariadb.service.d/systole.conf";
/// The unit's own `nsswitch.conf`, without DNS.
pub const NAME_SERVICES: &str = "/etc/mysql/systole-nsswitch.conf";
/// The locations that setup found, as JSON.
pub const INSTANCE_FILE: &str = "/etc/mysql/systole-instance.json";
/// Precedes those locations in an option file of version 0.4.
const INSTANCE_PREFIX: &str = "# instance: ";
const DEFAULT_PORT: u16 = 3307;

/// The name of a global variable, and its value as the server prints it.
pub type RequiredSetting = (&'static str, &'static str);

/// The switch that makes commits wait for the replica.
pub const SEMI_SYNC: &str = "rpl_semi_sync_master_enabled";
/// Without these, a commit can be confirmed or seen before the replica has it. The timeout is the
/// largest that a 32-bit server accepts, 49 days.
pub const WAITING: [RequiredSetting; 3] = [
    ("rpl_semi_sync_master_wait_point", "AFTER_SYNC"),
    ("rpl_semi_sync_master_timeout", "4294967295"),
    ("rpl_semi_sync_master_wait_no_slave", "1"),
];
/// After how many events a replica syncs its relay log.
pub const RELAY_SYNC: &str = "sync_relay_log";
/// Its value while the gate does the syncs. A primary of version 0.5 takes it for a suspension of its
/// own, and so has the relay log synced before it calls the replica in sync.
pub const GATED_SYNCS: &str = "999983";
/// Its value with `confirm = memory`. No administrator would choose it.
pub const FROM_MEMORY: &str = "999979";
/// What both roles need.
pub const DURABLE: [RequiredSetting; 8] = [
    ("binlog_format", "ROW"),
    ("binlog_checksum", "CRC32"),
    ("gtid_strict_mode", "1"),
    ("sync_binlog", "1"),
    (RELAY_SYNC, "1"),
    ("innodb_flush_log_at_trx_commit", "1"),
    ("rpl_semi_sync_slave_enabled", "1"),
    ("slave_exec_mode", "STRICT"),
];
/// What a replica needs, and every server starts with. A write to it goes to GTID domain 0, where
/// it is easy to see and does not collide with the primary's next transaction.
pub const STANDBY: [RequiredSetting; 4] = [
    ("read_only", "1"),
    ("event_scheduler", "0"),
    (SEMI_SYNC, "0"),
    ("gtid_domain_id", "0"),
];
const AT_START: [RequiredSetting; 8] = [
    ("log_bin", BINARY),
    ("log_bin_index", "systole-bin.index"),
    ("relay_log", RELAY),
    ("relay_log_index", "systole-relay.index"),
    ("log_slave_updates", "1"),
    ("skip_slave_start", "1"),
    ("relay_log_recovery", "0"),
    ("init_rpl_role", "MASTER"),
];
/// Settings that a later option file may change. Small logs are read quickly after a crash.
const TUNING: [RequiredSetting; 10] = [
    // A replica may have to sync each event, and the default of 8 kB makes thousands of a large update.
    ("binlog_row_event_max_size", "1M"),
    // The text of each statement would be one more event. The primary's own log keeps it.
    ("replicate_annotate_row_events", "0"),
    // Since 11.4, a server without a replica of its own would never expire a log.
    ("loose_slave_connections_needed_for_purge", "0"),
    ("max_binlog_size", "32M"),
    ("max_relay_log_size", "16M"),
    ("slave_net_timeout", "5"),
    ("rpl_semi_sync_slave_kill_conn_timeout", "1"),
    ("extra_max_connections", "20"),
    ("max_connect_errors", "4294967295"),
    // Without this, turning the binary log on would forbid applications to create triggers and
    // functions.
    ("log_bin_trust_function_creators", "1"),
];
/// Prefixes of options that filter replication, lock the driver out, or put data outside the data
/// directory.
const UNSUPPORTED: &str = "binlog_do_db binlog_ignore_db replicate_do_ replicate_ignore_ replicate_wild_ \
    replicate_rewrite_db slave_skip_errors skip_log_bin disable_log_bin log_basename binlog_storage_engine \
    encrypt_binlog wsrep_on skip_networking skip_grant_tables require_secure_transport innodb_force_recovery \
    innodb_data_home_dir innodb_log_group_home_dir innodb_undo_directory aria_log_dir_path master_info_file \
    relay_log_info_file";

/// Spells the value of a switch as 0 or 1.
pub fn normalise(value: &str) -> String {
    match value.to_ascii_uppercase().as_str() {
        "ON" | "TRUE" => "1".to_owned(),
        "OFF" | "FALSE" => "0".to_owned(),
        _ => value.to_owned(),
    }
}

/// Whether Systole's option file exists, or cannot be examined.
pub fn is_set_up() -> bool {
    files::may_exist(OPTION_FILE)
}

/// Returns the locations that setup found.
pub fn recorded_instance() -> Result<Option<MariaInstance>> {
    match files::read_optional_text(OPTION_FILE)? {
        Some(options) => instance_in(&options, Path::new(INSTANCE_FILE)),
        None => Ok(None),
    }
}

fn instance_in(options: &str, record: &Path) -> Result<Option<MariaInstance>> {
    let parse = |json: &str| serde_json::from_str(json).ok();
    // A comment shows that version 0.4 ran the last setup, so any separate record is outdated.
    match options
        .lines()
        .find_map(|line| line.strip_prefix(INSTANCE_PREFIX))
    {
        Some(json) => Ok(parse(json)),
        None => Ok(files::read_value(record, parse)?),
    }
}

/// Returns the `server_id` of a node.
pub fn server_id(node: &str) -> u32 {
    crc32fast::hash(node.as_bytes()).max(2)
}

fn required() -> impl Iterator<Item = RequiredSetting> {
    WAITING
        .into_iter()
        .chain(DURABLE)
        .chain(STANDBY)
        .chain(AT_START)
}

/// The user's server options, in the order in which MariaDB reads them.
#[derive(Debug, Default)]
pub struct ServerOptions {
    options: Vec<(String, String)>,
    /// How many of them come before Systole's file, if MariaDB reads that.
    before_ours: Option<usize>,
}

impl ServerOptions {
    /// Asks MariaDB's own parser.
    pub fn read() -> Result<ServerOptions> {
        Ok(ServerOptions::parse(
            &ExternalProgram::unprivileged("my_print_defaults")
                .arg("--mysqld")
                .output()?,
        ))
    }

    /// Systole's options are those between two lines that no other file has.
    fn parse(text: &str) -> ServerOptions {
        let mut parsed = ServerOptions::default();
        let mut is_ours = false;
        for option in text.lines().filter_map(|line| line.strip_prefix("--")) {
            let (name, value) = option.split_once('=').unwrap_or((option, "1"));
            if name == "ignore_db_dirs" && value.starts_with(STORE) {
                is_ours = !is_ours;
                parsed.before_ours = Some(parsed.options.len());
            } else if !is_ours {
                parsed.options.push((
                    name.replace('-', "_")
                        .trim_start_matches("loose_")
                        .to_owned(),
                    normalise(value),
                ));
            }
        }
        parsed
    }

    /// Returns the user's last value of an option.
    pub fn get(&self, wanted: &str) -> Option<&str> {
        self.options
            .iter()
            .rfind(|(name, _)| name == wanted)
            .map(|(_, value)| value.as_str())
    }

    /// Returns the configured locations.
    pub fn instance(&self, default_directory: &Path) -> MariaInstance {
        let port = self
            .get("extra_port")
            .and_then(|port| port.parse().ok())
            .filter(|port| *port != 0);
        MariaInstance {
            directory: self
                .get("datadir")
                .map_or(default_directory, Path::new)
                .components()
                .collect(),
            socket: self
                .get("socket")
                .unwrap_or("/run/mysqld/mysqld.sock")
                .into(),
            port: port.unwrap_or(DEFAULT_PORT),
        }
    }

    /// Whether the user wants scheduled events to run.
    pub fn wants_events(&self) -> bool {
        self.get("event_scheduler") == Some("1")
    }

    /// Whether the user's configuration admits only clients on this machine.
    pub fn is_loopback_only(&self) -> bool {
        let is_loopback = |host: &str| {
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        };
        self.get("bind_address")
            .is_some_and(|hosts| hosts.split(',').all(is_loopback))
    }

    /// Reports the options that Systole cannot work with.
    pub fn unsupported(&self) -> Vec<MariaFinding> {
        let is_unsupported = |name: &str, value: &str| {
            UNSUPPORTED
                .split(' ')
                .any(|prefix| name.starts_with(prefix))
                && !matches!(self.get(name), Some("0" | ""))
                || name == "innodb_data_file_path" && value.contains('/')
        };
        let options = self
            .options
            .iter()
            .filter(|(name, value)| is_unsupported(name, value));
        options
            .map(|(name, _)| MariaFinding::Unsupported(name.clone()))
            .collect()
    }

    /// Reports the options that override Systole's.
    pub fn overriding(&self) -> Vec<MariaFinding> {
        let Some(before) = self.before_ours else {
            return vec![MariaFinding::InvalidConfiguration(format!(
                "my.cnf does not include {OPTION_FILE}"
            ))];
        };
        let overrides = |name: &str, value: &str| {
            name == "server_id"
                || name == "bind_address" && self.is_loopback_only()
                || required()
                    .any(|(ours, wanted)| ours == name && !wanted.eq_ignore_ascii_case(value))
        };
        let options = self
            .options
            .iter()
            .skip(before)
            .filter(|(name, value)| overrides(name, value));
        options
            .map(|(name, _)| MariaFinding::Overridden(name.clone()))
            .collect()
    }
}

fn option_file(
    instance: &MariaInstance,
    request: &VerbEnvironment,
    options: &ServerOptions,
) -> String {
    let mut lines: String = required()
        .chain(TUNING)
        .map(|(name, value)| format!("{name}={value}\n"))
        .collect();
    if options.is_loopback_only() {
        lines += &format!("# {DROP_IN} admits only this machine and its peer.\nbind_address=*\n");
    }
    if options
        .get("expire_logs_days")
        .or(options.get("binlog_expire_logs_seconds"))
        .is_none()
    {
        lines += "expire_logs_days=10\n";
    }
    format!(
        "# Written by `systole replica setup`, for this node only. Put your own settings into another file.\n\
         [mariadbd]\nignore_db_dirs={STORE}\nserver_id={id}\nextra_port={port}\n{lines}{start}\n\
         # These files exist only until the first promotion, and during a rejoin.\n\
         {origin}\n{truncate}\n\
         # This line only marks the end of Systole's options.\nignore_db_dirs={STORE}-end\n",
        id = server_id(&request.node),
        port = instance.port,
        start = IncludedFile::Start.line(),
        origin = IncludedFile::Origin.line(),
        truncate = IncludedFile::Truncation.line(),
    )
}

/// Returns Systole's option file with the settings of this version, unless it has them already.
/// Tuning that the user has edited stays.
fn updated(text: &str) -> Option<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let first = lines
        .iter()
        .position(|line| *line == format!("ignore_db_dirs={STORE}"))?
        + 1;

    for setting @ (name, value) in required().chain(TUNING) {
        let wanted = format!("{name}={value}");
        let sets_it = |line: &&mut String| line.split('=').next().map(str::trim) == Some(name);
        match lines.iter_mut().rfind(sets_it) {
            Some(_) if TUNING.contains(&setting) => {}
            Some(line) => *line = wanted,
            None => lines.insert(first, wanted),
        }
    }

    for file in IncludedFile::ALL {
        // An earlier release puts its own line back.
        if lines.contains(&file.line()) {
            lines.retain(|line| !file.replaces(line));
        }
        for line in lines.iter_mut().filter(|line| file.replaces(line)) {
            *line = file.line();
        }
    }
    if !lines.contains(&IncludedFile::Start.line()) {
        lines.insert(first, IncludedFile::Start.line());
    }

    (!text.lines().eq(&lines)).then(|| lines.join("\n") + "\n")
}

/// Whether Systole's option file is that of this version, or missing.
pub fn is_current() -> Result<bool> {
    Ok(files::read_optional_text(OPTION_FILE)?.is_none_or(|text| updated(&text).is_none()))
}

/// Brings Systole's option file up to this version. The caller holds the lock.
pub fn update(instance: &MariaInstance) -> Result<()> {
    let old = files::read_optional_text(OPTION_FILE)?.unwrap_or_default();
    let Some(new) = updated(&old) else {
        return Ok(());
    };

    includes::follow_origin_marker(instance)?;
    // A server of version 0.5 already reads the certificate's file, unless it has made its own.
    let former_start = files::read_optional_text(runtime_file("start.cnf"))?.unwrap_or_default();
    let has_certificate = former_start.contains(&*certificate::file().to_string_lossy())
        || encryption::is_configured(&ServerOptions::read()?);
    let is_setting = |line: &&str| !line.starts_with("!include ");
    let has_settings = old
        .lines()
        .filter(is_setting)
        .eq(new.lines().filter(is_setting));

    as_root(|| files::write(Path::new(OPTION_FILE), new, 0o644))?;
    if !has_certificate || !has_settings {
        RuntimeFlag::RestartPending.set(true)?;
    }
    Ok(files::remove(&runtime_file("start.cnf"))?)
}

/// Quotes a path for a unit's command line. The server names its data directory, and root runs the unit.
fn unit_argument(path: &Path) -> String {
    let mut word = String::from('"');
    for &byte in path.as_os_str().as_encoded_bytes() {
        match byte {
            b'%' => word += "%%",
            b'$' => word += "$$",
            _ if byte.is_ascii_alphanumeric() || b"/._-".contains(&byte) => word.push(byte.into()),
            _ => word += &format!("\\x{byte:02x}"),
        }
    }
    word + "\""
}

fn drop_in(
    instance: &MariaInstance,
    request: &VerbEnvironment,
    options: &ServerOptions,
) -> Result<String> {
    let mut text = format!(
        "# Written by `systole replica setup`.\n[Service]\n\
         # Only Systole knows whether a crashed primary must keep or roll back its unconfirmed commits.\n\
         Restart=no\n\
         ExecCondition=/bin/sh -c 'test ! -e \"$$1\" || test -e {may_start} || \
         {{ (set -C; true >{refused}) 2>/dev/null; \
         ! echo \"This server was the primary, so only Systole starts it. See: systole status\"; }}' sh {unconfirmed}\n\
         ExecStartPre=-+\"{driver}\" mariadb {before_start}\n\
         # A normal shutdown of a primary would confirm commits that the replica lacks.\n\
         ExecStop=-+\"{driver}\" mariadb stop\nSuccessExitStatus=SIGKILL\nSendSIGKILL=yes\n",
        unconfirmed = unit_argument(&instance.store().marker_path(DataMarker::Unconfirmed)),
        // `set -C` keeps root from writing through a link that the server has put there.
        refused = RuntimeFlag::StartRefused.path().display(),
        may_start = RuntimeFlag::MayStart.path().display(),
        driver = std::env::current_exe()
            .context("read", "/proc/self/exe")?
            .display(),
        before_start = server::BEFORE_START,
    );
    if options.is_loopback_only() {
        let addresses = request
            .peer_hosts
            .iter()
            .flat_map(|host| (host.as_str(), 0).to_socket_addrs())
            .flatten();
        let addresses: String = addresses
            .map(|address| format!(" {}", address.ip()))
            .collect();
        text += &format!(
            "# This replaces bind-address=127.0.0.1.\nIPAddressDeny=any\nIPAddressAllow=localhost{addresses}\n\
             # That also blocks DNS. MariaDB would try it, and log a warning, for each connection of the peer.\n\
             BindReadOnlyPaths=-{NAME_SERVICES}:/etc/nsswitch.conf\n"
        );
    }
    Ok(text)
}

/// Writes the drop-in and the option file. Fails if the user's files override them.
pub fn install(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    let options = ServerOptions::read()?;
    update(instance)?;
    let unit = drop_in(instance, request, &options)?;
    let record = serde_json::to_vec(instance).context("write", INSTANCE_FILE)?;
    let services = files::read_optional_text("/etc/nsswitch.conf")?.unwrap_or_default();
    let services: Vec<_> = services
        .lines()
        .filter(|line| !line.starts_with("hosts:"))
        .chain(["hosts: files\n"])
        .collect();
    as_root(|| {
        files::write(Path::new(NAME_SERVICES), services.join("\n"), 0o644)?;
        std::fs::create_dir_all(files::parent(Path::new(DROP_IN))).context("create", DROP_IN)?;
        files::write(Path::new(DROP_IN), unit, 0o644)?;
        files::write(Path::new(INSTANCE_FILE), record, 0o644)?;
        files::write(
            Path::new(OPTION_FILE),
            option_file(instance, request, &options),
            0o644,
        )
    })?;
    server::reload_unit()?;
    ServerOptions::read()?
        .overriding()
        .pop()
        .map_or(Ok(()), |finding| Err(finding.into()))
}

#[cfg(test)]
#[test]
fn data_directory_stays_one_argument() {
    assert_eq!(
        unit_argument(Path::new("/srv/o'neil 5%/${A}\"\\\nUser=root")),
        r#""/srv/o\x27neil\x205%%/$$\x7bA\x7d\x22\x5c\x0aUser\x3droot""#
    );
}

#[cfg(test)]
#[test]
fn only_later_and_different_options_override_ours() {
    let ours = "--ignore_db_dirs=.systole\n--bind_address=*\n--event_scheduler=0\n--ignore_db_dirs=.systole-end";
    let options = ServerOptions::parse(&format!(
        "--bind-address=127.0.0.1\n--sync_binlog=0\n--event-scheduler\n--wsrep_on=OFF\n--binlog-do-db=shop\n{ours}\n\
         --read-only=ON\n--binlog_format=row\n--loose-init-rpl-role=SLAVE"
    ));
    assert!(options.wants_events() && options.is_loopback_only());
    assert_eq!(
        options.overriding(),
        [MariaFinding::Overridden("init_rpl_role".into())]
    );
    assert_eq!(
        options.unsupported(),
        [MariaFinding::Unsupported("binlog_do_db".into())]
    );
    assert!(matches!(
        ServerOptions::parse("").overriding()[..],
        [MariaFinding::InvalidConfiguration(_)]
    ));
}

#[cfg(test)]
#[test]
fn locations_recorded_by_an_earlier_release_take_precedence() -> Result<()> {
    let json = |port| format!(r#"{{"directory":"/d","socket":"/s","port":{port}}}"#);
    let directory = tempfile::tempdir().context("create", "a directory")?;
    let record = directory.path().join("record");
    files::write(&record, json(1), 0o600)?;

    for (options, port) in [(String::new(), 1), (format!("# instance: {}", json(2)), 2)] {
        assert_eq!(
            instance_in(&options, &record)?.map(|found| found.port),
            Some(port)
        );
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn an_update_adds_and_corrects_settings_once() {
    let start = "# instance: {}\n[mariadbd]\nignore_db_dirs=.systole\n";
    let text =
        updated(&format!("{start}sync_binlog=0\nmax_binlog_size = 1G\n")).unwrap_or_default();

    assert!(text.starts_with(start) && text.ends_with("sync_binlog=1\nmax_binlog_size = 1G\n"));
    assert!(text.contains("\nbinlog_row_event_max_size=1M\n"));
    assert_eq!(updated(&text), None);
}

#[cfg(test)]
#[test]
fn an_update_leaves_no_include_in_a_directory_of_the_server() {
    let start = "!include /run/systole-mariadb/start.cnf\n";
    let ours = "ignore_db_dirs=.systole\nread_only=1\n";
    let last =
        "!include /srv/db/.systole/data.origin\n!include /run/systole-mariadb/truncate.cnf\n";
    let current = IncludedFile::Start.line() + "\n";

    for lines in ["", start, &format!("{start}{current}")] {
        let text = updated(&format!("{ours}{lines}{last}")).unwrap_or_default();
        let includes: Vec<_> = text.lines().filter(|line| line.starts_with('!')).collect();
        assert_eq!(includes, IncludedFile::ALL.map(IncludedFile::line));
        assert_eq!(updated(&text), None);
    }
}
