//! The backends that a web server expects on its own machine, such as PHP-FPM or an application on
//! a loopback port.

use std::collections::BTreeSet;
use std::io;
use systole_host::machine::listening;
use systole_protocol::web::LocalBackend;

/// The directives whose first arguments can name a backend.
const DIRECTIVES: [&str; 10] = [
    "server",
    "proxy_pass",
    "fastcgi_pass",
    "uwsgi_pass",
    "proxypass",
    "proxypassmatch",
    "balancermember",
    "sethandler",
    "reverse_proxy",
    "php_fastcgi",
];
const LOOPBACK: [&str; 3] = ["127.0.0.1:", "localhost:", "[::1]:"];
/// The most backends that are compared for one server.
const BACKENDS_MAX: usize = 32;

/// Finds the backends in the statements of a configuration.
pub(super) fn backends_named_in(statements: &[Vec<String>]) -> BTreeSet<LocalBackend> {
    let mut found = BTreeSet::new();
    for (directive, arguments) in statements
        .iter()
        .filter_map(|statement| statement.split_first())
    {
        if found.len() < BACKENDS_MAX
            && DIRECTIVES
                .iter()
                .any(|name| directive.eq_ignore_ascii_case(name))
        {
            found.extend(arguments.iter().take(2).find_map(|word| parse(word)));
        }
    }
    found
}

fn parse(word: &str) -> Option<LocalBackend> {
    if let Some((_, rest)) = ["unix:", "unix@", "unix/"]
        .iter()
        .find_map(|prefix| word.split_once(prefix))
    {
        let path = rest.split([':', '|']).next()?;
        return path.starts_with('/').then(|| socket(path));
    }

    let address = word.split_once("://").map_or(word, |(_, rest)| rest);
    let rest = LOOPBACK
        .iter()
        .find_map(|host| address.strip_prefix(host))?;
    rest.split(['/', '$'])
        .next()?
        .parse()
        .ok()
        .map(LocalBackend::Port)
}

fn socket(path: &str) -> LocalBackend {
    LocalBackend::Socket(path.replacen("/var/run/", "/run/", 1))
}

/// Selects the backends that listen on this node. It asks the kernel, because a connection could
/// harm a backend.
///
/// # Errors
/// Fails if the kernel's list of Unix sockets cannot be read.
pub fn listening_here(backends: &BTreeSet<LocalBackend>) -> io::Result<BTreeSet<LocalBackend>> {
    let mut open = BTreeSet::new();
    if backends
        .iter()
        .any(|backend| matches!(backend, LocalBackend::Port(_)))
    {
        open.extend(listening::listeners().map(|(at, _)| LocalBackend::Port(at.port())));
    }
    if backends
        .iter()
        .any(|backend| matches!(backend, LocalBackend::Socket(_)))
    {
        let table = std::fs::read("/proc/thread-self/net/unix")?;
        let table = String::from_utf8_lossy(&table);
        open.extend(
            table
                .lines()
                .filter_map(|line| line.split_whitespace().nth(7))
                .map(socket),
        );
    }
    Ok(&open & backends)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_backends_on_this_machine_are_found() {
        let statements = [
            "proxy_pass http://127.0.0.1:8000/app",
            "server app localhost:8001 check",
            "SetHandler proxy:unix:/var/run/php.sock|fcgi://localhost",
            "proxy_pass http://192.0.2.1:8002",
            "listen 127.0.0.1:8003",
        ];
        let statements = statements.map(|line| line.split(' ').map(str::to_owned).collect());
        let found: Vec<_> = backends_named_in(&statements)
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(found, ["port 8000", "port 8001", "/run/php.sock"]);
    }

    #[test]
    fn a_socket_file_without_its_server_does_not_count() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let [live, stale] =
            ["live", "stale"].map(|name| directory.path().join(name).display().to_string());
        let _server = std::os::unix::net::UnixListener::bind(&live)?;
        std::fs::write(&stale, "")?;

        let backends = BTreeSet::from([socket(&live), socket(&stale)]);
        assert_eq!(listening_here(&backends)?, BTreeSet::from([socket(&live)]));
        Ok(())
    }
}
