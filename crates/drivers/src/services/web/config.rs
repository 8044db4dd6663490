//! Finds and reads the configuration of a web server, with its included files. All reading blocks.

mod dialects;
mod syntax;

pub use dialects::Listener;

use crate::services::web::backends::backends_named_in;
use rustix::fs::{Mode, OFlags};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use syntax::Syntax;
use systole_io::process::proc_file;
use systole_protocol::web::LocalBackend;

/// The most bytes that are read from one file, and from all files of a configuration.
const BYTES_MAX: usize = 8 * 1024 * 1024;
const FILES_MAX: usize = 10_000;
const INCLUDE_DEPTH_MAX: usize = 8;

/// The directives that nodes compare. They decide where a request goes, and hold no passwords,
/// which even a digest would expose to guessing.
const ROUTING: &str = "listen bind server_name servername serveralias <virtualhost location root alias documentroot \
    server proxy_pass fastcgi_pass uwsgi_pass proxypass balancermember mode use_backend default_backend reverse_proxy \
    php_fastcgi server.port server.document-root";
/// The extensions of the files that HAProxy does not load from a directory of certificates.
const NOT_CERTIFICATES: [&str; 4] = ["key", "issuer", "ocsp", "sctl"];

/// A web server or proxy that Systole recognises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerKind {
    Apache,
    Nginx,
    Haproxy,
    Lighttpd,
    Caddy,
    /// A server whose configuration is not read.
    Other,
}

impl ServerKind {
    /// Recognises the name of a service or of a program.
    pub fn named(name: &str) -> Option<ServerKind> {
        const NAMES: [(&str, ServerKind); 10] = [
            ("lighttpd", ServerKind::Lighttpd),
            ("apache", ServerKind::Apache),
            ("httpd", ServerKind::Apache),
            ("nginx", ServerKind::Nginx),
            ("openresty", ServerKind::Nginx),
            ("haproxy", ServerKind::Haproxy),
            ("caddy", ServerKind::Caddy),
            ("varnish", ServerKind::Other),
            ("traefik", ServerKind::Other),
            ("envoy", ServerKind::Other),
        ];
        NAMES
            .iter()
            .find(|(part, _)| name.contains(part))
            .map(|(_, kind)| *kind)
    }

    /// Recognises the server's own program, as opposed to a tool such as `nginx-exporter`.
    pub fn of_program(program: &Path) -> Option<ServerKind> {
        let name = program.file_name()?.to_str()?;
        let is_tool = name.contains(['-', '_']) && !name.starts_with("httpd-");
        ServerKind::named(name).filter(|_| !is_tool)
    }

    fn default_files(self) -> &'static [&'static str] {
        match self {
            ServerKind::Apache => &crate::services::kinds::apache::CONFIGURATIONS,
            ServerKind::Nginx => &["/etc/nginx/nginx.conf", "/etc/openresty/nginx.conf"],
            ServerKind::Haproxy => &["/etc/haproxy/haproxy.cfg"],
            ServerKind::Lighttpd => &["/etc/lighttpd/lighttpd.conf"],
            ServerKind::Caddy => &["/etc/caddy/Caddyfile"],
            ServerKind::Other => &[],
        }
    }
}

/// The main configuration files of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSource {
    pub kind: ServerKind,
    /// Empty for the distribution's default.
    pub files: Vec<PathBuf>,
}

/// The parts of a server's configuration that matter to a client.
#[derive(Debug, Clone, Default)]
pub struct ServerConfig {
    pub listeners: Vec<Listener>,
    /// Host names that belong to no particular port.
    pub names: Vec<String>,
    pub certificates: BTreeSet<PathBuf>,
    pub backends: BTreeSet<LocalBackend>,
    /// The routing directives as text, or `None` if a file could not be read.
    pub routing: Option<String>,
}

impl ConfigSource {
    /// Finds the configuration files in a server's command line.
    pub fn of_command(program: &Path, arguments: &[String]) -> Option<ConfigSource> {
        let kind = ServerKind::of_program(program)?;
        let option = match kind {
            ServerKind::Nginx => "-c",
            ServerKind::Caddy => "--config",
            _ => "-f",
        };

        let mut files = Vec::new();
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            match argument.strip_prefix(option) {
                Some("") => files.extend(arguments.next().map(PathBuf::from)),
                Some(attached) => files.push(attached.trim_start_matches('=').into()),
                None => {}
            }
        }
        Some(ConfigSource { kind, files })
    }

    /// Finds the configuration files of a running server.
    pub fn of_process(pid: i32) -> Option<ConfigSource> {
        let program = std::fs::read_link(format!("/proc/{pid}/exe")).ok()?;
        let line = proc_file::read(pid, "cmdline").ok()?;
        // nginx rewrites its command line as one string.
        let arguments: Vec<_> = line.split(['\0', ' ']).map(str::to_owned).collect();
        ConfigSource::of_command(&program, &arguments)
    }

    /// Reads as much of the configuration as is readable.
    pub fn read(&self) -> ServerConfig {
        let mut files = self.files.clone();
        if files.is_empty() {
            files.extend(
                self.kind
                    .default_files()
                    .iter()
                    .map(PathBuf::from)
                    .find(|file| file.exists()),
            );
        }
        let Some(base) = files.first().and_then(|file| file.parent()) else {
            return ServerConfig::default();
        };
        let mut reader = ConfigReader::new(self.kind, base);
        files.iter().for_each(|file| reader.read(file, 0));

        let found = match self.kind {
            ServerKind::Apache => dialects::apache(&reader.statements),
            ServerKind::Nginx => dialects::nginx(&reader.statements),
            ServerKind::Haproxy => dialects::haproxy(&reader.statements),
            ServerKind::Lighttpd => dialects::lighttpd(&reader.statements),
            ServerKind::Caddy => dialects::caddy(&reader.statements),
            ServerKind::Other => return ServerConfig::default(),
        };
        let certificates = reader.certificate_files(&found);
        let routing = reader.is_complete.then(|| routing(&reader.statements));
        let backends = backends_named_in(&reader.statements);
        ServerConfig {
            listeners: found.listeners,
            names: found.names,
            certificates,
            backends,
            routing,
        }
    }
}

/// Collects statements, and replaces each `include` with the statements of its files.
struct ConfigReader {
    kind: ServerKind,
    /// The directory to which paths are relative.
    base: PathBuf,
    statements: Vec<Vec<String>>,
    /// The values of Apache's `Define` and HAProxy's `setenv`, by their `${NAME}`.
    variables: BTreeMap<String, String>,
    bytes: usize,
    files: usize,
    is_complete: bool,
}

impl ConfigReader {
    fn new(kind: ServerKind, base: &Path) -> ConfigReader {
        let base = base.to_owned();
        let variables = BTreeMap::new();
        ConfigReader {
            kind,
            base,
            statements: Vec::new(),
            variables,
            bytes: 0,
            files: 0,
            is_complete: true,
        }
    }

    fn read(&mut self, path: &Path, depth: usize) {
        self.files += 1;
        if depth > INCLUDE_DEPTH_MAX || self.files > FILES_MAX || self.bytes > BYTES_MAX {
            self.is_complete = false;
            return;
        }
        if path.is_dir() {
            for file in matching(&path.join(if self.kind == ServerKind::Haproxy {
                "*.cfg"
            } else {
                "*"
            })) {
                self.read(&file, depth + 1);
            }
            return;
        }

        let syntax = match self.kind {
            ServerKind::Nginx => Syntax::Braces,
            ServerKind::Lighttpd => Syntax::Assignments,
            _ => Syntax::Lines,
        };
        for statement in self.statements_of(path, syntax) {
            self.add(statement, depth);
        }
    }

    fn statements_of(&mut self, path: &Path, syntax: Syntax) -> Vec<Vec<String>> {
        let Ok(bytes) = read_file(path) else {
            self.is_complete = false;
            return Vec::new();
        };
        self.bytes += bytes.len();
        syntax::statements(&String::from_utf8_lossy(&bytes), syntax)
    }

    fn add(&mut self, mut statement: Vec<String>, depth: usize) {
        for word in statement.iter_mut().filter(|word| word.contains("${")) {
            for (name, value) in &self.variables {
                *word = word.replacen(name, value, 1);
            }
        }

        let Some((directive, arguments)) = statement.split_first() else {
            return;
        };
        match (directive.to_ascii_lowercase().as_str(), arguments) {
            ("include" | "includeoptional" | "import", [pattern, ..]) => {
                matching(&self.base.join(pattern))
                    .iter()
                    .for_each(|file| self.read(file, depth + 1));
            }
            ("serverroot", [directory]) => self.base = directory.into(),
            ("define" | "setenv", [name, value]) if value.len() <= usize::from(u8::MAX) => {
                self.variables.insert(format!("${{{name}}}"), value.clone());
            }
            _ => self.statements.push(statement),
        }
    }

    fn certificate_files(&mut self, found: &dialects::Directives) -> BTreeSet<PathBuf> {
        let mut optional = found.optional_certificates.clone();
        for list in &found.certificate_lists {
            let lines = self.statements_of(&self.base.join(list), Syntax::Lines);
            optional.extend(
                lines
                    .iter()
                    .filter_map(|line| Some(found.certificate_base.join(line.first()?))),
            );
        }
        optional.retain(|path| self.base.join(path).exists());

        let mut files = BTreeSet::new();
        for path in found
            .certificates
            .iter()
            .chain(&optional)
            .map(|path| self.base.join(path))
        {
            // Skip variables, and sources such as `data:` and `pkcs11:`.
            if path.to_string_lossy().contains(['$', '{', ':']) {
                continue;
            }
            if !path.is_dir() {
                files.insert(path);
                continue;
            }
            let is_loaded = |file: &PathBuf| {
                NOT_CERTIFICATES
                    .iter()
                    .all(|other| file.extension() != Some(other.as_ref()))
            };
            files.extend(
                matching(&path.join("*"))
                    .into_iter()
                    .filter(|file| file.is_file())
                    .filter(is_loaded),
            );
        }
        files
    }
}

/// Returns the files that match a shell pattern, sorted, and without hidden ones.
fn matching(pattern: &Path) -> Vec<PathBuf> {
    // `require_literal_leading_dot` would panic on a file name that is not UTF-8.
    let is_hidden = |file: &PathBuf| {
        file.file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
    };
    let files = glob::glob(&pattern.to_string_lossy())
        .into_iter()
        .flatten()
        .flatten();
    files
        .filter(|file| file == pattern || !is_hidden(file))
        .take(FILES_MAX)
        .collect()
}

/// Reads a file of limited size, without waiting for the writer of a named pipe.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let file = rustix::fs::open(
        path,
        OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    let mut bytes = Vec::new();
    std::fs::File::from(file)
        .take(BYTES_MAX as u64)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn routing(statements: &[Vec<String>]) -> String {
    let mut text = String::new();
    for statement in statements {
        if !statement.first().is_some_and(|word| {
            ROUTING
                .split(' ')
                .any(|name| word.eq_ignore_ascii_case(name))
        }) {
            continue;
        }
        // Options, and URLs with a login or a query, may hold secrets.
        for word in statement
            .iter()
            .take(3)
            .filter(|word| !word.contains(['@', '?', '=']))
        {
            text.extend([word, " "]);
        }
    }
    text
}
