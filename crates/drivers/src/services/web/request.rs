//! One `HEAD /` request, as a client would make it: with TLS, a host name and the PROXY protocol
//! where needed.

use crate::http::certificate::Certificate;
use crate::http::probe::Probe;
use crate::http::{Method, tls};
use rustls_pki_types::{DnsName, ServerName};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The limits for reading the rest of a response. Closing with unread data resets the connection,
/// which servers log.
const DRAIN_BYTES: u64 = 64 * 1024;
const DRAIN_TIME: Duration = Duration::from_millis(100);
/// The time for which a health check waits for the page after a TLS handshake.
const AFTER_HANDSHAKE: Duration = Duration::from_secs(3);

/// The protocols between TCP and HTTP.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transport {
    pub tls: bool,
    pub proxy_protocol: bool,
}

/// A request that any node can repeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRequest {
    pub at: SocketAddr,
    pub transport: Transport,
    /// The name for SNI and the `Host` header. Without one, the request names the address.
    pub host: Option<String>,
}

/// The way in which a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Status(u16),
    /// The server closed the connection or sent something else, as nginx does for `return 444`.
    NotHttp,
    HandshakeFailed,
    Refused,
    Silent,
    /// This node could not make the request, which says nothing about the server.
    Unsent,
}

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub answer: Answer,
    pub certificate: Option<Certificate>,
}

impl fmt::Display for ClientRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}://{}/",
            if self.transport.tls { "https" } else { "http" },
            self.at
        )?;
        self.host().map_or(Ok(()), |host| write!(f, " ({host})"))
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Answer::Status(code) => write!(f, "answers {code}"),
            Answer::NotHttp => f.write_str("sends no HTTP response"),
            Answer::HandshakeFailed => f.write_str("fails the TLS handshake"),
            Answer::Refused => f.write_str("refuses connections"),
            Answer::Silent => f.write_str("does not answer"),
            Answer::Unsent => f.write_str("cannot be reached"),
        }
    }
}

impl ClientRequest {
    /// Returns the host name if it is valid. It may have come from a peer.
    pub fn host(&self) -> Option<&str> {
        self.host
            .as_deref()
            .filter(|host| DnsName::try_from(*host).is_ok())
    }

    /// Makes the request, and waits at most `limit` for the response.
    pub async fn send(&self, limit: Duration) -> Response {
        let mut certificate = None;
        let answer = match timeout(limit, self.exchange(&mut certificate)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Answer::Refused,
            Ok(Err(_)) => Answer::Unsent,
            Err(_) => Answer::Silent,
        };
        Response {
            answer,
            certificate,
        }
    }

    /// Waits for any reaction of the server, even an error or a closed connection.
    ///
    /// # Errors
    /// Fails if the connection cannot be opened.
    pub async fn wait_for_reaction(&self) -> io::Result<()> {
        let stream = self.connect().await?;
        if !self.transport.tls {
            let _ = self.http(stream).await;
        } else if let Ok(stream) = self.handshake(stream).await {
            // The handshake is proof enough, but servers log a connection without a request as an
            // error.
            let _ = timeout(AFTER_HANDSHAKE, self.http(stream)).await;
        }
        Ok(())
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let mut stream = TcpStream::connect(self.at).await?;
        stream.set_nodelay(true)?;
        if self.transport.proxy_protocol {
            // If the server has closed the connection already, the next step notices.
            let _ = stream
                .write_all(proxy_header(stream.local_addr()?, self.at).as_bytes())
                .await;
        }
        Ok(stream)
    }

    async fn exchange(&self, certificate: &mut Option<Certificate>) -> io::Result<Answer> {
        let stream = self.connect().await?;
        if !self.transport.tls {
            return Ok(self.http(stream).await.unwrap_or(Answer::NotHttp));
        }

        let Ok(stream) = self.handshake(stream).await else {
            return Ok(Answer::HandshakeFailed);
        };
        let leaf = stream
            .get_ref()
            .1
            .peer_certificates()
            .and_then(<[_]>::first);
        *certificate = leaf.and_then(|leaf| Certificate::parse(leaf).ok());
        Ok(self.http(stream).await.unwrap_or(Answer::NotHttp))
    }

    async fn handshake(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        // The request carries no secret, and must see the certificate even if that is invalid.
        let config = tls::trusting_anybody().map_err(io::Error::other)?;

        let name = self
            .host()
            .and_then(|host| ServerName::try_from(host.to_owned()).ok());
        TlsConnector::from(Arc::new(config))
            .connect(name.unwrap_or_else(|| self.at.ip().into()), stream)
            .await
    }

    async fn http(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<Answer> {
        let host = self
            .host()
            .map_or_else(|| self.at.ip().to_string(), str::to_owned);
        let mut probe = Probe::send(stream, Method::HEAD, &host, "/").await?;

        let status = probe.status().await?;
        let _ = timeout(DRAIN_TIME, probe.rest(DRAIN_BYTES)).await;
        Ok(status.map_or(Answer::NotHttp, |status| Answer::Status(status.code)))
    }
}

fn proxy_header(from: SocketAddr, to: SocketAddr) -> String {
    let family = if to.is_ipv4() { "TCP4" } else { "TCP6" };
    format!(
        "PROXY {family} {} {} {} {}\r\n",
        from.ip(),
        to.ip(),
        from.port(),
        to.port()
    )
}
