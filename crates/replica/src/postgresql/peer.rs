//! Finds the peer's server among the addresses that the daemon offers, and connects to it as the
//! role `systole`.

use super::access::{admission, certificate, passwords};
use super::cluster::PgCluster;
use super::error::{Error, Result};
use super::process::Postmaster;
use super::session::{self, HEALTH_CHECK_TIMEOUT, LoginMethods, QUERY_TIMEOUT, SqlSession};
use super::wal::{Lsn, TimelineHistory};
use crate::error::SystemError;
use crate::files;
use crate::protocol::VerbEnvironment;
use serde::Deserialize;
use std::io::{Read, Write};
use std::path::PathBuf;
use tokio_postgres::config::{ChannelBinding, SslMode};
use tokio_postgres::error::SqlState;

const TIMELINE: &str = "('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int";
const REQUIRE_TLS: &str = " sslmode=require channel_binding=require";
const REQUIRE_SCRAM: &str = " require_auth=scram-sha-256";
/// The first version whose libpq knows [`REQUIRE_SCRAM`].
const REQUIRE_SCRAM_SINCE: u32 = 16;

/// An open connection to the other node's server.
pub struct PeerServer {
    pub name: String,
    pub session: SqlSession,
    /// The connection string for PostgreSQL's own programs, without a database.
    pub conninfo: String,
    pub identity: String,
    pub is_primary: bool,
}

#[derive(Debug, Deserialize)]
struct Greeting {
    identity: i64,
    is_primary: bool,
    version: u32,
}

/// Returns the peer's port, which must equal the local one because clients use the same port on
/// both nodes.
pub fn port(cluster: &PgCluster) -> u16 {
    let configured = || cluster.configuration().number("port")?.try_into().ok();
    let running = if cluster.is_set_up() {
        Postmaster::find(cluster).map(|postmaster| postmaster.port)
    } else {
        None
    };
    running.or_else(configured).unwrap_or(5432)
}

/// Returns the marker of a peer that has offered TLS with channel binding. No login accepts less
/// while it exists.
pub fn tls_marker(cluster: &PgCluster) -> PathBuf {
    cluster.etc.join("systole.tls-required")
}

/// Sets the [`tls_marker`] if PostgreSQL's own programs can meet it.
pub fn require_tls_if_offered(cluster: &PgCluster, host: &str, session: &SqlSession) -> Result<()> {
    if files::exists(tls_marker(cluster))? || session.setting("ssl")? != "on" {
        return Ok(());
    }

    let works = |(target, command): &(&str, &str)| {
        let conninfo = format!("{}{REQUIRE_TLS} {target}", conninfo(cluster, host));
        SqlSession::by_psql(cluster, conninfo, session.timeout)
            .execute(command)
            .is_ok()
    };
    // These two kinds of connection can have different rules in pg_hba.conf.
    if [
        ("replication=true", "IDENTIFY_SYSTEM"),
        ("dbname=postgres", "SHOW ssl"),
    ]
    .iter()
    .all(works)
    {
        // A read-only /etc must not prevent a rejoin. TLS is still preferred.
        files::touch(&tls_marker(cluster)).unwrap_or_else(crate::protocol::print);
    }
    Ok(())
}

/// Returns the options that keep libpq from giving the password to a false peer, if there are any.
pub fn safeguard(cluster: &PgCluster) -> Option<&'static str> {
    if files::may_exist(tls_marker(cluster)) {
        return Some(REQUIRE_TLS);
    }
    let can_require = cluster.version >= REQUIRE_SCRAM_SINCE
        && admission::login_methods(cluster) == LoginMethods::Scram;
    can_require.then_some(REQUIRE_SCRAM)
}

/// Whether a connection string has any [`safeguard`].
pub fn has_safeguard(conninfo: &str) -> bool {
    conninfo.contains(REQUIRE_TLS) || conninfo.contains(REQUIRE_SCRAM)
}

/// Returns the connection string for PostgreSQL's own programs, without a database.
pub fn conninfo(cluster: &PgCluster, host: &str) -> String {
    let port = port(cluster).to_string();
    let passfile = cluster.password_file();
    let target = session::conninfo(&[
        ("host", host),
        ("port", &port),
        ("passfile", &passfile.to_string_lossy()),
        // A root.crt in the account's home would reject a self-signed certificate.
        ("sslrootcert", "/nonexistent/root.crt"),
    ]);
    let safeguard = safeguard(cluster).unwrap_or_default();
    format!(
        "{target}{safeguard} user=systole connect_timeout=3 tcp_user_timeout=10000 keepalives_idle=5 keepalives_interval=2"
    )
}

/// Adds the database name and the driver's session options to a connection string, so that it can
/// be used for SQL queries.
pub fn with_database(conninfo: &str, version: u32) -> String {
    format!(
        "{conninfo} {}",
        session::conninfo(&[
            ("dbname", "postgres"),
            ("options", &session::options(version))
        ])
    )
}

/// Opens a session to the server at one address of the peer.
pub fn connect(cluster: &PgCluster, host: &str) -> Result<SqlSession> {
    // Before the setup the peer may have an older version, which would reject the newer options.
    let version = if cluster.is_set_up() {
        cluster.version
    } else {
        super::checks::preflight::OLDEST_VERSION
    };
    let mut config = tokio_postgres::Config::new();
    config
        .user("systole")
        .dbname("postgres")
        .application_name("systole-replica")
        .options(session::options(version));
    if files::may_exist(tls_marker(cluster)) {
        config
            .ssl_mode(SslMode::Require)
            .channel_binding(ChannelBinding::Require);
    }

    let (address, methods) = ((host, port(cluster)), admission::login_methods(cluster));
    let direct = passwords::try_each(
        cluster,
        |password| {
            SqlSession::by_tcp(
                address,
                config.clone().password(password),
                methods,
                HEALTH_CHECK_TIMEOUT,
            )
        },
        |error| {
            matches!(
                error,
                Error::Server {
                    code: SqlState::INVALID_PASSWORD,
                    ..
                }
            )
        },
    );
    match direct {
        // libpq supports more certificates, can retry without TLS, and can use a WAL sender's slot.
        Err(
            error @ (Error::Handshake(_)
            | Error::Server {
                code: SqlState::INVALID_AUTHORIZATION_SPECIFICATION | SqlState::TOO_MANY_CONNECTIONS,
                ..
            }),
        ) => connect_by_psql(cluster, host, version).map_err(|_| error),
        result => result,
    }
}

fn connect_by_psql(cluster: &PgCluster, host: &str, version: u32) -> Result<SqlSession> {
    // Any listener can provoke this fallback, and at the first contact nothing else protects it.
    let is_first_contact = !cluster.is_set_up()
        && safeguard(cluster).is_none()
        && admission::login_methods(cluster) == LoginMethods::Scram
        && !certificate::is_declined(&cluster.configuration());
    let tls = if is_first_contact { REQUIRE_TLS } else { "" };
    let conninfo = format!(
        "{}{tls} replication=database",
        with_database(&conninfo(cluster, host), version)
    );
    let open = |conninfo| {
        let session = SqlSession::by_psql(cluster, conninfo, HEALTH_CHECK_TIMEOUT);
        session.execute("SELECT").map(|()| session)
    };
    let is_refused = |error: &Error| matches!(error, Error::System(SystemError::Failed { .. }));
    match open(conninfo.clone()) {
        Err(error) if is_refused(&error) && passwords::read(cluster)?.len() > 1 => {}
        result => return result,
    }

    let trial = cluster.password_file().with_added_extension("trial");
    let passfile = session::conninfo(&[("passfile", &trial.to_string_lossy())]);
    let log_in = |password: &str| {
        passwords::write(&trial, &[password])?;
        let result = open(format!("{conninfo} {passfile}"));
        files::remove(&trial)?;
        result
    };
    passwords::try_each(cluster, log_in, is_refused)?;
    open(conninfo)
}

/// Whether the server would ask one of Systole's roles for a password to replicate, as it does after
/// setup. An ordinary login cannot show that: a missing role fails like a wrong password.
pub fn admits_replication(host: &str, port: u16) -> std::io::Result<bool> {
    Ok(asks_for_password(host, port, "systole")?
        || asks_for_password(host, port, admission::PROBE_ROLE)?)
}

fn asks_for_password(host: &str, port: u16, role: &str) -> std::io::Result<bool> {
    const AUTHENTICATION_REQUEST: u8 = b'R';

    let mut stream = std::net::TcpStream::connect((host, port))?;
    stream.set_read_timeout(Some(QUERY_TIMEOUT))?;
    let startup = format!("\0\x03\0\0user\0{role}\0replication\0true\0\0");
    let length = (startup.len() as u32 + 4).to_be_bytes();
    stream.write_all(&[&length, startup.as_bytes()].concat())?;

    let mut kind = [0];
    stream.read_exact(&mut kind)?;
    Ok(kind == [AUTHENTICATION_REQUEST])
}

impl PeerServer {
    /// Connects to the peer, skipping addresses that belong to this node.
    pub fn find(cluster: &PgCluster, request: &VerbEnvironment) -> Result<PeerServer> {
        let port = port(cluster);
        let mut failures = Vec::new();
        for host in request.remote_hosts() {
            match PeerServer::at(cluster, &request.peer, host) {
                Ok(Some(peer)) => return Ok(peer),
                Ok(None) => {}
                Err(error @ Error::VersionMismatch { .. }) => return Err(error),
                Err(error) => failures.push((host.clone(), error)),
            }
        }
        // Prefer an error from the server to a network error, since it explains more.
        let best = failures
            .into_iter()
            .min_by_key(|(_, error)| !error.is_from_server());
        let peer = request.peer.clone();
        Err(match best {
            Some((host, cause)) => Error::PeerUnreachable {
                peer,
                host,
                port,
                cause: Box::new(cause),
            },
            None => Error::PeerUnknown(peer),
        })
    }

    /// Connects to the peer's server at `host`. Returns `None` if that address leads back to the
    /// local server, as a secondary or NAT address can.
    fn at(cluster: &PgCluster, name: &str, host: &str) -> Result<Option<PeerServer>> {
        let mut session = connect(cluster, host)?;
        session.timeout = QUERY_TIMEOUT;
        let pid_file: String =
            session.value("encode(pg_read_binary_file('postmaster.pid'), 'escape')")?;
        if files::read_text(cluster.data.join("postmaster.pid")).is_ok_and(|own| own == pid_file) {
            let started = "extract(epoch FROM pg_postmaster_start_time())::text";
            if session.value::<String>(started)?
                == SqlSession::local(cluster, HEALTH_CHECK_TIMEOUT)?.value::<String>(started)?
            {
                return Ok(None);
            }
        }
        let Greeting { identity, is_primary, version } = session.row(
            "SELECT system_identifier AS identity, NOT pg_is_in_recovery() AS is_primary,
                 current_setting('server_version_num')::int / 10000 AS version FROM pg_control_system()",
        )?;
        if version != cluster.version {
            return Err(Error::VersionMismatch {
                local: cluster.version,
                peer: version,
            });
        }
        if version >= 14 && !cluster.is_set_up() {
            // The login could not name this option, and the session rests during the base backup.
            session.execute("SET idle_session_timeout = 0")?;
        }
        require_tls_if_offered(cluster, host, &session)?;

        let identity = identity.cast_unsigned().to_string();
        Ok(Some(PeerServer {
            name: name.to_owned(),
            session,
            conninfo: conninfo(cluster, host),
            identity,
            is_primary,
        }))
    }

    /// Returns the peer's timelines up to its current WAL position.
    pub fn history(&self) -> Result<TimelineHistory> {
        let (timeline, end): (u32, Lsn) = self.session.value(&format!(
            "jsonb_build_array({TIMELINE}, pg_current_wal_lsn())"
        ))?;
        let read = format!(
            "encode(pg_read_binary_file('pg_wal/{timeline:08X}.history', 0, 10000000, true), 'escape')"
        );
        let file: Option<String> = self.session.value(&read)?;
        Ok(TimelineHistory::new(
            &file.unwrap_or_default(),
            timeline,
            end,
        ))
    }

    /// Returns whether the peer has made a checkpoint since its promotion, so that its control file
    /// names the current timeline.
    pub fn has_checkpointed(&self) -> Result<bool> {
        self.session.value(&format!(
            "SELECT timeline_id = {TIMELINE} FROM pg_control_checkpoint()"
        ))
    }
}
