//! Ping nodes and who serves, with real daemons on two machines of the lab: a difference that lasts hands over, what both
//! lose moves nothing. In virtual time: crates/core/src/cluster/tests/reach.rs.
use crate::pair::{HARESOURCES, Member, Pair, pair, pair_with};
use std::time::{Duration, Instant};

const WITH_PING: &str = "keepalive 200ms\nwarntime 1\ndeadtime 2\ninitdead 4\nudpport 694\nbcast eth0\nserial /dev/ttyS0\n\
                         auto_failback on\nping 192.168.1.100\ndeadping 2\nnode alpha beta\n";
const DEAF: &str = "nft 'add table ip noping; add chain ip noping in { type filter hook input priority 0; }; \
                    add rule ip noping in icmp type echo-reply drop'";

fn watched() -> Pair {
    pair_with(WITH_PING)
}

fn reaches(member: &Member) -> bool {
    member.status().pings.first().is_some_and(|ping| ping.alive)
}

fn lose(member: &Member, lost: bool) {
    let command = if lost { DEAF } else { "nft delete table ip noping" };
    let done = member.node.sh(command).unwrap();
    assert_eq!(done.code(), Some(0), "{}", done.err);
}

#[test]
fn who_reaches_more_ping_nodes_for_long_enough_serves() {
    let mut pair = watched();
    pair.up();
    pair.wait("both to reach it", |pair| Ok(reaches(&pair.alpha) && reaches(&pair.beta)));
    let from = Instant::now();
    lose(&pair.alpha, true);
    pair.wait("beta to hold it", |pair| Ok(pair.holders.now()? == ["beta"]));
    assert!(from.elapsed() >= Duration::from_secs(2), "deadping was not over");
    pair.settled("beta");
    assert!(pair.beta.why().contains("which reaches fewer ping nodes"), "{}", pair.beta.why());
    assert!(pair.alpha.said().contains("ping node(s) answer this node"), "{}", pair.alpha.said());
    let away = Instant::now();
    while away.elapsed() < Duration::from_secs(8) {
        pair.settled("beta");
    }
    // Reached again, its home gets it back, and it stays there.
    lose(&pair.alpha, false);
    pair.wait("alpha to hold it", |pair| Ok(pair.holders.now()? == ["alpha"]));
    pair.settled("alpha");
    pair.never_two(from);
}

#[test]
fn what_both_lose_moves_nothing() {
    let mut pair = watched();
    pair.up();
    pair.wait("both to reach it", |pair| Ok(reaches(&pair.alpha) && reaches(&pair.beta)));
    let from = Instant::now();
    lose(&pair.alpha, true);
    lose(&pair.beta, true);
    pair.wait("nobody to reach it", |pair| Ok(!reaches(&pair.alpha) && !reaches(&pair.beta)));
    let lost = Instant::now();
    while lost.elapsed() < Duration::from_secs(6) {
        pair.settled("alpha");
    }
    lose(&pair.beta, false);
    lose(&pair.alpha, false);
    pair.wait("both to reach it", |pair| Ok(reaches(&pair.alpha) && reaches(&pair.beta)));
    pair.settled("alpha");
    pair.undisturbed("alpha", from);
}

fn unanswered(member: &Member) -> bool {
    member.status().rivals.iter().any(|rival| rival.unanswered)
}

#[test]
fn an_address_that_a_host_does_not_know_is_named_and_the_gateway_is_asked_for_it() {
    let mut pair = pair("on", HARESOURCES);
    pair.write("ha.cf", &WITH_PING.replace("ping 192.168.1.100", "#@ ping gateway"), 0o644);
    pair.up();
    pair.wait("both to reach the gateway", |pair| Ok(reaches(&pair.alpha) && reaches(&pair.beta)));
    let from = Instant::now();
    // A table that no announcement changes.
    pair.client.run("ip neigh replace 192.168.1.236 lladdr 02:00:00:00:00:99 dev eth0 nud permanent").unwrap();
    pair.wait("alpha to say that its address is not answered", |pair| Ok(unanswered(&pair.alpha)));
    let troubles = pair.alpha.shown()["troubles"].to_string();
    assert!(troubles.contains("192.168.1.100 answers this node, but not 192.168.1.236"), "{troubles}");
    pair.client.run("ip neigh delete 192.168.1.236 dev eth0").unwrap();
    pair.wait("alpha to say that it is", |pair| Ok(!unanswered(&pair.alpha)));
    pair.settled("alpha");
    pair.never_two(from);
    assert!(pair.alpha.said().contains("192.168.1.100 answers 192.168.1.236 again"), "{}", pair.alpha.said());
}
