//! Tests the client against servers on loopback.
#![allow(clippy::unwrap_used)]

use super::*;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{self, ServerConfig, SupportedProtocolVersion};

const CERTIFICATES: &str = "
    for key in ca forger leaf; do openssl ecparam -genkey -name prime256v1 -out $key.key; done
    new() { out=$1 key=$2 name=$3; shift 3; openssl req -x509 -out $out -key $key.key -subj /CN=$name $*; }
    new ca ca ca
    new forger forger ca
    new constrained ca ca -addext nameConstraints=permitted\\;DNS:example.org
    signed='-CA ca -CAkey ca.key'
    new own leaf plug
    new ordinary leaf x $signed -addext subjectAltName=DNS:plug -addext basicConstraints=CA:FALSE
    new marked-as-ca leaf x $signed -addext subjectAltName=DNS:plug
    new other-common-name leaf other $signed
    new other-name leaf plug $signed -addext subjectAltName=DNS:other
    new for-clients leaf plug $signed -addext extendedKeyUsage=clientAuth
    server='-addext basicConstraints=CA:FALSE'
    new server leaf plug $server
    new renewed leaf plug $server -days 60
    new snakeoil ca ca $server
    new snakeoil-for-plug ca ca $server -addext subjectAltName=DNS:plug
    new not-for-signing ca ca -addext keyUsage=digitalSignature
    # From OpenSSL 3.2 on, even a certificate without extensions has version 3 by default.
    v1='-config /dev/null '$(openssl req -help 2>&1 | grep -o -e -x509v1 || true)
    new old-root ca ca $v1
    new version-1 leaf plug $signed $v1
    for old in old-root version-1; do openssl x509 -in $old -text | grep 'Version: 1'; done
    openssl req -new -key leaf.key -subj /CN=plug -out request
    touch index
    printf '[c]\\ndatabase=index\\nserial=serial\\npolicy=p\\n[p]\\ncommonName=supplied\\n' >config
    openssl ca -batch -config config -name c -create_serial -outdir . -md sha256 -cert ca -keyfile ca.key \
        -in request -out expired -startdate 200101000000Z -enddate 210101000000Z";

/// Responds with the head of the request, and closes without `close_notify`.
async fn echo(stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut response = "HTTP/1.0 200 OK\r\n\r\n".to_owned();
    while stream.read_line(&mut response).await? > 2 {}
    stream.write_all(response.as_bytes()).await?;
    stream.flush().await
}

#[allow(deprecated, reason = "ring is the only provider")]
async fn tls_server(
    leaf: &Path,
    key: &Path,
    version: &'static SupportedProtocolVersion,
) -> SocketAddr {
    let provider = rustls::crypto::ring::default_provider();
    let key = PrivateKeyDer::from_pem_file(key).unwrap();
    let key = CertifiedKey::new(
        vec![CertificateDer::from_pem_file(leaf).unwrap()],
        provider.key_provider.load_private_key(key).unwrap(),
    );
    let config = ServerConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        echo(acceptor.accept(listener.accept().await?.0).await?).await
    });
    at
}

async fn over_tls(
    authority: &Path,
    leaf: &Path,
    key: &Path,
    version: &'static SupportedProtocolVersion,
) -> Result<HttpResponse, HttpError> {
    let at = tls_server(leaf, key, version).await;
    let mut request = HttpRequest::new(Method::GET, format!("https://plug:{}/", at.port()));
    request.addresses = vec![at.ip()];
    HttpClient::new([("CURL_CA_BUNDLE".into(), authority.into())])
        .send(&request)
        .await
}

fn certificates() -> tempfile::TempDir {
    systole_lab::require_program("openssl");
    let dir = tempfile::tempdir().unwrap();
    let made = std::process::Command::new("sh")
        .args(["-ec", CERTIFICATES])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    dir
}

/// Starts a server that only curl can talk to, and returns a request for it.
async fn cbc_server(dir: &Path, options: &str) -> (tokio::process::Child, HttpRequest) {
    systole_lab::require_program("curl");
    let mut server = tokio::process::Command::new("openssl")
        .args("s_server -www -accept 127.0.0.1:0 -cert own -key leaf.key".split(' '))
        .args("-no_dhe -tls1_2 -cipher ECDHE-ECDSA-AES128-SHA".split(' '))
        .args(options.split_whitespace())
        .current_dir(dir)
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(server.stdout.as_mut().unwrap()).lines();
    let ready = lines.next_line().await.unwrap().unwrap();
    let at: SocketAddr = ready.trim_start_matches("ACCEPT ").parse().unwrap();

    let mut request = HttpRequest::new(Method::GET, format!("https://plug:{}/", at.port()));
    request.addresses = vec![at.ip()];
    (server, request)
}

#[tokio::test]
async fn pem_files_are_read_in_every_encoding_also_by_curl() {
    let dir = certificates();
    let (_server, request) = cbc_server(dir.path(), "-Verify 1").await;
    let encodings: [fn(&str) -> Vec<u8>; 4] = [
        |text| format!("\u{feff}{text}").into(),
        |text| text.replace('\n', "\r").into(),
        |text| format!("  {}", text.replace('\n', " \r\n  ")).into(),
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];

    for (number, save) in encodings.into_iter().enumerate() {
        let [certificate, key] = ["own", "leaf.key"].map(|name| {
            let text = std::fs::read_to_string(dir.path().join(name)).unwrap();
            let path = dir.path().join(format!("{name}.saved"));
            std::fs::write(&path, save(&text)).unwrap();
            path
        });
        let client = HttpClient {
            trust: TlsTrust::Authority(certificate.clone()),
            identity: Some(ClientIdentity { certificate, key }),
            ..HttpClient::default()
        };
        let response = client.send(&request).await;
        assert!(response.is_ok(), "encoding {number}: {response:?}");
    }
}

#[tokio::test]
async fn a_device_with_only_cbc_ciphers_is_reached_and_still_verified() {
    let dir = certificates();
    let (_server, request) = cbc_server(dir.path(), "").await;
    for (trust, status) in [
        (TlsTrust::Authority(dir.path().join("own")), Some(200)),
        (TlsTrust::Authority(dir.path().join("ca")), None),
        (TlsTrust::Pin(format!("sha256//{}=", "A".repeat(43))), None),
        (TlsTrust::System, None),
    ] {
        let client = HttpClient {
            trust,
            ..HttpClient::default()
        };
        let response = client.send(&request).await;
        assert_eq!(
            response.as_ref().ok().map(|response| response.status),
            status,
            "{response:?}"
        );
    }
}

#[tokio::test]
async fn private_certificates_need_the_right_issuer_name_dates_purpose_and_key() {
    let dir = certificates();
    for (files, is_trusted) in [
        (["own", "own", "leaf.key"], true),
        (["ca", "ordinary", "leaf.key"], true),
        (["ca", "marked-as-ca", "leaf.key"], true),
        (["ca", "version-1", "leaf.key"], true),
        (["old-root", "ordinary", "leaf.key"], true),
        (["server", "server", "leaf.key"], true),
        (["server", "renewed", "leaf.key"], true),
        (["snakeoil", "ordinary", "leaf.key"], false),
        (["snakeoil", "version-1", "leaf.key"], false),
        (["snakeoil", "snakeoil-for-plug", "ca.key"], false),
        (["not-for-signing", "ordinary", "leaf.key"], false),
        (["ca", "own", "leaf.key"], false),
        (["ca", "other-name", "leaf.key"], false),
        (["ca", "other-common-name", "leaf.key"], false),
        (["ca", "for-clients", "leaf.key"], false),
        (["ca", "expired", "leaf.key"], false),
        (["forger", "version-1", "leaf.key"], false),
        (["constrained", "version-1", "leaf.key"], false),
        (["own", "own", "forger.key"], false),
    ] {
        let [authority, leaf, key] = files.map(|name| dir.path().join(name));
        for version in rustls::ALL_VERSIONS {
            match over_tls(&authority, &leaf, &key, version).await {
                Ok(_) => assert!(is_trusted, "{files:?}"),
                Err(error) => assert!(!is_trusted && error.needs_authority(), "{files:?}: {error}"),
            }
        }
    }
}

#[tokio::test]
async fn plain_http_sends_the_login_of_its_url_and_ignores_proxies() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move { echo(listener.accept().await?.0).await });

    let client =
        HttpClient::new(["http_proxy", "https_proxy"].map(|name| (name.into(), "[".into())));
    let mut request = HttpRequest::new(Method::POST, format!("http://me:p%77@localhost:{port}/"));
    request.body = Some(String::new());

    let head = client.send(&request).await.unwrap().body;
    assert!(head.contains("Authorization: Basic bWU6cHc=\r\n"), "{head}");
    assert!(head.contains("Content-Length: 0\r\n"), "{head}");
}

/// Accepts a connection, and sends `response` to its first request, whose head is returned.
async fn respond(listener: &TcpListener, response: &str) -> (BufReader<TcpStream>, String) {
    let mut stream = BufReader::new(listener.accept().await.unwrap().0);
    let mut head = String::new();
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    stream.write_all(response.as_bytes()).await.unwrap();
    (stream, head)
}

#[tokio::test]
async fn https_passes_through_a_proxy_that_alone_sees_its_login() {
    let dir = certificates();
    let [authority, leaf, key] = ["ca", "ordinary", "leaf.key"].map(|name| dir.path().join(name));
    let server = tls_server(&leaf, &key, &rustls::version::TLS13).await;

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy_url = format!("me:pw@{}", listener.local_addr().unwrap());
    let proxy = tokio::spawn(async move {
        let (mut client, head) = respond(&listener, "HTTP/1.1 200 OK\r\n\r\n").await;
        let mut server = TcpStream::connect(server).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        head
    });

    let client = HttpClient::new([
        ("https_proxy".into(), proxy_url.into()),
        ("SSL_CERT_FILE".into(), authority.into()),
    ]);
    let request = HttpRequest::new(Method::GET, "https://plug/state".to_owned());
    let at_server = client.send(&request).await.unwrap().body;
    assert!(at_server.starts_with("GET /state "), "{at_server}");
    assert!(!at_server.contains("Basic"), "{at_server}");

    let at_proxy = proxy.await.unwrap();
    assert!(at_proxy.starts_with("CONNECT plug:443 "), "{at_proxy}");
    assert!(at_proxy.contains(": Basic bWU6cHc=\r\n"), "{at_proxy}");
}

#[tokio::test]
async fn an_ntlm_challenge_is_answered() {
    const CHALLENGE: &str = "HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: NTLM\r\n\
        Connection: close\r\nContent-Length: 0\r\n\r\n";

    systole_lab::require_program("curl");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for _client in ["reqwest", "curl"] {
            respond(&listener, CHALLENGE).await;
        }
        echo(listener.accept().await?.0).await
    });

    let mut request = HttpRequest::new(Method::GET, url);
    request.login = Some(Login {
        user: "me".to_owned(),
        password: "pw".to_owned(),
    });
    let head = HttpClient::default().send(&request).await.unwrap().body;
    assert!(head.contains("Authorization: NTLM "), "{head}");
}

#[tokio::test]
async fn an_address_with_a_zone_is_reached() {
    systole_lab::require_program("curl");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move { echo(listener.accept().await?.0).await });

    let url = format!("http://[::ffff:127.0.0.1%25lo]:{port}/state");
    let client = HttpClient::new([("https_proxy".into(), "[".into())]);
    let response = client.send(&HttpRequest::new(Method::GET, url)).await;
    assert!(response.unwrap().body.starts_with("GET /state "));
}
