//! Uses curl for what reqwest and rustls lack: old ciphers, NTLM and Negotiate, and IPv6 zones.
//!
//! Management controllers often have only CBC ciphers or RSA key exchange, and get no new firmware.
//! Released versions could fence through them, so an upgrade must not end that.

use super::{HttpClient, HttpRequest, HttpResponse, Login, tls};
use crate::process::ProcessTree;
use crate::process::environment::PATH;
use reqwest::header::{HeaderMap, WWW_AUTHENTICATE};
use rustix::fs::{MemfdFlags, memfd_create};
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Stdio;
use systole_config::fence::TlsTrust;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

/// A longer response is an error.
const OUTPUT_MAX: u64 = 4 << 20;

/// Returns whether the host is an address with a zone, as in `http://[fe80::1%25eth0]/`.
pub(super) fn is_needed_for_url(url: &str) -> bool {
    let authority = url.split(['/', '?', '#']).nth(2).unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    host.starts_with('[') && host.contains('%')
}

/// Returns whether a 401 response offers NTLM or Negotiate.
pub(super) fn is_needed_for_login(headers: &HeaderMap) -> bool {
    headers.get_all(WWW_AUTHENTICATE).iter().any(|challenge| {
        let challenge = challenge.as_bytes().to_ascii_lowercase();
        challenge.starts_with(b"ntlm") || challenge.starts_with(b"negotiate")
    })
}

/// Sends a request with the client's proxy and trust settings.
pub(super) async fn send(client: &HttpClient, request: &HttpRequest) -> io::Result<HttpResponse> {
    // Read the certificates on a blocking thread, because the disk may hang.
    let owned = client.clone();
    let mut options = tokio::task::spawn_blocking(move || CurlOptions::of(&owned)).await??;
    options.add_request(request);
    options.set("proto", "=http,https");
    options.set("write-out", "\n%{http_code} %{redirect_url}");

    let output = run(client, &options).await?;
    let (body, summary) = output.rsplit_once('\n').ok_or(io::ErrorKind::InvalidData)?;
    let (status, redirect) = summary.split_once(' ').ok_or(io::ErrorKind::InvalidData)?;
    Ok(HttpResponse {
        rate_limit: Default::default(),
        status: status.parse().map_err(io::Error::other)?,
        redirect: (!redirect.is_empty()).then(|| redirect.to_owned()),
        body: body[..body.floor_char_boundary(request.body_limit)].to_owned(),
    })
}

/// Passes the options on standard input, because every user can read a command line.
async fn run(client: &HttpClient, options: &CurlOptions) -> io::Result<String> {
    let child = Command::new("curl")
        .args(["-q", "--globoff", "--silent", "--config", "-"])
        .env_clear()
        .env("PATH", PATH)
        .envs(client.proxy.iter().map(|proxy| ("https_proxy", proxy)))
        .env("no_proxy", &client.no_proxy)
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let mut curl = ProcessTree { child };

    if let Some(mut stdin) = curl.child.stdin.take() {
        stdin.write_all(options.text.as_bytes()).await?;
    }
    let mut output = Vec::new();
    if let Some(stdout) = curl.child.stdout.take() {
        stdout.take(OUTPUT_MAX).read_to_end(&mut output).await?;
    }

    if output.len() as u64 == OUTPUT_MAX || !curl.child.wait().await?.success() {
        return Err(io::Error::other("curl got no complete response"));
    }
    Ok(String::from_utf8_lossy(&output).into_owned())
}

/// A configuration file for curl.
#[derive(Default)]
struct CurlOptions {
    text: String,
    /// The files in memory that the text names.
    decoded: Vec<File>,
}

impl CurlOptions {
    fn of(client: &HttpClient) -> io::Result<CurlOptions> {
        let mut options = CurlOptions::default();
        options.add_client(client)?;
        Ok(options)
    }

    fn add_client(&mut self, client: &HttpClient) -> io::Result<()> {
        if matches!(client.trust, TlsTrust::Authority(_)) {
            // Debian's curl adds the system's directory to `cacert`, and rejects an empty name.
            self.set("capath", "/dev/null");
        }
        match client.effective_trust() {
            TlsTrust::System => {}
            TlsTrust::Authority(path) => self.set_pem("cacert", &path)?,
            TlsTrust::Pin(pin) => {
                // curl checks the pinned key even with `insecure`.
                self.set("pinnedpubkey", pin);
                self.enable("insecure");
            }
            TlsTrust::Any => self.enable("insecure"),
        }

        if let Some(identity) = &client.identity {
            self.set_pem("cert", &identity.certificate)?;
            self.set_pem("key", &identity.key)?;
        }
        if let Some(limit) = client.connect_timeout {
            self.set("connect-timeout", limit.as_secs_f64());
        }
        Ok(())
    }

    /// Names a PEM file, or a decoded copy if curl might not read it as it is saved. The copy stays
    /// in this process, because it may be a private key. curl reports an unreadable file if it needs it.
    fn set_pem(&mut self, name: &str, path: &Path) -> io::Result<()> {
        let saved = fs::read(path).unwrap_or_default();
        let Some(plain) = tls::plain_pem(&saved).filter(|plain| *plain != saved) else {
            self.set(name, path.display());
            return Ok(());
        };

        let mut copy = File::from(memfd_create("pem", MemfdFlags::CLOEXEC)?);
        copy.write_all(&plain)?;
        let process = fs::canonicalize("/proc/self")?;
        self.set(
            name,
            format_args!("{}/fd/{}", process.display(), copy.as_raw_fd()),
        );
        self.decoded.push(copy);
        Ok(())
    }

    fn add_request(&mut self, request: &HttpRequest) {
        self.set("url", &request.url);
        self.set("request", &request.method);
        for header in &request.headers {
            self.set("header", header);
        }

        if let Some(body) = &request.body {
            self.set("data-raw", body);
        }
        if let Some(Login { user, password }) = &request.login {
            self.set("user", format_args!("{user}:{password}"));
            self.enable("anyauth");
        }
        if let Some(limit) = request.timeout {
            self.set("max-time", limit.as_secs_f64());
        }

        if let Ok(url) = request.parsed_url()
            && let (Some(host), Some(port)) = (url.domain(), url.port_or_known_default())
            && !request.addresses.is_empty()
        {
            let addresses: Vec<_> = request.addresses.iter().map(IpAddr::to_string).collect();
            self.set(
                "resolve",
                format_args!("{host}:{port}:{}", addresses.join(",")),
            );
        }
    }

    fn enable(&mut self, name: &str) {
        self.text += &format!("{name}\n");
    }

    fn set(&mut self, name: &str, value: impl Display) {
        let quoted = value
            .to_string()
            .replace('\\', "\\\\")
            .replace('"', "\\\"")
            .replace('\n', "\\n")
            .replace('\r', "\\r");
        self.text += &format!("{name} = \"{quoted}\"\n");
    }
}
