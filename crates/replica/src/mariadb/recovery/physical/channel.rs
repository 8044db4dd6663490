//! The connection of a physical copy: TLS, in which both nodes prove that they have the key that is
//! derived from the accounts' password.

use crate::tls::provider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
};
use sha2::{Digest, Sha256};
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "systole.invalid";
/// What precedes the seed of an Ed25519 key in PKCS #8 (RFC 8410).
const KEY_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
/// How long either side waits for a step of connecting.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// The primary's end.
pub type Sending = StreamOwned<ClientConnection, TcpStream>;
/// The standby's end. Reading fails unless the primary has closed the stream as complete.
pub type Receiving = StreamOwned<ServerConnection, TcpStream>;

/// One certificate, which each node presents, and which is the only one that it trusts.
struct SharedIdentity {
    key: PrivateKeyDer<'static>,
    chain: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
}

impl SharedIdentity {
    fn derive(password: &str) -> io::Result<SharedIdentity> {
        let seed = Sha256::new()
            .chain_update(b"systole physical copy\0")
            .chain_update(password)
            .finalize();
        let key = PrivateKeyDer::Pkcs8([KEY_PREFIX, &seed].concat().into());

        let signer = rcgen::KeyPair::try_from(&key).map_err(io::Error::other)?;
        let certificate = rcgen::CertificateParams::new([NAME.to_owned()])
            .and_then(|parameters| parameters.self_signed(&signer))
            .map_err(io::Error::other)?;
        let mut roots = RootCertStore::empty();
        roots
            .add(certificate.der().clone())
            .map_err(io::Error::other)?;

        Ok(SharedIdentity {
            key,
            chain: vec![certificate.into()],
            roots: Arc::new(roots),
        })
    }
}

/// Performs the primary's handshake.
pub fn connect(mut socket: TcpStream, password: &str) -> io::Result<Sending> {
    let identity = SharedIdentity::derive(password)?;
    let name = ServerName::try_from(NAME).map_err(io::Error::other)?;
    let mut connection = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .with_root_certificates(identity.roots)
        .with_client_auth_cert(identity.chain, identity.key)
        .and_then(|config| ClientConnection::new(Arc::new(config), name))
        .map_err(io::Error::other)?;

    socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    while connection.is_handshaking() {
        connection.complete_io(&mut socket)?;
    }
    Ok(StreamOwned::new(connection, socket))
}

/// Performs the standby's handshake.
pub fn accept(mut socket: TcpStream, password: &str) -> io::Result<Receiving> {
    let identity = SharedIdentity::derive(password)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(identity.roots, provider())
        .build()
        .map_err(io::Error::other)?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(identity.chain, identity.key)
        .map_err(io::Error::other)?;
    // The sender never reads, and closing a socket with unread data would reset the connection.
    config.send_tls13_tickets = 0;
    let mut connection = ServerConnection::new(Arc::new(config)).map_err(io::Error::other)?;

    socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    while connection.is_handshaking() {
        connection.complete_io(&mut socket)?;
    }
    Ok(StreamOwned::new(connection, socket))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::io::Write;
    use std::net::TcpListener;

    fn transfer(password: &'static str, is_complete: bool) -> io::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        std::thread::spawn(move || {
            let mut stream = connect(socket, password)?;
            stream.write_all(b"rows")?;
            if is_complete {
                stream.conn.send_close_notify();
            }
            stream.flush()
        });
        io::read_to_string(accept(listener.accept().unwrap().0, "right")?)
    }

    #[test]
    fn only_a_complete_stream_from_a_node_with_the_password_arrives() {
        assert_eq!(transfer("right", true).unwrap(), "rows");
        assert!(transfer("right", false).is_err());
        assert!(transfer("wrong", true).is_err());
    }
}
