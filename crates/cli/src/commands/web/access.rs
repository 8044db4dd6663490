//! Access control for the web server: open on loopback, by token elsewhere. User accounts are left
//! to a reverse proxy.

use anyhow::anyhow;
use hyper::header::{AUTHORIZATION, COOKIE, HOST};
use hyper::{HeaderMap, Uri};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// The minimum length of the access token. A shorter one could be guessed.
const SHORTEST: usize = 16;
const LONGEST: usize = 256;
/// The cookie that stores the token, so that it appears only in the first URL.
const NAME: &str = "systole";

/// The access policy of the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccessPolicy {
    /// Loopback only. The Host header must be an IP address, localhost or one of these names.
    Local(Vec<String>),
    Token(String),
}

/// The access decision for one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccessDecision {
    Allow,
    /// The URL has the right token. Set this cookie and redirect to the URL without it.
    SetCookie(String),
    /// A browser without the token gets a form for it.
    ShowTokenForm,
    Refused(&'static str),
}

impl AccessPolicy {
    /// Selects the policy for these listen addresses, and reads the token file if there is one.
    ///
    /// # Errors
    /// Fails if a token is required but missing, unreadable or invalid.
    pub fn of(
        listen_addresses: &[SocketAddr],
        file: Option<&Path>,
        names: &[String],
    ) -> anyhow::Result<AccessPolicy> {
        let Some(file) = file else {
            let Some(listen) = listen_addresses
                .iter()
                .find(|listen_address| !listen_address.ip().is_loopback())
            else {
                return Ok(AccessPolicy::Local(names.to_vec()));
            };
            return Err(anyhow!(
                "{listen} is reachable from other machines, so an access token is required. Generate one \
                 (openssl rand -hex 16) and save it as webtoken next to ha.cf, or pass --token-file. \
                 Alternatively, listen on 127.0.0.1 behind your own proxy"
            ));
        };
        let named = |why: String| anyhow!("{}: {why}", file.display());
        let bytes = std::fs::read(file).map_err(|error| named(error.to_string()))?;
        let text = systole_config::plain_text(&bytes).unwrap_or_default();
        let token = text.trim();
        // Allow only characters that need no escaping in a cookie or URL.
        let plain = token
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte));
        if !plain || !(SHORTEST..=LONGEST).contains(&token.len()) {
            return Err(named(format!(
                "the token must consist of {SHORTEST} to {LONGEST} letters and digits (to generate one: openssl \
                 rand -hex 16)"
            )));
        }
        Ok(AccessPolicy::Token(token.to_owned()))
    }

    /// Decides whether a request may be served.
    pub fn authorise(&self, uri: &Uri, headers: &HeaderMap) -> AccessDecision {
        let token = match self {
            AccessPolicy::Token(token) => token,
            AccessPolicy::Local(names) if is_this_machine(headers, names) => {
                return AccessDecision::Allow;
            }
            // Reject unknown Host headers, or another website could read the status through DNS
            // rebinding.
            AccessPolicy::Local(_) => {
                return AccessDecision::Refused(
                    "unknown Host header: configure your proxy to send Host: localhost, or allow the name with: \
                     systole web --host NAME",
                );
            }
        };
        // Serve the stylesheet without a token, because the form that asks for the token needs it.
        if uri.path() == "/page.css" {
            return AccessDecision::Allow;
        }
        let text = |name| {
            headers
                .get(name)
                .and_then(|value| value.to_str().ok())
                .unwrap_or_default()
        };
        let bearer = text(AUTHORIZATION)
            .strip_prefix("Bearer ")
            .unwrap_or_default();
        let mut cookies = text(COOKIE)
            .split(';')
            .filter_map(|pair| pair.trim().split_once('='));
        let cookie = cookies
            .find_map(|(name, value)| (name == NAME).then_some(value))
            .unwrap_or_default();
        if constant_time_eq(bearer, token) || constant_time_eq(cookie, token) {
            return AccessDecision::Allow;
        }
        let mut asked = uri
            .query()
            .unwrap_or_default()
            .split('&')
            .filter_map(|pair| pair.split_once('='));
        // A form escapes the tilde, and encodes spaces pasted around the token as plus signs.
        let typed = |value: &str| value.trim_matches('+').replace("%7E", "~");
        match asked
            .find_map(|(name, value)| (name == "token").then_some(value))
            .map(typed)
            .as_deref()
        {
            // Do not redirect programs: they send the token every time, and some treat a redirect
            // as success.
            Some(value) if constant_time_eq(value, token) && uri.path() != "/" => {
                AccessDecision::Allow
            }
            Some(value) if constant_time_eq(value, token) => {
                // SameSite=Strict would omit the cookie when following a link from a chat. Lax is
                // safe, because the server is read-only.
                AccessDecision::SetCookie(format!(
                    "{NAME}={token}; Path=/; HttpOnly; SameSite=Lax; Max-Age=31536000"
                ))
            }
            _ if uri.path() == "/" => AccessDecision::ShowTokenForm,
            _ => AccessDecision::Refused(
                "an access token is required: append ?token=TOKEN to the URL, or send Authorization: Bearer TOKEN",
            ),
        }
    }
}

fn is_this_machine(headers: &HeaderMap, names: &[String]) -> bool {
    let Some(host) = headers.get(HOST).and_then(|host| host.to_str().ok()) else {
        return true;
    };
    let name = match host.rsplit_once(':') {
        Some((name, port))
            if !name.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) =>
        {
            name
        }
        _ => host,
    };
    let bare = name.trim_start_matches('[').trim_end_matches(']');
    let named = |known: &str| known.eq_ignore_ascii_case(name) || known.eq_ignore_ascii_case(host);
    named("localhost") || names.iter().any(|known| named(known)) || bare.parse::<IpAddr>().is_ok()
}

/// Compares in constant time, so that timing does not reveal how much of a token is right.
fn constant_time_eq(one: &str, other: &str) -> bool {
    let different = one
        .bytes()
        .zip(other.bytes())
        .fold(0, |sum, (a, b)| sum | (a ^ b));
    one.len() == other.len() && different == 0
}

#[cfg(test)]
#[test]
fn a_token_is_read_however_its_file_was_saved() -> std::io::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    let token = "0123456789abcdef";
    let text = format!("\u{feff}{token}\r\n");
    for bytes in [
        text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        text.into_bytes(),
    ] {
        std::fs::write(&file, bytes)?;
        assert!(
            matches!(AccessPolicy::of(&[], Some(file.path()), &[]), Ok(AccessPolicy::Token(read)) if read == token)
        );
    }
    Ok(())
}
