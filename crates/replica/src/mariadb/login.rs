//! Opens a connection, and logs in only when it is known who listens.

use super::error::{Error, Result};
use super::instance::{MariaInstance, RuntimeFlag};
use super::password::Passwords;
use super::trust::Protection;
use super::wire::{Connection, Handshake};
use crate::identity;
use rustix::process::Uid;
use std::io;
use std::net::{Ipv4Addr, TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const ACCESS_DENIED: u16 = 1045;

/// A successful login.
#[derive(Debug)]
pub struct Login {
    pub connection: Connection,
    pub password: String,
    pub protection: Protection,
}

/// Logs in as `mysql@localhost`, which the server recognises by our user ID.
pub fn by_socket(path: &Path, timeout: Duration) -> Result<Login> {
    let connect = || {
        let socket = UnixStream::connect(path)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        Ok(socket)
    };
    let socket = connect().map_err(Error::of_connection)?;
    require_own(Some(identity::unix_listener(&socket)?))?;

    Ok(Login {
        connection: Handshake::begin(socket)?.log_in("mysql", "")?,
        password: String::new(),
        protection: Protection::Plain,
    })
}

/// Logs in to the local server on the reserved port, which anybody can take while that is down.
pub fn by_loopback(instance: &MariaInstance, timeout: Duration) -> Result<Login> {
    let passwords = Passwords::read()?;
    let (mut candidates, shared) = (passwords.local(), passwords.shared());
    // The server logs each refused password.
    if RuntimeFlag::SharesPassword.is_set()? {
        candidates.splice(..0, shared.clone());
    } else {
        candidates.extend(&shared);
    }

    let login = with_any(&candidates, |password| {
        let handshake = greet((Ipv4Addr::LOCALHOST, instance.port), timeout)?;
        require_own(identity::tcp_acceptor(handshake.stream())?)?;
        Ok((handshake.log_in("systole", password)?, Protection::Plain))
    })?;
    RuntimeFlag::SharesPassword.set(shared.contains(&login.password.as_str()))?;
    Ok(login)
}

/// Logs in to the peer's server on the reserved port, with TLS unless it has none that works.
pub fn to_peer(
    instance: &MariaInstance,
    host: &str,
    user: &str,
    timeout: Duration,
) -> Result<Login> {
    let passwords = Passwords::read()?;
    with_any(&passwords.shared(), |password| {
        let mut plain = greet((host, instance.port), timeout)?;
        let socket = plain.stream();
        let own = socket.local_addr().map_err(Error::of_connection)?.ip();
        let peer = socket.peer_addr().map_err(Error::of_connection)?.ip();

        if plain.offers_tls() {
            match plain.encrypt() {
                Ok((encrypted, chain)) => {
                    let protection = Protection::of(instance, &chain, peer, &passwords);
                    protection.permit_login(instance, own)?;
                    return Ok((encrypted.log_in(user, password)?, protection));
                }
                Err(Error::Tls(_)) => plain = greet((host, instance.port), timeout)?,
                Err(error) => return Err(error),
            }
        }
        Protection::Plain.permit_login(instance, own)?;
        Ok((plain.log_in(user, password)?, Protection::Plain))
    })
}

fn require_own(listener: Option<Uid>) -> Result<()> {
    if !listener.is_some_and(identity::is_trusted) {
        return Err(Error::ForeignListener);
    }
    Ok(())
}

fn greet(target: impl ToSocketAddrs, timeout: Duration) -> Result<Handshake<TcpStream>> {
    let connect = || {
        let mut socket = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in target.to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }

        let socket: TcpStream = socket?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        Ok(socket)
    };
    Handshake::begin(connect().map_err(Error::of_connection)?)
}

/// Tries the next password while the server refuses one.
fn with_any(
    passwords: &[&str],
    attempt: impl Fn(&str) -> Result<(Connection, Protection)>,
) -> Result<Login> {
    let mut refusal = Error::NoPassword(super::password::PASSWORD_FILE);
    for password in passwords {
        match attempt(password) {
            Ok((connection, protection)) => {
                return Ok(Login {
                    connection,
                    password: (*password).to_owned(),
                    protection,
                });
            }
            Err(error @ Error::Server { code, .. }) if code == ACCESS_DENIED => refusal = error,
            Err(error) => return Err(error),
        }
    }
    Err(refusal)
}
