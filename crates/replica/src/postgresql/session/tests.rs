//! Logins to false servers.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::account::Account;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixListener;
use std::sync::Arc;

const TRUST: &[u8] = b"R\0\0\0\x08\0\0\0\0";
const CLEARTEXT: &[u8] = b"R\0\0\0\x08\0\0\0\x03";
const MD5: &[u8] = b"R\0\0\0\x0c\0\0\0\x05salt";
const SCRAM: &[u8] = b"R\0\0\0\x17\0\0\0\x0aSCRAM-SHA-256\0\0";

fn receive(stream: &mut impl Read) -> io::Result<String> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
    stream.read_exact(&mut body)?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

/// Returns the client's answer to an authentication request, if it gives one.
fn ask(mut stream: impl Read + Write, request: &[u8]) -> Option<String> {
    receive(&mut stream).unwrap();
    stream.write_all(request).unwrap();
    stream.read_exact(&mut [0]).ok()?;
    receive(&mut stream).ok()
}

fn encrypted(stream: TcpStream) -> impl Read + Write {
    let pem = crate::tls::self_signed().unwrap();
    #[allow(deprecated, reason = "the driver's provider")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()],
            PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap(),
        )
        .unwrap();
    let connection = rustls::ServerConnection::new(Arc::new(config)).unwrap();
    rustls::StreamOwned::new(connection, stream)
}

/// Logs in to a server that sends `request`. Returns the error, and what that server was told.
fn log_in(request: &[u8], has_tls: bool, methods: LoginMethods) -> (Error, Option<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = ("127.0.0.1", listener.local_addr().unwrap().port());
    let serve = || {
        let mut stream = listener.accept().unwrap().0;
        receive(&mut stream).unwrap();
        stream.write_all(if has_tls { b"S" } else { b"N" }).unwrap();
        if has_tls {
            ask(encrypted(stream), request)
        } else {
            ask(stream, request)
        }
    };

    std::thread::scope(|scope| {
        let server = scope.spawn(serve);
        let config = "user=systole password=hush".parse().unwrap();
        let session = SqlSession::by_tcp(address, &config, methods, QUERY_TIMEOUT);
        (session.err().unwrap(), server.join().unwrap())
    })
}

#[test]
fn a_server_gets_an_answer_only_to_scram() {
    for has_tls in [false, true] {
        for request in [TRUST, CLEARTEXT, MD5] {
            let (error, answer) = log_in(request, has_tls, LoginMethods::Scram);
            assert!(matches!(error, Error::WeakLogin(_)), "{error}");
            assert_eq!(answer, None);
        }
        let answer = log_in(SCRAM, has_tls, LoginMethods::Scram).1.unwrap();
        assert!(answer.starts_with("SCRAM-SHA-256"), "{answer}");

        let answer = log_in(CLEARTEXT, has_tls, LoginMethods::Any).1.unwrap();
        assert_eq!(answer, "hush\0");
    }
}

#[test]
fn a_socket_of_another_user_is_not_the_server() {
    let directory = Account::NOBODY.directory();
    let path = directory.path().join("socket");
    let listener = Account::NOBODY.run(|| UnixListener::bind(&path).unwrap());

    let config = "user=postgres sslmode=disable".parse().unwrap();
    let session = SqlSession::by_socket(&path, &config, HEALTH_CHECK_TIMEOUT);
    assert!(matches!(session, Err(Error::ForeignSocket { .. })));
    assert_eq!(listener.accept().unwrap().0.read(&mut [0]).unwrap(), 0);
}
