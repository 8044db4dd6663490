//! One `HEAD /` request, as a client would make it: with TLS, a host name and the PROXY protocol
//! where needed.

use crate::http::certificate::Certificate;
use crate::http::probe::Probe;
use crate::http::{Method, tls};
use rustls_pki_types::ServerName;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_protocol::web::{Answer, ClientRequest};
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

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub answer: Answer,
    pub certificate: Option<Certificate>,
}

/// Makes the request, and waits at most `limit` for the response.
pub async fn send_request(request: &ClientRequest, limit: Duration) -> Response {
    let mut certificate = None;
    let answer = match timeout(limit, exchange(request, &mut certificate)).await {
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
pub async fn wait_for_reaction(request: &ClientRequest) -> io::Result<()> {
    let stream = connect(request).await?;
    if !request.transport.tls {
        let _ = http(request, stream).await;
    } else if let Ok(stream) = handshake(request, stream).await {
        // The handshake is proof enough, but servers log a connection without a request as an
        // error.
        let _ = timeout(AFTER_HANDSHAKE, http(request, stream)).await;
    }
    Ok(())
}

async fn connect(request: &ClientRequest) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(request.at).await?;
    stream.set_nodelay(true)?;
    if request.transport.proxy_protocol {
        // If the server has closed the connection already, the next step notices.
        let _ = stream
            .write_all(proxy_header(stream.local_addr()?, request.at).as_bytes())
            .await;
    }
    Ok(stream)
}

async fn exchange(
    request: &ClientRequest,
    certificate: &mut Option<Certificate>,
) -> io::Result<Answer> {
    let stream = connect(request).await?;
    if !request.transport.tls {
        return Ok(http(request, stream).await.unwrap_or(Answer::NotHttp));
    }

    let Ok(stream) = handshake(request, stream).await else {
        return Ok(Answer::HandshakeFailed);
    };
    let leaf = stream
        .get_ref()
        .1
        .peer_certificates()
        .and_then(<[_]>::first);
    *certificate = leaf.and_then(|leaf| Certificate::parse(leaf).ok());
    Ok(http(request, stream).await.unwrap_or(Answer::NotHttp))
}

async fn handshake(request: &ClientRequest, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    // The request carries no secret, and must see the certificate even if that is invalid.
    let config = tls::trusting_anybody().map_err(io::Error::other)?;

    let name = request
        .host()
        .and_then(|host| ServerName::try_from(host.to_owned()).ok());
    TlsConnector::from(Arc::new(config))
        .connect(name.unwrap_or_else(|| request.at.ip().into()), stream)
        .await
}

async fn http(
    request: &ClientRequest,
    stream: impl AsyncRead + AsyncWrite + Unpin,
) -> io::Result<Answer> {
    let host = request
        .host()
        .map_or_else(|| request.at.ip().to_string(), str::to_owned);
    let mut probe = Probe::send(stream, Method::HEAD, &host, "/").await?;

    let status = probe.status().await?;
    let _ = timeout(DRAIN_TIME, probe.rest(DRAIN_BYTES)).await;
    Ok(status.map_or(Answer::NotHttp, |status| Answer::Status(status.code)))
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
