//! Routes by DNS, with a client behind a caching resolver.

use super::name_server::{
    PRIMARY_PORT, Primary, dig, key_file, nsupdate, start_name_servers, use_resolver,
};
use super::*;
use crate::pair::write;
use std::io::{self, Read, Write};
use std::sync::Mutex;
use std::time::Instant;

const UPDATE: u8 = 5;
const NXRRSET: u8 = 8;

/// A path to the primary that can hold back a claim.
#[derive(Default)]
struct SlowPath {
    holds_claims_of: Option<IpAddr>,
    held: Option<Vec<u8>>,
}

/// Reads a DNS message, including its two bytes of length.
fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; 2];
    stream.read_exact(&mut message)?;
    message.resize(
        2 + usize::from(u16::from_be_bytes([message[0], message[1]])),
        0,
    );
    stream.read_exact(&mut message[2..])?;
    Ok(message)
}

fn relay(path: &Mutex<SlowPath>, mut node: TcpStream) -> io::Result<()> {
    let mut primary = TcpStream::connect((THIRD, PRIMARY_PORT))?;
    loop {
        let message = read_message(&mut node)?;
        let has_prerequisite = message[4] >> 3 == UPDATE && message[9] > 0;
        if has_prerequisite && path.lock().unwrap().holds_claims_of == Some(node.peer_addr()?.ip())
        {
            path.lock().unwrap().held = Some(message);
            return Ok(());
        }
        primary.write_all(&message)?;
        node.write_all(&read_message(&mut primary)?)?;
    }
}

pub fn wait_for_page(pair: &TestPair, visitor: &TestNode, family: &str, node: &str) {
    pair.wait(&format!("a page of {node} by name, with {family}"), |_| {
        Ok(visitor
            .node
            .sh(&format!("curl -s -m 5 {family} http://www.example.com/"))?
            .out
            .contains(node))
    });
}

/// Switches over while clients keep requesting the old node's addresses.
fn switch_over_without_loss(pair: &TestPair, from: &TestNode, addresses: &[&str], to: &TestNode) {
    let began = Instant::now();
    let probe = |address: &&str| {
        pair.client
            .probe_with_timeout(
                address.parse::<IpAddr>().unwrap(),
                Duration::from_millis(100),
                TIMEOUT,
            )
            .unwrap()
    };
    let probers: Vec<_> = addresses.iter().map(probe).collect();
    let served_by = |node: &TestNode, count| {
        probers
            .iter()
            .all(|prober| prober.query(|seen| seen.steady(began, node.name(), count)))
    };
    pair.wait("pages before the move", |_| Ok(served_by(from, 2)));

    switch_over(pair, from);
    pair.wait("forwarded pages", |_| Ok(served_by(to, 30)));
    for prober in &probers {
        assert_eq!(
            prober.query(|seen| seen.failed(began, Instant::now())),
            0,
            "{}",
            pair.logs()
        );
    }
}

fn dual_stack_pair() -> (TestPair, TestNode) {
    let (mut pair, third) = routed_pair("rfc2136", "");
    let group = example("haresources", "rfc2136").replace(THIRD, CLIENT);
    pair.write(
        "haresources",
        &format!("{group},alpha:fd00::1,beta:fd00::2 ttl=2s\n"),
        0o644,
    );
    pair.write("dns.key", &key_file(), 0o600);
    pair.client
        .run("ip address add fd00::100/64 dev eth0 nodad")
        .unwrap();
    for (member, number) in [&pair.alpha, &pair.beta, &third].into_iter().zip(1..) {
        member.sh(&format!("ip address add fd00::{number}/64 dev eth0 nodad"));
        member.sh(
            "cd /proc/sys/net/ipv6/conf; [ -e eth0/force_forwarding ] || echo 1 >all/forwarding",
        );
        member.sh("echo 0 >/proc/sys/net/ipv4/ip_forward");
        use_resolver(&member.node);
    }
    shorten_timers(&mut pair);
    (pair, third)
}

fn name_follows_the_group(primary: Primary) {
    let (mut pair, third) = dual_stack_pair();
    let _servers = start_name_servers(&third.node, primary, "www");
    let path = Arc::<Mutex<SlowPath>>::default();
    serve(&pair, 53, &path, relay);
    start(&mut pair);
    wait_for_status(&pair, 0, "the TTL adds up to 2 s");
    wait_for_page(&pair, &third, "-4", "alpha");

    let serial = dig(&third.node, PRIMARY_PORT, "example.com SOA");
    write(&pair.beta.node, "dns.key", "hmac-sha256:ha:d3Jvbmc=", 0o600);
    wait_for_status(&pair, 1, "NOTAUTH");
    assert_refused(&pair.alpha, "NOTAUTH");
    pair.write("dns.key", &key_file(), 0o600);
    wait_until_fine(&pair);
    assert_eq!(dig(&third.node, PRIMARY_PORT, "example.com SOA"), serial);

    switch_over_without_loss(
        &pair,
        &pair.alpha,
        &[NODE_ADDRESSES[0], "fd00::1"],
        &pair.beta,
    );
    assert_eq!(
        dig(&third.node, PRIMARY_PORT, "www.example.com AAAA"),
        "fd00::2"
    );

    // The next daemon must end the forwarding that this one began.
    pair.alpha.stop();
    pair.alpha.start();
    wait_for_quorum_rule(&pair, "majority");
    wait_until_fine(&pair);
    switch_over_without_loss(&pair, &pair.beta, &NODE_ADDRESSES, &pair.alpha);
    // A trial of the forwarding has rules for a moment.
    pair.wait("the forwarding to end", |pair| {
        let left = pair
            .alpha
            .sh("nft list tables; cat /proc/sys/net/ipv4/conf/eth0/forwarding");
        Ok(left.trim() == "0")
    });

    // The records already point to beta when it takes over, and alpha's repair is still under way.
    path.lock().unwrap().holds_claims_of = NODE_ADDRESSES[0].parse().ok();
    let to_beta = "del www.example.com A\ndel www.example.com AAAA\n\
        add www.example.com 2 A 192.168.1.2\nadd www.example.com 2 AAAA fd00::2";
    nsupdate(pair.client.pid(), to_beta);
    pair.wait("alpha's claim", |_| Ok(path.lock().unwrap().held.is_some()));
    let counter = || dig(&third.node, PRIMARY_PORT, "_systole.www.example.com TXT");
    let before = counter();
    pair.alpha.power_cut();
    pair.wait("beta's claim", |_| Ok(counter() != before));

    let late = path.lock().unwrap().held.take().unwrap();
    assert_eq!(response_code(&third, &late), NXRRSET);
    wait_for_page(&pair, &third, "-4", "beta");
    wait_for_page(&pair, &third, "-6", "beta");
}

/// Delivers a message to the primary.
fn response_code(third: &TestNode, message: &[u8]) -> u8 {
    std::fs::write(third.node.disk("/var/late"), message).unwrap();
    let byte = third.sh(&format!("bash -c 'exec 3<>/dev/tcp/{THIRD}/{PRIMARY_PORT}; cat /var/late >&3; head -c6 <&3 | od -An -tu1 -j5'"));
    byte.trim().parse::<u8>().unwrap() & 0x0f
}

#[test]
fn name_follows_the_group_with_bind() {
    name_follows_the_group(Primary::Bind);
}

#[test]
fn name_follows_the_group_with_knot() {
    name_follows_the_group(Primary::Knot);
}

#[test]
fn firewalls_refuse_a_switchover_and_a_returning_node_forwards() {
    let (mut pair, third) = routed_pair("rfc2136", "");
    let group =
        example("haresources", "rfc2136").replace(THIRD, &format!("{THIRD}:{PRIMARY_PORT}"));
    pair.write("haresources", &format!("{group} ttl=300s\n"), 0o644);
    pair.write("dns.key", &key_file(), 0o600);
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");
    shorten_timers(&mut pair);
    start(&mut pair);

    let firewall = |member: &TestNode, hook: &str, rule: &str| {
        member.sh(&format!("nft 'table inet wall {{ chain rules {{ type filter hook {hook} priority 0; {rule}; }}; }}'"));
    };
    firewall(&pair.beta, "input", "tcp dport 80 drop");
    wait_for_status(&pair, 1, "beta does not answer at");
    assert_refused(&pair.alpha, "beta does not answer at");
    pair.beta.sh("nft flush ruleset");

    firewall(&pair.alpha, "forward", "policy drop");
    assert_refused(&pair.alpha, "the firewall drops forwarded packets");
    pair.alpha
        .sh("nft add rule inet wall rules ct status dnat accept");
    switch_over_without_loss(&pair, &pair.alpha, &NODE_ADDRESSES[..1], &pair.beta);

    pair.alpha.sh("nft flush ruleset");
    visit(&mut pair, NODE_ADDRESSES[0]);
    pair.wait_for_response("beta", Instant::now());
    wait_until_fine(&pair);

    // beta loses the group without a switchover, and its clients still come to it afterwards.
    firewall(&pair.beta, "output", "meta l4proto udp drop");
    pair.wait_for_response("alpha", Instant::now());
    pair.beta.sh("nft delete table inet wall");
    visit(&mut pair, NODE_ADDRESSES[1]);
    pair.wait_for_response("alpha", Instant::now());
}

#[test]
fn forwarding_is_tried_in_each_family() {
    let (mut pair, third) = dual_stack_pair();
    pair.set_timer("route-trial", Duration::from_secs(1));
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");
    let path = Arc::<Mutex<SlowPath>>::default();
    serve(&pair, 53, &path, relay);
    start(&mut pair);

    // No policy shows that these rules drop anything.
    for (family, advice) in [("ip6", "with: ip6tables -I"), ("ip", "with: iptables -I")] {
        let chain = "chain rules { type filter hook forward priority 0; tcp dport 80 drop; }";
        pair.alpha
            .sh(&format!("nft 'table {family} wall {{ {chain}; }}'"));
        wait_for_text(&pair, &pair.alpha, advice);
        assert_refused(&pair.alpha, advice);
        pair.alpha.sh(&format!(
            "nft insert rule {family} wall rules ct status dnat accept"
        ));
    }

    wait_until_fine(&pair);
    let addresses = [NODE_ADDRESSES[0], "fd00::1"];
    switch_over_without_loss(&pair, &pair.alpha, &addresses, &pair.beta);
}

#[test]
fn node_that_has_lost_the_group_forwards_before_its_stop_has_ended() {
    const SLOW_TO_STOP: &str = "#!/bin/sh
        case $1 in
        start) touch /run/slow ;;
        stop) while [ -e /run/hold ]; do sleep 0.1; done; rm -f /run/slow ;;
        status) [ -e /run/slow ] && echo running || { echo stopped; exit 3; } ;;
        esac";
    let (mut pair, third) = routed_pair("rfc2136", "");
    let group = example("haresources", "rfc2136")
        .replace(THIRD, &format!("{THIRD}:{PRIMARY_PORT}"))
        .replace("alpha apache2", "alpha slow apache2");
    pair.write(
        "haresources",
        &format!("{group}\n#@ slow: stop=600s\n"),
        0o644,
    );
    pair.write("resource.d/slow", SLOW_TO_STOP, 0o755);
    pair.write("dns.key", &key_file(), 0o600);
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");
    shorten_timers(&mut pair);
    // The end of the partition must cause a report.
    pair.set_timer("route-report", Duration::from_secs(3600));
    start(&mut pair);

    pair.alpha.sh("touch /run/hold
        nft 'table ip wall { chain output { type filter hook output priority 0; meta l4proto udp drop; }; }'
        nft 'table ip wall { chain input { type filter hook input priority 0; meta l4proto udp drop; }; }'");
    visit(&mut pair, NODE_ADDRESSES[1]);
    pair.wait_for_response("beta", Instant::now());
    pair.wait("beta's claim", |_| {
        Ok(dig(&third.node, PRIMARY_PORT, "www.example.com") == NODE_ADDRESSES[1])
    });
    pair.alpha.sh("nft delete table ip wall");
    visit(&mut pair, NODE_ADDRESSES[0]);
    pair.wait_for_response("beta", Instant::now());
    pair.alpha.sh("test -e /run/slow && rm /run/hold");
}
