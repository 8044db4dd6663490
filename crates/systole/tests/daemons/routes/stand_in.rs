//! A stand-in for the APIs of Hetzner Cloud and Cloudflare. It changes the router's table, or a real
//! name server. Each page of a list has one item.

mod cloudflare;

use super::{FLOATING, serve, sh_in_network};
use crate::pair::{CLIENT, TestPair};
use cloudflare::StandInZone;
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;
use systole_lab::NODE_ADDRESSES;

pub const TOKEN: &str = "s3cret0123456789012345678901234567890123456789012345678901234567";
pub const READ_ONLY_TOKEN: &str = "s3cret-for-reading";
pub const ALPHA: u64 = 42;
pub const BETA: u64 = 421;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApiFault {
    Down,
    Revoked,
    RateLimit,
    RefusesLists,
    Hangs,
    Empty,
    Malformed,
    EndlessPages,
    ActionFails,
}

#[derive(Default)]
pub struct ProviderState {
    router: u32,
    pub fault: Option<ApiFault>,
    /// The server that has the floating IP.
    pub server: Option<u64>,
    /// The server of an assignment that has not finished.
    pending: Option<u64>,
    powered_off: Option<u64>,
    /// The number of times that beta is still listed as locked.
    pub locked_listings: u32,
    /// An address must be unassigned before it can be assigned again.
    pub refuses_reassignment: bool,
    /// Beta has another ID than `BETA`.
    pub is_beta_recreated: bool,
    pub zone: StandInZone,
    pub requests: usize,
    /// The arrival of each request to assign.
    pub assignments: Vec<Instant>,
}

pub struct StandIn(Arc<Mutex<ProviderState>>);

struct ApiRequest {
    method: String,
    path: String,
    query: String,
    token: String,
    body: Value,
}

impl ApiRequest {
    fn read(stream: &TcpStream) -> Option<ApiRequest> {
        let mut reader = BufReader::new(stream);
        let head: Vec<String> = (&mut reader)
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty())
            .collect();
        let header = |start: &str| head.iter().find_map(|line| line.strip_prefix(start));
        let length = header("Content-Length: ").map_or(0, |text| text.parse().unwrap());
        let body = serde_json::from_reader(reader.take(length)).ok();

        let mut words = head.first()?.split(' ');
        let (method, target) = words.next().zip(words.next())?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        Some(ApiRequest {
            method: method.into(),
            path: path.into(),
            query: query.into(),
            token: header("Authorization: Bearer ")?.into(),
            body: header("Content-Type: application/json")
                .and(body)
                .unwrap_or_default(),
        })
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.query
            .split('&')
            .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    fn page(&self) -> usize {
        self.parameter("page")
            .map_or(1, |page| page.parse().unwrap())
    }

    fn error(&self, status: u16, code: &str, message: &str) -> (u16, Value) {
        if self.path.starts_with("/client/") {
            return (
                status,
                json!({"success": false, "result": null, "errors": [{"code": 10000, "message": message}]}),
            );
        }
        (status, json!({"error": {"code": code, "message": message}}))
    }
}

impl StandIn {
    pub fn open(pair: &TestPair) -> StandIn {
        let state = Arc::new(Mutex::new(ProviderState {
            router: pair.client.pid(),
            ..ProviderState::default()
        }));
        serve(pair, 80, &state, respond);
        StandIn(state)
    }

    pub fn url(path: &str) -> String {
        format!("http://{CLIENT}{path}")
    }

    pub fn state(&self) -> MutexGuard<'_, ProviderState> {
        self.0.lock().unwrap()
    }
}

fn respond(state: &Mutex<ProviderState>, mut stream: TcpStream) -> io::Result<()> {
    let request = ApiRequest::read(&stream).ok_or(io::ErrorKind::InvalidData)?;
    let mut state = state.lock().unwrap();
    state.requests += 1;
    let fault = state.fault;
    let (status, answer) = state.answer(&request);
    drop(state);

    let body = match fault {
        Some(ApiFault::Hangs) => return stream.read_to_end(&mut Vec::new()).map(drop),
        Some(ApiFault::Empty) => String::new(),
        Some(ApiFault::Malformed) => "<h1>Back soon</h1>".to_owned(),
        _ => answer.to_string(),
    };
    let retry = if status == 429 {
        "Retry-After: 2\r\n"
    } else {
        ""
    };
    let head = format!(
        "Content-Type: application/json\r\nContent-Length: {}\r\nRateLimit-Limit: 3600\r\n{retry}",
        body.len()
    );
    stream.write_all(format!("HTTP/1.0 {status} \r\n{head}\r\n{body}").as_bytes())
}

fn address_of(server: u64) -> &'static str {
    NODE_ADDRESSES[usize::from(server != ALPHA)]
}

impl ProviderState {
    pub fn assign(&mut self, server: u64) {
        sh_in_network(
            self.router,
            &format!("ip route replace {FLOATING} via {}", address_of(server)),
        );
        self.server = Some(server);
    }

    fn answer(&mut self, request: &ApiRequest) -> (u16, Value) {
        let is_valid = [TOKEN, READ_ONLY_TOKEN].contains(&request.token.as_str());
        match self.fault {
            Some(ApiFault::Down) => request.error(503, "unavailable", "down for maintenance"),
            Some(ApiFault::RateLimit) => request.error(429, "rate_limit_exceeded", "limit reached"),
            Some(ApiFault::RefusesLists) if request.parameter("page").is_some() => {
                request.error(503, "unavailable", "no lists today")
            }
            fault if fault == Some(ApiFault::Revoked) || !is_valid => request.error(
                401,
                "unauthorized",
                &format!("unable to authenticate {}", request.token),
            ),
            _ if request.token != TOKEN && request.method != "GET" => {
                request.error(403, "token_readonly", "the token is read-only")
            }
            _ => self
                .hetzner(request)
                .or_else(|| self.zone.answer(request, self.router))
                .unwrap_or_else(|| request.error(404, "not_found", "not found")),
        }
    }

    fn hetzner(&mut self, request: &ApiRequest) -> Option<(u16, Value)> {
        let location = json!({"id": 1, "name": "fsn1", "network_zone": "eu-central"});
        let floating = json!({"id": 4711, "ip": FLOATING, "type": "ipv4", "server": self.server, "blocked": false, "labels": {"site": "shop"}, "home_location": location});
        let ids = [ALPHA, BETA + u64::from(self.is_beta_recreated)];
        let is_locked = |id| id == BETA && self.locked_listings > 0;
        let server = |id| {
            let status = if self.powered_off == Some(id) {
                "off"
            } else {
                "running"
            };
            json!({"id": id, "status": status, "locked": is_locked(id), "public_net": {"ipv4": {"ip": address_of(id), "blocked": false}, "ipv6": null}, "location": location, "datacenter": {"location": location}})
        };
        let list = |name: &str, all: &[Value]| {
            let page = request.page();
            let has_more = page < all.len() || self.fault == Some(ApiFault::EndlessPages);
            json!({name: Vec::from_iter(all.get(page - 1)), "meta": {"pagination": {"page": page, "next_page": has_more.then_some(page + 1)}}})
        };
        let accepted = (
            201,
            json!({"action": {"id": 7, "status": "running", "progress": 0, "error": null}}),
        );

        let path: Vec<&str> = request.path.strip_prefix("/v1/")?.split('/').collect();
        Some(match (request.method.as_str(), &path[..]) {
            ("GET", ["servers"]) => {
                let servers = list("servers", &ids.map(server));
                if servers["servers"][0]["locked"] == true {
                    self.locked_listings -= 1;
                }
                (200, servers)
            }
            ("GET", ["servers", id]) => (200, json!({"server": server(id.parse().ok()?)})),
            ("GET", ["floating_ips"]) => (200, list("floating_ips", &[floating])),
            ("GET", ["floating_ips", "4711"]) => (200, json!({"floating_ip": floating})),
            ("PUT", ["floating_ips", "4711"]) if request.body["labels"] == floating["labels"] => {
                (200, json!({"floating_ip": floating}))
            }
            ("POST", ["floating_ips", "4711", "actions", "assign"]) => {
                let target = request.body["server"].as_u64()?;
                if !ids.contains(&target) {
                    return Some(request.error(404, "not_found", "server not found"));
                }
                if is_locked(target) {
                    return Some(request.error(423, "locked", "the server is locked"));
                }
                if self.refuses_reassignment && self.server.is_some() {
                    return Some(request.error(422, "floating_ip_assigned", "already assigned"));
                }
                self.pending = Some(target);
                self.assignments.push(Instant::now());
                accepted
            }
            ("POST", ["floating_ips", "4711", "actions", "unassign"]) => {
                self.server = None;
                accepted
            }
            ("POST", ["servers", id, "actions", "poweroff"]) => {
                self.powered_off = id.parse().ok();
                accepted
            }
            ("GET", ["actions", "7"]) => (200, json!({"action": self.finish_action()})),
            ("GET", ["actions"]) => (200, json!({"actions": [self.finish_action()]})),
            _ => return None,
        })
    }

    fn finish_action(&mut self) -> Value {
        let pending = self.pending.take();
        if self.fault == Some(ApiFault::ActionFails) {
            return json!({"id": 7, "status": "error", "error": {"code": "action_failed", "message": "the host is full"}});
        }
        if let Some(server) = pending {
            self.assign(server);
        }
        json!({"id": 7, "status": "success", "progress": 100, "error": null})
    }
}
