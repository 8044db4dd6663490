//! SQL sessions in which every call has a timeout.

use super::error::{Error, Result};
use super::instance::MariaInstance;
use super::login::{self, Login};
use super::settings::{self, RequiredSetting};
use super::trust::Protection;
use crate::command::ExternalProgram;
use crate::wait;
use mysql_common::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

/// A server that is silent for this long counts as hung.
pub const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(4);
/// The timeout of a statement that changes something.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(25);
/// The condition that selects the user's tables in `information_schema`.
pub const USER_SCHEMAS: &str =
    "table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')";
/// Overrides the server's defaults that would change the meaning of our statements.
const PRELUDE: &str = "SET NAMES utf8mb4, sql_mode = '', autocommit = 1, max_statement_time = 0, wait_timeout = 86400, \
    sql_select_limit = 1000000000, sql_big_selects = 1, sql_safe_updates = 0, tx_read_only = 0";

/// Returns a string literal.
pub fn literal(text: &str) -> String {
    Value::from(text).as_sql(false)
}

/// Returns a quoted name.
pub fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Prepares the `mariadb` client, to run a stream of SQL as the administrator.
pub fn client(socket: &Path) -> ExternalProgram {
    let options = [
        "--no-defaults",
        "--user=mysql",
        "--skip-ssl",
        "--binary-mode",
        "--comments",
        "--max-allowed-packet=1G",
        "--socket",
    ];
    ExternalProgram::unprivileged("mariadb")
        .args(options)
        .arg(socket)
}

/// Values by name, as text. NULL is empty.
#[derive(Debug, Clone, Default)]
pub struct SqlRow(pub BTreeMap<String, String>);

impl SqlRow {
    /// Returns a value, or an empty text.
    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Parses a value that must exist.
    pub fn get<T: FromStr>(&self, name: &str) -> Result<T> {
        self.0
            .get(name)
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| Error::Unexpected(name.to_owned()))
    }
}

/// A connection to a server. It must not be used again after [`Error::Silent`].
#[derive(Debug)]
pub struct MariaSession(Login);

impl MariaSession {
    fn open(
        timeout: Duration,
        log_in: impl FnOnce() -> Result<Login> + Send + 'static,
    ) -> Result<MariaSession> {
        // Connecting to the Unix socket of a frozen server blocks once its backlog is full.
        let mut session = MariaSession(wait::bounded(timeout, log_in).ok_or(Error::Silent)??);
        session.execute(&format!(
            "{PRELUDE}, lock_wait_timeout = {}",
            timeout.as_secs().div_ceil(2).max(1)
        ))?;
        Ok(session)
    }

    /// Logs in as `mysql@localhost`.
    pub fn by_socket(socket: &Path, timeout: Duration) -> Result<MariaSession> {
        let socket = socket.to_owned();
        MariaSession::open(timeout, move || login::by_socket(&socket, timeout))
    }

    /// Logs in to the local server as `systole`, on the reserved port.
    pub fn by_loopback(instance: &MariaInstance, timeout: Duration) -> Result<MariaSession> {
        let instance = instance.clone();
        MariaSession::open(timeout, move || login::by_loopback(&instance, timeout))
    }

    /// Logs in to the peer as `systole`, on the reserved port.
    pub fn by_tcp(instance: &MariaInstance, host: &str, timeout: Duration) -> Result<MariaSession> {
        MariaSession::as_user(instance, host, "systole", timeout)
    }

    /// Logs in to one of the driver's accounts on the peer.
    pub fn as_user(
        instance: &MariaInstance,
        host: &str,
        user: &str,
        timeout: Duration,
    ) -> Result<MariaSession> {
        let (instance, host, user) = (instance.clone(), host.to_owned(), user.to_owned());
        MariaSession::open(timeout, move || {
            login::to_peer(&instance, &host, &user, timeout)
        })
    }

    /// Returns what protects this connection.
    pub fn protection(&self) -> &Protection {
        &self.0.protection
    }

    /// Whether this connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.0.protection != Protection::Plain
    }

    /// Returns the password that the server has accepted. A login by the socket has none.
    pub fn password(&self) -> &str {
        &self.0.password
    }

    /// Logs in to the local server, by the reserved port if clients have taken all other slots.
    pub fn local(instance: &MariaInstance, timeout: Duration) -> Result<MariaSession> {
        MariaSession::by_socket(&instance.socket, timeout).or_else(|error| match error {
            Error::Silent => Err(error),
            _ => MariaSession::by_loopback(instance, timeout).map_err(|_| error),
        })
    }

    /// Runs one statement.
    pub fn execute(&mut self, sql: &str) -> Result<()> {
        self.rows(sql).map(drop)
    }

    /// Runs one query.
    pub fn rows(&mut self, sql: &str) -> Result<Vec<SqlRow>> {
        let text =
            |value: &Option<&[u8]>| String::from_utf8_lossy(value.unwrap_or_default()).into_owned();
        let mut rows = Vec::new();
        self.0.connection.query(sql, |names, values| {
            let columns = names.iter().cloned().zip(values.iter().map(text));
            rows.push(SqlRow(columns.collect()));
            Ok(())
        })?;
        Ok(rows)
    }

    /// Runs a query of any size, and passes each row to `consume` as a list of SQL literals.
    pub fn each_tuple(
        &mut self,
        sql: &str,
        mut consume: impl FnMut(String) -> Result<()>,
    ) -> Result<()> {
        self.0.connection.query(sql, |_, values| {
            let literals: Vec<_> = values
                .iter()
                .map(|value| Value::from(*value).as_sql(false))
                .collect();
            consume(literals.join(","))
        })
    }

    /// Begins a transaction with a consistent view, and returns the GTID position that it sees.
    pub fn begin_snapshot(&mut self) -> Result<String> {
        self.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")?;
        self.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT")?;
        let status = self.rows("SHOW STATUS LIKE 'Binlog_snapshot_%'")?;
        let value = |name| {
            status
                .iter()
                .find(|row| row.text("Variable_name") == name)
                .map_or_else(|| "NULL".to_owned(), |row| literal(row.text("Value")))
        };

        let position = format!(
            "BINLOG_GTID_POS({}, {})",
            value("Binlog_snapshot_file"),
            value("Binlog_snapshot_position")
        );
        Some(self.value::<String>(&position)?)
            .filter(|found| !found.is_empty())
            .ok_or(Error::Unexpected(position))
    }

    /// Runs a query that has one column.
    pub fn column(&mut self, sql: &str) -> Result<Vec<String>> {
        Ok(self
            .rows(sql)?
            .into_iter()
            .flat_map(|row| row.0.into_values())
            .collect())
    }

    /// Evaluates an expression.
    pub fn value<T: FromStr>(&mut self, expression: &str) -> Result<T> {
        let text = self.column(&format!("SELECT {expression}"))?.pop();
        text.and_then(|text| text.parse().ok())
            .ok_or_else(|| Error::Unexpected(expression.to_owned()))
    }

    /// Reads global variables. Switches read as 0 or 1.
    pub fn variables<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) -> Result<SqlRow> {
        let columns: Vec<_> = names
            .into_iter()
            .map(|name| format!("@@global.{name} AS `{name}`"))
            .collect();
        let mut row = self
            .rows(&format!("SELECT {}", columns.join(",")))?
            .pop()
            .unwrap_or_default();
        row.0
            .values_mut()
            .for_each(|value| *value = settings::normalise(value));
        Ok(row)
    }

    /// Changes those global variables that differ, in order, and reads them back.
    pub fn apply(&mut self, wanted: &[RequiredSetting]) -> Result<()> {
        let actual = self.variables(wanted.iter().map(|(name, _)| *name))?;
        for (name, value) in wanted
            .iter()
            .filter(|(name, value)| actual.text(name) != *value)
        {
            self.execute(&format!("SET GLOBAL {name} = {value}"))?;
            if self.variables([*name])?.text(name) != *value {
                return Err(Error::NotApplied(name));
            }
        }
        Ok(())
    }

    /// Sets one global variable to the value of another. Doing that in one statement can deadlock
    /// the server.
    pub fn copy_variable(&mut self, from: &str, to: &str) -> Result<()> {
        let value = literal(self.variables([from])?.text(from));
        self.execute(&format!("SET GLOBAL {to} = {value}"))
    }

    /// Ends the threads that match a condition on the process list. Never use it on a primary,
    /// where it would confirm waiting commits.
    pub fn kill_threads(&mut self, condition: &str) -> Result<()> {
        const NO_SUCH_THREAD: u16 = 1094;
        for id in self.column(&format!(
            "SELECT id FROM information_schema.processlist WHERE {condition}"
        ))? {
            match self.execute(&format!("KILL {id}")) {
                Err(Error::Server {
                    code: NO_SUCH_THREAD,
                    ..
                }) => {}
                result => result?,
            }
        }
        Ok(())
    }

    /// Disconnects applications and backups from a replica.
    pub fn disconnect_clients(&mut self) -> Result<()> {
        self.kill_threads("user NOT IN ('system user', 'event_scheduler', 'mysql', 'systole', 'unauthenticated user')")
    }
}
