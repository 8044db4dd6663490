//! Extracts listeners, host names and certificates from the statements of each kind of server.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// A port, or a range of ports, in a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    pub ports: RangeInclusive<u16>,
    /// False if a request could do harm: the port is passed on to an unknown protocol, or needs
    /// credentials.
    pub takes_requests: bool,
    pub tls: bool,
    pub proxy_protocol: bool,
    pub names: Vec<String>,
}

/// The parts of a configuration that matter to a client.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Directives {
    pub listeners: Vec<Listener>,
    /// Host names that belong to no particular port.
    pub names: Vec<String>,
    /// Certificate files, or directories of them.
    pub certificates: Vec<PathBuf>,
    /// Certificate files that need not exist, such as those in a conditional section.
    pub optional_certificates: Vec<PathBuf>,
    /// HAProxy's `crt-list` files, and the directory to which their entries are relative.
    pub certificate_lists: Vec<PathBuf>,
    pub certificate_base: PathBuf,
}

impl Listener {
    /// Parses `80`, `*:80`, `[::]:80` or `:80-89`.
    fn at(address: &str) -> Option<Listener> {
        let ports = address.rsplit(':').next()?;
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        let ports = first.parse().ok()?..=last.parse().ok()?;
        Some(Listener {
            ports,
            takes_requests: true,
            tls: false,
            proxy_protocol: false,
            names: Vec::new(),
        })
    }
}

fn words(statement: &[String]) -> Vec<&str> {
    statement.iter().map(String::as_str).collect()
}

/// Reads nginx's statements. Only the listeners of the `http` block take requests.
pub fn nginx(statements: &[Vec<String>]) -> Directives {
    let mut found = Directives::default();
    let mut blocks = Vec::new();
    let mut listeners: Vec<Listener> = Vec::new();
    let mut names = Vec::new();
    for statement in statements {
        match words(statement)[..] {
            [.., "{"] => blocks.extend(statement.first().map(String::as_str)),
            [.., "}"] => {
                let closed = blocks.pop();
                if closed == Some("server") {
                    listeners
                        .iter_mut()
                        .for_each(|listener| listener.names.clone_from(&names));
                    found.listeners.append(&mut listeners);
                    names.clear();
                }
            }
            ["listen", address, ref options @ ..]
                if !options.contains(&"udp") && !options.contains(&"quic") =>
            {
                listeners.extend(Listener::at(address).map(|listener| Listener {
                    takes_requests: blocks.first() == Some(&"http"),
                    tls: options.contains(&"ssl"),
                    proxy_protocol: options.contains(&"proxy_protocol"),
                    ..listener
                }));
            }
            ["server_name", ref all @ ..] => {
                names.extend(all.iter().map(|name| name.trim_matches('.').to_owned()))
            }
            ["ssl_certificate", path] => found.certificates.push(path.into()),
            _ => {}
        }
    }
    found
}

/// The keywords that begin a section in which HAProxy may listen, or may set a mode.
const HAPROXY_SECTIONS: [&str; 7] = [
    "global",
    "defaults",
    "frontend",
    "listen",
    "backend",
    "peers",
    "log-forward",
];

/// Reads HAProxy's statements. Only the listeners of proxies in `mode http` take requests.
pub fn haproxy(statements: &[Vec<String>]) -> Directives {
    let mut found = Directives::default();
    let mut named_defaults = BTreeMap::new();
    let mut last_defaults = false;
    let statements: Vec<_> = statements
        .iter()
        .map(|statement| words(statement))
        .collect();
    for section in statements.chunk_by(|_, next| {
        next.first()
            .is_none_or(|word| !HAPROXY_SECTIONS.contains(word))
    }) {
        let Some((title, body)) = section.split_first() else {
            continue;
        };
        let inherited = match title[..] {
            [.., "from", name] => named_defaults.get(name) == Some(&true),
            ["frontend" | "listen", ..] => last_defaults,
            _ => false,
        };
        let modes: Vec<_> = body
            .iter()
            .filter(|line| line.first() == Some(&"mode"))
            .collect();
        let is_http = if modes.is_empty() {
            inherited
        } else {
            modes.iter().all(|line| line.get(1) == Some(&"http"))
        };
        if let ["defaults", ref name @ ..] = title[..] {
            last_defaults = is_http;
            named_defaults.extend(name.first().map(|name| (*name, is_http)));
        }

        // `expect-proxy` depends on the client's address, so the right request is unknown.
        let takes_requests = is_http && !body.iter().any(|line| line.contains(&"expect-proxy"));
        for line in body {
            match line[..] {
                ["crt-base", directory] => found.certificate_base = directory.into(),
                ["bind", addresses, ref options @ ..] => {
                    haproxy_bind(&mut found, addresses, options, takes_requests)
                }
                _ => {}
            }
        }
    }
    found
}

fn haproxy_bind(
    found: &mut Directives,
    addresses: &str,
    options: &[&str],
    mut takes_requests: bool,
) {
    for option in options.windows(2) {
        match *option {
            // HAProxy also accepts the common prefix of a bundle. Its configuration test finds a
            // missing file.
            ["crt", path] => found
                .optional_certificates
                .push(found.certificate_base.join(path)),
            ["crt-list", path] => found.certificate_lists.push(path.into()),
            ["verify", "required"] | ["proto", "h2"] | ["accept-netscaler-cip", _] => {
                takes_requests = false
            }
            _ => {}
        }
    }

    let tls = options.contains(&"ssl");
    let proxy_protocol = options.contains(&"accept-proxy");
    for listener in addresses
        .split(',')
        .filter(|address| !address.starts_with("quic"))
        .filter_map(Listener::at)
    {
        found.listeners.push(Listener {
            takes_requests,
            tls,
            proxy_protocol,
            ..listener
        });
    }
}

/// Reads Apache's statements. Conditions such as `<IfModule>` are not evaluated.
pub fn apache(statements: &[Vec<String>]) -> Directives {
    let mut found = Directives::default();
    let mut host: Vec<Listener> = Vec::new();
    let mut conditions = 0_usize;
    let mut proxy_protocol_everywhere = false;
    for statement in statements {
        let Some((directive, arguments)) = statement.split_first() else {
            continue;
        };
        let value = arguments.first().map_or("", String::as_str);
        let is_on = value.eq_ignore_ascii_case("on");
        match directive.to_ascii_lowercase().as_str() {
            "<virtualhost" => {
                host = arguments
                    .iter()
                    .filter_map(|at| Listener::at(at.trim_end_matches('>')))
                    .collect()
            }
            "</virtualhost>" => found.listeners.append(&mut host),
            "listen" => found.listeners.extend(Listener::at(value)),
            "servername" if host.is_empty() => found.names.push(value.to_owned()),
            "servername" => host
                .iter_mut()
                .for_each(|listener| listener.names.push(value.to_owned())),
            "sslengine" => host.iter_mut().for_each(|listener| listener.tls = is_on),
            "remoteipproxyprotocol" if host.is_empty() => proxy_protocol_everywhere = is_on,
            "remoteipproxyprotocol" => host
                .iter_mut()
                .for_each(|listener| listener.proxy_protocol = is_on),
            "sslcertificatefile" if conditions > 0 => {
                found.optional_certificates.push(value.into())
            }
            "sslcertificatefile" => found.certificates.push(value.into()),
            section if section.starts_with("<if") => conditions += 1,
            section if section.starts_with("</if") => conditions = conditions.saturating_sub(1),
            _ => {}
        }
    }
    found
        .listeners
        .iter_mut()
        .for_each(|listener| listener.proxy_protocol |= proxy_protocol_everywhere);
    found
}

/// Reads lighttpd's statements.
pub fn lighttpd(statements: &[Vec<String>]) -> Directives {
    let mut found = Directives::default();
    for statement in statements {
        match words(statement)[..] {
            ["ssl.pemfile", path] | ["ssl.pemfile", path, "}"] if Path::new(path).is_absolute() => {
                found.certificates.push(path.into());
            }
            ["server.name" | "$HTTP[\"host\"]", name, ..] => found.names.push(name.to_owned()),
            _ => {}
        }
    }
    found
}

/// Reads a Caddyfile. The certificates that Caddy obtains by itself are not listed there.
pub fn caddy(statements: &[Vec<String>]) -> Directives {
    let mut found = Directives::default();
    let mut depth = 0_usize;
    for (index, statement) in statements.iter().enumerate() {
        let words = words(statement);
        let opens_block = words.last() == Some(&"{");
        if depth == 0 && (opens_block || index == 0) {
            words
                .iter()
                .for_each(|address| caddy_site(&mut found, address.trim_end_matches(',')));
        }
        match words[..] {
            ["}"] => depth = depth.saturating_sub(1),
            ["tls", path, _, ..] if Path::new(path).is_absolute() => {
                found.certificates.push(path.into())
            }
            _ => {}
        }
        depth += usize::from(opens_block);
    }
    found
}

fn caddy_site(found: &mut Directives, address: &str) {
    let (scheme, site) = address.split_once("://").unwrap_or(("", address));
    let name = site.split(':').next().unwrap_or_default().to_owned();
    match Listener::at(site) {
        Some(listener) => {
            let tls = scheme != "http" && !name.is_empty() && !listener.ports.contains(&80);
            found.listeners.push(Listener {
                tls,
                names: vec![name],
                ..listener
            });
        }
        None => found.names.push(name),
    }
}
