//! Tests of leader checks by HTTP and by program.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;
use crate::testing::{ScriptedAgents, VirtualTime, in_private_network, ip, veth_pair, write_script};
use std::net::Ipv4Addr;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::sync::mpsc::unbounded_channel;

fn url(port: u16) -> CheckUrl {
    CheckUrl { host: "127.0.0.1".into(), port, path: "/primary".into() }
}

/// Answers one request with `with`, and returns the request.
async fn serve(listener: &TcpListener, with: &str) -> String {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut asked = Vec::new();
    while !asked.ends_with(b"\r\n\r\n") {
        asked.push(stream.read_u8().await.unwrap());
    }
    stream.write_all(with.as_bytes()).await.unwrap();
    String::from_utf8(asked).unwrap()
}

#[tokio::test]
async fn only_http_200_means_leader_and_no_response_is_unclear() {
    let _time = VirtualTime::stopped();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    for (with, lead, detail) in [
        ("HTTP/1.0 200 OK\r\n\r\n{}", LeaderState::Here, "PAGE answers 200 OK"),
        (
            "HTTP/1.1 503 Service Unavailable\r\n",
            LeaderState::NotHere,
            "PAGE answers 503 Service Unavailable, expected 200",
        ),
        ("HTTP/1.1 404\r\n\r\n", LeaderState::NotHere, "PAGE answers 404, expected 200"),
        ("hello\r\n", LeaderState::Unclear, "PAGE did not send an HTTP response"),
    ] {
        let page_url = url(port);
        let (found, asked) = tokio::join!(page(&page_url), serve(&listener, with));
        assert!(asked.starts_with("GET /primary HTTP/1.0\r\n"), "{asked}");
        assert_eq!((found.0, &*found.1.replace(&format!("http://{page_url}"), "PAGE")), (lead, detail));
    }
    // Closing is not enough: a process that another test is spawning may hold a copy of the socket.
    rustix::net::shutdown(&listener, rustix::net::Shutdown::Both).unwrap();
    let (lead, detail) = page(&url(port)).await;
    assert!(lead == LeaderState::Unclear && detail.contains("refused"), "{detail}");
}

#[test]
fn this_node_is_found_where_its_page_has_the_address_of_the_machine_alone() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::stopped();
        ip("addr add 10.9.0.77/24 dev left");
        let listener = TcpListener::bind("10.9.0.77:8008").await.unwrap();
        let page_url = url(8008);
        let (found, _) = tokio::join!(page(&page_url), serve(&listener, "HTTP/1.0 200 OK\r\n\r\n"));
        assert_eq!(found, (LeaderState::Here, "http://127.0.0.1:8008/primary answers 200 OK".into()));
    });
}

#[tokio::test]
async fn exit_code_decides_and_changes_are_reported() {
    let _time = VirtualTime::stopped();
    let agents = ScriptedAgents::new();
    let path = agents.path("leads");
    write_script(&path, &format!("#!/bin/sh\nread code <{}\nexit $code\n", agents.path("code").display()));
    let (sender, mut reports) = unbounded_channel();
    std::fs::write(agents.path("code"), "0\n").unwrap();
    let group = GroupId::of_key("x");
    let task = tokio::spawn(follow(group, CheckSpec::Cmd(path.clone()), sender));
    for (next, lead, code) in
        [("1\n", LeaderState::Here, 0), ("2\n", LeaderState::NotHere, 1), ("0\n", LeaderState::Unclear, 2)]
    {
        let detail = format!("{} ended with exit code {code}", path.display());
        assert_eq!(reports.recv().await, Some(TaskReport::Input(Input::LeaderChecked { group, lead, said: detail })));
        std::fs::write(agents.path("code"), next).unwrap();
        // Timers are rounded up to a millisecond.
        tokio::time::advance(PERIOD + Duration::from_millis(1)).await;
    }
    task.abort();
}
