//! Sends HTTP requests: [`HttpClient`] to web hooks, fence devices and witness stores, and `probe`
//! to the services that Systole monitors.

pub mod budget;
pub(crate) mod certificate;
mod curl;
mod error;
mod login;
pub mod probe;
#[cfg(test)]
mod tests;
pub(crate) mod tls;

pub use error::HttpError;
pub use reqwest::Method;
pub use tls::ClientIdentity;

use login::LoginRequest;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::{self, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, NoProxy, Proxy, Response, StatusCode, Url};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};
use systole_config::fence::TlsTrust;
use systole_host::links::resolve;

/// The port of a proxy whose URL names none, as in curl.
const PROXY_PORT: u16 = 1080;

/// An HTTP client that follows no redirects.
///
/// Each call rereads the certificates, which may have been renewed, and opens a new connection,
/// because an idle one may have been lost in the failure that the request is about.
#[derive(Clone)]
pub struct HttpClient {
    /// The proxy for HTTPS. Its URL may contain a password.
    proxy: Option<String>,
    no_proxy: String,
    /// A file that replaces the system's certificate authorities.
    ca_bundle: Option<PathBuf>,
    pub trust: TlsTrust,
    pub identity: Option<ClientIdentity>,
    pub connect_timeout: Option<Duration>,
}

/// An HTTP request. Every text in it may be secret.
#[derive(Clone)]
pub struct HttpRequest {
    pub method: Method,
    pub url: String,
    /// Lines of the form `NAME: VALUE`.
    pub headers: Vec<String>,
    pub body: Option<String>,
    pub login: Option<Login>,
    /// The addresses of the URL's host. If there are none, it is looked up.
    pub addresses: Vec<IpAddr>,
    pub timeout: Option<Duration>,
    /// How many bytes of the response's body are kept.
    pub body_limit: usize,
}

/// Credentials for Basic or Digest authentication. They are sent only if the server asks.
#[derive(Clone)]
pub struct Login {
    pub user: String,
    pub password: String,
}

/// A complete HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// The absolute target of a redirect.
    pub redirect: Option<String>,
    pub rate_limit: budget::RateLimitHeaders,
    pub body: String,
}

impl HttpClient {
    /// Creates a client with the proxy and the certificate authorities that `environment` names.
    pub fn new(environment: impl IntoIterator<Item = (OsString, OsString)>) -> HttpClient {
        let environment: BTreeMap<_, _> = environment.into_iter().collect();

        HttpClient {
            proxy: first_set(&environment, ["https_proxy", "HTTPS_PROXY"]),
            no_proxy: first_set(&environment, ["no_proxy", "NO_PROXY"]).unwrap_or_default(),
            ca_bundle: first_set(&environment, ["CURL_CA_BUNDLE", "SSL_CERT_FILE"])
                .map(PathBuf::from),
            trust: TlsTrust::System,
            identity: None,
            connect_timeout: None,
        }
    }

    /// Sends one request.
    ///
    /// # Errors
    /// No complete response came. An HTTP error status is a response.
    pub async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        self.session(request).await?.send(request).await
    }

    /// Prepares to send several requests to the server of `first`, on one connection.
    ///
    /// # Errors
    /// The URL, the proxy or a certificate file is unusable.
    pub async fn session(&self, first: &HttpRequest) -> Result<HttpSession, HttpError> {
        let pool = if curl::is_needed_for_url(&first.url) {
            None
        } else {
            Some(self.pool(first).await?)
        };

        Ok(HttpSession {
            pool,
            client: self.clone(),
        })
    }

    async fn pool(&self, first: &HttpRequest) -> Result<Client, HttpError> {
        let url = first.parsed_url()?;

        // Small devices compare header names by case, and send malformed headers.
        let mut builder = Client::builder()
            .user_agent("systole")
            .http1_title_case_headers()
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_allow_spaces_after_header_name_in_responses(true)
            .http1_ignore_invalid_headers_in_responses(true)
            .redirect(reqwest::redirect::Policy::none())
            .dns_resolver(SystemResolver)
            .no_proxy();

        if first.login.is_some() {
            // They also close the connection after a challenge without announcing it.
            builder = builder.pool_max_idle_per_host(0);
        }
        if let Some(limit) = self.connect_timeout {
            builder = builder.connect_timeout(limit);
        }
        if let Some(host) = url.domain()
            && !first.addresses.is_empty()
        {
            builder = builder.resolve_to_addrs(host, &without_port(&first.addresses));
        }

        let tls = if url.scheme() == "https" {
            if let Some(proxy) = self.proxy()? {
                builder = builder.proxy(proxy);
            }
            self.load_tls().await?
        } else {
            tls::trusting_nobody()?
        };

        Ok(builder.tls_backend_preconfigured(tls).build()?)
    }

    fn effective_trust(&self) -> TlsTrust {
        match (&self.trust, &self.ca_bundle) {
            (TlsTrust::System, Some(bundle)) => TlsTrust::Authority(bundle.clone()),
            (trust, _) => trust.clone(),
        }
    }

    /// Reads the certificates on a blocking thread, because the disk may hang.
    async fn load_tls(&self) -> Result<tokio_rustls::rustls::ClientConfig, HttpError> {
        let trust = self.effective_trust();
        let identity = self.identity.clone();

        tokio::task::spawn_blocking(move || tls::load(&trust, identity.as_ref()))
            .await
            .map_err(|_| HttpError::Interrupted)?
    }

    fn proxy(&self) -> Result<Option<Proxy>, HttpError> {
        let Some(proxy) = self.proxy.as_deref().filter(|_| self.no_proxy != "*") else {
            return Ok(None);
        };

        let (scheme, server) = proxy.split_once("://").unwrap_or(("http", proxy));
        let server = server.split('/').next().unwrap_or(server);
        let has_port = server
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let url = if has_port || scheme == "https" {
            format!("{scheme}://{server}")
        } else {
            format!("{scheme}://{server}:{PROXY_PORT}")
        };

        let proxy = Proxy::https(url).map_err(|_| HttpError::InvalidProxy)?;
        let exceptions: Vec<&str> = self
            .no_proxy
            .split([',', ' '])
            .filter(|host| !host.is_empty())
            .collect();
        Ok(Some(
            proxy.no_proxy(NoProxy::from_string(&exceptions.join(","))),
        ))
    }
}

impl Default for HttpClient {
    fn default() -> HttpClient {
        HttpClient::new([])
    }
}

fn first_set(environment: &BTreeMap<OsString, OsString>, names: [&str; 2]) -> Option<String> {
    names
        .into_iter()
        .filter_map(|name| environment.get(&OsString::from(name)))
        .find(|value| !value.is_empty())
        .map(|value| value.to_string_lossy().into_owned())
}

/// A connection to one server, which the first request opens.
pub struct HttpSession {
    /// Absent if only curl understands the URL.
    pool: Option<Client>,
    client: HttpClient,
}

impl HttpSession {
    /// Sends a request, and repeats it with its login if the server asks for one.
    ///
    /// # Errors
    /// No complete response came.
    pub async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let result = match &self.pool {
            Some(pool) => send_directly(pool, request).await,
            None => Err(HttpError::UnsupportedHost),
        };

        match result {
            // If curl is missing or fails too, the first error names the cause.
            Err(error) if error.may_work_with_curl() => {
                curl::send(&self.client, request).await.map_err(|_| error)
            }
            result => result,
        }
    }
}

async fn send_directly(pool: &Client, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
    let mut headers = request.header_map()?;
    let mut response = exchange(pool, request, headers.clone()).await?;

    if response.status() == StatusCode::UNAUTHORIZED && !headers.contains_key(header::AUTHORIZATION)
    {
        if let Some(authorization) = request.answer_challenge(&response) {
            // A small device may serve only one connection at a time.
            drop(response);
            headers.insert(header::AUTHORIZATION, header_value(&authorization)?);
            response = exchange(pool, request, headers).await?;
        } else if request.login.is_some() && curl::is_needed_for_login(response.headers()) {
            return Err(HttpError::UnsupportedLogin);
        }
    }

    Ok(HttpResponse {
        status: response.status().as_u16(),
        redirect: redirect_target(&response),
        rate_limit: budget::RateLimitHeaders::of(response.headers()),
        body: read_body(response, request.body_limit).await?,
    })
}

async fn exchange(
    pool: &Client,
    request: &HttpRequest,
    headers: HeaderMap,
) -> Result<Response, HttpError> {
    let mut builder = pool
        .request(request.method.clone(), request.parsed_url()?)
        .headers(headers);
    if let Some(body) = &request.body {
        builder = builder.body(body.clone());
    }
    if let Some(limit) = request.timeout {
        builder = builder.timeout(limit);
    }

    Ok(builder.send().await?)
}

impl HttpRequest {
    /// Creates a request without a body or a timeout, which keeps 64 KiB of the response.
    pub fn new(method: Method, url: String) -> HttpRequest {
        HttpRequest {
            method,
            url,
            headers: Vec::new(),
            body: None,
            login: None,
            addresses: Vec::new(),
            timeout: None,
            body_limit: 64 * 1024,
        }
    }

    fn parsed_url(&self) -> Result<Url, HttpError> {
        Url::parse(&self.url).map_err(|error| HttpError::InvalidUrl(error.to_string()))
    }

    fn header_map(&self) -> Result<HeaderMap, HttpError> {
        let mut headers = HeaderMap::new();
        for line in &self.headers {
            let (name, value) = line.split_once(':').ok_or(HttpError::InvalidHeader)?;
            let name = HeaderName::try_from(name).map_err(|_| HttpError::InvalidHeader)?;
            headers
                .try_append(name, header_value(value.trim())?)
                .map_err(|_| HttpError::InvalidHeader)?;
        }

        if let Some(body) = &self.body {
            // Some servers refuse even an empty body without a length.
            headers.insert(header::CONTENT_LENGTH, body.len().into());
            headers
                .entry(header::CONTENT_TYPE)
                .or_insert(HeaderValue::from_static(
                    "application/x-www-form-urlencoded",
                ));
        }
        Ok(headers)
    }

    /// Returns the `Authorization` for a 401 response, preferring Digest. Without a login or a
    /// usable challenge, that response is the result.
    fn answer_challenge(&self, response: &Response) -> Option<String> {
        let Login { user, password } = self.login.as_ref()?;

        let url = response.url();
        let target = match url.query() {
            Some(query) => format!("{}?{query}", url.path()),
            None => url.path().to_owned(),
        };
        let request = LoginRequest {
            user,
            password,
            method: self.method.as_str(),
            target: &target,
            body: self.body.as_deref().unwrap_or_default().as_bytes(),
            client_nonce: &hex(&systole_host::machine::random::<16>().ok()?),
        };

        let mut challenges = Vec::new();
        for header in response.headers().get_all(header::WWW_AUTHENTICATE) {
            challenges.push(String::from_utf8_lossy(header.as_bytes()).into_owned());
        }
        login::authorization(&challenges, &request)
    }
}

/// Returns bytes as lower-case hexadecimal digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn header_value(text: &str) -> Result<HeaderValue, HttpError> {
    HeaderValue::from_bytes(text.as_bytes()).map_err(|_| HttpError::InvalidHeader)
}

fn redirect_target(response: &Response) -> Option<String> {
    if !response.status().is_redirection() {
        return None;
    }

    let location = response.headers().get(header::LOCATION)?.to_str().ok()?;
    Some(response.url().join(location).ok()?.into())
}

/// Reads the whole body, because a truncated response proves nothing, and keeps `limit` bytes.
async fn read_body(mut response: Response, limit: usize) -> Result<String, HttpError> {
    let ends_with_connection = !response.headers().contains_key(header::CONTENT_LENGTH)
        && !response.headers().contains_key(header::TRANSFER_ENCODING);

    let mut body = Vec::new();
    loop {
        match response.chunk().await {
            Ok(Some(chunk)) => body.extend(chunk.iter().take(limit - body.len())),
            Ok(None) => break,
            // Many servers close a TLS connection without `close_notify`.
            Err(error) if ends_with_connection && error::is_unexpected_eof(&error) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(String::from_utf8_lossy(&body).into_owned())
}

/// Resolves names as the links do, so that a static executable finds those of NSS modules too.
struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let addresses = look_up(name.as_str()).await?;
            Ok(Box::new(without_port(&addresses).into_iter()) as Addrs)
        })
    }
}

/// Returns the addresses of a host.
///
/// # Errors
/// It has none.
pub async fn look_up(host: &str) -> io::Result<Vec<IpAddr>> {
    // Use a plain thread, because tokio waits for its blocking tasks on shutdown.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let name = host.to_owned();
    std::thread::Builder::new().spawn(move || sender.send(resolve::addresses(&name)))?;

    let addresses = receiver.await.map_err(io::Error::other)?;
    if addresses.is_empty() {
        return Err(io::Error::other(format!("cannot resolve {host}")));
    }
    Ok(addresses)
}

/// Adds port 0, which reqwest replaces with the port of the URL.
fn without_port(addresses: &[IpAddr]) -> Vec<SocketAddr> {
    addresses.iter().map(|ip| SocketAddr::new(*ip, 0)).collect()
}

/// Implements `Debug` without the fields, which hold secrets.
macro_rules! opaque_debug {
    ($($name:ident),*) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )*};
}

opaque_debug!(HttpClient, HttpRequest, HttpSession, Login);
