//! Tests `route=` with the examples of docs/providers.md. The client is also the router, and the
//! witness's machine runs the name servers, HAProxy and the upstream BIRD.

mod benchmark;
mod cloudflare;
mod dns;
mod hetzner;
pub mod name_server;
mod polled;
mod script;
mod stand_in;
mod zone;

use crate::commands::documents::{blocks, document};
use crate::pair::{CLIENT, TIMEOUT, TestNode, TestPair};
use crate::witness::{THIRD, pair_and_third_host, wait_for_quorum_rule};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use systole_lab::NODE_ADDRESSES;

const FLOATING: &str = "203.0.113.10";
const DEADTIME: Duration = Duration::from_secs(6);

/// Returns the manual's block of this kind that contains `text`, with the lab's addresses.
fn example(kind: &str, text: &str) -> String {
    let all = blocks(&document("docs/providers.md"), kind);
    let block = all.iter().find(|block| block.contains(text)).unwrap();
    block
        .trim_end()
        .replace("198.51.100.1", NODE_ADDRESSES[0])
        .replace("203.0.113.2", NODE_ADDRESSES[1])
        .replace("ns.example.com", THIRD)
}

/// Returns a pair that is not started, and its running witness. `options` extend the manual's route.
fn routed_pair(route: &str, options: &str) -> (TestPair, TestNode) {
    let times = format!(
        "keepalive 200ms\ndeadtime {}\ninitdead 60\n",
        DEADTIME.as_secs()
    );
    let (mut pair, mut third) = pair_and_third_host(&times, &format!("#@ witness pi {THIRD}"));
    let group = example("haresources", &format!("route={route}"));
    pair.write("haresources", &format!("{group} {options}\n"), 0o644);
    pair.prober = Default::default();
    pair.client.run("sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0").unwrap();
    third.start();
    (pair, third)
}

fn shorten_timers(pair: &mut TestPair) {
    pair.set_timer("route-read", Duration::from_millis(250));
    pair.set_timer("route-probe", Duration::from_secs(1));
    pair.set_timer("route-repair", Duration::from_secs(1));
    pair.set_timer("route-forwarding", Duration::from_secs(1));
}

fn start(pair: &mut TestPair) {
    pair.alpha.start();
    pair.beta.start();
    wait_for_quorum_rule(pair, "majority");
    wait_until_fine(pair);
}

fn visit(pair: &mut TestPair, address: &str) {
    let address: IpAddr = address.parse().unwrap();
    pair.prober = pair
        .client
        .probe_every(address, Duration::from_millis(100))
        .unwrap();
}

#[track_caller]
fn wait_until_fine(pair: &TestPair) {
    wait_for_status(pair, 0, "Route:");
}

/// Waits until the status on both nodes has this exit code and text.
#[track_caller]
fn wait_for_status(pair: &TestPair, code: i32, text: &str) {
    for member in pair.both() {
        wait_for_shown(pair, member, text, |found, shown| {
            found == Some(code) && shown.contains(text)
        });
    }
}

/// Waits until the status on one node has this text.
#[track_caller]
fn wait_for_text(pair: &TestPair, member: &TestNode, text: &str) {
    wait_for_shown(pair, member, text, |_, shown| shown.contains(text));
}

#[track_caller]
fn wait_for_shown(
    pair: &TestPair,
    member: &TestNode,
    what: &str,
    is_wanted: impl Fn(Option<i32>, &str) -> bool,
) {
    let mut shown = String::new();
    let found = pair.until(what, |pair| {
        pair.idle(Duration::from_millis(200))?;
        let output = member.systole(&["status"]);
        shown = output.out.split_whitespace().collect::<Vec<_>>().join(" ");
        Ok(is_wanted(output.code(), &shown).then_some(()))
    });
    if let Err(error) = found {
        panic!("{error:#}\n{shown}");
    }
}

#[track_caller]
fn switch_over(pair: &TestPair, from: &TestNode) {
    if let Err(error) = from.systole(&["standby"]).ok("standby") {
        panic!("{error:#}\n{}", pair.logs());
    }
}

/// Asserts that a switchover fails for this cause.
#[track_caller]
fn assert_move_fails(from: &TestNode, cause: &str) {
    let output = from.systole(&["standby"]);
    let printed = format!("{}{}", output.out, output.err);
    assert!(
        output.code() != Some(0) && printed.contains(cause),
        "{printed}"
    );
}

#[track_caller]
fn assert_refused(from: &TestNode, cause: &str) {
    let before = web_server(from);
    assert_move_fails(from, cause);
    assert_eq!(web_server(from), before);
}

/// Returns the process ID of Apache, which must be running.
fn web_server(member: &TestNode) -> String {
    member.sh("cat /run/apache2/apache2.pid")
}

/// Returns a command that runs in the network of a process, without the host's proxies or credentials.
pub fn in_network(pid: u32) -> Command {
    let mut command = Command::new("/usr/bin/nsenter");
    command
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin")
        .env("HOME", "/nonexistent");
    command.args(["-t", &pid.to_string(), "-n"]);
    command
}

#[track_caller]
pub fn sh_in_network(pid: u32, script: &str) -> String {
    let output = in_network(pid)
        .args(["sh", "-ec", script])
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// A server that is killed when dropped.
pub struct Background(pub std::process::Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Serves a port in the client's network, with a thread for each connection, until `state` is dropped.
pub fn serve<T: Send + Sync + 'static>(
    pair: &TestPair,
    port: u16,
    state: &Arc<T>,
    handle: fn(&T, TcpStream) -> std::io::Result<()>,
) {
    let network = std::fs::File::open(format!("/proc/{}/ns/net", pair.client.pid())).unwrap();
    let state = Arc::downgrade(state);
    let (listening, is_listening) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        let listener = TcpListener::bind((CLIENT, port)).unwrap();
        listener.set_nonblocking(true).unwrap();
        listening.send(()).unwrap();
        while let Some(state) = state.upgrade() {
            match listener.accept() {
                Ok((stream, _)) => {
                    // A node may lose its power in the middle of a request.
                    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
                    std::thread::spawn(move || handle(&state, stream));
                }
                Err(_) => std::thread::sleep(Duration::from_millis(10)),
            }
        }
    });
    is_listening.recv().unwrap();
}
