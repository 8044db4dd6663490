//! Peers with a wrong key, an incompatible version or a one-way link. `status` names them, and
//! their groups do not fail over.
use crate::hostile::frames::{frame, sha1};
use crate::pair::{HARESOURCES, TestNode, TestPair, pair, write};
use std::time::Instant;
use systole_types::{Generation, Message, MessageBody, NodeName, NodeState, Sequence, Uuid};
use systole_wire::encode_net;

const NONE: [u32; 0] = [];

/// Returns a pair with a short initdead, which is how long a node waits if it has never received a
/// valid heartbeat from its peer.
fn impatient_pair() -> TestPair {
    pair("on", HARESOURCES).with_times(6, 6)
}

fn has(member: &TestNode, other: &str, word: &str) -> bool {
    member
        .status()
        .node(other)
        .named
        .iter()
        .any(|state| state == word || state.get(word).is_some())
}

fn waits_for_peer_with_wrong_key(pair: &TestPair, member: &TestNode) {
    pair.wait("the wrong key and the live service as the reason", |_| {
        let why = member.why();
        Ok(why.contains("uses a different authentication key")
            && why.contains("(the service responds)"))
    });
}

fn key(member: &TestNode, secret: &str) {
    write(
        &member.node,
        "authkeys",
        &format!("auth 1\n1 sha1 {secret}\n"),
        0o600,
    );
}

#[test]
fn two_nodes_with_different_keys_never_both_serve_and_each_says_so() {
    let mut pair = impatient_pair();
    key(&pair.beta, "not-the-one-of-alpha");
    let from = Instant::now();
    pair.alpha.start();
    pair.beta.start();
    pair.wait("both to name it", |pair| {
        Ok(has(&pair.alpha, "beta", "wrong-key") && has(&pair.beta, "alpha", "wrong-key"))
    });
    let winner = pair.sole_holder();
    pair.wait_until_serving(&winner);
    let (won, lost) = if winner == "alpha" {
        (&pair.alpha, &pair.beta)
    } else {
        (&pair.beta, &pair.alpha)
    };
    waits_for_peer_with_wrong_key(&pair, lost);
    pair.wait_until_serving(&winner);
    assert_eq!(lost.apache(), NONE, "{}", pair.logs());
    let page = won.systole(&["status"]);
    assert_eq!(page.code(), Some(1), "{}", page.out);
    assert!(
        page.out
            .contains("it counts as alive, so its groups do not fail over"),
        "{}",
        page.out
    );
    assert!(
        page.out.contains("Make authkeys the same on both nodes"),
        "{}",
        page.out
    );
    pair.wait_for_log(won, "arrive on");
    pair.assert_no_split_brain(from);

    // Correcting the wrong key in authkeys must not move the group.
    let repaired = Instant::now();
    let lost = if winner == "alpha" {
        &mut pair.beta
    } else {
        &mut pair.alpha
    };
    lost.stop();
    key(
        lost,
        if winner == "alpha" {
            "a-secret-of-the-test"
        } else {
            "not-the-one-of-alpha"
        },
    );
    lost.start();
    pair.wait_until_both_active();
    pair.wait("both to report nothing of each other", |pair| {
        Ok(pair.alpha.live_status().node("beta").named.is_empty()
            && pair.beta.live_status().node("alpha").named.is_empty())
    });
    pair.assert_no_split_brain(repaired);
}

#[test]
fn restarted_hands_process_leaves_an_expired_address_to_the_peer_with_another_key() {
    let mut pair = impatient_pair();
    key(&pair.beta, "not-the-one-of-alpha");
    pair.alpha.start();
    pair.wait_until_serving("alpha");
    pair.beta.start();
    waits_for_peer_with_wrong_key(&pair, &pair.beta);
    let from = Instant::now();

    pair.alpha.keep_hands_down();
    pair.wait_until_serving("beta");

    // Without their address the services may keep running, but the group must not.
    pair.alpha.let_hands_start();
    waits_for_peer_with_wrong_key(&pair, &pair.alpha);
    pair.wait_until_serving("beta");
    pair.assert_no_split_brain(from);
}

#[test]
fn peer_returning_with_a_wrong_key_does_not_take_over() {
    let mut pair = impatient_pair();
    pair.up();
    let from = Instant::now();
    pair.beta.stop();
    key(&pair.beta, "not-the-one-of-alpha");
    pair.beta.start();
    pair.wait("beta to name it", |pair| {
        Ok(has(&pair.beta, "alpha", "wrong-key"))
    });
    waits_for_peer_with_wrong_key(&pair, &pair.beta);
    pair.wait_until_serving("alpha");
    pair.assert_undisturbed("alpha", from);
    // A real failure is still detected, because the service address stops answering.
    let cut = pair.alpha.power_cut();
    pair.wait_for_response("beta", cut);
    pair.wait_until_serving("beta");
}

#[test]
fn one_way_link_is_reported_and_moves_nothing() {
    systole_lab::require_program("nft");
    let mut pair = impatient_pair();
    pair.up();
    let from = Instant::now();
    pair.cable.cut();
    let deaf = "nft 'add table ip deaf; add chain ip deaf in { type filter hook input priority 0; }; \
                add rule ip deaf in udp dport 694 ip saddr 192.168.1.1 drop'";
    assert_eq!(pair.beta.node.sh(deaf).unwrap().code(), Some(0));
    pair.wait("alpha to name it", |pair| {
        Ok(has(&pair.alpha, "beta", "one-way"))
    });
    pair.wait("beta to miss alpha", |pair| {
        Ok(pair.beta.peer_state("alpha") == "dead")
    });
    let page = pair.alpha.systole(&["status"]).out;
    assert!(
        page.contains("node beta does not receive our heartbeats, although we receive its own; check its firewall"),
        "{page}"
    );
    pair.wait("the log to say it", |pair| {
        Ok(pair
            .alpha
            .daemon_log()
            .contains("is heard but does not hear us"))
    });
    pair.wait_until_serving("alpha");
    assert_eq!(
        pair.beta
            .node
            .sh("nft delete table ip deaf")
            .unwrap()
            .code(),
        Some(0)
    );
    pair.cable.restore();
    pair.wait_until_both_active();
    pair.wait("alpha to say that it is over", |pair| {
        Ok(pair
            .alpha
            .daemon_log()
            .contains("Node beta hears us again."))
    });
    assert!(pair.alpha.live_status().node("beta").named.is_empty());
    pair.assert_undisturbed("alpha", from);
}

#[test]
fn incompatible_peer_is_reported_and_does_not_block_idle_groups() {
    let mut pair = impatient_pair();
    let rogue = pair.lab.rogue_host("192.168.1.2/24").unwrap();
    let from = Instant::now();
    pair.alpha.start();
    let beat = Message {
        from: NodeName::new("beta").unwrap(),
        uuid: Some(Uuid([7; 16])),
        to: None,
        to_uuid: None,
        generation: Some(Generation(5)),
        sequence: Some(Sequence(5)),
        body: MessageBody::Status {
            state: NodeState::Active,
            deadtime_ms: Some(2000),
            flow_control: true,
            beat: None,
        },
    };
    let unreadable = encode_net(&frame(&beat, &[("sy", "1 what=this")]), &sha1(1));
    pair.wait("alpha to name it", |pair| {
        rogue.broadcast(&unreadable)?;
        Ok(has(&pair.alpha, "beta", "wrong-version"))
    });
    pair.wait("alpha to serve all the same", |pair| {
        rogue.broadcast(&unreadable)?;
        Ok(pair.holders.now()? == ["alpha"])
    });
    pair.wait("the status to explain it", |pair| {
        rogue.broadcast(&unreadable)?;
        let page = pair.alpha.systole(&["status"]).out;
        Ok(
            page.contains("uses an incompatible protocol version on eth0")
                && page.contains("Install the same version on both nodes"),
        )
    });
    pair.wait_until_serving("alpha");
    pair.assert_no_split_brain(from);
}
