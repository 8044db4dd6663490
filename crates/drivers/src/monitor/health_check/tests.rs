//! Tests of health checks against real listeners.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;
use std::net::Ipv4Addr;
use tokio::net::{TcpListener, TcpSocket};

const LIMIT: Duration = Duration::from_secs(20);

fn page(listener: &TcpListener, expect: Option<ExpectedResponse>) -> ServiceHealthCheck {
    let at = listener.local_addr().unwrap();
    let url = CheckUrl { host: at.ip().to_string(), port: at.port(), path: "/".to_owned() };
    ServiceHealthCheck::Page { url, expect }
}

async fn answered(with: &str, expect: Option<ExpectedResponse>) -> Result<(), String> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let page = page(&listener, expect);
    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        // Read the whole request, because closing a socket with unread data sends a reset.
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(with.as_bytes()).await.unwrap();
    };
    let process_lock = ProcessLock::default();
    let (answer, ()) = tokio::join!(page.run(LIMIT, &process_lock), serve);
    answer.map_err(|why| why.to_string().replace(&page.to_string(), "PAGE"))
}

#[tokio::test]
async fn configured_url_passes_below_status_500() {
    for good in ["HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.0 404 Not Found\r\n", "HTTP/1.1 301 Moved", "HTTP/1.1 401 \n"] {
        assert_eq!(answered(good, None).await, Ok(()), "{good}");
    }
    let failed = "HTTP/1.1 500 Internal Server Error\r\n\r\n";
    assert_eq!(answered(failed, None).await, Err("PAGE answers 500 Internal Server Error".to_owned()));
    assert_eq!(answered("HTTP/1.1 503\r\n", None).await, Err("PAGE answers 503".to_owned()));
    assert_eq!(answered("SSH-2.0-x\r\n", None).await, Err("PAGE did not send an HTTP response".to_owned()));
    assert_eq!(answered(&"x".repeat(5000), None).await, Err("PAGE did not send an HTTP response".to_owned()));
}

#[tokio::test]
async fn an_ipv6_address_is_named_as_a_strict_server_wants_it() {
    let listener = TcpListener::bind("[::1]:0").await.unwrap();
    let page = page(&listener, None);
    let asked = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut text = String::new();
        stream.take(40).read_to_string(&mut text).await.unwrap();
        text
    };
    let process_lock = ProcessLock::default();
    let (_, text) = tokio::join!(page.run(LIMIT, &process_lock), asked);
    assert!(text.contains("\r\nHost: [::1]\r\n"), "{text}");
}

#[tokio::test]
async fn response_must_match_the_expectation() {
    let page = "HTTP/1.1 200 OK\r\n\r\n<h1>all is well</h1>";
    assert_eq!(answered(page, Some(ExpectedResponse::Status(200))).await, Ok(()));
    assert_eq!(
        answered(page, Some(ExpectedResponse::Status(204))).await,
        Err("PAGE answers 200 OK, expected 204".to_owned())
    );
    assert_eq!(answered("HTTP/1.1 503 x\r\n", Some(ExpectedResponse::Status(503))).await, Ok(()));
    assert_eq!(answered(page, Some(ExpectedResponse::Text("well".into()))).await, Ok(()));
    assert_eq!(
        answered(page, Some(ExpectedResponse::Text("ill".into()))).await,
        Err("the response from PAGE does not contain \"ill\"".to_owned())
    );
}

#[tokio::test]
async fn port_check_passes_only_with_a_listener() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let check = ServiceHealthCheck::Port { host: "127.0.0.1".into(), port };
    let process_lock = ProcessLock::default();
    check.run(LIMIT, &process_lock).await.unwrap();
    // Reserve the port, so that no other test listens on it.
    let silent = TcpSocket::new_v4().unwrap();
    silent.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let check = ServiceHealthCheck::Port { host: "127.0.0.1".into(), port: silent.local_addr().unwrap().port() };
    assert!(check.run(LIMIT, &process_lock).await.unwrap_err().to_string().contains("refused"));
}

#[tokio::test]
async fn tls_is_told_from_anything_else() {
    for (first, wanted) in [(&[22_u8, 3, 3][..], true), (&[21, 3, 1], true), (b"HTTP", false)] {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let check = ServiceHealthCheck::Tls { url: CheckUrl { host: "127.0.0.1".into(), port, path: "/".into() } };
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut hello = [0; CLIENT_HELLO.len()];
            stream.read_exact(&mut hello).await.unwrap();
            stream.write_all(first).await.unwrap();
        };
        let process_lock = ProcessLock::default();
        let (answer, ()) = tokio::join!(check.run(LIMIT, &process_lock), serve);
        assert_eq!(answer.is_ok(), wanted, "{answer:?}");
    }
    // The length fields must match the size of the ClientHello.
    assert_eq!(usize::from(CLIENT_HELLO[4]), CLIENT_HELLO.len() - 5);
    assert_eq!(usize::from(CLIENT_HELLO[8]), CLIENT_HELLO.len() - 9);
}

#[tokio::test]
async fn processes_and_programs() {
    let process_lock = ProcessLock::default();
    let ask =
        async |check: ServiceHealthCheck| check.run(LIMIT, &process_lock).await.map_err(|error| error.to_string());
    let own = std::env::current_exe().unwrap().display().to_string();
    assert_eq!(ask(ServiceHealthCheck::Process { name: own }).await, Ok(()));
    let none = ServiceHealthCheck::Process { name: "/no/such/program".into() };
    assert_eq!(ask(none).await, Err("the process /no/such/program is not running".to_owned()));
    assert_eq!(ask(ServiceHealthCheck::Program { path: "/bin/true".into() }).await, Ok(()));
    let failed = ask(ServiceHealthCheck::Program { path: "/bin/false".into() }).await.unwrap_err();
    assert!(failed.starts_with("/bin/false failed with "), "{failed}");
    assert!(
        ask(ServiceHealthCheck::Program { path: "/no/such".into() }).await.unwrap_err().contains("cannot run /no/such")
    );
}
