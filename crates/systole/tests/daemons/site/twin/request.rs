//! One request of the client, on a new TLS connection with a verified certificate.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 236);
const HOST: &str = "blog.example.com";

const CONNECT_TIMEOUT: Duration = Duration::from_millis(250);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
pub const UPLOAD_BYTES: usize = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    Page,
    Commit,
    Upload,
}

#[allow(deprecated, reason = "a benchmark needs no post-quantum key exchange")]
pub fn tls_config(authority: &Path) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(authority).unwrap())
        .unwrap();

    let mut config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    // A resumed session would skip the certificate.
    config.resumption = Resumption::disabled();
    Arc::new(config)
}

impl RequestKind {
    pub fn period(self) -> Duration {
        Duration::from_millis(match self {
            RequestKind::Page => 100,
            RequestKind::Commit => 200,
            RequestKind::Upload => 1000,
        })
    }

    /// Returns how many requests may be open at once. Pages that wait for a hung node must not hold up
    /// the next visitor, but each waiting write occupies a server process.
    pub fn concurrency(self) -> usize {
        match self {
            RequestKind::Page => {
                (RESPONSE_TIMEOUT.as_millis() / self.period().as_millis()) as usize
            }
            RequestKind::Commit | RequestKind::Upload => 3,
        }
    }

    pub fn send(self, address: Ipv4Addr, name: &str, tls: &Arc<ClientConfig>) -> io::Result<()> {
        let method = if self == RequestKind::Page {
            "GET"
        } else {
            "POST"
        };
        let length = if self == RequestKind::Upload {
            UPLOAD_BYTES
        } else {
            0
        };
        let request = format!(
            "{method} /twin.php?kind={self:?}&name={name} HTTP/1.0\r\nHost: {HOST}\r\n\
             Content-Type: application/octet-stream\r\nContent-Length: {length}\r\n\r\n{}",
            "x".repeat(length)
        );

        let socket = TcpStream::connect_timeout(&(address, 443).into(), CONNECT_TIMEOUT)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        socket.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
        let connection = ClientConnection::new(Arc::clone(tls), HOST.try_into().unwrap()).unwrap();
        let mut stream = StreamOwned::new(connection, socket);
        stream.write_all(request.as_bytes())?;

        // A complete response counts, however the connection ends.
        let mut response = String::new();
        let end = stream.read_to_string(&mut response);
        if response.split(' ').nth(1) == Some("200") && response.ends_with(&format!("done {name}"))
        {
            return Ok(());
        }
        end?;
        Err(io::Error::other(
            response.lines().next().unwrap_or("no response"),
        ))
    }
}
