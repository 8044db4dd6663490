//! The rest of the zone around a DNS route: wildcards, secondary servers, views and resolvers.

use super::name_server::{
    PRIMARY_PORT, Primary, SECONDARY, dig, key_file, nsupdate, start_name_servers, start_secondary,
    use_resolver,
};
use super::*;

const TTL: &str = "300s";
const UNPROVEN: &str = "that clients get the updates of www.example.com";

fn pair_for(host: &str) -> (TestPair, TestNode) {
    pair_with(THIRD, &format!("{host}.example.com"), TTL)
}

fn pair_with(server: &str, names: &str, ttl: &str) -> (TestPair, TestNode) {
    let (mut pair, third) = routed_pair("rfc2136", "");
    let group = example("haresources", "rfc2136")
        .replace("www.example.com", names)
        .replace(THIRD, &format!("{server}:{PRIMARY_PORT}"));
    pair.write("haresources", &format!("{group} ttl={ttl}\n"), 0o644);
    pair.write("dns.key", &key_file(), 0o600);
    for member in pair.both() {
        use_resolver(&member.node);
    }
    shorten_timers(&mut pair);
    (pair, third)
}

#[test]
fn name_is_not_created_while_that_would_hide_the_mx_of_a_wildcard() {
    const NAME: &str = "shop.wild.example.com";
    for primary in [Primary::Bind, Primary::Knot] {
        let (mut pair, third) = pair_for("shop.wild");
        let _servers = start_name_servers(&third.node, primary, "shop.wild");
        let records = |kind| dig(&third.node, PRIMARY_PORT, &format!("{NAME} {kind}"));
        pair.alpha.start();
        pair.beta.start();

        pair.wait("a refused claim", |pair| {
            Ok(pair.logs().contains("Cannot claim the route"))
        });
        wait_for_status(&pair, 1, "gets its MX records from a wildcard");
        assert_eq!(records("MX"), "10 www.example.com.");

        nsupdate(pair.client.pid(), &format!("add {NAME} 1 TXT own"));
        pair.wait(
            "the claim",
            |_| Ok(NODE_ADDRESSES.contains(&&*records("A"))),
        );
        wait_until_fine(&pair);
    }
}

#[test]
fn secondary_without_transfers_is_reported_before_any_failover() {
    let (mut pair, third) = pair_for("www");
    pair.set_timer("route-secondaries", Duration::from_secs(1));
    pair.set_timer("route-test-update", Duration::from_secs(5));
    third.sh(&format!("ip address add {SECONDARY}/32 dev eth0"));
    for member in pair.both() {
        member.sh(&format!("ip route add {SECONDARY} via {THIRD}"));
    }
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");
    start(&mut pair);

    let is_unverified = || {
        pair.alpha
            .systole(&["status"])
            .out
            .contains("cannot verify that updates")
    };
    pair.wait("the note", |_| Ok(is_unverified()));
    let secondary = start_secondary(&third.node);
    pair.wait("the first transfer", |_| Ok(!is_unverified()));
    wait_until_fine(&pair);

    third.sh(&format!(
        "nft 'table ip wall {{ chain rules {{ type filter hook input priority 0; ip saddr {SECONDARY} drop; }}; }}'"
    ));
    wait_for_status(
        &pair,
        1,
        "ns.example.com lacks the last update of www.example.com",
    );

    // BIND avoids an unreachable primary for minutes.
    third.sh("nft flush ruleset");
    secondary.signal(rustix::process::Signal::KILL).unwrap();
    pair.wait("the secondary to exit", |_| Ok(!secondary.running()));
    let _secondary = start_secondary(&third.node);
    wait_until_fine(&pair);
    pair.wait("the next transfer", |_| Ok(!is_unverified()));
}

#[test]
fn primary_that_cannot_write_is_reported_before_any_failover() {
    // The nodes share a resolver. If a test write falls between their first queries, the second node
    // gets its proof only when the cached answer has expired.
    let (mut pair, third) = pair_with(THIRD, "www.example.com", "2s");
    pair.set_timer("route-test-update", Duration::from_secs(1));
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");
    start(&mut pair);
    for member in pair.both() {
        wait_for_shown(&pair, member, "the proof", |_, shown| {
            !shown.contains(UNPROVEN)
        });
    }

    third.sh("cd /etc/ha.d; until mkdir zone.jnl; do rm zone.jnl; done");
    wait_for_text(
        &pair,
        &pair.alpha,
        "a test update of www.example.com has failed",
    );
    wait_for_status(&pair, 1, "answers SERVFAIL");
    third.sh("rmdir /etc/ha.d/zone.jnl");
    wait_until_fine(&pair);
}

#[test]
fn view_that_only_the_nodes_see_is_reported() {
    let (mut pair, third) = pair_for("www");
    pair.set_timer("route-secondaries", Duration::from_secs(1));
    let _servers = start_name_servers(&third.node, Primary::BindWithViews, "www");
    pair.alpha.start();
    pair.beta.start();

    wait_for_status(
        &pair,
        1,
        "resolver lacks the last update of www.example.com",
    );
    wait_for_status(&pair, 1, UNPROVEN);
}

#[test]
fn name_follows_although_the_resolver_and_another_name_fail() {
    const SERVER: &str = "primary.www.example.com";
    let (mut pair, third) = pair_with(SERVER, "a.example.org,www.example.com", TTL);
    let [_primary, resolver] = start_name_servers(&third.node, Primary::Bind, "www");
    nsupdate(pair.client.pid(), &format!("add {SERVER} 1 A {THIRD}"));
    let address = || dig(&third.node, PRIMARY_PORT, "www.example.com");
    pair.alpha.start();
    pair.beta.start();
    wait_for_quorum_rule(&pair, "majority");
    pair.wait("alpha's claim", |_| Ok(address() == NODE_ADDRESSES[0]));
    wait_for_text(&pair, &pair.beta, "REFUSED for a.example.org");

    resolver.signal(rustix::process::Signal::KILL).unwrap();
    pair.alpha.power_cut();
    pair.wait("beta's claim", |_| Ok(address() == NODE_ADDRESSES[1]));
}

#[test]
fn primary_on_a_node_is_reported() {
    const WORDS: &str = "fails together with a node";
    let (mut pair, _third) = pair_with(NODE_ADDRESSES[0], "www.example.com", TTL);
    let checked = pair.beta.systole(&["check"]);
    assert!(
        format!("{}{}", checked.out, checked.err).contains(WORDS),
        "{checked:?}"
    );

    pair.alpha.start();
    pair.beta.start();
    wait_for_status(&pair, 1, WORDS);
}

#[test]
fn earlier_ttl_is_named_even_by_a_daemon_that_never_saw_it() {
    let (mut pair, third) = pair_for("www");
    pair.set_timer("route-secondaries", Duration::from_secs(1));
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");
    let long_lived = "del www.example.com A\nadd www.example.com 86400 A 192.0.2.1";
    nsupdate(pair.client.pid(), long_lived);
    start(&mut pair);
    pair.wait("alpha's claim", |_| {
        Ok(dig(&third.node, PRIMARY_PORT, "www.example.com") == NODE_ADDRESSES[0])
    });

    pair.beta.stop();
    pair.beta.start();
    wait_for_status(&pair, 0, "the earlier TTL lasts for another 14");
}

#[test]
fn new_public_address_is_not_overwritten_with_the_dead_one() {
    let (mut pair, third) = pair_for("www");
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");
    let address = || dig(&third.node, PRIMARY_PORT, "www.example.com");
    start(&mut pair);
    pair.wait("alpha's claim", |_| Ok(address() == NODE_ADDRESSES[0]));
    wait_for_shown(&pair, &pair.alpha, "the witness's probe", |_, shown| {
        !shown.contains("that clients reach") && !shown.contains("clients other than")
    });

    pair.alpha.sh("nft 'table ip dead { chain input { type filter hook input priority 0; tcp dport 80 drop; }; }'");
    wait_for_text(&pair, &pair.alpha, "pi cannot reach www.example.com");
    nsupdate(
        pair.client.pid(),
        "del www.example.com A\nadd www.example.com 300 A 192.0.2.77",
    );
    wait_for_text(&pair, &pair.alpha, "changed to 192.0.2.77, and stays so");
    assert_eq!(address(), "192.0.2.77");

    pair.alpha.sh("nft delete table ip dead");
    pair.wait("the repair", |_| Ok(address() == NODE_ADDRESSES[0]));
}
