//! Tests the web server over real connections, with a mock daemon.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod alerts;
mod views;

use super::access::AccessPolicy;
use super::server::{WebServer, serve_on};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixListener;
use std::sync::{Arc, Mutex};
use systole_host::paths::Paths;
use systole_protocol::decision::{DecisionKind, DecisionRecord, GroupDecisions};
use systole_protocol::samples;
use systole_protocol::{
    ControlReply, ControlResponse, GroupCounters, NodeFindings, ProtectionLevel, ServiceFinding,
    ServiceState,
};
use systole_types::status::MaintenanceStatus;
use systole_types::{ClaimState, ClusterResponse, ClusterStatus, NodeName};

const KEY: &str = "IPaddr2::192.168.1.236/24/eth0:0";
const LOCAL: AccessPolicy = AccessPolicy::Local(Vec::new());
const TOKEN: &str = "0123456789abcdef";

/// A mock daemon with a configurable status, and a web server that queries it.
struct WebFixture {
    at: SocketAddr,
    status: Arc<Mutex<Option<ClusterStatus>>>,
    _dir: tempfile::TempDir,
}

fn start_server(access: AccessPolicy) -> WebFixture {
    let dir = tempfile::tempdir().unwrap();
    let control = UnixListener::bind(dir.path().join("control")).unwrap();
    let status = Arc::new(Mutex::new(Some(samples::status())));
    let says = Arc::clone(&status);
    std::thread::spawn(move || {
        for stream in control.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let mut line = String::new();
            stream.read_line(&mut line).unwrap();
            let Some(status) = says.lock().unwrap().clone() else {
                continue;
            };
            let mut line = serde_json::to_vec(&response_of(status)).unwrap();
            line.push(b'\n');
            let _ = stream.get_mut().write_all(&line);
        }
    });
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = listener.local_addr().unwrap();
    let paths = Paths {
        config_dir: None,
        state_dir: dir.path().into(),
        run_dir: dir.path().into(),
    };
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        listener.set_nonblocking(true).unwrap();
        runtime.block_on(async {
            serve_on(
                vec![tokio::net::TcpListener::from_std(listener).unwrap()],
                WebServer::new(access, paths, &[at]),
            )
            .await
        });
    });
    WebFixture {
        at,
        status,
        _dir: dir,
    }
}

fn response_of(status: ClusterStatus) -> ControlResponse {
    let mut record = DecisionRecord::new(
        DecisionKind::Taken,
        1_795_368_773_000,
        "beta is dead".into(),
    );
    record.from = Some(NodeName::new("beta").unwrap());
    let mut counters = GroupCounters::default();
    counters.count_takeover(&record, 0);
    let of = GroupDecisions {
        group: status.groups[0].group,
        records: vec![record],
        refused: Vec::new(),
        tally: counters,
    };
    let level = Some(ProtectionLevel {
        detail: None,
        number: 1,
        text: "Protection level 1 of 4".into(),
    });
    let blind = ServiceFinding {
        group: status.groups[0].group,
        service: "shop".into(),
        state: ServiceState::NotWatched,
    };
    let found = NodeFindings {
        findings: vec![systole_protocol::FindingDetail::Service(blind).into()],
    };
    let reply = ControlReply {
        age_ms: 0,
        answer: ClusterResponse::Status(Box::new(status)),
    };
    let version = Some(systole_protocol::VERSION.to_owned());
    ControlResponse {
        decisions: Some(vec![of]),
        level,
        version,
        found,
        ..ControlResponse::from_reply(reply)
    }
}

fn report_of(status: ClusterStatus) -> crate::commands::status::StatusReport {
    crate::commands::status::StatusReport::of(ControlResponse {
        found: Default::default(),
        ..response_of(status)
    })
    .unwrap()
}

impl WebFixture {
    fn send(&self, request: &str) -> BufReader<TcpStream> {
        let mut stream = TcpStream::connect(self.at).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        BufReader::new(stream)
    }

    /// Returns the response headers and body.
    fn get(&self, path: &str, more: &str) -> (String, String) {
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n{more}\r\n",
            self.at
        );
        let mut text = String::new();
        self.send(&request).read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), body.to_owned())
    }
}

#[test]
fn the_page_is_small_and_loads_nothing_from_elsewhere() {
    let fixture = start_server(LOCAL);
    let mut size = 0;
    for path in ["/", "/page.css", "/page.js"] {
        let (head, body) = fixture.get(path, "");
        assert!(
            head.starts_with("HTTP/1.1 200")
                && head.contains("content-security-policy: default-src 'none'"),
            "{head}"
        );
        let outside = body.replace("http://www.w3.org/2000/svg", "");
        assert!(
            !outside.contains("http://") && !outside.contains("https://"),
            "{path}"
        );
        size += body.len();
    }
    assert!(size < 60_000, "{size}");
}

#[test]
fn the_picture_is_that_of_status_with_the_last_events() {
    let fixture = start_server(LOCAL);
    let (head, body) = fixture.get("/status.json", "");
    assert!(head.contains("application/json"), "{head}");
    let snapshot: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(snapshot["verdict"], "fine");
    assert_eq!(snapshot["groups"][0]["owners"][0], "alpha");
    assert_eq!(snapshot["level"], 1);
    assert_eq!(snapshot["not_watched"][0], "shop");
    assert_eq!(snapshot["events"][0]["group"], KEY);
    assert_eq!(snapshot["events"][0]["why"], "beta is dead");
}

#[test]
fn a_change_comes_to_an_open_stream() {
    let fixture = start_server(LOCAL);
    let mut lines = fixture
        .send("GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .lines();
    let mut next = || loop {
        let line = lines.next().unwrap().unwrap();
        if let Some(data) = line.strip_prefix("data: ") {
            return serde_json::from_str::<serde_json::Value>(data).unwrap();
        }
    };
    assert_eq!(next()["verdict"], "fine");
    fixture.status.lock().unwrap().as_mut().unwrap().groups[0]
        .active_nodes
        .clear();
    assert_eq!(next()["verdict"], "down");
    *fixture.status.lock().unwrap() = None;
    assert_eq!(next()["verdict"], "no daemon");
}

#[test]
fn metrics_are_current_or_unavailable() {
    let fixture = start_server(LOCAL);
    let (_, metrics) = fixture.get("/metrics", "");
    for line in [
        &format!("systole_group_held{{group=\"{KEY}\"}} 1"),
        "systole_link_up{node=\"beta\",link=\"/dev/ttyS0\"} 1",
        "systole_protection_level 1",
        &format!("systole_service_not_watched{{group=\"{KEY}\",service=\"shop\"}} 1"),
        "systole_status 0",
        &format!("systole_takeovers_total{{group=\"{KEY}\",ground=\"release\"}} 1"),
    ] {
        assert!(
            metrics.lines().any(|have| have == line),
            "{line}\n{metrics}"
        );
    }
    assert!(
        !metrics.contains("\nsystole_maintenance_end_timestamp_seconds "),
        "{metrics}"
    );
    let maintenance = MaintenanceStatus {
        left_ms: 60_000,
        groups: vec![],
        why: "cable".into(),
        unaware: vec![],
    };
    fixture.status.lock().unwrap().as_mut().unwrap().maintenance = Some(maintenance);
    let asked_s = systole_sys::wait::wall_ms() / 1000;
    let (_, metrics) = fixture.get("/metrics", "");
    let end = metrics
        .lines()
        .find_map(|line| line.strip_prefix("systole_maintenance_end_timestamp_seconds "));
    let answered_s = systole_sys::wait::wall_ms().div_ceil(1000);
    assert!(
        (asked_s + 60..=answered_s + 60).contains(&end.unwrap().parse().unwrap()),
        "{metrics}"
    );
    *fixture.status.lock().unwrap() = None;
    let (head, why) = fixture.get("/metrics", "");
    assert!(
        head.starts_with("HTTP/1.1 503") && why.contains("closed the connection"),
        "{head}\n{why}"
    );
}

#[test]
fn a_load_balancer_learns_who_has_a_group() {
    let fixture = start_server(LOCAL);
    let asked = |path: &str| {
        fixture
            .get(path, "")
            .0
            .split(' ')
            .nth(1)
            .unwrap()
            .to_owned()
    };
    let group = format!(
        "/owner?group={}",
        KEY.replace(':', "%3A").replace('/', "%2F")
    );
    assert_eq!(
        [asked("/owner"), asked(&group), asked("/owner?group=other")],
        ["200", "200", "404"]
    );
    fixture.status.lock().unwrap().as_mut().unwrap().groups[0].here = ClaimState::Idle;
    assert_eq!([asked("/owner"), asked(&group)], ["503", "503"]);
}

#[test]
fn without_the_token_nothing_is_shown() {
    let fixture = start_server(AccessPolicy::Token(TOKEN.into()));
    let code = |path: &str, more: &str| {
        fixture
            .get(path, more)
            .0
            .split(' ')
            .nth(1)
            .unwrap()
            .to_owned()
    };
    assert_eq!(
        [code("/status.json", ""), code("/view.json", "")],
        ["403"; 2]
    );
    assert_eq!(code("/?token=0123456789abcdee", ""), "403");
    assert_eq!(
        code("/metrics", &format!("Authorization: Bearer {TOKEN}\r\n")),
        "200"
    );
    let (head, _) = fixture.get(&format!("/?token={TOKEN}"), "");
    assert!(
        head.starts_with("HTTP/1.1 303")
            && head.contains("location: ./\r\n")
            && head.contains("HttpOnly; SameSite=Lax"),
        "{head}"
    );
    assert_eq!(
        code("/", &format!("Cookie: other=1; systole={TOKEN}\r\n")),
        "200"
    );
    let asked = |word: &str| code(&format!("/owner?token={word}&group={KEY}"), "");
    assert_eq!([asked(TOKEN), asked("0123456789abcdee")], ["200", "403"]);
    fixture.status.lock().unwrap().as_mut().unwrap().groups[0].here = ClaimState::Idle;
    assert_eq!(
        asked(TOKEN),
        "503",
        "a load balancer takes a redirect for healthy"
    );
}

#[test]
fn unknown_host_and_post_are_rejected() {
    let fixture = start_server(AccessPolicy::Local(vec!["ha.example.org".into()]));
    let head = |request: &str| fixture.send(request).lines().next().unwrap().unwrap();
    assert!(head("GET / HTTP/1.1\r\nHost: rebound.example\r\n\r\n").contains("403"));
    assert!(head("GET / HTTP/1.1\r\nHost: LocalHost:6940\r\n\r\n").contains("200"));
    assert!(head("GET / HTTP/1.1\r\nHost: [::1]:6940\r\n\r\n").contains("200"));
    assert!(head("GET / HTTP/1.1\r\nHost: HA.example.org:443\r\n\r\n").contains("200"));
    assert!(head("POST / HTTP/1.1\r\nHost: localhost\r\n\r\n").contains("405"));
    assert!(head("nonsense\r\n\r\n").contains("400"));
}

#[test]
fn non_loopback_address_requires_a_token() {
    let outside = "192.0.2.1:6940".parse().unwrap();
    assert!(
        AccessPolicy::of(&[outside], None, &[])
            .unwrap_err()
            .to_string()
            .contains("--token-file")
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, good) in [
        ("0123456789abcdef\r\n", true),
        ("short", false),
        ("with a blank inside", false),
        ("", false),
    ] {
        std::fs::write(file.path(), text).unwrap();
        assert_eq!(
            AccessPolicy::of(&[outside], Some(file.path()), &[]).is_ok(),
            good,
            "{text:?}"
        );
    }
}
